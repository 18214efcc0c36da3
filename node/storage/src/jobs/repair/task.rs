//! The repair task for one blob: executes steps until the blob matches the policy or no step is possible.

mod coded;
mod headroom;
mod last_quarter;
mod permits;
mod salvage;

use std::ops::ControlFlow;
use std::sync::Arc;

use node_backend::disk::with_batching;
use node_common::names;
use node_planner::Availability;
use node_planner::repair::{
    Action, Finding, Findings, Hold, Lane, Move, Obstacle, Policy, Step, next_action, pending_backends,
};
use raft_machine::queries;
use raft_types::commands::{ClearSuspect, EndShortage, RemoveReplica, RetireReplica};
use raft_types::records::{BackendState, BlobRecord, Replica, ReplicaState};
use raft_types::{AttemptAddress, BackendId, BlobId, Command, Feature, NodeName, Outcome, limits};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use self::last_quarter::Admission;
pub(super) use self::last_quarter::LastQuarter;
use super::pacer::Pacer;
use super::share::with_verifications;
use super::slots::{SLOT, TransferSlots};
use super::transfer::{BlobTransfer, CopyError, file_of};
use super::urgent::UrgentWorkGuard;
use super::worker_pool::RepairContext;
use crate::jobs::{JobError, Pass};
use crate::objects::extra_slots::{ExtraSlot, SmallTransfer};
use crate::replicas::SuspectReport;

/// Steps of one visit: enough to verify, replace and remove every replica that a row can hold. Only others who keep
/// changing the row make it take more.
const STEPS: usize = 4 * limits::REPLICAS;

/// Whether a visit goes on, or ends, and at which obstacle if any.
type Flow = ControlFlow<Option<Hold>>;

fn held(hold: impl Into<Hold>) -> Flow {
    Flow::Break(Some(hold.into()))
}

/// The one replica or shard that an action reads or removes.
fn subject<'a>(action: &'a Action, record: &'a BlobRecord) -> Option<&'a Replica> {
    match action {
        Action::Step(Step::Verify(address)) | Action::Remove { address, .. } => record.replica(address),
        Action::Step(Step::Copy { sources, .. }) => sources.first(),
        _ => None,
    }
}

/// Whether a replica is on a draining backend that is down, such as a replaced disk. The blob is at risk then, although
/// the replica counts until the wait for that backend has ended.
fn is_on_lost_backend(policy: &Policy, record: &BlobRecord) -> bool {
    policy
        .backends
        .iter()
        .filter(|one| one.state == BackendState::Draining && one.availability == Availability::Down)
        .any(|lost| {
            let mut replicas = record.replicas.iter();
            replicas.any(|replica| replica.backend == lost.backend && replica.state == ReplicaState::Present)
        })
}

/// The work on one blob.
#[derive(Debug)]
pub(super) struct RepairTask {
    pub(super) context: Arc<RepairContext>,
    pub(super) pass: Arc<Pass>,
    pub(super) transfers: TransferSlots,
    /// Limits the number of tasks. Shrinks to the weight of the task's transfers.
    pub(super) task_slot: Option<OwnedSemaphorePermit>,
    pub(super) lane: Lane,
    pub(super) blob: BlobId,
    /// The move to carry out, for rebalancing.
    pub(super) moving: Option<Move>,
    pub(super) findings: Findings,
    /// The right to move bytes. Given back before each command, so that the next transfer does not wait for the log.
    pub(super) permit: Option<OwnedSemaphorePermit>,
    /// Whether the permit is a disk's, which does not cover providers and codecs.
    pub(super) has_disk_permit: bool,
    /// The current step, if it may use an extra slot.
    pub(super) small: Option<SmallTransfer>,
    /// Held instead of `permit`, for one transfer.
    pub(super) extra_slot: Option<ExtraSlot>,
    /// Held while the blob is at risk.
    pub(super) urgent: Option<UrgentWorkGuard>,
    /// Cleared once work on another node has not succeeded.
    pub(super) may_delegate: bool,
    /// Whether a target was passed over to leave its free capacity to clients.
    pub(super) lacks_headroom: bool,
    pub(super) last_quarter: LastQuarter,
}

