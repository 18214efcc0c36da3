//! Managed settings: the cluster holds them, and each node keeps a copy in `cluster.settings_file` (ADR 48).
//!
//! The copy outlives the data directory. It tells a node without metadata which disks to serve, where its peers are,
//! and that it must not found a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::{fmt, io};

use node_crypto::{ClusterSecret, Purpose};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The first line of the file, and the associated data of the rest.
const HEADER: &str = "holdfast cluster settings 1";

/// The content of `cluster.settings_file`. Secret.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedCluster {
    /// The settings document.
    pub settings: String,
    /// Peer addresses by node name.
    pub members: BTreeMap<String, String>,
    /// What `init` wrote to `cluster.peers`, without the entries that an operator has edited since.
    pub founders: BTreeMap<String, String>,
    /// Whether the cluster exists.
    pub is_founded: bool,
    /// The token with which this node joins, until it has joined.
    pub join_token: Option<String>,
    /// The cluster keys of this node's file when it was last loaded.
    pub file_keys: Option<Json>,
    /// The users in `file_keys` whose change is held back. The next reload retries them.
    pub held_users: BTreeMap<String, Json>,
}

/// The keys that a configuration file sets, with variables expanded. Secret.
#[derive(Default)]
pub struct FileSource {
    /// The node-local keys.
    pub node_keys: Json,
    /// With the connection keys.
    pub cluster_keys: Json,
    /// `cluster.settings_file`.
    pub settings_file: Option<PathBuf>,
    /// Its content; the default while it does not exist.
    pub saved: SavedCluster,
    /// Set if the node has started without its file's edit. `saved.file_keys` then stays the base of the next edit.
    pub has_conflict: AtomicBool,
    /// Set once the file's edit is merged into the settings. It then replaces `saved.held_users`.
    pub held_users: OnceLock<BTreeMap<String, Json>>,
    /// Why the file's edit is invalid together with `saved`. A node still starts, but a check of the file fails.
    pub edit_problems: Option<crate::Problems>,
    /// Why the default `data_dir` may not be persistent.
    pub data_dir_warning: Option<crate::Warning>,
    /// Whether `holdfast serve DIR` has generated the keys from the environment.
    pub is_standalone: bool,
    /// Whether `holdfast demo` has generated the keys, for managed settings. They are complete, and the same on all nodes.
    pub is_demo: bool,
    /// The names of the environment variables that the file refers to.
    pub variables: BTreeSet<String>,
}

impl fmt::Debug for FileSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileSource(..)")
    }
}

impl FileSource {
    /// Whether the cluster holds the settings, so that the node keeps a copy in `cluster.settings_file`.
    pub fn is_managed(&self) -> bool {
        self.settings_file.is_some()
    }
}

impl SavedCluster {
    /// The text of the file.
    pub fn seal(&self, secret: &ClusterSecret) -> io::Result<String> {
        let sealed = secret.seal(Purpose::Settings, HEADER.as_bytes(), &serde_json::to_vec(self)?);
        Ok(format!(
            "{HEADER}\n{}\n",
            hex::encode(sealed.map_err(io::Error::other)?)
        ))
    }

    /// Reads and decrypts the saved copy. Returns the default if `path` does not exist.
    pub fn read(path: &Path, secret_file: &Path) -> io::Result<Self> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            text => text?,
        };
        let secret = ClusterSecret::from_file(secret_file).map_err(io::Error::other)?;
        let sealed = text
            .strip_prefix(HEADER)
            .and_then(|rest| hex::decode(rest.trim()).ok());
        let json = sealed.and_then(|sealed| secret.open(Purpose::Settings, HEADER.as_bytes(), &sealed).ok());
        let why = "it is damaged or belongs to another cluster secret; if the secret is right, delete the file, and the \
            node fetches the settings from its cluster";
        Ok(serde_json::from_slice(
            &json.ok_or_else(|| io::Error::other(why))?,
        )?)
    }
}
