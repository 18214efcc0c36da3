//! Selects the encryption key for a body and creates a bucket's first key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node_crypto::keys::{ContentsError as InvalidContents, Keyring, KeyringContents, MasterEntry, MasterKey};
use node_crypto::{DomainId, Encryption, EncryptionDisabled, KeyId, KeyRef, MasterVersion, NoEntropy};
use raft::ExecuteError;
use raft_machine::queries;
use raft_types::commands::{ActivateKey, ProveKey};
use raft_types::keys::Table;
use raft_types::records::{BlobContent, BucketRecord, Identity, KeyState};
use raft_types::{BucketId, Command, KeyVersion, Outcome, Rejection, SessionId};

use super::contents::{self, ContentsError};
use super::holders::Holders;
use super::keyring_object::KeyringObjectError;
use super::stored::WrappedBucketKey;
use super::table::KeyTable;
use crate::metadata::Metadata;
use crate::replicas::Backends;

/// How long a new key waits for the proofs of the other nodes: far longer than the leader needs to find that
/// one of them is away.
const PROOF_LIMIT: Duration = Duration::from_secs(10);
/// Pause before it is asked again whether all have proved it.
const PROOF_PAUSE: Duration = Duration::from_millis(20);

/// What was proved: all keys of a revision, by a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Proved {
    revision: u64,
    session: SessionId,
}

