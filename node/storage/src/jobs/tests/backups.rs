//! Garbage collection and scrubbing beside backups that lack space or spend budgets.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use node_backend::Operation;
use node_backend::meter::{Meter, Purpose, cost};
use node_common::{Budget, BudgetSettings};
use prost::Message;
use raft::View;
use raft_machine::Fault;
use raft_types::commands::{ControlJob, JobChange, MoveCursor};
use raft_types::limits::CONFIRM_ROWS;
use raft_types::records::{Counts, Limit, Resource};
use raft_types::{BackendId, Command};

use crate::jobs::{Allowance, BackupOutage, Backups};
use crate::testing::{Options, World, bytes};

/// Backups that fail for a number of flushes.
#[derive(Debug)]
struct Failing {
    failures: AtomicI32,
    refusing: Option<BackendId>,
}

impl Failing {
    fn has_succeeded(&self) -> bool {
        self.failures.load(Ordering::SeqCst) < 0
    }
}

impl Backups for Failing {
    fn next_index(&self, _: &View) -> Result<u64, Fault> {
        Ok(if self.has_succeeded() { u64::MAX } else { 1 })
    }

    fn restore_window(&self) -> Duration {
        Duration::from_hours(24)
    }

    fn needs(&self, _: &View, _: BackendId) -> Result<bool, Fault> {
        Ok(false)
    }

    fn flush(&self) -> BoxFuture<'_, ()> {
        self.failures.fetch_sub(1, Ordering::SeqCst);
        Box::pin(std::future::ready(()))
    }

    fn refusing_targets(&self) -> Vec<BackendId> {
        self.refusing
            .into_iter()
            .filter(|_| !self.has_succeeded())
            .collect()
    }
}

#[tokio::test]
async fn only_a_refused_backup_lets_garbage_go_first() {
    let mut world = World::with(Options::default()).await;
    let backend = world.backends[0].id;
    for key in ["a", "b", "c"] {
        world.put(key, &bytes(1, 600_000)).await.unwrap();
        world.delete(key).await.unwrap();
    }
    // A timeout, a refusal that has passed, and a cap.
    for (refusing, failures, kept) in [(None, 9, 3), (Some(backend), 0, 3), (Some(backend), 1, 0)] {
        let failures = AtomicI32::new(failures);
        world.jobs.shared.backups = Some(Arc::new(Failing { failures, refusing }));
        world.jobs.collect().await;
        assert_eq!(world.attempts_on(0).len(), kept);
    }
    let outage = BackupOutage::read(&world.metadata.local(), 1).unwrap();
    assert!(outage.is_backup_incomplete);
    assert_eq!(outage.bytes / 600_000, 2);
    assert_eq!(BackupOutage::read(&world.metadata.local(), 2).unwrap().bytes, 0);
    world.jobs.shared.backups = None;
    world.finish().await;
}

#[tokio::test]
async fn an_outage_looks_past_a_page_of_oversized_garbage() {
    let mut world = World::with(Options::default()).await;
    for size in std::iter::repeat_n(40_000, CONFIRM_ROWS).chain([20_000]) {
        world.put("k", &bytes(1, size)).await.unwrap();
    }
    world.delete("k").await.unwrap();
    assert_eq!(world.attempts_on(0).len(), CONFIRM_ROWS + 1);
    let mut outage = BackupOutage::read(&world.metadata.local(), 1).unwrap();
    outage.bytes = BackupOutage::LIMIT - 30_000;
    let charge = Command::ControlJob(ControlJob {
        job: "backup-outage".to_owned(),
        change: JobChange::MoveCursor(MoveCursor {
            from: Vec::<u8>::new().into(),
            to: outage.encode_to_vec().into(),
        }),
    });
    world.metadata.execute(charge).await.unwrap();

    // A flush for each page would succeed on the second one.
    world.jobs.shared.backups = Some(Arc::new(Failing {
        failures: AtomicI32::new(1),
        refusing: Some(world.backends[0].id),
    }));
    world.jobs.collect().await;
    assert_eq!(world.attempts_on(0).len(), CONFIRM_ROWS);
    world.jobs.shared.backups = None;
    world.jobs.collect().await;
    world.finish().await;
}

#[tokio::test]
async fn allowances_outlast_other_housekeeping_and_restarts() {
    let world = World::with(Options::default()).await;
    let backend = world.backends[0].id;
    let mut settings = BudgetSettings::default();
    settings.budgets.push(Budget {
        name: "requests".to_owned(),
        limit: Limit::new(Resource::REQUESTS, 1_000),
    });
    world.change_policy(|policy| {
        policy.budgets = [(policy.backends[0].name.clone(), settings)].into();
        policy.maintenance.housekeeping_share = 0.01;
    });
    let log_files = Counts {
        put: 20,
        ..Counts::default()
    };
    let account = world.attached.account(backend).unwrap();
    account.charge(log_files, Purpose::Essential).await.unwrap();
    let get = cost(Operation::Get, 1);
    assert!(!world.attached.affords_housekeeping(backend, get));

    for (name, expected) in [("backup-read", 5), ("scrub", 5), ("scrub", 0)] {
        let mut allowance = Allowance::new(name);
        let view = world.metadata.local();
        let granted = (0..9).filter(|_| {
            allowance
                .try_spend(&world.attached, &view, backend, get, Allowance::PART)
                .unwrap()
        });
        assert_eq!(granted.count(), expected, "{name}");
        for command in allowance.take_commands(&view).unwrap() {
            world.metadata.execute(command).await.unwrap();
        }
    }
    world.finish().await;
}
