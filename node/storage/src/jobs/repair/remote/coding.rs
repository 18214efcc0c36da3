//! Erasure coding on a worker: the request for an action, and its execution.

use std::io;

use bytes::Bytes;
use node_planner::repair::Action;
use raft_types::records::{BlobContent, Coding, Replica};
use raft_types::{BackendId, BlobId, Outcome, Record};

use super::server::LeaderLink;
use super::wire::{CodingRequest, Report, ShardTarget, Status};
use crate::jobs::repair::coding::{CodingError, WrittenShard};
use crate::jobs::repair::pacer::Pacer;
use crate::jobs::repair::stripes::StripeReader;
use crate::jobs::repair::transfer::{BlobTransfer, CopyError};
use crate::jobs::{JobError, Shared};

/// An encoding, a reconstruction or a trial decode.
pub(crate) struct CodingWork {
    /// Whole replicas, of which one is read, or k shards.
    sources: Vec<Replica>,
    coding: Coding,
    /// Empty for a trial decode.
    targets: Vec<(u8, BackendId)>,
    /// The shards whose checksums a trial decode confirms.
    siblings: Vec<Replica>,
}

impl CodingWork {
    /// `None` for an action that workers do not run.
    pub(crate) fn of(action: &Action, siblings_of: impl FnOnce(&[Replica]) -> Vec<Replica>) -> Option<Self> {
        match action {
            Action::Encode {
                sources,
                coding,
                targets,
            }
            | Action::Reconstruct {
                shards: sources,
                coding,
                targets,
            } => Some(Self {
                sources: sources.clone(),
                coding: *coding,
                targets: targets.clone(),
                siblings: Vec::new(),
            }),
            Action::TrialDecode(shards) => Some(Self {
                sources: shards.clone(),
                coding: shards.first()?.coding()?,
                targets: Vec::new(),
                siblings: siblings_of(shards),
            }),
            _ => None,
        }
    }

    /// The backends of the sources and targets.
    pub(super) fn backends(&self) -> Vec<BackendId> {
        let sources = self.sources.iter().map(|source| source.backend);
        sources
            .chain(self.targets.iter().map(|(_, target)| *target))
            .collect()
    }

    pub(super) fn to_request(&self, blob: BlobId) -> CodingRequest {
        let targets = self.targets.iter().map(|&(index, backend)| ShardTarget {
            index: index.into(),
            backend: backend.0,
        });
        CodingRequest {
            blob: blob.to_string(),
            coding: self.coding.encode(),
            sources: self.sources.iter().map(Record::encode).collect(),
            targets: targets.collect(),
            siblings: self.siblings.iter().map(Record::encode).collect(),
        }
    }

    fn from_request(request: CodingRequest) -> io::Result<Self> {
        let coding = Coding::decode(request.coding).map_err(io::Error::other)?;
        let mut targets = Vec::new();
        for target in request.targets {
            let index = u8::try_from(target.index).map_err(io::Error::other)?;
            if usize::from(index) >= coding.shards() {
                return Err(io::Error::other(format!("coding {coding} has no shard {index}")));
            }
            targets.push((index, BackendId(target.backend)));
        }
        Ok(Self {
            sources: decode_all(request.sources)?,
            coding,
            targets,
            siblings: decode_all(request.siblings)?,
        })
    }

    async fn run(mut self, transfer: &BlobTransfer<'_>) -> Result<Vec<WrittenShard>, CodingError> {
        let backends = &transfer.shared.backends;
        let encodes = self.sources.first().is_some_and(|source| source.shard.is_none());
        if encodes {
            backends.read_order(&mut self.sources, transfer.content.stored);
            // The best replica is read in k ranges, each over its own connection.
            self.sources = vec![self.sources[0].clone(); usize::from(self.coding.data).max(1)];
        }
        let _connections = backends.reserve_connections(self.backends()).await;
        if self.targets.is_empty() {
            transfer.trial_decode(&self.sources, &self.siblings).await?;
            return Ok(Vec::new());
        }
        let stripes = if encodes {
            StripeReader::of_replica(transfer, self.sources[0].address(), self.coding).await?
        } else {
            StripeReader::of_shards(transfer, &self.sources).await?
        };
        transfer.write_shards(stripes, self.coding, &self.targets).await
    }
}

pub(super) fn decode_all<R: Record>(encoded: Vec<Bytes>) -> io::Result<Vec<R>> {
    encoded
        .into_iter()
        .map(|bytes| R::decode(bytes).map_err(io::Error::other))
        .collect()
}

/// Does the work, commits its shards and returns the final report.
pub(super) async fn execute_coding(
    shared: &Shared,
    leader: &LeaderLink,
    content: &BlobContent,
    request: CodingRequest,
) -> Result<Report, JobError> {
    let transfer = BlobTransfer {
        shared,
        blob: request.blob.parse::<BlobId>().map_err(io::Error::other)?,
        content,
        shard: None,
        pacer: Pacer::Remote(leader),
    };
    let work = CodingWork::from_request(request)?;
    let written = match Box::pin(work.run(&transfer)).await {
        Ok(written) => written,
        Err(error) => return worker_failure(error).map_or(Ok(Report::new(Status::Declined)), Err),
    };
    let done = Report {
        shards: written
            .iter()
            .map(|(copy, _)| copy.replica.address().encode())
            .collect(),
        ..Report::new(Status::Done)
    };
    if written.is_empty() {
        return Ok(done);
    }
    // If the leader has timed out, this fails and the attempts are discarded.
    leader.ask(Status::Written).await?;
    match transfer.add_shards(written).await? {
        Outcome::Done => Ok(done),
        Outcome::Rejected(_) => Ok(Report::new(Status::Declined)),
        outcome => Err(JobError::Unexpected {
            command: "AddShards",
            outcome,
        }),
    }
}

/// `None` for damage, a full quota or a drain, which are no reason to back off from this node.
fn worker_failure(error: CodingError) -> Option<JobError> {
    match error {
        CodingError::Undecodable(_) => None,
        CodingError::Source(_, error) => (!error.suggests_damage()).then_some(error),
        CodingError::Target(_, _, CopyError::Begin(error)) => {
            (!error.is_of_the_backend()).then(|| error.into())
        }
        CodingError::Read(error)
        | CodingError::Target(_, _, CopyError::Source(error) | CopyError::Target(error)) => Some(error),
    }
}
