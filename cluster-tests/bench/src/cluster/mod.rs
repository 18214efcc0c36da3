//! Benchmarks of three nodes on one machine: requests to the leader, to a follower and spread over all nodes, and
//! recovery from a node failure.

mod buckets;
mod client;
mod compare;
mod counts;
mod distant;
mod faults;
mod features;
mod growth;
mod history;
mod http;
mod idle;
mod init_cluster;
mod kms;
mod migration;
mod minio;
mod minio_cluster;
mod nodes;
mod peers;
mod providers;
mod raw_disk;
mod restore_drill;
mod savings;
mod scale;
mod seaweed_cluster;
mod sites;
mod slow_clients;
mod slow_disk;
mod small_objects;
mod speed;
mod store;
mod webhook;
mod workloads;

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;

use crate::endpoint::Endpoint;
use crate::load::{Load, Outcome, Requests, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, median};
use crate::servers::Nginx;
use crate::suite::{
    ACCESS_KEY, BUCKET, CLIENTS, KIB_4, MIB, Part, Plan, SECRET_KEY, SMALL_OBJECTS, SuiteError, checked,
    noise, object, write_files,
};
pub(crate) use distant::{DistantRow, Profile};
use nodes::Nodes;
pub(crate) use peers::{PeerRun, Row, Server};

/// The name that clients call every node by: a signature holds it, and so one request fits all of them.
const HOST: &str = "holdfast.test";
/// Memory of a node that holds many connections.
const MEMORY: f64 = 512.0;
/// So many connections.
const CONNECTIONS: usize = 1000;

/// Measures what is wanted of these parts.
pub(crate) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let wanted = |part| plan.parts.contains(&part);
    if wanted(Part::Minio) {
        minio::measure(plan, report)?;
    }
    if wanted(Part::Speed) {
        speed::measure(plan, report)?;
    }
    if wanted(Part::Features) {
        features::measure(plan, report)?;
    }
    if wanted(Part::SlowClients) {
        slow_clients::measure(plan, report)?;
    }
    if wanted(Part::Peers) {
        peers::measure(plan, report)?;
    }
    if wanted(Part::SmallObjects) {
        small_objects::measure(plan, report)?;
    }
    if wanted(Part::Buckets) {
        buckets::measure(plan, report)?;
    }
    if wanted(Part::History) {
        history::measure(plan, report)?;
    }
    if wanted(Part::Sites) {
        sites::measure(plan, report)?;
    }
    if wanted(Part::Kms) {
        kms::measure(plan, report)?;
    }
    if wanted(Part::Counts) {
        counts::measure(plan, report)?;
    }
    if wanted(Part::Policy) {
        crate::policy::measure(report)?;
    }
    if wanted(Part::Migration) {
        migration::measure(plan, report)?;
    } else if wanted(Part::MigrationLarge) {
        report.add(migration::large_objects(plan)?);
    }
    if wanted(Part::Idle) {
        scale::idle(plan, report)?;
        idle::measure(plan, report)?;
    }
    if wanted(Part::Scale) {
        scale::measure(plan, report)?;
    }
    if wanted(Part::Growth) {
        growth::measure(plan, report)?;
    }
    if wanted(Part::RestoreDrill) {
        restore_drill::measure(plan, report)?;
    }
    savings::run(plan, report)?;
    providers::run(plan, report)?;
    if wanted(Part::Distant) {
        distant::measure(plan, report)?;
    }
    if wanted(Part::SlowDisk) {
        slow_disk::measure(plan, report)?;
    }
    let rest = [
        Part::ClusterGets,
        Part::ClusterPuts,
        Part::ClusterLatency,
        Part::Connections,
        Part::Failover,
        Part::CatchUp,
    ];
    if !rest.into_iter().any(wanted) {
        return Ok(());
    }
    let data = nodes::data_in(&nodes::folder(plan));
    let mut cluster = ClusterSuite {
        plan,
        nodes: Nodes::start(plan, "cluster", data)?,
        signer: signer(),
        report,
    };
    cluster.prepare()?;
    if wanted(Part::ClusterGets) {
        cluster.gets()?;
    }
    if wanted(Part::ClusterPuts) {
        cluster.puts()?;
    }
    if wanted(Part::ClusterLatency) {
        cluster.latency()?;
    }
    if wanted(Part::Connections) {
        cluster.connections()?;
    }
    if wanted(Part::Failover) {
        cluster.failover()?;
    }
    if wanted(Part::CatchUp) {
        cluster.catch_up()?;
    }
    Ok(())
}

/// Whom the clients of a round ask.
#[derive(Clone, Copy)]
enum Asked {
    Leader,
    Follower,
    /// Each node the same number of them.
    All,
}

