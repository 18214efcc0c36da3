//! One and three nodes in front of MinIO, compared with the same requests sent to MinIO directly.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use cluster_tests_provider::{BUCKET, REGION, RealServer};
use serde_json::json;

use super::nodes::{Nodes, data_in};
use super::{HOST, head, load, send_all, signer};
use crate::cpu::CpuClock;
use crate::load::{Outcome, Until};
use crate::presign::Presigner;
use crate::report::{Report, Table, median};
use crate::servers::{Holdfast, HoldfastSetup};
use crate::suite::{KIB_4, MIB, Plan, SuiteError, checked, noise};

/// Longer rounds would fill the tmpfs with 1 MiB objects.
const MAX_SECONDS: u64 = 2;
/// Bytes of the objects that a GET workload reads, and their maximum number.
const READ_SET: (usize, usize) = (64 * MIB, 1_000);

/// Method, object size and number of clients.
type Workload = (&'static str, usize, usize);

const WORKLOADS: [Workload; 5] = [
    ("GET", KIB_4, 32),
    ("PUT", KIB_4, 32),
    ("PUT", KIB_4, 1),
    ("GET", MIB, 8),
    ("PUT", MIB, 8),
];

/// A column of the table.
struct Side<'a> {
    title: &'static str,
    binary: &'a Path,
    /// Zero for MinIO alone.
    nodes: usize,
    settings: &'static str,
}

#[derive(serde::Serialize)]
struct Sample {
    outcome: Outcome,
    /// Summed over the nodes.
    cpu_us_per_request: f64,
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let side = |title, binary, nodes, settings| Side {
        title,
        binary,
        nodes,
        settings,
    };
    let mut sides = vec![
        side("MinIO direct", plan.holdfast.as_path(), 0, ""),
        side("1 node", &plan.holdfast, 1, ""),
        side("1 node, cache", &plan.holdfast, 1, "cache: {enabled: true}\n"),
        side("3 nodes", &plan.holdfast, 3, ""),
    ];
    if let Some(baseline) = &plan.baseline {
        sides.extend([
            side("Baseline, 1 node", baseline, 1, ""),
            side("Baseline, 3 nodes", baseline, 3, ""),
        ]);
    }
    let mut rounds: Vec<Vec<Vec<Sample>>> = Vec::new();
    for _ in 0..plan.rounds {
        rounds.push(
            sides
                .iter()
                .map(|side| side.run(plan))
                .collect::<Result<_, _>>()?,
        );
    }
    let titles = sides.iter().map(|side| side.title.to_owned());
    let mut rows = vec![std::iter::once(String::new()).chain(titles).collect()];
    for (number, (method, size, clients)) in WORKLOADS.into_iter().enumerate() {
        let size = if size == MIB { "1 MiB" } else { "4 KiB" };
        let mut row = vec![match clients {
            1 => format!("{method} {size}, 1 client, p50"),
            _ => format!("{method} {size}, {clients} clients"),
        }];
        for (column, side) in sides.iter().enumerate() {
            let of = |value: fn(&Sample) -> f64| {
                median(rounds.iter().map(|round| value(&round[column][number])).collect())
            };
            let speed = match clients {
                1 => format!("{:.1} ms", of(|sample| sample.outcome.p50_us as f64 / 1e3)),
                _ => format!("{:.0}/s", of(|sample| sample.outcome.per_second)),
            };
            row.push(match side.nodes {
                0 => speed,
                _ => format!("{speed}, {:.0} µs", of(|sample| sample.cpu_us_per_request)),
            });
        }
        rows.push(row);
    }
    report.tables.push(Table {
        rows,
        detail: json!(rounds),
    });
    Ok(())
}

impl Side<'_> {
    /// Runs each workload once, on a new MinIO and new nodes.
    fn run(&self, plan: &Plan) -> Result<Vec<Sample>, SuiteError> {
        let plan = Plan {
            holdfast: self.binary.to_owned(),
            disk: plan.disk.join("minio"),
            ..plan.clone()
        };
        if plan.disk.exists() {
            fs::remove_dir_all(&plan.disk)?;
        }
        fs::create_dir_all(&plan.memory)?;
        let minio = RealServer::minio_in(&plan.memory).ok_or(SuiteError::NoMinio)?;
        let (access_key, secret_key) = (RealServer::ACCESS_KEY, RealServer::SECRET_KEY);
        // Payloads are unsigned, as they are over TLS and as the generator sends them.
        let storage = format!(
            "backends: [{{name: minio, endpoint: 'http://{}', region: {REGION}, bucket: {BUCKET}, \
             access_key_id: {access_key}, secret_access_key: {secret_key}, force_path_style: true, \
             unsigned_payload: true}}]\nbuckets: [{{name: {BUCKET}}}]\n{}",
            minio.address(),
            self.settings
        );
        match self.nodes {
            0 => run_workloads(
                &plan,
                minio.address(),
                &Presigner::new(access_key, secret_key, HOST),
                &[],
            ),
            1 => {
                let node = Holdfast::start(&HoldfastSetup::new(self.binary, &plan.disk, &storage))?;
                run_workloads(&plan, node.address, &signer(), &[node.pid()])
            }
            _ => {
                let nodes = Nodes::start_over(&plan, storage, data_in(&plan.disk))?;
                run_workloads(
                    &plan,
                    nodes.address(nodes.leadership()?.leader),
                    &signer(),
                    &nodes.pids(),
                )
            }
        }
    }
}

fn run_workloads(
    plan: &Plan,
    address: SocketAddr,
    signer: &Presigner,
    pids: &[u32],
) -> Result<Vec<Sample>, SuiteError> {
    let seconds = plan.seconds.min(MAX_SECONDS);
    let run = |(method, size, clients): Workload| {
        let heads = |method, count| -> Vec<_> {
            (0..count)
                .map(|n| {
                    head(
                        signer,
                        method,
                        &format!("/{BUCKET}/{size}-{clients}-{count}/{n}"),
                        size,
                    )
                })
                .collect()
        };
        let (heads, block) = if method == "GET" {
            let count = (READ_SET.0 / size).min(READ_SET.1);
            send_all("write objects", address, heads("PUT", count), noise(size))?;
            send_all("warm the caches", address, heads("GET", count), Vec::new())?;
            (heads("GET", count), Vec::new())
        } else {
            // More keys than a round can write, so that every PUT creates an object.
            (heads("PUT", seconds as usize * 10_000), noise(size))
        };
        let (cpu, until) = (
            CpuClock::of(pids.to_vec()),
            Until::Elapsed(Duration::from_secs(seconds)),
        );
        let outcome = checked(
            "measure",
            load(vec![address], clients, until, heads, block).run()?,
        )?;
        Ok(Sample {
            cpu_us_per_request: cpu.elapsed_seconds() * 1e6 / outcome.ok as f64,
            outcome,
        })
    };
    WORKLOADS.into_iter().map(run).collect()
}
