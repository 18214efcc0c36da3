//! The metadata disk of one node fails or fills up, on the leader and on a follower. That node exits and the others
//! continue. A supervisor keeps restarting it, so it rejoins as soon as its disk recovers.

use std::time::Duration;

use cluster_tests::cluster::Places;
use cluster_tests::{Cluster, Disk, Trial, wait};
use cluster_tests_powercut::{CutPolicy, Effect, Fault, FaultError, OpClass};

use crate::faults;

const PATIENCE: Duration = Duration::from_secs(60);
/// Syncs of the log that go well before one fails.
const SYNCS: u64 = 20;
/// The exit code of a node that served and could not go on.
const COULD_NOT_GO_ON: i32 = 3;
/// The exit code of a node that could not start.
const NOT_STARTED: i32 = 1;
/// The node whose disk it is.
const NODE: usize = 1;
/// Who leads while that one follows.
const OTHER: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    Sync,
    Full,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_disk_fails_or_is_full_ends_and_comes_back_by_itself() {
    let test = "a_node_whose_disk_fails_or_is_full_ends_and_comes_back_by_itself";
    let Some(disk) = Disk::mount(test) else { return };
    let places = Places {
        data: vec![None, Some(disk.folder("data"))],
        ..Places::default()
    };
    let mut cluster = Cluster::prepare_in(3, "", &places).await;
    cluster.slow_down_idle_jobs();
    cluster.run_all().await;
    let mut trial = Trial::on(test, cluster).await;
    let rounds = [
        (Failure::Sync, NODE, "failed sync of the leader's log"),
        (Failure::Full, NODE, "full disk of the leader"),
        (Failure::Sync, OTHER, "failed sync of a follower's log"),
        (Failure::Full, OTHER, "full disk of a follower"),
    ];
    for (_, (failure, leader, what)) in (0..faults(4)).zip(rounds.into_iter().cycle()) {
        trial.until_busy().await;
        trial.cluster.let_lead(leader).await;
        let log = "data/raftlog/*.log";
        let fault = match failure {
            // Once: whoever syncs again is told that all is well, although the bytes are gone.
            Failure::Sync => Fault::new(OpClass::SyncFile, log, Effect::Fail(FaultError::Io)).times(1),
            Failure::Full => Fault::new(OpClass::Write, log, Effect::Fail(FaultError::NoSpace)),
        };
        let fault = fault.after(trial.rng.below(SYNCS));
        trial.mark(what);
        assert_eq!(trial.cluster.leader().await, leader, "another one leads by now");
        let fault = disk.inject(fault).expect("a fault");
        // Its own clients go on until it ends, and those of the others do not stop at all.
        let ended = trial.cluster.node_mut(NODE).end().await;
        trial.down(NODE, "has ended");
        let log = trial.cluster.node(NODE).log();
        assert_eq!(ended.code(), Some(COULD_NOT_GO_ON), "{log}");
        assert!(disk.fault_count(fault).expect("its count").fired > 0);
        let after = trial.until_writable(&trial.others(NODE)).await;
        trial.faults.fired(what);
        trial.faults.recovered(what, after);
        if failure == Failure::Full {
            // Started again it says why it ends, and makes nothing worse.
            disk.set_space_budget(Some(0)).expect("a full disk");
            trial.cluster.node_mut(NODE).run();
            let ended = trial.cluster.node_mut(NODE).ready_or_ended().await;
            let code = ended.expect("an end").code();
            assert!(matches!(code, Some(NOT_STARTED | COULD_NOT_GO_ON)), "{code:?}");
        }
        trial.until_busy().await;
        disk.clear_faults().expect("a disk that is well");
        disk.set_space_budget(None).expect("a disk with room");
        if failure == Failure::Sync {
            // The kernel has dropped what it could not write; with the machine off nobody remembers it.
            disk.cut(CutPolicy::nothing(trial.rng.draw())).expect("a cut");
            disk.power_on(PATIENCE).expect("power");
        }
        wait::within("its return", PATIENCE, trial.revive(NODE)).await;
    }
    trial.finish().await;
}
