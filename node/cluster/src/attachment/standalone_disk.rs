//! A folder of `holdfast serve DIR` uses its own objects, wherever it is copied or moved.
//!
//! The cluster settings and recovery kits hold the disk's absolute path. In a copy, that path leads to the original's
//! objects. They have the expected identity, so the identity check does not keep the copy from deleting them.

use std::path::{Path, PathBuf};

use node_backend::identity::Found;
use node_backend::{BackendKey, KeyPrefix};
use node_config::{BackendKind, BackendSettings, ClusterSettings, Config, NodeConfig};
use node_server::lifecycle::AssembleError;
use node_storage::jobs::request_recheck;
use raft_machine::queries;
use serde_json::Value as Json;

use super::access::BackendAccess;
use super::open::found_on;
use crate::settings::agreement::{Agreed, Agreement};

/// Tells the folder apart from that of a configured node, whose users and backends `serve DIR` would replace.
pub const MARKER: &str = "STANDALONE";
/// The data directory within the folder.
pub const METADATA: &str = "metadata";
/// The disk's directory within the folder.
pub const OBJECTS: &str = "objects";
/// The disk's backend name.
pub const DISK: &str = "disk";

/// The `serve DIR` folder in which `path` is the entry `name`.
pub fn folder_of<'a>(path: &'a Path, name: &str) -> Option<&'a Path> {
    path.parent()
        .filter(|folder| path.ends_with(name) && folder.join(MARKER).exists())
}