impl RepairTask {
    /// Returns what stands in the way of the blob, if anything.
    pub(super) async fn run(mut self) -> Option<Hold> {
        for _ in 0..STEPS {
            match self.step().await {
                Ok(Flow::Continue(())) => {}
                Ok(Flow::Break(obstacle)) => return obstacle,
                Err(error) => {
                    self.fail(&error);
                    break;
                }
            }
        }
        Some(Obstacle::NotRecorded.into())
    }

    /// Plans on the row and the policy as they are now: the step before may have taken minutes.
    async fn step(&mut self) -> Result<Flow, JobError> {
        let context = Arc::clone(&self.context);
        let blob = self.blob;
        if !context.may_run() {
            return Ok(Flow::Break(None));
        }
        let view = context.shared.metadata.local();
        let Some(record) = queries::blob(&view, blob)?.filter(|record| Lane::of(record) >= self.lane) else {
            return Ok(Flow::Break(None));
        };
        let is_small = self
            .task_slot
            .as_ref()
            .is_some_and(|slot| slot.num_permits() < SLOT as usize);
        let goals = if is_small {
            context.recent_policies(&view)?
        } else {
            Arc::new(context.policies(&view)?)
        };
        let goal = goals.of(&record);
        let postponing = self.last_quarter.postponing(goal.policy, &record);
        let goal = goal.with_policy(postponing.as_ref().unwrap_or(goal.policy));
        let moving = self.moving.map(|step| goal.policy.moving(step));
        let goal = goal.with_policy(moving.as_ref().unwrap_or(goal.policy));
        let pending = pending_backends(&view, blob, &record)?;
        drop(view);
        let findings = self.last_quarter.narrow(&self.findings, &record);
        let planned = next_action(goal, &record, &pending, &findings);
        if planned.is_err() && self.last_quarter.stop_replacing() {
            return Ok(Flow::Continue(()));
        }
        let (mut action, content) = match (planned, &record.content) {
            (Ok(Some(action)), Some(content)) => (action, content),
            (Ok(None), _) if self.last_quarter.is_reached => return Ok(held(Hold::LastQuarter)),
            (Err(_), _) if self.lacks_headroom => return Ok(held(Hold::Headroom)),
            (planned, _) => return Ok(Flow::Break(planned.err())),
        };
        if let Action::Step(Step::Copy { .. }) = action
            && moving.is_none()
            && let Some(policy) = context.with_drawn_order(goal.policy, blob)
            && let Ok(Some(copy @ Action::Step(Step::Copy { .. }))) =
                next_action(goal.with_policy(&policy), &record, &pending, &findings)
        {
            action = copy;
        }
        let is_urgent = goal.is_at_risk(&record) || is_on_lost_backend(&goals.policies.default, &record);
        self.urgent = is_urgent.then(|| context.urgent.begin());
        let uses_codec = !matches!(action, Action::Step(_) | Action::Remove { .. });
        let is_salvage = matches!(action, Action::Salvage { .. });
        let is_optional = goal.is_class
            && !is_salvage
            && !coded::adds_missing_replica(&action, goal.policy, &record)
            && self.is_optional(&goals.policies.default, &record);
        // A change of form is left to `replicate`, so that it does not delay repairs.
        if uses_codec && (moving.is_some() || (is_optional && self.lane != Lane::Walk)) {
            return Ok(Flow::Break(None));
        }
        if let Action::Step(Step::Copy { sources, .. }) | Action::Encode { sources, .. } = &mut action {
            // A move has been checked against the budgets of its own two backends only.
            sources.retain(|source| self.moving.is_none_or(|step| step.from == source.backend));
            context.shared.backends.read_order(sources, content.stored);
        }
        self.small = self.small_transfer(&action, &record);
        self.extra_slot
            .take_if(|slot| Some(&slot.transfer) != self.small.as_ref());
        if !action.reads(&record).is_empty() && self.acquire_permit(&action, &record).await {
            return Ok(Flow::Continue(()));
        }
        let requests = coded::open_requests(&action, &record);
        let connections = context.shared.backends.reserve_connections(requests).await;
        if !connections.is_empty() && !context.may_run() {
            return Ok(Flow::Break(None));
        }
        let reservation = is_optional.then(|| {
            let actions = with_verifications(&action, &findings, |findings| {
                next_action(goal, &record, &pending, findings).ok().flatten()
            });
            context.share.reserve(&context.shared.backends, &actions, &record)
        });
        if matches!(reservation, Some(None)) {
            return Ok(held(Hold::Budget));
        }
        if let Some(flow) = self.check_budgets(&action, &record) {
            return Ok(flow);
        }
        if let Some(target) = headroom::crowded_target(self, goal.policy, &action, &record, is_optional)? {
            self.findings.note_refusal(target);
            self.lacks_headroom = true;
            return Ok(Flow::Continue(()));
        }
        let admission = self
            .last_quarter
            .admit(&context.shared, goal.policy, &action, &record);
        let Admission::Granted(_running) = admission else {
            return Ok(Flow::Continue(()));
        };
        let subject = subject(&action, &record);
        let file = subject.map(|replica| file_of(content, replica));
        let transfer = BlobTransfer {
            shared: &context.shared,
            blob,
            content: file.as_ref().unwrap_or(content),
            shard: subject.and_then(|replica| replica.shard),
            pacer: Pacer::local(&context.shared, Some(&context.urgent)),
        };
        if uses_codec
            && self.may_delegate
            && Box::pin(self.code_on_worker(&action, &record, &transfer)).await?
        {
            return Ok(Flow::Continue(()));
        }
        let is_batched = self.shares_slot() && transfer.shard.is_none();
        with_batching(is_batched, self.act(action, &record, &transfer)).await
    }

