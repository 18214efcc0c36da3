//! The cluster secret: 32 random bytes, the same on every node.
//!
//! Without `cluster.secret_file`, a node generates its own. The secret opens the backups of the data directory, so it
//! must outlast that directory: it goes into [`FOLDER`], if the installation has created one. Otherwise it goes into
//! the data directory, the only place that is known to be writable and permanent. A secret is never moved.

use std::path::{Path, PathBuf};
use std::{fs, io};

use api_s3::s3::TokenKey;
use node_config::NodeConfig;
use node_crypto::keys::{KeyFileError, create_key_file};
use node_crypto::{ClusterSecret, Purpose};

/// The directory for a generated secret, beside a data directory that is named `metadata`.
pub const FOLDER: &str = "cluster-secret";
/// With any other name, the data directories of several nodes could be beside one [`FOLDER`].
const METADATA: &str = "metadata";
const FILE: &str = "cluster.secret";
/// Marks a data directory whose secret is in [`FOLDER`], so that it gets no new secret if it is moved alone.
const KEPT_OUTSIDE: &str = "SECRET_OUTSIDE";
/// The derivation label of the listing token key.
const TOKENS: &[u8] = b"continuation tokens";

/// Reads the configured secret, or else the node's own, which is generated on its first start.
///
/// # Errors
/// The secret cannot be created or read, or is invalid.
pub fn open(local: &NodeConfig) -> Result<ClusterSecret, KeyFileError> {
    match configured(local) {
        Some(path) => ClusterSecret::from_file(path),
        None => open_own(&local.data_dir),
    }
}

fn open_own(data_dir: &Path) -> Result<ClusterSecret, KeyFileError> {
    let path = own_place(data_dir);
    let marker = data_dir.join(KEPT_OUTSIDE);
    if !path.exists() {
        if marker.exists() {
            let source = io::Error::other(format!(
                "it is missing. This node kept its secret in {FOLDER}/{FILE} beside its data directory; copy it from \
                 there, or from an unpacked recovery kit. If it is lost, delete {} to generate a new one, which opens \
                 no earlier backup or stored credential",
                marker.display()
            ));
            return Err(KeyFileError::Io { path, source });
        }
        create_key_file(&path)?;
    }
    if !path.starts_with(data_dir) && !marker.exists() {
        fs::write(&marker, "").map_err(|source| KeyFileError::Io { path: marker, source })?;
    }
    ClusterSecret::from_file(&path)
}

/// Reads the cluster's existing secret. Never generates one, because a new secret could decrypt nothing.
///
/// # Errors
/// The secret is missing or invalid.
pub fn of_earlier_incarnation(local: &NodeConfig) -> Result<ClusterSecret, KeyFileError> {
    ClusterSecret::from_file(&place(local))
}

/// The path of this node's secret.
pub fn place(local: &NodeConfig) -> PathBuf {
    configured(local).map_or_else(|| own_place(&local.data_dir), Path::to_owned)
}

fn configured(local: &NodeConfig) -> Option<&Path> {
    local.cluster.as_ref()?.secret_file.as_deref()
}

/// The path of the secret of a node without `cluster.secret_file`.
pub fn own_place(data_dir: &Path) -> PathBuf {
    let inside = data_dir.join(FILE);
    let folder = data_dir.with_file_name(FOLDER);
    if data_dir.ends_with(METADATA) && folder.is_dir() && !inside.exists() {
        folder.join(FILE)
    } else {
        inside
    }
}

/// The key that authenticates the tokens of listings.
pub fn token_key(secret: &ClusterSecret) -> TokenKey {
    TokenKey::new(&secret.mac(Purpose::ListTokens, TOKENS))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn machine(folders: &[&str]) -> TempDir {
        let root = TempDir::new().unwrap();
        for folder in folders {
            fs::create_dir(root.path().join(folder)).unwrap();
        }
        root
    }

    fn fingerprint(data_dir: &Path) -> Vec<u8> {
        open_own(data_dir).unwrap().mac(Purpose::Backups, b"").to_vec()
    }

    #[test]
    fn a_new_secret_outlasts_the_data_directory() {
        let root = machine(&[METADATA, FOLDER]);
        let data_dir = root.path().join(METADATA);
        let first = fingerprint(&data_dir);
        fs::remove_dir_all(&data_dir).unwrap();
        fs::create_dir(&data_dir).unwrap();
        assert_eq!(fingerprint(&data_dir), first);
    }

    #[test]
    fn an_existing_secret_stays_in_the_data_directory() {
        let root = machine(&[METADATA]);
        let data_dir = root.path().join(METADATA);
        let first = fingerprint(&data_dir);
        let folder = root.path().join(FOLDER);
        fs::create_dir(&folder).unwrap();
        assert_eq!(fingerprint(&data_dir), first);
        assert_eq!(fs::read_dir(folder).unwrap().count(), 0);
    }

    #[test]
    fn a_data_directory_that_is_moved_alone_gets_no_new_secret() {
        let root = machine(&[METADATA, FOLDER]);
        let data_dir = root.path().join(METADATA);
        let first = fingerprint(&data_dir);
        let moved = root.path().join("moved");
        fs::rename(&data_dir, &moved).unwrap();
        let error = open_own(&moved).err().unwrap().to_string();
        assert!(error.contains("cluster-secret/cluster.secret"), "{error}");

        fs::copy(own_place(&data_dir), own_place(&moved)).unwrap();
        assert_eq!(fingerprint(&moved), first);
    }
}
