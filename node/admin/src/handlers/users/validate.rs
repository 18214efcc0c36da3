//! Checks the requests of the `Users` service and turns them into records.

use api_admin::AdminCaller;
use api_admin::proto::{CreateAccessKeyRequest, UserChange};
use node_cluster::warnings;
use node_config::{KeyScope, OPERATOR};
use raft_time::{Clock, SystemClock};
use raft_types::records::{AccessKeyRecord, AdminRole, UserRecord};
use raft_types::{BucketName, MillisUtc, PrincipalName};

use crate::base::error::Error;
use crate::handlers::access_review::prefix_warning;

const MAX_NAME: usize = 64;
pub(super) const MAX_BUCKETS: usize = 100;
const MAX_RATE: u32 = 1_000_000;
const MAX_DESCRIPTION: usize = 200;
const MAX_LIFETIME_MS: u64 = 100 * 366 * 86_400_000;

pub(crate) fn ensure(holds: bool, rule: impl Into<String>) -> Result<(), Error> {
    holds.then_some(()).ok_or_else(|| Error::Invalid(rule.into()))
}

fn bucket(name: &str) -> Result<(), Error> {
    BucketName::new(name)
        .map(drop)
        .map_err(|error| Error::Invalid(error.to_string()))
}

pub(super) fn new_name(name: &str) -> Result<PrincipalName, Error> {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"+.@_-".contains(&byte));
    let rule = format!("a user name must have 1 to {MAX_NAME} letters, digits or any of +.@_-");
    ensure(is_plain && (1..=MAX_NAME).contains(&name.len()), rule)?;
    ensure(
        name != OPERATOR,
        format!("the name {OPERATOR} is reserved for the owner of the configured buckets"),
    )?;
    PrincipalName::new(name).map_err(|error| Error::Invalid(error.to_string()))
}

pub(super) fn apply(change: &UserChange, user: &mut UserRecord) -> Result<(), Error> {
    if let Some(role) = &change.role {
        user.role = AdminRole::named(role);
        ensure(
            user.role.is_some() || role == "none",
            "the role must be none, viewer, operator or admin",
        )?;
    }
    if let Some(buckets) = &change.buckets {
        ensure(
            buckets.names.len() <= MAX_BUCKETS,
            format!("a user can be granted at most {MAX_BUCKETS} buckets, or `*`"),
        )?;
        buckets
            .names
            .iter()
            .filter(|name| *name != "*")
            .try_for_each(|name| bucket(name))?;
        user.buckets.clone_from(&buckets.names);
    }
    user.disabled = change.disabled.unwrap_or(user.disabled);
    user.create_buckets = change.create_buckets.unwrap_or(user.create_buckets);
    user.quota_bytes = change.quota_bytes.unwrap_or(user.quota_bytes);
    user.request_rate = change.request_rate.unwrap_or(user.request_rate);
    ensure(
        user.request_rate <= MAX_RATE,
        format!("the request rate must be at most {MAX_RATE}; 0 means no limit"),
    )
}

pub(super) fn expiry(millis: u64) -> Result<MillisUtc, Error> {
    let is_near = millis <= SystemClock.now().0 + MAX_LIFETIME_MS;
    ensure(is_near, "a key must expire within 100 years, or not at all").map(|()| MillisUtc(millis))
}

/// A record without id and secret.
pub(super) fn key(request: CreateAccessKeyRequest) -> Result<AccessKeyRecord, Error> {
    let CreateAccessKeyRequest {
        actions,
        scopes,
        expires_ms,
        description,
        ..
    } = request;
    scopes
        .iter()
        .try_for_each(|scope| KeyScope::check_literal(scope))
        .map_err(Error::Invalid)?;
    let KeyScope { actions, scopes } = KeyScope::parse(&actions, scopes).map_err(Error::Invalid)?;
    warnings::add(scopes.iter().filter_map(|scope| prefix_warning(scope)));
    ensure(
        description.len() <= MAX_DESCRIPTION,
        format!("the description must have at most {MAX_DESCRIPTION} bytes"),
    )?;
    ensure(
        expires_ms.is_none_or(|end| end > SystemClock.now().0),
        "the expiry is in the past",
    )?;
    Ok(AccessKeyRecord {
        actions,
        expires: expires_ms.map(expiry).transpose()?,
        scopes,
        description,
        ..AccessKeyRecord::default()
    })
}

/// Refuses a key with an admin role that would outlast the key of the admin who asks for it.
pub(super) fn within_login(
    admin: &AdminCaller,
    user: &UserRecord,
    key: &AccessKeyRecord,
) -> Result<(), Error> {
    let has_role = user.role.is_some() && key.actions.is_empty() && key.scopes.is_empty();
    match admin.expires() {
        Some(end) if has_role && key.expires.is_none_or(|expires| expires > end) => {
            Err(Error::Refused(format!(
                "your access key expires at {}, and a key with an admin role cannot outlast it; set an earlier expiry, or ask another admin",
                node_common::human::moment(end.0)
            )))
        }
        _ => Ok(()),
    }
}
