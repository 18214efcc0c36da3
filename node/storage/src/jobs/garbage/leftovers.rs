//! Lists the range of a sweep, and picks out the entries that no row refers to. Deletes nothing.

use std::time::Duration;

use node_backend::{Entry, EntryKind, ListRequest, Listing, Target};
use node_planner::{SweepReach, SweepTask};
use raft_machine::queries::{self, AttemptState, EpochState};
use raft_machine::{Fault, ReadTables};
use raft_types::{AttemptAddress, BackendId, EpochId, Incarnation, IncarnationCounter, PhysicalKey};

use super::sweep_range::SweepRange;
use crate::jobs::JobError;
use crate::metadata::Metadata;
use crate::replicas::{AttachedBackend, ReplicaCount};

/// A finished replica or shard that no row refers to.
#[derive(Debug)]
pub(super) struct UnknownReplica {
    pub(super) key: PhysicalKey,
    pub(super) size: u64,
    pub(super) target: Target,
}

impl UnknownReplica {
    pub(super) fn count(&self) -> ReplicaCount {
        ReplicaCount {
            replicas: 1,
            bytes: self.size,
        }
    }
}

/// The unreferenced entries of one page.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// Unfinished files and uploads, and a provider's delete markers. None of them can hold an acknowledged write.
    pub(super) debris: Vec<Target>,
    pub(super) replicas: Vec<UnknownReplica>,
}

impl Leftovers {
    pub(super) fn count(&self) -> ReplicaCount {
        let counts = self.replicas.iter().map(UnknownReplica::count);
        counts.fold(ReplicaCount::default(), ReplicaCount::plus)
    }
}

/// One kind of listing over the range of a sweep, page by page.
pub(super) struct LeftoverPages<'a> {
    metadata: &'a Metadata,
    attached: &'a AttachedBackend,
    reach: SweepReach,
    pub(super) range: SweepRange,
    /// `None` after the last page.
    request: Option<ListRequest>,
}

impl<'a> LeftoverPages<'a> {
    pub(super) fn new(
        metadata: &'a Metadata,
        attached: &'a AttachedBackend,
        task: &SweepTask,
        listing: Listing,
    ) -> Result<Self, JobError> {
        let row = queries::incarnation(&metadata.local(), task.incarnation)?;
        let incarnation = Incarnation {
            counter: task.incarnation,
            tag: row.ok_or(JobError::UnknownIncarnation(task.incarnation))?.tag,
        };
        let cluster = attached.identity().cluster;
        let order = attached.backend.capabilities().order;
        let range = SweepRange::new(cluster, incarnation, task, &attached.prefix, order);
        let mut request = ListRequest::first(listing, range.prefix()?);
        request.after = range.begin();
        Ok(Self {
            metadata,
            attached,
            reach: task.reach,
            range,
            request: Some(request),
        })
    }

    pub(super) async fn next_page(&mut self) -> Result<Option<Leftovers>, JobError> {
        let Some(request) = self.request.take() else {
            return Ok(None);
        };
        // Taken before the listing, or garbage that is collected in between would look like a replica without a row. A
        // key of a fenced epoch that no row refers to in this view never gets one.
        let view = self.metadata.local().for_scan();
        let page = self.attached.backend.list(&request).await?;
        let is_past = page
            .entries
            .last()
            .is_some_and(|last| self.range.is_past(&last.position()));
        self.request = page.next.filter(|_| !is_past).map(|next| request.after(next));

        let attempts: Vec<_> = page
            .entries
            .into_iter()
            .filter_map(|entry| Some((self.range.attempt(&entry.key)?, entry)))
            .collect();
        if attempts.is_empty() {
            return Ok(Some(Leftovers::default()));
        }
        let backend = self.attached.id;
        let reach = self.reach;
        let found =
            raft_time::spawn_blocking(move || unreferenced(&view, backend, reach, attempts)).await??;
        Ok(Some(found))
    }
}

