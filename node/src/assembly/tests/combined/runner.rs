//! Runs each history in a child process, because statics would carry state from one simulation to the next.
//!
//! `docs/dev/simulator.md` lists the environment variables.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{env, thread};

use cluster_tests_kit::{data, wait};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::clocks::CLOCKS;
use super::cluster::THREE_NODES;
use super::history::{Failure, History, Report};
use super::named_keys::NAMED;
use super::past::PAST;
use super::rollbacks::ROLLBACKS;
use super::sim;
use super::standby::STANDBY;
use super::timed::{CACHED, NOISY, PRICED, TIMED, fills_cache, has_second_site};

const SEED: &str = "HOLDFAST_SEED";
const HISTORY: &str = "HOLDFAST_HISTORY";
const REAL: &str = "HOLDFAST_SIM_REAL";
const LOG: &str = "HOLDFAST_SIM_LOG";
/// Where a child keeps its world and leaves its report.
const FOLDER: &str = "HOLDFAST_SIM_FOLDER";
const POLL: Duration = Duration::from_millis(10);

/// Holds the world of a process that runs one history.
static PARENT: OnceLock<PathBuf> = OnceLock::new();

fn setting(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn number(name: &str) -> Option<u64> {
    let value = setting(name)?;
    let number = value.parse::<u64>().ok();
    assert!(number.is_some(), "{name} must be a whole number, not {value}");
    number
}

fn is_on(name: &str) -> bool {
    number(name).is_some_and(|value| value > 0)
}

pub(super) fn shrink_time() -> Duration {
    Duration::from_secs(number("HOLDFAST_SIM_SHRINK_SECONDS").unwrap_or(60))
}

pub(super) fn prints_journal() -> bool {
    is_on("HOLDFAST_SIM_JOURNAL")
}

/// Whether a `request`, `command` or `node` that fails without a cause is only counted.
pub(super) fn tolerates(kind: &str) -> bool {
    setting("HOLDFAST_SIM_TOLERATE").is_some_and(|kinds| kinds.split(',').any(|listed| listed == kind))
}

/// In a child, the parent removes this folder even after an abort.
pub(super) fn scratch_folder() -> TempDir {
    PARENT.get().map_or_else(data::scratch_folder, |parent| {
        tempfile::tempdir_in(parent).unwrap()
    })
}

/// The child inherits the environment, and with it the switch of a mutant.
pub(super) fn run_in_child(history: &History) -> Report {
    let folder = data::scratch_folder();
    let output = folder.path().join("output");
    let (_, module) = module_path!().split_once("::").unwrap();
    let mut command = Command::new(env::current_exe().unwrap());
    command.args([
        "--ignored",
        "--nocapture",
        "--exact",
        &format!("{module}::one_history"),
    ]);
    command
        .env(SEED, history.seed.to_string())
        .env(HISTORY, history.words());
    // Children with equal seeds choose equal names for temporary files.
    command.env(FOLDER, folder.path()).env("TMPDIR", folder.path());
    command.stdin(Stdio::null()).stdout(Stdio::null());
    if !prints_journal() && setting(LOG).is_none() {
        command
            .env("HOLDFAST_SIM_JOURNAL", "1")
            .stderr(File::create(&output).unwrap());
    }
    let limit = Duration::from_secs(number("HOLDFAST_SIM_LIMIT_SECONDS").unwrap_or(600));
    let mut child = command.spawn().unwrap();
    let has_ended = wait::blocking(limit, POLL, || child.try_wait().unwrap()).is_some();
    if !has_ended {
        child.kill().unwrap();
    }
    let status = child.wait().unwrap();
    let written = fs::read(folder.path().join("report")).unwrap_or_default();
    let mut report = serde_json::from_slice(&written).unwrap_or_else(|_| Report {
        failure: Some(Failure {
            check: has_ended.then(|| status.to_string()),
            message: if has_ended {
                format!("the process ended with {status}")
            } else {
                format!("still running after {limit:?}; on a busy machine, raise HOLDFAST_SIM_LIMIT_SECONDS")
            },
            steps_begun: usize::MAX,
            journal: String::new(),
        }),
        ..Report::default()
    });
    if let Some(failure) = &mut report.failure {
        failure.journal = String::from_utf8_lossy(&fs::read(output).unwrap_or_default()).into_owned();
    }
    report
}

fn history_of(seed: u64) -> History {
    match env::var(HISTORY) {
        Ok(steps) => History::parse(seed, &steps),
        Err(_) => History::generate(seed),
    }
}

#[test]
#[ignore = "the child process of a simulation"]
fn one_history() {
    let history = history_of(number(SEED).expect(SEED));
    sim::capture_logs(setting(LOG).as_deref());
    // Paths are part of the metadata, so a direct run needs paths as long as a child's.
    let own = setting(FOLDER).is_none().then(data::scratch_folder);
    PARENT.get_or_init(|| match &own {
        Some(folder) => folder.path().to_owned(),
        None => PathBuf::from(setting(FOLDER).unwrap()),
    });
    let report = if is_on(REAL) {
        history.run()
    } else {
        sim::run(history.seed, || history.run())
    };
    if let Some(folder) = setting(FOLDER).map(PathBuf::from) {
        fs::write(folder.join("report"), serde_json::to_vec(&report).unwrap()).unwrap();
        return;
    }
    println!("digest {:016x}", report.digest);
    if let Some(failure) = report.failure {
        std::mem::forget(own);
        panic!(
            "{}\nscenario: ({}, {:?})",
            failure.message,
            history.seed,
            history.words()
        );
    }
}

/// The seeds that the settings select from the variants of `base`.
fn variants(base: u64) -> Vec<u64> {
    let features = PAST | NAMED | CLOCKS | ROLLBACKS;
    let stepped = vec![base, base ^ features, base ^ features ^ STANDBY];
    if let Some(nodes) = number("HOLDFAST_NODES") {
        assert!(matches!(nodes, 1 | 3), "NODES must be 1 or 3");
        let is_wanted = (base & THREE_NODES > 0) == (nodes == 3);
        return if is_wanted { stepped } else { Vec::new() };
    }
    let priced = if base.is_multiple_of(5) { PRICED } else { 0 };
    let timed = base | TIMED | NOISY | priced;
    let timed = if fills_cache(timed | CACHED) {
        timed | CACHED
    } else {
        timed
    };
    match setting("HOLDFAST_SIM_WORLDS").as_deref() {
        _ if is_on(REAL) => stepped,
        Some("stepped") => stepped,
        Some("timed") => vec![timed],
        Some("sites") if has_second_site(timed) => vec![timed],
        Some("sites") => Vec::new(),
        None => vec![timed, stepped[(base % 3) as usize]],
        Some(other) => panic!("WORLDS must be stepped, timed or sites, not {other}"),
    }
}

#[derive(Default)]
struct Totals {
    histories: u32,
    failed: Vec<u64>,
    /// Summed over the processes, without shrinking.
    time: Duration,
    reachable: BTreeSet<String>,
    reached: BTreeSet<String>,
    excused: BTreeMap<String, u64>,
}

impl Totals {
    fn print(&self, elapsed: Duration) {
        let rate = |time: Duration| f64::from(self.histories) * 60.0 / time.as_secs_f64();
        println!(
            "{} histories in {elapsed:.1?}: {:.2} a minute, {:.2} a minute per process",
            self.histories,
            rate(elapsed),
            rate(self.time)
        );
        for name in self.reachable.difference(&self.reached) {
            println!("never reached: {name}");
        }
    }
}

fn check_seed(seed: u64, totals: &Mutex<Totals>) {
    let history = history_of(seed);
    let begun = Instant::now();
    let report = run_in_child(&history);
    let time = begun.elapsed();
    {
        let mut totals = totals.lock();
        totals.histories += 1;
        totals.time += time;
        totals.reachable.extend(report.reachable);
        totals.reached.extend(report.reached);
        for (reason, count) in report.excused {
            *totals.excused.entry(reason).or_default() += count;
        }
        totals.failed.extend(report.failure.is_some().then_some(seed));
    }
    match report.failure {
        None => println!("seed {seed} passed in {time:.1?}; digest {:016x}", report.digest),
        Some(failure) => {
            println!("seed {seed} failed in {time:.1?}: {}", failure.message);
            println!("{}", history.explain(failure, run_in_child));
        }
    }
}

/// Checks histories on all cores, until one fails or the time or the count is reached.
pub(super) fn explore() {
    let minutes = number("HOLDFAST_MINUTES").filter(|minutes| *minutes > 0);
    let count = number("HOLDFAST_SIM_COUNT");
    let keeps_going = is_on("HOLDFAST_SIM_KEEP_GOING");
    // Rejects a bad value now, instead of at the first failure.
    shrink_time();
    let is_single = env::var(HISTORY).is_ok() || (minutes.is_none() && count.is_none());
    let count = if is_single { 1 } else { count.unwrap_or(u64::MAX) };
    let first = number(SEED).unwrap_or_else(|| fastrand::u32(..).into());
    let replayed = number(SEED).filter(|_| is_single);
    let seeds = replayed
        .into_iter()
        .chain(((first & !(TIMED | NOISY | PRICED | CACHED))..).flat_map(variants));
    let seeds = Mutex::new(seeds.take(count as usize));

    let totals = Mutex::new(Totals::default());
    let begun = Instant::now();
    let next_seed = || {
        let has_time = minutes.is_none_or(|minutes| begun.elapsed() < Duration::from_mins(minutes));
        let goes_on = totals.lock().failed.is_empty() || keeps_going;
        seeds.lock().next().filter(|_| has_time && goes_on)
    };
    // Real nodes use all cores by themselves.
    let cores = if is_on(REAL) {
        1
    } else {
        thread::available_parallelism().unwrap().get() as u64
    };
    thread::scope(|scope| {
        for _ in 0..number("HOLDFAST_SIM_PROCESSES").unwrap_or(cores).max(1) {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    check_seed(seed, &totals);
                }
            });
        }
    });
    let totals = totals.into_inner();
    for (reason, count) in &totals.excused {
        println!("excused {count} times: {reason}");
    }
    if !is_single {
        totals.print(begun.elapsed());
    }
    assert!(totals.failed.is_empty(), "failed seeds: {:?}", totals.failed);
}
