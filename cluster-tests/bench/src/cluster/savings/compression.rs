//! Compression: the stored size of JSON logs compared with `zstd -3`, and the CPU cost for data that does not shrink.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

use serde_json::json;

use super::store::Store;
use super::{percent_above, require_count};
use crate::cpu::CpuClock;
use crate::report::{Figure, Goal, Report, median};
use crate::servers::output;
use crate::suite::{KIB_4, MIB, Plan, SuiteError, noise};

const ENABLED: &str = "compression: {enabled: true, min_size: 4KiB}\n";
/// The default part size of aws-cli and boto3.
const PART_LEN: usize = 8 * MIB;
/// The nodes take this many turns in a round, so that a slowdown of the machine affects both.
const BATCHES: usize = 8;
/// The title, the body's length and the PUTs in a batch. 256 KiB is one frame: no body has a larger sample or copy.
const BODIES: [(&str, usize, usize); 3] = [
    ("4 KiB", KIB_4, 500),
    ("256 KiB", 256 << 10, 200),
    ("8 MiB", PART_LEN, 8),
];

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    report.add(stored_logs(plan)?);
    for (title, length, batch) in BODIES {
        let body = noise(length);
        let mut rounds = Vec::new();
        for _ in 0..plan.rounds {
            rounds.push(cpu_seconds(plan, &body, batch)?);
        }
        report.add(Figure {
            name: format!("compression: CPU added to a random {title} PUT"),
            value: median(rounds.iter().map(|&[off, on]| percent_above(on, off)).collect()),
            unit: "%",
            goal: Goal::Under(10.0),
            detail: json!({ "puts": BATCHES * batch, "cpu_seconds_off_and_on": rounds }),
        });
    }
    Ok(())
}

fn stored_logs(plan: &Plan) -> Result<Figure, SuiteError> {
    let logs = json_logs(PART_LEN);
    let store = Store::start(plan, "logs", 1, ENABLED)?;
    store.put(0..1, &logs, 1)?;
    store.verify(0..1, &logs)?;
    require_bodies(&store, "compressed", 1)?;
    let files = store.files()?;
    require_count("replicas", files.replicas, 1)?;
    let path = plan.disk.join("logs.json");
    fs::write(&path, &logs)?;
    let zstd = output(Command::new("zstd").args(["-3", "--stdout"]).arg(&path))?.len();
    Ok(Figure {
        name: "compression: stored JSON logs, above zstd -3".to_owned(),
        value: percent_above(files.bytes as f64, zstd as f64),
        unit: "%",
        goal: Goal::Under(15.0),
        detail: json!({ "logical_bytes": logs.len(), "stored_bytes": files.bytes, "zstd_bytes": zstd }),
    })
}

/// The CPU time of two new nodes for the same PUTs, with compression off and on.
fn cpu_seconds(plan: &Plan, body: &[u8], batch: usize) -> Result<[f64; 2], SuiteError> {
    let off = Store::start(plan, "compression-off", 1, "")?;
    let on = Store::start(plan, "compression-on", 1, ENABLED)?;
    let mut order = [&off, &on];
    // The first batch creates the bucket's key and warms up the allocator.
    for store in order {
        store.put(0..batch, body, 1)?;
    }
    let clocks = order.map(|store| CpuClock::of(vec![store.node.pid()]));
    for turn in 1..=BATCHES {
        for store in order {
            store.put(turn * batch..(turn + 1) * batch, body, 1)?;
        }
        order.reverse();
    }
    let seconds = clocks.map(|clock| clock.elapsed_seconds());
    require_bodies(&off, "incompressible", 0)?;
    require_bodies(&on, "incompressible", (BATCHES + 1) * batch)?;
    Ok(seconds)
}

/// Fails unless the compressor has reached `result` for exactly `expected` bodies.
fn require_bodies(store: &Store<'_>, result: &str, expected: usize) -> Result<(), SuiteError> {
    let series = format!("s3o_compression_bodies_total{{result=\"{result}\"}}");
    let found = store.node.metric(&series).unwrap_or_default();
    require_count(&format!("in {series}"), found as usize, expected)
}

/// An access log with one JSON object per line, the same in every run.
fn json_logs(length: usize) -> Vec<u8> {
    let mut logs = Vec::new();
    let mut number = 0;
    while logs.len() < length {
        logs.extend_from_slice(log_line(number).as_bytes());
        number += 1;
    }
    logs.truncate(length);
    logs
}

fn log_line(number: u64) -> String {
    let random = |field: &str| {
        let mut hasher = DefaultHasher::new();
        (number, field).hash(&mut hasher);
        hasher.finish()
    };
    let choose = |field: &str, values: [&'static str; 4]| values[(random(field) % 4) as usize];
    let user = random("user") % 2000;
    let resource = choose("resource", ["orders", "products", "invoices", "sessions"]);
    let (level, status, message) = match random("status") % 50 {
        0 => ("error", 504, "upstream request timed out"),
        1..=3 => ("warn", 404, "resource not found"),
        _ => ("info", 200, "request completed"),
    };
    let line = json!({
        "time_ms": 1_790_000_000_000 + number * 20 + random("time") % 20,
        "level": level,
        "message": message,
        "request_id": format!("{:016x}", random("request")),
        "method": choose("method", ["GET", "GET", "POST", "PUT"]),
        "path": format!("/api/v1/{resource}/{}", random("item") % 10_000),
        "status": status,
        "duration_ms": random("duration") % 300,
        "user": format!("user-{user}"),
        "client": format!("10.0.{}.{}", user / 250, user % 250),
        "agent": choose("agent", ["curl/8.5.0", "okhttp/4.12.0", "Go-http-client/2.0", "Mozilla/5.0"]),
    });
    format!("{line}\n")
}