fn is_same_directory(one: &Path, other: &Path) -> bool {
    one == other || matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

fn disk_in(settings: &ClusterSettings) -> Option<(&BackendSettings, &Path)> {
    settings.backends.iter().find_map(|backend| match &backend.kind {
        BackendKind::Fs { path, .. } if backend.name.as_str() == DISK => Some((backend, path.as_path())),
        _ => None,
    })
}

/// A disk whose path in the settings leads out of this node's folder.
struct Relocation {
    /// The disk at `own`.
    disk: BackendSettings,
    stored: PathBuf,
    own: PathBuf,
}

impl Relocation {
    /// `file` holds the settings that this node has loaded. A path that an operator has chosen stays: one that the
    /// configuration file names, or one that `serve DIR` cannot have generated.
    fn find(local: &NodeConfig, file: &ClusterSettings, settings: &ClusterSettings) -> Option<Self> {
        let data_dir = std::path::absolute(&local.data_dir).ok()?;
        let own = folder_of(&data_dir, METADATA)?.join(OBJECTS);
        let file_names_another = file.file.cluster_keys.get("backends").is_some()
            && disk_in(file).is_none_or(|(_, path)| !is_same_directory(path, &own));
        let (disk, stored) = disk_in(settings)?;
        if file_names_another || !stored.ends_with(OBJECTS) || is_same_directory(stored, &own) {
            return None;
        }
        let mut disk = disk.clone();
        if let BackendKind::Fs { path, .. } = &mut disk.kind {
            path.clone_from(&own);
        }
        Some(Self {
            disk,
            stored: stored.to_owned(),
            own,
        })
    }

    fn leaves_another_folder(&self) -> bool {
        folder_of(&self.stored, OBJECTS).is_some()
    }

    /// An incomplete copy must report its missing objects instead of using the original's, so it needs no identity.
    async fn is_due(&self, agreement: &Agreement, access: &BackendAccess) -> Result<bool, AssembleError> {
        if self.leaves_another_folder() {
            return Ok(true);
        }
        let Ok(Found::Identity(found)) = Box::pin(found_on(&self.disk, access, None)).await else {
            return Ok(false);
        };
        let row = queries::backend_by_name(&agreement.metadata.local(), &self.disk.name)?;
        Ok(row.is_some_and(|(_, row)| row.nonce == found.nonce))
    }

    fn apply(&self, settings: &mut Json) {
        for backend in settings["backends"].as_array_mut().into_iter().flatten() {
            if backend["name"] == DISK {
                // Prevents `${VAR}` expansion.
                backend["path"] = self.own.to_string_lossy().replace('$', "$$").into();
            }
        }
    }
}

/// Like [`Agreement::reach_at_start`], and points the settings of a copied or moved folder at its own objects.
pub async fn agree_on_settings(
    agreement: &Agreement,
    local: &NodeConfig,
    file: &ClusterSettings,
    access: &BackendAccess,
) -> Result<Agreed, AssembleError> {
    // The agreement replaces or reports settings that are missing or unreadable. A kit's copy applies then.
    let find = || match agreement.present() {
        Ok((_, present)) => Relocation::find(local, file, &present),
        Err(_) => Relocation::find(local, file, file),
    };
    let mut due = find();
    if let Some(relocation) = &due
        && !relocation.is_due(agreement, access).await?
    {
        due = None;
    }
    let Some(relocation) = due else {
        return Ok(Box::pin(agreement.reach_at_start(file)).await?);
    };
    tracing::warn!(
        stored = %relocation.stored.display(),
        own = %relocation.own.display(),
        "this folder was copied or moved; using its own objects instead of the stored path, and checking that none are missing"
    );
    // This metadata may have written to the stored path. The request comes first, so that a crash cannot skip it.
    if !Box::pin(request_recheck(&agreement.metadata, &relocation.disk.name)).await {
        return Err(format!(
            "cannot request a check of {}; start the node again",
            relocation.own.display()
        )
        .into());
    }
    // Before the edit, which would count as an admin's change and keep the file from replacing the settings.
    let agreed = Box::pin(agreement.reach_at_start(file)).await?;
    if find().is_none() {
        return Ok(agreed);
    }
    Box::pin(agreement.edit(|json| relocation.apply(json))).await?;
    Ok(Agreed::Others(Box::new(agreement.present()?.1)))
}

/// Points an offline command at the folder's own objects, if its backends come from a kit of the original.
pub fn resolve_offline(config: &mut Config) {
    let Some(relocation) = Relocation::find(&config.node, &config.cluster, &config.cluster) else {
        return;
    };
    // There may be no metadata to compare the identity with. Each command checks it when it opens the disk.
    let has_identity =
        BackendKey::identity(&KeyPrefix::root()).is_ok_and(|key| relocation.own.join(key.as_str()).exists());
    if has_identity || relocation.leaves_another_folder() {
        for backend in &mut config.cluster.backends {
            if backend.name == relocation.disk.name {
                backend.clone_from(&relocation.disk);
            }
        }
    }
}

/// Refuses settings that lead to another folder's objects, such as those that were saved from the original.
pub fn check_disk(config: &Config, new: &ClusterSettings) -> Result<(), String> {
    match Relocation::find(&config.node, &config.cluster, new) {
        Some(relocation) if relocation.leaves_another_folder() => Err(format!(
            "{} belongs to another `serve DIR` folder; set the path of backend {DISK} to {}",
            relocation.stored.display(),
            relocation.own.display()
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use node_config::Loader;
    use serde_json::json;

    use super::*;

    #[test]
    fn offline_commands_replace_only_a_generated_path() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        fs::create_dir_all(root.join("objects/.holdfast")).unwrap();
        for name in [MARKER, "objects/.holdfast/identity"] {
            fs::write(root.join(name), "").unwrap();
        }
        for (stored, is_from_kit, is_replaced) in [
            ("/srv/original/objects", true, true),
            ("/srv/original/objects", false, false),
            ("/srv/chosen", true, false),
        ] {
            let text = json!({"data_dir": root.join(METADATA), "backends": [{"name": DISK, "path": stored}]});
            let mut config = Loader::new()
                .text("test", &text.to_string())
                .load()
                .unwrap()
                .config;
            if is_from_kit {
                config.cluster.file = Arc::default();
            }
            resolve_offline(&mut config);
            let (_, path) = disk_in(&config.cluster).unwrap();
            assert_eq!(path.starts_with(root), is_replaced, "{stored} {is_from_kit}");
        }
    }
}
