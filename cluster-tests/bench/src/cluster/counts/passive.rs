//! Counters that the kernel and the nodes keep anyway, so the nodes run at full speed.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use super::{Counts, InitCluster, Probe};
use crate::servers::output;
use crate::suite::SuiteError;

const LOG_SYNCS: &str = "holdfast_raft_log_syncs_total";

/// A counter per thread or connection. A plain sum would drop when one of them ends.
type Counters = BTreeMap<String, u64>;

/// The counters at the start of the window.
#[derive(Default)]
pub(super) struct Passive {
    log_syncs: f64,
    segments: Counters,
    wake_ups: Counters,
}

impl Probe for Passive {
    const WINDOW: Duration = Duration::from_secs(1);

    fn start(&mut self, cluster: &InitCluster) -> Result<(), SuiteError> {
        self.log_syncs = log_syncs(cluster)?;
        self.segments = peer_segments(cluster)?;
        self.wake_ups = wake_ups(cluster)?;
        Ok(())
    }

    fn stop(&mut self, cluster: &InitCluster) -> Result<Counts, SuiteError> {
        Ok(Counts::from([
            ("Thread wake-ups", increase(&self.wake_ups, &wake_ups(cluster)?)),
            (
                "Peer messages",
                increase(&self.segments, &peer_segments(cluster)?),
            ),
            ("Raft log syncs", log_syncs(cluster)? - self.log_syncs),
        ]))
    }
}

fn increase(before: &Counters, after: &Counters) -> f64 {
    let increases = after
        .iter()
        .map(|(id, count)| count.saturating_sub(before.get(id).copied().unwrap_or_default()));
    increases.sum::<u64>() as f64
}

fn log_syncs(cluster: &InitCluster) -> Result<f64, SuiteError> {
    let sum: Option<f64> = cluster.nodes.iter().map(|node| node.metric(LOG_SYNCS)).sum();
    sum.ok_or(SuiteError::Metric(LOG_SYNCS))
}

fn wake_ups(cluster: &InitCluster) -> Result<Counters, SuiteError> {
    let mut counters = Counters::new();
    for pid in cluster.pids() {
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let file = thread?.path().join("status");
            // The thread may have ended meanwhile.
            let status = fs::read_to_string(&file).unwrap_or_default();
            counters.extend(parse_switches(&status).map(|count| (file.display().to_string(), count)));
        }
    }
    Ok(counters)
}

fn parse_switches(status: &str) -> Option<u64> {
    let count = status
        .lines()
        .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
    count.trim().parse().ok()
}

/// TCP segments with data, in both directions, of the connections that the peer ports have accepted.
fn peer_segments(cluster: &InitCluster) -> Result<Counters, SuiteError> {
    let mut counters = Counters::new();
    for machine in &cluster.machines {
        let mut ss = Command::new("ss");
        ss.args(["-HOtin", "state", "established", "src"]);
        let printed = output(ss.arg(machine.peer.to_string()))?;
        counters.extend(String::from_utf8_lossy(&printed).lines().map(parse_socket));
    }
    Ok(counters)
}

/// The addresses and data segments in a line of `ss`, which omits counters that are zero.
fn parse_socket(line: &str) -> (String, u64) {
    let addresses: Vec<&str> = line.split_whitespace().skip(2).take(2).collect();
    let segments = line.split_whitespace().filter_map(|field| {
        let (_, count) = field.strip_prefix("data_segs_")?.split_once(':')?;
        count.parse::<u64>().ok()
    });
    (addresses.join(" "), segments.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preemptions_are_not_wake_ups() {
        let status = "nonvoluntary_ctxt_switches:\t9\nvoluntary_ctxt_switches:\t42\n";
        assert_eq!(parse_switches(status), Some(42));
    }

    #[test]
    fn only_segments_with_data_count() {
        let line =
            "0   0   127.0.0.1:1 127.0.0.1:2 bbr segs_out:40 segs_in:44 data_segs_out:4 data_segs_in:5";
        assert_eq!(parse_socket(line), ("127.0.0.1:1 127.0.0.1:2".to_owned(), 9));
    }

    #[test]
    fn an_ended_thread_subtracts_nothing() {
        let before = Counters::from([("ended".to_owned(), 100), ("running".to_owned(), 5)]);
        let after = Counters::from([("new".to_owned(), 1), ("running".to_owned(), 7)]);
        assert_eq!(increase(&before, &after), 3.0);
    }
}
