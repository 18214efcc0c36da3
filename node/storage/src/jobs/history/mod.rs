//! The `history` job: applies the default window, expires removed versions, and creates and deletes snapshots.
//!
//! A periodic scan queues the buckets that have work. They then take turns, one step of expiry each.

mod demands;
mod due;
mod notice;
mod plan;
mod restores;
mod snapshots;
mod space;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use node_common::audit;
use node_common::findings::Code;
use raft_machine::{Fault, history, queries};
use raft_types::history::{HistoryChange, HistoryKey, MAX_SNAPSHOTS, Window};
use raft_types::{BucketId, Command, Feature, Outcome, Rejection};

use due::Now;
pub use due::due_history_changes;

use super::scheduling::runner::{Job, JobContext, Scope};
use super::{AfterRecovery, HELD_AFTER_RECOVERY, JobError, JobId, Pass, Shared, millis, next_tick};

/// Turns of buckets between two checks for lack of space.
const TURNS_PER_STEP: usize = 100;

#[derive(Default)]
pub(super) struct History {
    queue: VecDeque<BucketId>,
    next_scan: Option<Instant>,
    /// The default window at the last scan.
    scanned_default: Window,
    /// What failed in each bucket's last turn.
    failures: BTreeMap<BucketId, String>,
    space: space::Relief,
    restores: restores::RestoreExpiry,
}

impl Job for History {
    const SCOPE: Scope = Scope::Controlled(JobId::History);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Limited;

    async fn wait(&mut self, shared: &Shared) {
        if self.queue.is_empty() {
            next_tick(shared.times.repair_tick).await;
        } else {
            tokio::task::yield_now().await;
        }
    }

    async fn stand_by(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        self.reset();
        turn.shared.local_status.set_problem(Code::HistoryFailing, None);
        self.space.step(&turn.shared, &turn.stopped, None).await
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let outcome = self.work(turn).await;
        if outcome.is_err() {
            self.reset();
        }
        outcome
    }
}

impl History {
    /// Lets the six hours of the running warning pass.
    #[cfg(test)]
    pub(super) fn skip_notice(&mut self) {
        self.space.notice.skip();
    }

    /// Ends the pause after a plan without effect.
    #[cfg(test)]
    pub(super) fn skip_rest(&mut self) {
        self.space.next_plan = None;
    }

    fn reset(&mut self) {
        *self = Self {
            space: std::mem::take(&mut self.space),
            ..Self::default()
        };
    }

    async fn work(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let shared = &turn.shared;
        let pass = shared.begin_pass(JobId::History, None);
        copy_default(shared).await?;
        self.space.step(shared, &turn.stopped, Some(&pass)).await?;
        if !shared.has_used_history()? {
            return Ok(());
        }
        let may_delete = shared.recovery_hold(JobId::History.name())?.is_none();
        if may_delete {
            self.restores.run_if_due(shared).await?;
        } else {
            pass.hold(HELD_AFTER_RECOVERY, 0);
        }
        if turn.requested {
            self.next_scan = None;
        }
        self.scan_if_due(shared).await?;
        for _ in 0..TURNS_PER_STEP {
            if *turn.stopped.borrow() || !shared.may_run(JobId::History) {
                break;
            }
            let Some(bucket) = self.queue.pop_front() else {
                break;
            };
            if self.serve(shared, bucket, may_delete, &pass).await? {
                self.queue.push_back(bucket);
            }
        }
        let problem = self
            .failures
            .values()
            .next()
            .map(|first| match self.failures.len() {
                1 => first.clone(),
                count => format!("job history fails in {count} buckets, such as {first}"),
            });
        shared.local_status.set_problem(Code::HistoryFailing, problem);
        Ok(())
    }

    async fn scan_if_due(&mut self, shared: &Shared) -> Result<(), JobError> {
        let view = shared.metadata.local();
        let default = history::default_window(&view)?;
        let has_new_default = default != self.scanned_default;
        if !has_new_default && self.next_scan.is_some_and(|at| raft_time::monotonic() < at) {
            return Ok(());
        }
        let now = Now::of(&shared.metadata);
        let (due, rows) =
            raft_time::spawn_blocking(move || due::buckets(&view, has_new_default, now)).await??;
        JobId::History.count_scanned(rows);
        self.scanned_default = default;
        // A millisecond of rest for each row keeps the cost of idling independent of the number of buckets.
        self.next_scan =
            Some(raft_time::monotonic() + shared.times.tick.max(Duration::from_millis(rows as u64)));
        self.failures.retain(|bucket, _| due.contains(bucket));
        let queued: BTreeSet<_> = self.queue.iter().copied().collect();
        self.queue.extend(due.difference(&queued).copied());
        Ok(())
    }

