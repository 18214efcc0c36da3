//! Keeps the keyring on the backends in step with the keys of the state (ADR 5).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use node_crypto::keys::{KeyringContents, MasterKey};
use raft_machine::queries;
use raft_types::commands::RecordKeyring;
use raft_types::keys::Table;
use raft_types::{BackendId, Command, Outcome, Rejection};
use tokio::time::timeout;

use super::contents::ContentsError;
use super::make::{BucketKeys, KeysError, Master};
use super::{holders, keyring_object};
use crate::replicas::AttachedBackend;

/// How long the next copy of a keyring is waited for once one is verified. The first writes of all buckets wait
/// meanwhile, and the leader makes up for a copy that was left out.
const STRAGGLER_WAIT: Duration = Duration::from_secs(3);

impl BucketKeys {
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
