//! The policies and grants that a caller has through its user, roles and groups.

use std::collections::BTreeSet;

use api_s3::documents::{Effect, ServiceAction, SessionPolicy};
use api_s3::port::Caller;

use super::access::{AccessPolicy, may_use};
use super::sessions::{facts, reveals_bucket};

/// A compiled policy of a user or group.
#[derive(Debug)]
pub struct AttachedPolicy {
    /// Such as "policy readers" or "the grants of group staff".
    pub source: String,
    pub text: String,
    pub policy: SessionPolicy,
}

/// Each policy of the caller, with the grant id that has it.
pub(crate) fn all<'a>(
    users: &'a dyn AccessPolicy,
    caller: &'a Caller,
) -> impl Iterator<Item = (&'a str, &'a AttachedPolicy)> {
    let ids = caller.grant_ids();
    ids.flat_map(move |id| users.attached(id).iter().map(move |found| (id, &**found)))
}

/// The grant ids with a policy that has this effect on an action.
pub(crate) fn holders<'a>(
    users: &'a dyn AccessPolicy,
    caller: &'a Caller,
    effect: Effect,
    action: ServiceAction,
    bucket: &str,
) -> Vec<&'a str> {
    all(users, caller)
        .filter(|(_, found)| found.policy.service_effect(action, bucket, &facts(caller)) == Some(effect))
        .map(|(id, _)| id)
        .collect()
}

/// Whether the caller is a member of the bucket, or has an Allow that names it.
pub fn may_see(policy: &dyn AccessPolicy, caller: &Caller, name: &str, owner: Option<&str>) -> bool {
    let mut in_scope = all(policy, caller).filter(|(id, _)| policy.is_in_scope(id, name, None));
    may_use(policy, caller, name, owner)
        || in_scope.any(|(_, found)| found.policy.names_bucket(name, &facts(caller)))
            && reveals_bucket(caller, name)
}

/// The prefixes that the caller's Allows name in a bucket; empty if one names the whole bucket.
pub fn granted_prefixes(policy: &dyn AccessPolicy, caller: &Caller, bucket: &str) -> Vec<String> {
    let prefixes: BTreeSet<String> = all(policy, caller)
        .flat_map(|(_, found)| found.policy.allowed_prefixes(bucket, caller.user()))
        .collect();
    if prefixes.contains("") {
        return Vec::new();
    }
    Vec::from_iter(prefixes)
}
