//! The merged rights, as the policy engine evaluates them.

use api_s3::documents::{Effect, Facts, Permission};
use api_s3::port::RequestContext;
use proptest::collection::{btree_map, vec};
use proptest::sample::select;
use proptest::strategy::Strategy;
use proptest::{prop_assert, prop_assert_eq, proptest};
use raft_types::teams::PlaceGrant;

use super::*;
use crate::grants::teams::grant_statements;

const ACTIONS: &[&str] = &[
    "*",
    "s3:*",
    "s3:Get*",
    "s3:*Object",
    "s3:getobject",
    "s3:PutObject",
    "s3:ListBucket",
    "s3:PutBucketPolicy",
    "s3:PutBucketPolicy*",
    "holdfast:ReadHistory",
];
const PATHS: &[&str] = &[
    "*",
    "app",
    "app*",
    "app/*",
    "app/a*",
    "app/?",
    "app/*/k",
    "app/$*",
    "app/${aws:username}/*",
    "data/*",
];
const PLACES: &[&str] = &["*", "app*", "app", "app/a", "app/ann/", "apps", "data"];

/// Spaces separate the actions, and the paths.
fn allow(actions: &str, paths: &str) -> Value {
    let actions = Vec::from_iter(actions.split(' '));
    let resources = Vec::from_iter(paths.split(' ').map(|path| format!("arn:aws:s3:::{path}")));
    json!({"Effect": "Allow", "Action": actions, "Resource": resources})
}

fn group(statements: &[Value], grants: &[(&str, bool)]) -> EntityRecord {
    let grants = grants.iter().map(|&(place, write)| PlaceGrant {
        place: place.to_owned(),
        write,
    });
    EntityRecord {
        documents: vec![NamedText {
            name: "inline".to_owned(),
            text: json!({"Statement": statements}).to_string(),
            created: MillisUtc(0),
        }],
        grants: grants.collect(),
        ..EntityRecord::default()
    }
}

fn merged(ours: &EntityRecord, theirs: &EntityRecord) -> EntityRecord {
    let key = EntityKind::Group.key("team");
    let state = |entity: &EntityRecord| Entities::from([(key.clone(), entity.clone())]);
    merge(&key, &state(ours), &state(theirs))
}

/// The sample requests that an entity allows.
fn allowed(entity: &EntityRecord) -> BTreeSet<[&'static str; 3]> {
    let mut all = statements(entity);
    all.extend(entity.grants.iter().flat_map(grant_statements));
    let policy = SessionPolicy::parse_identity(&json!({"Statement": all}).to_string()).unwrap();
    let request = RequestContext::default();
    let mut allowed = BTreeSet::new();
    for user in ["ann", "bob"] {
        let facts = Facts {
            user: Some(user),
            request: &request,
            prefix: Some(user),
            existing_tags: &[],
        };
        for permission in Permission::with_extensions() {
            for resource in [
                "app",
                "apps",
                "app/a",
                "app/k",
                "app/$",
                "app/ann/k",
                "apps/k",
                "data/k",
            ] {
                if let Some((Effect::Allow, _)) = policy.deciding_statement(permission, resource, &facts) {
                    allowed.insert([user, permission.name(), resource]);
                }
            }
        }
    }
    allowed
}

fn any_statement() -> impl Strategy<Value = Value> {
    (vec(select(ACTIONS), 1..3), vec(select(PATHS), 1..3), 0..12_u8).prop_map(|(actions, paths, form)| {
        let mut one = allow(&actions.join(" "), &paths.join(" "));
        match form {
            0 => one["Effect"] = json!("Deny"),
            1 => one = json!({"Effect": "Allow", "NotAction": one["Action"], "Resource": one["Resource"]}),
            2 => one = json!({"Effect": "Allow", "Action": one["Action"], "NotResource": one["Resource"]}),
            3..=5 => one["Condition"] = json!({"StringLike": {"s3:prefix": "a*"}}),
            _ => {}
        }
        one
    })
}

fn any_group() -> impl Strategy<Value = EntityRecord> {
    let grants = btree_map(select(PLACES), proptest::bool::ANY, 0..3);
    (vec(any_statement(), 1..4), grants).prop_map(|(all, grants)| group(&all, &Vec::from_iter(grants)))
}

