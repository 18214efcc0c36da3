//! The owner and the quota of a bucket, which admins change.

use api_admin::proto::{ApplyMode, ApplySettingsRequest, BucketOwner};
use api_s3::port::{BucketName, BucketSettings};
use maud::{Html, html};
use node_admin::handlers::buckets::by_names;
use node_common::human::bytes;
use node_config::{OPERATOR, format_size, parse_size};
use node_storage::objects::may_use;
use raft_machine::queries;
use raft_types::Feature;
use serde_json::{Value, json};

use super::BucketView;
use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card_with, checkbox, dialog, input, name};
use crate::params::digest;
use crate::problem::Problem;

/// How long to wait for the nodes to apply a quota.
const WAIT_MS: u64 = 5_000;
const DECLARING: &str = "Until the upgrade is finalized, a quota declares the bucket in the cluster settings. If no user \
    owns it, everyone who is granted it then counts as its owner, and it cannot be deleted until it is removed from the settings.";

/// 0 if the bucket has none.
fn quota(context: &ConsoleContext<'_>, bucket: &BucketName) -> u64 {
    let policy = context.console.stores.parts().backends.policy();
    let bucket = raft_types::BucketName::new(bucket.as_str()).ok();
    let overrides = bucket.and_then(|bucket| policy.buckets.get(&bucket));
    overrides.and_then(|own| own.quota).unwrap_or(0)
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
    let quota = quota(context, view.bucket);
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
            (dialog("Set quota", &view.url("bucket-quota", &[("seen", &digest(quota.to_string()))]), quota_fields))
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
    let mut request = BucketOwner {
        bucket: bucket.to_string(),
        ..BucketOwner::default()
    };
    context.params.get("owner").trim().clone_into(&mut request.owner);
    context.call::<calls::SetBucketOwner>(request).await?;
    Ok(Done::message("Owner changed."))
}

pub(super) async fn save_quota(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    context.require::<calls::ApplySettings>()?;
    let form = &context.params;
    let limit = form.parsed("quota", parse_size)?.unwrap_or(0);
    // Declaring a deleted bucket would create it again.
    by_names(&context.tables(), &[bucket.to_string()])?
        .pop()
        .ok_or(api_s3::port::Error::NoSuchBucket)?;
    let (seen, current) = context.console.services.settings()?;
    let entry = current
        .bucket_policies
        .iter()
        .find(|(name, _)| name.as_str() == bucket.as_str());
    let old = entry.and_then(|(_, own)| own.quota).unwrap_or(0);
    form.seen().check(old.to_string())?;
    if old == 0 && limit == 0 {
        return Ok(Done::message("The bucket has no quota."));
    }
    let limits_only = has_limits_only(context);
    if !limits_only && !context.policy.is_configured(bucket.as_str()) && !form.has("declare") {
        return Err(Problem::invalid(
            "Only a declared bucket can have a quota. Tick “Declare the bucket”.",
        ));
    }
    let new = current
        .edited(|settings| set_quota(settings, bucket.as_str(), limit, limits_only))
        .map_err(Problem::invalid)?;
    let request = ApplySettingsRequest {
        yaml: String::from_utf8_lossy(new.document()).into_owned(),
        seen,
        mode: ApplyMode::Replace.into(),
        wait_ms: WAIT_MS,
    };
    let applied = context.call::<calls::ApplySettings>(request).await?;
    let is_managed = context
        .console
        .services
        .config()?
        .lock()
        .cluster
        .file
        .is_managed();
    Ok(Done::message(saved_message(&applied.waiting_for, is_managed)))
}

fn saved_message(waiting_for: &[String], is_managed: bool) -> String {
    let mut sentences = vec!["Quota saved.".to_owned()];
    if !waiting_for.is_empty() {
        sentences.push(format!("Not yet applied on: {}.", waiting_for.join(", ")));
    }
    if !is_managed {
        sentences.push("Make the same change in every node's configuration file.".to_owned());
    }
    sentences.join(" ")
}

fn set_quota(settings: &mut Value, bucket: &str, limit: u64, limits_only: bool) {
    let mut buckets = settings["buckets"].as_array().cloned().unwrap_or_default();
    match buckets.iter_mut().find(|entry| entry["name"] == bucket) {
        Some(entry) => entry["quota_bytes"] = json!(limit),
        None if limits_only => {
            buckets.push(json!({"name": bucket, "quota_bytes": limit, "limits_only": true}));
        }
        None => buckets.push(json!({"name": bucket, "quota_bytes": limit})),
    }
    settings["buckets"] = Value::Array(buckets);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_names_what_is_left() {
        assert_eq!(saved_message(&[], true), "Quota saved.");
        assert!(saved_message(&["n2".to_owned()], true).contains("n2"));
        assert!(saved_message(&[], false).contains("configuration file"));
    }

    #[test]
    fn quota_keeps_other_keys() {
        let mut settings = json!({"buckets": [{"name": "old", "versioning": "enabled"}]});
        set_quota(&mut settings, "old", 1, true);
        set_quota(&mut settings, "new", 2, true);
        let old = json!({"name": "old", "versioning": "enabled", "quota_bytes": 1});
        assert_eq!(
            settings["buckets"],
            json!([old, {"name": "new", "quota_bytes": 2, "limits_only": true}])
        );
    }
}
