//! Rebuilds: adopted data, report entries, and operations that are blocked until the rebuild is accepted.

use raft_types::commands::{Adopt, AdoptBackend, AdoptBucket, BeginRebuild, NewReplica, PutBucketKey};
use raft_types::named_key::base_of;
use raft_types::records::{
    BackendRecord, BackendState, BucketRecord, FindingKind, FindingRecord, Identity, IncarnationRecord,
    KeyRecord, KeyState, RebuildRecord, VersionEntry, Versioning,
};
use raft_types::{Command, Feature, Incarnation, Outcome, Rejection, Released, SessionId, limits};

use super::{Model, No, malformed};

/// Commands that wait until a rebuild is accepted.
const WAITING: &[&str] = &[
    "AbandonReplicas",
    "AbortUpload",
    "ChangeHistory",
    "ChangeNamedKey",
    "ChangeObject",
    "ChangeReplication",
    "ChangeTransfer",
    "ClearBucketKey",
    "CommitObject",
    "CommitCopy",
    "CommitPart",
    "CompleteUpload",
    "ConfigureBucket",
    "CopyReference",
    "CreateUpload",
    "DeleteBucket",
    "DeleteBypassingGovernance",
    "DeleteObjects",
    "DrainBackend",
    "EndQuarantine",
    "ExpireObjects",
    "ForgetRebuild",
    "RemoveReplica",
    "ReplaceBlobs",
    "RetireReplica",
    "SetBackendState",
    "SetClass",
    "SetVersioning",
];

impl Model {
    /// The last rebuild.
    pub fn rebuild(&self) -> Option<RebuildRecord> {
        self.rebuild.clone()
    }

    /// Its findings of a kind, with their numbers.
    pub fn findings(&self, kind: FindingKind) -> Vec<(u64, FindingRecord)> {
        let of_kind = self.findings.iter().filter(|((other, _), _)| *other == kind);
        of_kind
            .map(|((_, number), record)| (*number, record.clone()))
            .collect()
    }

    fn is_rebuild_pending(&self) -> bool {
        matches!(self.rebuild, Some(RebuildRecord { accepted: None, .. }))
    }

    pub(super) fn waits_for_rebuild(&self, command: &Command) -> bool {
        let is_waiting_rule =
            matches!(command, Command::PutDocument(_)) && self.has(Feature::RulesAwaitRebuild);
        self.is_rebuild_pending() && (is_waiting_rule || WAITING.contains(&command.name()))
    }

    /// Only a rebuild writes without a session.
    pub(super) fn adopts(&self) -> bool {
        self.moment.session == SessionId(0)
    }

    pub(super) fn check_adopted(&self, replica: &NewReplica) -> Result<(), No> {
        let mut earlier = self.lives.range(..self.incarnation_now());
        if !earlier.any(|(life, _)| *life == replica.incarnation) {
            return Err(Rejection::EpochNotOpen(replica.epoch).into());
        }
        match self.backends.get(&replica.backend).map(|backend| backend.state) {
            Some(BackendState::Active | BackendState::Draining) => Ok(()),
            _ => Err(Rejection::BackendClosed(replica.backend).into()),
        }
    }

    pub(super) fn accept_rebuild(&mut self) -> Result<Outcome, No> {
        let rebuild = self.rebuild.as_mut().ok_or(Rejection::NoSuchRow)?;
        rebuild.accepted = rebuild.accepted.or(Some(self.now));
        Ok(Outcome::Done)
    }

    pub(super) fn forget_rebuild(&mut self) -> Outcome {
        let all = std::mem::take(&mut self.findings).into_iter();
        self.findings = all.skip(limits::FINDINGS_FORGOTTEN).collect();
        let finished = self.findings.is_empty();
        self.rebuild.take_if(|_| finished);
        Outcome::Released(Released { finished, after: 0 })
    }

    pub(super) fn adopt(&mut self, step: &Adopt) -> Result<Outcome, No> {
        let outcome = match step {
            Adopt::Forget => self.forget_rebuild(),
            Adopt::Begin(command) => self.begin_rebuild(command)?,
            _ if !self.is_rebuild_pending() => return Err(Rejection::NoSuchRow.into()),
            Adopt::Life(life) if life.counter >= self.incarnation_now() => {
                return Err(Rejection::Changed.into());
            }
            Adopt::Life(life) => self.adopt_life(*life)?,
            Adopt::Backend(command) => self.adopt_backend(command)?,
            Adopt::Bucket(command) => self.adopt_bucket(command)?,
            Adopt::Key(command) => self.adopt_key(command)?,
            Adopt::Object(command) => {
                let mut outcome = self.commit_object(command)?;
                let entries = self.versions.get_mut(&(command.bucket, command.key.clone()));
                if let Some(VersionEntry::Object(object)) = entries.and_then(|entries| entries.last_mut())
                    && let Outcome::Committed(committed) = &mut outcome
                {
                    object.modified = self.now.min(command.order.time);
                    committed.modified = object.modified;
                }
                outcome
            }
            Adopt::Upload(command) => self.create_upload(command)?,
            Adopt::Part(command) => self.commit_part(command)?,
            Adopt::Replica(command) => self.add_replica(command)?,
            Adopt::Suspect(command) => self.mark_suspect(command)?,
            Adopt::Finding(new) => {
                let rebuild = self.rebuild.as_mut().ok_or(Rejection::NoSuchRow)?;
                self.findings
                    .insert((new.kind, rebuild.count(new.kind)), new.record.clone());
                let count = |kind: &FindingKind| rebuild.count(*kind) + u64::from(*kind == new.kind);
                rebuild.findings = FindingKind::ALL.iter().map(count).collect();
                Outcome::Done
            }
        };
        // No id that is in use is given out again.
        let replicas = self.blobs.values().flat_map(|blob| &blob.replicas);
        let given = &mut self.given;
        given.epoch = replicas
            .map(|replica| replica.address.epoch)
            .fold(given.epoch, Ord::max);
        given.bucket = self.buckets.keys().copied().fold(given.bucket, Ord::max);
        given.backend = self.backends.keys().copied().fold(given.backend, Ord::max);
        Ok(outcome)
    }

