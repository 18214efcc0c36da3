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

/// Writes the contents to a backend under their revision, reads them back, and removes earlier ones. What
/// cannot be removed now is removed after a later write.
pub(super) async fn write(
    attached: &AttachedBackend,
    contents: &KeyringContents,
    master: &MasterKey,
    spared: &Spared,
) -> Result<(), KeyringObjectError> {
    let encoded = Bytes::from(contents.encode(Authority::Master(master))?);
    let key = key_of(&attached.prefix, contents)?;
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
    remove_earlier(attached, contents, spared).await;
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
pub(super) async fn remove_earlier(attached: &AttachedBackend, contents: &KeyringContents, spared: &Spared) {
    let is_spared = |incarnation: u64| incarnation < contents.incarnation && spared.includes(incarnation);
    remove(attached, contents, Ordering::is_lt, is_spared).await;
}

/// Removes a keyring that was overtaken while it was written.
pub(crate) async fn take_back(attached: &AttachedBackend, contents: &KeyringContents) {
    remove(attached, contents, Ordering::is_eq, |_| false).await;
}

async fn remove(
    attached: &AttachedBackend,
    contents: &KeyringContents,
    which: fn(Ordering) -> bool,
    is_spared: impl Fn(u64) -> bool,
) {
    let removed = async {
        let key = key_of(&attached.prefix, contents)?;
        let mut targets = beside(attached, &key, Listing::Versions, which).await?;
        spare_newest(&mut targets, &folder(&attached.prefix)?, is_spared);
        // What is under way to the present one is left alone: nodes that make their first keys at once write
        // it together. It holds no more than the present one does, and goes with it.
        targets.extend(beside(attached, &key, Listing::Incomplete, Ordering::is_lt).await?);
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

/// Takes the newest keyring of each incarnation that is spared out of `targets`.
fn spare_newest(targets: &mut Vec<Target>, folder: &KeyPrefix, is_spared: impl Fn(u64) -> bool) {
    targets.sort_by(|a, b| a.key.as_str().cmp(b.key.as_str()));
    let mut newest = BTreeMap::new();
    for target in targets.iter() {
        if let Some(incarnation) = incarnation_of(folder, target.key.as_str())
            && is_spared(incarnation)
        {
            newest.insert(incarnation, target.key.clone());
        }
    }
    targets.retain(|target| newest.values().all(|key| *key != target.key));
}

/// Where the keyrings of a backend with this prefix lie.
pub fn folder(prefix: &KeyPrefix) -> Result<KeyPrefix, KeyError> {
    KeyPrefix::parse(&format!("{}{FOLDER}/", prefix.home()))
}

/// `<prefix>/.holdfast/keyring/<incarnation>-<revision>`, both of fixed width, so that the order of
/// names is the order of the keyrings.
fn key_of(prefix: &KeyPrefix, contents: &KeyringContents) -> Result<BackendKey, KeyError> {
    let name = format!("{FOLDER}/{:08x}-{:016x}", contents.incarnation, contents.revision);
    BackendKey::system(prefix, &name)
}

/// The incarnation that wrote a keyring; `None` unless its key has the form that [`key_of`] gives it.
pub fn incarnation_of(folder: &KeyPrefix, key: &str) -> Option<u64> {
    let is_number = |text: &str, digits: usize| {
        text.len() == digits && text.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    let (incarnation, revision) = key.strip_prefix(folder.as_str())?.split_once('-')?;
    if !is_number(incarnation, 8) || !is_number(revision, 16) {
        return None;
    }
    u64::from_str_radix(incarnation, 16).ok()
}

async fn has_later(attached: &AttachedBackend, key: &BackendKey) -> bool {
    let later = beside(attached, key, Listing::Versions, Ordering::is_gt).await;
    later.is_ok_and(|later| !later.is_empty())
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
