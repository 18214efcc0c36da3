//! Rebuilds the metadata from the contents of the backends, on top of an optional backup (ADR 36).
//!
//! ```text
//!  remains ──▶ buckets ──▶ scan ──────▶ catalog ──▶ backup ──────▶ writes ──────▶ commit
//!  identities, rows of     lists, reads sorted on   its replicas   newest of each
//!  keyring     the keyring, verifies    the disk    as they lie now key is adopted
//! ```
//!
//! This module decides what to read and how writes are ordered. It must not modify a backend or keep per-object state
//! in memory. It runs as a single task on a stopped node, so it may block on the disk.

pub(crate) mod backup;
mod buckets;
pub(crate) mod catalog;
pub(crate) mod classes;
pub mod draft;
mod error;
pub(crate) mod forked_keys;
mod forks;
pub(crate) mod history;
pub(crate) mod inspect;
pub(crate) mod keyrings;
mod late_replicas;
pub mod later_writes;
pub(crate) mod named_keys;
pub mod offline;
pub(crate) mod originals;
mod remains;
mod rewrites;
mod salvage;
mod scan;
pub(crate) mod shards;
pub mod source;
mod survivors;
#[cfg(test)]
pub(crate) mod tests;
mod trial;
mod undelete;
mod write;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use backup::Backup;
pub use buckets::keys_of;
use catalog::Catalog;
use draft::Draft;
pub use error::RebuildError;
pub use forks::Forks;
use node_config::{Config, EncryptionMode};
use node_crypto::keys::{KeyringContents, MasterKey, ProviderError};
use node_storage::replicas::StoragePolicy;
use originals::ListedTransfers;
use raft::{Beginning, CopyAbout, NewLife, Store, View};
use raft_machine::{feed, queries};
use raft_types::commands::BeginRebuild;
use raft_types::named_key::KeyName;
use raft_types::records::{RebuildRecord, SettingsRecord, TransferRecord};
use raft_types::{BackendName, BlobId, BucketName, MillisUtc, PrincipalName};
pub(crate) use remains::Remains;
use scan::Scan;
pub use source::Source;

/// A change of these does not outdate a recovery kit, so nothing else shows that the kit lacks it.
pub(crate) const OUTDATED_LIMITS: &str = "the quotas, budgets and prices are those of the recovery kit or \
    configuration file, and lack any change since it was written; check them with `holdfast admin cluster settings \
    show`, and correct them with `holdfast admin backends set` before you resume the held jobs";

/// Obtains the configured master keys for a keyring.
pub type LoadMaster<'a> = &'a dyn Fn(&KeyringContents) -> Result<Vec<MasterKey>, ProviderError>;

/// Returns the largest replication factor and the policy of stored settings.
pub(crate) type OpenSettings<'a> = &'a dyn Fn(&SettingsRecord) -> Result<(u32, StoragePolicy), RebuildError>;

/// Changes the finished draft before it is committed.
pub type Amend<'a> = &'a dyn Fn(&mut Draft) -> Result<(), RebuildError>;

/// Options supplied by the operator.
#[derive(Debug, Clone, Default)]
pub struct Choices {
    /// Backends that are not read.
    pub without: BTreeSet<BackendName>,
    /// Named keys whose writes after the backup are left out if the key cannot be unwrapped.
    pub without_keys: BTreeSet<KeyName>,
    /// Incarnation whose keyring is used instead of the newest.
    pub keyring_of: Option<u32>,
    /// Owners of buckets that no backup knows.
    pub owners: BTreeMap<BucketName, PrincipalName>,
    /// Writes that are left out, by their first blob.
    pub skip: BTreeSet<BlobId>,
    /// How to handle unencrypted blobs where encrypted ones are expected. If unset, the first one aborts the rebuild.
    pub unencrypted: Option<Unencrypted>,
    /// Whether replicas beyond the configured factor may be deleted. Otherwise they abort the rebuild.
    pub drop_surplus: bool,
}

/// How to handle an unencrypted, and therefore unauthenticated, blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Unencrypted {
    /// Include the data, trusting that it was written while encryption was off.
    Adopt,
    /// Leave the data out and list it in the report.
    Skip,
}

