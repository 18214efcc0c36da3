//! Bucket operations.

use api_s3::documents::{BucketDocuments, Effect, Permission, ServiceAction};
use api_s3::port::{
    BucketInfo, BucketList, BucketName, Caller, CreateBucket, Error, ListBuckets, Operation, Owner,
    WriteConditions,
};
use api_s3::s3::ErrorCode;
use raft_machine::{history, queries};
use raft_types::commands::{self, BucketTarget, DeleteBucket};
use raft_types::records::BucketRecord;
use raft_types::{Command, Outcome, PrincipalName, Rejection};

use super::configuration::check_deletable;
use crate::objects::permissions::access::{
    AccessPolicy, CreateBuckets, UsableBucket, may_create, may_use, owned_bucket,
};
use crate::objects::permissions::attached::{holders, may_see};

use crate::metadata::RequestView;
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::decision::{attached_effect, own_policies_permit};
use crate::objects::permissions::sessions::service_effect;
use crate::objects::reads::alias;
use crate::objects::translate;

/// Buckets that are read at a time while looking for those of one user.
const BUCKETS_PER_STEP: usize = 1_000;

impl Gateway {
    pub(crate) fn do_list_buckets(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &ListBuckets,
    ) -> Result<BucketList, Error> {
        let policy = self.policy();
        if service_effect(caller, ServiceAction::ListAllMyBuckets, "") == Some(Effect::Deny)
            || !holders(
                &*policy,
                caller,
                Effect::Deny,
                ServiceAction::ListAllMyBuckets,
                "",
            )
            .is_empty()
        {
            return Err(Error::AccessDenied);
        }
        let mut buckets = Vec::new();
        let mut after = request
            .after
            .as_deref()
            .and_then(|name| raft_types::BucketName::new(name).ok());
        let limit = request.limit as usize;
        'pages: loop {
            let page = queries::buckets_after(view.tables(), after.as_ref(), BUCKETS_PER_STEP)
                .map_err(state_fault)?;
            let last = page.len() < BUCKETS_PER_STEP;
            after = page.last().map(|(_, record)| record.name.clone()).or(after);
            for (_, record) in page {
                let name = record.name.as_str();
                let usable = may_see(&*policy, caller, name, Some(record.owner.as_str()));
                let Some(port_name) = translate::port_bucket_name(&record.name).filter(|_| usable) else {
                    continue;
                };
                if !name.starts_with(&request.prefix) {
                    continue;
                }
                buckets.push(BucketInfo {
                    name: port_name,
                    created: translate::millis(record.created),
                });
                if buckets.len() > limit {
                    break 'pages;
                }
            }
            if last {
                break;
            }
        }
        let passed = self.parts.limits.pass_through_buckets.iter().filter(|name| {
            name.starts_with(&request.prefix)
                && request.after.as_deref() < Some(name.as_str())
                && may_use(&*policy, caller, name, None)
                && caller.session().is_none()
                && !policy.is_managed(caller.access_key())
        });
        let created = translate::millis(raft_types::MillisUtc(0));
        buckets.extend(passed.filter_map(|name| {
            Some(BucketInfo {
                name: api_s3::port::BucketName::new(name).ok()?,
                created,
            })
        }));
        buckets.sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
        let truncated = buckets.len() > limit;
        buckets.truncate(limit);
        Ok(BucketList {
            owner: owner_of(caller),
            buckets,
            truncated,
        })
    }

    pub(crate) async fn do_create_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        request: CreateBucket,
    ) -> Result<(), Error> {
        if request.name.alias().is_some() {
            return Err(alias::read_only());
        }
        let policy = self.policy();
        let denied = !may_create(&*policy, &caller, request.name.as_str());
        let reserved = &self.parts.limits.reserved_buckets;
        let free = |name: &raft_types::BucketName| reserved.iter().all(|reserved| reserved != name.as_str());
        let Some(name) = translate::bucket_name(&request.name).filter(free) else {
            return Err(if denied {
                Error::AccessDenied
            } else {
                Error::ReservedBucketName
            });
        };
        // Before the right to create is asked for: clients make sure of a bucket in this way before they write
        // to it, also with a key that may do no more than that.
        let (name, found) = view
            .query(name, |view, name| {
                queries::bucket_by_name(view.tables(), name).map_err(state_fault)
            })
            .await?;
        let taken = |owner: &PrincipalName| {
            if may_see(&*policy, &caller, request.name.as_str(), Some(owner.as_str())) {
                Error::BucketAlreadyOwnedByYou
            } else if denied {
                Error::AccessDenied
            } else {
                Error::BucketAlreadyExists
            }
        };
        if let Some((_, record)) = found {
            // A bucket policy may be all that gives such a client its access. It must name a caller who may create
            // buckets, who would otherwise take a stranger's public bucket for a new one.
            if let Ok(guarded) = self
                .authorized(&view, &caller, &request.name, Permission::ListBucket, "")
                .await
                && (denied
                    || guarded
                        .documents
                        .policy
                        .as_ref()
                        .is_some_and(|own| own.favors_user(caller.user())))
            {
                return Err(Error::BucketAlreadyOwnedByYou);
            }
            return Err(taken(&record.owner));
        }
        if denied {
            return Err(Error::AccessDenied);
        }
        check_dns_labels(name.as_str())?;
        self.check_bucket_name(&view, &caller, &name).await?;
        if self
            .is_at_bucket_limit(view.tables())
            .await
            .map_err(state_fault)?
        {
            return Err(Error::TooManyBuckets);
        }
        let create = commands::CreateBucket {
            name,
            owner: principal(&caller)?,
        };
        let change = caller.context().new_bucket.clone();
        let names = (request.name.as_str(), &**caller.user());
        let tags = &caller.context().new_bucket_tags;
        if !may_configure_new(&*policy, &caller, request.name.as_str()) {
            return Err(Error::AccessDenied);
        }
        let configured = self
            .configuring(
                &view,
                BucketTarget::New(create.clone()),
                names,
                &BucketDocuments::default(),
                change,
                tags,
            )
            .await?;
        let command = configured.unwrap_or(Command::CreateBucket(create));
        drop(view);
        match self
            .parts
            .metadata
            .execute(command)
            .await
            .map_err(execute_failed)?
        {
            Outcome::BucketCreated(_) => Ok(()),
            Outcome::Rejected(Rejection::BucketExists(owner)) => Err(taken(&owner)),
            Outcome::Rejected(other) => Err(rejected("CreateBucket", other, &WriteConditions::default())),
            other => Err(unexpected("CreateBucket", &other)),
        }
    }

    pub(crate) async fn do_delete_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
    ) -> Result<(), Error> {
        let guarded = self
            .authorized(&view, &caller, &bucket, Permission::DeleteBucket, "")
            .await?;
        check_deletable(&*self.policy(), &caller, &guarded.documents)?;
        let usable = guarded.bucket;
        if self.policy().is_configured(bucket.as_str()) {
            return Err(Error::refused(
                ErrorCode::AccessDenied,
                "This bucket is declared in the server's configuration. An operator can remove it from `buckets` or \
                 HOLDFAST_BUCKETS, and make you its owner with `holdfast admin buckets set-owner`.",
            ));
        }
        let UsableBucket { id, record } = owned_bucket(&*self.policy(), &caller, usable)?;
        let kept = view.query(id, |view, id| {
            history::record(view.tables(), *id).map_err(state_fault)
        });
        if kept.await?.1.newest_snapshot.is_some() {
            return Err(Error::refused(
                ErrorCode::BucketNotEmpty,
                "The bucket has snapshots. An admin can list and delete them with `holdfast admin snapshots`.",
            ));
        }
        self.remember_bucket_name(&view, &caller, id, &record).await?;
        drop(view);
        self.execute(Command::DeleteBucket(DeleteBucket { bucket: id }))
            .await
    }

    pub(crate) async fn do_head_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        operation: Operation,
    ) -> Result<BucketInfo, Error> {
        let guarded = self.open_readable(&view, &caller, &bucket).await?;
        if operation == Operation::GetBucketLocation
            && self.is_denied(&caller, &guarded, Permission::GetBucketLocation, "")
        {
            return Err(Error::AccessDenied);
        }
        let decide = |permission| self.decide(&caller, &guarded, permission, "", None);
        decide(Permission::GetBucketLocation).or_else(|_| decide(Permission::ListBucket))?;
        Ok(BucketInfo {
            name: bucket,
            created: translate::millis(guarded.bucket.record.created),
        })
    }
}