/// Why a body cannot be sealed or a key not be used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The keys of the state cannot be understood.
    #[error(transparent)]
    Contents(#[from] ContentsError),
    /// They contradict themselves.
    #[error(transparent)]
    Invalid(#[from] InvalidContents),
    /// A command did not get through.
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    /// A command was answered otherwise than expected.
    #[error("unexpected outcome of {command}: {outcome:?}")]
    Refused {
        /// The command.
        command: &'static str,
        /// The answer.
        outcome: Outcome,
    },
    /// The keyring object was not written.
    #[error("the keyring could not be written and verified on any backend")]
    Keyring(#[source] Option<KeyringObjectError>),
    /// The configured master key is not the one that wraps the keys of this cluster.
    #[error("the configured master key does not match version {}, which wraps this cluster's keys", .0.0)]
    WrongMaster(MasterVersion),
    /// The bucket's blobs are encrypted, and this node has no master key.
    #[error("bucket {0} is encrypted, but no master key is configured on this node")]
    NoMaster(BucketId),
    /// The bucket was deleted meanwhile.
    #[error("bucket {0} no longer exists")]
    NoSuchBucket(BucketId),
    /// The task that makes keys ended without an answer: the process is going down.
    #[error("failed to create a bucket key: the key creation task has stopped")]
    Ended,
    /// No randomness.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
}

/// A master key of this node.
pub struct Master {
    /// The key.
    pub key: MasterKey,
    /// Where it came from, for people.
    pub provider: String,
    /// What the provider needs to obtain it again.
    pub sealed: Vec<u8>,
}

impl Master {
    /// Enters the key where there is none yet.
    pub(super) fn first_version(&self, domain: DomainId) -> Result<MasterEntry, NoEntropy> {
        Ok(MasterEntry {
            version: MasterVersion(1),
            check: self.key.new_check(domain, MasterVersion(1))?,
            provider: self.provider.clone(),
            sealed: self.sealed.clone(),
        })
    }
}

/// How bodies are written, as the settings say.
pub enum Sealing {
    /// Encrypted, under keys that this master key wraps.
    Enabled(Master),
    /// Unencrypted by the operator's choice, for buckets without a key. A bucket that has a key stays encrypted:
    /// existing data is read with the master key and new data is sealed.
    Disabled {
        /// The operator's explicit opt-out.
        disabled: EncryptionDisabled,
        /// Needed where a bucket has a key.
        master: Option<Master>,
    },
}

impl Sealing {
    pub(super) fn master(&self) -> Option<&Master> {
        match self {
            Self::Enabled(master) => Some(master),
            Self::Disabled { master, .. } => master.as_ref(),
        }
    }
}

/// The bucket keys of this node.
pub struct BucketKeys {
    pub(super) metadata: Metadata,
    pub(super) backends: Arc<Backends>,
    identity: Identity,
    pub(super) sealing: Sealing,
    table: ArcSwap<KeyTable>,
    pub(super) making: tokio::sync::Mutex<()>,
    pub(super) holders: Holders,
    /// The ended quarantines whose keyrings this process has seen to. The state does not tell whether another has.
    pub(super) cleared_quarantines: AtomicUsize,
    /// Set once the recorded keyring is known to be of this life.
    pub(super) owns_keyring: AtomicBool,
}

impl BucketKeys {
    /// Reads and unwraps the keys of the state.
    ///
    /// # Errors
    /// They cannot be understood, or the master key is not theirs.
    pub fn open(
        metadata: Metadata,
        backends: Arc<Backends>,
        identity: Identity,
        sealing: Sealing,
    ) -> Result<Self, KeysError> {
        let table = read_table(&metadata, &identity, &sealing)?;
        Ok(Self {
            metadata,
            backends,
            identity,
            sealing,
            table: ArcSwap::from_pointee(table),
            making: tokio::sync::Mutex::new(()),
            holders: Holders::default(),
            cleared_quarantines: AtomicUsize::new(0),
            owns_keyring: AtomicBool::new(false),
        })
    }

    /// Whether what is written to a bucket is encrypted.
    pub(crate) fn encrypts(&self, record: &BucketRecord) -> bool {
        record.key_version.is_some() || matches!(self.sealing, Sealing::Enabled(_))
    }

    /// Bucket keys that no master key of this node unwraps, as they were read last. What they wrap can be
    /// neither read nor added to here.
    pub fn locked(&self) -> usize {
        self.table.load().locked()
    }

    /// The keys as they were read last.
    pub fn current(&self) -> Arc<KeyTable> {
        self.table.load_full()
    }

    /// Returns the keys for reading a blob. Reloads them if they lack the bucket key that wraps the blob's data key,
    /// because another node may have just created it.
    pub(crate) fn for_reading(&self, content: &BlobContent) -> Arc<KeyTable> {
        let table = self.current();
        if table.knows(content) {
            return table;
        }
        self.refresh().unwrap_or_else(|error| {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "failed to load bucket keys from the metadata"
            );
            table
        })
    }

    /// Reads the keys anew if the state has others.
    ///
    /// # Errors
    /// They cannot be understood.
    pub fn refresh(&self) -> Result<Arc<KeyTable>, KeysError> {
        let revision = queries::revision(&self.metadata.local(), Table::Keys).map_err(ContentsError::from)?;
        let table = self.table.load_full();
        if table.revision() == revision {
            return Ok(table);
        }
        self.read_anew()
    }

    /// Reads the keys anew, also where their revision is the same: which version is active stands with
    /// the buckets, and changes without it.
    fn read_anew(&self) -> Result<Arc<KeyTable>, KeysError> {
        let table = Arc::new(read_table(&self.metadata, &self.identity, &self.sealing)?);
        self.table.store(Arc::clone(&table));
        Ok(table)
    }

    /// How a body of the bucket is sealed. Makes the bucket's key when it has none yet.
    ///
    /// # Errors
    /// There is no key and none could be made. Never falls back to plaintext.
    pub async fn encryption(
        self: &Arc<Self>,
        bucket: BucketId,
        record: &BucketRecord,
    ) -> Result<Encryption, KeysError> {
        let crypto_bucket = node_crypto::BucketId(bucket.0);
        match (&self.sealing, record.key_version) {
            (Sealing::Disabled { disabled, .. }, None) => return Ok(Encryption::Disabled(*disabled)),
            (Sealing::Disabled { master: None, .. }, Some(_)) => return Err(KeysError::NoMaster(bucket)),
            (_, Some(version)) => {
                let table = self.current();
                let active = table.keyring().active(crypto_bucket);
                if active.is_some_and(|key| key.version.0 == version.0) && self.has_own_keyring()? {
                    return Ok(Encryption::Enabled(Arc::clone(table.keyring())));
                }
            }
            (Sealing::Enabled(_), None) => {}
        }
        // In a task of its own: what is begun is not left half done by a client that goes away.
        let keys = Arc::clone(self);
        let making = tokio::spawn(async move { keys.keyring_with_active(bucket).await });
        let keyring = making.await.unwrap_or(Err(KeysError::Ended))?;
        Ok(Encryption::Enabled(keyring))
    }

    /// A keyring with the key that the state has for new blobs of a bucket. Makes that if need be.
    async fn keyring_with_active(&self, bucket: BucketId) -> Result<Arc<Keyring>, KeysError> {
        if self.active_version(bucket)?.is_none() {
            let _only_one = self.making.lock().await;
            if self.active_version(bucket)?.is_none() {
                self.make(bucket).await?;
            }
        }
        self.replace_inherited_keyring().await?;
        let table = self.current();
        let active = table.keyring().active(node_crypto::BucketId(bucket.0));
        let active = active.map(|key| KeyVersion(key.version.0));
        if active.is_some() && active == self.active_version(bucket)? {
            return Ok(Arc::clone(table.keyring()));
        }
        Ok(Arc::clone(self.read_anew()?.keyring()))
    }

    /// The key version that the state has for new blobs of a bucket.
    fn active_version(&self, bucket: BucketId) -> Result<Option<KeyVersion>, KeysError> {
        let record = queries::bucket(&self.metadata.local(), bucket).map_err(ContentsError::from)?;
        Ok(record.and_then(|record| record.key_version))
    }

    /// Makes, proves, records and activates a key version of a bucket that has no active one. Goes on
    /// where an earlier try left off.
    async fn make(&self, bucket: BucketId) -> Result<(), KeysError> {
        let pending = {
            let view = self.metadata.local();
            let keys = queries::bucket_keys(&view, Some(bucket)).map_err(ContentsError::from)?;
            let newest = keys.last().map(|(place, row)| (place.version, row.state));
            match newest {
                Some((version, KeyState::Pending)) => Ok(version),
                other => Err(other.map(|(version, _)| node_crypto::KeyVersion(version.0))),
            }
        };
        let version = match pending {
            Ok(version) => version,
            Err(newest) => self.put(bucket, contents::next_version(newest)).await?,
        };
        self.prove(bucket, version).await?;
        self.write_keyring().await?;
        self.activate(bucket, version).await
    }

    async fn prove(&self, bucket: BucketId, version: KeyVersion) -> Result<(), KeysError> {
        self.expect_done("ProveKey", Command::ProveKey(ProveKey { bucket, version }))
            .await
    }

    /// Lets a version wrap new blobs, as soon as every node has proved that it can unwrap it.
    async fn activate(&self, bucket: BucketId, version: KeyVersion) -> Result<(), KeysError> {
        let deadline = Instant::now() + PROOF_LIMIT;
        loop {
            // Whoever leads does it where nodes are silent (`jobs::skip_unreachable`).
            let activate = Command::ActivateKey(ActivateKey {
                bucket,
                version,
                silent: Vec::new(),
            });
            match self.metadata.execute(activate).await? {
                Outcome::Done => return Ok(()),
                Outcome::Rejected(Rejection::SessionMissing(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(PROOF_PAUSE).await;
                }
                // Another node was faster.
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

    /// Proves every version that waits for proofs and that this node can unwrap. `seen` is what the last call
    /// returned: nothing is done while that holds.
    ///
    /// # Errors
    /// The keys cannot be understood, or a proof did not get through.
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
        let keys = queries::bucket_keys(&view, None).map_err(ContentsError::from)?;
        drop(view);
        let waiting = keys
            .into_iter()
            .filter(|(_, row)| row.state == KeyState::Pending && !row.proved.contains(&session));
        for (place, _) in waiting {
            if !self.refresh()?.can_use(place.bucket, place.version) {
                continue;
            }
            match self.prove(place.bucket, place.version).await {
                // The bucket is gone.
                Err(KeysError::Refused { .. }) | Ok(()) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(proved)
    }

    async fn put(&self, bucket: BucketId, version: node_crypto::KeyVersion) -> Result<KeyVersion, KeysError> {
        let own = self.sealing.master().ok_or(KeysError::NoMaster(bucket))?;
        let master = &own.key;
        let domain = DomainId(self.identity.domain.0);
        let entry = match self.read_contents()?.masters.into_iter().next_back() {
            Some(entry) => entry,
            None => own.first_version(domain)?,
        };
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
        let version = KeyVersion(version.0);
        let command = stored.command(bucket);
        match self
            .expect_done("PutBucketKey", Command::PutBucketKey(command))
            .await
        {
            // Where another node has made it, that one is used.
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
        Ok(contents::read(&self.metadata.local(), &self.identity)?)
    }

    async fn expect_done(&self, name: &'static str, command: Command) -> Result<(), KeysError> {
        match self.metadata.execute(command).await? {
            Outcome::Done => Ok(()),
            outcome => Err(KeysError::Refused {
                command: name,
                outcome,
            }),
        }
    }
}

fn read_table(metadata: &Metadata, identity: &Identity, sealing: &Sealing) -> Result<KeyTable, KeysError> {
    let contents = contents::read(&metadata.local(), identity)?;
    let Some(Master { key, .. }) = sealing.master() else {
        return Ok(KeyTable::unlock(&contents, &[])?);
    };
    for entry in &contents.masters {
        if !key.is(contents.domain, entry.version, &entry.check) {
            return Err(KeysError::WrongMaster(entry.version));
        }
    }
    Ok(KeyTable::unlock(&contents, std::slice::from_ref(key))?)
}

impl std::fmt::Debug for BucketKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BucketKeys")
            .field("locked", &self.locked())
            .finish_non_exhaustive()
    }
}