    /// One turn of a bucket. Returns whether it may have more work.
    async fn serve(
        &mut self,
        shared: &Shared,
        bucket: BucketId,
        may_delete: bool,
        pass: &Pass,
    ) -> Result<bool, JobError> {
        let view = shared.metadata.local();
        let Some(name) = history::live_or_deleted_bucket(&view, bucket)?.map(|record| record.name) else {
            return Ok(false);
        };
        let now = Now::of(&shared.metadata);
        let changes = due::changes(&view, bucket, &history::record(&view, bucket)?, now)?;
        drop(view);
        self.failures.remove(&bucket);
        let mut has_more = false;
        for change in changes {
            if !may_delete
                && matches!(
                    change,
                    HistoryChange::Expire(_)
                        | HistoryChange::DeleteSnapshot(_)
                        | HistoryChange::EndSiteWindow
                )
            {
                continue;
            }
            let outcome = shared
                .metadata
                .execute(Command::history(bucket, change.clone()))
                .await?;
            match (change, outcome) {
                (_, Outcome::Released(step)) => {
                    pass.advance(1, step.after);
                    has_more |= !step.finished;
                }
                (change, Outcome::Done) => {
                    if let HistoryChange::DeleteSnapshot(deleted) = change {
                        audit!(INFO, "history.snapshot_expired", bucket = %name, snapshot = %deleted.name, "deleted an expired snapshot");
                    }
                    pass.advance(1, 0);
                    has_more = true;
                }
                (_, Outcome::Rejected(Rejection::NoSuchBucket | Rejection::NoSuchRow)) => {}
                (HistoryChange::CreateSnapshot(create), outcome) => {
                    let cause = cause_of_refusal(shared, bucket, &outcome)?;
                    self.failures.insert(
                        bucket,
                        format!(
                            "bucket {name}: cannot create the scheduled snapshot {}: {cause}",
                            create.name
                        ),
                    );
                }
                (_, outcome) => {
                    self.failures.insert(bucket, format!("bucket {name}: cannot update its history: {outcome:?}; see `holdfast admin cluster incidents`"));
                }
            }
        }
        Ok(has_more)
    }
}

fn cause_of_refusal(shared: &Shared, bucket: BucketId, outcome: &Outcome) -> Result<String, Fault> {
    let is_full = history::snapshots(&shared.metadata.local(), bucket)?.len() >= MAX_SNAPSHOTS;
    Ok(match outcome {
        Outcome::Rejected(Rejection::Changed) => {
            "a manual snapshot has that name; delete it, or wait for the next period".to_owned()
        }
        Outcome::Rejected(Rejection::ExternalContent) => {
            "some objects are still at another store; let the transfer copy them".to_owned()
        }
        _ if is_full => {
            format!("it has {MAX_SNAPSHOTS} snapshots; remove some with `holdfast admin snapshots delete`")
        }
        other => format!("{other:?}"),
    })
}

/// Copies `history.window` into the state.
async fn copy_default(shared: &Shared) -> Result<(), JobError> {
    let adopted = shared.local_status.settings_revision();
    let window = Window {
        millis: millis(shared.backends.policy().history_window),
        is_protected: false,
    };
    let view = shared.metadata.local();
    if history::default_window(&view)? == window || !queries::has_feature(&view, Feature::History)? {
        return Ok(());
    }
    // A new leader may still use older settings, whose shorter window would expire history.
    if queries::settings(&view)?.is_none_or(|settings| settings.revision == adopted) {
        let command = Command::history(HistoryKey::DEFAULT.bucket, HistoryChange::SetWindow(window));
        shared.compare_and_set(command).await?;
    }
    Ok(())
}

impl Shared {
    /// Whether the cluster has ever had a window, a schedule or a snapshot.
    pub(super) fn has_used_history(&self) -> Result<bool, Fault> {
        let view = self.metadata.local();
        Ok(history::record(&view, HistoryKey::DEFAULT.bucket)?.has_own_window
            || queries::revision(&view, raft_types::keys::Table::History)? > 0)
    }
}
