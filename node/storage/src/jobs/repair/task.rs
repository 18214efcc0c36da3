//! The repair task for one blob: executes steps until the blob matches the policy or no step is possible.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Instant;

use node_common::names;
use node_planner::repair::{Finding, Findings, Lane, Move, Obstacle, Step, next_step, pending_backends};
use raft_machine::queries;
use raft_types::commands::{ClearSuspect, EndShortage, RemoveReplica};
use raft_types::records::{BackendState, Replica};
use raft_types::{AttemptAddress, BackendId, BlobId, Command, Feature, NodeName, Outcome, limits};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::pacer::Pacer;
use super::transfer::{CopyError, Transfer};
use super::urgent::UrgentWorkGuard;
use super::worker_pool::Context;
use crate::jobs::{JobError, Pass};
use crate::replicas::Suspicion;

/// Steps of one visit: enough to verify, replace and remove every replica that a row can hold. Only others who keep
/// changing the row make it take more.
const STEPS: usize = 4 * limits::REPLICAS;

/// Whether a visit goes on, or ends, and at which obstacle if any.
type Flow = ControlFlow<Option<Obstacle>>;

/// The work on one blob.
#[derive(Debug)]
pub(super) struct RepairTask {
    pub(super) context: Arc<Context>,
    pub(super) pass: Arc<Pass>,
    pub(super) transfers: Arc<Semaphore>,
    pub(super) lane: Lane,
    pub(super) blob: BlobId,
    /// The move to carry out, for rebalancing.
    pub(super) moving: Option<Move>,
    pub(super) findings: Findings,
    /// The right to move bytes. Given back before each command, so that the next transfer does not wait for the log.
    pub(super) permit: Option<OwnedSemaphorePermit>,
    /// Held while the blob is at risk.
    pub(super) urgent: Option<UrgentWorkGuard>,
    /// Cleared once a copy on another node has not succeeded.
    pub(super) may_delegate: bool,
}

impl RepairTask {
    /// Returns what stands in the way of the blob, if anything.
    pub(super) async fn run(mut self) -> Option<Obstacle> {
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
        Some(Obstacle::NotRecorded)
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
        let policies = context.policies(&view)?;
        let moving = self.moving.map(|step| policies.of(&record).moving(step));
        let policy = moving.as_ref().unwrap_or(policies.of(&record));
        let pending = pending_backends(&view, blob, &record)?;
        drop(view);
        let (step, content) = match (
            next_step(policy, &record, &pending, &self.findings),
            &record.content,
        ) {
            (Ok(Some(step)), Some(content)) => (step, content),
            (planned, _) => return Ok(Flow::Break(planned.err())),
        };
        self.urgent = policy.is_at_risk(&record).then(|| context.urgent.begin());
        self.take(
            step,
            &Transfer {
                shared: &context.shared,
                blob,
                content,
                pacer: Pacer::local(&context.shared, Some(&context.urgent)),
            },
        )
        .await
    }

    async fn take(&mut self, step: Step, transfer: &Transfer<'_>) -> Result<Flow, JobError> {
        let blob = self.blob;
        match step {
            Step::Verify(_) | Step::Copy { .. } if self.permit.is_none() => {
                // The semaphore is never closed. After the wait the step is planned anew.
                self.permit = Arc::clone(&self.transfers).acquire_owned().await.ok();
                Ok(Flow::Continue(()))
            }
            Step::Verify(address) => self.verify(transfer, address).await,
            Step::Copy { sources, target } => self.copy(transfer, sources, target).await,
            Step::Clear(address) => {
                self.execute(Command::ClearSuspect(ClearSuspect { blob, address }))
                    .await
            }
            Step::Remove { address, keep } => {
                self.remove(RemoveReplica { blob, address, keep }, transfer.content.stored)
                    .await
            }
            Step::EndShortage { wanted } => {
                if !queries::has_feature(&self.context.shared.metadata.local(), Feature::Copies)? {
                    return Ok(Flow::Break(Some(Obstacle::FeatureLevel)));
                }
                self.execute(Command::EndShortage(EndShortage { blob, wanted }))
                    .await
            }
        }
    }

