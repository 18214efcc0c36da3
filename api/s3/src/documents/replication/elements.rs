//! The elements within a replication rule. Absent ones stay absent, because Terraform compares what it gets back.

use serde::{Deserialize, Serialize};

use crate::documents::tagging::Tag;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Status {
    Enabled,
    Disabled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Switch {
    status: Status,
}

pub(super) const ON: Option<Switch> = Some(Switch {
    status: Status::Enabled,
});

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub(super) struct Filter {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) prefix: Option<String>,
    pub(super) tag: Vec<Tag>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) and: Option<Box<Filter>>,
}

impl Filter {
    /// Whether `And` is nested, or has conditions beside it.
    pub(super) fn has_misplaced_and(&self) -> bool {
        let has_own = self.prefix.as_ref().is_some_and(|prefix| !prefix.is_empty()) || !self.tag.is_empty();
        self.and.as_ref().is_some_and(|and| has_own || and.and.is_some())
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Criteria {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) sse_kms_encrypted_objects: Option<Switch>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replica_modifications: Option<Switch>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Destination {
    pub(super) bucket: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) storage_class: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) encryption_configuration: Option<Encryption>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metrics: Option<Timed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replication_time: Option<Timed>,
    #[serde(skip_serializing)]
    pub(super) account: Option<String>,
    #[serde(skip_serializing)]
    pub(super) access_control_translation: Option<Unread>,
}

/// An element with any children.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Unread {}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Encryption {
    #[serde(rename = "ReplicaKmsKeyID")]
    pub(super) key: String,
}

/// `Metrics` or `ReplicationTime`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Timed {
    pub(super) status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    event_threshold: Option<Minutes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<Minutes>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Minutes {
    minutes: u16,
}
