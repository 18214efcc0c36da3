//! The users of the Raft log, and the limits of their access keys.

use std::num::NonZeroU32;
use std::sync::Arc;

use api_s3::port::{Credential, Error, SecretKey};
use bytes::Bytes;
use governor::clock::Clock as _;
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use node_config::{AllowedBuckets, BucketCreation, ClusterSettings, KeyScope, split_scope};
use node_crypto::{ClusterSecret, Purpose, SealError};
use raft_machine::{Fault, ReadTables, pair, queries, secrets};
use raft_time::WallTime;
use raft_types::pair::SITE_USER;
use raft_types::records::{AccessKeyRecord, Action, AdminRole, UserRecord};
use raft_types::teams::EntityKind;
use raft_types::{BucketName, MillisUtc, PrincipalName};

use super::{Grant, Grants, Teams};

#[derive(Debug)]
pub(super) struct KeyLimits {
    pub(super) expires: Option<MillisUtc>,
    /// As it is stored; empty for a key of the configuration. Sessions are bound to it.
    pub(super) sealed_secret: Bytes,
    actions: Vec<Action>,
    scopes: Vec<String>,
    pub(super) role: Option<AdminRole>,
    /// Shared by the user's keys, or by the role's sessions.
    pub(super) rate: Option<Arc<DefaultDirectRateLimiter>>,
}

pub(super) fn rate_limiter(per_second: u32) -> Option<Arc<DefaultDirectRateLimiter>> {
    NonZeroU32::new(per_second).map(|rate| Arc::new(RateLimiter::direct(Quota::per_second(rate))))
}

fn may_write(actions: &[Action]) -> bool {
    actions.is_empty() || actions.contains(&Action::Write)
}

fn is_past(time: Option<MillisUtc>) -> bool {
    time.is_some_and(|time| WallTime::now().has_reached(time))
}

/// When a permanent access key stops working.
pub fn key_expiry(policy: &dyn node_storage::objects::AccessPolicy, access_key: &str) -> Option<MillisUtc> {
    let grants: &dyn std::any::Any = policy.sessions()?;
    grants.downcast_ref::<Grants>()?.limits(access_key)?.expires
}

/// `active`, or why the key is rejected.
pub fn key_status(user: &UserRecord, key: &AccessKeyRecord) -> &'static str {
    if is_past(key.expires) {
        "expired"
    } else if key.disabled {
        "disabled"
    } else if user.disabled {
        "user disabled"
    } else {
        "active"
    }
}

/// Seals the secrets of a user's disabled keys again. The new salt keeps their sessions revoked once they are enabled.
pub fn end_disabled_sessions(user: &mut UserRecord, secret: &ClusterSecret) -> Result<(), SealError> {
    for key in user.keys.iter_mut().filter(|key| key.disabled || user.disabled) {
        // A key of another cluster secret has no sessions.
        if let Ok(opened) = secret.open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret) {
            key.secret = secret
                .seal(Purpose::UserSecrets, key.id.as_bytes(), &opened)?
                .into();
        }
    }
    Ok(())
}

impl Grants {
    /// The grants of these settings and of the managed users in `tables`.
    pub fn with_users(
        settings: &ClusterSettings,
        tables: &impl ReadTables,
        secret: &ClusterSecret,
    ) -> Result<Self, Fault> {
        let mut grants = Self::of(settings);
        grants.teams = Teams::load(tables, &settings.oidc)?;
        grants.add_roles(&settings.oidc);
        for (name, user) in queries::users(tables)? {
            grants.add_user(&name, user, secret);
        }
        for id in secrets::revoked_access_keys(tables)? {
            grants.by_key.remove(&id);
        }
        if let (Some(pair), Ok(name)) = (pair::get(tables)?, PrincipalName::new(SITE_USER)) {
            let keys = pair.keys;
            // The settings accept any name and id, and an admin's access key can edit them.
            grants.by_key.retain(|id, grant| {
                &*grant.credential.user != SITE_USER && keys.iter().all(|key| key.id != *id)
            });
            let user = UserRecord {
                keys,
                ..UserRecord::default()
            };
            grants.add_user(&name, user, secret);
        }
        Ok(grants)
    }

