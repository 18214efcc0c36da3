//! Frees the bytes of attempts, also where the provider keeps versions and nobody has learnt theirs (H2).
//!
//! A put whose answer was lost may have made a version. A delete that names none would only hide it behind a marker,
//! and the bytes would be billed although the quota has them back. So the versions of such a key are listed.

use node_backend::capabilities::{ListOrder, VersionSupport};
use node_backend::listing::MAX_DELETE_BATCH;
use node_backend::{BackendKey, KeyPrefix, ListRequest, Listing, Position, Target, TargetKind};

use super::{JobError, Pass};
use crate::replicas::AttachedBackend;

/// Entries asked for at once. A key is written once, so one page holds its version and shows that no other follows.
const VERSIONS_PER_PAGE: u32 = 16;

/// Deletes attempts, and says of each whether it is gone. What fails for one holds up no other.
pub(super) async fn delete_attempts(
    attached: &AttachedBackend,
    attempts: Vec<Target>,
    pass: &Pass,
) -> Result<Vec<bool>, JobError> {
    let mut gone = vec![true; attempts.len()];
    let (mut targets, mut owners) = (Vec::new(), Vec::new());
    // One listing that fails is enough for a batch: each may take a whole timeout.
    let mut lists = true;
    for (place, attempt) in attempts.into_iter().enumerate() {
        let is_versioned = attached.backend.capabilities().versions == VersionSupport::Versioned;
        if !is_versioned || attempt.kind != TargetKind::Current {
            targets.push(attempt);
        } else {
            if lists && let Err(error) = find_versions(attached, &attempt.key, &mut targets).await {
                pass.fail(&error);
                lists = false;
            }
            gone[place] = lists;
        }
        owners.resize(targets.len(), place);
    }
    if targets.is_empty() && gone.contains(&true) {
        // An empty listing says something only of a place that is ours. A delete would have checked that.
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
    Ok(gone)
}

/// Adds every version and delete marker of `key` to `found`.
async fn find_versions(
    attached: &AttachedBackend,
    key: &BackendKey,
    found: &mut Vec<Target>,
) -> Result<(), JobError> {
    let is_ordered = attached.backend.capabilities().order == ListOrder::ByKey;
    let mut request = ListRequest::first(Listing::Versions, KeyPrefix::parse(key.folder())?);
    if is_ordered {
        let mut before = key.as_str().to_owned();
        before.pop();
        request.after = Some(Position::after_key(before));
        request.limit = VERSIONS_PER_PAGE;
    }
    loop {
        let page = attached.backend.list(&request).await?;
        for entry in page.entries.iter().filter(|entry| entry.key == key.as_str()) {
            found.push(entry.target()?);
        }
        match page.next {
            Some(next) if !is_ordered || next.key.as_str() <= key.as_str() => request = request.after(next),
            _ => return Ok(()),
        }
    }
}
