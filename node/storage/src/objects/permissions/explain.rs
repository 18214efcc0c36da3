//! Decides a request without making it, and words the result. The verdict is that of [`Decision`].

mod limits;

use api_s3::documents::{Audience, Permission, Policy};
use api_s3::port::{BucketName, Caller, Error, Intent, VersionId, WriteConditions};
use api_s3::s3::ErrorCode;
use raft::View;
use raft_machine::queries::{self, Lookup};
use raft_machine::{ReadTables, history, public_ids};
use raft_types::records::{BucketDocumentKind, ObjectRecord, VersionName};

use super::access::may_create;
use super::authorize::Guarded;
use super::decision::{Decision, Step};
use crate::metadata::{Metadata, RequestView};
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::reads::{alias, past};
use crate::objects::translate;

/// The page size of a listing that states none.
const DEFAULT_PAGE: u32 = 1_000;

/// A request that is decided but not made.
#[derive(Debug, Clone)]
pub struct SimulatedRequest {
    /// `None` for CreateBucket, which no bucket policy decides.
    pub permission: Option<Permission>,
    /// The bucket.
    pub bucket: BucketName,
    /// An object's key, a listing's prefix, or empty.
    pub key: String,
    /// The version that the request names.
    pub version: Option<VersionId>,
    /// The size of a write.
    pub size: u64,
}

/// Why a request is allowed or denied.
#[derive(Debug)]
pub struct Explanation {
    /// Whether it is allowed.
    pub is_allowed: bool,
    /// A stable name for what decides.
    pub cause: &'static str,
    /// The cause and its remedy, in words.
    pub reason: String,
    /// The JSON of the policy statement that decides.
    pub statement: Option<String>,
}

impl Explanation {
    /// The cause of a request outside the limits of its access key or role.
    pub const KEY_LIMITS: &'static str = "key_limits";

    /// A denial that no policy statement causes.
    pub fn denied(cause: &'static str, reason: impl Into<String>) -> Self {
        Self {
            is_allowed: false,
            cause,
            reason: reason.into(),
            statement: None,
        }
    }
}

impl Gateway {
    /// Explains the decision on a request. This reveals policies and objects, so it is for operators only.
    ///
    /// # Errors
    /// The bucket is passed through, the version id is invalid, or the state cannot be read.
    pub async fn explain(
        &self,
        view: &RequestView,
        caller: Caller,
        request: SimulatedRequest,
    ) -> Result<Explanation, Error> {
        let passed = &self.parts.limits.pass_through_buckets;
        if passed.iter().any(|name| name == request.bucket.as_str()) {
            return Err(Error::refused(
                ErrorCode::InvalidArgument,
                "this bucket is passed through, so its provider decides; check the policy there",
            ));
        }
        let is_plain_read = request.version.is_none() && request.permission.is_some_and(past::supports);
        if request.bucket.alias().is_some() && !is_plain_read {
            return Ok(Explanation::denied("read_only", alias::READ_ONLY));
        }
        let Some(permission) = request.permission else {
            return self.explain_creation(view, &caller, &request.bucket).await;
        };
        let caller = with_intent(caller, permission, request.version.as_ref());
        let explained = view.query_on_disk(self.clone(), move |view, gateway| {
            gateway.explain_permission(view.tables(), &caller, permission, &request)
        });
        Ok(explained.await?.1)
    }

    async fn explain_creation(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: &BucketName,
    ) -> Result<Explanation, Error> {
        if !may_create(&*self.policy(), caller, bucket.as_str()) {
            return Ok(Explanation::denied(
                "create_buckets",
                "The caller needs `create_buckets` or an Allow of s3:CreateBucket, no Deny of it, and the action write on the whole bucket.",
            ));
        }
        let taken = || Explanation::denied("name_taken", "This name is in use or reserved. Choose another.");
        let reserved = &self.parts.limits.reserved_buckets;
        let is_reserved = reserved.iter().any(|name| name == bucket.as_str());
        let Some(name) = translate::bucket_name(bucket).filter(|_| !is_reserved) else {
            return Ok(taken());
        };
        let lookup = view.query(name, |view, name| {
            queries::bucket_by_name(view.tables(), name).map_err(state_fault)
        });
        let (name, existing) = lookup.await?;
        if existing.is_some() {
            return Ok(taken());
        }
        let checked = self.check_bucket_name(view, caller, &name).await;
        Ok(denial("name_taken", checked)?.unwrap_or_else(|| Explanation {
            is_allowed: true,
            cause: "create_buckets",
            reason: "The caller may create buckets, and this name is free.".to_owned(),
            statement: None,
        }))
    }

