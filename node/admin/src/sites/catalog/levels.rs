//! Finds the entries that a site below feature level 9 cannot parse. Each site finalizes its upgrade on its own.

use api_s3::documents::Policy;
use api_s3::documents::notification::NotificationRules;
use raft_types::BucketName;
use raft_types::current::DocumentKind;
use raft_types::pair::catalog::{BucketEntry, Entry};

use super::export::{Item, Subject};
use crate::entities;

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
