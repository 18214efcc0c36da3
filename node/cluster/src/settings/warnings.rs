//! The warnings about a change of the settings, whichever way it is made.

use std::collections::BTreeSet;

use node_config::{ClusterSettings, EncryptionMode, OPERATOR};
use node_identity::grants::namespace;
use raft_machine::{Fault, ReadTables, queries};

pub(crate) fn about(
    tables: &impl ReadTables,
    old: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<Vec<String>, Fault> {
    let mut warnings = new.warnings.clone();
    warnings.retain(|warning| !old.warnings.contains(warning));
    warnings.extend(super::used_targets::warnings(tables, &old.targets, &new.targets)?);
    warnings.extend(lost_protection(tables, old, new)?);
    if let Some(offsite) = new.offsite.as_ref().filter(|_| new.offsite != old.offsite) {
        warnings.push(format!(
            "every stored object will be copied to the off-site backend {offsite}"
        ));
    }
    warnings.extend(super::moved_disks::warnings(old, new));
    for bucket in &new.buckets {
        let name = &bucket.name;
        if old.buckets.iter().all(|declared| declared.name != *name)
            && queries::bucket_by_name(tables, name)?
                .is_some_and(|(_, record)| record.owner.as_str() == OPERATOR)
        {
            warnings.push(format!(
                "declaring bucket {name} makes everyone who is granted it an owner; to set only limits, add `limits_only: true`"
            ));
        }
    }
    Ok(warnings)
}

/// The changes that need the same consent as lower redundancy.
pub fn lost_protection(
    tables: &impl ReadTables,
    old: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<Vec<String>, Fault> {
    let mut warnings = Vec::from_iter(super::history::shortened(old, new));
    if old.encryption.mode == EncryptionMode::On && new.encryption.mode == EncryptionMode::Off {
        warnings.push(
            "this turns encryption off, so new buckets store plaintext; keep `encryption.enabled: true`"
                .to_owned(),
        );
    }
    if old.alerts.is_some() && new.alerts.is_none() {
        warnings.push(
            "this turns alerts off; `holdfast admin cluster alerts set URL` sets them up again".to_owned(),
        );
    }
    for class in super::provider_only::opened_to_disks(old, new) {
        warnings.push(format!(
            "class {class} is no longer limited to providers, so its objects can move onto the nodes' disks and be \
             lost with those machines; list its `backends` to prevent that"
        ));
    }
    let mut removed: BTreeSet<_> = old.users.iter().map(|user| user.name.as_str()).collect();
    for user in &new.users {
        removed.remove(user.name.as_str());
    }
    let buckets = queries::buckets_after(tables, None, usize::MAX)?;
    for (_, bucket) in &buckets {
        let owner = bucket.owner.as_str();
        if removed.remove(owner) {
            warnings.push(format!(
                "the buckets of user {owner}, such as {}, lose their owner; give the new key pair `name: {owner}`, or \
                 run `holdfast admin buckets set-owner`",
                bucket.name
            ));
        }
    }
    let is_kept = |url: &str| new.oidc.issuers.iter().any(|issuer| issuer.url == url);
    for issuer in old.oidc.issuers.iter().filter(|issuer| !is_kept(&issuer.url)) {
        let prefix = namespace(&issuer.url);
        let mut owned = Vec::from_iter(&buckets);
        owned.retain(|(_, bucket)| bucket.owner.as_str().starts_with(&prefix));
        if let Some((_, first)) = owned.first() {
            warnings.push(format!(
                "user names depend on the URL of issuer {}, so {} buckets, such as {}, lose their owner, and policies stop \
                 applying to its people; restore the URL {}, or run `holdfast admin buckets set-owner`",
                issuer.name, owned.len(), first.name, issuer.url
            ));
        }
    }
    Ok(warnings)
}