    fn begin_rebuild(&mut self, command: &BeginRebuild) -> Result<Outcome, No> {
        if !command.feature_level.has(Feature::Rebuild) {
            return malformed("the level knows no rebuild");
        }
        if self.rebuild.is_some() {
            return Err(Rejection::Changed.into());
        }
        self.rebuild = Some(RebuildRecord {
            began: self.now,
            backup_index: command.backup_index,
            accepted: None,
            findings: FindingKind::ALL.iter().map(|_| 0).collect(),
        });
        let identity = self.identity.get_or_insert(Identity {
            cluster: command.cluster,
            incarnation: command.incarnation,
            domain: command.domain,
            bound: self.now,
            feature_level: command.feature_level,
        });
        if identity.cluster != command.cluster {
            return Err(Rejection::AlreadyBound.into());
        }
        identity.feature_level = identity.feature_level.max(command.feature_level);
        let present = identity.incarnation;
        self.adopt_life(present)
    }

    fn adopt_life(&mut self, life: Incarnation) -> Result<Outcome, No> {
        let known = self.lives.entry(life.counter).or_insert(IncarnationRecord {
            tag: life.tag,
            index: self.moment.index,
            began: self.now,
            quarantine_ended: None,
        });
        if known.tag != life.tag {
            return Err(Rejection::Changed.into());
        }
        Ok(Outcome::Done)
    }

    fn adopt_backend(&mut self, command: &AdoptBackend) -> Result<Outcome, No> {
        let AdoptBackend { backend, attach } = command.clone();
        let bears_name = |row: &BackendRecord| row.name == attach.name && row.state != BackendState::Removed;
        if let Some((other, _)) = self
            .backends
            .iter()
            .find(|(id, row)| bears_name(row) && **id != backend)
        {
            return Err(Rejection::BackendExists(*other).into());
        }
        match self.backends.get(&backend) {
            Some(row) if bears_name(row) && row.nonce == attach.nonce => {}
            Some(_) => return Err(Rejection::BackendExists(backend).into()),
            None => {
                self.declare(&[])?;
                self.settings = None;
            }
        }
        let index = self.moment.index;
        let row = self.backends.entry(backend).or_insert(BackendRecord {
            name: attach.name,
            kind: attach.kind,
            spec: attach.spec,
            prefix: attach.prefix,
            nonce: attach.nonce,
            state: BackendState::Active,
            attached_index: index,
            attached: self.now,
            state_index: index,
            drain: None,
            cordoned: false,
        });
        if row.state == BackendState::Attaching {
            (row.state, row.state_index) = (BackendState::Active, index);
        }
        Ok(Outcome::Done)
    }

    fn adopt_bucket(&mut self, command: &AdoptBucket) -> Result<Outcome, No> {
        let AdoptBucket {
            bucket,
            name,
            owner,
            versioning,
        } = command.clone();
        let known = self.buckets.remove(&bucket);
        if let Some(other) = self.buckets.values().find(|other| other.name == name) {
            return Err(Rejection::BucketExists(other.owner.clone()).into());
        }
        let stays_enabled = self.declaration(bucket).versioning == Some(Versioning::Enabled);
        let record = match known {
            Some(known) if versioning == Versioning::Off || known.lock.is_some() || stays_enabled => {
                BucketRecord { name, owner, ..known }
            }
            Some(known) => BucketRecord {
                name,
                owner,
                versioning,
                ..known
            },
            None if bucket <= self.given.bucket => return Err(Rejection::NoSuchBucket.into()),
            None => BucketRecord {
                name,
                owner,
                versioning,
                created: self.now,
                key_version: None,
                deleted_key_version: None,
                transfers: 0,
                documents_revision: 0,
                lock: None,
            },
        };
        self.buckets.insert(bucket, record);
        self.follow_default_window(bucket);
        Ok(Outcome::Done)
    }

    fn adopt_key(&mut self, command: &PutBucketKey) -> Result<Outcome, No> {
        if command.wrapped.is_empty() {
            return malformed("no key");
        }
        let bucket = self
            .buckets
            .get_mut(&command.bucket)
            .ok_or(Rejection::NoSuchBucket)?;
        if base_of(command.version).is_none() {
            bucket.key_version = bucket.key_version.max(Some(command.version));
        }
        let record = KeyRecord {
            wrapped: command.wrapped.clone(),
            master: command.master.clone(),
            state: KeyState::Active,
            proved: Vec::new(),
            put_index: self.moment.index,
            put: self.now,
        };
        self.keys.insert((command.bucket, command.version), record);
        Ok(Outcome::Done)
    }
}
