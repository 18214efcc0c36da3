//! The leader's task that keeps automatic backups on the backends.
//!
//! It follows the log in memory, and writes it once it holds a change that is worth a request. Its own bookkeeping, and
//! the usage that its requests cause, are no such changes, so an idle cluster sends nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use node_backend::listing::MAX_DELETE_BATCH;
use node_backend::meter::cost;
use node_backend::{Body, Listing, Operation, PutMode, PutOptions};
use node_common::names;
use prost::Message;
use raft::LogSegment;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::commands::{ControlJob, JobChange, MoveCursor};
use raft_types::records::{BackendState, Identity};
use raft_types::{Command, Feature, Proposal};
use tokio::task::{JoinSet, spawn_blocking};

use super::Backup;
use super::archive::{self, Kind, Name};
use super::seal::SealedPieces;
use crate::config::BackupConfig;
use crate::jobs::LocalNodeStatus;
use crate::lifecycle::{AssembleError as Error, chain};
use crate::replicas::{AttachedBackend, Backends};

/// The row in `jobs` that holds the [`Position`].
const JOB: &str = "backup";
const TICK: Duration = Duration::from_millis(250);
const LONGEST_DELAY: Duration = Duration::from_secs(60);
/// Shorter than the time for which a full disk keeps deleted data, whatever `backup.log_interval` is.
const INTERVAL_UNDER_PRESSURE: Duration = Duration::from_secs(25);
/// About the largest file. One is in memory at a time.
const FILE_BYTES: usize = 16 << 20;
/// A log that is longer than this and than its snapshot is not worth replaying.
const LONG_LOG: u64 = 64 << 20;

/// What is on the backends.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Position {
    #[prost(uint32, tag = "1")]
    incarnation: u32,
    /// The index after the last entry that is backed up; 0 before the first snapshot.
    #[prost(uint64, tag = "2")]
    next: u64,
    /// When the last file was written, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub(crate) written_ms: u64,
    #[prost(uint64, tag = "4")]
    snapshot_ms: u64,
    #[prost(uint64, tag = "5")]
    snapshot_bytes: u64,
    /// Of the log since the snapshot.
    #[prost(uint64, tag = "6")]
    log_bytes: u64,
    /// The backends that hold the snapshot or that log.
    #[prost(uint32, repeated, tag = "7")]
    holders: Vec<u32>,
    /// Whether one of those files has fewer copies than it should.
    #[prost(bool, tag = "8")]
    is_short: bool,
    /// Snapshots in a row that were taken to get more copies.
    #[prost(uint32, tag = "9")]
    retries: u32,
}

impl Position {
    pub(crate) fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        Ok(Self::decode(queries::job(tables, JOB)?.cursor).unwrap_or_default())
    }
}

pub(crate) struct Shipper {
    pub(crate) backup: Backup,
    pub(crate) backends: Arc<Backends>,
    pub(crate) identity: Identity,
    pub(crate) status: Arc<LocalNodeStatus>,
    pub(crate) config: BackupConfig,
}

/// The entries that are not written yet.
struct Tail {
    segment: LogSegment,
    /// When the first of them that is worth a request was seen.
    changed: Option<Instant>,
    has_gap: bool,
}

impl Shipper {
    /// Runs until the set is dropped.
    pub(crate) fn start(self) -> JoinSet<()> {
        let mut task = JoinSet::new();
        if self.config.enabled {
            task.spawn(self.run());
        }
        task
    }