    /// Adds the enabled keys of a managed user.
    pub(crate) fn add_user(&mut self, name: &PrincipalName, user: UserRecord, secret: &ClusterSecret) {
        if user.quota_bytes > 0 {
            self.quotas.insert(name.to_string(), user.quota_bytes);
        }
        let buckets = if user.buckets.iter().any(|bucket| bucket == "*") {
            AllowedBuckets::All
        } else {
            AllowedBuckets::Named(user.buckets.into_iter().flat_map(BucketName::new).collect())
        };
        self.by_user.insert(name.to_string(), buckets.clone());
        let attached = self.teams.policies(vec![EntityKind::User.key(name.as_str())]);
        self.by_holder.insert(name.to_string(), Arc::clone(&attached));
        let rate = rate_limiter(user.request_rate);
        for key in user
            .keys
            .into_iter()
            .filter(|key| !key.disabled && !user.disabled)
        {
            let Ok(opened) = secret.open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret) else {
                tracing::error!(
                    access_key = key.id,
                    "access key was sealed with another cluster secret; rotate it"
                );
                continue;
            };
            let grant = Grant {
                credential: Arc::new(Credential {
                    access_key: key.id.as_str().into(),
                    user: name.as_str().into(),
                    secret: SecretKey::new(String::from_utf8_lossy(&opened).into_owned()),
                }),
                buckets: buckets.clone(),
                attached: Arc::clone(&attached),
                creation: if user.create_buckets && may_write(&key.actions) {
                    BucketCreation::Allowed
                } else {
                    BucketCreation::Denied
                },
                limits: Some(KeyLimits {
                    // With the role, a limited key could create an unlimited one.
                    role: user
                        .role
                        .filter(|_| key.actions.is_empty() && key.scopes.is_empty()),
                    expires: key.expires,
                    sealed_secret: key.secret,
                    actions: key.actions,
                    scopes: key.scopes,
                    rate: rate.clone(),
                }),
            };
            self.by_key.entry(key.id).or_insert(grant);
        }
    }
}

impl Grant {
    /// Gives a key of the configuration the limits that a managed key can have.
    pub(super) fn confine(&mut self, scope: &KeyScope) {
        if !may_write(&scope.actions) {
            self.creation = BucketCreation::Denied;
        }
        self.limits = Some(KeyLimits {
            expires: None,
            sealed_secret: Bytes::new(),
            actions: scope.actions.clone(),
            scopes: scope.scopes.clone(),
            role: None,
            rate: None,
        });
    }
}

impl KeyLimits {
    pub(super) fn has_expired(&self) -> bool {
        is_past(self.expires)
    }

    pub(super) fn prefixes(&self, bucket: &str) -> impl Iterator<Item = &str> {
        let scopes = self.scopes.iter().map(|scope| split_scope(scope));
        scopes
            .filter(move |(name, _)| *name == bucket)
            .map(|(_, prefix)| prefix)
    }

    pub(super) fn allow(&self, bucket: &str, access: Option<(Action, &str)>) -> bool {
        let covers = |prefix: &str| access.is_none_or(|(_, key)| key.starts_with(prefix));
        (self.scopes.is_empty() || self.prefixes(bucket).any(covers))
            && (self.actions.is_empty() || access.is_none_or(|(action, _)| self.actions.contains(&action)))
    }

    pub(super) fn admit(&self) -> Result<(), Error> {
        let Some(rate) = &self.rate else { return Ok(()) };
        rate.check().map_err(|denied| {
            metrics::counter!(node_common::names::RATE_LIMIT_REJECTIONS).increment(1);
            metrics::counter!(node_common::names::TENANT_REJECTIONS).increment(1);
            Error::SlowDown {
                retry_after: denied.wait_time_from(rate.clock().now()),
            }
        })
    }
}
