//! Keyring deltas, which let a new key reach the backends without a rewrite of all keys (ADR 5).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use node_crypto::keys::KeyringContents;
use raft::View;
use raft_machine::{named_keys, queries};
use raft_types::Feature;
use raft_types::records::Identity;
use tokio::time::timeout;

use super::contents::{self, ContentsError};
use super::keyring_object;
use super::make::BucketKeys;
use crate::replicas::AttachedBackend;

/// Balances the size of each delta against the frequency of full keyrings. Smaller clusters write no deltas.
pub(super) const MAX_DELTA_BUCKETS: usize = 256;
/// Limits the delay that a hung backend adds before the full keyring is written.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

impl BucketKeys {
    /// The revision of the oldest full keyring on `targets`. `None` unless a delta may be written to all of them.
    pub(super) async fn delta_base(
        &self,
        targets: &[Arc<AttachedBackend>],
    ) -> Result<Option<u64>, ContentsError> {
        let view = self.metadata.local();
        let Some(recorded) = queries::keyring(&view)? else {
            return Ok(None);
        };
        // Releases before level 7 would delete a full keyring that a delta needs.
        let is_allowed = queries::has_feature(&view, Feature::Safeguards)?
            && queries::counters(&view)?.bucket.0 > MAX_DELTA_BUCKETS as u64
            && targets
                .iter()
                .all(|attached| recorded.backends.contains(&attached.id))
            && self.has_own_keyring()?
            && self.masters.in_use()?.len() == 1;
        drop(view);
        if !is_allowed {
            return Ok(None);
        }
        let incarnation = u64::from(self.masters.identity.incarnation.counter.0);
        let listing = join_all(targets.iter().map(|attached| keyring_object::names(attached)));
        let mut bases = Vec::new();
        for names in timeout(LIST_TIMEOUT, listing).await.unwrap_or_default() {
            let mut full = names.unwrap_or_default();
            full.retain(|name| name.incarnation == incarnation && name.since.is_none());
            // A second or an unrecorded full keyring may have failed verification.
            match full.as_slice() {
                [base] if base.revision <= recorded.revision => bases.push(base.revision),
                _ => return Ok(None),
            }
        }
        Ok(bases.into_iter().min())
    }
}

/// The buckets that changed after revision `since`. `None` if they are too many or unknown, or if the full keyring has
/// deleted or rewrapped keys, which must leave the backends, or outdated named keys.
pub(super) fn read(
    view: &View,
    identity: &Identity,
    since: u64,
) -> Result<Option<KeyringContents>, ContentsError> {
    let masters = queries::master_keys(view)?;
    if masters.iter().any(|master| master.replaced_index > since) || named_keys::revision(view)? > since {
        return Ok(None);
    }
    view.buckets_upserted_after(since)
        .filter(|changed| changed.len() <= MAX_DELTA_BUCKETS)
        .map(|changed| contents::read_buckets(view, identity, changed))
        .transpose()
}

/// Combines a full keyring with a delta that extends it.
pub fn apply(mut base: KeyringContents, mut delta: KeyringContents) -> KeyringContents {
    let buckets: HashSet<_> = delta.buckets.iter().map(|entry| entry.bucket).collect();
    let keys: HashSet<_> = delta.keys.iter().map(|entry| entry.key).collect();
    base.buckets.retain(|entry| !buckets.contains(&entry.bucket));
    base.keys.retain(|entry| !keys.contains(&entry.key));
    base.masters
        .retain(|old| delta.masters.iter().all(|new| new.version != old.version));
    delta.buckets.append(&mut base.buckets);
    delta.keys.append(&mut base.keys);
    delta.masters.append(&mut base.masters);
    delta.buckets.sort_by(|a, b| a.name.cmp(&b.name));
    delta
        .keys
        .sort_by_key(|entry| (entry.bucket, entry.key.version.0));
    delta.masters.sort_by_key(|entry| entry.version.0);
    delta
}
