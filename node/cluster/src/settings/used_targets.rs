//! Warns of the rules that a change of `targets` stops or redirects.

use std::collections::BTreeMap;

use api_s3::documents::notification::NotificationRules;
use api_s3::documents::replication::ReplicationRules;
use node_common::targets::{Destination, Target};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::{BucketRecord, DocumentKind};

const NAMED_BUCKETS: usize = 5;

pub(super) fn warnings(
    tables: &impl ReadTables,
    old: &[Target],
    new: &[Target],
) -> Result<Vec<String>, Fault> {
    if old == new {
        return Ok(Vec::new());
    }
    let mut affected: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for kind in [DocumentKind::Notification, DocumentKind::Replication] {
        for (id, document) in queries::documents_of_kind(tables, kind)? {
            let Some(bucket) = queries::bucket(tables, id)? else {
                continue;
            };
            let effects = if kind == DocumentKind::Notification {
                effects_on_events(&document.text, &bucket, old, new)
            } else {
                Vec::from_iter(effect_on_replication(&document.text, &bucket, old, new))
            };
            for effect in effects {
                affected.entry(effect).or_default().push(bucket.name.to_string());
            }
        }
    }
    let mut warnings = Vec::new();
    for (effect, mut buckets) in affected {
        let count = buckets.len();
        if count > NAMED_BUCKETS {
            buckets.truncate(NAMED_BUCKETS);
            buckets.push(format!("and {} more", count - NAMED_BUCKETS));
        }
        warnings.push(format!("{effect}. Buckets: {}", buckets.join(", ")));
    }
    Ok(warnings)
}

fn effects_on_events(text: &str, bucket: &BucketRecord, old: &[Target], new: &[Target]) -> Vec<String> {
    let rules = NotificationRules::parse(text).unwrap_or_default();
    let is_granted = |targets: &[Target], name: &str| {
        targets
            .iter()
            .any(|target| target.name == name && target.takes_events_of(bucket))
    };
    rules
        .targets()
        .into_iter()
        .filter(|name| is_granted(old, name) && !is_granted(new, name))
        .map(|name| format!("notifications to target {name} stop; grant it again or change the rules"))
        .collect()
}

fn effect_on_replication(
    text: &str,
    bucket: &BucketRecord,
    old: &[Target],
    new: &[Target],
) -> Option<String> {
    let rules = ReplicationRules::parse(text).ok()?;
    let resolve = |targets: &[Target]| {
        let name = Destination::resolve(targets, bucket, rules.role_name(), rules.destination())?.target;
        let address = targets.iter().find(|target| target.name == name)?.address();
        Some((name, address))
    };
    let (name, before) = resolve(old)?;
    let Some((_, after)) = resolve(new) else {
        return Some(format!(
            "replication to target {name} stops, and new versions stay pending; grant it again or change the rules"
        ));
    };
    (before != after).then(|| {
        format!("replication moves from {before} to {after}, which may lack the versions sent so far")
    })
}
