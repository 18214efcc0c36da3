//! Renders the message for an event.

use api_s3::documents::notification::NotificationRules;
use api_s3::port::feed::event_names;
use api_s3::s3::event_record;
use raft::View;
use raft_machine::queries::{self, Lookup};
use raft_machine::{Fault, public_ids};
use raft_types::feed::{FeedEvent, FeedEventKind};
use raft_types::records::BucketRecord;
use raft_types::reserved::is_reserved;
use serde_json::{Value, json};

use super::worker::Worker;
use crate::targets::Message;

impl Worker {
    /// `None` if no rule sends the event to this target.
    pub(super) fn message(
        &self,
        view: &View,
        rules: &NotificationRules,
        bucket: &BucketRecord,
        number: u64,
        event: &FeedEvent,
    ) -> Result<Option<Message>, Fault> {
        let key = event.key.as_str();
        let found =
            event_names(event.kind).find_map(|name| Some((name, rules.rule_for(&self.target, name, key)?)));
        let notifies = event.kind != FeedEventKind::Promoted && !event.is_from_site;
        let Some((name, rule)) = found.filter(|_| notifies) else {
            return Ok(None);
        };
        let region = rule.arn.split(':').nth(3);
        let mut record = event_record(bucket, region, &rule.id, number, event);
        record["eventName"] = if rule.sends_minio_name {
            name.name().into()
        } else {
            name.name().trim_start_matches("s3:").into()
        };
        if rule.sends_metadata {
            self.add_metadata(view, event, &mut record["s3"]["object"])?;
        }
        let path = format!("{}/{key}", bucket.name);
        let mut body = json!({"Records": [record]});
        if rule.sends_minio_fields {
            body["EventName"] = name.name().into();
            body["Key"] = path.as_str().into();
        }
        Ok(Some(Message::new(path, body.to_string().into())))
    }

    /// Adds nothing if the event's version is gone, or if reading it needs a customer's key.
    fn add_metadata(&self, view: &View, event: &FeedEvent, fields: &mut Value) -> Result<(), Fault> {
        let resolve = |name| public_ids::resolve(view, self.bucket, &event.key, name);
        let position = event.version.map(resolve).transpose()?;
        let Lookup::Object(object) = queries::lookup(view, self.bucket, &event.key, position.as_ref())?
        else {
            return Ok(());
        };
        let is_newer = (object.version.incarnation, object.version.index)
            > (event.position.incarnation, event.position.index);
        let needs_key = object.attributes().is_some_and(|all| all.customer_key.is_some());
        if is_newer || needs_key || event.etag != Some(object.etag) {
            return Ok(());
        }
        let content_type = object
            .headers
            .as_ref()
            .and_then(|all| all.content_type.as_deref());
        let content_type = content_type.unwrap_or("binary/octet-stream");
        fields["contentType"] = content_type.into();
        fields["userMetadata"]["content-type"] = content_type.into();
        for pair in object.metadata.iter().filter(|pair| !is_reserved(&pair.name)) {
            fields["userMetadata"][header_name(&pair.name)] = pair.value.as_str().into();
        }
        Ok(())
    }
}

/// Go's canonical form, which MinIO's consumers look up.
fn header_name(name: &str) -> String {
    let mut header = "X-Amz-Meta-".to_owned();
    for c in name.chars() {
        let starts_word = header.ends_with('-');
        header.push(if starts_word { c.to_ascii_uppercase() } else { c });
    }
    header
}
