//! The status codes that jobs set and clear.

use std::time::Duration;

use node_backend::fault::{Fault, When};
use node_backend::{ErrorKind, Operation};
use node_common::findings::Code;
use raft_machine::queries;

use super::scanned_rows::turn;
use crate::jobs::backends::watch_backends::ProbeBackends;
use crate::jobs::encryption::rotate_masters::RotateMasters;
use crate::jobs::reporting::report::SendReports;
use crate::jobs::reporting::report_usage::ReportUsage;
use crate::jobs::scheduling::runner::Job;
use crate::node_report::read_refusals;
use crate::testing::{Options, World, bytes};

/// Steps the job until the code is set or clear, as `is_set` says.
pub(super) async fn step_until(world: &World, job: &mut impl Job, code: Code, is_set: bool) {
    let mut turn = turn(world);
    let steps = async {
        while world.local_status.is_set(code) != is_set {
            job.step(&mut turn).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let outcome = tokio::time::timeout(Duration::from_secs(30), Box::pin(steps)).await;
    assert!(outcome.is_ok(), "{code:?}: is_set never became {is_set}");
}

/// Checks that the job sets the code, clears it when the node stops leading, and sets it when it leads again.
pub(super) async fn assert_set_while_leading(world: &World, job: &mut impl Job, code: Code) {
    assert!(!world.local_status.is_set(code), "{code:?}");
    step_until(world, job, code, true).await;
    Box::pin(job.stand_by(&mut turn(world))).await.unwrap();
    assert!(!world.local_status.is_set(code), "{code:?}");
    step_until(world, job, code, true).await;
}

#[tokio::test]
async fn a_slow_backend_is_reported_while_it_is_a_provider() {
    let world = World::new().await;
    let attached = world.attached.get(world.backends[0].id).unwrap();
    let mut job = ProbeBackends::default();
    for is_provider in [true, false] {
        world.change_policy(|policy| {
            policy.breaker.enabled = true;
            policy.backends[0].is_provider = is_provider;
        });
        for _ in 0..3 {
            attached.provider.lock().time_write(Duration::from_secs(100));
        }
        step_until(&world, &mut job, Code::ProviderFailing, is_provider).await;
    }
    world.shutdown().await;
}

#[tokio::test]
async fn the_node_report_lists_a_provider_that_refuses_reads() {
    let world = World::new().await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    let id = world.backends[0].id;
    let denied = Fault::FailBefore(|| ErrorKind::Denied);
    world.backends[0].script.on(Operation::Get, When::Always, denied);
    for expected in [vec![], vec![id]] {
        SendReports::default().step(&mut turn(&world)).await.unwrap();
        let mut reports = world.handle().overview().await.unwrap().reports;
        assert_eq!(read_refusals(reports.remove(0).content), expected);
        let provider = world.attached.get(id).unwrap();
        provider.check_identity().await.unwrap_err();
    }
    world.shutdown().await;
}

#[tokio::test]
async fn a_rotation_is_reported_while_a_node_has_another_master_key() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let handle = world.handle();
    let session = queries::sessions(&world.metadata.local()).unwrap()[0].0;
    let same = world.jobs.shared.own_report();
    let mut other = same.clone();
    other.about.primary_key = "another key".to_owned();
    let mut job = RotateMasters::default();

    handle.report(session, other.encode()).await.unwrap();
    assert_set_while_leading(&world, &mut job, Code::RotationWaiting).await;
    handle.report(session, same.encode()).await.unwrap();
    step_until(&world, &mut job, Code::RotationWaiting, false).await;
    world.shutdown().await;
}

#[tokio::test]
async fn a_read_over_all_budgets_is_an_outage_until_one_is_raised() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    let mut job = ReportUsage {
        clients_flushed: raft_time::monotonic(),
        reached: [].into(),
    };
    for (backend, egress, is_refused) in [(0, 50_000, false), (1, 50_000, true)] {
        world.limit_egress(backend, egress);
        assert_eq!(world.get("k").await.is_err(), is_refused);
        job.step(&mut turn(&world)).await.unwrap();
        assert_eq!(world.local_status.is_set(Code::ObjectsUnreadable), is_refused);
    }
    world.limit_egress(0, 1 << 30);
    job.step(&mut turn(&world)).await.unwrap();
    assert!(!world.local_status.is_set(Code::ObjectsUnreadable));
    world.shutdown().await;
}
