//! Buckets that the primary has deleted, and that versions or snapshots still hold at the standby.
//!
//! Such a bucket never moves into history as a whole, because its locked versions and snapshots would expire there.

use std::collections::BTreeSet;

use node_storage::replication::Discard;
use raft_machine::{Fault, history, pair, queries};
use raft_types::BucketId;
use raft_types::pair::catalog::{CatalogRequest, Entry, Indexed, Put, Verdict};
use raft_types::pair::{PairChange, PairRecord};

use super::super::channel::Channel;
use super::exchange::{call, is_empty};
use super::export::{Catalog, Item, Subject};
use super::store::{Site, invalid, is_reverted};
use super::{by_name, index, problem, survey};
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::users::validate::ensure;

const NAMED_SNAPSHOTS: usize = 10;

#[derive(Default)]
pub(crate) struct Resolved {
    /// The buckets that the primary has deleted.
    pub(crate) buckets: BTreeSet<BucketId>,
    pub(crate) problems: Vec<String>,
}

/// Makes each such bucket this standby's own, or moves its versions into history.
pub(crate) async fn resolve(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
    keeps: bool,
) -> Result<Resolved, Error> {
    let site = Site { service, pair };
    // Read before the primary's state, so that the view has no version of a later bucket.
    let (catalog, items) = survey(service).await?;
    let theirs = by_name(index(channel, Vec::new()).await?);
    let mut resolved = Resolved::default();
    for mut item in items {
        let is_deleted = theirs
            .get(&item.name)
            .is_some_and(|other| records_deletion(&item, other));
        let Some(bucket) = item.bucket.filter(|_| is_deleted) else {
            continue;
        };
        resolved.buckets.insert(bucket);
        let result = if keeps {
            Box::pin(site.keep_bucket(&catalog, &mut item, bucket)).await
        } else {
            Box::pin(site.empty_bucket(&catalog, &item.name, bucket)).await
        };
        resolved
            .problems
            .extend(result.err().map(|error| problem(&item.name, error)));
    }
    Ok(resolved)
}

/// A restored primary lacks the row, or has a stamp that this site has passed. Neither is a deletion of this bucket.
fn records_deletion(own: &Item, other: &Indexed) -> bool {
    let is_later = other.stamp.is_some_and(|stamp| {
        !own.row.stamps.contains(&stamp) || (other.is_edited && own.stamp() == Some(stamp))
    });
    let was_shared = own.stamp().is_some() && own.row.bucket == own.bucket && !own.is_unsent_bucket();
    was_shared && !other.exists && is_later
}

/// What keeps the item's bucket from being deleted, with the remedy.
fn obstacle(catalog: &Catalog, item: &Item) -> Result<Option<String>, Fault> {
    let Some(bucket) = item.bucket else {
        return Ok(None);
    };
    if !is_empty(catalog, bucket)? {
        let versions =
            "its versions; if they stay, run `holdfast admin cluster site resolve --versions` at the standby";
        return Ok(Some(versions.to_owned()));
    }
    let snapshots = history::snapshots(&catalog.view, bucket)?;
    if snapshots.is_empty() {
        return Ok(None);
    }
    let mut names = Vec::from_iter(
        snapshots
            .iter()
            .take(NAMED_SNAPSHOTS)
            .map(|(name, _)| name.to_string()),
    );
    names.extend((snapshots.len() > NAMED_SNAPSHOTS).then(|| "and more".to_owned()));
    Ok(Some(format!(
        "its snapshots ({}); at the standby, run `holdfast admin snapshots delete`, or `site resolve --versions keep`",
        names.join(", ")
    )))
}

pub(super) fn check_deletable(catalog: &Catalog, item: &Item) -> Result<(), Error> {
    match obstacle(catalog, item)? {
        Some(what) => Err(invalid(format!("its deletion waits for {what}"))),
        None => Ok(()),
    }
}

/// The covered bucket that has taken the name of the item's deleted one.
fn successor(catalog: &Catalog, item: &Item) -> Result<Option<(BucketId, Entry)>, Fault> {
    if let (Subject::Bucket(name), None) = (&item.subject, &item.entry)
        && let Some((id, record)) = queries::bucket_by_name(&catalog.view, name)?
        && pair::covering(&catalog.view, id)?.is_some()
        && pair::accepts_level_9(&catalog.view)?
    {
        return Ok(Some((id, Entry::Bucket(Box::new(catalog.bucket(id, record)?)))));
    }
    Ok(None)
}

impl Site<'_> {
    async fn keep_bucket(self, catalog: &Catalog, item: &mut Item, bucket: BucketId) -> Result<(), Error> {
        if obstacle(catalog, item)?.is_some() {
            item.row.is_local = true;
            item.row.digest = None;
            item.row.bucket = None;
            self.commit(item, vec![PairChange::Uncover(bucket).command()])
                .await?;
        }
        Ok(())
    }

    async fn empty_bucket(self, catalog: &Catalog, name: &str, bucket: BucketId) -> Result<(), Error> {
        let discard = Discard::new(&self.service.gateway, bucket, self.pair.period).map_err(invalid)?;
        Box::pin(discard.everything(&catalog.view))
            .await
            .map_err(invalid)?;
        let (catalog, mut item) = self.read(name).await?;
        // A new revision ends the backoff of the primary, which then repeats the deletion.
        match self.commit(&mut item, Vec::new()).await {
            Ok(_) if item.bucket == Some(bucket) => check_deletable(&catalog, &item),
            Ok(_) | Err(Error::Changed(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Follows a refused entry. If the standby can reuse a deleted bucket, the next round sends the new one as an edit.
    pub(super) async fn offer_successor(self, channel: &Channel, name: &str) -> Result<(), Error> {
        if !matches!(Subject::parse(name), Some(Subject::Bucket(_))) {
            return Ok(());
        }
        let (catalog, mut item) = self.read(name).await?;
        let Some((bucket, entry)) = successor(&catalog, &item)? else {
            return Ok(());
        };
        let request = CatalogRequest::CheckReuse(Put {
            name: name.to_owned(),
            entry: Some(entry),
            ..Put::default()
        });
        item.row.bucket = Some(bucket);
        item.row.documents_revision = u64::MAX;
        let result = match call::<Verdict>(channel, request).await {
            Ok(_) => self.commit(&mut item, Vec::new()).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(_) | Err(Error::Refused(_) | Error::Changed(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Another owner must not get the snapshots, and remaining versions must not appear in the new bucket.
    pub(super) async fn check_reuse(self, put: Put) -> Result<Verdict, Error> {
        let (catalog, item) = self.read(&put.name).await?;
        let fits = match (item.bucket, &item.entry, &put.entry) {
            (Some(bucket), Some(Entry::Bucket(old)), Some(Entry::Bucket(new))) => {
                let kept = history::record(&catalog.view, bucket)?;
                let has_only_snapshots = kept.newest_snapshot.is_some() && is_empty(&catalog, bucket)?;
                has_only_snapshots && old.owner == new.owner && !is_reverted(old, new)
            }
            _ => false,
        };
        ensure(
            fits && !item.is_local && self.pair.state.receives(),
            "the bucket cannot be reused",
        )?;
        Ok(Verdict::default())
    }
}
