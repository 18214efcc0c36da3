//! The keyring object: wrapped bucket keys stored on the backends, so that the backends and the master key are
//! enough to read every blob.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use node_backend::{
    BackendKey, Body, GetOptions, KeyError, KeyPrefix, ListRequest, Listing, PutMode, PutOptions, Target,
};
use node_crypto::keys::{Authority, KeyringContents, KeyringError, MasterKey, StoredKeyring};

use super::incarnations::Spared;
use super::keyring_name::KeyringName;
use crate::replicas::AttachedBackend;

/// Where keyring objects lie under a backend's home.
const FOLDER: &str = "keyring";

/// Why a keyring object was not written and verified.
#[derive(Debug, thiserror::Error)]
pub enum KeyringObjectError {
    /// It cannot be encoded, or what was read back is not what was written.
    #[error(transparent)]
    Keyring(#[from] KeyringError),
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    /// A name that no backend can hold: a defect of this node.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// What was read back says something else.
    #[error("the keyring read back from {0} differs from the one written")]
    Differs(String),
}

/// Writes the contents to a backend under their revision, and reads them back. With `cleanup`, then removes the earlier
/// keyrings that it does not spare. What is not removed now is removed after a later write. `since` is set for a delta.
pub(super) async fn write(
    attached: &AttachedBackend,
    contents: &KeyringContents,
    since: Option<u64>,
    master: &MasterKey,
    cleanup: Option<&Spared>,
) -> Result<(), KeyringObjectError> {
    let encoded = Bytes::from(contents.encode(Authority::Master(master))?);
    let name = KeyringName::of(contents, since);
    let key = key_of(&attached.prefix, name)?;
    let read = match put_and_read(attached, &key, encoded).await {
        Ok(read) => read,
        // Another node removes it, finished or not, only once a later one is verified, and that holds all that
        // this one does.
        Err(_) if has_later(attached, &key).await => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    if StoredKeyring::parse(&read)?.claims() != contents {
        return Err(KeyringObjectError::Differs(attached.backend.name().to_string()));
    }
    if let Some(spared) = cleanup {
        remove_earlier(attached, name, spared).await;
    }
    Ok(())
}

async fn put_and_read(
    attached: &AttachedBackend,
    key: &BackendKey,
    encoded: Bytes,
) -> node_backend::Result<Bytes> {
    let options = PutOptions {
        mode: PutMode::Replace,
        checksum: None,
    };
    attached
        .backend
        .put(key, Body::from_bytes(encoded), options)
        .await?;
    let read = attached.backend.get(key, GetOptions::default()).await?;
    read.body.collect().await
}

/// Removes what lies on a backend of keyrings before this one. A keyring holds the wrapped keys of buckets
/// that may be gone by now, and so does what a node that died while it wrote one has left of it.
pub(super) async fn remove_earlier(attached: &AttachedBackend, name: KeyringName, spared: &Spared) {
    let is_spared = |incarnation: u64| incarnation < name.incarnation && spared.includes(incarnation);
    remove(attached, name, Ordering::is_lt, is_spared).await;
}

/// Removes a keyring that was overtaken while it was written. A full keyring stays if a delta extends it, or if it is
/// the newest, which a delta in flight may need.
pub(crate) async fn take_back(attached: &AttachedBackend, name: KeyringName) {
    if name.since.is_none() {
        let others = names(attached).await.unwrap_or_default();
        let is_replaced = others.iter().any(|other| other.since.is_none() && *other > name);
        if !is_replaced || others.iter().any(|other| other.extends(name)) {
            return;
        }
    }
    remove(attached, name, Ordering::is_eq, |_| false).await;
}

/// The keyring objects on a backend.
pub(super) async fn names(attached: &AttachedBackend) -> Result<Vec<KeyringName>, KeyringObjectError> {
    let folder = folder(&attached.prefix)?;
    let request = ListRequest::first(Listing::Objects, folder.clone());
    let page = attached.backend.list(&request).await?;
    Ok(page
        .entries
        .iter()
        .filter_map(|entry| KeyringName::parse(&folder, &entry.key))
        .collect())
}

async fn remove(
    attached: &AttachedBackend,
    name: KeyringName,
    which: fn(Ordering) -> bool,
    is_spared: impl Fn(u64) -> bool,
) {
    if attached.delays_deletions() {
        // The leader writes the keyring again when the wait is over.
        return;
    }
    let removed = async {
        let key = key_of(&attached.prefix, name)?;
        let mut targets = beside(attached, &key, Listing::Versions, which).await?;
        let folder = folder(&attached.prefix)?;
        spare_newest(&mut targets, &folder, is_spared);
        // What is under way to the present one is left alone: nodes that make their first keys at once write
        // it together. It holds no more than the present one does, and goes with it.
        targets.extend(beside(attached, &key, Listing::Incomplete, Ordering::is_lt).await?);
        if name.since.is_some() {
            // A delta replaces only deltas.
            targets.retain(|target| {
                KeyringName::parse(&folder, target.key.as_str()).is_some_and(|old| old.since.is_some())
            });
        }
        if !targets.is_empty() {
            for result in attached.backend.delete(&targets).await? {
                result?;
            }
        }
        Ok::<_, KeyringObjectError>(())
    };
    if let Err(error) = removed.await {
        tracing::warn!(
            backend = %attached.backend.name(),
            error = &error as &dyn std::error::Error,
            "failed to remove old keyring objects"
        );
    }
}

/// Takes the newest object of each spared incarnation out of `targets`. For a delta, also every full keyring that it
/// extends: the newest of those may have failed verification.
fn spare_newest(targets: &mut Vec<Target>, folder: &KeyPrefix, is_spared: impl Fn(u64) -> bool) {
    let name_of = |target: &Target| KeyringName::parse(folder, target.key.as_str());
    targets.sort_by(|a, b| a.key.as_str().cmp(b.key.as_str()));
    let mut newest = BTreeMap::new();
    for name in targets.iter().filter_map(name_of) {
        if is_spared(name.incarnation) {
            newest.insert(name.incarnation, name);
        }
    }
    let is_needed = |name: KeyringName| newest.values().any(|kept| *kept == name || kept.extends(name));
    targets.retain(|target| !name_of(target).is_some_and(is_needed));
}

/// Where the keyrings of a backend with this prefix lie.
pub fn folder(prefix: &KeyPrefix) -> Result<KeyPrefix, KeyError> {
    KeyPrefix::parse(&format!("{}{FOLDER}/", prefix.home()))
}

fn key_of(prefix: &KeyPrefix, name: KeyringName) -> Result<BackendKey, KeyError> {
    BackendKey::system(prefix, &format!("{FOLDER}/{name}"))
}

/// Whether a later object replaces `key`. A delta never replaces a full keyring.
async fn has_later(attached: &AttachedBackend, key: &BackendKey) -> bool {
    let (Ok(folder), Ok(later)) = (
        folder(&attached.prefix),
        beside(attached, key, Listing::Versions, Ordering::is_gt).await,
    ) else {
        return false;
    };
    let is_delta =
        |key: &BackendKey| KeyringName::parse(&folder, key.as_str()).is_some_and(|name| name.since.is_some());
    later.iter().any(|target| is_delta(key) || !is_delta(&target.key))
}

/// The keyrings that lie beside `key`, whole or not, and stand in this order to it.
async fn beside(
    attached: &AttachedBackend,
    key: &BackendKey,
    listing: Listing,
    which: fn(Ordering) -> bool,
) -> Result<Vec<Target>, KeyringObjectError> {
    let prefix = KeyPrefix::parse(key.folder())?;
    let page = attached
        .backend
        .list(&ListRequest::first(listing, prefix))
        .await?;
    let mut found = Vec::new();
    for entry in page.entries {
        if which(entry.key.as_str().cmp(key.as_str())) {
            found.push(entry.target()?);
        }
    }
    Ok(found)
}
