//! Keyring deltas, which let a new key reach the backends without a rewrite of all keys (ADR 5).

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use node_crypto::keys::KeyringContents;
use raft::View;
use raft_machine::{named_keys, queries};
use raft_types::records::Identity;
use raft_types::{BucketId, Feature};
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
        if !are_deltas_on(&self.metadata.local())? {
            return Ok(None);
        }
        let Some(recorded) = self.shared_revision(targets)? else {
            return Ok(None);
        };
        let incarnation = u64::from(self.masters.identity.incarnation.counter.0);
        let listing = join_all(targets.iter().map(|attached| keyring_object::names(attached)));
        let mut bases = Vec::new();
        for names in timeout(LIST_TIMEOUT, listing).await.unwrap_or_default() {
            let mut full = names.unwrap_or_default();
            full.retain(|name| name.incarnation == incarnation && name.since.is_none());
            // A second or an unrecorded full keyring may have failed verification.
            match full.as_slice() {
                [base] if base.revision <= recorded => bases.push(base.revision),
                _ => return Ok(None),
            }
        }
        Ok(bases.into_iter().min())
    }

    /// Whether the keyrings on `targets` may stay beside a new full one: they hold nothing that must leave the backends,
    /// and no delta needs a single base.
    pub(super) fn may_keep_earlier(&self, targets: &[Arc<AttachedBackend>]) -> Result<bool, ContentsError> {
        let Some(recorded) = self.shared_revision(targets)? else {
            return Ok(false);
        };
        let view = self.metadata.local();
        Ok(!are_deltas_on(&view)? && changed_buckets(&view, recorded)?.is_some())
    }

    /// The revision of the recorded keyring, if all `targets` hold it, this incarnation wrote it, and one master key
    /// wraps all keys.
    fn shared_revision(&self, targets: &[Arc<AttachedBackend>]) -> Result<Option<u64>, ContentsError> {
        let Some(recorded) = queries::keyring(&self.metadata.local())? else {
            return Ok(None);
        };
        let is_shared = targets
            .iter()
            .all(|attached| recorded.backends.contains(&attached.id))
            && self.has_own_keyring()?
            && self.masters.in_use()?.len() == 1;
        Ok(is_shared.then_some(recorded.revision))
    }
}

fn are_deltas_on(view: &View) -> Result<bool, ContentsError> {
    // Releases before level 7 would delete a full keyring that a delta needs.
    Ok(queries::has_feature(view, Feature::Safeguards)?
        && queries::counters(view)?.bucket.0 > MAX_DELTA_BUCKETS as u64)
}

/// The delta with the [`changed_buckets`].
pub(super) fn read(
    view: &View,
    identity: &Identity,
    since: u64,
) -> Result<Option<KeyringContents>, ContentsError> {
    changed_buckets(view, since)?
        .map(|changed| contents::read_buckets(view, identity, changed))
        .transpose()
}

/// The buckets that changed after revision `since`. `None` if they are too many or unknown, or if that keyring has
/// deleted or rewrapped keys, which must leave the backends, or outdated named keys.
fn changed_buckets(view: &View, since: u64) -> Result<Option<BTreeSet<BucketId>>, ContentsError> {
    let masters = queries::master_keys(view)?;
    if masters.iter().any(|master| master.replaced_index > since) || named_keys::revision(view)? > since {
        return Ok(None);
    }
    let changed = view.buckets_upserted_after(since);
    Ok(changed.filter(|changed| changed.len() <= MAX_DELTA_BUCKETS))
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
