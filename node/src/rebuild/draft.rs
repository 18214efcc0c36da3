//! The replicated state under construction during a rebuild.

use std::fmt::Display;

use raft::{NewLife, Rebuilding, View};
use raft_machine::queries;
use raft_types::commands::{Adopt, NewFinding};
use raft_types::records::{FindingKind, FindingRecord, Replica, ReplicaState};
use raft_types::{Outcome, Rejection};

use super::{RebuildError, Remains};

/// Rows that are read at a time.
pub(super) const PAGE: usize = 1_000;

/// Applies rebuild steps and surfaces every rejection.
#[derive(Debug)]
pub(super) struct Draft(Rebuilding);

impl Draft {
    pub(super) fn new(rebuilding: Rebuilding) -> Self {
        Self(rebuilding)
    }

    pub(super) fn view(&self) -> View {
        self.0.view()
    }

    /// Applies a step that the state may have a reason against.
    pub(super) fn offer(&mut self, step: Adopt) -> Result<Result<(), Rejection>, RebuildError> {
        Ok(match self.0.adopt(step)? {
            Outcome::Rejected(rejection) => Err(rejection),
            _ => Ok(()),
        })
    }

    /// Applies a step without which the rebuild cannot go on. `what` names its subject.
    pub(super) fn adopt(&mut self, step: Adopt, what: impl Display) -> Result<(), RebuildError> {
        self.offer(step)?.map_err(|rejection| RebuildError::Rejected {
            what: what.to_string(),
            rejection,
        })
    }

    /// Lists something for the operator.
    pub(super) fn note(&mut self, kind: FindingKind, record: FindingRecord) -> Result<(), RebuildError> {
        self.adopt(Adopt::Finding(NewFinding { kind, record }), "a finding")
    }

    /// Copies that only the backup knows of, on a backend that is left out, do not count.
    pub(super) fn blobs_with_more_replicas(&self, than: u32, remains: &Remains) -> Result<u64, RebuildError> {
        let is_found =
            |replica: &&Replica| replica.state == ReplicaState::Present && remains.reads(replica.backend);
        let view = self.view();
        let (mut count, mut after) = (0, None);
        loop {
            let page = queries::blobs_after(&view, after, PAGE)?;
            let Some((last, _)) = page.last() else {
                return Ok(count);
            };
            after = Some(*last);
            count += page
                .iter()
                .filter(|(_, blob)| blob.replicas.iter().filter(is_found).count() > than as usize)
                .count() as u64;
        }
    }

    pub(super) fn commit(self) -> Result<NewLife, RebuildError> {
        Ok(self.0.commit()?)
    }
}
