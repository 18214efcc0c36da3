//! A naive reference model of the state machine.
//!
//! It takes the same commands as [`apply_command`](crate::apply_command), at the same log positions, and returns the expected
//! outcomes and query results. Tests compare the two after every command. Tests of other crates get random logs from
//! [`histories`].
//!
//! The model is written independently of `apply`. It shares the types of `raft-types` and the query and result types,
//! but no logic. It has no rows, indexes, pointers or counters: the versions of a key are one list, references to a
//! blob are found by a full scan, bucket totals are computed on demand, and a rejected command is rolled back by
//! restoring a clone of the state. It is slow but easy to read. This file has the logic common to all commands; each
//! command family has its own file, which also answers the related queries.
//!
//! Deliberately not modelled: effects, which are only hints; the texts of malformed-command rejections and incidents;
//! the size limits of the event queue and of the master key history; and the row limit per command (a reclaim step
//! runs up to its own limit, history expires in one step, and all keys of a bucket are destroyed with it).
//! If several rejections apply, the first in check order is returned.
//!
//! `PutDocument` is modelled only as far as which buckets have a website or notification rules. Change feeds and
//! website host names are not modelled. Of bucket replication, the model omits rules, the send queue of buckets outside
//! a site pair and its hold on expiry, reports, unpairing, deleting a standby, and versions that predate the pairing.
//! Its replicated bucket has no history or transfers.
//!
//! A command that only stores or adds to a row needs no model. The generator does not send it, and it is tested in
//! `apply/tests`. It must still be listed in `Model::perform`, or clippy fails.

mod backend;
mod backup;
mod blob;
mod bucket;
mod class;
mod clock;
mod cluster;
mod configuration;
mod death;
mod declaration;
mod dispatch;
mod document;
mod drain;
mod edit;
mod event;
mod expiry;
mod generator;
mod history;
mod job;
mod key;
mod life;
mod listing;
mod lock;
mod member;
mod mirror;
mod named_key;
mod naming;
mod object;
mod original;
mod pair;
mod person;
mod queue;
mod rebuild;
mod replica;
mod replication;
mod reservation;
mod rewrite;
mod role;
mod rotation;
mod secrets;
mod session;
mod shard;
mod site_window;
mod take_over;
mod transfer;
mod undelete;
mod upload;
mod write;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use raft_types::commands::Settle;
use raft_types::keys::Table;
use raft_types::named_key::{KeyName, NamedKeyRecord};
use raft_types::records::{
    BackendRecord, BackupsRecord, BucketDocumentKind, BucketRecord, ClassSet, CompletionRecord, Content,
    CountersRecord, DeathCause, DocumentKind, EpochRecord, EventsRecord, FindingKind, FindingRecord,
    Identity, IncarnationRecord, IncidentKind, JobRecord, KeyRecord, KeyringRecord, MasterKeyRecord,
    NodeRecord, Original, PartRecord, PersonRecord, RebuildRecord, ReleaseRecord, ReservationRecord,
    SettingsRecord, SkippedRecord, TokenRecord, TransferRecord, UploadRecord, VersionEntry,
};
use raft_types::secrets::{Replacement, SettingsFile};
use raft_types::{
    AttemptAddress, BackendId, BlobAttempt, BlobId, BucketId, Envelope, EpochId, Feature, IncarnationCounter,
    KeyVersion, MillisUtc, NodeId, Numbered, ObjectKey, Outcome, PartNumber, PrincipalName, Proposal,
    Refusal, Rejection, RowId, SessionId, TokenId, TransferId, UploadId, VersionId, limits,
};

use crate::apply::EntryContext;
use blob::Blob;
use history::BucketHistory;
use replication::{Arrival, Site};
use session::Session;
use upload::Manifest;

pub use generator::{RandomHistory, histories};

