//! What a restore or copy exposes, leaves off or leaves unprotected in the bucket that receives the objects.

use api_admin::proto::{RestorePlan, RulesAtDeletion};
use api_s3::documents::notification::NotificationRules;
use api_s3::documents::replication::{ReplicationRule, ReplicationRules};
use api_s3::documents::{Policy, PublicAccessBlock};
use node_storage::objects::{Gateway, UNRECORDED_WEBSITE_ADVICE, UsableBucket};
use raft::View;
use raft_machine::{history, queries};
use raft_types::Feature;
use raft_types::document::KINDS;
use raft_types::records::{AclGrant, DocumentKind, Versioning};

use super::reach;
use super::shared::gateway_failed;
use crate::base::error::Error;

/// Adds the consequences for the whole bucket to a plan.
pub(super) fn of_restore(
    gateway: &Gateway,
    tables: &View,
    bucket: &UsableBucket,
    plan: &mut RestorePlan,
) -> Result<(), Error> {
    let public = public_through(gateway, tables, bucket, &plan.bucket)?;
    plan.is_public = Some(public.is_some());
    if let Some(cause) = public {
        let warning = public_warning(cause, &plan.bucket, returns_with_objects(plan));
        plan.warnings.push(warning);
    }
    if plan.is_deleted {
        add_returning_rules(gateway, tables, bucket, plan)?;
        plan.warnings.extend(reach::warning(tables, &plan.bucket)?);
        plan.warnings.extend(dropped_rules(tables, bucket)?);
    } else {
        plan.warnings.extend(sending_rules(tables, bucket)?);
    }
    if bucket.record.lock.is_some_and(|lock| lock.default.is_some()) {
        let warning = "restored objects keep their own Object Lock retention, which may have ended, and do not get \
                       the bucket's default retention";
        plan.warnings.push(warning.to_owned());
    }
    Ok(())
}

/// The documents that make a bucket public under `name`, if any do. A new name drops the policy.
pub(super) fn public_through(
    gateway: &Gateway,
    tables: &View,
    bucket: &UsableBucket,
    name: &str,
) -> Result<Option<&'static str>, Error> {
    let (documents, block) = gateway
        .documents_in_force(tables, bucket)
        .map_err(gateway_failed)?;
    let by_policy = bucket.record.name.as_str() == name
        && !block.restrict_public_buckets
        && documents.policy.as_ref().is_some_and(Policy::is_public);
    let by_acl = documents.uses_acls()
        && !block.ignore_public_acls
        && documents.grants.iter().any(AclGrant::is_public);
    Ok(match (by_policy, by_acl) {
        (true, true) => Some("policy and ACL"),
        (true, false) => Some("policy"),
        (false, true) => Some("ACL"),
        (false, false) => None,
    })
}

fn public_warning(cause: &str, name: &str, needs_bucket: bool) -> String {
    format!(
        "bucket {name} is public through its {cause}, also for objects that were private at that time; {}",
        keep_private(name, needs_bucket)
    )
}

fn keep_private(name: &str, needs_bucket: bool) -> String {
    format!(
        "to keep them private, {} run `holdfast admin buckets block-public-access {name}`",
        first(needs_bucket)
    )
}

/// Whether a deleted bucket and its objects return in one run, which leaves no time to change the bucket.
fn returns_with_objects(plan: &RestorePlan) -> bool {
    plan.is_deleted && plan.request.as_ref().is_none_or(|request| !request.bucket_only)
}

/// Starts a remedy that changes the bucket, which must exist for that.
fn first(needs_bucket: bool) -> &'static str {
    if needs_bucket {
        "first undelete with --bucket-only, and"
    } else {
        "first"
    }
}

pub(super) fn public_acl_warning(plan: &RestorePlan) -> String {
    format!(
        "some objects return with a public ACL, which may have been set after that time; {}",
        keep_private(&plan.bucket, returns_with_objects(plan))
    )
}

pub(super) fn expiry_warning(plan: &RestorePlan) -> String {
    format!(
        "a lifecycle rule whose date has passed will delete restored objects at once; to keep them, {} remove the rule",
        first(returns_with_objects(plan))
    )
}

fn add_returning_rules(
    gateway: &Gateway,
    tables: &View,
    bucket: &UsableBucket,
    plan: &mut RestorePlan,
) -> Result<(), Error> {
    let (documents, _) = gateway
        .documents_in_force(tables, bucket)
        .map_err(gateway_failed)?;
    let text = |kind: DocumentKind| documents.text(kind).unwrap_or_default().to_owned();
    let rules = RulesAtDeletion {
        policy: text(DocumentKind::Policy),
        acl: text(DocumentKind::Acl),
        lifecycle: text(DocumentKind::Lifecycle),
    };
    plan.rules = Some(rules);
    if !documents.stored.is_empty() {
        let advice = if returns_with_objects(plan) {
            "; to correct it before any object returns, undelete with --bucket-only"
        } else {
            ""
        };
        plan.warnings.push(format!(
            "the bucket's configuration is that of its deletion, and an attacker may have changed it{advice}"
        ));
    }
    if bucket.record.name.as_str() != plan.bucket {
        let warning = "under a new name the bucket has no policy, and none of the grants or settings of its old \
                       name; its ACLs stay, and no Deny limits them. It keeps its history, and any Object Lock and \
                       default key";
        plan.warnings.push(warning.to_owned());
    }
    Ok(())
}

