//! The rows in `jobs` that hold each backend's committed marker, and the cluster's conflict. A row counts only in the
//! incarnation that wrote it.

use bytes::Bytes;
use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::rules::JobRow;
use raft_types::{BackendId, IncarnationCounter, Outcome, Rejection};

use super::MarkerError;
use super::object::Stamp;
use crate::metadata::Metadata;

#[derive(Message)]
struct Row {
    #[prost(uint32, tag = "1")]
    incarnation: u32,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

pub(super) fn current_incarnation(tables: &impl ReadTables) -> Result<IncarnationCounter, Fault> {
    let identity = queries::identity(tables)?;
    Ok(identity
        .map(|identity| identity.incarnation.counter)
        .unwrap_or_default())
}

pub(super) fn read<T: Message + Default>(
    tables: &impl ReadTables,
    kind: JobRow<'static>,
    incarnation: IncarnationCounter,
) -> Result<T, Fault> {
    let value = job_rows::read(tables, kind, |bytes| {
        let row = Row::decode(bytes)?;
        if row.incarnation != incarnation.0 {
            return Ok(T::default());
        }
        T::decode(row.value)
    })?;
    Ok(value.unwrap_or_default())
}

/// Changes a row by compare-and-set, and returns its new value. Sends no command if `change` leaves it as it is.
pub(super) async fn update<T>(
    metadata: &Metadata,
    kind: JobRow<'static>,
    change: impl Fn(&mut T),
) -> Result<T, MarkerError>
where
    T: Message + Default + Clone + PartialEq,
{
    let mut view = metadata.local();
    loop {
        let incarnation = current_incarnation(&view)?;
        let old: T = read(&view, kind, incarnation)?;
        let mut new = old.clone();
        change(&mut new);
        if new == old {
            return Ok(new);
        }
        let row = Row {
            incarnation: incarnation.0,
            value: new.encode_to_vec().into(),
        };
        let command = job_rows::replace(&view, kind, row.encode_to_vec())?;
        match metadata.execute(command).await? {
            Outcome::Done => return Ok(new),
            Outcome::Rejected(Rejection::Changed) => view = metadata.handle().read().await?,
            outcome => return Err(MarkerError::Unexpected(Box::new(outcome))),
        }
    }
}

impl Stamp {
    /// Zero if there is no row, so that metadata from before the first marker is recognized as old.
    pub(super) fn committed(tables: &impl ReadTables, backend: BackendId) -> Result<Self, Fault> {
        read(tables, JobRow::Marker(backend), current_incarnation(tables)?)
    }

    /// Commits a value whose counter exceeds both the row's and `above`.
    pub(super) async fn commit_next(
        metadata: &Metadata,
        backend: BackendId,
        above: u64,
    ) -> Result<Self, MarkerError> {
        let random = getrandom::u64().map_err(MarkerError::Random)?;
        let next = |stamp: &mut Self| {
            *stamp = Self {
                counter: stamp.counter.max(above).saturating_add(1),
                random,
                index: metadata.local().applied_index(),
            };
        };
        update(metadata, JobRow::Marker(backend), next).await
    }
}

/// Proof that a backend was used by a history that this metadata lacks.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Evidence {
    /// What was found and where, for the operator.
    #[prost(string, tag = "1")]
    pub description: String,
    /// A log index that the other history has reached.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// While this is stored, the cluster deletes nothing, and writes no backups or keyrings.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Conflict {
    /// The evidence with the highest index.
    #[prost(message, required, tag = "1")]
    pub evidence: Evidence,
    /// Identifies the blocking markers that this cluster writes.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// Set while no node has served since the conflict was found: the log index of the last change. The metadata is
    /// then merely old, and its later entries are only those of node starts.
    #[prost(uint64, optional, tag = "3")]
    pub halted_at: Option<u64>,
}

impl Conflict {
    pub fn read(tables: &impl ReadTables) -> Result<Option<Self>, Fault> {
        Ok(ConflictState::read(tables)?.conflict)
    }

    /// Whether this history has gone on too, so that neither contains the other.
    pub fn is_split(&self) -> bool {
        self.halted_at.is_none()
    }

