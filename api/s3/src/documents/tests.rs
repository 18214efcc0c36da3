use proptest::prelude::*;
use raft_types::records::{BucketDocument, BucketDocumentKind, MetadataPair};

use super::*;
use crate::port::RequestContext;

fn policy(statements: &str) -> Result<Policy, Invalid> {
    Policy::parse(
        &format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#),
        "b",
    )
}

fn allow_if(condition: &str) -> Result<Policy, Invalid> {
    policy(&format!(
        r#"{{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*","Condition":{{{condition}}}}}"#
    ))
}

fn effect(policy: &Policy, user: Option<&str>, resource: &str) -> Option<Effect> {
    let mut request = RequestContext::default();
    request.connection.address = "10.1.2.3".parse().ok();
    let existing_tags = &[MetadataPair {
        name: "Team".into(),
        value: "red".into(),
    }];
    policy.evaluate(
        Permission::GetObject,
        resource,
        &Facts {
            user,
            request: &request,
            prefix: None,
            existing_tags,
        },
    )
}

#[test]
fn deny_wins_and_variables_need_a_user() {
    let policy = policy(
        r#"{"Effect":"Allow","Principal":"*","Action":"s3:Get*","Resource":"arn:aws:s3:::b/${aws:username}/*"},
           {"Effect":"Deny","NotPrincipal":{"AWS":"arn:aws:iam:::user/ann"},"Action":"*","Resource":"arn:aws:s3:::b/*.key"}"#,
    )
    .unwrap();
    assert_eq!(effect(&policy, Some("ann"), "b/ann/a.key"), Some(Effect::Allow));
    assert_eq!(effect(&policy, Some("bob"), "b/bob/a.key"), Some(Effect::Deny));
    for user in [Some("bob"), Some("*"), None] {
        assert_eq!(effect(&policy, user, "b/ann/a"), None);
    }
}

