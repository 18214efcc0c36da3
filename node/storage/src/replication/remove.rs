//! Sends one pending removal to a peer.

use raft_machine::{queries, replication};
use raft_types::replication::{PeerRequest, PeerResponse, Progress, Removal};
use raft_types::{MillisUtc, ObjectKey, VersionId};

use super::failure::BEHIND;
use super::{Error, Link, Scope};

impl Link {
    /// `id` has no entry. Unless it is still pending, it was a version that has been deleted.
    pub(crate) async fn send_removal(&self, key: &ObjectKey, id: VersionId) -> Result<Progress, Error> {
        let view = self.gateway.parts.metadata.local();
        let bucket = self.bucket;
        if self.peer.is_none() || replication::pending_version(&view, bucket, id)?.is_none() {
            return Ok(Progress::Skipped);
        }
        let newest = replication::entry_before(&view, bucket, key, id)?;
        let Some(newest) = newest.filter(|entry| self.rule_for(key, entry, false).is_some()) else {
            return Ok(Progress::Skipped);
        };
        let version = newest.version();
        let tracked = replication::tracked(&view, bucket, version, newest.modified())?;
        if tracked.remote.is_none() && replication::pending_version(&view, bucket, version)?.is_some() {
            return Err(Error::new(Scope::Version, BEHIND));
        }
        let removal = Removal {
            key: key.clone(),
            origin: replication::tracked(&view, bucket, id, MillisUtc(0))?.origin,
            newest: Some(tracked.origin),
        };
        // Only a peer below level 8 refuses, and it orders by origin, not by rank.
        let is_uncovered = tracked.origin < removal.origin
            && queries::current(&view, bucket, key)?.is_some_and(|current| current.version == version);
        match self.call(PeerRequest::Remove(removal)).await {
            Ok(PeerResponse::Done) => Ok(Progress::Sent(String::new())),
            Ok(_) => Err(Error::unexpected_response()),
            // A peer below level 8 keeps the marker, which matters only if it hides the current version.
            Err(error) if error.scope == Scope::Version && !is_uncovered => Ok(Progress::Skipped),
            Err(error) => Err(error),
        }
    }
}
