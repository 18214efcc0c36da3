//! Selects the encryption key for a body and creates a bucket's first key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node_crypto::keys::{ContentsError as InvalidContents, Keyring, KeyringContents, MasterEntry, MasterKey};
use node_crypto::{DomainId, Encryption, EncryptionDisabled, KeyId, KeyRef, MasterVersion, NoEntropy};
use raft::{ExecuteError, StatePosition};
use raft_machine::queries;
use raft_trace::timings::{Cause, wait_for};
use raft_types::commands::{ActivateKey, ProveKey, PutBucketKey};
use raft_types::keys::Table;
use raft_types::named_key::SECRETS;
use raft_types::records::{BlobContent, BucketRecord, Identity, KeyState};
use raft_types::secrets::Credential;
use raft_types::{BucketId, Command, KeyVersion, Outcome, Rejection, SessionId};

use super::contents::{self, ContentsError};
use super::holders::Holders;
use super::keep::Cleanup;
use super::key_set::KeySet;
use super::keyring_object::KeyringObjectError;
use super::masters::{MasterKeys, MasterSources};
use super::stored::WrappedBucketKey;
use crate::metadata::Metadata;
use crate::replicas::{Backends, KeySource, KeyTable};

/// How long a new key waits for the other nodes to prove it. Much longer than the leader needs to detect an unreachable
/// node.
const PROOF_LIMIT: Duration = Duration::from_secs(10);
/// Poll interval while waiting for the proofs.
const PROOF_PAUSE: Duration = Duration::from_millis(20);

/// Records that a session has proved all keys of a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Proved {
    revision: u64,
    session: SessionId,
}

/// Why a key cannot be created or used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The keys in the metadata cannot be decoded.
    #[error(transparent)]
    Contents(#[from] ContentsError),
    /// The keys in the metadata are inconsistent.
    #[error(transparent)]
    Invalid(#[from] InvalidContents),
    /// A metadata command failed.
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    /// A command returned an unexpected outcome.
    #[error("unexpected outcome of {command}: {outcome:?}")]
    Refused {
        /// The command.
        command: &'static str,
        /// The outcome.
        outcome: Outcome,
    },
    /// The keyring object was not written.
    #[error("the keyring could not be written and verified on any backend")]
    Keyring(#[source] Option<KeyringObjectError>),
    /// The configured master key is not the one that wraps the keys of this cluster.
    #[error(
        "the configured master key does not match version {} ({}), which wraps this cluster's keys; configure that key, \
         or keep it in encryption.previous_keys or encryption.vault until a rotation is complete", .0.0, .1
    )]
    WrongMaster(MasterVersion, String),
    /// The key service failed.
    #[error("{0}")]
    Service(String),
    /// Nodes of an earlier release could not follow.
    #[error("key rotation and Vault need feature level 5; see `holdfast admin cluster upgrade`")]
    LevelTooLow,
    /// The keyring is at its limit for rotations.
    #[error(
        "the cluster has {0} bucket key versions, the limit for rotation and named keys; delete buckets that are no longer needed"
    )]
    TooManyKeys(u64),
    /// A key cannot be unwrapped.
    #[error(transparent)]
    Unwrap(#[from] node_crypto::keys::Error),
    /// The bucket's blobs are encrypted, and this node has no master key.
    #[error("bucket {0} is encrypted, but no master key is configured on this node")]
    NoMaster(BucketId),
    /// The bucket was deleted concurrently.
    #[error("bucket {0} no longer exists")]
    NoSuchBucket(BucketId),
    /// The key creation task stopped because the process is shutting down.
    #[error("failed to create a bucket key: the key creation task has stopped")]
    Ended,
    /// Generating random bytes failed.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
}

/// A master key of this node.
#[derive(Clone)]
pub struct Master {
    /// The key.
    pub key: MasterKey,
    /// The key provider's name, for display.
    pub provider: String,
    /// The data that the provider needs to load the key again.
    pub sealed: Vec<u8>,
}

impl Master {
    /// Creates the keyring entry for this key as a version.
    pub(super) fn as_version(&self, domain: DomainId, version: u32) -> Result<MasterEntry, NoEntropy> {
        Ok(MasterEntry {
            version: MasterVersion(version),
            check: self.key.new_check(domain, MasterVersion(version))?,
            provider: self.provider.clone(),
            sealed: self.sealed.clone(),
        })
    }
}

/// The configured encryption mode.
pub enum Sealing {
    /// Encrypted with bucket keys wrapped by this master key.
    Enabled(Master),
    /// Unencrypted by the operator's choice, for buckets without a key. A bucket that has a key stays encrypted:
    /// existing data is read with the master key and new data is sealed.
    Disabled {
        /// The operator's explicit opt-out.
        disabled: EncryptionDisabled,
        /// Required for buckets that already have a key.
        master: Option<Master>,
    },
}

