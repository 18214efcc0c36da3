//! Which key a body is sealed with, and the making of a bucket's first key.

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use node_crypto::keys::{ContentsError as InvalidContents, Keyring, KeyringContents, MasterEntry, MasterKey};
use node_crypto::{DomainId, Encryption, EncryptionDisabled, KeyId, KeyRef, MasterVersion, NoEntropy};
use raft::ExecuteError;
use raft_machine::queries;
use raft_types::commands::{ActivateKey, ProveKey, RecordKeyring};
use raft_types::keys::Table;
use raft_types::records::{BlobContent, BucketRecord, Identity, KeyState};
use raft_types::{BackendId, BucketId, Command, KeyVersion, Outcome, Rejection, SessionId};
use tokio::time::timeout;

use super::contents::{self, ContentsError};
use super::holders::{self, Holders};
use super::keyring_object::{self, KeyringObjectError};
use super::stored::WrappedBucketKey;
use super::table::KeyTable;
use crate::metadata::Metadata;
use crate::replicas::{AttachedBackend, Backends};

/// How long a new key waits for the proofs of the other nodes: far longer than the leader needs to find that
/// one of them is away.
const PROOF_LIMIT: Duration = Duration::from_secs(10);
/// Pause before it is asked again whether all have proved it.
const PROOF_PAUSE: Duration = Duration::from_millis(20);
/// How long the next copy of a keyring is waited for once one is verified. The first writes of all buckets wait
/// meanwhile, and the leader makes up for a copy that was left out.
const STRAGGLER_WAIT: Duration = Duration::from_secs(3);

/// What was proved: all keys of a revision, by a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Proved {
    revision: u64,
    session: SessionId,
}

/// Why a body cannot be sealed or a key not be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeysError {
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
    #[error("{command} was answered with {outcome:?}")]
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
    #[error("the configured master key is not version {}, which wraps the keys of this cluster", .0.0)]
    WrongMaster(MasterVersion),
    /// The bucket's blobs are encrypted, and this node has no master key.
    #[error("bucket {0} is encrypted, and no master key is configured here")]
    NoMaster(BucketId),
    /// The bucket was deleted meanwhile.
    #[error("bucket {0} does not exist any more")]
    NoSuchBucket(BucketId),
    /// The task that makes keys ended without an answer: the process is going down.
    #[error("no key was made: the task that does it has ended")]
    Ended,
    /// No randomness.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
}

/// A master key of this node.
pub(crate) struct Master {
    /// The key.
    pub(crate) key: MasterKey,
    /// Where it came from, for people.
    pub(crate) provider: String,
    /// What the provider needs to obtain it again.
    pub(crate) sealed: Vec<u8>,
}

impl Master {
    /// Enters the key where there is none yet.
    fn first_version(&self, domain: DomainId) -> Result<MasterEntry, NoEntropy> {
        Ok(MasterEntry {
            version: MasterVersion(1),
            check: self.key.new_check(domain, MasterVersion(1))?,
            provider: self.provider.clone(),
            sealed: self.sealed.clone(),
        })
    }
}

/// How bodies are written, as the settings say.
pub(crate) enum Sealing {
    /// Encrypted, under keys that this master key wraps.
    Enabled(Master),
    /// In clear, because the operator said so, where a bucket has no key. One that has a key stays
    /// encrypted: what was written to it is read with the master key, and what will be is sealed.
    Disabled {
        /// That word.
        disabled: EncryptionDisabled,
        /// Needed where a bucket has a key.
        master: Option<Master>,
    },
}

impl Sealing {
    fn master(&self) -> Option<&Master> {
        match self {
            Self::Enabled(master) => Some(master),
            Self::Disabled { master, .. } => master.as_ref(),
        }
    }
}

/// The bucket keys of this node.
pub(crate) struct BucketKeys {
    metadata: Metadata,
    backends: Arc<Backends>,
    identity: Identity,
    sealing: Sealing,
    table: ArcSwap<KeyTable>,
    making: tokio::sync::Mutex<()>,
    holders: Holders,
}