    async fn act(
        &mut self,
        action: Action,
        record: &BlobRecord,
        transfer: &BlobTransfer<'_>,
    ) -> Result<Flow, JobError> {
        let blob = self.blob;
        match action {
            Action::Step(step) => self.take(step, transfer).await,
            Action::Encode {
                sources,
                coding,
                targets,
            } => Box::pin(self.encode(transfer, &sources, coding, &targets)).await,
            Action::Reconstruct {
                shards,
                coding,
                targets,
            } => Box::pin(self.reconstruct(transfer, &shards, coding, &targets)).await,
            Action::TrialDecode(shards) => Box::pin(self.trial_decode(transfer, record, &shards)).await,
            Action::Decode { shards, target } => {
                Box::pin(self.decode(transfer, record, &shards, target)).await
            }
            Action::Salvage { sources, target } => Box::pin(self.salvage(transfer, &sources, target)).await,
            Action::Remove { address, keep } => {
                let command = Command::RetireReplica(RetireReplica { blob, address, keep });
                self.remove(command, address.backend, transfer.content.stored)
                    .await
            }
        }
    }

    async fn take(&mut self, step: Step, transfer: &BlobTransfer<'_>) -> Result<Flow, JobError> {
        let blob = self.blob;
        match step {
            Step::Verify(address) => self.verify(transfer, address).await,
            Step::Copy { sources, target } => self.copy(transfer, &sources, target).await,
            Step::Clear(address) => {
                self.execute(Command::ClearSuspect(ClearSuspect { blob, address }))
                    .await
            }
            Step::Remove { address, keep } => {
                let command = Command::RemoveReplica(RemoveReplica { blob, address, keep });
                self.remove(command, address.backend, transfer.content.stored)
                    .await
            }
            Step::EndShortage { wanted } => {
                if !queries::has_feature(&self.context.shared.metadata.local(), Feature::Copies)? {
                    return Ok(held(Obstacle::FeatureLevel));
                }
                self.execute(Command::EndShortage(EndShortage { blob, wanted }))
                    .await
            }
        }
    }

