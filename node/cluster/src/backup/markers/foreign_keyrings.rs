//! Keyrings of another history. A bucket key reaches the backends before its first use, and so before any marker or
//! backup. After a rollback, the next keyring would replace the only copy of that key, without which the writes since
//! cannot be read.

use node_backend::{BackendKey, Class, GetOptions, ListRequest, Listing};
use node_crypto::keys::StoredKeyring;
use node_server::lifecycle::AssembleError as Error;
use node_storage::keys::{KeyringName, keyring_folder};
use node_storage::replicas::AttachedBackend;
use node_storage::replicas::markers::{ConflictState, Evidence};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::keys::Table;

use super::MarkerKeeper;

impl MarkerKeeper {
    /// Looks for a keyring of this incarnation whose revision, a log index, is later than that of the metadata's keys.
    pub(super) async fn find_foreign_keyring(
        &self,
        attached: &AttachedBackend,
    ) -> Result<Option<Evidence>, Error> {
        let identity = attached.identity();
        let folder = keyring_folder(&attached.prefix)?;
        let request = ListRequest::first(Listing::Objects, folder.clone());
        let page = match attached.backend.list(&request).await {
            Err(error) if error.is_over_budget() => return Ok(None),
            listed => listed?,
        };
        let newest = page
            .entries
            .iter()
            .filter_map(|entry| Some((KeyringName::parse(&folder, &entry.key)?, &entry.key)))
            .filter(|(name, _)| name.incarnation == u64::from(identity.incarnation.counter.0))
            .max();
        let Some((KeyringName { revision, .. }, key)) = newest else {
            return Ok(None);
        };

        // Only committed keys are written, so a barrier after the listing covers this history's keyrings.
        let metadata = &self.backup.metadata;
        if is_known(&metadata.local(), revision)? {
            return Ok(None);
        }
        let view = metadata.handle().read().await?;
        if is_known(&view, revision)? {
            return Ok(None);
        }

        // The name does not say which cluster wrote it, and a damaged file proves nothing.
        let key = BackendKey::parse(key)?;
        let read = async {
            let download = attached.backend.get(&key, GetOptions::default()).await?;
            download.body.collect().await
        };
        let stored = match read.await {
            Err(error) if error.class() == Class::Suspect || error.is_over_budget() => return Ok(None),
            read => read?,
        };
        let is_own = StoredKeyring::parse(&stored).is_ok_and(|keyring| {
            keyring.claims().cluster.0 == identity.cluster.0 && keyring.claims().revision == revision
        });
        Ok(is_own.then(|| Evidence {
            description: format!(
                "the keyring on backend {} has a change at log entry {revision}, which the metadata lacks",
                attached.backend.name()
            ),
            index: revision,
        }))
    }
}

/// The keyring of a discarded history stays on the backends until this history writes one with a higher revision.
fn is_known(tables: &impl ReadTables, revision: u64) -> Result<bool, Fault> {
    Ok(revision <= queries::revision(tables, Table::Keys)?
        || ConflictState::read(tables)?.may_be_discarded(revision))
}