    async fn run(self) {
        let (mut tail, mut delay) = (None, TICK);
        loop {
            tokio::time::sleep(delay - TICK).await;
            crate::jobs::next_tick(TICK).await;
            let failure = Box::pin(self.step(&mut tail))
                .await
                .err()
                .map(|error| chain(&*error));
            delay = if failure.is_some() {
                (2 * delay).min(LONGEST_DELAY)
            } else {
                TICK
            };
            let lag = tail
                .as_ref()
                .and_then(|tail| tail.changed)
                .map_or(Duration::ZERO, |changed| changed.elapsed());
            metrics::gauge!(names::BACKUP_LAG).set(lag);
            if let Ok(position) = Position::read(&self.backup.metadata.local()) {
                metrics::gauge!(names::BACKUP_WRITTEN).set(Duration::from_millis(position.written_ms));
                let is_short = position.is_short && position.retries > 1 && self.backup.metadata.leads();
                let problem = "the metadata backup has fewer than backup.copies; a backend is down, full or over budget";
                self.status
                    .set_lasting_problem("backup copies", is_short.then(|| problem.to_owned()));
            }
            if let Some(error) = &failure {
                tracing::warn!(error, "cannot back up the metadata; will retry");
            }
            let is_late = delay == LONGEST_DELAY || lag > 2 * self.config.log_interval.max(LONGEST_DELAY / 2);
            self.status.set_problem(
                "metadata backup",
                failure
                    .filter(|_| is_late)
                    .map(|why| format!("metadata backups are failing: {why}")),
            );
        }
    }

    async fn step(&self, tail: &mut Option<Tail>) -> Result<(), Error> {
        let (metadata, incarnation) = (&self.backup.metadata, self.identity.incarnation);
        if !metadata.leads() || queries::rebuild_pending(&metadata.local())? {
            *tail = None;
            return Ok(());
        }
        let mut position = Position::read(&metadata.local())?;
        let has_snapshot = position.next > 0 && position.incarnation == incarnation.counter.0;
        let new = |first| Tail {
            segment: LogSegment::new(self.identity.cluster, incarnation, first),
            changed: None,
            has_gap: false,
        };
        let followed = tail
            .take()
            .filter(|tail| tail.segment.first == position.next || !has_snapshot)
            .unwrap_or_else(|| new(position.next));
        let tail = tail.insert(if has_snapshot {
            self.follow(followed).await?
        } else {
            followed
        });

        let active: Vec<_> = queries::backends(&metadata.local())?
            .into_iter()
            .filter(|(_, row)| row.state == BackendState::Active)
            .map(|(id, _)| id.0)
            .collect();
        let mut interval = self.config.log_interval;
        if self.backends.has_space_pressure() {
            interval = interval.min(INTERVAL_UNDER_PRESSURE);
        }
        let is_due = tail.changed.is_some_and(|changed| changed.elapsed() >= interval)
            || tail.segment.encoded_len() >= FILE_BYTES;
        // The log goes first, so that a snapshot that is slow or fails does not hold it up.
        let ships = has_snapshot && is_due && !tail.has_gap;
        if ships {
            self.ship(&tail.segment, &mut position).await?;
            *tail = new(position.next);
        }
        let age = Duration::from_millis(now_ms().saturating_sub(position.snapshot_ms));
        let is_outgrown =
            age >= self.config.interval || position.log_bytes > position.snapshot_bytes.max(LONG_LOG);
        let usable = position
            .holders
            .iter()
            .filter(|holder| self.backends.is_usable(raft_types::BackendId(**holder)))
            .count();
        // A backend can look usable and still refuse writes, hence the backoff.
        let can_improve = (position.is_short || usable < position.holders.len().max(self.wanted()?))
            && age >= (self.config.log_interval * (1 << position.retries.min(20))).min(self.config.interval)
            && self.targets(0)?.len() >= self.wanted()?;
        if !has_snapshot
            || tail.has_gap
            || can_improve
            || (ships && is_outgrown)
            || position.holders.iter().any(|holder| !active.contains(holder))
        {
            if !has_snapshot || tail.has_gap {
                tail.changed.get_or_insert_with(Instant::now);
            }
            if !queries::has_feature(&metadata.local(), Feature::JobControl)? {
                return Err(format!(
                    "they need feature level {}; see `holdfast admin upgrade`",
                    Feature::JobControl.since()
                )
                .into());
            }
            position = Position {
                retries: if can_improve { position.retries + 1 } else { 0 },
                ..self.snapshot().await?
            };
            self.save(&position).await?;
            *tail = new(position.next);
            tracing::info!(
                index = position.next - 1,
                bytes = position.snapshot_bytes,
                "wrote a metadata snapshot to the backends"
            );
            self.prune().await;
        }
        Ok(())
    }

