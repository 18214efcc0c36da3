//! Counts instructions, and calls of the allocators and of RocksDB, with Callgrind.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;

use super::{Counts, InitCluster, Probe};
use crate::suite::SuiteError;

const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(5);

pub(super) const INSTRUCTIONS: &str = "Instructions";
pub(super) const CONNECTION_INSTRUCTIONS: &str = "Instructions in the S3 connection";
const ALLOCATIONS: &str = "Allocations";
const ROCKSDB_READS: &str = "RocksDB gets and seeks";
const ROCKSDB_WRITES: &str = "RocksDB writes";

/// The task that serves a client's connection. An idle node never runs it.
const CONNECTION_TASK: &str = "node_server::http::connection::serve::{{closure}}";

/// Tasks that execute most of an idle node's instructions. None of them calls another.
const PERIODIC_TASKS: [&str; 3] = [
    "node_storage::jobs::scheduling::runner::run::{{closure}}",
    "node::assembly::gauges::Gauges::start::{{closure}}",
    "node_storage::jobs::scheduling::runner::BackgroundTasks::spawn::{{closure}}",
];

/// Turns off `rep movsb` and `rep stosb`, for which Callgrind counts an instruction per byte.
const TUNABLES: &str =
    "glibc.cpu.x86_rep_movsb_threshold=0x40000000:glibc.cpu.x86_rep_stosb_threshold=0x40000000";

/// The command that runs a node under Callgrind, at first without instrumentation.
pub(super) fn launcher(binary: &Path, folder: &Path) -> Command {
    let mut command = Command::new("valgrind");
    command.env("GLIBC_TUNABLES", TUNABLES);
    command.args(["--tool=callgrind", "--instr-atstart=no", "--compress-strings=no"]);
    // Smaller dumps stall the nodes for less time.
    command.arg("--dump-line=no");
    // Valgrind runs one thread at a time. Requests must not starve the Raft heartbeats.
    command.arg("--fair-sched=yes");
    command.arg(format!("--callgrind-out-file={}/profile", folder.display()));
    command.arg(vgdb_prefix(folder)).arg(binary);
    command
}

fn vgdb_prefix(folder: &Path) -> String {
    format!("--vgdb-prefix={}/vgdb", folder.display())
}

pub(super) struct Callgrind {
    /// Callgrind numbers its files from 1.
    dumps: usize,
}

impl Callgrind {
    /// Turns instrumentation on in nodes that were started by [`launcher`].
    pub(super) fn enable(cluster: &InitCluster) -> Result<Self, SuiteError> {
        control(cluster, &["instrumentation", "on"])?;
        Ok(Self { dumps: 0 })
    }
}

impl Probe for Callgrind {
    const WINDOW: Duration = Duration::from_secs(1);
    /// Periodic jobs take a large and uneven share of what the nodes execute under Callgrind.
    const WINDOWS: usize = 3;

    fn start(&mut self, cluster: &InitCluster) -> Result<(), SuiteError> {
        control(cluster, &["zero"])
    }

    fn stop(&mut self, cluster: &InitCluster) -> Result<Counts, SuiteError> {
        control(cluster, &["dump"])?;
        self.dumps += 1;
        let mut sum = Counts::new();
        for machine in &cluster.machines {
            let file = machine.folder.join(format!("profile.{}", self.dumps));
            let counts = parse(&fs::read_to_string(&file)?).ok_or_else(|| {
                SuiteError::Count(format!(
                    "{} is incomplete, or the binary has no symbols",
                    file.display()
                ))
            })?;
            for (row, count) in counts {
                *sum.entry(row).or_default() += count;
            }
        }
        Ok(sum)
    }
}

/// Sends a monitor command to all nodes at once, and waits until they have executed it.
fn control(cluster: &InitCluster, arguments: &[&str]) -> Result<(), SuiteError> {
    let log = cluster.machines[0].folder.join("control.log");
    fs::write(&log, "")?;
    let mut processes = Vec::new();
    for (machine, pid) in cluster.machines.iter().zip(cluster.pids()) {
        let mut command = Command::new("vgdb");
        command
            .arg(vgdb_prefix(&machine.folder))
            .arg(format!("--pid={pid}"));
        // No ptrace is needed: even an idle node runs often enough to poll for the command.
        command.arg("--max-invoke-ms=0").args(arguments);
        processes.push(Process::spawn(&mut command, &log)?);
    }
    for mut process in processes {
        let status = wait::blocking(LIMIT, POLL, || process.0.try_wait().transpose());
        if !status.transpose()?.is_some_and(|status| status.success()) {
            let printed = fs::read_to_string(&log)?;
            return Err(SuiteError::Count(format!("vgdb failed: {printed}")));
        }
    }
    Ok(())
}