proptest! {
    #[test]
    fn allows_nothing_that_either_state_refuses(ours in any_group(), theirs in any_group()) {
        let result = merged(&ours, &theirs);
        let kept = allowed(&result);
        prop_assert!(kept.is_subset(&allowed(&ours)), "{:?}", result);
        prop_assert!(kept.is_subset(&allowed(&theirs)), "{:?}", result);
    }

    #[test]
    fn equal_states_keep_their_policies_and_access(ours in any_group()) {
        prop_assert_eq!(&merged(&ours, &ours), &ours);
    }
}

#[test]
fn common_actions_and_resources_stay() {
    for (one, other, common) in [
        (
            ("s3:GetObject", "app/*"),
            ("s3:GetObject", "app/* data/*"),
            ("s3:GetObject", "app/*"),
        ),
        (("s3:*", "app/a*"), ("s3:Get*", "app/*"), ("s3:Get*", "app/a*")),
        (
            ("*", "app"),
            ("s3:ListBucket s3:PutBucketPolicy holdfast:ReadHistory", "app"),
            ("s3:ListBucket", "app"),
        ),
        (
            ("s3:*", "app/$* data/*"),
            ("s3:*", "app/${aws:username}/* data/k"),
            ("s3:*", "data/k"),
        ),
    ] {
        let [one, other, common] =
            [one, other, common].map(|(actions, paths)| group(&[allow(actions, paths)], &[]));
        assert_eq!(statements(&merged(&one, &other)), statements(&common));
        assert_eq!(statements(&merged(&other, &one)), statements(&common));
    }
}

#[test]
fn common_places_stay() {
    let ours = group(&[], &[("app", true), ("data/a/", true), ("logs", false)]);
    let theirs = group(&[], &[("app/a/", true), ("da*", false), ("logs2", false)]);
    let expected = group(&[], &[("data/a/", false), ("app/a/", true)]);
    assert_eq!(merged(&ours, &theirs).grants, expected.grants);
}

#[test]
fn an_oversized_result_keeps_only_equal_statements() {
    let equal = allow("s3:ListBucket", "app");
    let long = Vec::from_iter((0..15).map(|number| format!("app/{number:0900}")));
    let ours = group(
        &[
            equal.clone(),
            allow("s3:GetObject", "app/*"),
            allow("s3:PutObject", "app/*"),
        ],
        &[],
    );
    let theirs = group(&[equal.clone(), allow("s3:*", &long.join(" "))], &[]);
    assert_eq!(statements(&merged(&ours, &theirs)), [equal]);
}

#[test]
fn dropped_rights_are_listed() {
    let mut ours = group(
        &[allow("s3:GetObject", "app/* data/*")],
        &[("app", false), ("logs", true)],
    );
    ours.attached.push("audit".to_owned());
    let theirs = group(&[allow("s3:*", "app/*")], &[("*", false)]);
    assert_eq!(
        dropped_rights(&ours, &merged(&ours, &theirs)),
        [
            "policy audit",
            "the write grant on logs",
            "s3:GetObject on arn:aws:s3:::data/*"
        ]
    );
}

#[test]
fn bucket_policies_intersect_only_for_equal_principals() {
    let document = |user: &str, action: &str, path: &str| {
        let resource = format!("arn:aws:s3:::{path}");
        let statement = json!({"Effect": "Allow", "Principal": {"AWS": user}, "Action": [action], "Resource": [resource]});
        json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
    };
    let ours = document("ann", "s3:*", "app/ann/*");
    let too_long = format!("app/ann/{}", "a".repeat(20 << 10));
    for (user, action, path, kept_path) in [
        ("ann", "s3:GetObject", "app/*", Some("app/ann/*")),
        ("bob", "s3:GetObject", "app/*", None),
        ("ann", "s3:PutBucketPolicy", "app/*", None),
        ("ann", "s3:GetObject", too_long.as_str(), None),
    ] {
        let theirs = document(user, action, path);
        let expected = kept_path.map(|path| document(user, action, path));
        assert_eq!(merge_bucket_policies(Some(&ours), Some(&theirs)), expected);
    }
}