/// Progress of the backend scan.
#[derive(Debug, Clone, Copy, Default)]
pub struct Progress {
    /// Replicas inspected.
    pub copies: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// A rebuild that is committed.
#[derive(Debug)]
pub struct Rebuilt {
    /// The incarnation that the rebuild has started.
    pub incarnation: NewLife,
    /// What the rebuild found.
    pub summary: Summary,
}

/// The outcome of a rebuild.
#[derive(Debug)]
pub struct Summary {
    /// The rebuild's record in the new state.
    pub record: RebuildRecord,
    /// Versions that were brought back and delete markers that were removed, given an earlier state.
    pub undeleted: Option<u64>,
    /// Whether the settings are those of the backup. Otherwise the node's file gives them.
    pub keeps_settings: bool,
    /// The replication factor in those settings.
    pub factor: u32,
    /// Blobs with more replicas than `factor`. The surplus is deleted once `replicate` is resumed.
    pub surplus: u64,
    /// Names the storage classes that those settings lack.
    pub class_warning: Option<String>,
    /// Whether the backends hold writes from before a rollback or from a copy, which the rebuild has merged.
    pub has_other_history: bool,
}

/// The inputs of one rebuild.
pub struct Rebuild<'a> {
    pub(crate) remains: &'a Remains,
    /// Locates the originals of imports. Without it they are assumed to exist.
    pub(crate) config: Option<&'a Config>,
    /// Obtains the master keys.
    pub master: LoadMaster<'a>,
    /// The encryption mode from the node's configuration file.
    pub encryption: EncryptionMode,
    /// The replication factor from the node's configuration file.
    pub factor: u32,
    /// The storage classes from the node's configuration file.
    pub policy: StoragePolicy,
    /// Reads the factor and storage classes from the backup's sealed settings.
    pub(crate) open_settings: OpenSettings<'a>,
    /// The backends that the file names, read or not.
    pub configured: BTreeSet<BackendName>,
    /// The operator's options.
    pub choices: &'a Choices,
    /// An earlier state, whose objects are brought back if they were deleted since.
    pub earlier: Option<View>,
    /// What the caller knows of other histories. The backup's conflict and the backends' markers are added.
    pub forks: Forks,
    /// When the backup's last change was made, if that is known.
    pub last_change: Option<MillisUtc>,
    /// Where peers reach this node.
    pub address: String,
    /// Receives progress reports.
    pub progress: &'a dyn Fn(Progress),
    pub(crate) warn: &'a dyn Fn(String),
    /// Changes the finished draft before it is committed.
    pub amend: Amend<'a>,
}