/// `None` if the profile is truncated or lacks the binary's symbols.
fn parse(profile: &str) -> Option<Counts> {
    let mut counts = Counts::from([(ALLOCATIONS, 0.0), (ROCKSDB_READS, 0.0), (ROCKSDB_WRITES, 0.0)]);
    let mut connection = 0.0;
    let mut periodic = 0.0;
    let mut function = "";
    let mut lines = profile.lines();
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("cfn=") {
            function = name;
        } else if let Some(calls) = line.strip_prefix("calls=") {
            // Task names must match exactly: a nested call has a suffix, and the outer call includes its cost.
            if function == CONNECTION_TASK {
                connection += inclusive_cost(lines.next()?)?;
            } else if PERIODIC_TASKS.contains(&function) {
                periodic += inclusive_cost(lines.next()?)?;
            } else if let Some(row) = row_of(function) {
                *counts.entry(row).or_default() += first_number(calls)?;
            }
        } else if let Some(totals) = line.strip_prefix("totals:") {
            counts.insert(INSTRUCTIONS, first_number(totals)? - periodic);
            counts.insert(CONNECTION_INSTRUCTIONS, connection);
            return profile.contains("tokio::").then_some(counts);
        }
    }
    None
}

/// Reads the line after `calls=`: a position, then the instructions of those calls unless there were none.
fn inclusive_cost(line: &str) -> Option<f64> {
    line.split_whitespace().nth(1).unwrap_or("0").parse().ok()
}

fn first_number(text: &str) -> Option<f64> {
    text.split_whitespace().next()?.parse().ok()
}

/// The row in which calls of a function count. Rust allocates with jemalloc, and RocksDB with libc.
fn row_of(function: &str) -> Option<&'static str> {
    // A suffix is a recursion depth or a symbol version.
    let name = function.split(['\'', '@']).next()?;
    match name.trim_start_matches("_rjem_") {
        "malloc" | "calloc" | "realloc" | "mallocx" | "rallocx" | "posix_memalign" => Some(ALLOCATIONS),
        "rocksdb_write" | "rocksdb_put" | "rocksdb_put_cf" => Some(ROCKSDB_WRITES),
        _ if name.starts_with("rocksdb_get_pinned") || name.starts_with("rocksdb_iter_seek") => {
            Some(ROCKSDB_READS)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILE: &str = "events: Ir\nfn=tokio::run\n0 12\n\
        cfn=__rustc::__rust_alloc\ncalls=5 0 \n0 90\n\
        cfn=_rjem_malloc\ncalls=5 0 \n0 80\n\
        cfn=_rjem_je_malloc_default\ncalls=1 0 \n0 40\n\
        cfi=./malloc/malloc.c\ncfn=malloc'2\ncalls=2 +3281 \n* 30\n\
        cfn=rocksdb_get_pinned\ncalls=3 0 \n0 70\n\
        cfn=rocksdb_writebatch_put\ncalls=9 0 \n0 70\n\
        cfn=rocksdb_write\ncalls=1 0 \n0 70\n\ntotals: 900\n";

    #[test]
    fn counts_only_the_entry_points() {
        let expected = [
            (INSTRUCTIONS, 900.0),
            (CONNECTION_INSTRUCTIONS, 0.0),
            (ALLOCATIONS, 7.0),
            (ROCKSDB_READS, 3.0),
            (ROCKSDB_WRITES, 1.0),
        ];
        assert_eq!(parse(PROFILE), Some(Counts::from(expected)));
    }

    #[test]
    fn attributes_instructions_to_tasks() {
        let job = PERIODIC_TASKS[0];
        let profile = format!(
            "fn=tokio::poll\n\
             cfn={CONNECTION_TASK}\ncalls=108 52 \n* 300\n+1 7\n\
             cfn={CONNECTION_TASK}\ncalls=0 52 \n-4 20\n\
             cfn={job}\ncalls=9 0 \n0 400\n\
             fn={job}\n0 250\n\
             cfn={job}'2\ncalls=1 0 \n0 150\n\ntotals: 900\n"
        );
        let counts = parse(&profile).unwrap();
        assert_eq!(counts[CONNECTION_INSTRUCTIONS], 320.0);
        assert_eq!(counts[INSTRUCTIONS], 500.0);
    }

    #[test]
    fn rejects_truncated_and_stripped_profiles() {
        assert_eq!(parse(&PROFILE.replace("totals: 900", "")), None);
        assert_eq!(parse(&PROFILE.replace("tokio::run", "0x0000000000112233")), None);
    }
}
