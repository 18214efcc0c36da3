//! Turns a restore request into a plan, and checks the plan again for each page.

use api_admin::proto::{RestorePlan, RestoreRequest};
use node_storage::objects::UsableBucket;
use node_storage::objects::history::RestoreScope;
use raft::View;
use raft_machine::{history, queries};
use raft_types::records::{BucketRecord, NameKind};
use raft_types::{BucketId, BucketName, IncarnationCounter, MillisUtc, ObjectKey, VersionId};

use super::shared::{check_name, missing_owner, other_grantee, parse};
use super::{consequences, lookup, partial};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid};

pub(super) async fn plan(service: &AdminService, request: RestoreRequest) -> Result<RestorePlan, Error> {
    let incarnation = service.gateway.parts.incarnation;
    let gateway = service.gateway.clone();
    let planned = service.query_with_access(move |tables| {
        let (mut plan, bucket) = resolve(tables, incarnation, request)?;
        consequences::of_restore(&gateway, tables, &bucket, &mut plan)?;
        Ok((plan, bucket))
    });
    let (mut plan, bucket) = planned.await?;
    if plan.is_deleted {
        let name: BucketName = parse(&plan.bucket)?;
        check_name(service, &bucket.record, &name).await?;
        let warnings = access_warnings(service, &bucket.record, &name).await?;
        plan.warnings.extend(warnings);
    }
    Ok(plan)
}

/// How access to a deleted bucket that comes back as `name` may differ from before.
async fn access_warnings(
    service: &AdminService,
    bucket: &BucketRecord,
    name: &BucketName,
) -> Result<Vec<String>, Error> {
    let owner = bucket.owner.clone();
    let former = service
        .query(move |tables| Ok(queries::former_name(tables, NameKind::User, owner.as_str())?))
        .await?;
    let mut warnings = Vec::new();
    if let Some(problem) = missing_owner(service, bucket) {
        warnings.push(problem);
    } else if former.is_some() {
        warnings.push(format!(
            "the bucket returns to user {}, but may have belonged to an earlier user of that name",
            bucket.owner
        ));
    }
    if let Some(other) = other_grantee(service, bucket, name) {
        warnings.push(format!(
            "today's grants on the name {name} apply, such as that of {other}"
        ));
    }
    Ok(warnings)
}

fn resolve(
    tables: &View,
    incarnation: IncarnationCounter,
    request: RestoreRequest,
) -> Result<(RestorePlan, UsableBucket), Error> {
    let mut plan = RestorePlan::default();
    let bucket = match (request.at_ms, &request.snapshot) {
        (Some(millis), None) => {
            let time = lookup::past_second(tables, millis)?;
            plan.at_ms = time.0;
            let preferred = request.preferred_bucket_id.map(BucketId);
            lookup::named_at(tables, &request.bucket, time, preferred).map_err(|error| {
                match (error, &request.new_name) {
                    (Error::NotFound(why), Some(name)) => Error::NotFound(format!(
                        "{why}. If it is already back as {name}, undelete {name} without --as"
                    )),
                    (error, _) => error,
                }
            })?
        }
        (None, Some(name)) => {
            let bucket = lookup::live(tables, &request.bucket)?;
            let at = lookup::snapshot(tables, &bucket, &parse(name)?, None)?.at;
            plan.at_ms = at.time.0;
            plan.snapshot_position = at.position.to_string();
            bucket
        }
        _ => return Err(invalid("name either a time or a snapshot")),
    };
    let history = history::record(tables, bucket.id)?;
    plan.bucket_id = bucket.id.0;
    plan.bucket = request.new_name.as_ref().unwrap_or(&request.bucket).clone();
    plan.is_deleted = history.deleted.is_some();
    plan.window_ms = history.window_millis;
    if plan.is_deleted {
        check_name_is_free(tables, &plan.bucket)?;
    }
    if !plan.is_deleted && request.new_name.is_some() {
        return Err(invalid(
            "this bucket is not deleted, so it keeps its name; leave out --as",
        ));
    }
    let mut until = VersionId {
        incarnation,
        index: tables.applied_index() + 1,
        position: 0,
    };
    if let Some(time) = request.until_ms.map(MillisUtc) {
        if time.seconds() <= plan.at_ms / 1000 {
            return Err(invalid(
                "--until must be at least a second after --at or the snapshot",
            ));
        }
        until = until.min(lookup::position(tables, &bucket, time)?);
    }
    plan.until_position = format!("{until}{}", incarnation_suffix(tables)?);
    if request.partial && request.snapshot.is_none() {
        partial::pin(tables, &bucket, until, &mut plan)?;
    }
    plan.request = Some(request);
    scope(tables, &plan)?;
    Ok((plan, bucket))
}

