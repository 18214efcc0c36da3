//! Reads a marker without a running node.

use node_backend::{Backend, BackendKey, GetOptions, Identity, KeyPrefix};

use super::object::{MAX_LENGTH, Stamp, key};

/// Whether a cluster has served beside another history of its incarnation, and so has blocked this backend's marker.
/// A marker that cannot be read proves nothing.
pub async fn is_blocked(backend: &dyn Backend, prefix: &KeyPrefix, owner: &Identity) -> bool {
    let Ok(key) = key(prefix) else { return false };
    let stamp = read_stamp(backend, &key, owner).await;
    stamp.is_ok_and(|stamp| stamp.is_some_and(Stamp::is_blocking))
}

/// `None` if the marker is damaged, or belongs to another identity.
pub(super) async fn read_stamp(
    backend: &dyn Backend,
    key: &BackendKey,
    owner: &Identity,
) -> node_backend::Result<Option<Stamp>> {
    let download = backend.get(key, GetOptions::default()).await?;
    if download.head.size > MAX_LENGTH {
        return Ok(None);
    }
    Ok(Stamp::parse(&download.body.collect().await?, owner))
}
