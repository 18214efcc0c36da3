//! Erasure coding at 3+2: stored bytes, read rates compared with three replicas, and the memory for encoding.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use cluster_tests_kit::wait;
use serde_json::json;

use super::files::StoredFiles;
use super::store::Store;
use super::{percent_above, require_count};
use crate::cluster::per_second;
use crate::cpu;
use crate::load::Outcome;
use crate::report::{Figure, Goal, Report};
use crate::suite::{MIB, Plan, SuiteError, noise};

const DATA: usize = 3;
const PARITY: usize = 2;
const SHARDS: usize = DATA + PARITY;
/// This many replicas survive the same number of failures.
const REPLICAS: usize = PARITY + 1;
const OBJECTS: usize = 10;
const OBJECT_LEN: usize = 16 * MIB;
const ENCODE_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The title, the number of lost backends and the goal in percent of the replicated rate.
const READS: [(&str, usize, f64); 3] = [
    ("healthy", 0, 90.0),
    ("1 backend lost", 1, 50.0),
    ("2 backends lost", 2, 50.0),
];

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let content = noise(OBJECT_LEN);
    report.add(stored_bytes(plan, &content)?);
    reads(plan, &content, report)?;
    report.add(encoding_memory(plan)?);
    Ok(())
}

fn stored_bytes(plan: &Plan, content: &[u8]) -> Result<Figure, SuiteError> {
    let store = start_coded(plan, "stored")?;
    store.put(0..OBJECTS, content, 1)?;
    let stored = wait_until_encoded(&store, OBJECTS)?.bytes;
    let logical = OBJECTS * content.len();
    Ok(Figure {
        name: format!("{DATA}+{PARITY}: stored bytes, above {SHARDS}/{DATA} of the objects"),
        value: percent_above(stored as f64, (logical * SHARDS) as f64 / DATA as f64),
        unit: "%",
        goal: Goal::Under(2.0),
        detail: json!({ "logical_bytes": logical, "stored_bytes": stored }),
    })
}

fn reads(plan: &Plan, content: &[u8], report: &mut Report) -> Result<(), SuiteError> {
    let replicated = Store::start(plan, "replicated", SHARDS, &common_settings())?;
    replicated.put(0..OBJECTS, content, 1)?;
    let replicated = replicated.restart_without(&[])?;
    replicated.verify(0..OBJECTS, content)?;
    require_count("shards without a class", replicated.files()?.shards, 0)?;
    for (title, lost, goal) in READS {
        let coded = start_coded(plan, &format!("lost-{lost}"))?;
        coded.put(0..OBJECTS, content, 1)?;
        wait_until_encoded(&coded, OBJECTS)?;
        let coded = lose_backends(coded, lost)?;
        coded.verify(0..OBJECTS, content)?;
        let mut rounds: Vec<Outcome> = Vec::new();
        let mut baseline: Vec<Outcome> = Vec::new();
        for _ in 0..plan.rounds {
            rounds.push(coded.read_round(0..OBJECTS)?);
            baseline.push(replicated.read_round(0..OBJECTS)?);
        }
        let decoded = decoded_share(&coded.files()?, lost)?;
        report.add(Figure {
            name: format!("{DATA}+{PARITY}: GET, {title}, of replicas"),
            value: 100.0 * per_second(&rounds) / per_second(&baseline),
            unit: "%",
            goal: Goal::AtLeast(goal),
            detail: json!({ "coded": rounds, "replicated": baseline, "decoded_share": decoded }),
        });
    }
    Ok(())
}