/// The state, as plain collections.
#[derive(Clone, Debug)]
pub struct Model {
    now: MillisUtc,
    identity: Option<Identity>,
    lives: BTreeMap<IncarnationCounter, IncarnationRecord>,
    /// The ids given out last, and incidents that were only counted.
    given: CountersRecord,
    /// When each small table last changed.
    revisions: BTreeMap<Table, u64>,
    nodes: BTreeMap<NodeId, NodeRecord>,
    tokens: BTreeMap<TokenId, TokenRecord>,
    settings: Option<SettingsRecord>,
    settings_file: Option<SettingsFile>,
    replacement: Option<Replacement>,
    revoked: BTreeMap<String, MillisUtc>,
    backups: BackupsRecord,
    rebuild: Option<RebuildRecord>,
    findings: BTreeMap<(FindingKind, u64), FindingRecord>,
    sessions: BTreeMap<SessionId, Session>,
    epochs: BTreeMap<EpochId, EpochRecord>,
    reservations: BTreeMap<(BackendId, EpochId), ReservationRecord>,
    backends: BTreeMap<BackendId, BackendRecord>,
    buckets: BTreeMap<BucketId, BucketRecord>,
    keys: BTreeMap<(BucketId, KeyVersion), KeyRecord>,
    keyring: Option<KeyringRecord>,
    master_keys: Vec<MasterKeyRecord>,
    named_keys: BTreeMap<KeyName, NamedKeyRecord>,
    documents: BTreeMap<(BucketId, BucketDocumentKind), String>,
    /// The kinds that `PutDocument` has stored.
    rules: BTreeMap<BucketId, BTreeSet<DocumentKind>>,
    lock_clock: Option<MillisUtc>,
    /// Without their tallies, which [`Model::transfer`] computes.
    transfers: BTreeMap<(BucketId, TransferId), TransferRecord>,
    skipped: BTreeMap<(BucketId, TransferId, u64), SkippedRecord>,
    /// Keys that no import may add, with the originals that are known under each.
    origins: BTreeMap<(BucketId, ObjectKey), Vec<Original>>,
    /// All events ever recorded, one item per command.
    events: Vec<EventsRecord>,
    /// How many items of `events` each endpoint no longer needs.
    cursors: BTreeMap<String, u64>,
    /// The items of `events` that were dropped while an endpoint needed them.
    dropped_events: Vec<u64>,
    /// All versions and delete markers of a key, the oldest first.
    versions: BTreeMap<(BucketId, ObjectKey), Vec<VersionEntry>>,
    /// Bucket 0 has the default window.
    histories: BTreeMap<BucketId, BucketHistory>,
    sites: BTreeMap<BucketId, Site>,
    pair: Option<raft_types::pair::PairRecord>,
    mirrored: BTreeMap<String, raft_types::pair::catalog::MirroredRecord>,
    /// The origin of each version whose removal is queued.
    unsent: BTreeMap<VersionId, raft_types::replication::Origin>,
    uploads: BTreeMap<(BucketId, ObjectKey, UploadId), UploadRecord>,
    parts: BTreeMap<UploadId, BTreeMap<PartNumber, PartRecord>>,
    manifests: BTreeMap<UploadId, Manifest>,
    /// The last relabelled part of each manifest whose classes have changed.
    relabels: BTreeMap<UploadId, u32>,
    completions: BTreeMap<UploadId, CompletionRecord>,
    blobs: BTreeMap<BlobId, Blob>,
    releases: BTreeMap<RowId, ReleaseRecord>,
    incidents: BTreeMap<RowId, Incident>,
    jobs: BTreeMap<String, JobRecord>,
    people: BTreeMap<PrincipalName, PersonRecord>,
    /// What a part has at least, unless it is the last.
    min_part_size: u64,
    moment: Moment,
}

/// A broken invariant that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The invariant that was broken.
    pub kind: IncidentKind,
    /// When the violation was found.
    pub at: MillisUtc,
}

/// The command that is applied, and what it has done so far.
#[derive(Clone, Debug, Default)]
struct Moment {
    /// Cluster time before the command.
    previous_time: MillisUtc,
    session: SessionId,
    term: u64,
    index: u64,
    position: u32,
    /// How many versions and rows it has made.
    versions: u32,
    rows: u32,
    /// Contents that versions and parts have let go, and those that versions took anew.
    lost: Vec<(Content, ClassSet)>,
    taken: Vec<Content>,
    /// The date of its garbage and releases, if that is not the present.
    backdated: Option<MillisUtc>,
    /// Set if the version that it writes is replicated.
    arrival: Option<Arrival>,
    /// Live attempts that it would have deleted, and the incident of each.
    live: Vec<(BlobId, AttemptAddress, RowId)>,
}

/// Why a command does not happen.
#[derive(Debug)]
enum No {
    Because(Rejection),
    /// It would delete an attempt that a blob holds as present or suspect.
    Live(BlobAttempt),
}

impl From<Rejection> for No {
    fn from(rejection: Rejection) -> Self {
        No::Because(rejection)
    }
}

fn malformed<T>(reason: &str) -> Result<T, No> {
    Err(Rejection::malformed(reason).into())
}

impl Default for Model {
    fn default() -> Self {
        Self::new()
    }
}

