//! An event as an element of AWS's `Records`.

use raft_types::feed::FeedEvent;
use raft_types::records::BucketRecord;
use serde_json::{Value, json};

use super::percent::encode_for_listing;
use crate::port::feed::event_name;
use crate::time::{UnixMillis, iso8601};

/// Renders the event with this number. The requester is not recorded, but parsers require its fields.
#[must_use]
pub fn event_record(
    bucket: &BucketRecord,
    region: Option<&str>,
    rule_id: &str,
    number: u64,
    event: &FeedEvent,
) -> Value {
    let mut object = json!({
        "key": encode_for_listing(event.key.as_str()).replace("%20", "+"),
        "sequencer": event.sequencer(number),
    });
    if let Some(etag) = event.etag {
        object["size"] = event.size.into();
        object["eTag"] = etag.to_string().into();
    }
    if let Some(version) = event.version {
        object["versionId"] = version.to_string().into();
    }
    json!({
        "eventVersion": "2.1",
        "eventSource": "aws:s3",
        "awsRegion": region.filter(|region| !region.is_empty()).unwrap_or("us-east-1"),
        "eventTime": iso8601(UnixMillis(event.time.0)),
        "eventName": event_name(event.kind).name().trim_start_matches("s3:"),
        "userIdentity": {"principalId": ""},
        "requestParameters": {"sourceIPAddress": "0.0.0.0"},
        "responseElements": {"x-amz-request-id": "", "x-amz-id-2": ""},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": rule_id,
            "bucket": {
                "name": bucket.name.as_str(),
                "ownerIdentity": {"principalId": bucket.owner.as_str()},
                "arn": format!("arn:aws:s3:::{}", bucket.name),
            },
            "object": object,
        },
    })
}
