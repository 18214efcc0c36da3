//! Lists the snapshots of the automatic backups on a running node.

use std::collections::BTreeSet;
use std::time::Duration;

use node_backend::Listing;
use node_storage::replicas::Backends;
use raft_types::{BackendId, ClusterId};

use super::archive::{self, Kind};

const TIMEOUT: Duration = Duration::from_secs(5);

/// The time in milliseconds and log index of each snapshot with a piece on a backend. `None` if it cannot be listed.
pub async fn snapshots(
    backends: &Backends,
    id: BackendId,
    cluster: ClusterId,
) -> Option<BTreeSet<(u64, u64)>> {
    let attached = backends.get(id)?;
    let folder = archive::folder(&attached.prefix, cluster).ok()?;
    let listing = archive::list(&*attached.backend, &folder, Listing::Objects);
    let files = tokio::time::timeout(TIMEOUT, listing).await.ok()?.ok()?;
    let pieces = files
        .iter()
        .filter(|(name, ..)| matches!(name.kind, Kind::Part | Kind::Last));
    Some(pieces.map(|(name, ..)| (name.end, name.index)).collect())
}