pub(super) fn check_name_is_free(tables: &View, name: &str) -> Result<(), Error> {
    match lookup::find(tables, name)? {
        Some(_) => Err(Error::Refused(format!(
            "another bucket is named {name} now; start again, and bring the deleted one back under a free name with --as NEWNAME"
        ))),
        None => Ok(()),
    }
}

/// Ties a plan to its incarnation. The position cannot: with `until_ms`, it may be of an earlier one.
fn incarnation_suffix(tables: &View) -> Result<String, Error> {
    let identity = queries::identity(tables)?;
    Ok(identity.map_or_else(String::new, |identity| format!("@{}", identity.incarnation)))
}

/// Fails in another incarnation, where the plan's bucket id and positions may mean something else.
pub(super) fn until_position(tables: &View, plan: &RestorePlan) -> Result<VersionId, Error> {
    let suffix = incarnation_suffix(tables)?;
    let why = "the cluster's metadata was restored, rebuilt or recovered after this preview; start again";
    let position = plan.until_position.strip_suffix(suffix.as_str());
    parse(position.ok_or_else(|| Error::Refused(why.to_owned()))?)
}

/// Fails once the plan's time has left the window or its snapshot is gone, because versions would be missing.
/// A partial restore accepts that.
pub(super) fn scope(tables: &View, plan: &RestorePlan) -> Result<RestoreScope, Error> {
    let request = plan
        .request
        .as_ref()
        .ok_or_else(|| invalid("pass the plan that PlanRestore returned"))?;
    let until = until_position(tables, plan)?;
    let prefix = request.key.as_ref().unwrap_or(&request.prefix);
    if request.key.is_some() && !request.prefix.is_empty() || prefix.len() > ObjectKey::MAX_LENGTH {
        return Err(invalid("name either a key or a prefix, of at most 1,024 bytes"));
    }
    if request.partial && request.snapshot.is_some() {
        return Err(invalid(
            "`partial` needs a time, because a snapshot is always complete",
        ));
    }
    if request.partial && request.remove_new {
        return Err(invalid(
            "a partial restore cannot tell which keys are new; leave out --remove-new",
        ));
    }
    let id = BucketId(plan.bucket_id);
    let record = history::live_or_deleted_bucket(tables, id)?
        .filter(|record| [plan.bucket.as_str(), request.bucket.as_str()].contains(&record.name.as_str()))
        .ok_or_else(|| {
            Error::NotFound(
                "the bucket no longer exists under this name; see `holdfast admin buckets history show`"
                    .to_owned(),
            )
        })?;
    let bucket = UsableBucket { id, record };
    let at = match &request.snapshot {
        Some(name) => {
            lookup::snapshot(
                tables,
                &bucket,
                &parse(name)?,
                Some(plan.snapshot_position.as_str()),
            )?
            .at
            .position
        }
        None if request.partial => parse(&plan.partial_position)?,
        None => lookup::position(tables, &bucket, MillisUtc(plan.at_ms))
            .map_err(|error| partial::offer(tables, &bucket, error))?,
    };
    let mut target = bucket.clone();
    if queries::bucket(tables, id)?.is_none() {
        target.record.name = parse(&plan.bucket)?;
    }
    Ok(RestoreScope {
        bucket,
        target,
        prefix: prefix.clone(),
        is_exact: request.key.is_some(),
        at,
        until,
        overwrites: request.overwrites,
        remove_new: request.remove_new,
    })
}
