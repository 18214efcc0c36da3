//! The cluster secret: 32 random bytes, the same on every node. A single-node cluster keeps its own in the
//! data directory.

use std::path::PathBuf;

use api_s3::s3::TokenKey;
use node_config::NodeConfig;
use node_crypto::keys::{KeyFileError, create_key_file};
use node_crypto::{ClusterSecret, Purpose};

/// Its file in the data directory.
const FILE: &str = "cluster.secret";
/// The derivation label of the listing token key.
const TOKENS: &[u8] = b"continuation tokens";

/// Reads the configured secret, or else the one in the data directory, which is generated on the node's first start.
///
/// # Errors
/// The secret cannot be created or read, or is invalid.
pub fn open(local: &NodeConfig) -> Result<ClusterSecret, KeyFileError> {
    let configured = local
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.secret_file.as_ref());
    if let Some(path) = configured {
        return ClusterSecret::from_file(path);
    }
    let path = local.data_dir.join(FILE);
    if !path.exists() {
        create_key_file(&path)?;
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
    let configured = local.cluster.as_ref();
    let configured = configured.and_then(|cluster| cluster.secret_file.clone());
    configured.unwrap_or_else(|| local.data_dir.join(FILE))
}

/// The key that authenticates the tokens of listings.
pub fn token_key(secret: &ClusterSecret) -> TokenKey {
    TokenKey::new(&secret.mac(Purpose::ListTokens, TOKENS))
}