    async fn verify(&mut self, transfer: &Transfer<'_>, address: AttemptAddress) -> Result<Flow, JobError> {
        if !transfer.verify_on_owner(address).await
            && let Err(error) = transfer.verify(address).await
        {
            return self.unread(address, &error).await;
        }
        self.findings.note(address, Finding::Sound);
        Ok(Flow::Continue(()))
    }

    async fn copy(
        &mut self,
        transfer: &Transfer<'_>,
        mut sources: Vec<Replica>,
        target: BackendId,
    ) -> Result<Flow, JobError> {
        let backends = &self.context.shared.backends;
        // Checked before the source is opened, which costs egress.
        if !backends.affords_copy(target, transfer.content.stored) {
            self.findings.note_refusal(target);
            return Ok(Flow::Continue(()));
        }
        // A move has been checked against the budgets of its own two backends only.
        sources.retain(|source| self.moving.is_none_or(|step| step.from == source.backend));
        backends.read_order(&mut sources, transfer.content.stored);
        let Some(source) = sources.first().map(Replica::address) else {
            return Ok(Flow::Break(Some(Obstacle::NoSource)));
        };
        if self.may_delegate
            && let Some(node) = transfer
                .shared
                .workers
                .select(backends, &[target, source.backend])
        {
            return self.copy_on(&node, transfer, source, target).await;
        }
        let copy = match transfer.copy(source, target).await {
            Ok(copy) => copy,
            Err(CopyError::Source(error)) => return self.unread(source, &error).await,
            // A lack of room for this blob says nothing about smaller ones.
            Err(CopyError::Begin(error)) if error.is_of_the_backend() => {
                self.findings.note_refusal(target);
                return Ok(Flow::Continue(()));
            }
            Err(CopyError::Begin(error)) => return Err(error.into()),
            Err(CopyError::Target(error)) => {
                self.fail(&error);
                self.findings.note_refusal(target);
                if !self.is_too_long(target, &error, transfer.content.stored) {
                    self.context
                        .targets
                        .lock()
                        .fail(target, Obstacle::NoTarget, Instant::now());
                }
                return Ok(Flow::Continue(()));
            }
        };
        self.permit = None;
        self.note_written(source, copy.replica.address());
        let flow = self.answered("AddReplica", copy.add(&self.context.shared.metadata).await?)?;
        if flow.is_continue() {
            self.count_copy(transfer.content.stored);
        }
        Ok(flow)
    }

    /// Copies on another node. If that does not succeed, the step is planned again and runs on this one.
    async fn copy_on(
        &mut self,
        node: &NodeName,
        transfer: &Transfer<'_>,
        source: AttemptAddress,
        target: BackendId,
    ) -> Result<Flow, JobError> {
        let added = transfer
            .delegate(node, source, Some(target), &mut self.permit)
            .await;
        match added {
            Some(replica) => {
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
        self.context.targets.lock().succeed(replica.backend);
        self.findings.note(source, Finding::Sound);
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

    async fn remove(&mut self, remove: RemoveReplica, stored: u64) -> Result<Flow, JobError> {
        let backend = queries::backend(&self.context.shared.metadata.local(), remove.address.backend)?;
        let flow = self.execute(Command::RemoveReplica(remove)).await?;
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
        self.context.shared.report(Suspicion { blob, address }).await?;
        if self.lane == Lane::Suspect {
            return Ok(Flow::Continue(()));
        }
        // Only the suspect lane repairs suspects, so that the safety stop counts each one.
        Ok(Flow::Break(Some(Obstacle::AwaitsRepair)))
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
                Ok(Flow::Break(Some(Obstacle::NotRecorded)))
            }
            outcome => Err(JobError::Unexpected { command, outcome }),
        }
    }

    fn fail(&self, error: &JobError) {
        metrics::counter!(names::COPY_ERRORS).increment(1);
        self.pass.fail(error);
    }
}