impl BucketKeys {
    /// Reads and unwraps the keys of the state.
    ///
    /// # Errors
    /// They cannot be understood, or the master key is not theirs.
    pub(crate) fn open(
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
        })
    }

    /// Whether what is written to a bucket is encrypted.
    pub(crate) fn encrypts(&self, record: &BucketRecord) -> bool {
        record.key_version.is_some() || matches!(self.sealing, Sealing::Enabled(_))
    }

    /// Bucket keys that no master key of this node unwraps, as they were read last. What they wrap can be
    /// neither read nor added to here.
    pub(crate) fn locked(&self) -> usize {
        self.table.load().locked()
    }

    /// The keys as they were read last.
    pub(crate) fn current(&self) -> Arc<KeyTable> {
        self.table.load_full()
    }

    /// The keys to read a blob with. Reads them anew where they do not name the one that wraps its data
    /// key: another node may have made that one (H11).
    pub(crate) fn for_reading(&self, content: &BlobContent) -> Arc<KeyTable> {
        let table = self.current();
        if table.knows(content) {
            return table;
        }
        self.refresh().unwrap_or_else(|error| {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "the keys of the state could not be read"
            );
            table
        })
    }

    /// Reads the keys anew if the state has others.
    ///
    /// # Errors
    /// They cannot be understood.
    pub(crate) fn refresh(&self) -> Result<Arc<KeyTable>, KeysError> {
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
    pub(crate) async fn encryption(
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
                if active.is_some_and(|key| key.version.0 == version.0) {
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
            // Whoever leads does it where nodes are silent (`jobs::excuse`).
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

    /// Writes the keyring where the one on the backends is not that of the present keys: after a bucket was
    /// deleted its wrapped key goes from there too. Also where backends have come or are going.
    ///
    /// # Errors
    /// It could not be written; the one that is there stays.
    pub(crate) async fn keep_keyring(&self) -> Result<(), KeysError> {
        // A rebuild that is not accepted may be made again, from the keyring that is there.
        if queries::rebuild_pending(&self.metadata.local()).map_err(ContentsError::from)? {
            return Ok(());
        }
        let Some(own) = self.sealing.master() else {
            return Ok(());
        };
        let moves =
            holders::should_move(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        if !moves && self.is_keyring_current()? {
            return self.add_missing_copies(own).await;
        }
        let _only_one = self.making.lock().await;
        if !moves && self.is_keyring_current()? {
            return Ok(());
        }
        let Some(contents) = self.write_keyring().await? else {
            return Ok(());
        };
        // One that stays and has refused this keyring keeps the earlier one, which opens nearly all that lies there.
        let staying =
            holders::eligible(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        let mut leaving = self.backends.all();
        leaving.retain(|attached| staying.iter().all(|other| other.id != attached.id));
        let removing = leaving
            .iter()
            .map(|attached| keyring_object::remove_earlier(attached, &contents));
        join_all(removing).await;
        Ok(())
    }

    /// Writes the keyring again, if there is one: a backend may have lost the copy that the state knows of.
    ///
    /// # Errors
    /// No backend took it. One that refuses alone is no holder any more, so the leader goes on trying.
    pub(crate) async fn restore_keyring(&self) -> Result<(), KeysError> {
        let recorded = queries::keyring(&self.metadata.local()).map_err(ContentsError::from)?;
        let is_rebuilding = queries::rebuild_pending(&self.metadata.local()).map_err(ContentsError::from)?;
        if recorded.is_none() || is_rebuilding {
            return Ok(());
        }
        self.write_keyring().await.map(drop)
    }

    /// Offers the recorded keyring to backends that lack it. Costs its holders no request, and holds up no new key.
    async fn add_missing_copies(&self, own: &Master) -> Result<(), KeysError> {
        let Some(keyring) = queries::keyring(&self.metadata.local()).map_err(ContentsError::from)? else {
            return Ok(());
        };
        let due = self
            .holders
            .due(&self.metadata.local(), &self.backends, &keyring)
            .map_err(ContentsError::from)?;
        if due.is_empty() {
            return Ok(());
        }
        let contents = self.keyring_contents(own)?;
        // The keys have just changed: the next turn writes to all.
        if contents.revision != keyring.revision {
            return Ok(());
        }
        // Refusals are logged, and tried again.
        let Ok(verified) = write_copies(due, &contents, &own.key).await else {
            return Ok(());
        };
        self.record_keyring(&contents, &verified, keyring.backends).await
    }

    /// Whether the keyring that was written last says what the state does. None is needed before the first
    /// key.
    fn is_keyring_current(&self) -> Result<bool, KeysError> {
        let view = self.metadata.local();
        let keys = queries::revision(&view, Table::Keys).map_err(ContentsError::from)?;
        let keyring = queries::keyring(&view).map_err(ContentsError::from)?;
        Ok(keyring.map_or(0, |keyring| keyring.revision) >= keys)
    }

    /// Writes the keyring of the present revision to backends and records where it was verified. Says what
    /// it holds; nothing where no master key is known.
    pub(crate) async fn write_keyring(&self) -> Result<Option<KeyringContents>, KeysError> {
        let Some(own) = self.sealing.master() else {
            return Ok(None);
        };
        let contents = self.keyring_contents(own)?;
        let eligible =
            holders::eligible(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        let (usable, down): (Vec<_>, Vec<_>) = eligible
            .into_iter()
            .partition(|attached| self.backends.is_usable(attached.id));
        let mut written = write_copies(usable, &contents, &own.key).await;
        // A write waits for this, so a backend that is down is tried only where no other has taken it.
        for attached in down {
            if written.is_err() {
                written = write_copies(vec![attached], &contents, &own.key).await;
            }
        }
        let verified = written?;
        self.record_keyring(&contents, &verified, Vec::new()).await?;
        Ok(Some(contents))
    }

    fn keyring_contents(&self, own: &Master) -> Result<KeyringContents, KeysError> {
        let mut contents = self.read_contents()?;
        if contents.masters.is_empty() {
            // The last key is gone: what vouches for a keyring without keys is the master key still.
            let entry = own.first_version(contents.domain)?;
            contents.active_master = Some(entry.version);
            contents.masters.push(entry);
        }
        Ok(contents)
    }

    /// Records that the keyring lies on `verified`, beside the `backends` that held it before.
    async fn record_keyring(
        &self,
        contents: &KeyringContents,
        verified: &[Arc<AttachedBackend>],
        mut backends: Vec<BackendId>,
    ) -> Result<(), KeysError> {
        backends.extend(verified.iter().map(|attached| attached.id));
        let record = RecordKeyring {
            revision: contents.revision,
            backends,
        };
        match self.metadata.execute(Command::RecordKeyring(record)).await? {
            Outcome::Done => Ok(()),
            // Another node has written that of later keys, and may have looked for earlier ones before this one
            // was there.
            Outcome::Rejected(Rejection::Changed) => {
                for attached in verified {
                    keyring_object::take_back(attached, contents).await;
                }
                Ok(())
            }
            outcome => Err(KeysError::Refused {
                command: "RecordKeyring",
                outcome,
            }),
        }
    }

    fn read_contents(&self) -> Result<KeyringContents, KeysError> {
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

/// Writes a keyring to all `targets` at once. Returns those on which it was verified: at least one.
async fn write_copies(
    targets: Vec<Arc<AttachedBackend>>,
    contents: &KeyringContents,
    master: &MasterKey,
) -> Result<Vec<Arc<AttachedBackend>>, KeysError> {
    let mut writing = FuturesUnordered::new();
    for attached in targets {
        writing.push(async move { (keyring_object::write(&attached, contents, master).await, attached) });
    }
    let (mut verified, mut last) = (Vec::new(), None);
    loop {
        let next = if verified.is_empty() {
            writing.next().await
        } else {
            timeout(STRAGGLER_WAIT, writing.next()).await.unwrap_or(None)
        };
        let Some((result, attached)) = next else { break };
        match result {
            Ok(()) => verified.push(attached),
            Err(error) => {
                tracing::warn!(
                    backend = %attached.backend.name(),
                    error = &error as &dyn std::error::Error,
                    "the keyring could not be written"
                );
                last = Some(error);
            }
        }
    }
    if verified.is_empty() {
        return Err(KeysError::Keyring(last));
    }
    verified.sort_by_key(|attached| attached.id);
    Ok(verified)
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
