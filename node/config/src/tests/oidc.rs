//! Issuers, roles and claim conditions.

use raft_types::Feature;
use serde_json::json;

use super::{minimal, problems_beside_minimal};

const OIDC: &str = "
oidc:
  issuers:
    - {name: corp, url: 'https://id.test', client_id: console, client_secret: canary-secret}
    - {name: jobs, url: 'http://[::1]:4646', audiences: [holdfast]}
  roles:
    - name: staff
      issuer: corp
      conditions: [{claim: groups, values: [staff, 'team-*']}, {claim: /a.b/verified, values: ['true']}]
      actions: [read]
";

#[test]
fn every_condition_must_match() {
    let oidc = minimal(OIDC).config.cluster.oidc;
    for (groups, verified, matches) in [
        (json!("staff"), json!(true), 1),
        (json!(["other", "team-a"]), json!("true"), 1),
        (json!("staff"), json!(false), 0),
        (json!("staff"), json!(null), 0),
        (json!(["Staff", "staffer", "my-team-a"]), json!(true), 0),
        (json!({"staff": "staff"}), json!(true), 0),
        (json!([]), json!(true), 0),
    ] {
        let claims = json!({"groups": groups, "a.b": {"verified": verified}});
        assert_eq!(oidc.matching_roles("corp", &claims).len(), matches, "{claims}");
        assert!(oidc.matching_roles("jobs", &claims).is_empty());
    }
    assert!(oidc.matching_roles("corp", &json!({})).is_empty());
}

#[test]
fn unsafe_settings_are_refused() {
    for (from, to, expected) in [
        ("https://id.test", "http://id.test", "https://"),
        ("https://id.test", "http://localhost.id.test", "https://"),
        ("https://id.test", "https://ann:word@id.test", "without a user"),
        ("id.test", "id.test/.well-known/openid-configuration", "`iss`"),
        ("http://[::1]:4646", "https://id.test", "duplicates"),
        ("name: jobs", "name: corp", "duplicates"),
        (", audiences: [holdfast]", "", "`aud`"),
        ("name: staff", "name: a/b", "1 to 64"),
        ("name: staff", "name: ''", "empty"),
        ("issuer: corp", "issuer: other", "not the name of an issuer"),
        ("conditions: [", "conditions: [] # ", "must not be empty"),
        ("conditions: [", "# ", "is required"),
        ("['true']", "[]", "must not be empty"),
        ("team-*", "*-team", "only at the end"),
        ("[read]", "[]", "must not be empty"),
        ("[read]", "[read]\n      admin_role: viewer", "cannot be combined"),
    ] {
        let problems = problems_beside_minimal(&OIDC.replace(from, to));
        assert!(problems.concat().contains(expected), "{to}: {problems:?}");
    }
}

#[test]
fn client_secret_is_redacted_and_kept() {
    let settings = minimal(OIDC).config.cluster;
    let shown = settings.shown().unwrap();
    assert!(!format!("{shown}{settings:?}").contains("canary"));
    let revised = settings.revised(&shown, false).unwrap();
    assert_eq!(revised.oidc.issuers, settings.oidc.issuers);
    assert_eq!(revised.oidc.roles, settings.oidc.roles);
}

#[test]
fn even_an_empty_list_needs_level_6() {
    let features = |yaml: &str| minimal(yaml).config.cluster.required_features();
    assert!(features("").is_empty());
    assert_eq!(features("oidc: {roles: []}"), [Feature::SingleSignOn]);
}

#[test]
fn guide_example_loads() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/sts.md");
    let guide = std::fs::read_to_string(path).unwrap();
    let (_, rest) = guide.split_once("```yaml\n").unwrap();
    let (yaml, _) = rest.split_once("```").unwrap();
    let loaded = minimal(&yaml.replace("${OIDC_CLIENT_SECRET}", "secret"));
    assert_eq!(loaded.config.cluster.oidc.enabled_roles().count(), 2);
}

#[test]
fn redacted_secret_does_not_follow_the_url() {
    let settings = minimal(OIDC).config.cluster;
    let moved = settings.shown().unwrap().replace("id.test", "other.test");
    let error = settings.revised(&moved, false).unwrap_err();
    assert!(error.to_string().contains("client_secret"), "{error}");
}
