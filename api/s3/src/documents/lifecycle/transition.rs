//! The lifecycle actions that change a version's storage class.

use std::collections::BTreeSet;

use raft_types::records::StorageClass;
use serde::{Deserialize, Serialize};

use super::{DAY_MILLIS, Lifecycle, Rule, TransitionMinimum, after};
use crate::documents::{Invalid, parse_time, xml};

/// Smaller objects move only under a rule with a size filter.
const DEFAULT_MIN_SIZE: u64 = 128 << 10;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Transition {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) date: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) days: Option<u32>,
    pub(super) storage_class: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct NoncurrentTransition {
    /// MinIO's clients leave out a zero.
    #[serde(default)]
    pub(super) noncurrent_days: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) newer_noncurrent_versions: Option<u32>,
    pub(super) storage_class: String,
}

impl Lifecycle {
    /// The classes that its transitions name, also in disabled rules.
    pub fn target_classes(&self) -> impl Iterator<Item = StorageClass> {
        self.rules.iter().flat_map(Rule::target_classes)
    }

    /// Another store's document without its transitions to classes other than `usable`, and the names of those
    /// classes. The result is not validated, and is empty if no rule is left.
    pub fn limited_to(text: &str, usable: &[StorageClass]) -> Result<(String, BTreeSet<String>), Invalid> {
        let mut lifecycle: Self = xml::parse(text, "LifecycleConfiguration")?;
        let rules = lifecycle.rules.iter();
        let dropped: BTreeSet<_> = rules
            .flat_map(|rule| rule.current_targets().chain(rule.noncurrent_targets()))
            .filter(|name| usable.iter().all(|class| class.name() != *name))
            .map(str::to_owned)
            .collect();
        if dropped.is_empty() {
            return Ok((text.to_owned(), dropped));
        }
        for rule in &mut lifecycle.rules {
            rule.transition
                .retain(|step| !dropped.contains(&step.storage_class));
            rule.noncurrent_version_transition
                .retain(|step| !dropped.contains(&step.storage_class));
        }
        lifecycle.rules.retain(Rule::has_action);
        if lifecycle.rules.is_empty() {
            return Ok((String::new(), dropped));
        }
        Ok((lifecycle.document(), dropped))
    }
}

impl Rule {
    /// When a matching current version moves to which class.
    pub fn transitions(
        &self,
        size: u64,
        modified: u64,
        day: u64,
    ) -> impl Iterator<Item = (u64, StorageClass)> {
        self.transition.iter().filter_map(move |step| {
            let due = match step.days {
                Some(days) => after(modified, days, day),
                None => parse_time(step.date.as_ref()?)?,
            };
            Some((due, self.class_for(&step.storage_class, size)?))
        })
    }

    /// The same for a version that became noncurrent at `since` and has `newer` noncurrent versions above it.
    pub fn noncurrent_transitions(
        &self,
        size: u64,
        since: u64,
        newer: u64,
        day: u64,
    ) -> impl Iterator<Item = (u64, StorageClass)> {
        self.noncurrent_version_transition.iter().filter_map(move |step| {
            let class = self.class_for(&step.storage_class, size)?;
            let kept = u64::from(step.newer_noncurrent_versions.unwrap_or(0));
            (newer >= kept).then(|| (after(since, step.noncurrent_days, day), class))
        })
    }

    /// `None` if the object is too small to move.
    fn class_for(&self, name: &str, size: u64) -> Option<StorageClass> {
        let class = StorageClass::from_name(name)?;
        let has_size_filter = self.filters().any(|filter| {
            filter
                .object_size_greater_than
                .or(filter.object_size_less_than)
                .is_some()
        });
        let takes_any = matches!(self.minimum, TransitionMinimum::ByClass) && class >= StorageClass::Glacier;
        (size >= DEFAULT_MIN_SIZE || has_size_filter || takes_any).then_some(class)
    }

