//! The settings of a node with `cluster.settings_file`: it follows the cluster, and keeps that file current.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use node_common::findings::Code;
use node_config::{ClusterSettings, Config, FileEdit, FileSource, SavedCluster};
use node_server::lifecycle::AssembleError;
use node_server::pki::{Existing, write_file};
use node_storage::jobs::{BackgroundTask, LocalNodeStatus, StatePoll, StepError};
use parking_lot::Mutex;
use raft_machine::{pair, queries};
use raft_types::keys::Table;
use raft_types::records::SettingsRecord;

use super::accepted_file::log_warnings;
use super::agreement::{Agreed, Agreement, Load, SettingsError};
use super::file_users::{AdmittedUsers, FileVersions, HeldUsers, entries_by_user};
use super::users::copy_user;

const SAVE_INTERVAL: Duration = Duration::from_millis(250);

/// This node's configuration as of its last reload.
pub type LoadedConfig = Arc<Mutex<Config>>;

impl Agreement {
    /// Returns the cluster settings. The saved copy is proposed only to a cluster that has none, so a node that was
    /// down never brings old settings back.
    ///
    /// Cluster keys in the node's file can be edited if the cluster still has the values that the edit replaces.
    pub(super) async fn reach_managed(
        &self,
        load: Load,
        own: &ClusterSettings,
    ) -> Result<Agreed, SettingsError> {
        self.check_secret()?;
        if self.revision()? == 0 && !own.backends.is_empty() {
            self.validate(own)?;
            Box::pin(self.prepare(own)).await?;
            self.offer(own, self.fingerprint(own)).await?;
        }
        let (_, present) = self.present()?;
        // A node gets a vote only after its first offer, which changes nothing.
        if queries::node(&self.metadata.local(), self.node)?.is_none_or(|node| node.seen.is_none()) {
            self.offer(&present, self.fingerprint(&present)).await?;
        }
        let has_buckets = |keys: &serde_json::Value| keys.get("buckets").is_some();
        let had_buckets = own.file.saved.file_keys.as_ref().is_some_and(has_buckets);
        if had_buckets && !has_buckets(&own.file.cluster_keys) && !present.declared_buckets.is_empty() {
            tracing::warn!(
                "`buckets` was removed from this node's file, but the declared policies and rules stay in force in \
                 the cluster settings; remove them with `holdfast admin cluster settings apply`"
            );
        }
        loop {
            match Box::pin(self.apply_edit(load, &own.file)).await {
                Ok(()) => return Ok(Agreed::Others(Box::new(self.present()?.1))),
                Err(SettingsError::Changed) => {}
                Err(error) => return Err(error.of_merge()),
            }
        }
    }

    async fn apply_edit(&self, load: Load, file: &FileSource) -> Result<(), SettingsError> {
        let row = queries::settings(&self.metadata.local())?.ok_or(SettingsError::Missing)?;
        let present = self.open(&row)?;
        let Some(file_keys) = &file.saved.file_keys else {
            return Ok(());
        };
        let edit = FileEdit::since(&present, file_keys, file);
        if edit.old == edit.new && file.saved.held_users.is_empty() {
            return Ok(());
        }
        let is_paired = pair::get(&self.metadata.local())?.is_some();
        let old = old_version(&edit, &present);
        // Without the old version, nothing shows whether the edit is older than the settings.
        let is_unknown = is_paired && old.is_none();
        // The nodes of a demo share one configuration, so none has an outdated version.
        let may_be_stale = !file.is_demo && !edit.is_in_effect(&present);
        if is_unknown || may_be_stale && checked_part(&edit, file, is_paired).is_stale(&present)? {
            if is_paired {
                Box::pin(self.apply_removals(&edit, &file.saved.held_users, &row, &present)).await?;
            }
            return Ok(());
        }
        let old = old.as_ref().unwrap_or(&present);
        let admitted = Box::pin(self.merge_edit(load, edit, file, old, &present, is_paired)).await?;
        if admitted.settings.document() != present.document() || !admitted.deletions.is_empty() {
            self.validate_document(&admitted.settings)?;
            Box::pin(self.prepare(&admitted.to_prepare)).await?;
            self.replace_after(admitted.deletions, &row, &admitted.settings)
                .await?;
            log_warnings(&admitted.warnings);
        }
        file.held_users.get_or_init(|| admitted.held);
        Ok(())
    }

    async fn merge_edit(
        &self,
        load: Load,
        edit: FileEdit,
        file: &FileSource,
        old: &ClusterSettings,
        present: &ClusterSettings,
        is_paired: bool,
    ) -> Result<AdmittedUsers, SettingsError> {
        // A version of the file may be invalid together with an admin's changes.
        let new = match present.with_keys(&edit.new) {
            Ok(new) => new,
            Err(_) => edit.reconcile(present)?.0,
        };
        let saved = Some(&file.saved.settings).filter(|saved| is_paired && !saved.is_empty());
        let saved = saved.and_then(|saved| ClusterSettings::read(saved).ok());
        let versions = FileVersions {
            old,
            new: &new,
            current: present,
            held: &file.saved.held_users,
            load,
            last_seen: is_paired.then(|| saved.as_ref().unwrap_or(present)),
        };
        Box::pin(self.admit_users(&versions, edit)).await
    }

