//! What only the link of a site pair does.

use raft_machine::replication;
use raft_types::ObjectKey;
use raft_types::current::{DeleteResult, Outcome, Rejection};
use raft_types::pair::PairChange;
use raft_types::pair::removals::{QueueEdit, QueueEdits, Removal, Removals};
use raft_types::records::VersionName;
use raft_types::replication::{Progress, TrackedRecord};

use super::listing::Walk;
use super::send::Item;
use super::{Error, Link};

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
    pub(super) async fn repeat_removal(&self, item: &Item) -> Result<(), Error> {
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

    /// Queues the versions that the peer lacks, or moves them into history. Returns how many stay because of a lock.
    pub async fn resolve_extras(&self, keeps: bool) -> Result<u64, Error> {
        let metadata = &self.gateway.parts.metadata;
        let mut walk = Walk::new(self, None);
        let mut locked = 0;
        while let Some(key) = walk.next_key().await? {
            if let Some(problem) = &key.problem {
                return Err(Error::bucket(format!("{:?}: {problem}", key.key.as_str())));
            }
            for (local, replica) in key.here.iter().zip(self.replicas(&key)) {
                if replica.is_none() && keeps {
                    self.mark(&[local.mark(Progress::Missing)]).await?;
                } else if replica.is_none() {
                    let removals = vec![self.removal(&key.key, &local.tracked)?];
                    let now = metadata.agreed_now();
                    let command = PairChange::Remove(Removals { removals, now }).command();
                    let results = match metadata.execute(command).await {
                        Ok(Outcome::Deleted(deletions)) => deletions.results,
                        other => return Err(Error::bucket(format!("cannot discard a version: {other:?}"))),
                    };
                    locked += u64::from(results.contains(&DeleteResult::Rejected(Rejection::Locked)));
                }
            }
        }
        Ok(locked)
    }
}