    fn current_targets(&self) -> impl Iterator<Item = &str> {
        self.transition.iter().map(|step| step.storage_class.as_str())
    }

    fn noncurrent_targets(&self) -> impl Iterator<Item = &str> {
        self.noncurrent_version_transition
            .iter()
            .map(|step| step.storage_class.as_str())
    }

    pub(super) fn target_classes(&self) -> impl Iterator<Item = StorageClass> {
        let names = self.current_targets().chain(self.noncurrent_targets());
        names.filter_map(StorageClass::from_name)
    }

    /// MinIO's clients leave out a zero.
    pub(super) fn fill_zero_days(&mut self) {
        for step in self.transition.iter_mut().filter(|step| step.date.is_none()) {
            step.days.get_or_insert(0);
        }
    }

    pub(super) fn has_action(&self) -> bool {
        self.expiration.is_some()
            || self.noncurrent_version_expiration.is_some()
            || self.abort_incomplete_multipart_upload.is_some()
            || self.target_classes().next().is_some()
    }

    pub(super) fn transition_problem(&self) -> Option<&'static str> {
        for step in &self.transition {
            if step.days.is_some() == step.date.is_some() {
                return Some("Transition takes exactly one of Date and Days.");
            }
            if let Some(date) = &step.date
                && parse_time(date).is_none_or(|time| time % DAY_MILLIS != 0)
            {
                return Some("Date must be an ISO 8601 time at midnight UTC.");
            }
        }
        class_problem(self.current_targets()).or_else(|| class_problem(self.noncurrent_targets()))
    }
}

fn class_problem<'a>(names: impl Iterator<Item = &'a str>) -> Option<&'static str> {
    let mut seen = Vec::new();
    for name in names {
        if StorageClass::from_name(name).is_none_or(|class| class == StorageClass::Standard) {
            return Some("A transition needs an S3 storage class other than STANDARD, such as STANDARD_IA.");
        }
        if seen.contains(&name) {
            return Some("Each transition must name a different storage class.");
        }
        seen.push(name);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(time: &str, class: &str) -> String {
        format!("<Transition>{time}<StorageClass>{class}</StorageClass></Transition>")
    }

    fn document(content: &str) -> String {
        format!(
            "<LifecycleConfiguration><Rule><Status>Enabled</Status>{content}</Rule></LifecycleConfiguration>"
        )
    }

    #[test]
    fn invalid_transitions_are_refused() {
        for (content, cause) in [
            (
                step("<Days>1</Days><Date>2030-01-01T00:00:00Z</Date>", "GLACIER"),
                "exactly one",
            ),
            (step("<Date>2030-01-01T01:00:00Z</Date>", "GLACIER"), "midnight"),
            (step("<Days>1</Days>", "STANDARD"), "other than STANDARD"),
            (step("<Days>1</Days>", "WARM"), "an S3 storage class"),
            (step("<Days>1</Days>", "GLACIER").repeat(2), "different"),
        ] {
            let error = Lifecycle::parse(&document(&content)).unwrap_err();
            assert!(error.message.contains(cause), "{error}");
        }
    }

    #[test]
    fn small_objects_stay_by_default() {
        let sized = "<Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter>";
        let action = step("<Days>2</Days>", "GLACIER");
        for (filter, minimum, size, moves) in [
            ("", TransitionMinimum::AllClasses, DEFAULT_MIN_SIZE, true),
            ("", TransitionMinimum::AllClasses, DEFAULT_MIN_SIZE - 1, false),
            ("", TransitionMinimum::ByClass, 2, true),
            (sized, TransitionMinimum::AllClasses, 2, true),
        ] {
            let put = Lifecycle::parse(&document(&format!("{filter}{action}"))).unwrap();
            let stored = Lifecycle::parse(&minimum.join(put.document())).unwrap();
            let due = stored.rules[0].transitions(size, 5, 10).next();
            assert_eq!(due, moves.then_some((30, StorageClass::Glacier)));
        }
    }
}
