//! The invariant of change feeds.

use std::collections::BTreeSet;

use raft_types::feed::{FeedEventKey, FeedKey, FormerRulesKey};
use raft_types::records::DocumentKind;

use super::world::list;
use crate::fault::Fault;
use crate::feed::weight;
use crate::port::ReadTables;
use crate::queries;

pub(super) fn feeds_match_rows(tables: &impl ReadTables) -> Result<Vec<String>, Fault> {
    let mut events = list::<FeedEventKey>(tables)?;
    let mut former = list::<FormerRulesKey>(tables)?;
    let documents = queries::documents_of_kind(tables, DocumentKind::Notification)?;
    let mut with_rules: BTreeSet<_> = documents.into_iter().map(|(bucket, _)| bucket).collect();
    let mut found = Vec::new();
    for (FeedKey { bucket }, feed) in list::<FeedKey>(tables)? {
        let events: Vec<_> = events.extract_if(.., |(key, _)| key.bucket == bucket).collect();
        let former: Vec<_> = former.extract_if(.., |(key, _)| key.bucket == bucket).collect();
        let event_bytes: u64 = events.iter().map(|(_, row)| weight(row)).sum();
        let rule_bytes: u64 = former.iter().map(|(_, row)| weight(row)).sum();
        let is_sound = feed.has_rules == with_rules.remove(&bucket)
            && feed.bytes == event_bytes + rule_bytes
            && events.iter().map(|(key, _)| key.number).eq(feed.first..feed.next)
            && former
                .iter()
                .all(|(key, _)| feed.first < key.end && key.end <= feed.rules_start)
            && feed.cursors.iter().all(|cursor| cursor.next <= feed.next);
        if !is_sound {
            found.push(format!("bucket {bucket}: {feed:?} does not match its rows"));
        }
    }
    let mut orphaned = with_rules;
    orphaned.extend(events.iter().map(|(key, _)| key.bucket));
    orphaned.extend(former.iter().map(|(key, _)| key.bucket));
    found.extend(
        orphaned
            .iter()
            .map(|bucket| format!("bucket {bucket} has rules or events, but no feed")),
    );
    Ok(found)
}