    /// The conflict with which an earlier incarnation has ended.
    pub fn of_incarnation(
        tables: &impl ReadTables,
        incarnation: IncarnationCounter,
    ) -> Result<Option<Self>, Fault> {
        Ok(read::<ConflictState>(tables, JobRow::MarkerConflict, incarnation)?.conflict)
    }

    /// Stores a conflict, or adds to the one that is stored.
    pub async fn record(
        metadata: &Metadata,
        evidence: &Evidence,
        halted_at: Option<u64>,
    ) -> Result<(), MarkerError> {
        let id = getrandom::u64().map_err(MarkerError::Random)?;
        tracing::error!(
            evidence = evidence.description,
            "a backend has changes that the metadata lacks"
        );
        let add = |state: &mut ConflictState| {
            let conflict = state.conflict.get_or_insert_with(|| Self {
                evidence: evidence.clone(),
                id,
                halted_at,
            });
            if conflict.evidence.index < evidence.index {
                conflict.evidence = evidence.clone();
            }
        };
        ConflictState::update(metadata, add).await
    }
}

/// The history of a diverged member that an operator has discarded. Its traces on the backends are no conflict.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DiscardedHistory {
    /// Its last log index.
    #[prost(uint64, tag = "1")]
    pub last_index: u64,
    /// The first index that the cluster's own backups did not cover at the time.
    #[prost(uint64, tag = "2")]
    pub backup_next: u64,
    /// The cluster's log index at the time. A backend whose marker was committed later holds no more traces.
    #[prost(uint64, tag = "3")]
    pub discarded_at: u64,
    /// The [`Conflict::id`] of the conflict that it had caused.
    #[prost(fixed64, optional, tag = "4")]
    pub conflict_id: Option<u64>,
    /// Its first log index that the cluster is not known to share.
    #[prost(uint64, tag = "5")]
    pub first_index: u64,
}

/// What the cluster knows of other histories on its backends.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConflictState {
    #[prost(message, optional, tag = "1")]
    pub conflict: Option<Conflict>,
    /// The last log index of a diverged member, until its history is discarded.
    #[prost(uint64, optional, tag = "2")]
    pub diverged_index: Option<u64>,
    #[prost(message, optional, tag = "3")]
    pub discarded: Option<DiscardedHistory>,
    /// The first log index that the diverged member is not known to share.
    #[prost(uint64, tag = "4")]
    pub diverged_from: u64,
    /// The highest last index of the histories that were discarded before `discarded`.
    #[prost(uint64, tag = "5")]
    pub earlier_discarded_until: u64,
}

