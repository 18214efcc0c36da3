//! Entities as the IAM API shows them.

use api_admin::proto::{Entity, EntityText};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_machine::queries;
use raft_types::teams::EntityKind;
use serde_json::{Value, json};

/// The kind's name in parameters and results.
pub(super) fn noun(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "User",
        EntityKind::Group => "Group",
        EntityKind::Policy => "Policy",
    }
}

/// A user's ARN omits its path, because a policy reads all that follows `user/` as the name. Reading it differently
/// would change whom stored policies allow and deny.
pub(super) fn arn(entity: &Entity) -> String {
    let path = if entity.kind == EntityKind::User.name() {
        "/"
    } else {
        entity.path.as_str()
    };
    format!("arn:aws:iam::000000000000:{}{path}{}", entity.kind, entity.name)
}

pub(super) fn date(millis: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(millis.cast_signed());
    time.unwrap_or_default().to_string()
}

pub(super) fn entity(kind: EntityKind, entity: &Entity) -> Value {
    let digest = queries::revision_of(format!("{} {} {}", entity.kind, entity.name, entity.created_ms));
    let mut shape = json!({"Arn": arn(entity), "Path": entity.path, "CreateDate": date(entity.created_ms)});
    shape[format!("{}Name", noun(kind))] = json!(entity.name);
    shape[format!("{}Id", noun(kind))] = json!(hex::encode_upper(&digest.0[..10]));
    if !entity.tags.is_empty() {
        shape["Tags"] = entity.tags.iter().map(tag).collect();
    }
    if kind == EntityKind::Policy {
        shape["Description"] = json!(Some(&entity.description).filter(|text| !text.is_empty()));
        shape["DefaultVersionId"] = json!(entity.default_version);
        shape["AttachmentCount"] = json!(entity.used_by.len());
        shape["IsAttachable"] = json!(true);
        shape["UpdateDate"] = json!(entity.documents.last().map(|newest| date(newest.created_ms)));
    }
    shape
}

pub(super) fn tag(tag: &EntityText) -> Value {
    json!({"Key": tag.name, "Value": tag.text})
}

pub(super) fn version(policy: &Entity, version: &EntityText) -> Value {
    json!({
        "VersionId": version.name,
        "IsDefaultVersion": version.name == policy.default_version,
        "CreateDate": date(version.created_ms),
    })
}

pub(super) fn document(document: &EntityText) -> Value {
    json!(utf8_percent_encode(&document.text, NON_ALPHANUMERIC).to_string())
}
