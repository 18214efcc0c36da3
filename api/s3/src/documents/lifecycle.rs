//! Lifecycle rules. Times are in milliseconds since 1970, and `day` is the length of a day in milliseconds.

mod fields;
mod transition;

use std::collections::HashSet;

use raft_types::records::MetadataPair;
use serde::{Deserialize, Serialize};

use super::tagging::Tag;
use super::{Invalid, invalid, parse_time, xml};
use crate::code::ErrorCode;
pub use fields::LifecycleFields;
use transition::{NoncurrentTransition, Transition};

/// The length of a real day.
pub const DAY_MILLIS: u64 = 86_400_000;
const MAX_RULES: usize = 1000;

/// The lifecycle configuration of a bucket.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lifecycle {
    #[serde(rename = "Rule")]
    rules: Vec<Rule>,
}

/// One rule.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct Rule {
    /// Its name.
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Filter>,
    status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration: Option<Expiration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    noncurrent_version_expiration: Option<Noncurrent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    abort_incomplete_multipart_upload: Option<Abort>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    transition: Vec<Transition>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    noncurrent_version_transition: Vec<NoncurrentTransition>,
    #[serde(skip)]
    minimum: TransitionMinimum,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
struct Filter {
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    tag: Vec<Tag>,
    #[serde(skip_serializing_if = "Option::is_none")]
    object_size_greater_than: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    object_size_less_than: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    and: Option<Box<Filter>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Expiration {
    #[serde(skip_serializing_if = "Option::is_none")]
    date: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    days: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expired_object_delete_marker: Option<bool>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Noncurrent {
    noncurrent_days: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    newer_noncurrent_versions: Option<u32>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Abort {
    days_after_initiation: u32,
}

/// The default minimum size of objects that transition.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum TransitionMinimum {
    #[default]
    AllClasses,
    ByClass,
}

impl TransitionMinimum {
    pub(crate) const HEADER: &'static str = "x-amz-transition-default-minimum-object-size";
    /// Ends the stored document. It is a comment because earlier releases refuse unknown elements.
    const BY_CLASS: &'static str = "<!--varies_by_storage_class-->";

    pub(crate) fn parse(header: Option<&str>) -> Result<Self, Invalid> {
        match header {
            None | Some("" | "all_storage_classes_128K") => Ok(Self::AllClasses),
            Some("varies_by_storage_class") => Ok(Self::ByClass),
            Some(_) => invalid(
                ErrorCode::InvalidArgument,
                format!(
                    "{} must be all_storage_classes_128K or varies_by_storage_class.",
                    Self::HEADER
                ),
            ),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::AllClasses => "all_storage_classes_128K",
            Self::ByClass => "varies_by_storage_class",
        }
    }

    /// The stored form of a lifecycle document with this minimum.
    pub(crate) fn join(self, document: String) -> String {
        match self {
            Self::AllClasses => document,
            Self::ByClass => document + Self::BY_CLASS,
        }
    }

    /// The inverse of [`join`](Self::join).
    pub(crate) fn split(stored: &str) -> (Self, &str) {
        match stored.strip_suffix(Self::BY_CLASS) {
            Some(document) => (Self::ByClass, document),
            None => (Self::AllClasses, stored),
        }
    }
}

/// S3 adds the days and rounds up to midnight UTC.
fn after(start: u64, days: u32, day: u64) -> u64 {
    start
        .saturating_add(u64::from(days).saturating_mul(day))
        .div_ceil(day)
        .saturating_mul(day)
}

impl Lifecycle {
    /// Parses and validates a `LifecycleConfiguration` document.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let mut lifecycle: Self = xml::parse(text, "LifecycleConfiguration")?;
        if lifecycle.rules.len() > MAX_RULES {
            return invalid(
                ErrorCode::InvalidArgument,
                "There may be at most 1000 lifecycle rules.",
            );
        }
        let mut ids = HashSet::new();
        for (number, rule) in (1..).zip(&mut lifecycle.rules) {
            rule.fill_zero_days();
            if rule.id.is_empty() {
                rule.id = format!("unnamed-{number}");
            }
            if rule.id.chars().count() > 255 || !ids.insert(rule.id.clone()) {
                return invalid(
                    ErrorCode::InvalidArgument,
                    "A rule's ID must be unique and have at most 255 characters.",
                );
            }
            rule.validate()?;
            rule.minimum = TransitionMinimum::split(text).0;
        }
        Ok(lifecycle)
    }

    /// The rules as XML.
    pub fn document(&self) -> String {
        xml::write("LifecycleConfiguration", self)
    }

    /// The rules that are enabled.
    pub fn enabled(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.status == "Enabled")
    }

    /// When a current version expires, and by which rule.
    pub fn expiry(&self, key: &str, size: u64, tags: &[MetadataPair], modified: u64) -> Option<(u64, &str)> {
        let matching = self.enabled().filter(|rule| rule.matches(key, Some(size), tags));
        matching
            .filter_map(|rule| Some((rule.current_due(modified, DAY_MILLIS)?, &*rule.id)))
            .min()
    }
}

