//! Reads the newest keyring from the full keyrings and deltas on the backends (ADR 5).

use std::cmp::Reverse;

use futures_util::future::join_all;
use node_backend::BackendKey;
use node_crypto::keys::{KeyringContents, KeyringError, MAX_KEYRING_LEN, StoredKeyring};
use node_storage::keys::{KeyringName, apply_keyring_delta, keyring_folder};
use raft_types::ClusterId;

use super::remains::same_cluster;
use super::{LoadMaster, RebuildError, Source};

/// A keyring object on one backend.
struct KeyringReplica<'a> {
    source: &'a Source,
    name: KeyringName,
    key: BackendKey,
    size: u64,
}

/// Reads the newest keyring, and returns whether it is complete. If a delta or its full keyring is corrupt or missing
/// on all backends, returns the other one.
pub(crate) async fn newest_keyring(
    sources: &[Source],
    of_incarnation: Option<u32>,
    master: LoadMaster<'_>,
) -> Result<(Option<KeyringContents>, bool), RebuildError> {
    let replicas = candidates(sources, of_incarnation).await?;
    let Some(newest) = replicas.first().map(|replica| replica.name.revision) else {
        return Ok((None, true));
    };
    let mut delta: Option<(KeyringName, KeyringContents)> = None;
    let mut full = None;
    let mut is_complete = false;
    let mut failures = Vec::new();
    for replica in &replicas {
        let name = replica.name;
        if name.since.is_some() && delta.is_some() {
            continue;
        }
        match read_keyring(replica.source, &replica.key, replica.size, master).await {
            Ok(contents) if name.since.is_some() => delta = contents.map(|contents| (name, contents)),
            Ok(contents) => {
                let extension = delta.as_ref().filter(|(later, _)| later.extends(name));
                is_complete = extension.map_or(name.revision, |(later, _)| later.revision) == newest;
                full = contents;
                break;
            }
            Err(error) => failures.push(error),
        }
    }
    let keyring = match (full, delta.map(|(_, contents)| contents)) {
        (Some(full), Some(delta)) => {
            same_cluster(
                "the full keyring",
                ClusterId(full.cluster.0),
                ClusterId(delta.cluster.0),
            )?;
            Some(apply_keyring_delta(full, delta))
        }
        (full, delta) => full.or(delta),
    };
    // The operator can fix a failing backend or a missing master key, and then loses nothing.
    failures.retain(|error| keyring.is_none() || !is_corruption(error));
    match failures.pop() {
        Some(error) if !is_complete => Err(error),
        _ => Ok((keyring, is_complete)),
    }
}

fn is_corruption(error: &RebuildError) -> bool {
    matches!(
        error,
        RebuildError::Keyring {
            source: KeyringError::Damaged | KeyringError::NotAKeyring,
            ..
        }
    )
}

/// The objects of the newest revision and, for a delta, those back to its `since`, newest first. Older ones may contain
/// destroyed keys.
async fn candidates(
    sources: &[Source],
    of_incarnation: Option<u32>,
) -> Result<Vec<KeyringReplica<'_>>, RebuildError> {
    let listings = join_all(sources.iter().map(|source| list_keyrings(source, of_incarnation))).await;
    let mut copies = Vec::new();
    for listed in listings {
        copies.extend(listed?);
    }
    let age = |name: KeyringName| (name.incarnation, name.revision);
    copies.sort_by_key(|replica| (Reverse(age(replica.name)), replica.name.since));
    if let Some(newest) = copies.first().map(|replica| replica.name) {
        let since = copies
            .iter()
            .filter(|replica| age(replica.name) == age(newest))
            .find_map(|replica| replica.name.since);
        let oldest = (newest.incarnation, since.unwrap_or(newest.revision));
        copies.retain(|replica| age(replica.name) >= oldest);
    }
    Ok(copies)
}

async fn list_keyrings(
    source: &Source,
    of_incarnation: Option<u32>,
) -> Result<Vec<KeyringReplica<'_>>, RebuildError> {
    let folder = keyring_folder(&source.prefix)?;
    let mut pages = source.list(folder.clone());
    let mut replicas = Vec::new();
    while let Some(page) = pages.next().await? {
        for entry in page {
            if let Some(name) = KeyringName::parse(&folder, &entry.key)
                && of_incarnation.is_none_or(|wanted| u64::from(wanted) == name.incarnation)
            {
                replicas.push(KeyringReplica {
                    source,
                    name,
                    key: BackendKey::parse(&entry.key)?,
                    size: entry.size,
                });
            }
        }
    }
    Ok(replicas)
}

async fn read_keyring(
    from: &Source,
    key: &BackendKey,
    size: u64,
    master: LoadMaster<'_>,
) -> Result<Option<KeyringContents>, RebuildError> {
    let unusable = |source| RebuildError::Keyring {
        backend: from.name().clone(),
        key: key.as_str().to_owned(),
        source,
    };
    if size > MAX_KEYRING_LEN as u64 {
        return Err(unusable(KeyringError::NotAKeyring));
    }
    let stored = StoredKeyring::parse(&from.read(key).await?).map_err(unusable)?;
    let master = master(stored.claims())?;
    // Every bucket was decrypted, and the master key is gone.
    if master.is_empty() && stored.claims().keys.is_empty() {
        return Ok(None);
    }
    stored.authenticate(master.as_slice()).map(Some).map_err(unusable)
}
