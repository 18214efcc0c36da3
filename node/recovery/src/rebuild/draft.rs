//! The replicated state under construction during a rebuild or a restore.

use std::fmt::Display;

use node_storage::replicas::StoragePolicy;
use node_storage::rows;
use raft::{NewLife, Rebuilding, View};
use raft_machine::apply::{RecoveryStep, Revocation};
use raft_machine::queries;
use raft_types::commands::{Adopt, NewFinding, Release};
use raft_types::history::{ChangeHistory, HistoryChange};
use raft_types::records::{FindingKind, FindingRecord, Replica, ReplicaState};
use raft_types::{BackendId, BucketId, Feature, Incarnation, Outcome, Rejection};

use super::classes::ordinary_backends;
use super::{RebuildError, Remains};

/// Applies rebuild steps and surfaces every rejection.
#[derive(Debug)]
pub struct Draft(Rebuilding);

impl Draft {
    /// Wraps a staged incarnation.
    pub fn new(rebuilding: Rebuilding) -> Self {
        Self(rebuilding)
    }

    /// The state so far.
    pub fn view(&self) -> View {
        self.0.view()
    }

    /// Applies a step that the state machine may reject.
    pub fn offer(&mut self, step: Adopt) -> Result<Result<(), Rejection>, RebuildError> {
        self.try_step(RecoveryStep::Adopt(step))
    }

    pub(super) fn try_step(&mut self, step: RecoveryStep) -> Result<Result<(), Rejection>, RebuildError> {
        Ok(match self.0.recover(step)? {
            Outcome::Rejected(rejection) => Err(rejection),
            _ => Ok(()),
        })
    }

    /// Applies a step whose rejection fails the rebuild. `what` names its subject.
    pub fn adopt(&mut self, step: Adopt, what: impl Display) -> Result<(), RebuildError> {
        self.apply(RecoveryStep::Adopt(step), what)
    }

    /// Applies a step. A rejection becomes an error that names `what`.
    pub fn apply(&mut self, step: RecoveryStep, what: impl Display) -> Result<(), RebuildError> {
        self.try_step(step)?.map_err(|rejection| RebuildError::Rejected {
            what: what.to_string(),
            rejection,
        })
    }

    /// Keeps the accepted configuration file of `source`, so that a rotation in a node's file can end that file's keys.
    pub(crate) fn keep_accepted_file(&mut self, source: &View) -> Result<(), RebuildError> {
        let Some(file) = raft_machine::secrets::last_settings_file(source)? else {
            return Ok(());
        };
        if !queries::has_feature(&self.view(), Feature::Secrets)? {
            return Ok(());
        }
        let step = RecoveryStep::Revoke(Box::new(Revocation::AcceptedFile(file)));
        self.apply(step, "the accepted configuration file")
    }

    /// Like [`apply`](Self::apply), for a step that does a part of its work at a time.
    pub(super) fn repeat(
        &mut self,
        step: impl Fn() -> RecoveryStep,
        what: impl Display,
    ) -> Result<(), RebuildError> {
        loop {
            match self.0.recover(step())? {
                Outcome::Released(progress) if !progress.finished => {}
                Outcome::Rejected(rejection) => {
                    let what = what.to_string();
                    return Err(RebuildError::Rejected { what, rejection });
                }
                _ => return Ok(()),
            }
        }
    }

    pub(super) fn change_history(
        &mut self,
        bucket: BucketId,
        change: HistoryChange,
    ) -> Result<(), RebuildError> {
        let command = Box::new(ChangeHistory { bucket, change });
        self.repeat(
            || RecoveryStep::History(command.clone()),
            format_args!("the history of bucket {bucket}"),
        )
    }

    /// Reclaims the rows of all deleted content.
    pub(super) fn reclaim_all(&mut self) -> Result<(), RebuildError> {
        while let Some((row, record)) = queries::release(&self.view(), u64::MAX, 1)?.pop() {
            self.apply(
                RecoveryStep::Release(Release {
                    row,
                    after: record.after,
                    limit: 100,
                }),
                "deleted content",
            )?;
        }
        Ok(())
    }

    /// Raises the feature level, because stored data shows that the cluster finalized an upgrade after the backup.
    pub(crate) fn enable(&mut self, feature: Feature) -> Result<(), RebuildError> {
        if queries::has_feature(&self.view(), feature)? {
            return Ok(());
        }
        self.apply(RecoveryStep::Enable(feature), "the feature level")
    }

    /// Adds an entry to the operator's report.
    pub fn note(&mut self, kind: FindingKind, record: FindingRecord) -> Result<(), RebuildError> {
        self.adopt(Adopt::Finding(NewFinding { kind, record }), "a finding")
    }

    /// Counts the replicas that the planner compares with the factor: not the off-site copy, and shards of a k+m coding
    /// as m+1. Replicas that only the backup knows of, on a backend that is left out, do not count either.
    pub(crate) fn blobs_with_more_replicas(
        &self,
        than: u32,
        policy: &StoragePolicy,
        remains: &Remains,
    ) -> Result<u64, RebuildError> {
        let ordinary = ordinary_backends(&self.view(), policy)?;
        let is_found = |replica: &&Replica| {
            replica.state == ReplicaState::Present
                && ordinary.contains(&replica.backend)
                && remains.reads(replica.backend)
        };
        let mut count = 0;
        for row in rows::live_blobs(&self.view()) {
            let (_, record) = row?;
            let found = || record.replicas.iter().filter(is_found);
            let whole = found().filter(|replica| replica.shard.is_none()).count();
            let has_more_parity = found()
                .filter_map(|replica| replica.shard)
                .any(|shard| u32::from(shard.coding.parity) >= than);
            count += u64::from(whole > than as usize || has_more_parity);
        }
        Ok(count)
    }

    /// Whether replicas can refer to this incarnation. They refer to it by number, so of two incarnations with the same
    /// number only one is accepted.
    pub(crate) fn adopt_incarnation(&mut self, incarnation: Incarnation) -> Result<bool, RebuildError> {
        match queries::incarnation(&self.view(), incarnation.counter)? {
            Some(known) => Ok(known.tag == incarnation.tag),
            None => Ok(self.offer(Adopt::Life(incarnation))?.is_ok()),
        }
    }

    /// Forgets a backend that is gone, with all that was stored there.
    pub fn remove_backend(&mut self, backend: BackendId) -> Result<(), RebuildError> {
        let view = self.view();
        for row in rows::live_blobs(&view) {
            let (blob, record) = row?;
            for replica in record
                .replicas
                .iter()
                .filter(|replica| replica.backend == backend)
            {
                self.apply(RecoveryStep::ForgetReplica(blob, replica.address()), blob)?;
            }
        }
        for row in rows::garbage(&view, backend) {
            self.apply(RecoveryStep::ForgetGarbage(row?.0), "garbage")?;
        }
        self.apply(RecoveryStep::RemoveBackend(backend), "a removed backend")
    }

    /// Makes the draft the node's state.
    pub fn commit(self) -> Result<NewLife, RebuildError> {
        Ok(self.0.commit()?)
    }
}
