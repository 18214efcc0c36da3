//! A node at two sizes, a factor of ten apart, and the CPU of idle nodes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::json;

use super::nodes::{Nodes, data_in};
use super::{HOST, head, load, send_all, signer};
use crate::cpu::{self, CpuClock};
use crate::load::Until;
use crate::report::{Figure, Goal, Report};
use crate::servers::{Holdfast, HoldfastSetup, directory};
use crate::suite::{BUCKET, KIB_4, MIB, Plan, SuiteError, checked, million_key, noise};

/// Objects that are written at a time.
const BATCH: usize = 50_000;
/// Requests of each kind that are timed. Each has its own key, so that none finds its rows cached.
const SAMPLES: usize = 1_000;
/// How long nodes get to finish their work, and how long they are then watched.
const IDLE: Duration = Duration::from_secs(10);

const ALL_JOBS: &str = "backup: {enabled: true}\nintegrity: {enabled: true}\nrebalance: {enabled: true}\n\
    reconcile: {enabled: true}\ncleanup_queue: {multipart_stale_timeout: 24h}\n\
    lifecycle: {rules: [{prefix: bench/tmp/, expiration_days: 1}]}\n\
    notifications: {endpoints: [{url: 'http://127.0.0.1:9/', events: [lifecycle.delete]}]}\n";

/// A rule that covers every object and expires none, and intervals that fit into [`IDLE`].
const FREQUENT_JOBS: &str = "replication: {worker_interval: 5s}\n\
    lifecycle: {interval: 5s, rules: [{prefix: bench/, expiration_days: 365}]}\n";

fn start(plan: &Plan, name: &str, extra: &str) -> Result<Holdfast, SuiteError> {
    let storage = directory(&plan.memory.join(name))?;
    Ok(Holdfast::start(&HoldfastSetup {
        extra: &format!("buckets: [{{name: {BUCKET}}}]\n{extra}"),
        ..HoldfastSetup::new(&plan.holdfast, &plan.disk.join(name), &storage)
    })?)
}

fn idle_cpu(name: &str, pids: Vec<u32>) -> Figure {
    std::thread::sleep(IDLE);
    let (nodes, clock) = (pids.len() as f64, CpuClock::of(pids));
    std::thread::sleep(IDLE);
    Figure {
        name: format!("idle CPU per node, {name}"),
        value: 100.0 * clock.elapsed_seconds() / IDLE.as_secs_f64() / nodes,
        unit: "% of a core",
        goal: Goal::Under(1.0),
        detail: json!(null),
    }
}

pub(super) fn idle(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let node = start(plan, "idle", ALL_JOBS)?;
    report.add(idle_cpu("1 node, all jobs", vec![node.pid()]));
    drop(node);
    let storage = directory(&plan.memory.join("idle-cluster"))? + ALL_JOBS;
    let nodes = Nodes::start_over(plan, storage, data_in(&plan.disk.join("idle")))?;
    report.add(idle_cpu("3 nodes, all jobs", nodes.pids()));
    Ok(())
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let node = start(plan, "scale", FREQUENT_JOBS)?;
    let signer = signer();
    let mut earlier_idle: Option<f64> = None;
    let (mut written, mut earlier) = (0, None);
    for objects in [plan.objects / 10, plan.objects] {
        // Most objects are empty, and their files are removed again to fit in memory. The others are read.
        let step = ((objects - written) / SAMPLES).max(1) | 1;
        let sampled: Vec<_> = (written..objects).step_by(step).collect();
        for first in (written..objects).step_by(BATCH) {
            let (full, empty): (Vec<_>, Vec<_>) =
                (first..objects.min(first + BATCH)).partition(|n| (n - written) % step == 0);
            for (numbers, size) in [(full, KIB_4), (empty, 0)] {
                let heads = numbers
                    .into_iter()
                    .map(|n| head(&signer, "PUT", &million_key(n), size));
                send_all("fill the bucket", node.address, heads.collect(), noise(size))?;
            }
            remove_empty_blobs(&plan.memory.join("scale"), false)?;
        }
        written = objects;
        let idle = idle_cpu(&format!("{objects} objects"), vec![node.pid()]);
        let growth = earlier_idle
            .replace(idle.value)
            .map(|earlier| idle.value / earlier);
        report.add(idle);
        if let Some(value) = growth {
            report.add(Figure {
                name: format!("idle CPU with {objects} objects, against a tenth of them"),
                value,
                unit: "times",
                goal: Goal::Under(1.5),
                detail: json!(null),
            });
        }
        let p50 = |request: &dyn Fn(String) -> Vec<u8>, size| -> Result<f64, SuiteError> {
            let heads = sampled.iter().map(|n| request(million_key(*n))).collect();
            let outcome = load(vec![node.address], 1, Until::AllSent, heads, noise(size)).run()?;
            Ok(checked("measure", outcome)?.p50_us as f64 / 1e3)
        };
        let list = |path: String| {
            let query = [("list-type", "2"), ("start-after", &path[BUCKET.len() + 2..])];
            let target = signer.target("GET", &format!("/{BUCKET}"), &query);
            format!("GET {target} HTTP/1.1\r\nHost: {HOST}\r\n\r\n").into_bytes()
        };
        let latencies = [
            p50(&|path| head(&signer, "GET", &path, 0), 0)?,
            p50(&|path| head(&signer, "PUT", &(path + "new"), KIB_4), KIB_4)?,
            p50(&list, 0)?,
        ];
        for (index, name) in ["GET", "PUT", "LIST"].into_iter().enumerate() {
            report.add(Figure {
                name: format!("{name} p50 with {objects} objects"),
                value: latencies[index],
                unit: "ms",
                goal: earlier.map_or(Goal::None, |earlier: [f64; 3]| {
                    Goal::Under((1300.0 * earlier[index]).round() / 1e3)
                }),
                detail: json!(null),
            });
        }
        earlier = Some(latencies);
        let memory = cpu::memory(node.pid());
        report.add(Figure {
            name: format!("peak memory with {objects} objects"),
            value: memory.map_or(f64::NAN, |memory| memory.peak as f64 / MIB as f64),
            unit: "MiB",
            goal: Goal::Under(512.0),
            detail: json!(memory),
        });
    }
    Ok(())
}

/// Blobs are in the folder that is named by the cluster's id, in hex.
fn remove_empty_blobs(folder: &Path, holds_blobs: bool) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if metadata.is_dir() {
            let is_hex = |name: &str| name.bytes().all(|byte| byte.is_ascii_hexdigit());
            let name = path.file_name().and_then(|name| name.to_str());
            remove_empty_blobs(&path, holds_blobs || name.is_some_and(is_hex))?;
        } else if holds_blobs && metadata.len() < KIB_4 as u64 {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}
