//! Moves versions that only a standby site has into its history.

use std::collections::BTreeSet;

use node_common::human::{counted, moment};
use raft::View;
use raft_machine::{queries, replication};
use raft_types::pair::PairChange;
use raft_types::pair::removals::{MAX_REMOVALS, Removal, Removals};
use raft_types::replication::{ListPosition, ListedVersion};
use raft_types::{BucketId, BucketName, DeleteResult, ObjectKey, Outcome, Rejection};

use super::Error;
use crate::objects::Gateway;

/// A standby refuses clients' changes, and the primary cannot address a version that it lacks.
pub const LIFT_HOLD: &str = "To lift a legal hold at the standby, run `site unpair` there, lift it with an S3 client, and pair \
                             again with `site invite --convert`";

/// Discards versions of one bucket, and collects those that locks keep.
#[derive(Debug)]
pub struct Discard<'a> {
    gateway: &'a Gateway,
    bucket: BucketId,
    name: BucketName,
    period: u64,
    locked: BTreeSet<ObjectKey>,
    first_lock: Option<String>,
}

impl<'a> Discard<'a> {
    /// Its commands are rejected once the pair has left `period`.
    pub fn new(gateway: &'a Gateway, bucket: BucketId, period: u64) -> Result<Self, Error> {
        let record = queries::bucket(&gateway.parts.metadata.local(), bucket)?;
        let record = record.ok_or_else(|| Error::bucket("it was just deleted"))?;
        Ok(Self {
            gateway,
            bucket,
            name: record.name,
            period,
            locked: BTreeSet::new(),
            first_lock: None,
        })
    }

    /// Discards every version that the bucket has in `view`. Objects go first, so that their locks are known.
    pub async fn everything(mut self, view: &View) -> Result<(), Error> {
        let bucket = self.bucket;
        for takes_markers in [false, true] {
            let mut after: Option<ListPosition> = None;
            loop {
                let view = view.clone();
                let read = move || replication::list(&view, bucket, after.as_ref());
                let mut page = raft_time::spawn_blocking(read).await??;
                page.versions
                    .retain(|version| version.replica.etag.is_none() == takes_markers);
                page.versions.reverse();
                for versions in page.versions.chunks(MAX_REMOVALS) {
                    self.remove(versions).await?;
                }
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        self.finish()
    }

    /// Skips the delete markers of a key with a locked version, which must stay hidden.
    pub(super) async fn remove(&mut self, versions: &[ListedVersion]) -> Result<(), Error> {
        let mut versions = versions.to_vec();
        versions.retain(|version| version.replica.etag.is_some() || !self.locked.contains(&version.key));
        let removals = Vec::from_iter(versions.iter().map(|version| Removal {
            bucket: self.name.clone(),
            key: version.key.clone(),
            origin: version.replica.origin,
            period: self.period,
            is_null: false,
            legal_hold: version.replica.revisions.legal_hold,
            expired: version.replica.expired,
        }));
        let metadata = &self.gateway.parts.metadata;
        let now = metadata.agreed_now();
        let command = PairChange::Remove(Removals { removals, now }).command();
        let results = match Box::pin(metadata.execute(command)).await {
            Ok(Outcome::Deleted(deletions)) => deletions.results,
            Ok(Outcome::Rejected(Rejection::Changed | Rejection::NotStandby)) => {
                return Err(Error::bucket(
                    "the sites' roles have just changed; see `holdfast admin cluster site status`, and repeat this",
                ));
            }
            other => return Err(Error::bucket(format!("cannot discard a version: {other:?}"))),
        };
        for (version, result) in versions.into_iter().zip(results) {
            if result == DeleteResult::Rejected(Rejection::Locked) {
                self.first_lock.get_or_insert_with(|| describe_lock(&version));
                self.locked.insert(version.key);
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<(), Error> {
        let Some(lock) = self.first_lock else {
            return Ok(());
        };
        let keys = counted(self.locked.len() as u64, "key");
        Err(Error::bucket(format!(
            "versions of {keys} are locked, such as {lock}; `--versions keep` sends them after the next switch. {LIFT_HOLD}"
        )))
    }
}

fn describe_lock(version: &ListedVersion) -> String {
    let key = version.key.as_str();
    match version.retention.filter(|_| !version.legal_hold) {
        Some(retention) => format!("{key:?} by a retention until {}", moment(retention.until.0)),
        None => format!("{key:?} by a legal hold"),
    }
}