    async fn verify(
        &mut self,
        transfer: &BlobTransfer<'_>,
        address: AttemptAddress,
    ) -> Result<Flow, JobError> {
        let began = Instant::now();
        if (self.shares_slot() || !transfer.verify_on_owner(address).await)
            && let Err(error) = transfer.verify(address).await
        {
            self.read_failed(began, &error);
            return self.unread(address, &error).await;
        }
        self.transfer_succeeded(began);
        self.findings.note(address, Finding::Sound);
        Ok(Flow::Continue(()))
    }

    async fn copy(
        &mut self,
        transfer: &BlobTransfer<'_>,
        sources: &[Replica],
        target: BackendId,
    ) -> Result<Flow, JobError> {
        let Some(source) = sources.first().map(Replica::address) else {
            return Ok(held(Obstacle::NoSource));
        };
        if self.may_delegate
            && !self.shares_slot()
            && let Some((node, source)) = self.select_worker(sources, target)
        {
            return self.copy_on(&node, transfer, source, target).await;
        }
        let began = Instant::now();
        let copy = match transfer.copy(source, target).await {
            Ok(copy) => copy,
            Err(CopyError::Source(error)) => {
                self.read_failed(began, &error);
                return self.unread(source, &error).await;
            }
            Err(error) => return self.refused(target, transfer.content.stored, error),
        };
        self.transfer_succeeded(began);
        self.permit = None;
        self.note_written(source, copy.replica.address());
        let flow = self.answered("AddReplica", transfer.add(copy).await?)?;
        if flow.is_continue() {
            self.count_copy(transfer.content.stored);
        }
        Ok(flow)
    }

    /// The node that should copy, and its source. If the best source would keep the copy on the leader, a source on
    /// another node's disk is preferred.
    fn select_worker(&self, sources: &[Replica], target: BackendId) -> Option<(NodeName, AttemptAddress)> {
        let shared = &self.context.shared;
        let select = |involved: &[BackendId]| shared.workers.select(&shared.backends, involved);
        let (best, others) = sources.split_first()?;
        let on_followers = others.iter().filter(|source| select(&[source.backend]).is_some());
        std::iter::once(best)
            .chain(on_followers)
            .find_map(|source| Some((select(&[target, source.backend])?, source.address())))
    }

    /// Handles a target that did not take a file of `stored` bytes.
    fn refused(&mut self, target: BackendId, stored: u64, error: CopyError) -> Result<Flow, JobError> {
        match error {
            // A lack of room for this blob says nothing about smaller ones.
            CopyError::Begin(error) if error.is_of_the_backend() => {}
            CopyError::Begin(error) => return Err(error.into()),
            CopyError::Source(error) => return Err(error),
            CopyError::Target(error) => {
                self.transfer_failed();
                self.fail(&error);
                if !self.is_too_long(target, &error, stored) {
                    self.context
                        .targets
                        .lock()
                        .fail(target, Obstacle::NoTarget, raft_time::monotonic());
                }
            }
        }
        self.findings.note_refusal(target);
        Ok(Flow::Continue(()))
    }

    /// Copies on another node. If that does not succeed, the step is planned again and runs on this one.
    async fn copy_on(
        &mut self,
        node: &NodeName,
        transfer: &BlobTransfer<'_>,
        source: AttemptAddress,
        target: BackendId,
    ) -> Result<Flow, JobError> {
        let began = Instant::now();
        let added = transfer
            .delegate(node, source, Some(target), &mut self.permit)
            .await;
        match added {
            Some(replica) => {
                self.transfer_succeeded(began);
                self.note_written(source, replica);
                self.count_copy(transfer.content.stored);
            }
            None => self.may_delegate = false,
        }
        // The next plan must see the worker's commit.
        transfer.shared.metadata.handle().read().await?;
        Ok(Flow::Continue(()))
    }

