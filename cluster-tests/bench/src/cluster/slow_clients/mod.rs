//! Thousands of slow clients of one user, on one node of the cluster that `holdfast init` sets up.

mod transfer;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use cluster_tests_provider::BUCKET;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{sleep_until, timeout};

use super::init_cluster::InitCluster;
use super::{head, load, send_all};
use crate::cpu;
use crate::load::{Load, Outcome, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report};
use crate::suite::{KIB_4, MIB, Plan, SuiteError, checked, noise};
use transfer::{Direction, SLOW_BYTES, Transfer};

/// A third of them upload.
const CLIENTS: usize = 3_000;
/// Prime, so that every kind of client reads every object.
const LARGE_OBJECTS: usize = 11;
const LARGE_SIZE: usize = 16 * MIB;
const SMALL_OBJECTS: usize = 1_000;
/// More than the socket buffers hold, so that a download which the server has cut off fails.
const PAST_BUFFERS: usize = MIB;

/// The clients start evenly within this time.
const RAMP: Duration = Duration::from_secs(30);
const TRANSFER_LIMIT: Duration = Duration::from_secs(120);
/// The probe of small GETs runs after the last client has slowed down, and before the first one finishes.
const PROBE_START: Duration = Duration::from_secs(40);
const PROBE_TIME: Duration = Duration::from_secs(20);
const PROBE_RATE: f64 = 200.0;
const PROBE_CLIENTS: usize = 32;

const NO_FAILURE: Goal = Goal::Under(1.0);
const MEMORY_MIB: Goal = Goal::Under(1024.0);
/// Of a small GET beside clients that are slow from their start.
const P99_MS: Goal = Goal::Under(15.0);
const P99_GROWTH: Goal = Goal::Under(2.0);

struct Finished {
    direction: Direction,
    slow_period: io::Result<Range<Instant>>,
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    for (title, fast_start) in [("slow clients", 0), ("slowing clients", 2 * MIB)] {
        let cluster = InitCluster::start(&plan.holdfast, &plan.disk)?;
        for mut figure in run(&cluster, fast_start)? {
            figure.name = format!("{title}: {}", figure.name);
            report.add(figure);
        }
        cluster.remove()?;
    }
    Ok(())
}

fn run(cluster: &InitCluster, fast_start: usize) -> Result<Vec<Figure>, SuiteError> {
    let address = cluster.leader()?.address;
    let signer = &cluster.signer;
    let heads = |method: &str, size: usize, count: usize| -> Vec<Vec<u8>> {
        (0..count)
            .map(|number| head(signer, method, &path(size, number), size))
            .collect()
    };
    for (size, count) in [(LARGE_SIZE, LARGE_OBJECTS), (KIB_4, SMALL_OBJECTS)] {
        send_all("write objects", address, heads("PUT", size, count), noise(size))?;
    }
    let gets = heads("GET", KIB_4, SMALL_OBJECTS);
    send_all("warm the caches", address, gets.clone(), Vec::new())?;
    let probe = || Load {
        pace: Some(PROBE_RATE),
        ..load(
            vec![address],
            PROBE_CLIENTS,
            Until::Elapsed(PROBE_TIME),
            gets.clone(),
            Vec::new(),
        )
    };
    let before = checked("read before the load", probe().run()?)?;

    let transfers: Vec<Transfer> = (0..CLIENTS)
        .map(|number| transfer_of(signer, number, fast_start))
        .collect();
    let clients = thread::spawn(move || run_clients(address, transfers));
    thread::sleep(PROBE_START);
    let probe_start = Instant::now();
    let during = probe().run();
    let probed = probe_start..Instant::now();
    let finished = clients.join().map_err(|_| SuiteError::Generator)??;

    let mut figures = transfer_figures(&finished, Direction::Upload, &probed);
    figures.extend(transfer_figures(&finished, Direction::Download, &probed));
    let p99_goal = if fast_start == 0 { P99_MS } else { Goal::None };
    figures.extend(probe_figures(&before, &during?, p99_goal));
    for (machine, node) in cluster.machines.iter().zip(&cluster.nodes) {
        let role = if node.address == address { " (serving)" } else { "" };
        let name = format!("peak memory of {}{role}", machine.name);
        // A node that has died misses the goal.
        let peak = cpu::memory(node.pid()).map_or(f64::NAN, |memory| memory.peak as f64 / MIB as f64);
        figures.push(figure(&name, peak, "MiB", MEMORY_MIB));
    }
    Ok(figures)
}

