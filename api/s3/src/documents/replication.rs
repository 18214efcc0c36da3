//! Replication rules: which versions of a bucket go to its destination.

mod elements;

use raft_types::records::MetadataPair;
use serde::{Deserialize, Serialize};

use super::rule_text::{assign_ids, check_count, check_text};
use super::tagging::{self, Tag};
use super::{Invalid, MAX_OBJECT_TAGS, invalid, xml};
use crate::code::ErrorCode;
use crate::context::STORAGE_CLASSES;
use elements::{Criteria, Destination, Filter, ON, Status, Switch};

const ROOT: &str = "ReplicationConfiguration";
const BUCKET_ARN: &str = "arn:aws:s3:::";

/// The replication configuration of a bucket. All of its rules have the same destination.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationRules {
    #[serde(rename = "Role", default)]
    role: String,
    #[serde(rename = "Rule")]
    rules: Vec<ReplicationRule>,
}

/// One rule. It has a `Filter` in AWS's schema V2, and a `Prefix` in V1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ReplicationRule {
    #[serde(rename = "ID", default)]
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Filter>,
    status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    source_selection_criteria: Option<Criteria>,
    #[serde(skip_serializing_if = "Option::is_none")]
    existing_object_replication: Option<Switch>,
    destination: Destination,
    #[serde(skip_serializing_if = "Option::is_none")]
    delete_marker_replication: Option<Switch>,
}

/// What rules can test of a version.
#[derive(Debug, Clone, Copy, Default)]
pub struct Candidate<'a> {
    /// The object's key.
    pub key: &'a str,
    /// The version's tags.
    pub tags: &'a [MetadataPair],
    /// Whether the version is a delete marker.
    pub is_delete_marker: bool,
    /// Whether it is older than the rules.
    pub is_existing: bool,
    /// Whether it is encrypted with SSE-KMS.
    pub uses_named_key: bool,
}

impl ReplicationRules {
    /// Parses and validates a document, and names the rules that have no id.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let mut parsed: Self = xml::parse(text, ROOT)?;
        check_count(parsed.rules.len())?;
        check_text("Role", &parsed.role)?;
        assign_ids(parsed.rules.iter_mut().map(|rule| &mut rule.id))?;
        for (index, rule) in parsed.rules.iter().enumerate() {
            rule.check_texts()?;
            if let Some(why) = rule.unimplemented() {
                return invalid(ErrorCode::NotImplemented, format!("Rule {}: {why}.", rule.id));
            }
            let conflict = parsed.rules[..index]
                .iter()
                .find_map(|earlier| rule.conflict(earlier));
            if let Some(why) = rule.defect().or(conflict) {
                return invalid(ErrorCode::InvalidRequest, format!("Rule {}: {why}.", rule.id));
            }
        }
        Ok(parsed)
    }

    /// The rules as XML.
    pub fn to_xml(&self) -> String {
        xml::write(ROOT, self)
    }

    /// One rule that sends every version and delete marker.
    pub fn whole_bucket(target: &str, destination: &str) -> Self {
        let rule = ReplicationRule {
            id: "whole-bucket".to_owned(),
            priority: Some(0),
            prefix: None,
            filter: Some(Filter::default()),
            status: Status::Enabled,
            source_selection_criteria: Some(Criteria {
                sse_kms_encrypted_objects: ON,
                replica_modifications: None,
            }),
            existing_object_replication: ON,
            destination: Destination {
                bucket: format!("{BUCKET_ARN}{destination}"),
                ..Destination::default()
            },
            delete_marker_replication: ON,
        };
        Self {
            role: format!("arn:aws:iam:::role/{target}"),
            rules: vec![rule],
        }
    }

    /// The last segment of `Role`, which may name a target.
    pub fn role_name(&self) -> &str {
        self.role.rsplit(['/', ':']).next().unwrap_or_default()
    }

    /// The name of the destination bucket.
    pub fn destination(&self) -> &str {
        self.rules.first().map_or("", ReplicationRule::bucket)
    }

    /// All rules, enabled or not.
    pub fn rules(&self) -> &[ReplicationRule] {
        &self.rules
    }

    /// The enabled rule of highest priority whose filter matches, if that rule sends such a version.
    pub fn rule_for(&self, version: &Candidate<'_>) -> Option<&ReplicationRule> {
        let matching = self.rules.iter().filter(|rule| rule.matches(version));
        let rule = matching.max_by_key(|rule| rule.priority())?;
        let is_excluded = version.is_delete_marker && !rule.sends_markers()
            || version.is_existing && !rule.sends_existing()
            || version.uses_named_key && !rule.sends_sse_kms();
        (!is_excluded).then_some(rule)
    }
}

impl ReplicationRule {
    /// The rule's `ID`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether its `Status` is `Enabled`.
    pub fn is_enabled(&self) -> bool {
        self.status == Status::Enabled
    }

