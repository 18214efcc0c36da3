//! Tells the other site what this one cannot serve, and whether it could send back.

use std::time::Duration;

use node_common::chain;
use raft_machine::{Fault, ReadTables, named_keys, public_ids, queries, replication};
use raft_types::records::VersionEntry;
use raft_types::replication::{
    ExaminedPage, Finding, Kind, ListPosition, ListedVersion, PeerRequest, PeerResponse,
};
use raft_types::{BucketId, Record};

use crate::keys::named;
use crate::objects::gateway::Gateway;
use crate::objects::transfers::lost_copies::is_lost;
use crate::targets::Destination;

/// Ends a page early, because each blob costs a lookup.
const PAGE_BYTES: u64 = 32 << 30;
/// Shorter than the other site waits.
const PROBE_TIME: Duration = Duration::from_secs(5);

pub(crate) fn examine(
    tables: &impl ReadTables,
    bucket: BucketId,
    after: Option<&ListPosition>,
) -> Result<ExaminedPage, Fault> {
    let mut page = replication::list(tables, bucket, after)?;
    let mut findings = Vec::new();
    let mut bytes = 0;
    for (index, listed) in page.versions.iter().enumerate() {
        let version = listed.version;
        findings.extend(finding(tables, bucket, listed)?.map(|kind| Finding { version, kind }));
        bytes += listed.size;
        if bytes > PAGE_BYTES {
            let key = listed.key.clone();
            let version = Some(version);
            page.next = Some(ListPosition { key, version });
            page.versions.truncate(index + 1);
            break;
        }
    }
    Ok(ExaminedPage { page, findings })
}

/// The most serious fact about a version that its listing does not show.
pub(crate) fn finding(
    tables: &impl ReadTables,
    bucket: BucketId,
    listed: &ListedVersion,
) -> Result<Option<Kind>, Fault> {
    let entry = replication::entry(tables, bucket, &listed.key, listed.version)?;
    if let Some(VersionEntry::Object(object)) = entry {
        if is_lost(tables, &object)? {
            return Ok(Some(Kind::Lost));
        }
        if let Some(name) = named_keys::of_object(tables, &object)?
            && let Some(record) = queries::bucket(tables, bucket)?
            && named::authorize(tables, &name, Some(record.owner.as_str()), bucket).is_err()
        {
            return Ok(Some(Kind::UnusableKey));
        }
    }
    if replication::pending_version(tables, bucket, listed.version)?.is_some() {
        return Ok(Some(Kind::Unsent));
    }
    Ok(public_ids::collides(tables, bucket, &listed.key, listed.version)?.then_some(Kind::Collision))
}

impl Gateway {
    /// Whether this site could send to the bucket `instance` after a switch.
    pub(crate) async fn probe_peer(&self, to: Option<Destination>, instance: &str) -> Result<(), String> {
        let destination = to.ok_or("no target is granted for its rule")?;
        let store = self.targets.store(&destination).await?;
        let writer = store.versioned().ok_or("its target keeps no versions")?;
        let call = tokio::time::timeout(PROBE_TIME, writer.call_peer(PeerRequest::Describe.encode()));
        let response = call.await.map_err(|_| "its target does not respond")?;
        match PeerResponse::decode(response.map_err(|error| chain(&error))?) {
            Ok(PeerResponse::Site(peer)) if peer.is_granted && peer.instance == instance => Ok(()),
            _ => Err("its target is another bucket, or has the wrong key".to_owned()),
        }
    }
}
