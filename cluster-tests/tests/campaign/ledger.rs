//! The combined totals of a campaign's clusters, and the campaign report.

use std::fs;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster_tests::history::Requests;
use cluster_tests::trial::Faults;
use cluster_tests::trial::strike::{LEADER_KILLED, POWER_CUT};
use cluster_tests::{evidence, say};
use serde_json::json;

/// After so many failures the rest would tell nothing new.
const FAILURES: usize = 3;

/// What a campaign is to come to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Goal {
    /// Leaders killed and succeeded.
    pub(crate) leader_kills: u64,
    /// Power cuts in which something unsynced was lost.
    pub(crate) power_cuts: u64,
    /// Requests that got a clear answer. One LIST is one of them.
    pub(crate) requests: u64,
}

/// What one cluster has come to.
#[derive(Debug, Clone, Default)]
pub(crate) struct Account {
    /// What has struck it.
    pub(crate) faults: Faults,
    /// Requests that got a clear answer.
    pub(crate) answered: u64,
    /// Those that were judged so far.
    pub(crate) judged: Requests,
}

/// What all clusters have come to.
#[derive(Debug)]
pub(crate) struct Ledger {
    seed: u64,
    goal: Goal,
    begun: Instant,
    time: Duration,
    book: Mutex<Book>,
}

#[derive(Debug, Default)]
struct Book {
    accounts: Vec<Account>,
    failures: Vec<String>,
}

impl Ledger {
    /// Begins a campaign that may take so long.
    pub(crate) fn open(seed: u64, goal: Goal, time: Duration) -> Self {
        Self {
            seed,
            goal,
            begun: Instant::now(),
            time,
            book: Mutex::default(),
        }
    }

    /// An account for one more cluster.
    pub(crate) fn account(&self) -> usize {
        let mut book = self.book();
        book.accounts.push(Account::default());
        book.accounts.len() - 1
    }

    /// Enters what a cluster has come to by now.
    pub(crate) fn enter(&self, number: usize, account: Account) {
        self.book().accounts[number] = account;
    }

    /// Enters what has ended a cluster, and says so at once.
    pub(crate) fn failed(&self, why: &str) {
        say(&format!("a cluster has failed: {why}"));
        self.book().failures.push(why.to_owned());
        self.report();
    }

    /// Requests to be answered between two faults at least, so that all parts of the goal are reached at about the
    /// same time.
    pub(crate) fn work(&self) -> u64 {
        let faults = self.goal.leader_kills + self.goal.power_cuts;
        (self.goal.requests * 2 / 3 / faults.max(1)).max(1)
    }

    /// Whether a cluster that this fault strikes is to go on.
    pub(crate) fn wants(&self, fault: &str) -> bool {
        let book = self.book();
        let wanted = match fault {
            POWER_CUT => self.goal.power_cuts,
            _ => self.goal.leader_kills,
        };
        let is_reached = book.faults().count(fault) >= wanted && book.answered() >= self.goal.requests;
        !is_reached && self.begun.elapsed() < self.time && book.failures.len() < FAILURES
    }

    /// Expects that nothing was found, and that the goal was reached.
    ///
    /// # Panics
    /// Something was, or the time was over before.
    pub(crate) fn assert_reached(&self) {
        let book = self.book();
        assert!(book.failures.is_empty(), "{}", book.failures.join("\n\n"));
        assert!(
            self.is_reached(&book),
            "nothing was found, but the time was over before the campaign came to {:?}",
            self.goal
        );
    }

    fn is_reached(&self, book: &Book) -> bool {
        let faults = book.faults();
        faults.count(LEADER_KILLED) >= self.goal.leader_kills
            && faults.count(POWER_CUT) >= self.goal.power_cuts
            && book.judged().answered >= self.goal.requests
    }

    /// Says what the campaign has come to, and writes it in place of the last report.
    pub(crate) fn report(&self) {
        let book = self.book();
        let (faults, judged, answered) = (book.faults(), book.judged(), book.answered());
        let seconds = self.begun.elapsed().as_secs();
        say(&format!(
            "after {seconds} s: {answered} requests answered, {} judged, {} failures; {faults}",
            judged.answered,
            book.failures.len()
        ));
        let Some(folder) = evidence::reports() else { return };
        let (median, slowest) = faults.recovery(LEADER_KILLED).unwrap_or_default();
        let report = json!({
            "seed": self.seed,
            "seconds": seconds,
            "goal": {
                "leader_kills": self.goal.leader_kills,
                "power_cuts": self.goal.power_cuts,
                "requests": self.goal.requests,
                "reached": self.is_reached(&book),
            },
            "requests": {
                "answered": answered,
                "judged": judged.answered,
                "unknown_outcomes": judged.lost,
                "per_second": answered / seconds.max(1),
            },
            "violations": book.failures.len(),
            "failures": book.failures,
            "faults": faults.counts().collect::<std::collections::BTreeMap<_, _>>(),
            "failover_ms": { "median": median.as_millis() as u64, "slowest": slowest.as_millis() as u64 },
            "harness_peak_memory_kib": peak_memory(),
        });
        let (file, new) = (
            folder.join(format!("{}.json", self.seed)),
            folder.join(format!("{}.json.new", self.seed)),
        );
        // Whoever reads it finds the last one or this one.
        fs::write(&new, format!("{report:#}\n")).expect("the report");
        fs::rename(&new, file).expect("the report");
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Book {
    fn faults(&self) -> Faults {
        let mut all = Faults::default();
        for account in &self.accounts {
            all.add(account.faults.clone());
        }
        all
    }

    fn answered(&self) -> u64 {
        self.accounts.iter().map(|account| account.answered).sum()
    }

    fn judged(&self) -> Requests {
        let mut all = Requests::default();
        for account in &self.accounts {
            all += account.judged;
        }
        all
    }
}

/// The most memory that this process has held, in KiB.
fn peak_memory() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}
