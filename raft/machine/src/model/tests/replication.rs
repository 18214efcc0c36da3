//! Random histories with replicated writes, promotion and demotion.

use std::collections::BTreeMap;

use proptest::prelude::*;
use raft_types::MillisUtc;

use super::features::assert_reached;
use super::{check, config};
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::features::{mirror_steps, replication_steps, site_steps};
use crate::model::generator::history::History;
use crate::replication::{is_standby, tracked};

const CASES: &[(&str, &[&str])] = &[
    ("ChangeObject", &["Standby"]),
    ("ChangeReplication", &["AheadOfClock", "NotStandby"]),
    ("ChangeReplication Attributes", &["Committed", "NoSuchRow"]),
    ("ChangeReplication Marker", &["Committed", "Late"]),
    ("ChangeReplication Object", &["Committed", "Late"]),
    ("ChangeReplication Remove", &["NotStandby"]),
    ("ChangeReplication Upload", &["Committed"]),
    ("CommitObject", &["Committed", "Standby"]),
    ("DeleteObjects", &["Standby"]),
];

/// Compares roles, origins and revisions with the model.
pub(super) fn compare(history: &History) {
    let rows = crate::pair::removals(&history.tables, None, usize::MAX).unwrap();
    let unsent = rows
        .into_iter()
        .map(|(row, removal)| (row.version, removal.origin));
    assert_eq!(BTreeMap::from_iter(unsent), history.model.unsent);
    let rows = crate::pair::mirrored(&history.tables).unwrap();
    let mirrored = rows.into_iter().map(|(row, record)| (row.name, record));
    assert_eq!(BTreeMap::from_iter(mirrored), history.model.mirrored);
    for (&bucket, site) in &history.model.sites {
        assert_eq!(is_standby(&history.tables, bucket).unwrap(), site.is_standby);
        if let Some(expected) = history.model.histories.get(&bucket) {
            let found = crate::history::record(&history.tables, bucket).unwrap();
            assert_eq!(found.window(), expected.settings.window());
            assert_eq!(found.site_window, expected.settings.site_window);
        }
        if site.is_covered {
            let stored = crate::replication::site(&history.tables, bucket)
                .unwrap()
                .unwrap();
            assert_eq!(stored.pending, site.queued.len() as u64);
            assert_eq!(stored.gap_end.map(|end| end.index - 1), site.last_gap);
        }
        for (&version, expected) in &site.tracked {
            // A missing row would get this date as its origin time, and differ.
            let found = tracked(&history.tables, bucket, version, MillisUtc(0)).unwrap();
            assert_eq!(&found, expected, "version {version}");
            let id = crate::public_ids::of(&history.tables, bucket, version).unwrap();
            assert_eq!(id, site.public.get(&version).copied().unwrap_or(version));
        }
    }
}

fn standby() -> History {
    let mut history = History::at_the_newest_level();
    history.make_standby();
    history
}

proptest! {
    #![proptest_config(config(3))]

    #[test]
    fn machine_matches_model(steps in replication_steps(70), cut in any::<[u64; WORDS]>()) {
        let mut history = standby();
        history.run_features(steps);
        history.make_primary();
        history.unlock();
        history.end();
        history.replay(&mut Dice::new(cut));
    }

    #[test]
    fn mirrors_match_the_model(steps in mirror_steps(40), cut in any::<[u64; WORDS]>()) {
        let mut history = site_standby();
        history.run_features(steps);
        history.replay(&mut Dice::new(cut));
    }

    #[test]
    fn site_pair_matches_model(steps in site_steps(70), cut in any::<[u64; WORDS]>()) {
        let mut history = site_standby();
        history.run_features(steps);
        history.replay(&mut Dice::new(cut));
    }
}

#[test]
fn histories_reach_every_case() {
    let cases = CASES
        .iter()
        .flat_map(|&(command, outcomes)| outcomes.iter().map(move |&outcome| (command, outcome)));
    assert_reached(standby, &replication_steps(70), cases.collect());
}

fn site_standby() -> History {
    let mut history = History::at_the_newest_level();
    history.make_site_standby();
    history
}

#[test]
fn slow_site_histories_reach_every_case() {
    let outcomes = [
        "Removed",
        "MarkerRemoved",
        "Locked",
        "NoSuchVersion",
        "NotStandby",
        "Changed",
    ];
    let cases = outcomes.map(|outcome| ("ChangePair", outcome));
    assert_reached(site_standby, &site_steps(70), cases.into());
}

#[test]
fn slow_mirror_histories_reach_every_case() {
    let cases = [
        ("Batch", "BucketNotEmpty"),
        ("Batch", "Done"),
        ("DeleteBucket", "Standby"),
        ("Mirror", "BucketCreated"),
        ("Mirror", "BucketExists"),
        ("Mirror", "BucketNotEmpty"),
        ("Mirror", "Changed"),
        ("Mirror", "Done"),
    ];
    assert_reached(site_standby, &mirror_steps(40), cases.into());
    let gated = [("Batch", "Malformed"), ("Mirror", "Malformed")];
    assert_reached(|| History::new(check), &mirror_steps(10), gated.into());
}