/// Destroys the backends with the most data shards, because lost parity costs a read nothing.
fn lose_backends(store: Store<'_>, count: usize) -> Result<Store<'_>, SuiteError> {
    store.control_repair("pause")?;
    let mut ranked = Vec::new();
    for path in &store.backends {
        ranked.push((Reverse(StoredFiles::scan(path)?.data_shards), path.clone()));
    }
    ranked.sort();
    let lost: Vec<_> = ranked.into_iter().take(count).map(|(_, path)| path).collect();
    store.restart_without(&lost)
}

/// The share of the bytes that reads must decode. Fails unless `files` are the shards that `lost` backends leave.
fn decoded_share(files: &StoredFiles, lost: usize) -> Result<f64, SuiteError> {
    require_count("whole replicas", files.replicas, 0)?;
    require_count("shards", files.shards, OBJECTS * (SHARDS - lost))?;
    if lost > 0 && files.data_shards >= OBJECTS * DATA {
        return Err(SuiteError::Invalid("no data shard was lost".to_owned()));
    }
    Ok(1.0 - files.data_shards as f64 / (OBJECTS * DATA) as f64)
}

fn encoding_memory(plan: &Plan) -> Result<Figure, SuiteError> {
    let store = start_coded(plan, "encoding")?;
    store.control_repair("pause")?;
    store.put(0..1, &noise(MIB), plan.mebibytes)?;
    // Otherwise the encoder could reuse memory that the allocator kept from the upload.
    let store = store.restart_without(&[])?;
    require_count("shards before encoding", store.files()?.shards, 0)?;
    let pid = store.node.pid();
    cpu::reset_peak(pid)?;
    let before = cpu::memory(pid).ok_or(SuiteError::Down(0))?;
    let begun = Instant::now();
    store.control_repair("resume")?;
    wait_until_encoded(&store, 1)?;
    let after = cpu::memory(pid).ok_or(SuiteError::Down(0))?;
    Ok(Figure {
        name: format!(
            "{DATA}+{PARITY}: memory added by encoding {} MiB, peak",
            plan.mebibytes
        ),
        value: after.peak.saturating_sub(before.resident) as f64 / MIB as f64,
        unit: "MiB",
        goal: Goal::Under(64.0),
        detail: json!({ "before": before, "after": after, "seconds": begun.elapsed().as_secs_f64() }),
    })
}

fn common_settings() -> String {
    format!(
        "replication: {{factor: {REPLICAS}, write_copies: {REPLICAS}}}\n\
         garbage: {{min_age: 0s, interval: 500ms}}\n"
    )
}

fn start_coded<'a>(plan: &'a Plan, name: &str) -> Result<Store<'a>, SuiteError> {
    let common = common_settings();
    let settings = format!("{common}storage_classes: [{{name: STANDARD, erasure: \"{DATA}+{PARITY}\"}}]\n");
    Store::start(plan, name, SHARDS, &settings)
}

/// Waits until the backends hold every shard of `blobs` blobs and no whole replica.
fn wait_until_encoded(store: &Store<'_>, blobs: usize) -> Result<StoredFiles, SuiteError> {
    let shards = blobs * SHARDS;
    let encoded = wait::blocking(ENCODE_LIMIT, POLL, || match store.files() {
        Ok(files) if files.replicas > 0 || files.shards != shards => None,
        result => Some(result),
    });
    let Some(files) = encoded else {
        let found = store.files()?;
        return Err(SuiteError::Invalid(format!(
            "expected {shards} shards and no whole replica after {ENCODE_LIMIT:?}, found {found:?}"
        )));
    };
    Ok(files?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn per_object(replicas: usize, shards: usize, data_shards: usize) -> StoredFiles {
        StoredFiles {
            replicas: replicas * OBJECTS,
            shards: shards * OBJECTS,
            data_shards: data_shards * OBJECTS,
            bytes: 0,
        }
    }

    #[test]
    fn degraded_reads_must_decode() {
        assert!(decoded_share(&per_object(0, 3, 1), 2).unwrap() > 0.66);
        for files in [per_object(1, 3, 1), per_object(0, 4, 2), per_object(0, 3, 3)] {
            assert!(decoded_share(&files, 2).is_err(), "{files:?}");
        }
    }
}
