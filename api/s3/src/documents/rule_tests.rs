//! Notification and replication rules, and the access that they need.

use raft_types::records::MetadataPair;

use super::notification::{EventName, NotificationRules};
use super::replication::{Candidate, ReplicationRule, ReplicationRules};
use super::{Effect, Facts, Invalid, Permission, Policy};
use crate::port::RequestContext;

const MC_DEFAULT: &str = "<QueueConfiguration><Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>\
    <Event>s3:ObjectAccessed:*</Event><Filter><S3Key></S3Key></Filter>\
    <Queue>arn:minio:sqs::hook:webhook</Queue></QueueConfiguration>";
const TOPIC: &str = "<TopicConfiguration><Id>unnamed-1</Id><Topic>arn:aws:sns:us-east-1:123456789012:bus</Topic>\
    <Event>s3:ObjectTagging:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>a&amp;b/</Value></FilterRule>\
    <FilterRule><Name>suffix</Name><Value>.png</Value></FilterRule></S3Key></Filter></TopicConfiguration>";
const V1: &str = "<Rule><ID>all</ID><Prefix/><Status>Enabled</Status>\
    <Destination><Bucket>arn:aws:s3:::two</Bucket></Destination></Rule>";
const V2: &str = "<Rule><ID>tagged</ID><Priority>2</Priority>\
    <Filter><And><Prefix>scans/</Prefix><Tag><Key>signed</Key><Value>yes</Value></Tag></And></Filter>\
    <Status>Enabled</Status><SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status>\
    </SseKmsEncryptedObjects></SourceSelectionCriteria>\
    <ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>\
    <Destination><Bucket>arn:aws:s3:::two</Bucket><StorageClass>STANDARD_IA</StorageClass>\
    <EncryptionConfiguration><ReplicaKmsKeyID>far</ReplicaKmsKeyID></EncryptionConfiguration>\
    <Metrics><Status>Enabled</Status></Metrics></Destination>\
    <DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication></Rule>";

fn notification(rules: &str) -> Result<NotificationRules, Invalid> {
    NotificationRules::parse(&format!(
        "<NotificationConfiguration>{rules}</NotificationConfiguration>"
    ))
}

fn replication(rules: &str) -> Result<ReplicationRules, Invalid> {
    ReplicationRules::parse(&format!(
        "<ReplicationConfiguration><Role>arn:aws:iam:::role/site</Role>{rules}</ReplicationConfiguration>"
    ))
}

#[test]
fn notification_rules_select_by_target_event_and_key() {
    let rules = notification(&[MC_DEFAULT, MC_DEFAULT, TOPIC].concat()).unwrap();
    assert_eq!(rules.rules.len(), 2);
    assert!(rules.to_xml().contains(TOPIC), "{}", rules.to_xml());
    assert_eq!(NotificationRules::parse(&rules.to_xml()).unwrap(), rules);
    for (target, event, key, id) in [
        ("hook", EventName::Put, "a", Some("unnamed-2")),
        ("hook", EventName::LifecycleDelete, "a", None),
        ("hook", EventName::TaggingPut, "a&b/c.png", None),
        ("bus", EventName::TaggingPut, "a&b/c.png", Some("unnamed-1")),
        ("bus", EventName::TaggingPut, "a&b/c.jpg", None),
        ("bus", EventName::TaggingPut, "c.png", None),
    ] {
        let found = rules.rule_for(target, event, key);
        assert_eq!(found.map(|rule| rule.id.as_str()), id, "{target} {event:?} {key}");
    }
}

#[test]
fn post_selects_the_events_of_forms() {
    let rules = notification(&TOPIC.replace("ObjectTagging:*", "ObjectCreated:Post")).unwrap();
    assert!(rules.to_xml().contains("s3:ObjectCreated:Post"));
    let mut events = EventName::ALL.to_vec();
    events.retain(|event| rules.rule_for("bus", *event, "a&b/c.png").is_some());
    assert_eq!(events, [EventName::Put, EventName::CompleteMultipartUpload]);
}