impl Asked {
    fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::All => "spread",
        }
    }
}

struct ClusterSuite<'a> {
    plan: &'a Plan,
    nodes: Nodes<'a>,
    signer: Presigner,
    report: &'a mut Report,
}

fn signer() -> Presigner {
    Presigner::new(ACCESS_KEY, SECRET_KEY, HOST)
}

fn head(signer: &Presigner, method: &str, path: &str, length: usize) -> Vec<u8> {
    let target = signer.target(method, path, &[]);
    let length = match method {
        "PUT" => format!("Content-Length: {length}\r\n"),
        _ => String::new(),
    };
    format!("{method} {target} HTTP/1.1\r\nHost: {HOST}\r\n{length}\r\n").into_bytes()
}

/// Heads of PUTs of new objects, more than any round of so many seconds can send.
fn new_objects(signer: &Presigner, folder: &str, seconds: u64) -> Vec<Vec<u8>> {
    (0..seconds as usize * 20_000)
        .map(|n| head(signer, "PUT", &format!("/{BUCKET}/{folder}/{n:08}"), KIB_4))
        .collect()
}

impl ClusterSuite<'_> {
    fn prepare(&self) -> Result<(), SuiteError> {
        let leader = self.nodes.address(self.nodes.leadership()?.leader);
        let bucket = vec![head(&self.signer, "PUT", &format!("/{BUCKET}"), 0)];
        send_all("create the bucket", leader, bucket, Vec::new())?;
        let small = (0..SMALL_OBJECTS).map(|n| head(&self.signer, "PUT", &object("s", n), KIB_4));
        send_all("write the small objects", leader, small.collect(), noise(KIB_4))?;
        Ok(())
    }

    fn gets(&mut self) -> Result<(), SuiteError> {
        let files = self.plan.memory.join("cluster-files");
        write_files(&files, "s", SMALL_OBJECTS, &noise(KIB_4))?;
        let nginx = Nginx::start(&self.plan.disk.join("cluster-nginx"), &files)?;
        let ours: Vec<_> = (0..SMALL_OBJECTS)
            .map(|n| head(&self.signer, "GET", &object("s", n), 0))
            .collect();
        let theirs: Vec<_> = (0..SMALL_OBJECTS)
            .map(|n| format!("GET /s{n} HTTP/1.1\r\nHost: {HOST}\r\n\r\n").into_bytes())
            .collect();
        let sides = [
            (Asked::Leader, Goal::AtLeast(40.0)),
            (Asked::Follower, Goal::AtLeast(35.0)),
            (Asked::All, Goal::None),
        ];
        let (mut rounds, mut beside) = ([const { Vec::new() }; 3], Vec::new());
        for _ in 0..self.plan.rounds {
            for ((asked, _), rounds) in sides.iter().zip(&mut rounds) {
                rounds.push(self.round(*asked, CLIENTS, &[], |_| ours.clone())?);
            }
            beside.push(self.timed(vec![nginx.address], CLIENTS, theirs.clone(), Vec::new())?);
        }
        for ((asked, goal), rounds) in sides.into_iter().zip(rounds) {
            self.report.add(Figure {
                name: format!("3 nodes: 4 KiB GET, 64 clients, {}, of nginx", asked.name()),
                value: 100.0 * per_second(&rounds) / per_second(&beside),
                unit: "%",
                goal,
                detail: json!({ "holdfast": rounds, "nginx": beside }),
            });
        }
        Ok(())
    }

    fn puts(&mut self) -> Result<(), SuiteError> {
        let sides = [
            (Asked::Leader, Goal::AtLeast(4000.0)),
            (Asked::Follower, Goal::AtLeast(3000.0)),
            (Asked::All, Goal::None),
        ];
        let mut rounds = [const { Vec::new() }; 3];
        for round in 0..self.plan.rounds {
            for ((asked, _), rounds) in sides.iter().zip(&mut rounds) {
                let heads = |earlier| {
                    let folder = format!("p-{}-{round}-{earlier}", asked.name());
                    new_objects(&self.signer, &folder, self.plan.seconds)
                };
                rounds.push(self.round(*asked, CLIENTS, &noise(KIB_4), heads)?);
            }
        }
        for ((asked, goal), rounds) in sides.into_iter().zip(rounds) {
            self.report.add(Figure {
                name: format!("3 nodes: 4 KiB PUT, 64 clients, {}", asked.name()),
                value: per_second(&rounds),
                unit: "per second",
                goal,
                detail: json!(rounds),
            });
        }
        Ok(())
    }

    fn latency(&mut self) -> Result<(), SuiteError> {
        let gets: Vec<_> = (0..SMALL_OBJECTS)
            .map(|n| head(&self.signer, "GET", &object("s", n), 0))
            .collect();
        for (asked, goal) in [(Asked::Leader, 0.6), (Asked::Follower, 1.0)] {
            let outcome = self.round(asked, 1, &[], |_| gets.clone())?;
            self.add_latency("GET", asked, goal, &outcome);
        }
        let puts = |earlier| new_objects(&self.signer, &format!("latency-{earlier}"), self.plan.seconds);
        let outcome = self.round(Asked::Leader, 1, &noise(KIB_4), puts)?;
        self.add_latency("PUT", Asked::Leader, 1.5, &outcome);
        Ok(())
    }

    fn add_latency(&mut self, method: &str, asked: Asked, goal: f64, outcome: &Outcome) {
        self.report.add(Figure {
            name: format!("3 nodes: 4 KiB {method}, {}, one client, p50", asked.name()),
            value: outcome.p50_us as f64 / 1000.0,
            unit: "ms",
            goal: Goal::Under(goal),
            detail: json!(outcome),
        });
    }

    fn connections(&mut self) -> Result<(), SuiteError> {
        let gets: Vec<_> = (0..SMALL_OBJECTS)
            .map(|n| head(&self.signer, "GET", &object("s", n), 0))
            .collect();
        let mut peaks = Vec::new();
        for number in 0..3 {
            let address = vec![self.nodes.address(number)];
            let folder = format!("connections-{number}");
            let puts = new_objects(&self.signer, &folder, self.plan.seconds);
            self.timed(address.clone(), CONNECTIONS, gets.clone(), Vec::new())?;
            self.timed(address, CONNECTIONS, puts, noise(KIB_4))?;
            let memory = crate::cpu::memory(self.nodes.node(number)?.pid());
            peaks.push(memory.map_or(f64::NAN, |memory| memory.peak as f64 / MIB as f64));
        }
        self.report.add(Figure {
            name: format!("3 nodes: memory of one with {CONNECTIONS} connections, peak"),
            value: peaks.iter().copied().fold(0.0, f64::max),
            unit: "MiB",
            goal: Goal::Under(MEMORY),
            detail: json!(peaks),
        });
        Ok(())
    }

    /// A round of which every request goes to a node in this role. `heads` is told how often the round was tried
    /// before.
    fn round(
        &self,
        asked: Asked,
        clients: usize,
        block: &[u8],
        heads: impl Fn(usize) -> Vec<Vec<u8>>,
    ) -> Result<Outcome, SuiteError> {
        self.nodes.steadily(|leadership, earlier| {
            let addresses = match asked {
                Asked::Leader => vec![self.nodes.address(leadership.leader)],
                Asked::Follower => vec![self.nodes.address(leadership.follower())],
                Asked::All => self.nodes.addresses(),
            };
            self.timed(addresses, clients, heads(earlier), block.to_vec())
        })
    }

    fn timed(
        &self,
        addresses: Vec<SocketAddr>,
        clients: usize,
        heads: Vec<Vec<u8>>,
        block: Vec<u8>,
    ) -> Result<Outcome, SuiteError> {
        let until = Until::Elapsed(Duration::from_secs(self.plan.seconds));
        let load = load(addresses, clients, until, heads, block);
        checked("measure", load.run()?)
    }
}

fn load(
    addresses: Vec<SocketAddr>,
    clients: usize,
    until: Until,
    heads: Vec<Vec<u8>>,
    block: Vec<u8>,
) -> Load {
    let repeat = usize::from(!block.is_empty());
    Load {
        addresses,
        clients,
        until,
        pace: None,
        tls: None,
        requests: Requests { heads, block, repeat },
    }
}

/// Like [`load`], for one server that may use TLS.
fn load_at(endpoint: &Endpoint, clients: usize, until: Until, heads: Vec<Vec<u8>>, block: Vec<u8>) -> Load {
    Load {
        tls: endpoint.tls.clone(),
        ..load(vec![endpoint.address], clients, until, heads, block)
    }
}

/// Sends each request once.
fn send_all(
    step: &'static str,
    endpoint: impl Into<Endpoint>,
    heads: Vec<Vec<u8>>,
    block: Vec<u8>,
) -> Result<Outcome, SuiteError> {
    let clients = CLIENTS.min(heads.len());
    checked(
        step,
        load_at(&endpoint.into(), clients, Until::AllSent, heads, block).run()?,
    )
}

fn per_second(rounds: &[Outcome]) -> f64 {
    median(rounds.iter().map(|outcome| outcome.per_second).collect())
}
