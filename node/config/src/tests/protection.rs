//! Unset keys of history, backups and scrubbing, at and below the level from which they mean on.

use std::time::Duration;

use node_common::Shortage;
use sha2::{Digest, Sha256};

use super::*;
use crate::protection::{founding_refusal, refuse_hazards, turned_on};

const DAY: Duration = Duration::from_hours(24);
const GIVEN_FALSE: &str = "integrity: {enabled: false}\nreplication: {write_copies_strict: false}\n";
const ALL_OFF: &str = "history: {window: 0s}\nintegrity: {enabled: false}\nbackup: {enabled: false}\n";

fn settings(yaml: &str) -> ClusterSettings {
    minimal(yaml).config.cluster
}

fn digest(statement: &[u8]) -> [u8; 32] {
    Sha256::digest(statement).into()
}

#[test]
fn unset_keys_mean_what_init_writes() {
    let mut keys = crate::protection::Protection::recommended().into_file();
    keys["encryption"]["enabled"] = false.into();
    let loader = Loader::new()
        .text("base", MINIMAL)
        .text("init", &keys.to_string());
    let generated = loader.load().unwrap().config;
    let Config { node, cluster } = minimal("").config;
    assert_eq!(cluster.history_window, generated.cluster.history_window);
    assert_eq!(cluster.maintenance.scrub, generated.cluster.maintenance.scrub);
    assert_eq!(cluster.background, generated.cluster.background);
    assert!(node.backup.enabled);
    assert_eq!(node.backup.restore_window, generated.node.backup.restore_window);
    assert_eq!(cluster.required_features(), []);
}

#[test]
fn below_the_level_only_given_keys_are_on() {
    let given = "history: {window: 24h}\nintegrity: {enabled: true, scrubber_period: 720h}\n\
                 backup: {enabled: true, restore_window: 24h}";
    for (yaml, is_on) in [("", false), (given, true)] {
        let Config { node, cluster } = minimal(yaml).config;
        let cluster = cluster.without_default_protection();
        let backup = node.backup.without_default_protection();
        let found = [
            cluster.history_window == DAY,
            cluster.maintenance.scrub.interval.is_some(),
            cluster.background.scrub_period.is_some(),
            backup.enabled,
            backup.restore_window == DAY,
        ];
        assert_eq!(found, [is_on; 5], "{yaml}");
    }
}

#[test]
fn given_values_are_stored_also_if_unset_means_the_same() {
    let given = settings("history: {window: 24h}\nintegrity: {enabled: true, scrubber_period: 720h}");
    for form in [given.clone(), given.without_default_protection()] {
        let stored = form.to_json().unwrap();
        assert_eq!(stored["history"]["window"], "24h");
        assert_eq!(stored["integrity"]["enabled"], true);
        assert_eq!(stored["integrity"]["scrubber_period"], "720h");
    }
}

#[test]
fn false_is_stored_only_from_the_level() {
    let unset = settings("");
    let given = settings(GIVEN_FALSE);
    let stored = ClusterSettings::read(str::from_utf8(given.document()).unwrap()).unwrap();
    assert_eq!(stored.maintenance.scrub.interval, None);
    assert_eq!(stored.replication.shortage, Shortage::Recorded);
    assert_ne!(given.fingerprint(digest), unset.fingerprint(digest));
    // A recovery kit depends on this one.
    assert_eq!(given.kit_fingerprints(digest), unset.kit_fingerprints(digest));

    let former = given.without_default_protection();
    assert_eq!(former.document(), unset.document());
    assert_eq!(former.fingerprint(digest), unset.fingerprint(digest));
    let edited = former.with_keys(&former.file.cluster_keys).unwrap();
    assert_eq!(edited.document(), unset.document());
    let applied = former.revised(&format!("{MINIMAL}{GIVEN_FALSE}"), false).unwrap();
    assert_eq!(applied.document(), unset.document());
    let warnings = applied.warnings.concat();
    assert_eq!(warnings.matches("cannot be stored").count(), 2, "{warnings}");
}

#[test]
fn a_threshold_of_ten_minutes_is_stored_only_from_the_level() {
    let unset = settings("");
    let given = settings("replication: {unhealthy_threshold: 600s}");
    let ten_minutes = Some(Duration::from_mins(10));
    assert_eq!(unset.replication.unhealthy_threshold, None);
    let stored = ClusterSettings::read(str::from_utf8(given.document()).unwrap()).unwrap();
    assert_eq!(stored.replication.unhealthy_threshold, ten_minutes);

    let finalized = unset.with_unstored_values_of(&given.file).unwrap();
    assert_eq!(finalized.replication.unhealthy_threshold, ten_minutes);
    let former = given.without_default_protection();
    assert_eq!(former.document(), unset.document());
    assert_eq!(former.fingerprint(digest), unset.fingerprint(digest));

    let other = settings("replication: {unhealthy_threshold: 1h}").without_default_protection();
    assert_eq!(
        other.to_json().unwrap()["replication"]["unhealthy_threshold"],
        "1h"
    );
}

#[test]
fn spelling_out_backups_awaits_a_restart() {
    let given = minimal("backup: {enabled: true}").effective;
    let waiting = minimal("").effective.node_keys_awaiting_restart(&given);
    assert_eq!(waiting, ["backup.enabled"]);
}

#[test]
fn finalizing_names_only_what_it_turns_on() {
    let lines = |yaml: &str| {
        let config = minimal(yaml).config;
        turned_on(&config.cluster, &config.node.backup)
    };
    let all = lines("");
    assert_eq!(all.len(), 4, "{all:?}");
    assert!(all[1].contains("86400 PUTs"), "{all:?}");
    assert_eq!(lines(ALL_OFF), [""; 0]);
    let [window] = lines(&ALL_OFF.replace("backup: {enabled: false}", "backup: {enabled: true}"))
        .try_into()
        .unwrap();
    assert!(window.contains("backup.restore_window"), "{window}");
}

#[test]
fn hazards_load_but_found_no_cluster() {
    for (yaml, key) in [
        (
            "lifecycle: {rules: [{prefix: a/, expiration_days: 1}, {prefix: logs, expiration_days: 1}]}",
            Some("lifecycle.rules[1].prefix"),
        ),
        ("lifecycle: {rules: [{prefix: logs/, expiration_days: 1}]}", None),
        ("database: {driver: postgres, host: db.test}", Some("data_dir")),
        (
            "database: {driver: postgres, host: db.test}\ndata_dir: /srv/metadata",
            None,
        ),
        ("database: {path: /srv/orchestrator/data.db}", None),
    ] {
        let config = minimal(yaml).config;
        let problems = refuse_hazards(&config).err();
        let paths = Vec::from_iter(
            problems
                .iter()
                .flat_map(Problems::iter)
                .map(|problem| problem.path.as_str()),
        );
        assert_eq!(paths, Vec::from_iter(key), "{yaml}");
        assert_eq!(founding_refusal(&config).is_some(), key.is_some(), "{yaml}");
    }
}