    async fn ship(&self, segment: &LogSegment, position: &mut Position) -> Result<(), Error> {
        let name = Name {
            incarnation: position.incarnation,
            index: segment.first,
            end: segment.end() - 1,
            number: 0,
            kind: Kind::Log,
        };
        let (plain, secret, mut id) = (segment.encode_to_vec(), Arc::clone(&self.backup.secret), [0; 16]);
        getrandom::fill(&mut id).map_err(|error| error.to_string())?;
        let sealed =
            spawn_blocking(move || SealedPieces::new(&plain[..], secret, id).collect::<Result<Vec<_>, _>>())
                .await??
                .concat();
        (position.next, position.log_bytes) = (segment.end(), position.log_bytes + sealed.len() as u64);
        self.put(name, sealed.into(), position).await?;
        self.save(position).await
    }

    async fn follow(&self, mut tail: Tail) -> Result<Tail, Error> {
        let metadata = self.backup.metadata.clone();
        spawn_blocking(move || {
            let applied = metadata.applied_index();
            while !tail.has_gap && tail.segment.end() <= applied && tail.segment.encoded_len() < FILE_BYTES {
                tail.has_gap = !metadata.handle().extend_segment(&mut tail.segment, |proposal| {
                    if is_change(proposal) {
                        tail.changed.get_or_insert_with(Instant::now);
                    }
                })?;
            }
            Ok(tail)
        })
        .await?
    }

    async fn snapshot(&self) -> Result<Position, Error> {
        if self.targets(0)?.is_empty() {
            return Err(NO_TARGET.into());
        }
        let mut stream = self.backup.unregistered().await?;
        // Read after the copy, so that nothing in the snapshot is later than its name says.
        let (about, time) = (
            stream.about().clone(),
            queries::clock(&self.backup.metadata.local())?,
        );
        let mut name = Name {
            incarnation: about.incarnation.counter.0,
            index: about.index,
            end: time.0,
            number: 0,
            kind: Kind::Part,
        };
        let mut position = Position {
            incarnation: name.incarnation,
            next: about.index + 1,
            snapshot_ms: now_ms(),
            snapshot_bytes: about.bytes,
            ..Default::default()
        };
        let mut file = BytesMut::new();
        while let Some(piece) = stream.next().await {
            if file.len() >= FILE_BYTES {
                self.put(name, file.split().freeze(), &mut position).await?;
                name.number += 1;
            }
            file.extend_from_slice(&piece?);
        }
        self.put(
            Name {
                kind: Kind::Last,
                ..name
            },
            file.freeze(),
            &mut position,
        )
        .await?;
        Ok(position)
    }

    /// The active backends that are meant for backups, in order of preference.
    fn candidates(&self) -> Result<Vec<raft_types::BackendId>, Fault> {
        let rows = queries::backends(&self.backup.metadata.local())?;
        let listed = || {
            let mut listed = self.backends.policy().backends.clone();
            // One copy goes to a provider, where it outlives the machines.
            if rows.iter().any(|(_, row)| row.kind == "node")
                && let Some(provider) = listed.iter().position(|listed| listed.is_provider)
            {
                listed[..=provider].rotate_right(1);
            }
            listed.iter().map(|listed| listed.name.to_string()).collect()
        };
        let active = |name: &String| {
            rows.iter()
                .find(|(_, row)| row.name.as_str() == name && row.state == BackendState::Active)
                .map(|(id, _)| *id)
        };
        Ok(self
            .config
            .backends
            .clone()
            .unwrap_or_else(listed)
            .iter()
            .filter_map(active)
            .collect())
    }

    fn wanted(&self) -> Result<usize, Fault> {
        Ok(self.config.copies.min(self.candidates()?.len()))
    }

