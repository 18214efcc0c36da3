//! The owner and the quota of a bucket, which admins change.

use api_admin::proto::BucketOwner;
use api_s3::port::{BucketName, BucketSettings};
use maud::{Html, html};
use node_common::human::bytes;
use node_config::{OPERATOR, format_size, parse_size};
use node_storage::objects::may_use;
use raft_machine::queries;
use raft_types::{BucketId, Feature};
use serde_json::{Value, json};

use super::BucketView;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card_with, checkbox, dialog, input, name};
use crate::params::digest;
use crate::problem::Problem;
use crate::{calls, settings_change};

const DECLARING: &str = "Until the upgrade is finalized, a quota declares the bucket in the cluster settings. If no user \
    owns it, everyone who is granted it then counts as its owner, and it cannot be deleted until it is removed from the settings.";

/// The live bucket of a name.
fn find(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
) -> Result<(BucketId, raft_types::BucketName), Problem> {
    let name = raft_types::BucketName::new(bucket.as_str()).map_err(Problem::invalid)?;
    let found = queries::bucket_by_name(&context.tables(), &name)?;
    let (id, _) = found.ok_or(api_s3::port::Error::NoSuchBucket)?;
    Ok((id, name))
}

/// The bucket's id, and its quota or 0.
fn quota(context: &ConsoleContext<'_>, bucket: &BucketName) -> Option<(BucketId, u64)> {
    let (id, name) = find(context, bucket).ok()?;
    let policy = context.console.stores.parts().backends.policy();
    let limit = policy.buckets.get(&name).and_then(|own| own.quota_of(id));
    Some((id, limit.unwrap_or(0)))
}

/// What the form has seen. With the id, a form that was left open cannot limit a later bucket of the name.
fn quota_state(id: BucketId, quota: u64) -> String {
    format!("{id} {quota}")
}

pub(crate) fn card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let context = view.context;
    let owner: &str = &settings.owner.id;
    if !context.may::<calls::ListBuckets>()
        && !may_use(
            &*context.policy,
            &context.caller,
            view.bucket.as_str(),
            Some(owner),
        )
    {
        return html! {};
    }
    let (id, quota) = quota(context, view.bucket).unwrap_or((BucketId(0), 0));
    let declares = !has_limits_only(context) && !context.policy.is_configured(view.bucket.as_str());
    let owner_field = input(
        "New owner",
        "owner",
        owner,
        "A user, or “operator” for none. The new owner can also read deleted objects and snapshots. The previous owner keeps only what a grant or the policy allows.",
    );
    let quota_fields = html! {
        (input("Size limit", "quota", &format_size(quota), "For all versions and upload parts, such as 100GiB. 0 means none."))
        @if declares && owner != OPERATOR {
            p.hint { "If the owner is listed under " a href="users" { "Users" } ", grant it this bucket there first, or set that user's quota instead." }
        }
        @if declares { p.hint { (DECLARING) } (checkbox("Declare the bucket", "declare", false)) }
    };
    let controls = html! {
        @if context.may::<calls::SetBucketOwner>() {
            (dialog("Change owner", &view.url("bucket-owner", &[("seen", &digest(owner))]), owner_field))
        }
        @if let Some(note) = context.unavailable::<calls::ApplySettings>("Set quota") { (note) } @else {
            (dialog("Set quota", &view.url("bucket-quota", &[("seen", &digest(quota_state(id, quota)))]), quota_fields))
        }
    };
    let sees_owner = context.may::<calls::ListUsers>() || owner == &**context.caller.user();
    let content = html! {
        dl {
            dt { "Owner" } dd { (name(&context.label_of(owner))) }
            dt { "Bucket quota" } dd { @if quota == 0 { "None" } @else { (bytes(quota)) } }
            @if let Some(limit) = context.policy.owner_quota(&context.caller, owner).filter(|_| sees_owner) {
                dt { "Quota of all the owner's buckets" } dd { (bytes(limit)) }
            }
        }
    };
    card_with("Owner and quota", controls, content)
}