    fn explain_permission(
        &self,
        tables: &View,
        caller: &Caller,
        permission: Permission,
        request: &SimulatedRequest,
    ) -> Result<Explanation, Error> {
        let found = match request.bucket.alias() {
            Some((bucket, _)) => self.guarded_past(tables, caller, bucket),
            None => self.guarded(tables, caller, &request.bucket),
        };
        let guarded = match found {
            Err(Error::NoSuchBucket | Error::AccessDenied) => {
                return Ok(Explanation::denied(
                    "no_such_bucket",
                    "This bucket does not exist. A caller that could neither use nor create it gets AccessDenied.",
                ));
            }
            other => other?,
        };
        let object = match find_object(&self.parts.metadata, tables, &guarded, request) {
            Err(Error::Refused(refusal)) => return Ok(Explanation::denied("not_kept", refusal.message)),
            other => other?,
        };
        let users = self.policy();
        let mut decision = Decision {
            users: &*users,
            caller,
            guarded: &guarded,
            permission,
            key: &request.key,
            object: object.as_deref().filter(|_| needs_object(permission)),
        };
        // The right to list includes the location, unless a Deny names that.
        if permission == Permission::GetBucketLocation
            && !decision.is_denied_by_policy()
            && self
                .decide(caller, &guarded, Permission::ListBucket, "", None)
                .is_ok()
        {
            decision.permission = Permission::ListBucket;
        }
        if caller.is_anonymous() && permission == Permission::PutObjectTagging {
            let reason = "PutObjectTagging needs a signed request. An anonymous client can at most send tags with its upload.";
            return Ok(Explanation::denied("anonymous", reason));
        }
        let explanation = describe(&decision);
        if !explanation.is_allowed {
            return Ok(explanation);
        }
        let limit = self.explain_limits(tables, &decision, object.as_deref(), request.size)?;
        Ok(limit.unwrap_or(explanation))
    }
}

/// The explanation of a check that refuses with its own message.
fn denial(cause: &'static str, checked: Result<(), Error>) -> Result<Option<Explanation>, Error> {
    match checked {
        Err(Error::Refused(refusal)) => Ok(Some(Explanation::denied(cause, refusal.message))),
        other => other.map(|()| None),
    }
}

/// Sets the condition keys of the plainest request that needs the permission.
fn with_intent(caller: Caller, permission: Permission, version: Option<&VersionId>) -> Caller {
    match permission {
        Permission::PutObject => caller.intending(Intent::Put(&WriteConditions::default())),
        _ if permission.is_listing() => caller.intending(Intent::List(None, DEFAULT_PAGE)),
        // Like a read, a plain deletion or change states nothing but its version.
        _ => caller.intending(Intent::Read(version)),
    }
}

/// Whether the request works on an existing version, whose tags and ACL are then part of the decision.
fn needs_object(permission: Permission) -> bool {
    permission.is_on_object()
        && !matches!(
            permission,
            Permission::PutObject
                | Permission::DeleteObject
                | Permission::DeleteObjectVersion
                | Permission::BypassGovernanceRetention
                | Permission::AbortMultipartUpload
                | Permission::ListMultipartUploadParts
        )
}

fn stored_key(key: &str) -> Option<raft_types::ObjectKey> {
    key.parse().ok()
}

fn find_object(
    metadata: &Metadata,
    tables: &impl ReadTables,
    guarded: &Guarded,
    request: &SimulatedRequest,
) -> Result<Option<Box<ObjectRecord>>, Error> {
    let id = guarded.bucket.id;
    let at = request
        .bucket
        .alias()
        .map(|(_, point)| past::position(metadata, tables, id, point))
        .transpose()?;
    let Some(key) = stored_key(&request.key) else {
        return Ok(None);
    };
    if let Some(at) = at {
        let found = history::object_at(tables, id, &key, at).map_err(state_fault)?;
        let read = found.filter(|_| request.permission.is_some_and(needs_object));
        if let Some(object) = &read {
            let shown = public_ids::of(tables, id, object.record.version).map_err(state_fault)?;
            guarded
                .version
                .get_or_init(|| VersionName::of(shown, object.record.is_null));
        }
        return read
            .map(|object| past::check_content(&object).map(|()| object.record))
            .transpose();
    }
    let version = request
        .version
        .as_ref()
        .map(translate::version_name)
        .transpose()?;
    let version = version.map(|name| public_ids::resolve_for_read(tables, id, &key, name));
    let version = version.transpose().map_err(state_fault)?;
    match queries::lookup(tables, id, &key, version.as_ref()).map_err(state_fault)? {
        Lookup::Object(object) => Ok(Some(object)),
        Lookup::DeleteMarker(_) | Lookup::Nothing => Ok(None),
    }
}

