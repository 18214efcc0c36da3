//! Warns of a new access key that reaches nothing. It is accepted, because it may precede its buckets and grants.

use api_s3::documents::KeyPattern;
use api_s3::port::Caller;
use node_cluster::warnings;
use node_config::split_scope;
use node_storage::objects::{AccessPolicy, CreateBuckets, Reach};

use super::LONGEST_SEARCH;
use super::state::{AccessState, Holder, HolderKind};
use crate::base::error::Error;
use crate::base::service::AdminService;

impl AdminService {
    /// The key is stored and its secret must be returned, so a failure of this check is only a warning too.
    pub(crate) async fn warn_of_unusable_key(&self, id: String, scopes: Vec<String>) {
        let gateway = self.gateway.clone();
        let agreement = self.agreement.clone();
        let found =
            self.query(move |tables| review(&AccessState::read(&gateway, &agreement, tables)?, &id, &scopes));
        let unknown = |error: Error| {
            vec![format!(
                "the key was created, but what it reaches is unknown: {error}"
            )]
        };
        warnings::add(Box::pin(found).await.unwrap_or_else(unknown));
    }
}

fn review(state: &AccessState<'_>, id: &str, scopes: &[String]) -> Result<Vec<String>, Error> {
    let Some(credential) = state.grants.credential(id) else {
        return Ok(vec![
            "the key is rejected while it or its user is disabled".to_owned(),
        ]);
    };
    let user = credential.user.to_string();
    let key = Holder::new(HolderKind::Managed, &user, Caller::verified(credential));
    if !scopes.is_empty() {
        return scope_warnings(state, &key, scopes);
    }
    if state.grants.role(id).is_some() || creates_buckets(state, id) || may_reach_private_data(state, &key)? {
        return Ok(Vec::new());
    }
    Ok(vec![format!(
        "the key reaches nothing that is not public; give user {user} access to a bucket, for the key's actions"
    )])
}

/// A user sees these for its own keys, so they do not say whether a bucket exists.
fn scope_warnings(state: &AccessState<'_>, key: &Holder, scopes: &[String]) -> Result<Vec<String>, Error> {
    let buckets = state.buckets()?;
    let mut warnings = Vec::new();
    for scope in scopes {
        let (name, prefix) = split_scope(scope);
        let found = match buckets.iter().find(|bucket| bucket.record.name.as_str() == name) {
            Some(bucket) => state.reach(key, bucket)?,
            None => Vec::new(),
        };
        let keys = KeyPattern::under(prefix);
        if !found
            .iter()
            .any(|reach| reach.keys.overlaps(&keys) && exceeds(reach, &[]))
        {
            warnings.push(format!(
                "the key reaches nothing in {scope:?}; check the spelling, and that user {} has access there",
                key.name
            ));
        }
    }
    Ok(warnings)
}

fn creates_buckets(state: &AccessState<'_>, id: &str) -> bool {
    let policies = state.grants.attached(id);
    state.grants.create_buckets(id) == CreateBuckets::Allowed
        || policies
            .iter()
            .any(|found| found.policy.as_policy().may_create_buckets())
}

/// True also if the search takes too long.
fn may_reach_private_data(state: &AccessState<'_>, key: &Holder) -> Result<bool, Error> {
    let deadline = raft_time::monotonic() + LONGEST_SEARCH;
    let anonymous = Holder::new(HolderKind::Anonymous, "", Caller::anonymous());
    for bucket in &state.buckets()? {
        let public = state.reach(&anonymous, bucket)?;
        let found = state.reach(key, bucket)?;
        if found.iter().any(|reach| exceeds(reach, &public)) || raft_time::monotonic() > deadline {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether `reach` allows an action of keys that `others` do not. Viewing a bucket's settings is no such action.
fn exceeds(reach: &Reach, others: &[Reach]) -> bool {
    reach.permissions.iter().any(|permission| {
        let has_it = |other: &Reach| {
            other.keys.covers(&reach.keys) && other.permissions.contains(&permission.granted_by())
        };
        !permission.key_actions().is_empty() && !others.iter().any(has_it)
    })
}