fn has_limits_only(context: &ConsoleContext<'_>) -> bool {
    queries::has_feature(&context.tables(), Feature::Safeguards).unwrap_or(false)
}

pub(super) async fn save_owner(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    context.require::<calls::SetBucketOwner>()?;
    let request = BucketOwner {
        bucket: bucket.to_string(),
        owner: context.params.required("owner")?.to_owned(),
    };
    let changed = context.call::<calls::SetBucketOwner>(request).await;
    changed.map_err(|problem| problem.at("owner"))?;
    Ok(Done::message("Owner changed."))
}

pub(super) async fn save_quota(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    context.require::<calls::ApplySettings>()?;
    let form = &context.params;
    let limit = form.parsed("quota", parse_size)?.unwrap_or(0);
    // Declaring a deleted bucket would create it again.
    let (id, name) = find(context, bucket)?;
    let (seen, current) = context.console.services.settings()?;
    let entry = current.bucket_policies.get(&name);
    let old = entry.and_then(|own| own.quota_of(id)).unwrap_or(0);
    form.seen().check(quota_state(id, old))?;
    // Saving 0 also removes the quota that an earlier bucket of the name has left.
    if limit == 0 && entry.is_none_or(|own| own.quota.is_none()) {
        return Ok(Done::message("The bucket has no quota."));
    }
    let limits_only = has_limits_only(context);
    if !limits_only && !context.policy.is_configured(bucket.as_str()) && !form.has("declare") {
        return Err(Problem::field(
            "declare",
            "tick this, because only a declared bucket can have a quota.",
        ));
    }
    // An operator's quota for the name stays one.
    let is_for_name = entry.is_some_and(|own| own.quota.is_some() && own.quota_bucket.is_none());
    let binds = limit > 0 && !is_for_name && queries::has_feature(&context.tables(), Feature::QuotaBucketId)?;
    let new = current
        .edited(|settings| set_quota(settings, bucket.as_str(), limit, limits_only, binds.then_some(id)))
        .map_err(Problem::invalid)?;
    settings_change::save(context, seen, &new, "Quota saved.").await
}

/// With `bound_to`, the quota applies only to that bucket. A declared bucket cannot be deleted, so it needs no id.
fn set_quota(settings: &mut Value, bucket: &str, limit: u64, limits_only: bool, bound_to: Option<BucketId>) {
    let mut buckets = settings["buckets"].as_array().cloned().unwrap_or_default();
    let index = buckets.iter().position(|entry| entry["name"] == bucket);
    let index = index.unwrap_or_else(|| {
        buckets.push(if limits_only {
            json!({"name": bucket, "limits_only": true})
        } else {
            json!({"name": bucket})
        });
        buckets.len() - 1
    });
    if let Some(keys) = buckets[index].as_object_mut() {
        keys.insert("quota_bytes".to_owned(), json!(limit));
        keys.remove("quota_bucket_id");
        if let Some(id) = bound_to.filter(|_| keys.get("limits_only") == Some(&Value::Bool(true))) {
            keys.insert("quota_bucket_id".to_owned(), json!(id.0));
        }
    }
    settings["buckets"] = Value::Array(buckets);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_keeps_other_keys() {
        let mut settings = json!({"buckets": [{"name": "old", "versioning": "enabled"}]});
        set_quota(&mut settings, "old", 1, true, Some(BucketId(7)));
        set_quota(&mut settings, "new", 2, true, None);
        let old = json!({"name": "old", "versioning": "enabled", "quota_bytes": 1});
        assert_eq!(
            settings["buckets"],
            json!([old, {"name": "new", "quota_bytes": 2, "limits_only": true}])
        );
    }

    #[test]
    fn quota_replaces_the_id_of_an_earlier_bucket() {
        let mut settings = json!({});
        for id in [Some(7), Some(8), None] {
            set_quota(&mut settings, "photos", 1, true, id.map(BucketId));
            assert_eq!(settings["buckets"][0]["quota_bucket_id"].as_u64(), id);
            assert!(settings["buckets"][1].is_null());
        }
    }
}