fn path(size: usize, number: usize) -> String {
    format!("/{BUCKET}/{size}/{number}")
}

/// Every second client gets the fast start. Every seventh download reads its whole object.
fn transfer_of(signer: &Presigner, number: usize, fast_start: usize) -> Transfer {
    let fast_start = if number.is_multiple_of(2) { fast_start } else { 0 };
    let length = fast_start + SLOW_BYTES;
    if number.is_multiple_of(3) {
        return Transfer {
            direction: Direction::Upload,
            head: head(signer, "PUT", &path(length, number), length),
            fast_start,
            length,
        };
    }
    Transfer {
        direction: Direction::Download,
        head: head(signer, "GET", &path(LARGE_SIZE, number % LARGE_OBJECTS), 0),
        fast_start,
        length: if number.is_multiple_of(7) {
            LARGE_SIZE
        } else {
            length + PAST_BUFFERS
        },
    }
}

fn run_clients(address: SocketAddr, transfers: Vec<Transfer>) -> io::Result<Vec<Finished>> {
    let content: Arc<[u8]> = noise(LARGE_SIZE).into();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    Ok(runtime.block_on(async {
        let mut clients = JoinSet::new();
        let mut due = Instant::now();
        for transfer in transfers {
            let content = Arc::clone(&content);
            clients.spawn(async move {
                sleep_until(due.into()).await;
                let outcome = timeout(TRANSFER_LIMIT, transfer.run(address, &content)).await;
                Finished {
                    direction: transfer.direction,
                    slow_period: outcome.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())),
                }
            });
            due += RAMP / CLIENTS as u32;
        }
        clients.join_all().await
    }))
}

fn transfer_figures(finished: &[Finished], direction: Direction, probed: &Range<Instant>) -> Vec<Figure> {
    let name = match direction {
        Direction::Upload => "uploads",
        Direction::Download => "downloads",
    };
    let mut failures: BTreeMap<String, usize> = BTreeMap::new();
    let mut periods: Vec<&Range<Instant>> = Vec::new();
    for client in finished.iter().filter(|client| client.direction == direction) {
        match &client.slow_period {
            Ok(period) => periods.push(period),
            Err(error) => *failures.entry(error.to_string()).or_default() += 1,
        }
    }
    for (cause, count) in &failures {
        eprintln!("{count} {name} failed: {cause}");
    }
    let failed: usize = failures.values().sum();
    let all = Goal::AtLeast((failed + periods.len()) as f64);
    let concurrent = periods
        .iter()
        .filter(|period| period.start <= probed.start && period.end >= probed.end)
        .count();
    let longest = periods.iter().map(|period| period.end - period.start).max();
    let slowest = longest.map_or(0.0, |time| SLOW_BYTES as f64 / 1024.0 / time.as_secs_f64());
    vec![
        Figure {
            detail: json!(failures),
            ..figure(&format!("failed {name}"), failed as f64, "", NO_FAILURE)
        },
        figure(&format!("concurrent {name}"), concurrent as f64, "", all),
        figure(&format!("slowest of the {name}"), slowest, "KiB/s", Goal::None),
    ]
}

fn probe_figures(before: &Outcome, during: &Outcome, p99_goal: Goal) -> [Figure; 4] {
    let p99 = |name: &str, outcome: &Outcome, goal: Goal| Figure {
        detail: json!(outcome),
        ..figure(name, outcome.p99_us as f64 / 1e3, "ms", goal)
    };
    // Refused requests have no latency, and must not pass for fast ones.
    let growth = match during.failed {
        0 => during.p99_us as f64 / before.p99_us as f64,
        _ => f64::INFINITY,
    };
    [
        figure("failed 4 KiB GETs", during.failed as f64, "", NO_FAILURE),
        p99("4 KiB GET, p99 before", before, Goal::None),
        p99("4 KiB GET, p99 during", during, p99_goal),
        figure("4 KiB GET, growth of p99", growth, "times", P99_GROWTH),
    ]
}

fn figure(name: &str, value: f64, unit: &'static str, goal: Goal) -> Figure {
    Figure {
        name: name.to_owned(),
        value,
        unit,
        goal,
        detail: json!(null),
    }
}
