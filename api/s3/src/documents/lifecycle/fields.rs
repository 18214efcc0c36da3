//! Lifecycle rules as the fields of a form. An edit keeps everything that has no field.

use super::transition::{NoncurrentTransition, Transition};
use super::{Abort, Expiration, Filter, Lifecycle, Noncurrent, Rule, TransitionMinimum};
use crate::code::ErrorCode;
use crate::documents::{Invalid, RuleEdit, invalid, parse_time};
use crate::time::{UnixMillis, iso8601};

/// The editable part of a lifecycle rule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LifecycleFields {
    /// The rule's `ID`.
    pub id: String,
    /// Whether its `Status` is `Enabled`.
    pub is_enabled: bool,
    /// The prefix of the keys that it applies to.
    pub prefix: String,
    /// The age in days at which current versions expire.
    pub days: Option<u32>,
    /// `YYYY-MM-DD`.
    pub date: Option<String>,
    /// `ExpiredObjectDeleteMarker`.
    pub removes_markers: bool,
    /// `NoncurrentDays` of the expiration.
    pub noncurrent_days: Option<u32>,
    /// `NewerNoncurrentVersions` of the expiration.
    pub kept_versions: Option<u32>,
    /// The age in days at which incomplete multipart uploads are aborted.
    pub upload_days: Option<u32>,
    /// Days and class. `None` keeps the rule's transitions, and stands for those with a date.
    pub transitions: Option<Vec<(u32, String)>>,
    /// The same for noncurrent versions. `None` also stands for transitions that spare the newest ones.
    pub noncurrent_transitions: Option<Vec<(u32, String)>>,
}

impl Lifecycle {
    /// All rules, including the disabled ones.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// The validated document after an edit. A document without rules is the empty text.
    pub fn edited(stored: &str, edit: &RuleEdit<LifecycleFields>) -> Result<String, Invalid> {
        let (minimum, text) = TransitionMinimum::split(stored);
        let mut rules = match text {
            "" => Vec::new(),
            _ => Self::parse(text)?.rules,
        };
        edit.apply(&mut rules, LifecycleFields::fill)?;
        if rules.is_empty() {
            return Ok(String::new());
        }
        let wanted = Self { rules };
        let parsed = Self::parse(&wanted.document())?;
        // A prefix that XML does not preserve would expire other objects.
        let mut pairs = wanted.rules.iter().zip(&parsed.rules);
        if pairs.any(|(wanted, parsed)| wanted.key_prefix() != parsed.key_prefix()) {
            return invalid(
                ErrorCode::InvalidArgument,
                "Invalid prefix: its white space cannot be stored. Choose another prefix.",
            );
        }
        Ok(minimum.join(parsed.document()))
    }
}

impl Rule {
    /// The editable part of the rule.
    pub fn fields(&self) -> LifecycleFields {
        let expiration = self.expiration.clone().unwrap_or_default();
        let date = expiration.date.as_deref().and_then(parse_time);
        let noncurrent = self.noncurrent_version_expiration.as_ref();
        let abort = self.abort_incomplete_multipart_upload.as_ref();
        let transitions = self
            .transition
            .iter()
            .map(|step| Some((step.days?, step.storage_class.clone())));
        let noncurrent_transitions = self.noncurrent_version_transition.iter().map(|step| {
            let is_plain = step.newer_noncurrent_versions.is_none();
            is_plain.then(|| (step.noncurrent_days, step.storage_class.clone()))
        });
        LifecycleFields {
            id: self.id.clone(),
            is_enabled: self.status == "Enabled",
            prefix: self.key_prefix().to_owned(),
            days: expiration.days,
            date: date.map(|time| format!("{:.10}", iso8601(UnixMillis(time)))),
            removes_markers: expiration.expired_object_delete_marker == Some(true),
            noncurrent_days: noncurrent.map(|action| action.noncurrent_days),
            kept_versions: noncurrent.and_then(|action| action.newer_noncurrent_versions),
            upload_days: abort.map(|action| action.days_after_initiation),
            transitions: transitions.collect(),
            noncurrent_transitions: noncurrent_transitions.collect(),
        }
    }

