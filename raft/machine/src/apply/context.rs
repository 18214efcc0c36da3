use raft_types::history::Point;
use raft_types::keys::{CountersKey, IncidentKey, RevisionKey, RowKey, Table};
use raft_types::limits::ROWS_SCANNED;
use raft_types::records::{CountersRecord, IncidentRecord, RevisionRecord};
use raft_types::{
    BlobId, Feature, IncarnationCounter, MillisUtc, Record, Rejection, RowId, SessionId, VersionId, limits,
};

use super::changes::Changes;
use super::counters::Deltas;
use super::references::References;
use super::stop::{Broken, Stop};
use crate::effect::Effect;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::transaction::Transaction;
use crate::{queries, rows};

/// Versions that one command may assign: the low bits of a version's position.
const VERSIONS_PER_COMMAND: u32 = 256;

/// What a command works with: the tables, its place in history, and what it gathers until its end.
pub(super) struct Context<'c, 't, T> {
    pub(super) tx: &'c mut Transaction<'t, T>,
    /// The session that sends the command.
    pub(super) session: SessionId,
    /// Term of the entry.
    pub(super) term: u64,
    /// Index of the entry.
    pub(super) index: u64,
    /// The incarnation of the cluster.
    pub(super) incarnation: IncarnationCounter,
    /// The replicated time.
    pub(super) now: MillisUtc,
    /// The date of the garbage and the releases that this command queues.
    pub(super) unreferenced_since: MillisUtc,
    /// Changes of derived counters.
    pub(super) deltas: Deltas,
    /// Changes of reference counts.
    pub(super) references: References,
    /// Whether the new version is a copy with blobs of its own.
    pub(super) copies_bytes: bool,
    pub(super) changes: Changes,
    /// Whether the changes come from the other cluster of a replicated bucket.
    pub(super) is_replicated: bool,
    /// Whether that bucket is covered by the site pair.
    pub(super) is_from_site: bool,
    pub(super) effects: Vec<Effect>,
    /// Blobs that need no whole replica, because the same recovery step adds their shards.
    pub(super) sharded: Vec<BlobId>,
    /// What was found so far.
    incidents: Vec<(RowId, Broken)>,
    position: u32,
    row_ordinal: u32,
    version_ordinal: u32,
    scanned: usize,
}

/// Where and when a command is applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) position: u32,
    pub(super) incarnation: IncarnationCounter,
    pub(super) now: MillisUtc,
}

impl<'c, 't, T: ReadTables> Context<'c, 't, T> {
    pub(super) fn new(tx: &'c mut Transaction<'t, T>, session: SessionId, at: &Moment) -> Self {
        Context {
            tx,
            session,
            term: at.term,
            index: at.index,
            incarnation: at.incarnation,
            now: at.now,
            unreferenced_since: at.now,
            deltas: Deltas::default(),
            references: References::default(),
            copies_bytes: false,
            changes: Changes::default(),
            is_replicated: false,
            is_from_site: false,
            effects: Vec::new(),
            sharded: Vec::new(),
            incidents: Vec::new(),
            position: at.position,
            row_ordinal: 0,
            version_ordinal: 0,
            scanned: 0,
        }
    }

    /// Whether this command's blobs were found by a rebuild. Only a rebuild names blobs without a session.
    pub(super) fn adopts(&self) -> bool {
        self.session == SessionId(0)
    }

    pub(super) fn get<K: RowKey>(&self, key: &K) -> Result<Option<K::Record>, Fault> {
        rows::get(&*self.tx, key)
    }

    pub(super) fn put<K: RowKey>(&mut self, key: &K, record: &K::Record) {
        self.tx.put(key.to_bytes(), record.encode());
    }

    pub(super) fn delete<K: RowKey>(&mut self, key: &K) {
        self.tx.delete(key.to_bytes());
    }

    /// Notes that what is cached from a small table is stale.
    pub(super) fn changed(&mut self, table: Table) {
        self.put(&RevisionKey { table }, &RevisionRecord { index: self.index });
        self.effects.push(Effect::Changed(table));
    }