impl ConflictState {
    pub fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        read(tables, JobRow::MarkerConflict, current_incarnation(tables)?)
    }

    pub async fn update(metadata: &Metadata, change: impl Fn(&mut Self)) -> Result<(), MarkerError> {
        update(metadata, JobRow::MarkerConflict, change).await.map(drop)
    }

    /// The conflict, unless a diverged member has all the changes that the backends are known to have.
    ///
    /// The index matters: nodes whose snapshots were taken seconds apart diverge too, and healing them must not discard
    /// the days of writes that none of them has.
    pub fn unexplained(&self) -> Option<&Conflict> {
        let conflict = self.conflict.as_ref();
        conflict.filter(|conflict| Some(conflict.evidence.index) > self.diverged_index)
    }

    /// Whether a discarded history has reached this log index, so that a keyring or a footer that names it proves nothing.
    pub fn may_be_discarded(&self, index: u64) -> bool {
        index <= self.discarded_until()
    }

    /// The highest last index of any discarded history, or 0.
    pub fn discarded_until(&self) -> u64 {
        let latest = self.discarded.map_or(0, |history| history.last_index);
        latest.max(self.earlier_discarded_until)
    }

    /// Whether a starting node must stay out of service.
    pub fn is_halted(&self) -> bool {
        self.unexplained()
            .is_some_and(|conflict| conflict.halted_at.is_some())
    }

    /// The conflict and its remedies, for `status`.
    pub fn problem(&self) -> Option<String> {
        const STOPPED: &str = "Deletions from the backends, metadata backups, new bucket keys and the jobs that \
            remove or overwrite data are stopped";
        // A rebuild needs no backup, and keeps the PUTs of both histories. After a copy it would adopt the copy's.
        const REMEDIES: [&str; 3] = [
            "If this cluster is a copy, stop it: every remedy takes the backends from the original.",
            "If a copy made the later writes, stop it for good, and quarantine them with `holdfast recover --yes \
             --accept-loss` (\"End a conflict with a copy\" in the manual).",
            "Otherwise this cluster was rolled back: recover the later writes with `holdfast rebuild` (\"Start from a \
             machine or volume snapshot\" in the manual).",
        ];
        let found = &self.conflict.as_ref()?.evidence.description;
        let remedies = REMEDIES.join("\n  ");
        Some(if self.is_halted() {
            format!(
                "the metadata is older than the backends: {found}.\n  Nothing is served or deleted. If a stopped node \
                 has newer metadata, start it.\n  {remedies}"
            )
        } else if self.unexplained().is_some() {
            format!(
                "the backends have changes that this metadata lacks, from a copy of the cluster or from before a \
                 rollback: {found}.\n  {STOPPED}.\n  {remedies}"
            )
        } else {
            format!(
                "the backends have changes of a diverged node: {found}. {STOPPED} until that node has rejoined; run \
                 `holdfast heal` there"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_of_a_marker_are_pinned() {
        let kind = JobRow::Marker(BackendId(1));
        let tables = raft_machine::MemoryTables::with_job_value(
            kind,
            &[8, 3, 18, 13, 8, 1, 17, 2, 0, 0, 0, 0, 0, 0, 0, 24, 3],
        );
        let stamp: Stamp = read(&tables, kind, IncarnationCounter(3)).unwrap();
        assert_eq!((stamp.counter, stamp.random, stamp.index), (1, 2, 3));
    }

    #[test]
    fn stored_bytes_of_a_conflict_are_pinned() {
        let value = ConflictState {
            conflict: Some(Conflict {
                evidence: Evidence {
                    description: "a".to_owned(),
                    index: 2,
                },
                id: 2,
                halted_at: Some(3),
            }),
            diverged_index: Some(2),
            discarded: Some(DiscardedHistory {
                last_index: 1,
                backup_next: 2,
                discarded_at: 3,
                conflict_id: Some(4),
                first_index: 5,
            }),
            diverged_from: 4,
            earlier_discarded_until: 0,
        };
        assert_eq!(
            value.encode_to_vec(),
            [
                10, 18, 10, 5, 10, 1, 97, 16, 2, 17, 2, 0, 0, 0, 0, 0, 0, 0, 24, 3, 16, 2, 26, 17, 8, 1, 16,
                2, 24, 3, 33, 4, 0, 0, 0, 0, 0, 0, 0, 40, 5, 32, 4
            ]
        );
    }

    #[test]
    fn a_rollback_has_one_remedy_after_those_for_copies() {
        for halted_at in [Some(3), None] {
            let state = ConflictState {
                conflict: Some(Conflict {
                    halted_at,
                    ..Conflict::default()
                }),
                ..ConflictState::default()
            };
            let problem = state.problem().unwrap();
            let (copies, rollback) = problem.split_once("Otherwise").unwrap();
            let commands = |text: &str| -> Vec<String> {
                text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
            };
            assert!(copies.contains("If a copy made the later writes"), "{problem}");
            assert_eq!(commands(copies), ["holdfast recover --yes --accept-loss"]);
            assert_eq!(commands(rollback), ["holdfast rebuild"]);
        }
    }

    #[test]
    fn a_shorter_discarded_history_does_not_hide_an_earlier_one() {
        let state = ConflictState {
            discarded: Some(DiscardedHistory {
                last_index: 5,
                ..DiscardedHistory::default()
            }),
            earlier_discarded_until: 9,
            ..ConflictState::default()
        };
        assert_eq!([9, 10].map(|index| state.may_be_discarded(index)), [true, false]);
    }

    #[test]
    fn a_damaged_row_does_not_end_a_conflict() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::MarkerConflict, &[0xff]);
        assert!(Conflict::read(&tables).is_err());
    }
}