    /// Those of the candidates that can take a file now.
    fn targets(&self, bytes: usize) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let can_take = |id: &_| {
            self.backends.is_usable(*id)
                && self
                    .backends
                    .affords_housekeeping(*id, cost(Operation::Put, bytes as u64))
        };
        Ok(self
            .candidates()?
            .into_iter()
            .filter(can_take)
            .filter_map(|id| self.backends.get(id))
            .collect())
    }

    /// Fails only if no backend takes the file.
    async fn put(&self, name: Name, bytes: Bytes, position: &mut Position) -> Result<(), Error> {
        let (mut copies, mut failure, options) = (
            0,
            Error::from(NO_TARGET),
            PutOptions {
                mode: PutMode::Replace,
                checksum: None,
            },
        );
        for target in self.targets(bytes.len())? {
            if copies == self.config.copies {
                break;
            }
            match target
                .backend
                .put(
                    &name.key(&archive::folder(&target.prefix, self.identity.cluster)?)?,
                    Body::from_bytes(bytes.clone()),
                    options,
                )
                .await
            {
                Ok(_) if position.holders.contains(&target.id.0) => copies += 1,
                Ok(_) => {
                    // The log is of no use there without its snapshot.
                    position.is_short |= name.kind == Kind::Log;
                    position.holders.push(target.id.0);
                    copies += 1;
                }
                Err(error) => failure = error.into(),
            }
        }
        position.is_short |= copies < self.wanted()?;
        position.written_ms = now_ms();
        if copies == 0 { Err(failure) } else { Ok(()) }
    }

    /// If another leader has saved its position meanwhile, the next step goes on from that.
    async fn save(&self, position: &Position) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        let moved = MoveCursor {
            from: queries::job(&metadata.local(), JOB)?.cursor,
            to: position.encode_to_vec().into(),
        };
        metadata
            .execute(Command::ControlJob(ControlJob {
                job: JOB.to_owned(),
                change: JobChange::MoveCursor(moved),
            }))
            .await?;
        Ok(())
    }

    /// Deletes what no restore within the retention needs. What fails is left for the next snapshot.
    async fn prune(&self) {
        let (mut files, mut listed) = (BTreeMap::new(), Vec::new());
        for attached in self
            .backends
            .all()
            .into_iter()
            .filter(|attached| self.backends.is_usable(attached.id))
        {
            let Ok(folder) = archive::folder(&attached.prefix, self.identity.cluster) else {
                continue;
            };
            for listing in [Listing::Versions, Listing::Incomplete] {
                let found = archive::list(&*attached.backend, &folder, listing)
                    .await
                    .unwrap_or_default();
                files.extend(
                    found
                        .iter()
                        .filter(|_| listing == Listing::Versions)
                        .map(|(name, ..)| (*name, ())),
                );
                listed.push((Arc::clone(&attached), found));
            }
        }
        let limit = now_ms().saturating_sub(self.config.retention.as_millis() as u64);
        let Some(oldest) = archive::snapshots(&files).rfind(|snapshot| {
            snapshot.end <= limit && snapshot.incarnation <= self.identity.incarnation.counter.0
        }) else {
            return;
        };
        for (attached, found) in listed {
            let expired: Vec<_> = found
                .into_iter()
                .filter(|(name, ..)| !name.is_needed_from(&oldest))
                .map(|(.., target)| target)
                .collect();
            for batch in expired.chunks(MAX_DELETE_BATCH) {
                if let Err(error) = attached.backend.delete(batch).await {
                    tracing::warn!(error = chain(&error), "cannot delete expired backups");
                }
            }
        }
    }
}

const NO_TARGET: &str = "no backend is active, reachable and within its housekeeping.share";

fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

/// Whether a restore would miss it. A new incarnation fences all sessions and epochs anyway.
fn is_change(proposal: &Proposal) -> bool {
    use Command::{
        AddUsage, CloseEpoch, CloseSession, ExpireCompletions, OpenEpoch, ProveKey, RecordSweep, ReportUsage,
        Reserve, SealEpoch, SealSession, Settle, TrimReservation,
    };
    let Proposal::Numbered(numbered) = proposal else {
        return false;
    };
    !matches!(
        &numbered.command,
        AddUsage(_)
            | ReportUsage(_)
            | Settle(_)
            | CloseSession(_)
            | SealSession(_)
            | OpenEpoch(_)
            | CloseEpoch(_)
            | SealEpoch(_)
            | RecordSweep(_)
            | Reserve(_)
            | TrimReservation(_)
            | ExpireCompletions(_)
            | ProveKey(_)
            | Command::AdvanceEvents(_)
            | Command::AdvanceLockClock(_)
            | Command::ControlJob(ControlJob {
                change: JobChange::MoveCursor(_),
                ..
            })
    )
}