    fn note_written(&mut self, source: AttemptAddress, replica: AttemptAddress) {
        self.findings.note(source, Finding::Sound);
        self.note_stored(replica);
    }

    fn note_stored(&mut self, replica: AttemptAddress) {
        self.context.targets.lock().succeed(replica.backend);
        self.findings.note(replica, Finding::Written);
    }

    fn count_copy(&self, stored: u64) {
        self.pass.advance(1, stored);
        metrics::counter!(names::COPIES_CREATED).increment(1);
        metrics::counter!(names::COPIED_BYTES).increment(stored);
    }

    /// Whether `target` has refused the blob for its length. Then the blob rests, and not the backend.
    fn is_too_long(&self, target: BackendId, error: &JobError, stored: u64) -> bool {
        let JobError::Backend(error) = error else {
            return false;
        };
        let attached = self.context.shared.backends.get(target);
        attached.is_some_and(|attached| attached.is_refusal_of_length(error, stored))
    }

    async fn remove(&mut self, command: Command, backend: BackendId, stored: u64) -> Result<Flow, JobError> {
        let backend = queries::backend(&self.context.shared.metadata.local(), backend)?;
        let flow = self.execute(command).await?;
        if flow.is_break() {
            return Ok(flow);
        }
        self.findings.note_removal();
        if backend.is_some_and(|backend| backend.state == BackendState::Draining) {
            metrics::counter!(names::COPIES_DRAINED).increment(1);
            metrics::counter!(names::DRAINED_BYTES).increment(stored);
        } else if self.moving.is_none() {
            metrics::counter!(names::COPIES_REMOVED).increment(1);
            // A move was counted by its copy. A surplus has none.
            if !self.findings.has_written() {
                self.pass.advance(1, 0);
            }
        }
        Ok(flow)
    }

    /// Handles a replica that could not be read. Evidence of loss or corruption is reported as for a client read.
    async fn unread(&mut self, address: AttemptAddress, error: &JobError) -> Result<Flow, JobError> {
        let blob = self.blob;
        // A place without our identity may be a folder that is not mounted.
        if !error.suggests_damage() || self.context.shared.backends.is_read_only(address.backend) {
            self.fail(error);
            self.findings.note(address, Finding::Unreadable);
            return Ok(Flow::Continue(()));
        }
        tracing::warn!(%blob, replica = %address, %error, "replica is missing or corrupt");
        self.findings.note(address, Finding::Damaged);
        self.context
            .shared
            .report(SuspectReport { blob, address })
            .await?;
        if self.lane == Lane::Suspect {
            return Ok(Flow::Continue(()));
        }
        // Only the suspect lane repairs suspects, so that the safety stop counts each one.
        Ok(held(Obstacle::AwaitsRepair))
    }

    async fn execute(&mut self, command: Command) -> Result<Flow, JobError> {
        self.permit = None;
        let name = command.name();
        self.answered(name, self.context.shared.metadata.execute(command).await?)
    }

    fn answered(&self, command: &'static str, outcome: Outcome) -> Result<Flow, JobError> {
        match outcome {
            Outcome::Done => Ok(Flow::Continue(())),
            // The blob died, or its copies or their backends are not those of the plan any more.
            Outcome::Rejected(rejection) => {
                tracing::debug!(blob = %self.blob, command, ?rejection, "replica change was rejected");
                Ok(held(Obstacle::NotRecorded))
            }
            outcome => Err(JobError::Unexpected { command, outcome }),
        }
    }

    fn fail(&self, error: &JobError) {
        metrics::counter!(names::COPY_ERRORS).increment(1);
        self.pass.fail(error);
    }
}
