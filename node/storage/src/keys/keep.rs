//! Keeps the keyring on the backends in sync with the keys in the metadata (ADR 5).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use node_crypto::keys::{KeyringContents, MasterKey};
use raft_machine::queries;
use raft_time::Age as _;
use raft_types::commands::RecordKeyring;
use raft_types::keys::Table;
use raft_types::{BackendId, Command, Outcome, Rejection};
use tokio::time::timeout;

use super::contents::ContentsError;
use super::incarnations::{self, Spared};
use super::keyring_name::KeyringName;
use super::make::{BucketKeys, KeysError};
use super::{delta, holders, keyring_object};
use crate::replicas::markers::Conflict;
use crate::replicas::{AttachedBackend, StallTimer};

/// How long the next copy of a keyring is waited for once one is verified. The first writes of all buckets wait
/// meanwhile, and the leader makes up for a copy that was left out.
const STRAGGLER_WAIT: Duration = Duration::from_secs(3);
/// A delta does not verify the full keyring, so the leader rewrites one of this age at the next key change.
const MAX_BASE_AGE: Duration = Duration::from_secs(600);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// When the keyrings that a write replaces are deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cleanup {
    Now,
    /// For the write of a pending key, which a client waits for. The leader's next write deletes them, which the key's
    /// activation usually causes. Keyrings with a deleted or rewrapped key are still deleted at once.
    AfterActivation,
}

impl BucketKeys {
    /// Writes the keyring where the one on the backends is not that of the present keys: after a bucket was
    /// deleted its wrapped key goes from there too. Also where backends have come or are going, and where a
    /// quarantine has ended, whose keyring goes with that write.
    ///
    /// # Errors
    /// It could not be written; the one that is there stays.
    pub async fn keep_keyring(&self) -> Result<(), KeysError> {
        let wait = self
            .backends
            .deletion_wait(&self.metadata.local())
            .map_err(ContentsError::from)?;
        self.uncleared.lock().extend(wait.backends());
        let is_wait_over = self.uncleared.lock().iter().any(|id| !wait.contains(*id));
        if is_wait_over
            && Conflict::read(&self.metadata.local())
                .map_err(ContentsError::from)?
                .is_none()
        {
            // Only a write removes old keyrings, also those of ended quarantines.
            self.cleared_quarantines.store(0, Ordering::Relaxed);
            self.restore_keyring().await?;
            self.uncleared.lock().retain(|id| wait.contains(*id));
        }
        self.sync_keyring().await
    }