/// Takes one lookup for each attempt.
fn unreferenced(
    tables: &impl ReadTables,
    backend: BackendId,
    reach: SweepReach,
    attempts: Vec<(PhysicalKey, Entry)>,
) -> Result<Leftovers, JobError> {
    let mut found = Leftovers::default();
    for (key, entry) in attempts {
        // An upload may be under way, even in the last sweep of a drain: that may have been cancelled.
        if reach == SweepReach::EndedEpochs && !has_ended(tables, key.epoch)? {
            continue;
        }
        let address = AttemptAddress {
            backend,
            incarnation: key.incarnation.counter,
            epoch: key.epoch,
            attempt: key.attempt,
        };
        // What is not finished now never will be, also where a row refers to the key: then it is a second
        // name of what was stored, or another try of it.
        let is_unfinished = matches!(entry.kind, EntryKind::Incomplete(_));
        if !is_unfinished && queries::attempt_state(tables, key.blob, &address)? != AttemptState::Unknown {
            continue;
        }
        let target = entry.target()?;
        match entry.kind {
            EntryKind::Object(_) => found.replicas.push(UnknownReplica {
                key,
                size: entry.size,
                target,
            }),
            EntryKind::DeleteMarker(_) | EntryKind::Incomplete(_) => found.debris.push(target),
        }
    }
    Ok(found)
}

/// Whether an epoch of the present life is sealed or forgotten. One that this node has not heard of yet is neither.
fn has_ended(tables: &impl ReadTables, epoch: EpochId) -> Result<bool, Fault> {
    Ok(match queries::epoch(tables, epoch)? {
        Some(record) => matches!(queries::epoch_state(tables, &record)?, EpochState::Sealed(_)),
        None => epoch <= queries::counters(tables)?.epoch,
    })
}

/// The sweeps that delete finished replicas. An operator starts each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletingSweep {
    /// `jobs run sweep`: the ended epochs of the current incarnation.
    Requested,
    /// The last sweep of a drain: those, and all earlier incarnations.
    Drain,
    /// The end of this incarnation's quarantine.
    Quarantine(IncarnationCounter),
}

impl DeletingSweep {
    pub(crate) fn tasks(self, tables: &impl ReadTables) -> Result<Vec<SweepTask>, Fault> {
        let identity = queries::identity(tables)?;
        let current = identity.map(|identity| identity.incarnation.counter);
        let current = current.unwrap_or_default();
        let present = SweepTask::ended_epochs(current);
        let lives = |from, until| SweepTask {
            incarnation: from,
            reach: SweepReach::Lives { until },
            ..present
        };
        let mut known = queries::incarnations(tables)?
            .into_iter()
            .map(|(counter, _)| counter);
        Ok(match self {
            Self::Requested => vec![present],
            Self::Drain => {
                let first = known.next().filter(|first| *first < current);
                let mut tasks = vec![present];
                tasks.extend(first.map(|first| lives(first, current)));
                tasks
            }
            Self::Quarantine(ended) => {
                let next = known.find(|counter| *counter > ended);
                Vec::from_iter(next.map(|next| lives(ended, next)))
            }
        })
    }

    /// Counts the finished replicas that this sweep would delete from a backend. Also returns whether the count is
    /// complete: it ends at a failure, or after `limit`.
    pub async fn preview(
        self,
        metadata: &Metadata,
        attached: &AttachedBackend,
        limit: Duration,
    ) -> (ReplicaCount, bool) {
        let mut count = ReplicaCount::default();
        let listing = async {
            let tasks = self.tasks(&metadata.local())?;
            for task in &tasks {
                let mut pages = LeftoverPages::new(metadata, attached, task, Listing::Versions)?;
                while let Some(page) = pages.next_page().await? {
                    count = count.plus(page.count());
                }
            }
            Ok::<_, JobError>(())
        };
        let outcome = tokio::time::timeout(limit, listing).await;
        if let Ok(Err(error)) = &outcome {
            let error = error as &dyn std::error::Error;
            tracing::warn!(backend = %attached.backend.name(), error, "failed to count unreferenced replicas");
        }
        (count, matches!(outcome, Ok(Ok(()))))
    }
}
