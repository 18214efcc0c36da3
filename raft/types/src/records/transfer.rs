use crate::codec::{numbered, record};
use crate::ids::{BackendId, TransferId, VersionId};
use crate::names::BackendName;
use crate::time::MillisUtc;

record! {
    /// What an operator has asked to transfer between a bucket and a store of objects under their plain keys.
    pub struct TransferSpec {
        /// Whether objects go from the bucket to the store.
        1 => is_export: bool,
        /// The name of a backend or of a remote.
        2 => store: BackendName,
        /// Set if the store is a backend, which makes this an import.
        3 => backend: Option<BackendId>,
        /// The keys at the store that are covered.
        4 => prefix: String,
        /// Whether the keys in the bucket lack the prefix.
        5 => strips_prefix: bool,
        /// Whether an ETag at the store may look like the MD5 of the object without being it.
        6 => has_opaque_etags: bool,
        /// Whether every object is copied into blobs, even if replication does not need that.
        7 => copies_all: bool,
        /// Whether objects that have changed at the store are copied again. This and the later fields need level 6.
        8 => updates: bool,
        /// Whether deletions at the source are repeated at the target.
        9 => deletes: bool,
        /// The pause between runs, in milliseconds; 0 for a single run.
        10 => follow_ms: u64,
        /// Whether noncurrent versions and delete markers are copied too.
        11 => copies_versions: bool,
        /// The bucket at the remote, if it is not the configured one.
        12 => source_bucket: Option<String>,
        /// Whether the tags and locks of copied objects are read again, which takes a request for each.
        13 => refreshes_attributes: bool,
    }
}

impl TransferSpec {
    /// A single migration of a whole remote, with every option off.
    pub fn new(store: BackendName) -> Self {
        Self {
            is_export: false,
            store,
            backend: None,
            prefix: String::new(),
            strips_prefix: false,
            has_opaque_etags: false,
            copies_all: false,
            updates: false,
            deletes: false,
            follow_ms: 0,
            copies_versions: false,
            source_bucket: None,
            refreshes_attributes: false,
        }
    }

    /// Whether it uses an option of [`Feature::LiveTransfers`](crate::Feature::LiveTransfers).
    pub fn needs_level_6(&self) -> bool {
        self.is_repeated()
            || self.deletes
            || self.copies_versions
            || self.source_bucket.is_some()
            || self.refreshes_attributes
    }

    fn is_repeated(&self) -> bool {
        self.updates || self.follow_ms > 0
    }

    /// What the keys in the bucket start with, and what precedes them at the store.
    pub fn prefixes(&self) -> (&str, &str) {
        if self.strips_prefix {
            ("", &self.prefix)
        } else {
            (&self.prefix, "")
        }
    }

    /// The key at the store for a key in the bucket.
    pub fn store_key(&self, key: &str) -> String {
        [self.prefixes().1, key].concat()
    }
}

record! {
    /// An import, migration or export. It stays until its bucket is deleted.
    pub struct TransferRecord {
        /// What is transferred.
        1 => spec: TransferSpec,
        /// Raised by each change of the fields 1 to 5.
        2 => revision: u64,
        /// Whether originals are deleted once no version needs them.
        3 => is_committed: bool,
        /// Whether the versions that are still only at the store are removed from the bucket.
        4 => is_cancelled: bool,
        /// The current or last run.
        5 => progress: TransferProgress,
        /// The originals that are known at the store. Derived.
        6 => originals: Tally,
        /// The versions whose bytes are only at the store. Derived.
        7 => external: Tally,
    }
}

impl TransferRecord {
    /// Whether this run, or a later one, may still come to a key.
    pub fn may_import(&self, key: &str) -> bool {
        let is_unfinished = self.progress.phase != TransferPhase::Done || self.progress.skipped > 0;
        !self.spec.is_export
            && (is_unfinished || self.spec.is_repeated())
            && key.starts_with(self.spec.prefixes().0)
    }

    /// Whether the store may hold this key although the bucket has no row for it yet.
    pub fn may_hide(&self, key: &str) -> bool {
        self.progress.reads_through
            && key > self.progress.after.as_str()
            && key.starts_with(self.spec.prefixes().0)
    }
}