    /// Notes an effect once.
    pub(super) fn effect(&mut self, effect: Effect) {
        if !self.effects.contains(&effect) {
            self.effects.push(effect);
        }
    }

    /// Counts rows that were read by scanning.
    pub(super) fn scanned(&mut self, rows: usize) -> Result<(), Stop> {
        self.scanned += rows;
        if self.scanned > ROWS_SCANNED {
            Err(Rejection::TooLarge.into())
        } else {
            Ok(())
        }
    }

    /// The time and the position of this command: the first version that it can assign.
    pub(super) fn point(&self) -> Result<Point, Fault> {
        let position = self
            .position
            .checked_mul(VERSIONS_PER_COMMAND)
            .ok_or(Fault::Exhausted("version"))?;
        let position = VersionId {
            incarnation: self.incarnation,
            index: self.index,
            position,
        };
        Ok(Point {
            position,
            time: self.now,
        })
    }

    /// The next version: above all versions assigned before.
    pub(super) fn next_version(&mut self) -> Result<VersionId, Stop> {
        if self.version_ordinal == VERSIONS_PER_COMMAND {
            return Err(Fault::Exhausted("version").into());
        }
        let mut version = self.point()?.position;
        version.position += self.version_ordinal;
        self.version_ordinal += 1;
        Ok(version)
    }

    /// The id of the next row that stands beside the command's own subject.
    pub(super) fn next_row(&mut self) -> RowId {
        let row = RowId {
            index: self.index,
            position: self.position,
            ordinal: self.row_ordinal,
        };
        self.row_ordinal += 1;
        row
    }

    /// Refuses a command that the feature level has not switched on.
    pub(super) fn require(&self, feature: Feature) -> Result<(), Stop> {
        if crate::queries::has_feature(&*self.tx, feature)? {
            return Ok(());
        }
        Err(Stop::malformed(format!(
            "the command needs feature level {}",
            feature.since()
        )))
    }

    pub(super) fn counters(&self) -> Result<CountersRecord, Fault> {
        queries::counters(&*self.tx)
    }

    /// Writes an incident row, or only counts it where too many stand already. What a command finds twice is
    /// one incident.
    pub(super) fn incident(&mut self, broken: Broken) -> Result<RowId, Fault> {
        if let Some((row, _)) = self.incidents.iter().find(|(_, known)| *known == broken) {
            return Ok(*row);
        }
        let row = self.next_row();
        self.incidents.push((row, broken.clone()));
        let mut counters = self.counters()?;
        if counters.incidents < limits::INCIDENTS {
            counters.incidents += 1;
            let record = IncidentRecord {
                kind: broken.kind,
                detail: broken.detail,
                at: self.now,
            };
            self.put(&IncidentKey { row }, &record);
        } else {
            counters.suppressed_incidents = counters.suppressed_incidents.saturating_add(1);
        }
        self.put(&CountersKey, &counters);
        self.effect(Effect::Incident);
        Ok(row)
    }

    /// Forgets what a command gathered that was taken back.
    pub(super) fn forget(&mut self) {
        self.unreferenced_since = self.now;
        self.deltas = Deltas::default();
        self.references = References::default();
        self.changes = Changes::default();
        self.effects.clear();
        self.incidents.clear();
    }

    /// Writes the counters that changed beside a command that was taken back.
    pub(super) fn settle_counters(&mut self) -> Result<(), Fault> {
        match super::counters::settle(self) {
            Err(Stop::Fault(fault)) => Err(fault),
            Err(Stop::Incident(broken)) => self.incident(broken).map(|_| ()),
            Err(Stop::Reject(_)) | Ok(()) => Ok(()),
        }
    }

    /// Writes what was gathered: reference counts first, since contents that die change counters.
    pub(super) fn finish(&mut self) -> Result<(), Stop> {
        super::references::settle(self)?;
        super::counters::settle(self)
    }
}