/// Whether the caller may give a new bucket the settings of its request. A key that may only write cannot open the
/// bucket to others, nor can an Allow of CreateBucket alone, and the caller's policies must permit each setting.
fn may_configure_new(policy: &dyn AccessPolicy, caller: &Caller, name: &str) -> bool {
    let request = caller.context();
    let change = &request.new_bucket;
    let is_permitted = |permission| own_policies_permit(policy, caller, permission, name, "");
    let has = |permission: Permission| {
        let is_in_scope = |id: &str| {
            let mut actions = permission.key_actions().iter();
            actions.all(|action| policy.is_in_scope(id, name, Some((*action, ""))))
        };
        caller.grant_ids().any(is_in_scope) && is_permitted(permission)
    };
    let is_creator = |id: &str| policy.create_buckets(id) == CreateBuckets::Allowed;
    let may_share = caller.grant_ids().any(is_creator)
        || attached_effect(policy, caller, Permission::PutBucketAcl, name, "") == Some(Effect::Allow);
    (change.grants.as_ref().is_none_or(Vec::is_empty) || may_share && has(Permission::PutBucketAcl))
        && (request.new_bucket_tags.is_empty() || has(Permission::PutBucketTagging))
        && (change.lock.is_none() || is_permitted(Permission::PutBucketObjectLockConfiguration))
        && (change.document.is_none() || is_permitted(Permission::PutBucketOwnershipControls))
}

/// Applies only to new buckets, so that existing ones with such a name stay usable.
pub(crate) fn check_dns_labels(name: &str) -> Result<(), Error> {
    if name.contains(".-") || name.contains("-.") {
        return Err(Error::refused(
            ErrorCode::InvalidBucketName,
            "A bucket name cannot have a hyphen next to a dot. Choose another name.",
        ));
    }
    Ok(())
}

/// The caller as a name of the state.
fn principal(caller: &Caller) -> Result<PrincipalName, Error> {
    PrincipalName::new(&**caller.user()).map_err(|error| {
        tracing::error!(
            error = &error as &dyn std::error::Error,
            "a configured user has an invalid name"
        );
        Error::Internal
    })
}

/// The caller as the writer of a version; `None` for the bucket's owner and for an anonymous caller.
pub(crate) fn writer(caller: &Caller, bucket: &BucketRecord) -> Result<Option<PrincipalName>, Error> {
    let user = (!caller.is_anonymous()).then(|| principal(caller)).transpose()?;
    Ok(user.filter(|user| *user != bucket.owner))
}

fn owner_of(caller: &Caller) -> Owner {
    Owner {
        id: caller.user().clone(),
        display_name: caller.user().clone(),
    }
}