impl Rebuild<'_> {
    /// Rebuilds into an empty data directory.
    ///
    /// # Errors
    /// Any failure that prevents a complete scan of the backends. The directory stays empty, and the next run skips the
    /// data that this one has verified.
    pub async fn run(
        &self,
        store: Store,
        backup: Option<(&CopyAbout, &mut dyn Read)>,
    ) -> Result<Rebuilt, RebuildError> {
        let (about, copy) = backup.unzip();
        let begin = self.remains.begin(about)?;
        self.run_from(store, copy, begin).await
    }

    async fn run_from(
        &self,
        store: Store,
        copy: Option<&mut dyn Read>,
        begin: BeginRebuild,
    ) -> Result<Rebuilt, RebuildError> {
        let beginning = Beginning {
            address: self.address.clone(),
            above: begin.incarnation.counter,
        };
        let (rebuilding, before) = store.rebuild(copy, begin, &beginning)?;
        let catalog = Catalog::open(rebuilding.scratch()?)?;
        let mut draft = Draft::new(rebuilding);
        let mut forks = self.forks.clone();
        forks.add_marked(&self.remains.sources).await;
        let backup = Backup::with_forks(before, forks)?;
        let summary = self.fill(&mut draft, catalog, backup).await?;
        raft::failpoint::reach(&["rebuild_filled"]).await;
        Ok(Rebuilt {
            incarnation: draft.commit()?,
            summary,
        })
    }

    /// Consumes the catalog and the backup: both hold databases open that the commit moves or discards.
    async fn fill(
        &self,
        draft: &mut Draft,
        catalog: Catalog,
        backup: Backup,
    ) -> Result<Summary, RebuildError> {
        if let Some(incarnation) = self.choices.keyring_of
            && incarnation < backup.incarnation.0
        {
            return Err(RebuildError::BackupAfterKeyring(incarnation));
        }
        draft.keep_accepted_file(&backup.view)?;
        self.remains.adopt_backends(draft, &self.choices.without)?;
        let settings = queries::settings(&draft.view())?;
        let keeps_settings = settings.is_some();
        if !keeps_settings {
            (self.warn)(OUTDATED_LIMITS.to_owned());
        }
        self.remove_unconfigured(draft)?;
        let (factor, mut policy) = match &settings {
            Some(row) => (self.open_settings)(row)?,
            None => (self.factor, self.policy.clone()),
        };
        let class_warning = classes::add_later_classes(&mut policy, &self.policy);
        let forked_keyrings = self.adopt_keyrings(draft, &backup).await?;
        if !self.remains.is_keyring_complete {
            buckets::note_incomplete_keyring(draft)?;
        }
        let earlier = self.earlier.clone().map(Backup::new).transpose()?;
        if let Some(earlier) = &earlier {
            undelete::prepare(draft, &catalog, &earlier.view)?;
        }
        let keyring = buckets::unlock(draft, self.master, self.choices)?;
        let quarantined_keyrings = self.quarantined_keyrings(&backup).await?;
        let scan = Scan {
            rebuild: self,
            keyring: &keyring,
            forked_keyrings: &forked_keys::unlock_each(&forked_keyrings, self.master),
            quarantined_keyrings: &forked_keys::unlock_each(&quarantined_keyrings, self.master),
            catalog: &catalog,
            backup: &backup,
            policy: &policy,
            earlier: earlier.as_ref(),
        };
        scan.read_backends(draft).await?;
        scan.decode_shards(draft).await?;
        backup::update_replicas(draft, &catalog, self.remains)?;
        classes::repeat_transitions(draft, &backup, &policy)?;
        let undeleted = earlier
            .as_ref()
            .map(|earlier| undelete::run(&scan, draft, earlier))
            .transpose()?;
        writes::adopt_all(&scan, draft)?;
        let transfers = self.list_originals(draft, &catalog).await?;
        transfers.record_missing(&catalog, draft)?;
        survivors::note_all(&scan, &transfers, draft)?;
        let surplus = draft.blobs_with_more_replicas(factor, &policy, self.remains)?;
        // The settings of a backup can be changed only in a cluster that runs.
        if surplus > 0 && !keeps_settings && !self.choices.drop_surplus {
            return Err(RebuildError::Surplus {
                blobs: surplus,
                factor,
            });
        }
        salvage::mark_suspects(draft, &catalog)?;
        history::note_losses(draft, &backup, self.remains)?;
        if !keeps_settings {
            self.warn_of_inactive_quotas(&draft.view())?;
        }
        // Without a backup, it is unknown whether any bucket recorded events.
        if backup.incarnation.0 == 0 || feed::latest_clock(&backup.view)?.is_some() {
            (self.warn)(feed::SEQUENCER_WARNING.to_owned());
        }
        (self.amend)(draft)?;
        Ok(Summary {
            undeleted,
            record: queries::rebuild(&draft.view())?.ok_or(RebuildError::Lost("its own record"))?,
            keeps_settings,
            factor,
            surplus,
            class_warning,
            has_other_history: backup.has_forked() || backup.have_both_served,
        })
    }

    /// Nothing on the backends records the id of an unencrypted bucket, so it may differ from that of its quota.
    fn warn_of_inactive_quotas(&self, view: &View) -> Result<(), RebuildError> {
        for (name, own) in &self.policy.buckets {
            if let Some((id, _)) = queries::bucket_by_name(view, name)?
                && let Some(warning) = own.inactive_quota_warning(name, id)
            {
                (self.warn)(warning);
            }
        }
        Ok(())
    }

    /// Adds the buckets and keys that the backup lacks. Returns the keyrings of an incarnation that has forked.
    async fn adopt_keyrings(
        &self,
        draft: &mut Draft,
        backup: &Backup,
    ) -> Result<Vec<KeyringContents>, RebuildError> {
        let Some(newest) = &self.remains.keyring else {
            return Ok(Vec::new());
        };
        let incarnation = u32::try_from(newest.incarnation).unwrap_or(u32::MAX);
        let read_each =
            |incarnation| forked_keys::read_each(&self.remains.sources, incarnation, self.master, self.warn);
        if !backup.forks.contains(incarnation) || incarnation < backup.incarnation.0 {
            buckets::adopt_keyring(draft, newest, backup, self.choices)?;
            // An earlier rebuild has left the newest keyring. The fork's own keyrings still name the skipped writes.
            if backup.has_forked() {
                return read_each(backup.incarnation.0).await;
            }
            return Ok(Vec::new());
        }
        let keyrings = read_each(incarnation).await?;
        for keyring in &keyrings {
            forked_keys::adopt_additions(draft, keyring, backup, self.choices)?;
        }
        Ok(keyrings)
    }

    /// The backup's keys and those of each incarnation that it has in quarantine. Empty without a quarantine.
    async fn quarantined_keyrings(&self, backup: &Backup) -> Result<Vec<KeyringContents>, RebuildError> {
        let mut incarnations = queries::incarnations(&backup.view)?;
        incarnations.retain(|(counter, row)| *counter < backup.incarnation && row.quarantine_ended.is_none());
        if incarnations.is_empty() {
            return Ok(Vec::new());
        }
        let mut keyrings = vec![keys_of(&backup.view)?];
        for (counter, _) in incarnations {
            // A keyring that cannot be read only leaves some skipped writes without a name.
            keyrings
                .extend(forked_keys::read_each(&self.remains.sources, counter.0, self.master, &drop).await?);
        }
        Ok(keyrings)
    }

    /// Lists the originals on the backends that are read.
    async fn list_originals(
        &self,
        draft: &Draft,
        catalog: &Catalog,
    ) -> Result<ListedTransfers, RebuildError> {
        let Some(config) = self.config else {
            return Ok(ListedTransfers::default());
        };
        let is_read = |row: &TransferRecord| row.spec.backend.is_some_and(|id| self.remains.reads(id));
        ListedTransfers::list(config, &draft.view(), catalog, &is_read, self.warn).await
    }

    /// Removes the backends that are left out and not configured. A node does not start if its file omits one in use.
    fn remove_unconfigured(&self, draft: &mut Draft) -> Result<(), RebuildError> {
        for (id, row) in queries::backends(&draft.view())? {
            if row.state.takes_replicas() && !self.configured.contains(&row.name) {
                draft.remove_backend(id)?;
            }
        }
        Ok(())
    }
}
