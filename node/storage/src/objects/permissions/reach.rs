//! Lists what a caller can reach in a bucket. [`Decision`] stops at the first step that allows one request; this
//! applies the same steps to every permission, and keeps all that allow. In doubt, access is listed and marked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use api_s3::documents::{Audience, Effect, KeyPattern, Permission, StatementOutline};
use api_s3::port::{Caller, Error};
use raft_machine::ReadTables;
use raft_types::records::ObjectRecord;

use super::access::{AccessPolicy, UsableBucket, owned_bucket};
use super::attached;
use super::authorize::Guarded;
use super::decision::{Decision, block_in_force, is_admin};
use crate::objects::gateway::Gateway;

/// What allows or denies access.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessSource {
    /// The caller owns the bucket.
    Owner,
    /// The bucket is among those of the caller's user or role.
    Member,
    /// The caller has the role `admin`.
    Admin,
    /// The `source` of an attached policy.
    Attached(String),
    /// The bucket's policy.
    BucketPolicy,
    /// The bucket's ACL.
    Acl,
    /// The ACL of one object.
    ObjectAcl,
}

/// The permissions that one source gives on some keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reach {
    /// What allows them.
    pub source: AccessSource,
    /// All keys also stand for the bucket itself.
    pub keys: KeyPattern,
    /// Whether the Allow has conditions or exceptions.
    pub is_conditional: bool,
    /// Without those that a Deny always refuses.
    pub permissions: Vec<Permission>,
    /// The policies with a Deny that may refuse some of these requests.
    pub limited_by: BTreeSet<AccessSource>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Allowance {
    source: AccessSource,
    keys: KeyPattern,
    is_conditional: bool,
}

struct Statement<'a> {
    source: AccessSource,
    /// The grant id that has it; `None` in the bucket's policy.
    grant: Option<&'a str>,
    outline: StatementOutline<'a>,
}

impl Gateway {
    /// What the caller can reach, apart from objects' ACLs. This reveals policies, so it is for operators only.
    /// Blocks on the disk.
    pub fn reach(
        &self,
        tables: &impl ReadTables,
        users: &dyn AccessPolicy,
        caller: &Caller,
        bucket: &UsableBucket,
    ) -> Result<Vec<Reach>, Error> {
        let guarded = self.guarded_for_listing(tables, bucket)?;
        let statements = statements(users, caller, &guarded);
        let may_delete = owned_bucket(users, caller, bucket.clone()).is_ok();
        let mut found = BTreeMap::new();
        for permission in Permission::with_extensions() {
            if permission == Permission::DeleteBucket && !may_delete {
                continue;
            }
            let decision = Decision {
                users,
                caller,
                guarded: &guarded,
                permission,
                key: "",
                object: None,
            };
            add_permission(
                &decision,
                allowed(&decision, &statements),
                &statements,
                &mut found,
            );
        }
        Ok(found.into_values().collect())
    }

    /// What the ACL of one object gives the caller. Its `keys` are those that start with the object's key, so a Deny
    /// of only that key is marked as a limit. Blocks on the disk.
    pub fn reach_by_acl(
        &self,
        tables: &impl ReadTables,
        users: &dyn AccessPolicy,
        caller: &Caller,
        bucket: &UsableBucket,
        key: &str,
        object: &ObjectRecord,
    ) -> Result<Option<Reach>, Error> {
        let guarded = self.guarded_for_listing(tables, bucket)?;
        let statements = statements(users, caller, &guarded);
        let block = block_in_force(users, &guarded.documents);
        let allowance = Allowance {
            source: AccessSource::ObjectAcl,
            keys: KeyPattern::under(key),
            is_conditional: false,
        };
        let mut found = BTreeMap::new();
        for permission in Permission::with_extensions() {
            let (on_bucket, _) = permission.acl();
            let decision = Decision {
                users,
                caller,
                guarded: &guarded,
                permission,
                key,
                object: Some(object),
            };
            if on_bucket.is_none()
                && decision.is_allowed_by_acl(block)
                && caller
                    .grant_ids()
                    .any(|grant| decision.is_within_key_limits(grant))
            {
                add_permission(&decision, [allowance.clone()], &statements, &mut found);
            }
        }
        Ok(found.into_values().next())
    }

    fn guarded_for_listing(&self, tables: &impl ReadTables, bucket: &UsableBucket) -> Result<Guarded, Error> {
        Ok(Guarded {
            documents: self.documents.get(tables, bucket.id, &bucket.record)?,
            bucket: bucket.clone(),
            statements: OnceLock::new(),
            is_past: false,
            version: OnceLock::new(),
            is_replication: false,
        })
    }
}

fn statements<'a>(
    users: &'a dyn AccessPolicy,
    caller: &'a Caller,
    guarded: &'a Guarded,
) -> Vec<Statement<'a>> {
    let bucket = guarded.bucket.record.name.as_str();
    let user = (!caller.is_anonymous()).then(|| &**caller.user());
    let mut all = Vec::new();
    if let Some(policy) = &guarded.documents.policy {
        all.extend(policy.outline(bucket, user).into_iter().map(|outline| Statement {
            source: AccessSource::BucketPolicy,
            grant: None,
            outline,
        }));
    }
    for (grant, found) in attached::all(users, caller) {
        let outlines = found.policy.as_policy().outline(bucket, user);
        all.extend(outlines.into_iter().map(|outline| Statement {
            source: AccessSource::Attached(found.source.clone()),
            grant: Some(grant),
            outline,
        }));
    }
    all
}