/// The bucket keys of this node.
pub struct BucketKeys {
    pub(super) metadata: Metadata,
    pub(super) backends: Arc<Backends>,
    /// Set if buckets without a key stay unencrypted.
    disabled: Option<EncryptionDisabled>,
    pub masters: MasterKeys,
    set: ArcSwap<KeySet>,
    /// The position that `set` reflects. Locked during a reload, so that an older set never replaces a newer one.
    loaded: parking_lot::Mutex<Option<StatePosition>>,
    /// Locked from reading a node's configuration until its master keys are in use, so that those of an older
    /// configuration never replace those of a reload.
    pub configuring: parking_lot::Mutex<()>,
    pub(super) making: tokio::sync::Mutex<()>,
    pub(super) holders: Holders,
    /// The number of ended quarantines whose keyrings this process has cleaned up. The metadata does not record whether
    /// another process has done so.
    pub(super) cleared_quarantines: AtomicUsize,
    /// The backends that may keep old keyrings because their deletions have waited.
    pub(super) uncleared: parking_lot::Mutex<std::collections::BTreeSet<raft_types::BackendId>>,
    /// Set once the recorded keyring is known to belong to this incarnation.
    pub(super) owns_keyring: AtomicBool,
    /// Whether the key files showed a shut-out when this node started.
    pub was_shut_out: AtomicBool,
    /// When this process last wrote and verified a full keyring.
    pub(super) last_full_write: parking_lot::Mutex<Option<Instant>>,
}

impl KeySource for BucketKeys {
    fn keys_for(&self, content: &BlobContent) -> Arc<KeyTable> {
        self.for_reading(content)
    }
}

impl BucketKeys {
    /// Loads and unwraps the keys from the metadata.
    ///
    /// # Errors
    /// The keys cannot be decoded, or the master key does not match.
    pub fn open(
        metadata: Metadata,
        backends: Arc<Backends>,
        identity: Identity,
        sealing: Sealing,
    ) -> Result<Self, KeysError> {
        let (disabled, primary) = match sealing {
            Sealing::Enabled(master) => (None, Some(master)),
            Sealing::Disabled { disabled, master } => (Some(disabled), master),
        };
        let sources = MasterSources {
            primary,
            ..MasterSources::default()
        };
        Self::with_masters(MasterKeys::new(metadata, identity, sources), backends, disabled)
    }

    /// Like [`open`](Self::open), with any number of master keys.
    pub fn with_masters(
        masters: MasterKeys,
        backends: Arc<Backends>,
        disabled: Option<EncryptionDisabled>,
    ) -> Result<Self, KeysError> {
        let view = masters.metadata.local();
        let set = KeySet::load(&view, &masters)?;
        // A node without any key may run, unready.
        if set.locked() > 0 && masters.primary().is_some() {
            masters.check(&masters.sources.load())?;
        }
        Ok(Self {
            metadata: masters.metadata.clone(),
            backends,
            disabled,
            masters,
            set: ArcSwap::from_pointee(set),
            loaded: parking_lot::Mutex::new(Some(view.position())),
            configuring: parking_lot::Mutex::new(()),
            making: tokio::sync::Mutex::new(()),
            holders: Holders::default(),
            cleared_quarantines: AtomicUsize::new(0),
            uncleared: parking_lot::Mutex::default(),
            owns_keyring: AtomicBool::new(false),
            was_shut_out: AtomicBool::new(false),
            last_full_write: parking_lot::Mutex::new(None),
        })
    }

    /// Whether writes to the bucket are encrypted.
    pub(crate) fn encrypts(&self, record: &BucketRecord) -> bool {
        record.key_version.is_some() || self.encrypts_all()
    }

    /// Whether this node runs with `encryption.enabled`.
    pub fn encrypts_all(&self) -> bool {
        self.disabled.is_none()
    }

    /// The number of bucket keys that this node could not unwrap at the last load. It can neither read nor write the
    /// data that they protect.
    pub fn locked(&self) -> usize {
        self.set.load().locked()
    }

    /// The most recently loaded keys.
    pub fn current(&self) -> Arc<KeySet> {
        self.set.load_full()
    }

    /// Returns the keys for reading a blob. Reloads them if they lack the bucket key that wraps the blob's data key,
    /// because another node may have just created it.
    pub(crate) fn for_reading(&self, content: &BlobContent) -> Arc<KeyTable> {
        Arc::clone(self.set_for_reading(content).of(content.bucket))
    }

