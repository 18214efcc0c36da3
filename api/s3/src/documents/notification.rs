//! Notification rules: which events of a bucket go to which targets.

mod elements;
mod event;

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

use super::rule_text::{assign_ids, check_count, check_text};
use super::{Invalid, RuleEdit, invalid};
use crate::code::ErrorCode;
pub use event::EventName;

pub(crate) const MAX_BYTES: u64 = 64 << 10;
const MAX_EVENTS: usize = 32;
/// What `mc event add` sends without `--event`. It is accepted although reads are never reported.
const MC_DEFAULT_EVENTS: [&str; 3] = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectAccessed:*"];

/// The notification configuration of a bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NotificationRules {
    /// The queue and topic configurations.
    pub rules: Vec<NotificationRule>,
}

/// A queue or topic configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NotificationRule {
    /// The configuration's `Id`.
    pub id: String,
    /// The ARN of the target.
    pub arn: String,
    /// Affects only the XML.
    pub is_topic: bool,
    /// Patterns for [`EventName::is_selected_by`].
    pub events: Vec<String>,
    /// The required start of the key; empty for any.
    pub prefix: String,
    /// The required end of the key; empty for any.
    pub suffix: String,
    /// Whether messages have MinIO's `EventName` and `Key`. The gateway sets this, and clients never see it.
    pub sends_minio_fields: bool,
    /// Likewise for the content type and user metadata.
    pub sends_metadata: bool,
    /// Likewise for the `s3:` at the start of `eventName`.
    pub sends_minio_name: bool,
}

impl NotificationRules {
    /// Parses and validates a document, and names the rules that have no id.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let given = elements::read(text)?;
        check_count(given.len())?;
        let mut rules: Vec<NotificationRule> = Vec::new();
        for rule in given {
            rule.validate()?;
            // mc appends its rule again each time a setup script runs.
            let is_repeated = rule.id.is_empty() && rules.iter().any(|old| old.has_effect_of(&rule));
            if !is_repeated {
                rules.push(rule);
            }
        }
        assign_ids(rules.iter_mut().map(|rule| &mut rule.id))?;
        Ok(Self { rules })
    }

    /// Like [`Self::parse`], but an empty text has no rules.
    pub fn stored(text: &str) -> Result<Self, Invalid> {
        if text.is_empty() {
            Ok(Self::default())
        } else {
            Self::parse(text)
        }
    }

    /// A stored text after an edit, yet to be validated. A replaced rule keeps its id, its kind and its target.
    pub fn edited(text: &str, edit: &RuleEdit<NotificationRule>) -> Result<String, Invalid> {
        let mut document = Self::stored(text)?;
        edit.apply(&mut document.rules, |new, rule| {
            if rule.arn.is_empty() {
                rule.arn.clone_from(&new.arn);
            }
            rule.events.clone_from(&new.events);
            rule.prefix.clone_from(&new.prefix);
            rule.suffix.clone_from(&new.suffix);
        })?;
        let edited = document.to_xml();
        if edited.len() > text.len().max(MAX_BYTES as usize) {
            let message = format!("The rules would exceed {MAX_BYTES} bytes. Shorten or remove some.");
            return invalid(ErrorCode::InvalidArgument, message);
        }
        Ok(edited)
    }

    /// The rules as XML.
    pub fn to_xml(&self) -> String {
        elements::write(&self.rules)
    }

    /// The XML without the fields that the gateway sets.
    pub(crate) fn into_client_xml(mut self) -> String {
        for rule in &mut self.rules {
            rule.sends_minio_fields = false;
            rule.sends_metadata = false;
            rule.sends_minio_name = false;
        }
        self.to_xml()
    }

    /// The names of the rules' targets.
    pub fn targets(&self) -> BTreeSet<&str> {
        self.rules.iter().map(NotificationRule::target).collect()
    }

    /// The first rule that sends an event to a target.
    pub fn rule_for(&self, target: &str, event: EventName, key: &str) -> Option<&NotificationRule> {
        self.rules
            .iter()
            .find(|rule| rule.matches(event, key) && rule.target() == target)
    }
}

impl NotificationRule {
    /// The name of its target; empty if the ARN is malformed.
    pub fn target(&self) -> &str {
        let fields: Vec<&str> = self.arn.split(':').collect();
        match fields[..] {
            ["arn", "minio", "sqs", _, name, _] | ["arn", _, "sqs" | "sns", _, _, name] => name,
            _ => "",
        }
    }

    /// Whether the rule selects this event for this key.
    pub fn matches(&self, event: EventName, key: &str) -> bool {
        key.starts_with(&self.prefix)
            && key.ends_with(&self.suffix)
            && self.events.iter().any(|pattern| event.is_selected_by(pattern))
    }

    /// Whether the ARN has MinIO's form.
    pub fn has_minio_arn(&self) -> bool {
        self.arn.starts_with("arn:minio:")
    }

    /// Refuses a filter that means something else to the store whose ARN the rule has. Stored rules may have one.
    pub fn check_new_filter(&self) -> Result<(), Invalid> {
        for text in [&self.prefix, &self.suffix] {
            let is_encoded = text.contains('+') || percent_decode_str(text).ne(text.bytes());
            let problem = if self.has_minio_arn() && text.contains(['*', '?']) {
                "Filters have no wildcards: write the suffix .json, not *.json. \
                 To match * or ? itself, name the target as arn:aws:sqs:::NAME."
            } else if !self.has_minio_arn() && is_encoded {
                "Filters are not URL-encoded: write a space or =, not + or %3D. \
                 To match + or % itself, name the target as arn:minio:sqs::NAME:TYPE."
            } else {
                continue;
            };
            return invalid(ErrorCode::InvalidArgument, problem);
        }
        Ok(())
    }

    /// Whether both send the same events to the same ARN.
    pub fn has_effect_of(&self, other: &Self) -> bool {
        self.arn == other.arn
            && BTreeSet::from_iter(&self.events) == BTreeSet::from_iter(&other.events)
            && self.prefix == other.prefix
            && self.suffix == other.suffix
    }

    fn validate(&self) -> Result<(), Invalid> {
        check_text("An ARN", &self.arn)?;
        check_text("A prefix", &self.prefix)?;
        check_text("A suffix", &self.suffix)?;
        let is_known = |pattern: &str| EventName::ALL.iter().any(|event| event.is_selected_by(pattern));
        let unknown = self.events.iter().find(|pattern| !is_known(pattern));
        let problem = if self.target().is_empty() {
            "Name the target as arn:aws:sqs:::NAME, arn:aws:sns:::NAME or arn:minio:sqs::NAME:TYPE."
                .to_owned()
        } else if self.events.is_empty() || self.events.len() > MAX_EVENTS {
            format!("A rule needs 1 to {MAX_EVENTS} events.")
        } else if let Some(event) = unknown.filter(|_| self.events != MC_DEFAULT_EVENTS) {
            let known: Vec<_> = EventName::ALL.iter().map(|event| event.name()).collect();
            let event = event.escape_debug().to_string();
            format!("The event {event:.80} is never sent. Use {}.", known.join(", "))
        } else {
            return Ok(());
        };
        invalid(ErrorCode::InvalidArgument, problem)
    }
}