    /// Describes the filters by tag and size, which have no field.
    pub fn other_filters(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for filter in self.filters() {
            for tag in &filter.tag {
                texts.push(format!("tagged {}={}", tag.key, tag.value));
            }
            if let Some(size) = filter.object_size_greater_than {
                texts.push(format!("larger than {size} bytes"));
            }
            if let Some(size) = filter.object_size_less_than {
                texts.push(format!("smaller than {size} bytes"));
            }
        }
        texts
    }

    fn set_prefix(&mut self, prefix: &str) {
        let mut filter = Filter {
            prefix: Some(prefix.to_owned()),
            tag: self.filters().flat_map(|old| old.tag.clone()).collect(),
            object_size_greater_than: self
                .filters()
                .filter_map(|old| old.object_size_greater_than)
                .max(),
            object_size_less_than: self.filters().filter_map(|old| old.object_size_less_than).min(),
            and: None,
        };
        if !self.other_filters().is_empty() {
            filter = Filter {
                and: Some(Box::new(filter)),
                ..Filter::default()
            };
        }
        self.prefix = None;
        self.filter = Some(filter);
    }
}

impl LifecycleFields {
    fn fill(&self, rule: &mut Rule) {
        let has_filter = rule.prefix.is_some() || rule.filter.is_some();
        if !has_filter || rule.key_prefix() != self.prefix {
            rule.set_prefix(&self.prefix);
        }
        rule.id.clone_from(&self.id);
        rule.status = if self.is_enabled { "Enabled" } else { "Disabled" }.to_owned();
        let expires = self.days.is_some() || self.date.is_some() || self.removes_markers;
        rule.expiration = expires.then(|| Expiration {
            date: self.date.as_ref().map(|date| format!("{date}T00:00:00Z")),
            days: self.days,
            expired_object_delete_marker: self.removes_markers.then_some(true),
        });
        rule.noncurrent_version_expiration = self.noncurrent_days.map(|noncurrent_days| Noncurrent {
            noncurrent_days,
            newer_noncurrent_versions: self.kept_versions,
        });
        rule.abort_incomplete_multipart_upload = self.upload_days.map(|days_after_initiation| Abort {
            days_after_initiation,
        });
        if let Some(steps) = &self.transitions {
            let steps = steps.iter().map(|(days, class)| Transition {
                date: None,
                days: Some(*days),
                storage_class: class.clone(),
            });
            rule.transition = steps.collect();
        }
        if let Some(steps) = &self.noncurrent_transitions {
            let steps = steps.iter().map(|(days, class)| NoncurrentTransition {
                noncurrent_days: *days,
                newer_noncurrent_versions: None,
                storage_class: class.clone(),
            });
            rule.noncurrent_version_transition = steps.collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAGGED: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><And>\
        <Prefix>a/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><ObjectSizeLessThan>9</ObjectSizeLessThan>\
        </And></Filter><Expiration><Date>2030-01-02T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";

    fn first(text: &str) -> Rule {
        Lifecycle::parse(text).unwrap().rules.remove(0)
    }

    #[test]
    fn unchanged_fields_change_nothing() {
        let stored = TransitionMinimum::ByClass.join(Lifecycle::parse(TAGGED).unwrap().document());
        let edit = RuleEdit::Replace(0, first(TAGGED).fields());
        assert_eq!(Lifecycle::edited(&stored, &edit).unwrap(), stored);
    }

    #[test]
    fn new_prefix_keeps_other_filters() {
        let fields = LifecycleFields {
            prefix: "<b> & c/".to_owned(),
            ..first(TAGGED).fields()
        };
        let rule = first(&Lifecycle::edited(TAGGED, &RuleEdit::Replace(0, fields.clone())).unwrap());
        assert_eq!(rule.fields(), fields);
        assert_eq!(rule.other_filters(), ["tagged k=v", "smaller than 9 bytes"]);
    }

    #[test]
    fn edits_are_validated() {
        for (edit, cause) in [
            (RuleEdit::Add(LifecycleFields::default()), "at least one action"),
            (RuleEdit::Add(first(TAGGED).fields()), "must be unique"),
            (RuleEdit::Remove(1), "no longer exists"),
        ] {
            let error = Lifecycle::edited(TAGGED, &edit).unwrap_err();
            assert!(error.message.contains(cause), "{error}");
        }
    }

    #[test]
    fn last_removal_deletes_the_document() {
        assert_eq!(Lifecycle::edited(TAGGED, &RuleEdit::Remove(0)).unwrap(), "");
    }
}