fn describe(decision: &Decision<'_>) -> Explanation {
    let verdict = decision.verdict();
    let is_allowed = verdict.basis().is_some();
    let index = verdict.statement.filter(|_| verdict.step != Step::SessionPolicy);
    let (source, text) = match decision.deciding_policy(verdict) {
        Some(found) => (found.source.as_str(), Some(found.text.as_str())),
        None => (
            "the bucket policy",
            decision.guarded.documents.text(BucketDocumentKind::Policy),
        ),
    };
    let statement = format!("Statement {} of {source}", index.unwrap_or_default() + 1);
    let (cause, reason) = match verdict.step {
        Step::KeyLimits => outside_limits(decision),
        Step::ExpectedOwner => (
            "expected_owner",
            "The request expects another bucket owner.".to_owned(),
        ),
        Step::SessionPolicy => (
            "session_policy",
            "The session policy does not allow it.".to_owned(),
        ),
        Step::Exempt => (
            "exempt",
            "No policy keeps an admin from a bucket's configuration, or an owner from its policy.".to_owned(),
        ),
        Step::PolicyDeny | Step::AttachedDeny => (
            "policy_deny",
            format!("{statement} denies it. A Deny overrides every grant."),
        ),
        Step::Membership => (
            "member",
            "The caller owns the bucket or was granted access to it.".to_owned(),
        ),
        Step::PolicyAllow | Step::AttachedAllow => ("policy_allow", format!("{statement} allows it.")),
        Step::PolicyRestricted => (
            "public_access_block",
            format!(
                "{statement} would allow it, but the policy is public, and public access is blocked for the bucket or the cluster."
            ),
        ),
        Step::AclIgnored => (
            "public_access_block",
            "A public ACL would grant it, but public access is blocked for the bucket or the cluster."
                .to_owned(),
        ),
        Step::Acl => (
            "acl",
            "The ACL of the bucket or of the object grants it.".to_owned(),
        ),
        Step::NoHistoryGrant => ("no_grant", past::NEEDS_PERMISSION.to_owned()),
        Step::NoGrant => ("no_grant", without_grant(decision)),
    };
    Explanation {
        is_allowed,
        cause,
        reason,
        statement: index
            .and_then(|index| serde_json::to_string_pretty(Policy::json_statements(text?).get(index)?).ok()),
    }
}

fn outside_limits(decision: &Decision<'_>) -> (&'static str, String) {
    let name = decision.permission.name();
    if decision.caller.is_anonymous() {
        if decision.guarded.is_past {
            return (
                "anonymous",
                "Reading a bucket's past needs a signed request.".to_owned(),
            );
        }
        return if decision.permission.audience() == Audience::Anyone {
            let reason = "The cluster setting `block_public_access` denies all anonymous requests.";
            ("public_access_block", reason.to_owned())
        } else {
            (
                "anonymous",
                format!("{name} needs a signed request, whatever a policy or ACL says."),
            )
        };
    }
    let actions = Vec::from_iter(
        decision
            .permission
            .key_actions()
            .iter()
            .map(|action| action.name()),
    );
    let needs = if actions.is_empty() {
        "access".to_owned()
    } else {
        actions.join(" and ")
    };
    let bucket = &decision.guarded.bucket.record.name;
    let key = decision.key;
    let reason = format!("{name} needs {needs} on `{bucket}/{key}`, which is outside the caller's limits.");
    (Explanation::KEY_LIMITS, reason)
}

fn without_grant(decision: &Decision<'_>) -> String {
    let lacks = if decision.caller.is_anonymous() {
        "The request is anonymous".to_owned()
    } else if decision.permission.audience() == Audience::Owners {
        format!(
            "This is reserved to the bucket's owner, {}",
            decision.guarded.bucket.record.owner
        )
    } else if super::attached::all(decision.users, decision.caller).count() > 0 {
        "No grant or policy of the caller or its groups allows it".to_owned()
    } else {
        "The caller neither owns the bucket nor was granted access to it".to_owned()
    };
    let policy = match decision.guarded.documents.policy {
        Some(_) => "No Allow of the bucket policy matches this caller, action, resource and connection",
        None => "The bucket has no policy",
    };
    if decision.guarded.is_past {
        return format!("{lacks}. {policy}. ACLs and public statements do not count for a bucket's past.");
    }
    format!("{lacks}. {policy}, and no ACL in force grants it.")
}