    /// The prefix of the keys that it applies to; empty for all.
    pub fn prefix(&self) -> &str {
        let prefix = self.conditions().map_or(&self.prefix, |filter| &filter.prefix);
        prefix.as_deref().unwrap_or_default()
    }

    /// The storage class at the destination.
    pub fn storage_class(&self) -> Option<&str> {
        self.destination.storage_class.as_deref()
    }

    /// The destination's key for objects with SSE-KMS.
    pub fn replica_key(&self) -> Option<&str> {
        let encryption = self.destination.encryption_configuration.as_ref()?;
        Some(&encryption.key)
    }

    /// Whether it replicates objects that are encrypted with SSE-KMS.
    pub fn sends_sse_kms(&self) -> bool {
        self.criteria().sse_kms_encrypted_objects == ON
    }

    fn bucket(&self) -> &str {
        self.destination
            .bucket
            .strip_prefix(BUCKET_ARN)
            .unwrap_or_default()
    }

    fn priority(&self) -> i32 {
        self.priority.unwrap_or_default()
    }

    fn criteria(&self) -> Criteria {
        self.source_selection_criteria.unwrap_or_default()
    }

    fn conditions(&self) -> Option<&Filter> {
        let filter = self.filter.as_ref()?;
        Some(filter.and.as_deref().unwrap_or(filter))
    }

    fn tags(&self) -> &[Tag] {
        self.conditions().map_or(&[], |filter| filter.tag.as_slice())
    }

    fn matches(&self, version: &Candidate<'_>) -> bool {
        let has = |tag: &Tag| {
            version
                .tags
                .iter()
                .any(|own| own.name == tag.key && own.value == tag.value)
        };
        self.is_enabled() && version.key.starts_with(self.prefix()) && self.tags().iter().all(has)
    }

    fn sends_markers(&self) -> bool {
        self.delete_marker_replication.or(ON) == ON
    }

    fn sends_existing(&self) -> bool {
        self.existing_object_replication.or(ON) == ON
    }

    fn check_texts(&self) -> Result<(), Invalid> {
        check_text("Prefix", self.prefix())?;
        check_text("Bucket", &self.destination.bucket)?;
        check_text("ReplicaKmsKeyID", self.replica_key().unwrap_or_default())?;
        let tags = self.tags().iter().map(|tag| (tag.key.clone(), tag.value.clone()));
        tagging::checked(tags, MAX_OBJECT_TAGS).map(drop)
    }

    fn unimplemented(&self) -> Option<&'static str> {
        let destination = &self.destination;
        if destination.account.is_some() || destination.access_control_translation.is_some() {
            Some(
                "the target's access key decides who owns replicas; remove Account and AccessControlTranslation",
            )
        } else if destination
            .replication_time
            .is_some_and(|time| time.status == Status::Enabled)
        {
            Some("no replication time is guaranteed; remove ReplicationTime")
        } else if self.criteria().replica_modifications == ON {
            Some("changes of replicas are not sent back; remove ReplicaModifications")
        } else {
            None
        }
    }

    fn defect(&self) -> Option<&'static str> {
        if self.bucket().is_empty() {
            Some("give the destination's Bucket as arn:aws:s3:::NAME")
        } else if self.filter.is_some() && self.prefix.is_some() {
            Some("give either Filter or Prefix")
        } else if self.filter.as_ref().is_some_and(Filter::has_misplaced_and) {
            Some("put all conditions of the Filter into one And")
        } else if self.filter.is_some() && self.delete_marker_replication.is_none() {
            Some("a rule with a Filter needs DeleteMarkerReplication")
        } else if self.sends_markers() && !self.tags().is_empty() {
            Some("delete markers have no tags; disable DeleteMarkerReplication or filter only by prefix")
        } else if self
            .storage_class()
            .is_some_and(|class| !STORAGE_CLASSES.contains(&class))
        {
            Some("StorageClass must be one of AWS's names, such as STANDARD_IA")
        } else if self
            .replica_key()
            .is_some_and(|key| key.is_empty() || !key.is_ascii())
        {
            Some("ReplicaKmsKeyID must be the name or ARN of a key at the destination")
        } else if self.replica_key().is_some() && !self.sends_sse_kms() {
            Some("ReplicaKmsKeyID applies only to objects with SSE-KMS; enable SseKmsEncryptedObjects")
        } else {
            None
        }
    }

    fn conflict(&self, other: &Self) -> Option<&'static str> {
        let overlaps = self.prefix().starts_with(other.prefix()) || other.prefix().starts_with(self.prefix());
        if self.bucket() != other.bucket() {
            Some("a bucket has one destination; give all rules the same Bucket")
        } else if overlaps && self.priority() == other.priority() {
            Some("its prefix overlaps that of an earlier rule; give them different priorities")
        } else {
            None
        }
    }
}