#[test]
fn conditions_follow_iam() {
    for (condition, holds, is_public) in [
        (r#""IpAddress":{"aws:SourceIp":"10.0.0.0/8"}"#, true, false),
        (r#""IpAddress":{"aws:SourceIp":["0.0.0.0/1"]}"#, true, true),
        (r#""NotIpAddress":{"aws:SourceIp":"10.1.2.3"}"#, false, true),
        (r#""Bool":{"aws:SecureTransport":true}"#, false, true),
        (
            r#""StringEquals":{"s3:ExistingObjectTag/Team":["blue","red"]}"#,
            true,
            true,
        ),
        (
            r#""StringEquals":{"s3:ExistingObjectTag/team":"red"}"#,
            false,
            true,
        ),
        (r#""StringNotEquals":{"aws:Referer":"x"}"#, true, true),
        (r#""StringLikeIfExists":{"aws:Referer":"x*"}"#, true, true),
        (r#""Null":{"s3:x-amz-acl":"true"}"#, true, true),
        (
            r#""ForAllValues:StringEquals":{"aws:username":"ann"}"#,
            true,
            true,
        ),
        (
            r#""ForAnyValue:StringNotEquals":{"s3:RequestObjectTagKeys":"a"}"#,
            false,
            true,
        ),
        (
            r#""DateLessThan":{"aws:CurrentTime":"2001-01-01T00:00:00Z"}"#,
            false,
            true,
        ),
    ] {
        let policy = allow_if(condition).unwrap();
        assert_eq!(
            (effect(&policy, None, "b/k").is_some(), policy.is_public()),
            (holds, is_public),
            "{condition}"
        );
    }
}

#[test]
fn what_cannot_be_enforced_is_refused() {
    for (condition, named) in [
        (r#""StringEquals":{"aws:SourceVpc":"x"}"#, "aws:SourceVpc"),
        (r#""StringEqual":{"aws:Referer":"x"}"#, "StringEqual"),
        (r#""IpAddress":{"aws:SourceIp":"10.0.0"}"#, "10.0.0"),
        (r#""Bool":{"aws:SecureTransport":true},"Bool":{}"#, "twice"),
        (r#""StringLike":{"s3:prefix":"${jwt:sub}"}"#, "jwt:sub"),
    ] {
        assert!(
            allow_if(condition).unwrap_err().message.contains(named),
            "{condition}"
        );
    }
    assert!(
        policy(r#"{"Effect":"Deny","Principal":"*","Action":"*","Resource":"arn:aws:s3:::other/*"}"#)
            .is_err()
    );
    assert!(
        allow_if(&format!(
            r#""Bool":{{"aws:SecureTransport":{}}}"#,
            "[".repeat(10_000)
        ))
        .is_err()
    );
}

fn deny(action: &str, path: &str, condition: &str) -> Policy {
    let statement = format!(
        r#"{{"Effect":"Deny","Principal":"*","Action":"s3:{action}","Resource":"arn:aws:s3:::b{path}","Condition":{{{condition}}}}}"#
    );
    policy(&statement).unwrap()
}

#[test]
fn dead_denies_load_and_fail_the_review() {
    #[rustfmt::skip]
    let dead = [
        ("GetObject", "", "", "none of its resources"),
        ("GetObject", "/", "", "none of its resources"),
        ("ListBucket", "/*", "", "none of its resources"),
        ("CreateBucket", "", "", "no action"),
        ("*", "*", r#""IpAddress":{"aws:UserAgent":"10.0.0.0/8"}"#, "aws:UserAgent"),
        ("DeleteObject*", "/*", r#""StringEquals":{"s3:ExistingObjectTag/keep":"1"}"#, "s3:DeleteObject"),
        ("GetObject", "/*", r#""StringLike":{"s3:prefix":"k*"}"#, "s3:prefix"),
        ("GetObject", "/*", r#""StringEquals":{"s3:VersionId":"null"}"#, "s3:VersionId"),
        ("GetObjectVersion", "/*", r#""StringEquals":{"s3:VersionId":"v1"}"#, "s3:VersionId"),
        ("*", "*", r#""StringEquals":{"aws:SourceIp":"10.0.0.0/8"}"#, "aws:SourceIp"),
        ("*", "*", r#""Null":{"aws:SecureTransport":true}"#, "aws:SecureTransport"),
        ("*", "*", r#""NumericLessThan":{"aws:CurrentTime":5}"#, "aws:CurrentTime"),
        ("PutObject", "/*", r#""StringEquals":{"s3:object-lock-mode":"governance"}"#, "object-lock-mode"),
        ("PutObject", "/*", r#""StringLike":{"s3:x-amz-copy-source":"arn:aws:s3:::a/*"}"#, "copy-source"),
    ];
    for (action, path, condition, named) in dead {
        let message = deny(action, path, condition)
            .review(|_| true)
            .unwrap_err()
            .message;
        assert!(
            message.contains("statement 1") && message.contains(named),
            "{message}"
        );
    }
    assert!(policy(r#"{"Effect":"Deny","Principal":"*","Action":"s3:DeletObject","Resource":"*"}"#).is_err());
}

#[test]
fn published_denies_pass_the_review() {
    #[rustfmt::skip]
    let published = [
        ("*", r#""Bool":{"aws:SecureTransport":"false"}"#, false),
        ("PutObject", r#""Null":{"s3:x-amz-server-side-encryption":true}"#, false),
        ("PutBucketWebsite", "", false),
        ("*", r#""NumericLessThan":{"s3:TlsVersion":1.2}"#, true),
        ("*", r#""NumericGreaterThan":{"s3:signatureAge":600000}"#, true),
        ("*", r#""StringNotEquals":{"s3:authType":"REST-HEADER"}"#, true),
        ("PutObjectRetention", r#""NumericGreaterThan":{"s3:object-lock-remaining-retention-days":10}"#, true),
    ];
    for (action, condition, needs_level_6) in published {
        let policy = deny(action, "*", condition);
        assert_eq!(policy.review(|_| false), Ok(()));
        assert_eq!(policy.needs_level_6(), needs_level_6);
    }
}

#[test]
fn required_values_cannot_be_faked() {
    use crate::port::{ETagMatch, Intent, WriteConditions};
    let mut request = RequestContext::default();
    request.attributes.grants = canned_acl("public-read").unwrap();
    request.set_intent(Intent::Put(&WriteConditions {
        if_match: Some(ETagMatch::Any),
        if_none_match: None,
    }));
    let facts = Facts {
        user: None,
        request: &request,
        prefix: None,
        existing_tags: &[],
    };
    for condition in [
        r#""Null":{"s3:if-match":true}"#,
        r#""ForAnyValue:StringNotEquals":{"s3:x-amz-acl":"private"}"#,
    ] {
        let effect = deny("PutObject", "/*", condition).evaluate(Permission::PutObject, "b/k", &facts);
        assert_eq!(effect, Some(Effect::Deny), "{condition}");
    }
}

#[test]
fn costly_patterns_load_and_fail_the_review() {
    for (path, is_accepted) in [
        ("/*a".repeat(11), true),
        ("/*a".repeat(12), false),
        ("/*/????-??-??/*".to_owned(), true),
        (format!("/*{}*", "a?".repeat(100)), false),
        (format!("/{}", "?".repeat(1000)), false),
    ] {
        assert_eq!(
            deny("GetObject", &path, "").review(|_| true).is_ok(),
            is_accepted,
            "{path}"
        );
    }
}

#[test]
fn long_segments_match_across_words() {
    let pattern = pattern::Pattern::new(&format!("*{}b*", "a?".repeat(70)));
    assert!(pattern.matches(&format!("a{}bc", "aé".repeat(70)), None));
    assert!(!pattern.matches(&format!("xx{}bc", "aé".repeat(69)), None));
}

#[test]
fn user_name_is_never_a_wildcard() {
    for text in [
        "${aws:username}",
        "*${aws:userid}",
        "*${aws:username}*",
        "*?${aws:username}*",
    ] {
        let pattern = pattern::Pattern::new(&text.replace('$', "/$"));
        let start = if text.starts_with('*') { "x" } else { "" };
        assert!(pattern.matches(&format!("{start}/a?"), Some("a?")), "{text}");
        assert!(!pattern.matches(&format!("{start}/ab"), Some("a?")), "{text}");
        assert!(!pattern.matches(&format!("{start}/"), None), "{text}");
    }
}

#[test]
fn preflight_headers_are_bounded() {
    let rule =
        "<AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod><AllowedHeader>A*</AllowedHeader>";
    let cors = Cors::parse(&format!(
        "<CORSConfiguration><CORSRule>{rule}</CORSRule></CORSConfiguration>"
    ))
    .unwrap();
    assert!(cors.allow("o", "PUT", &"a,".repeat(100)).is_some());
    assert!(cors.allow("o", "PUT", &"a,".repeat(101)).is_none());
}

#[test]
fn xml_is_bounded_and_strict() {
    let deep = format!("<Tagging>{}", "<a>".repeat(10_000));
    for text in [
        &deep,
        "<!DOCTYPE a><Tagging><TagSet/></Tagging>",
        "<Other><TagSet/></Other>",
        "<Tagging><TagSet/><More/></Tagging>",
        "",
    ] {
        assert_eq!(parse_tags(text, 10).unwrap_err().code, ErrorCode::MalformedXml);
    }
}

#[test]
fn namespace_declaration_in_text_is_kept() {
    let tags = vec![MetadataPair {
        name: format!(" xmlns=\"{}\"", crate::documents::NAMESPACE),
        value: format!("é xmlns='{}'", crate::documents::NAMESPACE),
    }];
    for start in ["", "\u{feff}<?xml version='1.0'?>\n"] {
        let text = format!("{start}{}", tags_document(&tags));
        assert_eq!(parse_tags(&text, 10).unwrap(), tags);
    }
}

#[test]
fn lifecycle_rules_survive_rewriting_and_round_to_midnight() {
    let rules = |filter| {
        format!(
            "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter>{filter}</Filter><Expiration><Days>2</Days></Expiration></Rule></LifecycleConfiguration>"
        )
    };
    let filter = "<And><Tag><Key>a</Key><Value>1</Value></Tag><Prefix> log </Prefix><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan></And>";
    let lifecycle = Lifecycle::parse(&Lifecycle::parse(&rules(filter)).unwrap().document()).unwrap();
    let tags = parse_tag_header("b&a=1").unwrap();
    assert_eq!(
        lifecycle.expiry(" log 1", 6, &tags, 1),
        Some((3 * DAY_MILLIS, "unnamed-1"))
    );
    for (key, size, tags) in [("log", 6, &tags[..]), (" log 1", 5, &tags), (" log 1", 6, &[])] {
        assert_eq!(lifecycle.expiry(key, size, tags, 1), None);
    }
    // Ignoring a misspelled filter would expire the whole bucket.
    assert!(Lifecycle::parse(&rules("<prefix>log</prefix>")).is_err());
    let sizes = "<And><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan><ObjectSizeLessThan>5</ObjectSizeLessThan></And>";
    assert_eq!(
        Lifecycle::parse(&rules(sizes)).unwrap_err().code,
        ErrorCode::InvalidArgument
    );
}

proptest! {
    #[test]
    fn wildcards_agree_with_their_definition(pattern in "[abé*?]{0,7}", text in "[abé]{0,6}") {
        fn reference(pattern: &[char], text: &[char]) -> bool {
            match (pattern, text) {
                ([], _) => text.is_empty(),
                (['*', rest @ ..], _) => (0..=text.len()).any(|skipped| reference(rest, &text[skipped..])),
                ([wanted, rest @ ..], [found, text @ ..]) => (wanted == found || *wanted == '?') && reference(rest, text),
                _ => false,
            }
        }
        prop_assert_eq!(pattern::Pattern::new(&pattern).matches(&text, None), reference(&Vec::from_iter(pattern.chars()), &Vec::from_iter(text.chars())));
    }

    #[test]
    fn tags_keep_their_text(name in "[ -~é]{1,20}", value in "[ -~é]{0,20}") {
        let tags = vec![MetadataPair { name, value }];
        let stored = vec![BucketDocument { kind: BucketDocumentKind::Tagging, text: tags_document(&tags) }];
        prop_assert_eq!(BucketDocuments::parse("b", stored).unwrap().tags, tags);
    }
}

#[test]
fn only_plain_restores_are_accepted() {
    let check = |inner: &str| {
        super::check_restore_request(&format!(
            "<RestoreRequest xmlns=\"{}\">{inner}</RestoreRequest>",
            super::NAMESPACE
        ))
    };
    check("").unwrap();
    check("<Days>1</Days><GlacierJobParameters><Tier>Bulk</Tier></GlacierJobParameters>").unwrap();
    assert!(check("<Type>SELECT</Type>").unwrap_err().message.contains("Type"));
    assert!(super::check_restore_request("junk").is_err());
}