/// What allows the permission to the caller, before Denies.
fn allowed(decision: &Decision<'_>, statements: &[Statement<'_>]) -> BTreeSet<Allowance> {
    let mut all = BTreeSet::new();
    for grant in decision.caller.grant_ids() {
        for allowance in allowances(decision, grant, statements) {
            all.extend(within_key_limits(decision, grant, &allowance));
        }
    }
    all
}

/// Adds the permission for each allowance that no Deny always refuses.
fn add_permission(
    decision: &Decision<'_>,
    allowed: impl IntoIterator<Item = Allowance>,
    statements: &[Statement<'_>],
    found: &mut BTreeMap<Allowance, Reach>,
) {
    let permission = decision.permission;
    for allowance in allowed {
        let denies = Vec::from_iter(statements.iter().filter(|statement| {
            statement.outline.effect() == Effect::Deny
                && statement.outline.may_apply(permission, &allowance.keys)
                && !decision.is_exempt()
        }));
        if denies
            .iter()
            .any(|deny| deny.outline.always_applies(permission, &allowance.keys))
        {
            continue;
        }
        let reach = found.entry(allowance).or_insert_with_key(|allowance| Reach {
            source: allowance.source.clone(),
            keys: allowance.keys.clone(),
            is_conditional: allowance.is_conditional,
            permissions: Vec::new(),
            limited_by: BTreeSet::new(),
        });
        reach.permissions.push(permission);
        reach
            .limited_by
            .extend(denies.iter().map(|deny| deny.source.clone()));
    }
}

/// Everything that allows the permission to one grant id, before key limits and Denies.
fn allowances(decision: &Decision<'_>, grant: &str, statements: &[Statement<'_>]) -> Vec<Allowance> {
    let permission = decision.permission;
    let mut all = Vec::new();
    for (source, allows) in bucket_wide_sources(decision, grant) {
        if allows {
            all.push(Allowance {
                source,
                keys: KeyPattern::all(),
                is_conditional: false,
            });
        }
    }
    for statement in statements {
        let is_in_force = match statement.grant {
            Some(own) => own == grant && !decision.would_outlast_role(),
            None => !decision.is_policy_restricted(),
        };
        if is_in_force && statement.outline.effect() == Effect::Allow {
            all.extend(
                statement
                    .outline
                    .keys(permission)
                    .into_iter()
                    .map(|keys| Allowance {
                        source: statement.source.clone(),
                        is_conditional: !statement.outline.always_applies(permission, &keys),
                        keys,
                    }),
            );
        }
    }
    all
}

/// The sources other than statements, and whether each allows the permission. The decision has one step for owners,
/// members and an admin's right to read history, but different commands end them.
fn bucket_wide_sources(decision: &Decision<'_>, grant: &str) -> [(AccessSource, bool); 4] {
    let users = decision.users;
    let record = &decision.guarded.bucket.record;
    let is_allowed = decision.is_allowed_as_member(grant);
    let owns = record.owner.as_str() == &**decision.caller.user();
    let is_history = decision.permission == Permission::ReadHistory;
    let is_reserved = is_history || owns && decision.permission.audience() == Audience::Owners;
    let as_member = is_allowed && !is_reserved && users.grants(grant, record.name.as_str());
    let as_admin = is_admin(users, decision.caller) && (decision.is_exempt() || is_history && is_allowed);
    let block = block_in_force(users, &decision.guarded.documents);
    [
        (AccessSource::Owner, is_allowed && owns),
        (AccessSource::Member, as_member),
        (AccessSource::Admin, as_admin),
        (AccessSource::Acl, decision.is_allowed_by_acl(block)),
    ]
}

/// The parts of an allowance that are within the actions and scopes of a key or role.
fn within_key_limits(decision: &Decision<'_>, grant: &str, allowance: &Allowance) -> Vec<Allowance> {
    if decision.is_within_key_limits(grant) {
        return vec![allowance.clone()];
    }
    let has_key = decision.permission.is_on_object() || decision.permission.is_listing();
    let mut parts = Vec::new();
    for prefix in decision
        .users
        .prefixes(grant, decision.guarded.bucket.record.name.as_str())
    {
        let scope = KeyPattern::under(&prefix);
        let in_scope = Decision {
            users: decision.users,
            caller: decision.caller,
            guarded: decision.guarded,
            permission: decision.permission,
            key: &prefix,
            object: None,
        };
        if has_key && in_scope.is_within_key_limits(grant) && scope.overlaps(&allowance.keys) {
            let mut part = allowance.clone();
            if !scope.covers(&part.keys) {
                part.is_conditional |= !part.keys.covers(&scope);
                part.keys = scope;
            }
            parts.push(part);
        }
    }
    parts
}
