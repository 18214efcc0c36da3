//! Counts system calls with `strace -c`. Callgrind cannot tell fsyncs apart, because rustix bypasses libc.

use std::fs;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::{Process, signal};
use cluster_tests_kit::wait;

use super::{Counts, InitCluster, Probe};
use crate::suite::SuiteError;

const LIMIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(2);
/// Holds the messages of strace, and then its summary.
const LOG: &str = "strace.log";

#[derive(Default)]
pub(super) struct Strace(Option<Process>);

impl Probe for Strace {
    const WINDOW: Duration = Duration::from_secs(1);

    fn start(&mut self, cluster: &InitCluster) -> Result<(), SuiteError> {
        let log = cluster.machines[0].folder.join(LOG);
        fs::write(&log, "")?;
        let pids = cluster.pids();
        let mut command = Command::new("strace");
        command.args(["-f", "-c", "-U", "name,calls"]);
        command.args(pids.iter().map(|pid| format!("--attach={pid}")));
        let process = Process::spawn(&mut command, &log).map_err(|error| failure(&error.to_string()))?;
        self.0 = Some(process);
        let printed = || fs::read_to_string(&log).unwrap_or_default();
        let attached = || (printed().matches(" attached with ").count() == pids.len()).then_some(());
        wait::blocking(LIMIT, POLL, attached).ok_or_else(|| failure(&printed()))
    }

    fn stop(&mut self, cluster: &InitCluster) -> Result<Counts, SuiteError> {
        if let Some(mut process) = self.0.take() {
            signal(process.0.id(), "TERM")?;
            wait::blocking(LIMIT, POLL, || process.0.try_wait().transpose()).transpose()?;
        }
        let printed = fs::read_to_string(cluster.machines[0].folder.join(LOG))?;
        parse(&printed).ok_or_else(|| failure(&printed))
    }
}

fn failure(cause: &str) -> SuiteError {
    SuiteError::Count(format!(
        "strace must be installed, and needs root or kernel.yama.ptrace_scope=0: {cause}"
    ))
}

fn parse(summary: &str) -> Option<Counts> {
    let calls = |name: &str| {
        summary.lines().find_map(|line| {
            line.strip_prefix(name)?
                .strip_prefix(' ')?
                .trim()
                .parse::<f64>()
                .ok()
        })
    };
    let syncs: f64 = ["fsync", "fdatasync", "syncfs"]
        .into_iter()
        .filter_map(calls)
        .sum();
    Some(Counts::from([
        ("System calls", calls("total")?),
        ("Fsyncs", syncs),
    ]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_total_and_the_syncs() {
        let summary = "strace: Process 7 detached\nsyscall   calls\n------ ---\nfutex   100\n\
                       fdatasync   27\nfsync   15\n------ ---\ntotal   142\n";
        let expected = Counts::from([("System calls", 142.0), ("Fsyncs", 42.0)]);
        assert_eq!(parse(summary), Some(expected));
        assert_eq!(parse("strace: attach: Operation not permitted\n"), None);
    }
}