impl Model {
    /// Before the first entry.
    pub fn new() -> Self {
        Model {
            now: MillisUtc::default(),
            identity: None,
            lives: BTreeMap::new(),
            given: CountersRecord::default(),
            revisions: BTreeMap::new(),
            nodes: BTreeMap::new(),
            tokens: BTreeMap::new(),
            settings: None,
            settings_file: None,
            replacement: None,
            revoked: BTreeMap::new(),
            backups: BackupsRecord::default(),
            rebuild: None,
            findings: BTreeMap::new(),
            sessions: BTreeMap::new(),
            epochs: BTreeMap::new(),
            reservations: BTreeMap::new(),
            backends: BTreeMap::new(),
            buckets: BTreeMap::new(),
            keys: BTreeMap::new(),
            keyring: None,
            master_keys: Vec::new(),
            named_keys: BTreeMap::new(),
            documents: BTreeMap::new(),
            rules: BTreeMap::new(),
            lock_clock: None,
            transfers: BTreeMap::new(),
            skipped: BTreeMap::new(),
            origins: BTreeMap::new(),
            events: Vec::new(),
            cursors: BTreeMap::new(),
            dropped_events: Vec::new(),
            versions: BTreeMap::new(),
            histories: BTreeMap::new(),
            sites: BTreeMap::new(),
            pair: None,
            mirrored: BTreeMap::new(),
            unsent: BTreeMap::new(),
            uploads: BTreeMap::new(),
            parts: BTreeMap::new(),
            manifests: BTreeMap::new(),
            relabels: BTreeMap::new(),
            completions: BTreeMap::new(),
            blobs: BTreeMap::new(),
            releases: BTreeMap::new(),
            incidents: BTreeMap::new(),
            jobs: BTreeMap::new(),
            people: BTreeMap::new(),
            min_part_size: limits::MIN_PART_SIZE,
            moment: Moment::default(),
        }
    }

    /// With another least length of parts, so that tests with bytes can be small.
    #[must_use]
    pub fn with_min_part_size(mut self, bytes: u64) -> Self {
        self.min_part_size = bytes;
        self
    }

    /// Applies a command and says what became of it.
    pub fn execute(&mut self, at: &EntryContext, envelope: &Envelope) -> Outcome {
        match &envelope.proposal {
            Proposal::BindCluster(command) => {
                self.begin(at, SessionId(0));
                self.attempt(|model| model.bind(command))
                    .unwrap_or_else(Outcome::Rejected)
            }
            Proposal::OpenSession(command) => {
                self.begin(at, SessionId(0));
                self.attempt(|model| model.open_session(command))
                    .unwrap_or_else(Outcome::Rejected)
            }
            Proposal::BeginLife(command) => {
                self.begin(at, SessionId(0));
                self.attempt(|model| model.begin_life(command))
                    .unwrap_or_else(Outcome::Rejected)
            }
            Proposal::Adopt(step) => {
                self.begin(at, SessionId(0));
                self.attempt(|model| model.adopt(step))
                    .unwrap_or_else(Outcome::Rejected)
            }
            Proposal::Member(change) => {
                self.begin(at, SessionId(0));
                self.attempt(|model| model.change_member(change))
                    .unwrap_or_else(Outcome::Rejected)
            }
            Proposal::Numbered(numbered) => self.numbered(at, numbered),
        }
    }

    fn begin(&mut self, at: &EntryContext, session: SessionId) {
        let previous_time = self.now;
        self.now = self.now.max(at.now);
        self.moment = Moment {
            previous_time,
            session,
            term: at.term,
            index: at.index,
            position: at.position,
            ..Moment::default()
        };
    }

    /// A number that cannot be looked at, and one whose outcome is known, change nothing.
    fn numbered(&mut self, at: &EntryContext, numbered: &Numbered) -> Outcome {
        let Numbered {
            session: id,
            seq,
            settled_below,
            command,
            ..
        } = numbered;
        let Some(session) = self.sessions.get(id) else {
            return Outcome::Refused(Refusal::UnknownSession);
        };
        let floor = session.record.floor.max(*settled_below);
        if session.record.seal.is_some() {
            return Outcome::Refused(Refusal::SessionSealed);
        }
        if *seq < floor {
            return Outcome::Refused(Refusal::Settled);
        }
        if *seq > floor.saturating_add(limits::SEQ_WINDOW) {
            return Outcome::Refused(Refusal::BeyondWindow);
        }
        if let Some(known) = session.outcomes.get(seq) {
            return known.clone();
        }
        self.begin(at, *id);
        let outcome = self
            .attempt(|model| {
                model.admit_local(command)?;
                model.perform(*seq, floor, command)
            })
            .unwrap_or_else(|rejection| {
                // The attempts of what does not happen are to be deleted.
                for attempt in command.attempts().iter().take(limits::ATTEMPTS) {
                    self.give_up_or_report(attempt, DeathCause::Rejected);
                }
                Outcome::Rejected(rejection)
            });
        if let Some(session) = self.sessions.get_mut(id) {
            session.outcomes.insert(*seq, outcome.clone());
            session.settle_below(floor);
        }
        outcome
    }