    async fn sync_keyring(&self) -> Result<(), KeysError> {
        // A rebuild that is not accepted may be made again, from the keyring that is there.
        if queries::rebuild_pending(&self.metadata.local()).map_err(ContentsError::from)? {
            return Ok(());
        }
        let spared = self.spared()?;
        let ended = spared.ended_quarantines();
        let has_ended = self.cleared_quarantines.load(Ordering::Relaxed) < ended;
        if has_ended && self.keys_revision()? == 0 {
            // This state never had a key, so no keyring has to take the place of those that go.
            remove_earlier(&self.backends.all(), &self.read_contents()?, &spared).await;
            self.cleared_quarantines.store(ended, Ordering::Relaxed);
            return Ok(());
        }
        if self.masters.primary().is_none() {
            return Ok(());
        }
        let is_due = has_ended
            || holders::should_move(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        if !is_due && self.is_keyring_current()? {
            return self.add_missing_copies(&spared).await;
        }
        let _only_one = self.making.lock().await;
        if !is_due && self.is_keyring_current()? {
            return Ok(());
        }
        let last_full_write = *self.last_full_write.lock();
        let written = if is_due || last_full_write.is_none_or(|at| at.age() >= MAX_BASE_AGE) {
            self.write_keyring().await?
        } else {
            self.update_keyring(Cleanup::Now).await?
        };
        let Some(contents) = written else {
            return Ok(());
        };
        // One that stays and has refused this keyring keeps the earlier one, which opens nearly all that lies there.
        let staying =
            holders::eligible(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        let mut leaving = self.backends.all();
        leaving.retain(|attached| staying.iter().all(|other| other.id != attached.id));
        remove_earlier(&leaving, &contents, &spared).await;
        self.cleared_quarantines.store(ended, Ordering::Relaxed);
        Ok(())
    }

    /// Writes the keyring again, if there is one: a backend may have lost the copy that the state knows of.
    ///
    /// # Errors
    /// No backend took it. One that refuses alone is no holder any more, so the leader goes on trying.
    pub async fn restore_keyring(&self) -> Result<(), KeysError> {
        let recorded = queries::keyring(&self.metadata.local()).map_err(ContentsError::from)?;
        let is_rebuilding = queries::rebuild_pending(&self.metadata.local()).map_err(ContentsError::from)?;
        if recorded.is_none() || is_rebuilding {
            return Ok(());
        }
        self.write_keyring().await.map(drop)
    }

    /// Replaces copies that may have rotted, since only a recovery reads them. At most once a day, unless `is_forced`.
    pub(crate) async fn renew_keyring(&self, is_forced: bool) -> Result<(), KeysError> {
        let is_recent = self
            .last_full_write
            .lock()
            .is_some_and(|at| at.age() < RENEWAL_INTERVAL);
        if is_recent && !is_forced {
            return Ok(());
        }
        self.restore_keyring().await
    }

    /// Offers the recorded keyring to backends that lack it. Costs its holders no request, and holds up no new key.
    async fn add_missing_copies(&self, spared: &Spared) -> Result<(), KeysError> {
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
        let (contents, master) = self.with_authority(self.read_contents()?)?;
        // The keys have just changed: the next turn writes to all.
        if contents.revision != keyring.revision {
            return Ok(());
        }
        // Refusals are logged, and tried again.
        let Ok(verified) = write_copies(due, &contents, None, &master, Some(spared)).await else {
            return Ok(());
        };
        self.record_keyring(KeyringName::of(&contents, None), &verified, keyring.backends)
            .await
    }

    /// Whether the keyring that was written last says what the state does. None is needed before the first
    /// key.
    fn is_keyring_current(&self) -> Result<bool, KeysError> {
        let keys = self.keys_revision()?;
        let keyring = queries::keyring(&self.metadata.local()).map_err(ContentsError::from)?;
        Ok(match keyring {
            Some(keyring) => keyring.revision >= keys && self.has_own_keyring()?,
            None => keys == 0,
        })
    }

    /// See [`incarnations::has_own_keyring`]. Every encrypted write asks, so a yes is remembered.
    pub(super) fn has_own_keyring(&self) -> Result<bool, ContentsError> {
        if self.owns_keyring.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let is_own = incarnations::has_own_keyring(&self.metadata.local())?;
        self.owns_keyring.fetch_or(is_own, Ordering::Relaxed);
        Ok(is_own)
    }

    /// Writes the first keyring of a new life, for a write that comes before the leader has: no key wraps anything
    /// unless the backends hold it.
    pub(super) async fn replace_inherited_keyring(&self) -> Result<(), KeysError> {
        if self.has_own_keyring()? {
            return Ok(());
        }
        let _only_one = self.making.lock().await;
        if !self.has_own_keyring()? {
            self.write_keyring().await?;
        }
        Ok(())
    }

    /// Like [`write_keyring`](Self::write_keyring), but writes only a delta if possible.
    pub(super) async fn update_keyring(
        &self,
        cleanup: Cleanup,
    ) -> Result<Option<KeyringContents>, KeysError> {
        match Box::pin(self.write_delta(cleanup)).await? {
            Some(contents) => Ok(Some(contents)),
            None => self.write_full(cleanup).await,
        }
    }

    /// `None` if a full keyring is needed.
    async fn write_delta(&self, cleanup: Cleanup) -> Result<Option<KeyringContents>, KeysError> {
        let mut targets =
            holders::eligible(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        targets.retain(|attached| self.backends.is_usable(attached.id));
        let Some(since) = self.delta_base(&targets).await? else {
            return Ok(None);
        };
        let total: u64 = self.masters.in_use()?.iter().map(|(_, keys)| *keys).sum();
        let contents = delta::read(&self.metadata.local(), &self.masters.identity, since)?;
        // Only a key outside the delta shows that the current master key authenticates the full keyring. While a
        // cluster has no keys, its master key can change without a record.
        let Some(contents) = contents.filter(|delta| (1..total).contains(&(delta.keys.len() as u64))) else {
            return Ok(None);
        };
        let (contents, master) = self.with_authority(contents)?;
        let spared = self.spared()?;
        // An earlier delta holds no key that this one lacks.
        let cleanup = (cleanup == Cleanup::Now).then_some(&spared);
        let Ok(verified) = write_copies(targets, &contents, Some(since), &master, cleanup).await else {
            return Ok(None);
        };
        self.record_keyring(KeyringName::of(&contents, Some(since)), &verified, Vec::new())
            .await?;
        Ok(Some(contents))
    }

    /// Writes the keyring of the present revision to backends and records where it was verified. Says what
    /// it holds; nothing where no master key is known.
    pub(crate) async fn write_keyring(&self) -> Result<Option<KeyringContents>, KeysError> {
        self.write_full(Cleanup::Now).await
    }

    async fn write_full(&self, cleanup: Cleanup) -> Result<Option<KeyringContents>, KeysError> {
        if self.masters.primary().is_none() {
            return Ok(None);
        }
        let (contents, master) = self.with_authority(self.read_contents()?)?;
        let eligible =
            holders::eligible(&self.metadata.local(), &self.backends).map_err(ContentsError::from)?;
        let (usable, down): (Vec<_>, Vec<_>) = eligible
            .into_iter()
            .partition(|attached| self.backends.is_usable(attached.id));
        let spared = self.spared()?;
        let keeps_earlier = cleanup == Cleanup::AfterActivation && self.may_keep_earlier(&usable)?;
        let cleanup = (!keeps_earlier).then_some(&spared);
        let mut written = write_copies(usable, &contents, None, &master, cleanup).await;
        // A write waits for this, so a backend that is down is tried only where no other has taken it.
        for attached in down {
            if written.is_err() {
                written = write_copies(vec![attached], &contents, None, &master, Some(&spared)).await;
            }
        }
        let verified = written?;
        self.record_keyring(KeyringName::of(&contents, None), &verified, Vec::new())
            .await?;
        self.owns_keyring.store(true, Ordering::Relaxed);
        *self.last_full_write.lock() = Some(raft_time::monotonic());
        Ok(Some(contents))
    }

    fn spared(&self) -> Result<Spared, ContentsError> {
        Ok(Spared::read(&self.metadata.local())?)
    }

    fn keys_revision(&self) -> Result<u64, ContentsError> {
        Ok(queries::revision(&self.metadata.local(), Table::Keys)?)
    }

    /// The keyring, and the key that authenticates it.
    fn with_authority(
        &self,
        mut contents: KeyringContents,
    ) -> Result<(KeyringContents, MasterKey), KeysError> {
        let newest = contents.masters.iter().rfind(|entry| !entry.version.is_named());
        let (entry, key) = self.masters.active(newest)?;
        if contents.active_master.is_none() {
            // A keyring without bucket keys is authenticated too.
            contents.active_master = Some(entry.version);
            contents.masters.push(entry);
        }
        Ok((contents, key))
    }

    /// Records that the keyring lies on `verified`, beside the `backends` that held it before.
    async fn record_keyring(
        &self,
        name: KeyringName,
        verified: &[Arc<AttachedBackend>],
        mut backends: Vec<BackendId>,
    ) -> Result<(), KeysError> {
        backends.extend(verified.iter().map(|attached| attached.id));
        let record = RecordKeyring {
            revision: name.revision,
            backends,
        };
        match self.metadata.execute(Command::RecordKeyring(record)).await? {
            Outcome::Done => Ok(()),
            // Another node has written that of later keys, and may have looked for earlier ones before this one
            // was there.
            Outcome::Rejected(Rejection::Changed) => {
                for attached in verified {
                    keyring_object::take_back(attached, name).await;
                }
                Ok(())
            }
            outcome => Err(KeysError::Refused {
                command: "RecordKeyring",
                outcome,
            }),
        }
    }
}

async fn remove_earlier(backends: &[Arc<AttachedBackend>], contents: &KeyringContents, spared: &Spared) {
    let removing = backends
        .iter()
        .map(|attached| keyring_object::remove_earlier(attached, KeyringName::of(contents, None), spared));
    join_all(removing).await;
}

/// Writes a keyring to all `targets` at once. Returns those on which it was verified: at least one.
async fn write_copies(
    targets: Vec<Arc<AttachedBackend>>,
    contents: &KeyringContents,
    since: Option<u64>,
    master: &MasterKey,
    cleanup: Option<&Spared>,
) -> Result<Vec<Arc<AttachedBackend>>, KeysError> {
    let mut writing = FuturesUnordered::new();
    let mut pending = targets.clone();
    for attached in targets {
        writing.push(async move {
            (
                keyring_object::write(&attached, contents, since, master, cleanup).await,
                attached,
            )
        });
    }
    let mut verified = Vec::new();
    let mut last = None;
    loop {
        let next = if verified.is_empty() {
            writing.next().await
        } else {
            let are_slow = || pending.iter().all(|attached| attached.condition.suspect());
            let next = timeout(STRAGGLER_WAIT, writing.next());
            StallTimer::default()
                .unless(are_slow, next)
                .await
                .and_then(Result::ok)
                .flatten()
        };
        let Some((result, attached)) = next else { break };
        pending.retain(|other| other.id != attached.id);
        match result {
            Ok(()) => verified.push(attached),
            Err(error) => {
                tracing::warn!(
                    backend = %attached.backend.name(),
                    error = &error as &dyn std::error::Error,
                    "failed to write the keyring"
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
