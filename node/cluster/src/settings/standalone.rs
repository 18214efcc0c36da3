//! The settings of `holdfast serve DIR`: the environment's key pair, buckets, domain and encryption apply on top of
//! what an admin has set.

use node_config::{ClusterSettings, EncryptionMode, FileSource};
use raft_machine::{Fault, queries};
use serde_json::Value as Json;

use super::agreement::{Agreed, Agreement, SettingsError};
use super::validator::InvalidSettings;

impl Agreement {
    /// Without this check, a forgotten variable would turn encryption off.
    pub(super) fn check_folder_key(&self, own: &ClusterSettings) -> Result<(), InvalidSettings> {
        if !encrypts(own) && self.present().is_ok_and(|(_, present)| encrypts(&present)) {
            return Err(InvalidSettings::EncryptedFolder);
        }
        Ok(())
    }

    /// Whether the settings are from an earlier incarnation. A start with a kit's configuration reports them as its own
    /// file, so an offer of the generated settings would replace them.
    pub(super) fn has_restored_settings(&self) -> Result<bool, Fault> {
        let row = queries::settings(&self.metadata.local())?;
        Ok(row.is_some_and(|row| row.node != self.node && self.open(&row).is_ok()))
    }

    /// Brings the environment into settings that an admin has replaced.
    pub(super) async fn reach_standalone(&self, own: &ClusterSettings) -> Result<Agreed, SettingsError> {
        let source = &own.file;
        let (_, present) = self.present()?;
        let wanted = present.edited(|json| overlay(json, source))?;
        if wanted.document() != present.document() {
            self.edit(|json| overlay(json, source)).await?;
            tracing::info!("updated the cluster settings from the environment");
        }
        self.check_backends(&wanted)?;
        Box::pin(self.seed(own)).await?;
        Ok(Agreed::Others(Box::new(wanted)))
    }
}

fn encrypts(settings: &ClusterSettings) -> bool {
    settings.encryption.mode == EncryptionMode::On
}

/// Sets the root user's key pair and any domain, adds the missing buckets, and turns encryption on if there is a master
/// key.
pub(super) fn overlay(settings: &mut Json, source: &FileSource) {
    if source.cluster_keys["encryption"]["enabled"].as_bool() == Some(true) {
        settings["encryption"]["enabled"] = true.into();
    }
    if let Some(domain) = source.cluster_keys["server"]["domain"].as_str() {
        settings["server"]["domain"] = domain.into();
    }

    let root = &source.cluster_keys["users"][0];
    let mut users = items(settings, "users");
    // Restored settings may have the key under another name.
    let position = ["name", "access_key_id"]
        .into_iter()
        .find_map(|key| users.iter().position(|user| user[key] == root[key]));
    if let Some(position) = position {
        for key in ["access_key_id", "secret_access_key"] {
            users[position][key] = root[key].clone();
        }
    } else {
        users.push(root.clone());
    }
    settings["users"] = users.into();

    let mut buckets = items(settings, "buckets");
    let mut missing = items(&source.cluster_keys, "buckets");
    missing.retain(|new| buckets.iter().all(|old| old["name"] != new["name"]));
    if !missing.is_empty() {
        buckets.append(&mut missing);
        settings["buckets"] = buckets.into();
    }
}

fn items(settings: &Json, key: &str) -> Vec<Json> {
    settings[key].as_array().cloned().unwrap_or_default()
}

/// Refuses a change of the root user's key pair, the domain or encryption, which the next start would undo, and of
/// that user's name, by which a rotation finds the old pair. `own` are the settings that this node has loaded.
pub fn check_root(own: &ClusterSettings, new: &ClusterSettings) -> Result<(), &'static str> {
    let Some(root) = own.users.first().filter(|_| own.file.is_standalone) else {
        return Ok(());
    };
    if encrypts(own) && !encrypts(new) {
        return Err(
            "`serve DIR` encrypts while HOLDFAST_MASTER_KEY_FILE is set; keep `encryption.enabled: true`, or \
                    move to a configuration file",
        );
    }
    if own.domain.is_some() && own.domain != new.domain {
        return Err("`serve DIR` takes `server.domain` from MINIO_DOMAIN; change or unset that variable");
    }
    let is_kept = new.users.iter().any(|user| {
        user.name == root.name
            && user.credential.access_key_id == root.credential.access_key_id
            && user.credential.secret_access_key.expose() == root.credential.secret_access_key.expose()
    });
    is_kept.then_some(()).ok_or(
        "`serve DIR` takes the user `root` from the environment; keep its name and key pair as `holdfast admin \
         cluster settings show` prints them, and change the pair in the environment",
    )
}