    /// Does something wholly, or not at all.
    fn attempt(&mut self, body: impl FnOnce(&mut Self) -> Result<Outcome, No>) -> Result<Outcome, Rejection> {
        let before = self.clone();
        let result = body(self).and_then(|mut outcome| {
            self.admit_new_locks(&before)?;
            self.track_local_versions(false)?;
            self.name_versions(&before, &mut outcome);
            Ok(outcome)
        });
        let no = match result {
            Ok(outcome) => {
                self.bury_lost();
                self.queue_relabels(&before);
                self.forget_sessions();
                self.note_changes(&before);
                return Ok(outcome);
            }
            Err(no) => no,
        };
        *self = before;
        Err(match no {
            No::Because(rejection) => rejection,
            No::Live(attempt) => Rejection::Incident(self.report_live(&attempt)),
        })
    }

    /// The revision of a small table is the entry that changed it last.
    fn note_changes(&mut self, before: &Model) {
        let changed = [
            (Table::Buckets, self.buckets != before.buckets),
            (Table::Backends, self.backends != before.backends),
            (Table::Keys, self.keys != before.keys),
            (Table::Nodes, self.nodes != before.nodes),
            (Table::Settings, self.settings != before.settings),
        ];
        for (table, _) in changed.into_iter().filter(|(_, changed)| *changed) {
            self.touch(table);
        }
    }

    /// Raises the revision of a table. Some commands do so even if they leave it as it was.
    fn touch(&mut self, table: Table) {
        self.revisions.insert(table, self.moment.index);
    }

    fn require(&self, feature: Feature) -> Result<(), No> {
        if !self.has(feature) {
            return malformed("the feature level is too low");
        }
        Ok(())
    }

    /// Versions of one command differ in their low eight bits.
    fn next_version(&mut self) -> VersionId {
        let Moment {
            index,
            position,
            versions,
            ..
        } = self.moment;
        self.moment.versions += 1;
        VersionId {
            incarnation: self.incarnation_now(),
            index,
            position: position * 256 + versions,
        }
    }

    fn next_row(&mut self) -> RowId {
        let Moment {
            index,
            position,
            rows: ordinal,
            ..
        } = self.moment;
        self.moment.rows += 1;
        RowId {
            index,
            position,
            ordinal,
        }
    }

    /// One incident for each live attempt that a command would have deleted.
    fn report_live(&mut self, attempt: &BlobAttempt) -> RowId {
        let BlobAttempt { blob, address, .. } = *attempt;
        let known = self
            .moment
            .live
            .iter()
            .find(|(other, at, _)| (*other, *at) == (blob, address));
        if let Some((.., row)) = known {
            return *row;
        }
        let row = self.next_row();
        self.moment.live.push((blob, address, row));
        if self.incidents.len() < limits::INCIDENTS as usize {
            let incident = Incident {
                kind: IncidentKind::LiveAttemptGivenUp,
                at: self.now,
            };
            self.incidents.insert(row, incident);
        } else {
            self.given.suppressed_incidents += 1;
        }
        row
    }

    /// The outcome of another number of the session. One that has none gets the outcome that it never
    /// happens.
    fn settle(&mut self, own: u64, floor: u64, command: &Settle) -> Result<Outcome, No> {
        let seq = command.seq;
        if seq == own || !(floor..=floor.saturating_add(limits::SEQ_WINDOW)).contains(&seq) {
            return malformed("this number cannot be settled by that one");
        }
        let id = self.moment.session;
        if let Some(known) = self.stored_outcome(id, seq) {
            return Ok(known);
        }
        if command.attempts.len() > limits::ATTEMPTS {
            return malformed("too many attempts");
        }
        for attempt in &command.attempts {
            self.give_up_or_report(attempt, DeathCause::Cancelled);
        }
        if let Some(session) = self.sessions.get_mut(&id) {
            session.outcomes.insert(seq, Outcome::Cancelled);
        }
        Ok(Outcome::Cancelled)
    }
}