#[test]
fn refused_notification_rules_name_the_cause() {
    for (rules, cause) in [
        (TOPIC.replace("ObjectTagging", "ObjectAccessed"), "never sent"),
        (TOPIC.replace("arn:aws:sns", "https"), "Name the target"),
        (TOPIC.replace("suffix", "Prefix"), "only one prefix"),
        (TOPIC.replace(".png", &"x".repeat(1025)), "at most 1024"),
        (TOPIC.repeat(2), "unique"),
        (TOPIC.repeat(101), "at most 100"),
        ("<EventBridgeConfiguration/>".to_owned(), "not implemented"),
    ] {
        let message = notification(&rules).unwrap_err().message;
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn replication_rules_are_returned_as_sent() {
    for rule in [V1, V2] {
        let text = replication(rule).unwrap().to_xml();
        assert!(text.contains(rule), "{text}");
    }
    let whole = ReplicationRules::whole_bucket("site", "two");
    assert_eq!(ReplicationRules::parse(&whole.to_xml()).unwrap(), whole);
    assert_eq!((whole.role_name(), whole.destination()), ("site", "two"));
}

#[test]
fn the_matching_rule_of_highest_priority_decides() {
    let rules = replication(&[V2, V1].concat()).unwrap();
    let tags = [MetadataPair {
        name: "signed".into(),
        value: "yes".into(),
    }];
    let plain = Candidate {
        key: "scans/a",
        ..Candidate::default()
    };
    let tagged = Candidate { tags: &tags, ..plain };
    #[rustfmt::skip]
    let cases = [
        (plain, Some("all")),
        (tagged, Some("tagged")),
        (Candidate { key: "a", ..tagged }, Some("all")),
        (Candidate { is_delete_marker: true, ..plain }, Some("all")),
        (Candidate { is_existing: true, ..plain }, Some("all")),
        (Candidate { is_existing: true, ..tagged }, None),
        (Candidate { uses_named_key: true, ..plain }, None),
        (Candidate { uses_named_key: true, ..tagged }, Some("tagged")),
    ];
    for (version, id) in cases {
        assert_eq!(
            rules.rule_for(&version).map(ReplicationRule::id),
            id,
            "{version:?}"
        );
    }
    let disabled = replication(&V1.replace("Enabled", "Disabled")).unwrap();
    assert_eq!(disabled.rule_for(&plain), None);
}

#[test]
fn refused_replication_rules_name_the_cause() {
    for (rules, cause) in [
        (String::new(), "Rule"),
        (V1.replace("arn:aws:s3:::", ""), "arn:aws:s3:::NAME"),
        (V1.replace("Prefix", "Filter"), "needs DeleteMarkerReplication"),
        (
            V1.replace("</Bucket>", "</Bucket><Account>1</Account>"),
            "remove Account",
        ),
        (V1.replace("two", "three") + V2, "one destination"),
        (V1.replace("all", "other") + V1, "different priorities"),
        (V2.replace("Disabled", "Enabled"), "no tags"),
        (V2.replace("<And>", "<Prefix>a</Prefix><And>"), "one And"),
        (V2.replace("STANDARD_IA", "COLD"), "StorageClass"),
        (V2.replace("Metrics", "ReplicationTime"), "remove ReplicationTime"),
    ] {
        let message = replication(&rules).unwrap_err().message;
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn a_deny_needs_one_key_of_a_prefix_and_an_allow_needs_all() {
    let request = RequestContext::default();
    let facts = Facts {
        user: Some("ann"),
        request: &request,
        prefix: None,
        existing_tags: &[],
    };
    let by_tag = r#""StringEquals":{"s3:ExistingObjectTag/secret":"yes"}"#;
    let by_client = r#""StringEquals":{"aws:username":"bob"}"#;
    for (element, keys, condition, has_some, has_all) in [
        ("Resource", "*", "", true, true),
        ("Resource", "${aws:username}/*", "", true, true),
        ("Resource", "ann/", "", true, false),
        ("Resource", "ann/deep/*", "", true, false),
        ("Resource", "*.key", "", true, false),
        ("Resource", "bob/*", "", false, false),
        ("NotResource", "ann/*", "", false, false),
        ("NotResource", "ann/deep/*", "", true, false),
        ("NotResource", "bob/*", "", true, true),
        ("Resource", "*", by_tag, true, false),
        ("Resource", "*", by_client, false, false),
    ] {
        for (effect, applies) in [(Effect::Deny, has_some), (Effect::Allow, has_all)] {
            let text = format!(
                r#"{{"Statement":{{"Effect":"{effect:?}","Principal":"*","Action":"s3:*",
                "{element}":"arn:aws:s3:::b/{keys}","Condition":{{{condition}}}}}}}"#
            );
            let policy = Policy::parse(&text, "b").unwrap();
            assert!(!policy.needs_level_7());
            let found = policy.effect_on_prefix(Permission::GetObject, "b/ann/", &facts);
            assert_eq!(found, applies.then_some(effect), "{text}");
        }
    }
}
