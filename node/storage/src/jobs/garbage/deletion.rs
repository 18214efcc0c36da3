//! Deletes attempts, including those on versioned buckets whose version id is unknown.
//!
//! A put whose response was lost may have created a version. Deleting without a version id would only add a delete
//! marker, and the provider would keep billing for bytes that the quota counts as free. The versions of such a key
//! are therefore listed first. This also applies to all data stored before versioning was enabled or while it was
//! suspended, so each listing covers as many keys as possible.

use std::collections::BTreeMap;

use node_backend::capabilities::{ListOrder, VersionSupport};
use node_backend::listing::MAX_DELETE_BATCH;
use node_backend::{BackendKey, KeyPrefix, ListRequest, Listing, Position, Target, TargetKind};

use crate::jobs::{JobError, Pass};
use crate::replicas::AttachedBackend;

/// Entries asked for where one key is wanted. It is written once, so they hold its version and show that no other follows.
const VERSIONS_OF_ONE_KEY: u32 = 16;

/// Every version and delete marker of some keys.
type Versions<'a> = BTreeMap<&'a str, Vec<Target>>;

/// Deletes attempts, and says of each whether it is gone. What fails for one holds up no other.
pub(crate) async fn delete_attempts(
    attached: &AttachedBackend,
    attempts: Vec<Target>,
    pass: &Pass,
) -> Result<Vec<bool>, JobError> {
    let mut gone = vec![true; attempts.len()];
    let mut targets = Vec::new();
    let mut owners = Vec::new();
    // One listing that fails is enough for a batch: each may take a whole timeout.
    let mut lists = true;
    let mut versions = Versions::new();
    let is_versioned = || attached.backend.capabilities().versions == VersionSupport::Versioned;
    let was_versioned = is_versioned();
    // By key, so that a listing passes those that come next.
    let mut places: Vec<_> = attempts.iter().enumerate().collect();
    places.sort_by_key(|(_, attempt)| attempt.key.as_str());
    for (place, attempt) in places {
        if !is_versioned() || attempt.kind != TargetKind::Current {
            targets.push(attempt.clone());
        } else {
            if lists
                && !versions.contains_key(attempt.key.as_str())
                && let Err(error) = find_versions(attached, &attempt.key, &attempts, &mut versions).await
            {
                pass.fail(&error);
                lists = false;
            }
            let found = versions.remove(attempt.key.as_str());
            gone[place] = found.is_some();
            targets.extend(found.into_iter().flatten());
        }
        owners.resize(targets.len(), place);
    }
    if targets.is_empty() && gone.contains(&true) {
        // An empty listing is only meaningful if the backend's identity matches. A delete would have checked that.
        attached.confirm_identity().await?;
    }
    for (targets, owners) in targets
        .chunks(MAX_DELETE_BATCH)
        .zip(owners.chunks(MAX_DELETE_BATCH))
    {
        for (result, place) in attached.backend.delete(targets).await?.into_iter().zip(owners) {
            if let Err(error) = result {
                pass.fail(&error.into());
                gone[*place] = false;
            }
        }
    }
    // Another request may have found that out just before the delete, which the adapter then takes as meant.
    if !was_versioned && is_versioned() {
        gone.fill(false);
    }
    Ok(gone)
}

/// Adds those of `key` to `versions`, and those of every other key of `batch` that the listing passes on its way.
async fn find_versions<'a>(
    attached: &AttachedBackend,
    key: &BackendKey,
    batch: &'a [Target],
    versions: &mut Versions<'a>,
) -> Result<(), JobError> {
    let is_ordered = attached.backend.capabilities().order == ListOrder::ByKey;
    let mut found: Versions<'a> = batch
        .iter()
        .filter(|other| other.kind == TargetKind::Current && other.key.folder() == key.folder())
        .map(|other| other.key.as_str())
        .filter(|other| !is_ordered || *other >= key.as_str())
        .map(|other| (other, Vec::new()))
        .collect();
    let mut request = ListRequest::first(Listing::Versions, KeyPrefix::parse(key.folder())?);
    if is_ordered {
        let mut before = key.as_str().to_owned();
        before.pop();
        request.after = Some(Position::after_key(before));
        if found.len() == 1 {
            request.limit = VERSIONS_OF_ONE_KEY;
        }
    }
    loop {
        let page = attached.backend.list(&request).await?;
        for entry in &page.entries {
            if let Some(of_key) = found.get_mut(entry.key.as_str()) {
                of_key.push(entry.target()?);
            }
        }
        let Some(next) = page.next else { break };
        // The position is opaque: MinIO appends a suffix to its key. Only the entries show how far the listing is.
        match page.entries.last() {
            Some(last) if is_ordered && last.key.as_str() > key.as_str() => {
                // The key at which the page ends may have further versions.
                found.retain(|other, _| *other < last.key.as_str());
                break;
            }
            _ => request = request.after(next),
        }
    }
    versions.append(&mut found);
    Ok(())
}