    /// Like [`for_reading`](Self::for_reading), with the keys of all buckets.
    pub(crate) fn set_for_reading(&self, content: &BlobContent) -> Arc<KeySet> {
        let set = self.current();
        if set.knows(content) {
            return set;
        }
        self.refresh().unwrap_or_else(|error| {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "failed to load bucket keys from the metadata"
            );
            set
        })
    }

    /// Reloads the keys of the buckets that have changed.
    ///
    /// # Errors
    /// The keys cannot be decoded.
    pub fn refresh(&self) -> Result<Arc<KeySet>, KeysError> {
        let mut loaded = self.loaded.lock();
        let view = self.metadata.local();
        let set = match view.buckets_changed_since(*loaded) {
            Some(changed) if changed.is_empty() => return Ok(self.current()),
            // Any table may depend on the secret of a named key.
            Some(changed) if !changed.contains(&SECRETS) => {
                self.current().reloaded(&view, &self.masters, &changed)?
            }
            _ => KeySet::load(&view, &self.masters)?,
        };
        self.set.store(Arc::new(set));
        *loaded = Some(view.position());
        Ok(self.current())
    }

    /// Reloads all keys, after this node's master keys have changed.
    pub(super) fn read_anew(&self) -> Result<Arc<KeySet>, KeysError> {
        *self.loaded.lock() = None;
        self.refresh()
    }

    /// Returns the encryption for a new body in the bucket, creating a key if the bucket needs one.
    ///
    /// # Errors
    /// Creating the key failed. Never falls back to plaintext or to the key that was to be replaced.
    pub(crate) async fn encryption(
        self: &Arc<Self>,
        bucket: BucketId,
        record: &BucketRecord,
    ) -> Result<Encryption, KeysError> {
        let crypto_bucket = node_crypto::BucketId(bucket.0);
        match (self.disabled, record.key_version) {
            (Some(disabled), None) => return Ok(Encryption::Disabled(disabled)),
            (Some(_), Some(_)) if self.masters.primary().is_none() => {
                return Err(KeysError::NoMaster(bucket));
            }
            (_, Some(version)) => {
                let set = self.current();
                let table = set.of(bucket);
                let active = table.keyring().active(crypto_bucket);
                if active.is_some_and(|key| key.version.0 == version.0)
                    && self.has_own_keyring()?
                    && !self.is_exposed(Credential::BucketKey(bucket, version))?
                    && !self.needs_renewal(bucket, version)?
                {
                    return Ok(Encryption::Enabled(Arc::clone(table.keyring())));
                }
            }
            (None, None) => {}
        }
        // Use a separate task, so that a client disconnect cannot interrupt key creation.
        let keys = Arc::clone(self);
        let making = tokio::spawn(async move { keys.keyring_with_active(bucket).await });
        let _timer = wait_for(Cause::Keys);
        let keyring = making.await.unwrap_or(Err(KeysError::Ended))?;
        Ok(Encryption::Enabled(keyring))
    }

    /// Returns a keyring that contains the bucket's active key, creating the key if necessary.
    pub(super) async fn keyring_with_active(&self, bucket: BucketId) -> Result<Arc<Keyring>, KeysError> {
        if self.needs_key(bucket)? {
            let _only_one = self.making.lock().await;
            // A pending version may be exposed or outdated too.
            while self.needs_key(bucket)? {
                self.make(bucket).await?;
            }
        }
        self.replace_inherited_keyring().await?;
        Ok(Arc::clone(self.refresh()?.of(bucket).keyring()))
    }

    /// The bucket's active key version, which wraps the data keys of new blobs.
    pub(super) fn active_version(&self, bucket: BucketId) -> Result<Option<KeyVersion>, KeysError> {
        let record = queries::bucket(&self.metadata.local(), bucket).map_err(ContentsError::from)?;
        Ok(record.and_then(|record| record.key_version))
    }

    /// Creates, proves, records and activates a key version for a bucket. Resumes an interrupted earlier try.
    pub(super) async fn make(&self, bucket: BucketId) -> Result<(), KeysError> {
        let pending = {
            let view = self.metadata.local();
            let keys = queries::bucket_keys(&view, Some(bucket)).map_err(ContentsError::from)?;
            let newest = keys.last().map(|(place, row)| (place.version, row.state));
            match newest {
                Some((version, KeyState::Pending)) => Ok(version),
                other => {
                    let record = queries::bucket(&view, bucket).map_err(ContentsError::from)?;
                    let used = other
                        .map(|(version, _)| version)
                        .max(record.and_then(|record| record.deleted_key_version));
                    Err(used.map(|version| node_crypto::KeyVersion(version.0)))
                }
            }
        };
        let version = match pending {
            Ok(version) => version,
            Err(newest) => self.put(bucket, contents::next_version(newest)).await?,
        };
        self.prove(bucket, version).await?;
        self.update_keyring(Cleanup::AfterActivation).await?;
        self.activate(bucket, version).await
    }

    async fn prove(&self, bucket: BucketId, version: KeyVersion) -> Result<(), KeysError> {
        self.expect_done("ProveKey", Command::ProveKey(ProveKey { bucket, version }))
            .await
    }

    /// Activates a key version once every node has proved that it can unwrap it.
    async fn activate(&self, bucket: BucketId, version: KeyVersion) -> Result<(), KeysError> {
        let deadline = raft_time::monotonic() + PROOF_LIMIT;
        loop {
            // If nodes are unreachable, the leader activates the key instead (`jobs::skip_unreachable`).
            let activate = Command::ActivateKey(ActivateKey {
                bucket,
                version,
                silent: Vec::new(),
            });
            match self.metadata.execute(activate).await? {
                Outcome::Done => return Ok(()),
                Outcome::Rejected(Rejection::SessionMissing(_)) if raft_time::monotonic() < deadline => {
                    tokio::time::sleep(PROOF_PAUSE).await;
                }
                // Another node activated a key first.
                Outcome::Rejected(Rejection::Changed) if self.active_version(bucket)?.is_some() => {
                    return Ok(());
                }
                outcome => {
                    return Err(KeysError::Refused {
                        command: "ActivateKey",
                        outcome,
                    });
                }
            }
        }
    }

    /// Proves every pending key version that this node can unwrap. `seen` is the result of the previous call; does
    /// nothing if the revision and session are unchanged.
    ///
    /// # Errors
    /// The keys cannot be decoded, or a `ProveKey` command failed.
    pub(crate) async fn prove_pending(&self, seen: Option<Proved>) -> Result<Proved, KeysError> {
        let view = self.metadata.local();
        let session = self.metadata.session().id();
        let proved = Proved {
            revision: queries::revision(&view, Table::Keys).map_err(ContentsError::from)?,
            session,
        };
        if seen == Some(proved) {
            return Ok(proved);
        }
        let keys = self.masters.pending_keys()?;
        drop(view);
        let waiting = keys.into_iter().filter(|(_, row)| !row.proved.contains(&session));
        for (place, _) in waiting {
            if !self
                .refresh()?
                .of(place.bucket)
                .can_use(place.bucket, place.version)
            {
                continue;
            }
            match self.prove(place.bucket, place.version).await {
                // `Refused`: the bucket was deleted.
                Err(KeysError::Refused { .. }) | Ok(()) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(proved)
    }

    /// Generates a key under the active master key.
    pub(super) fn generate(
        &self,
        bucket: BucketId,
        version: node_crypto::KeyVersion,
    ) -> Result<PutBucketKey, KeysError> {
        let domain = self.masters.domain;
        let newest = self.masters.in_use()?.pop().map(|(entry, _)| entry);
        let (entry, master) = self.masters.active(newest.as_ref())?;
        let key = KeyRef {
            id: KeyId::generate()?,
            version,
        };
        let wrapped = master.new_bucket_key(domain, entry.version, node_crypto::BucketId(bucket.0), key)?;
        let stored = WrappedBucketKey {
            key,
            wrapped,
            master: entry,
        };
        Ok(stored.command(bucket))
    }

    async fn put(&self, bucket: BucketId, version: node_crypto::KeyVersion) -> Result<KeyVersion, KeysError> {
        let command = self.generate(bucket, version)?;
        let version = command.version;
        match self
            .expect_done("PutBucketKey", Command::PutBucketKey(command))
            .await
        {
            // If another node created this version first, use that key.
            Ok(())
            | Err(KeysError::Refused {
                outcome: Outcome::Rejected(Rejection::Changed),
                ..
            }) => Ok(version),
            Err(KeysError::Refused {
                outcome: Outcome::Rejected(Rejection::NoSuchBucket),
                ..
            }) => Err(KeysError::NoSuchBucket(bucket)),
            Err(error) => Err(error),
        }
    }

    pub(super) fn read_contents(&self) -> Result<KeyringContents, KeysError> {
        Ok(contents::read(&self.metadata.local(), &self.masters.identity)?)
    }

    pub(super) async fn expect_done(&self, name: &'static str, command: Command) -> Result<(), KeysError> {
        match self.metadata.execute(command).await? {
            Outcome::Done => Ok(()),
            outcome => Err(KeysError::Refused {
                command: name,
                outcome,
            }),
        }
    }
}

impl std::fmt::Debug for BucketKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BucketKeys")
            .field("locked", &self.locked())
            .finish_non_exhaustive()
    }
}
