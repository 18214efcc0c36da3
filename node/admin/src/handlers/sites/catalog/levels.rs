//! Finds the entries that a site below feature level 9 cannot parse. Each site finalizes its upgrade on its own.

use api_s3::documents::Policy;
use api_s3::documents::notification::NotificationRules;
use raft_machine::pair;
use raft_types::BucketName;
use raft_types::commands::Mirror;
use raft_types::pair::PairRecord;
use raft_types::pair::catalog::{BucketEntry, CatalogRequest, Entry};
use raft_types::records::{DocumentKind, RevisionRecord};

use super::super::channel::Channel;
use super::exchange::call;
use super::export::{Item, Subject};
use super::store::execute;
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::entities;

/// Records that the other site has level 9, for [`pair::accepts_level_9`]. A standby does so too, because it may be
/// promoted while the other site is unreachable.
pub(super) async fn record_peer_level(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
) -> Result<(), Error> {
    let Some(peer) = &pair.peer else { return Ok(()) };
    let cluster = peer.cluster;
    let read = service.query(move |view| Ok(pair::entry_row(view, pair::level_9_row(cluster))?));
    let mut row = read.await?;
    if row.revision > 0 {
        return Ok(());
    }
    match call::<RevisionRecord>(channel, CatalogRequest::RequireLevel9).await {
        Ok(_) => row.revision += 1,
        Err(Error::Refused(_)) => return Ok(()),
        Err(error) => return Err(error),
    }
    let mirror = Mirror {
        pair_revision: pair.revision,
        name: pair::level_9_row(cluster),
        record: Some(row),
        command: None,
    };
    match execute(service, mirror).await {
        // After a conflict the row exists, or the next round writes it.
        Ok(_) | Err(Error::Changed(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

pub(super) fn needs_level_9(item: &Item) -> bool {
    match (&item.subject, &item.entry) {
        (Subject::Bucket(name), Some(Entry::Bucket(bucket))) => bucket_needs_level_9(name, bucket),
        (_, Some(Entry::Entity(entity))) => entities::needs_level_9(entity),
        (_, Some(Entry::User(user))) => user.entity.as_ref().is_some_and(entities::needs_level_9),
        _ => false,
    }
}

pub(super) fn bucket_needs_level_9(name: &BucketName, bucket: &BucketEntry) -> bool {
    let policy = Policy::parse(bucket.text(DocumentKind::Policy), name.as_str());
    let events = NotificationRules::stored(bucket.text(DocumentKind::Notification)).unwrap_or_default();
    policy.is_ok_and(|policy| policy.needs_level_9()) || events.rules.iter().any(|rule| rule.sends_minio_name)
}
