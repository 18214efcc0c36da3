//! What only the link of a site pair does.

use raft_machine::{pair, replication};
use raft_types::ObjectKey;
use raft_types::pair::PairChange;
use raft_types::pair::removals::{QueueEdit, QueueEdits, Removal};
use raft_types::records::VersionName;
use raft_types::replication::{Progress, TrackedRecord};

use super::listing::{LocalVersion, PairedListing, RemoteVersion};
use super::send::OutgoingVersion;
use super::{Discard, Error, Link};

impl Link {
    fn removal(&self, key: &ObjectKey, tracked: &TrackedRecord) -> Result<Removal, Error> {
        // The bucket may have been deleted here.
        let name = self.destination.bucket.parse().ok();
        Ok(Removal {
            bucket: name.ok_or_else(|| Error::bucket("the bucket name is not valid"))?,
            key: key.clone(),
            origin: tracked.origin,
            period: self.pair.as_ref().map_or(0, |pair| pair.period),
            is_null: false,
            legal_hold: tracked.revisions.legal_hold,
            expired: tracked.expired,
        })
    }

    /// Queues the removal of a version that was deleted while it was sent, because the first may have overtaken it.
    pub(super) async fn repeat_removal(&self, item: &OutgoingVersion) -> Result<(), Error> {
        let view = self.gateway.parts.metadata.local();
        let version = item.entry.version();
        // A newer null version will replace it.
        let name = VersionName::of(version, item.entry.is_null());
        if !self.is_mirror()
            || replication::named_entry(&view, self.bucket, &item.key, Some(&name))?.is_some()
        {
            return Ok(());
        }
        let mut removal = self.removal(&item.key, &item.tracked)?;
        // A hold that was sent with it must have been lifted since.
        removal.legal_hold += 1;
        let edits = vec![QueueEdit {
            bucket: self.bucket,
            position: version,
            version,
            removal: Some(removal),
        }];
        self.execute(PairChange::EditQueue(QueueEdits { edits }).command())
            .await
    }

    /// Lets the bucket's removals overtake this version, because they may free the space for it.
    pub(super) async fn record_full_standby(&self, item: &OutgoingVersion) -> Result<(), Error> {
        let view = self.gateway.parts.metadata.local();
        let mut order = pair::removal_order(&view, self.bucket)?;
        order.refused = order.refused.or(Some(item.entry.version()));
        let command = pair::set_removal_order(&view, self.bucket, order)?;
        if let Some(command) = command.filter(|_| self.is_mirror()) {
            // Parallel uploads race for the row, and the next refusal tries again.
            let _ = self.execute(command).await;
        }
        Ok(())
    }

    /// Queues the versions that the peer lacks, or moves them into history. Fails at the end if locks have kept some.
    pub async fn resolve_extras(&self, keeps: bool) -> Result<(), Error> {
        let mut discard = Discard::new(&self.gateway, self.bucket, self.period())?;
        let mut walk = PairedListing::new(self, None);
        walk.examines = !keeps;
        while let Some(key) = walk.next_key().await? {
            if let Some(problem) = &key.problem {
                return Err(Error::bucket(format!("{:?}: {problem}", key.key.as_str())));
            }
            for (local, replica) in key.here.iter().zip(self.replicas(&key)) {
                if replica.is_none() && keeps {
                    self.mark(&[local.mark(Progress::Missing)]).await?;
                } else if !keeps && replica.is_none_or(|remote| has_own_tags(local, remote)) {
                    discard.remove(std::slice::from_ref(&local.listed)).await?;
                }
            }
        }
        discard.finish()
    }

    /// How many versions a discard would take, and the key of the first. `None` if there are none.
    pub async fn count_extras(&self) -> Result<Option<(u64, ObjectKey)>, Error> {
        let mut walk = PairedListing::new(self, None);
        walk.examines = true;
        let mut count = 0;
        let mut first = None;
        while let Some(key) = walk.next_key().await? {
            for (local, replica) in key.here.iter().zip(self.replicas(&key)) {
                if replica.is_none_or(|remote| has_own_tags(local, remote)) {
                    count += 1;
                    first.get_or_insert_with(|| key.key.clone());
                }
            }
        }
        Ok(first.map(|key| (count, key)))
    }
}

/// Whether this standby has changed the tags or ACL of a version that the primary can send again. Attributes only move
/// to later revisions, so the change can be undone only with the whole version.
fn has_own_tags(local: &LocalVersion, remote: &RemoteVersion) -> bool {
    let (Some(there), None) = (&remote.listed, remote.finding) else {
        return false;
    };
    let own = local.listed.replica.revisions.tags;
    let theirs = there.replica.revisions.tags;
    own > theirs || (own == theirs && local.listed.tags != there.tags)
}