fn dropped_rules(tables: &View, bucket: &UsableBucket) -> Result<Vec<String>, Error> {
    let dropped = queries::dropped_documents(tables, bucket.id)?;
    let mut warnings = Vec::new();
    for (article, kinds) in [("the", &dropped.kinds), ("any", &dropped.possible)] {
        if !kinds.is_empty() {
            let names: Vec<String> = kinds.iter().copied().map(rules_name).collect();
            warnings.push(format!(
                "{article} {} that the bucket had stay off until you store them again",
                names.join(" and ")
            ));
        }
    }
    if dropped.may_include(DocumentKind::Website) {
        let warning = if queries::has_feature(tables, Feature::DroppedDocuments)? {
            "`holdfast admin buckets website publish` turns a website on again, and changes no access without --public"
        } else {
            UNRECORDED_WEBSITE_ADVICE
        };
        warnings.push(warning.to_owned());
    }
    Ok(warnings)
}

/// Warns of the rules that send a bucket's new objects, or their keys, elsewhere.
fn sending_rules(tables: &View, bucket: &UsableBucket) -> Result<Vec<String>, Error> {
    let name = &bucket.record.name;
    let stored = |kind: DocumentKind| queries::document(tables, bucket.id, kind);
    let mut warnings = Vec::new();
    let replication =
        stored(DocumentKind::Replication)?.and_then(|document| ReplicationRules::parse(&document.text).ok());
    if replication.is_some_and(|rules| rules.rules().iter().any(ReplicationRule::is_enabled)) {
        warnings.push(format!(
            "the replication rules of bucket {name} also send the objects that match them; check their \
             destination with `holdfast admin buckets replication status {name}`"
        ));
    }
    if let Some(document) = stored(DocumentKind::Notification)? {
        let rules = NotificationRules::parse(&document.text).unwrap_or_default();
        for target in rules.targets() {
            warnings.push(format!(
                "the notification rules of bucket {name} report matching changes to target {target}; to \
                 prevent that, first remove the rules"
            ));
        }
    }
    Ok(warnings)
}

fn rules_name(kind: DocumentKind) -> String {
    format!("{kind:?} rules").to_lowercase()
}

/// The consequences of copying the objects of `source` into `target`.
pub(super) fn of_copy(
    gateway: &Gateway,
    tables: &View,
    source: &UsableBucket,
    target: &UsableBucket,
) -> Result<Vec<String>, Error> {
    let name = target.record.name.as_str();
    let public = public_through(gateway, tables, target, name)?;
    let mut warnings = Vec::from_iter(public.map(|cause| public_warning(cause, name, false)));
    warnings.extend(reach::warning(tables, name)?);
    warnings.extend(sending_rules(tables, target)?);
    let kept = protections(gateway, tables, target)?;
    let mut lacking = protections(gateway, tables, source)?;
    lacking.retain(|protection| !kept.contains(protection));
    let source_window = history::record(tables, source.id)?.window_millis;
    if history::record(tables, target.id)?.window_millis < source_window {
        lacking.push(format!(
            "a history window of {}",
            node_common::human::span(source_window)
        ));
    }
    if !lacking.is_empty() {
        warnings.push(format!(
            "bucket {name} lacks what bucket {} has: {}",
            source.record.name,
            lacking.join(", ")
        ));
    }
    if source.record.lock.is_some() {
        warnings.push("the objects' retention and legal holds are not copied".to_owned());
    }
    Ok(warnings)
}

/// The protections and rules that a bucket has, in words.
fn protections(gateway: &Gateway, tables: &View, bucket: &UsableBucket) -> Result<Vec<String>, Error> {
    let (documents, block) = gateway
        .documents_in_force(tables, bucket)
        .map_err(gateway_failed)?;
    let history = history::record(tables, bucket.id)?;
    let record = &bucket.record;
    let has_settings = gateway.parts.backends.policy().buckets.contains_key(&record.name);
    let candidates = [
        (record.lock.is_some(), "Object Lock"),
        (record.versioning == Versioning::Enabled, "versioning"),
        (history.is_protected, "protected history"),
        (history.schedule.is_some(), "a snapshot schedule"),
        (
            record.key_version.is_some() || gateway.parts.keys.encrypts_all(),
            "default encryption",
        ),
        (documents.blocks_customer_keys(), "a block on SSE-C"),
        (documents.policy.is_some(), "a policy (with any Deny statements)"),
        (block != PublicAccessBlock::default(), "a public access block"),
        (!documents.uses_acls(), "disabled ACLs"),
        (documents.lifecycle.is_some(), "lifecycle rules"),
        (has_settings, "its own entry in the settings"),
    ];
    let present = candidates.into_iter().filter(|(is_present, _)| *is_present);
    let mut found: Vec<String> = present.map(|(_, name)| name.to_owned()).collect();
    found.extend(
        documents
            .default_kms()
            .map(|kms| format!("the default key {}", kms.key_name())),
    );
    for &(kind, _) in KINDS {
        if queries::document(tables, bucket.id, kind)?.is_some() {
            found.push(rules_name(kind));
        }
    }
    Ok(found)
}
