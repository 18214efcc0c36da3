//! The XML form of notification rules.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::NotificationRule;
use crate::code::ErrorCode;
use crate::documents::{Invalid, invalid, xml};

const ROOT: &str = "NotificationConfiguration";

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Document {
    #[serde(rename = "QueueConfiguration")]
    queues: Vec<Configuration>,
    #[serde(rename = "TopicConfiguration")]
    topics: Vec<Configuration>,
    #[serde(rename = "CloudFunctionConfiguration", skip_serializing)]
    functions: Vec<IgnoredAny>,
    #[serde(rename = "EventBridgeConfiguration", skip_serializing)]
    event_bridge: Option<IgnoredAny>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
struct Configuration {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    event: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Filter>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sends_minio_fields: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sends_metadata: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sends_minio_name: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Filter {
    #[serde(rename = "S3Key")]
    key: KeyFilter,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct KeyFilter {
    #[serde(rename = "FilterRule")]
    rules: Vec<FilterRule>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct FilterRule {
    name: String,
    value: String,
}

pub(super) fn read(text: &str) -> Result<Vec<NotificationRule>, Invalid> {
    let document: Document = xml::parse(text, ROOT)?;
    if !document.functions.is_empty() || document.event_bridge.is_some() {
        return invalid(
            ErrorCode::NotImplemented,
            "Lambda functions and EventBridge are not implemented. Name a target in a queue or topic configuration.",
        );
    }
    document
        .queues
        .into_iter()
        .chain(document.topics)
        .map(read_rule)
        .collect()
}

fn read_rule(element: Configuration) -> Result<NotificationRule, Invalid> {
    let is_topic = element.topic.is_some();
    let Some(arn) = element.queue.xor(element.topic) else {
        return xml::malformed("a configuration needs either Queue or Topic");
    };
    let mut rule = NotificationRule {
        id: element.id,
        arn,
        is_topic,
        events: element.event,
        sends_minio_fields: element.sends_minio_fields,
        sends_metadata: element.sends_metadata,
        sends_minio_name: element.sends_minio_name,
        ..NotificationRule::default()
    };
    for FilterRule { name, value } in element.filter.unwrap_or_default().key.rules {
        match name.to_ascii_lowercase().as_str() {
            "prefix" if rule.prefix.is_empty() => rule.prefix = value,
            "suffix" if rule.suffix.is_empty() => rule.suffix = value,
            _ => {
                return invalid(
                    ErrorCode::InvalidArgument,
                    "A filter may have only one prefix and one suffix.",
                );
            }
        }
    }
    Ok(rule)
}

pub(super) fn write(rules: &[NotificationRule]) -> String {
    let (topics, queues) = rules
        .iter()
        .map(write_rule)
        .partition(|element| element.topic.is_some());
    xml::write(
        ROOT,
        &Document {
            queues,
            topics,
            ..Document::default()
        },
    )
}

fn write_rule(rule: &NotificationRule) -> Configuration {
    let mut key = KeyFilter::default();
    // AWS capitalizes these names, but mc recognizes only lower case.
    for (name, value) in [("prefix", &rule.prefix), ("suffix", &rule.suffix)] {
        if !value.is_empty() {
            key.rules.push(FilterRule {
                name: name.to_owned(),
                value: value.clone(),
            });
        }
    }
    Configuration {
        id: rule.id.clone(),
        queue: (!rule.is_topic).then(|| rule.arn.clone()),
        topic: rule.is_topic.then(|| rule.arn.clone()),
        event: rule.events.clone(),
        sends_minio_fields: rule.sends_minio_fields,
        sends_metadata: rule.sends_metadata,
        sends_minio_name: rule.sends_minio_name,
        filter: (!key.rules.is_empty()).then_some(Filter { key }),
    }
}
