//! The `SignOn` service, and the stamps that end a role's sessions.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_admin::proto::sign_on_server::SignOn;
use api_admin::proto::{GetSignOnRequest, SignOnChange, SignOnName};
use node_cluster::settings::agreement::Agreement;
use node_config::ClusterSettings;
use node_storage::testing::{Options, World};
use serde_json::{Value as Json, json};
use tonic::{Code, Request};

use super::users::request;
use super::{admin_service, file};
use crate::Administrator;

const BACKENDS: &str = "backends: [{name: memory-1, type: memory}]";
const OIDC: &str = "
oidc:
  issuers: [{name: corp, url: 'https://id.test', client_id: console}]
  roles: [{name: staff, issuer: corp, conditions: [{claim: groups, values: [staff]}], actions: [read]}]
";

struct Fixture {
    world: World,
    admin: Administrator,
    agreement: Arc<Agreement>,
}

impl Fixture {
    async fn new() -> Self {
        let world = Box::pin(World::empty(Options::default())).await;
        let service = admin_service(&world);
        let agreement = Arc::clone(&service.agreement);
        let admin = Administrator::default();
        admin.open(service);
        let fixture = Self {
            world,
            admin,
            agreement,
        };
        fixture.reload(OIDC).await;
        fixture
    }

    async fn reload(&self, oidc: &str) {
        let settings = file(&format!("{BACKENDS}{oidc}"));
        Box::pin(self.agreement.reach(&settings)).await.unwrap();
    }

    fn settings(&self) -> ClusterSettings {
        self.agreement.present().unwrap().1
    }

    fn stamp(&self) -> Option<u64> {
        self.settings().oidc.roles[0].stamp
    }

    async fn set_role(&self, keys: Json) {
        self.admin.update_role(change("staff", &keys)).await.unwrap();
    }

    async fn set_issuer(&self, keys: Json) {
        self.admin.update_issuer(change("corp", &keys)).await.unwrap();
    }
}

fn change(name: &str, keys: &Json) -> Request<SignOnChange> {
    let message = SignOnChange {
        name: name.to_owned(),
        keys: keys.to_string(),
    };
    request(message)
}

fn named(name: &str) -> Request<SignOnName> {
    let message = SignOnName {
        name: name.to_owned(),
    };
    request(message)
}

#[tokio::test]
async fn ended_sessions_never_revive() {
    let node = Fixture::new().await;
    let mut seen = BTreeSet::from([node.stamp().unwrap()]);
    let mut is_new = || seen.insert(node.stamp().unwrap());

    node.admin.revoke_role_sessions(named("staff")).await.unwrap();
    assert!(is_new());
    node.reload("").await;
    node.reload(OIDC).await;
    assert!(is_new());

    node.set_role(json!({"disabled": true})).await;
    assert_eq!(node.stamp(), None);
    node.set_role(json!({"disabled": false})).await;
    assert!(is_new());

    node.set_issuer(json!({"disabled": true})).await;
    assert_eq!(node.stamp(), None);
    node.set_issuer(json!({"disabled": false})).await;
    assert!(is_new());

    node.set_issuer(json!({"url": "https://other.test"})).await;
    assert!(is_new());
    node.set_role(json!({"conditions": [{"claim": "sub", "values": ["ann"]}]}))
        .await;
    assert!(is_new());
    node.world.finish().await;
}

#[tokio::test]
async fn other_changes_keep_sessions() {
    let node = Fixture::new().await;
    let stamp = node.stamp().unwrap();
    node.set_role(json!({"allowed_buckets": ["photos"], "actions": null}))
        .await;
    node.set_role(json!({"request_rate": 5, "quota_bytes": 700}))
        .await;
    node.set_issuer(json!({"client_secret": "a$$b${C}"})).await;
    assert_eq!(node.stamp(), Some(stamp));
    let secret = node.settings().oidc.issuers.remove(0).client_secret;
    assert_eq!(secret.unwrap().expose(), "a$$b${C}");

    let listed = node.admin.get_sign_on(request(GetSignOnRequest::default())).await;
    let role = listed.unwrap().into_inner().roles.remove(0);
    assert_eq!(role.buckets, ["photos"]);
    assert!(role.actions.is_empty());
    assert_eq!((role.request_rate, role.quota_bytes), (5, 700));
    node.world.finish().await;
}

#[tokio::test]
async fn items_are_removed_and_added() {
    let node = Fixture::new().await;
    let in_use = node.admin.remove_issuer(named("corp")).await.unwrap_err();
    assert!(in_use.message().contains("role staff uses"), "{in_use}");
    node.admin.remove_role(named("staff")).await.unwrap();
    node.admin.remove_issuer(named("corp")).await.unwrap();
    assert_eq!(node.settings().document(), file(BACKENDS).document());
    let missing = node.admin.revoke_role_sessions(named("staff")).await;
    assert_eq!(missing.unwrap_err().code(), Code::NotFound);

    let issuer = json!({"url": "https://id.test", "audiences": ["holdfast"]});
    node.admin.add_issuer(change("jobs", &issuer)).await.unwrap();
    let twice = node.admin.add_issuer(change("jobs", &issuer)).await.unwrap_err();
    assert!(twice.message().contains("exists"), "{twice}");
    let role = json!({"issuer": "jobs", "conditions": [{"claim": "sub", "values": ["1"]}]});
    node.admin.add_role(change("backup", &role)).await.unwrap();
    assert!(node.stamp().is_some());
    node.world.finish().await;
}

#[tokio::test]
async fn invalid_changes_are_refused() {
    let node = Fixture::new().await;
    for keys in [
        json!([]),
        json!({}),
        json!({"name": "other"}),
        json!({"conditions": null}),
        json!({"actions": []}),
        json!({"admin_rol": null}),
        json!({"max_session": "13h"}),
    ] {
        let refused = node.admin.update_role(change("staff", &keys)).await;
        assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument, "{keys}");
    }
    node.world.finish().await;
}

#[tokio::test]
async fn new_url_needs_the_secret_again() {
    let node = Fixture::new().await;
    node.set_issuer(json!({"client_secret": "first"})).await;
    node.set_issuer(json!({"url": "https://id.test"})).await;
    let moved = change("corp", &json!({"url": "https://other.test"}));
    let refused = node.admin.update_issuer(moved).await.unwrap_err();
    assert!(refused.message().contains("secret again"), "{refused}");
    node.set_issuer(json!({"url": "https://other.test", "client_secret": "second"}))
        .await;
    node.set_issuer(json!({"url": "https://id.test", "client_secret": null}))
        .await;
    assert!(node.settings().oidc.issuers[0].client_secret.is_none());
    node.world.finish().await;
}