impl Rule {
    /// A rule that expires the objects under `prefix`.
    pub fn expiring(id: String, prefix: &str, days: u32) -> Self {
        let expiration = Some(Expiration {
            days: Some(days),
            ..Expiration::default()
        });
        Self {
            id,
            prefix: Some(prefix.to_owned()),
            status: "Enabled".to_owned(),
            expiration,
            ..Self::default()
        }
    }

    fn filters(&self) -> impl Iterator<Item = &Filter> {
        std::iter::successors(self.filter.as_ref(), |filter| filter.and.as_deref())
    }

    fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefix
            .iter()
            .chain(self.filters().filter_map(|filter| filter.prefix.as_ref()))
            .map(|prefix| &**prefix)
    }

    fn validate(&self) -> Result<(), Invalid> {
        let none = Expiration::default();
        let Expiration {
            date,
            days,
            expired_object_delete_marker: marker,
        } = self.expiration.as_ref().unwrap_or(&none);
        let noncurrent = self.noncurrent_version_expiration.as_ref();
        let abort = self.abort_incomplete_multipart_upload.as_ref();
        let all_days = [
            *days,
            noncurrent.map(|action| action.noncurrent_days),
            abort.map(|action| action.days_after_initiation),
        ];
        let has_tags = self.filters().any(|filter| !filter.tag.is_empty());
        let problem = if !["Enabled", "Disabled"].contains(&&*self.status) {
            return xml::malformed("Status must be Enabled or Disabled");
        } else if date
            .as_ref()
            .is_some_and(|date| parse_time(date).is_none_or(|time| time % DAY_MILLIS != 0))
        {
            "Date must be an ISO 8601 time at midnight UTC."
        } else if let Some(problem) = self.transition_problem() {
            problem
        } else if !self.has_action() {
            "A rule needs at least one action."
        } else if all_days.contains(&Some(0)) {
            "A number of days must be at least 1."
        } else if [date.is_some(), days.is_some(), *marker == Some(true)]
            .iter()
            .filter(|given| **given)
            .count()
            > 1
        {
            "Expiration takes only one of Date, Days and ExpiredObjectDeleteMarker."
        } else if has_tags && (*marker == Some(true) || abort.is_some()) {
            "Delete markers and incomplete uploads cannot be filtered by tag."
        } else if self.filters().any(|filter| {
            filter
                .object_size_greater_than
                .zip(filter.object_size_less_than)
                .is_some_and(|(above, below)| above >= below)
        }) {
            "ObjectSizeLessThan must be greater than ObjectSizeGreaterThan."
        } else {
            return Ok(());
        };
        invalid(ErrorCode::InvalidArgument, format!("Rule {}: {problem}", self.id))
    }

    /// Every key that it matches starts with this.
    pub fn key_prefix(&self) -> &str {
        self.prefixes()
            .max_by_key(|prefix| prefix.len())
            .unwrap_or_default()
    }

    /// Whether its filter selects an object. Delete markers and uploads have no size, and match no size filter.
    pub fn matches(&self, key: &str, size: Option<u64>, tags: &[MetadataPair]) -> bool {
        self.prefixes().all(|prefix| key.starts_with(prefix))
            && self.filters().all(|filter| {
                filter
                    .object_size_greater_than
                    .is_none_or(|limit| size.is_some_and(|size| size > limit))
                    && filter
                        .object_size_less_than
                        .is_none_or(|limit| size.is_some_and(|size| size < limit))
                    && filter.tag.iter().all(|wanted| {
                        tags.iter()
                            .any(|tag| tag.name == wanted.key && tag.value == wanted.value)
                    })
            })
    }

    /// When a current version expires.
    pub fn current_due(&self, modified: u64, day: u64) -> Option<u64> {
        let expiration = self.expiration.as_ref()?;
        expiration
            .days
            .map(|days| after(modified, days, day))
            .or_else(|| parse_time(expiration.date.as_ref()?))
    }

    /// When a version expires that became noncurrent at `since` and has `newer` noncurrent versions above it.
    pub fn noncurrent_due(&self, since: u64, newer: u64, day: u64) -> Option<u64> {
        let action = self.noncurrent_version_expiration.as_ref()?;
        (newer >= action.newer_noncurrent_versions.unwrap_or(0).into())
            .then(|| after(since, action.noncurrent_days, day))
    }

    /// When a delete marker expires that hides nothing.
    pub fn marker_due(&self, modified: u64, day: u64) -> Option<u64> {
        let is_explicit = self.expiration.as_ref()?.expired_object_delete_marker == Some(true);
        if is_explicit {
            Some(modified)
        } else {
            self.current_due(modified, day)
        }
    }

    /// When an incomplete upload is aborted.
    pub fn upload_due(&self, initiated: u64, day: u64) -> Option<u64> {
        Some(after(
            initiated,
            self.abort_incomplete_multipart_upload
                .as_ref()?
                .days_after_initiation,
            day,
        ))
    }
}