    /// Removes the users that a stale edit removes, and applies nothing else of it.
    async fn apply_removals(
        &self,
        edit: &FileEdit,
        held: &HeldUsers,
        row: &SettingsRecord,
        present: &ClusterSettings,
    ) -> Result<(), SettingsError> {
        let [old, new] = [&edit.old, &edit.new].map(entries_by_user);
        let settings = present.edited(|document| {
            for name in old.keys().filter(|name| !new.contains_key(*name)) {
                copy_user(document, name, &serde_json::Value::Null);
            }
        })?;
        let copies = Box::pin(self.remove_copies(edit, held)).await?;
        if settings.document() == present.document() && copies.is_empty() {
            return Ok(());
        }
        self.validate(&settings)?;
        Box::pin(self.prepare(&settings)).await?;
        self.replace_after(copies.into_values().collect(), row, &settings)
            .await
    }

    /// What a machine without metadata must know of the cluster. `own` are the settings of this node's file.
    pub fn describe(&self, own: &ClusterSettings) -> Result<SavedCluster, SettingsError> {
        let view = self.metadata.local();
        let settings = self.settings_in(&view)?.1.with_credentials_of(own)?;
        // After a restore, the other machines still hold disks but are not members yet.
        let owners = settings.backends.iter().filter_map(|backend| backend.node());
        let known = owners.filter_map(|node| own.file.saved.members.get_key_value(node.as_str()));
        let mut members: BTreeMap<_, _> = known
            .map(|(name, address)| (name.clone(), address.clone()))
            .collect();
        for (_, node) in queries::nodes(&view)? {
            if !node.address.is_empty() {
                members.insert(node.name.to_string(), node.address);
            }
        }
        Ok(SavedCluster {
            settings: std::str::from_utf8(settings.document())?.to_owned(),
            members,
            is_founded: true,
            ..SavedCluster::default()
        })
    }
}

/// `present` with the keys of the old file, or with only its users if an admin's changes have made the rest invalid.
fn old_version(edit: &FileEdit, present: &ClusterSettings) -> Option<ClusterSettings> {
    let with_users = |document: &mut serde_json::Value| {
        for name in entries_by_user(&edit.old).keys() {
            copy_user(document, name, &edit.old);
        }
    };
    present
        .with_keys(&edit.old)
        .or_else(|_| present.edited(with_users))
        .ok()
}

/// The part of `edit` that can make it stale. The users of a paired site and the held-back ones are decided one by one.
fn checked_part(edit: &FileEdit, file: &FileSource, is_paired: bool) -> FileEdit {
    let [old, new] = [&edit.old, &edit.new].map(entries_by_user);
    let mut base = edit.old.clone();
    for name in old.keys().chain(new.keys()) {
        if old.get(name) != new.get(name) && (is_paired || file.saved.held_users.contains_key(name)) {
            copy_user(&mut base, name, &edit.new);
        }
    }
    FileEdit {
        old: base,
        new: edit.new.clone(),
    }
}

/// Returns the task that rewrites `cluster.settings_file` whenever the settings, the members or the node's own file
/// change.
pub fn keep_saved(agreement: Arc<Agreement>, config: LoadedConfig) -> impl BackgroundTask {
    KeepSaved {
        poll: StatePoll::woken_by(Table::Settings, &agreement.metadata),
        agreement,
        config,
        saved: None,
    }
}

struct KeepSaved {
    agreement: Arc<Agreement>,
    config: LoadedConfig,
    /// `None` until a save succeeds, and after one fails.
    saved: Option<SavedFrom>,
    poll: StatePoll,
}

struct SavedFrom {
    revisions: [Option<u64>; 2],
    own: ClusterSettings,
}

impl BackgroundTask for KeepSaved {
    const NAME: &'static str = "settings-file";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        self.poll.next(&self.agreement.metadata, SAVE_INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let file = Arc::clone(&self.config.lock().cluster.file);
        let revisions = [Table::Settings, Table::Nodes]
            .map(|table| queries::revision(&self.agreement.metadata.local(), table).ok());
        if let Some(saved) = &self.saved
            && saved.revisions == revisions
            && Arc::ptr_eq(&saved.own.file, &file)
        {
            self.poll.set_idle();
            return Ok(());
        }
        self.saved = None;
        let own = self.config.lock().cluster.clone();
        save(&self.agreement, &own).await?;
        self.saved = Some(SavedFrom { revisions, own });
        Ok(())
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem =
            why.map(|why| format!("it cannot update cluster.settings_file, which a restore needs: {why}"));
        status.set_problem(Code::SettingsNotSaved, problem);
    }
}

async fn save(agreement: &Agreement, own: &ClusterSettings) -> Result<(), AssembleError> {
    let Some(path) = own.file.settings_file.clone() else {
        return Ok(());
    };
    let file_keys = if own.file.has_conflict.load(Ordering::Relaxed) {
        own.file.saved.file_keys.clone()
    } else {
        Some(own.file.cluster_keys.clone())
    };
    let saved = SavedCluster {
        founders: own.file.saved.founders.clone(),
        file_keys,
        held_users: own
            .file
            .held_users
            .get()
            .unwrap_or(&own.file.saved.held_users)
            .clone(),
        ..agreement.describe(own)?
    };
    let text = saved.seal(&agreement.secret)?;
    Ok(raft_time::spawn_blocking(move || write_file(&path, &text, 0o600, Existing::Replace)).await??)
}
