//! Pins the work per operation, which must not grow with the number of objects.
//!
//! The expected counts are in the JSON files of this folder. `UPDATE_REFERENCE=1` rewrites them.

mod idle;
mod meter;
mod operations;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::sim;
use meter::{Counts, Meter};

/// Numbers of objects.
const SIZES: [usize; 2] = [30, 300];
/// Less than the difference of the sizes, so that no tolerance hides a scan.
const MAX_TOLERANCE: u64 = 100;
const BODY: &[u8] = &[7; 4096];

/// By operation.
type Table = BTreeMap<String, Counts>;

fn at_both_sizes<T: Send>(measure: fn(&Meter, usize) -> T) -> [T; 2] {
    SIZES.map(|objects| {
        sim::run(1, move || {
            let meter = Meter::default();
            metrics::with_local_recorder(&meter, || measure(&meter, objects))
        })
    })
}

/// Compares the results of both sizes with each other and with `file`.
fn check(file: &str, tables: [Table; 2]) {
    eprintln!("the work at {SIZES:?} objects: {tables:#?}");
    let [small, large] = tables;
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/assembly/tests/combined/costs");
    let path = folder.join(file);
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        fs::write(&path, serde_json::to_string_pretty(&small).unwrap() + "\n").unwrap();
    }
    let grown = differences(&small, &large);
    assert!(
        grown.is_empty(),
        "the work differs at {SIZES:?} objects: {grown:#?}"
    );

    let expected: Table = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let changed = differences(&expected, &small);
    assert!(
        changed.is_empty(),
        "the work differs from {file}; if that is intended, rerun with UPDATE_REFERENCE=1: {changed:#?}"
    );
}

/// Tolerates a fifth, because any change to the code shifts the schedule, and with it what caches and batches save.
/// Counts below five must be exact.
fn differences(expected: &Table, found: &Table) -> Vec<String> {
    let mut lines = Vec::new();
    for (operation, counts) in found {
        for (name, &count) in counts {
            match expected.get(operation).and_then(|counts| counts.get(name)) {
                Some(&known) if known.abs_diff(count) <= MAX_TOLERANCE.min(known / 5) => {}
                Some(known) => lines.push(format!("{operation}: {count} {name} instead of {known}")),
                None => lines.push(format!("{operation}: {count} {name}, which are not listed")),
            }
        }
    }
    lines
}

/// The median of each count. It leaves out the samples into which a timer or a new pack falls.
fn median(samples: &[Counts]) -> Counts {
    let mut medians = Counts::new();
    for name in samples[0].keys() {
        let mut counts: Vec<u64> = samples.iter().map(|sample| sample[name]).collect();
        counts.sort_unstable();
        medians.insert(name.clone(), counts[counts.len() / 2]);
    }
    medians
}

#[test]
fn the_tolerance_hides_no_sync_and_no_scan() {
    let table = |count: u64| Table::from([("PUT".to_owned(), Counts::from([("calls".to_owned(), count)]))]);
    let scan = (SIZES[1] - SIZES[0]) as u64;
    for (known, found, agrees) in [
        (2, 3, false),
        (2, 1, false),
        (20, 22, true),
        (9_000, 9_000 + scan, false),
    ] {
        assert_eq!(differences(&table(known), &table(found)).is_empty(), agrees);
    }
    assert_eq!(differences(&Table::new(), &table(0)).len(), 1);
}