record! {
    /// A number of objects and their size.
    #[derive(Copy, Default)]
    pub struct Tally {
        /// Objects.
        1 => objects: u64,
        /// Bytes.
        2 => bytes: u64,
    }
}

impl Tally {
    /// Counts one more object.
    pub fn add(&mut self, bytes: u64) {
        (self.objects, self.bytes) = (self.objects + 1, self.bytes.saturating_add(bytes));
    }

    /// Counts one object fewer.
    pub fn remove(&mut self, bytes: u64) {
        (self.objects, self.bytes) = (self.objects.saturating_sub(1), self.bytes.saturating_sub(bytes));
    }
}

numbered! {
    /// What a run is doing.
    #[derive(Default)]
    pub enum TransferPhase {
        /// It has finished.
        #[default]
        0 => Done,
        /// It lists the store and adds its objects to the bucket.
        1 => Listing,
        /// It copies objects, and deletes originals.
        2 => Copying,
    }
}

record! {
    /// One run of a transfer.
    #[derive(Default)]
    pub struct TransferProgress {
        /// Its phase.
        1 => phase: TransferPhase,
        /// The phase is done up to this key of the bucket.
        2 => after: String,
        /// Whether requests for later keys consult the store.
        3 => reads_through: bool,
        /// When the phase began; once done, when the last phase did.
        4 => began: MillisUtc,
        /// When this was saved.
        5 => saved: MillisUtc,
        /// Objects that were listed at the store or, in an export, in the bucket.
        6 => listed: Tally,
        /// Objects that were copied.
        7 => copied: Tally,
        /// Objects that were left out because the bucket has, or has had, another object under their key.
        8 => superseded: u64,
        /// Objects that could not be transferred.
        9 => skipped: u64,
        /// Why the run is waiting; empty if it is not.
        10 => waits_for: String,
        /// The node that runs it.
        11 => node: String,
        /// When the last listing finished.
        12 => last_listed: MillisUtc,
        /// How many of `skipped` that listing has skipped.
        13 => skipped_in_listing: u64,
        /// Where the scan of the store resumes. This and the later fields need level 6.
        14 => cursor: String,
        /// Deletions that were repeated at the target.
        15 => deleted: u64,
        /// When the first phase of this run began.
        16 => run_began: MillisUtc,
        /// When the last run that skipped nothing began: the target has every earlier change.
        17 => current_as_of: MillisUtc,
    }
}

impl TransferProgress {
    /// Clears the fields that a node of feature level 5 cannot read.
    #[must_use]
    pub fn for_level_5(&self) -> Self {
        Self {
            cursor: String::new(),
            deleted: 0,
            run_began: MillisUtc(0),
            current_as_of: MillisUtc(0),
            ..self.clone()
        }
    }
}

record! {
    /// An object that a run could not transfer.
    pub struct SkippedRecord {
        /// Its key.
        1 => key: String,
        /// Why the transfer skipped it.
        2 => reason: String,
    }
}

record! {
    /// What stores hold under a key of a bucket. The row outlives the object, so a deleted key is never imported again.
    #[derive(Default)]
    pub struct OriginRecord {
        /// At most one per transfer.
        1 => originals: Vec<Original>,
    }
}

impl OriginRecord {
    /// The original at the store of a transfer.
    pub fn of(&self, transfer: TransferId) -> Option<&Original> {
        self.originals
            .iter()
            .find(|original| original.transfer == transfer)
    }
}

record! {
    /// An object at a store.
    pub struct Original {
        /// The transfer that found it.
        1 => transfer: TransferId,
        /// Changes whenever the object does: the store's ETag, or a file's size and time.
        2 => tag: String,
        /// Its length in bytes.
        3 => size: u64,
        /// Whether its content has been in the bucket. No other original is ever deleted.
        4 => is_adopted: bool,
        /// The version that was created for it, which may have been deleted or copied since.
        5 => version: Option<VersionId>,
        /// Its version id at the store, if versions are copied. This and the later fields are set by a take-over.
        6 => source_version: Option<String>,
        /// When it was written at the store.
        7 => modified: Option<MillisUtc>,
        /// Whether the store has deleted it. `version` is then a delete marker.
        8 => is_deleted: bool,
        /// Whether a lifecycle rule, and not a client, has deleted `version`. Not set in a committed import.
        9 => is_expired: bool,
    }
}
