//! The inventory of keys, and revoked admin names.

use api_admin::proto::RevokedAdmin;
use api_admin::proto::inventory_server::Inventory;
use api_admin::{AdminCaller, AdminRole, CredentialKind};
use axum::Router;
use axum::body::Body;
use futures_util::stream;
use http_body_util::BodyExt;
use raft_types::named_key::KeyName;
use tower::ServiceExt;

use super::cluster;
use crate::Administrator;
use crate::base::roles::{AdminCall, authorize, guarded};

async fn revoke_ann(admin: &Administrator) {
    let mut request = tonic::Request::new(RevokedAdmin::default());
    request.get_mut().name = "ann".into();
    request.extensions_mut().insert(AdminCaller::local(None));
    admin.revoke_admin(request).await.unwrap();
}

#[tokio::test]
async fn a_revocation_ends_an_open_stream() {
    let (_world, admin) = cluster().await;
    let endless = async || Body::from_stream(stream::repeat(Ok::<_, std::convert::Infallible>("chunk")));
    let router: Router = Router::new().fallback(endless);
    let caller = AdminCaller::new("ann", AdminRole::Admin, CredentialKind::Certificate, None);
    let request = http::Request::post("/holdfast.admin.v1.Admin/Backup")
        .extension(caller)
        .body(Body::empty())
        .unwrap();
    let response = guarded(admin.clone(), router.into())
        .oneshot(request)
        .await
        .unwrap();
    let mut body = response.into_body();
    assert!(body.frame().await.is_some());
    revoke_ann(&admin).await;
    assert!(body.frame().await.is_none());
}

#[tokio::test]
async fn a_revoked_name_is_refused_in_every_role() {
    let (_world, admin) = cluster().await;
    revoke_ann(&admin).await;
    for (name, role, kind, is_admitted) in [
        ("ann", AdminRole::Admin, CredentialKind::Certificate, false),
        ("ann", AdminRole::Viewer, CredentialKind::Certificate, false),
        ("anna", AdminRole::Admin, CredentialKind::Certificate, true),
        ("ann", AdminRole::Admin, CredentialKind::AccessKey, true),
    ] {
        let caller = AdminCaller::new(name, role, kind, None);
        let decision = authorize(&admin, &caller, AdminCall::GetStatus).await;
        assert_eq!(decision.is_ok(), is_admitted, "{caller:?}");
    }
    let entries = admin.service().unwrap().inventory().await.unwrap();
    assert!(
        entries
            .iter()
            .any(|entry| entry.name == "ann" && entry.state == "revoked")
    );
}

#[tokio::test]
async fn the_inventory_and_the_kit_name_what_needs_a_transit_key() {
    let (world, admin) = cluster().await;
    world.add_vault();
    let name = KeyName::new("acme").unwrap();
    world.keys.create_named(&name, Some("tenant")).await.unwrap();
    let service = admin.service().unwrap();
    let entries = service.inventory().await.unwrap();
    let of_kind = |kind: &str| entries.iter().find(|entry| entry.kind == kind).unwrap();
    assert_eq!(of_kind("transit").needed_by, ["named key acme"]);
    assert_eq!(of_kind("transit").problem, None);
    assert!(!of_kind("master").needed_by.is_empty());
    assert!(
        service
            .kit_notes()
            .await
            .unwrap()
            .concat()
            .contains("Transit key tenant")
    );
}

#[tokio::test]
async fn a_starting_node_refuses_revoked_names() {
    let (world, started) = cluster().await;
    revoke_ann(&started).await;
    let node = Administrator::default();
    let known = &node.startup_revocations;
    let refusal = async |name: &str| {
        let caller = AdminCaller::new(name, AdminRole::Admin, CredentialKind::Certificate, None);
        let decision = authorize(&node, &caller, AdminCall::ListLogLines).await;
        decision.err().map(|status| status.code())
    };
    known.lock().marks.insert("admin/eve".to_owned());
    assert_eq!(refusal("eve").await, Some(tonic::Code::PermissionDenied));
    assert_eq!(refusal("bob").await, None);

    known.lock().awaits_replay = true;
    assert_eq!(refusal("ann").await, Some(tonic::Code::Unavailable));
    known.lock().state = Some(world.handle());
    assert_eq!(refusal("bob").await, Some(tonic::Code::Unavailable));
    let local = AdminCaller::local(None);
    authorize(&node, &local, AdminCall::SetLogLevel).await.unwrap();

    known.lock().awaits_replay = false;
    assert_eq!(refusal("ann").await, Some(tonic::Code::PermissionDenied));
    assert_eq!(refusal("bob").await, None);
}

#[tokio::test]
async fn without_a_quorum_certificates_can_only_diagnose() {
    let (world, cut_off) = cluster().await;
    let ann = AdminCaller::new("ann", AdminRole::Admin, CredentialKind::Certificate, None);
    authorize(&cut_off, &ann, AdminCall::ControlJob).await.unwrap();
    world.shutdown().await;
    for node in [cut_off, Administrator::default()] {
        for (call, expected) in [
            (AdminCall::GetStatus, None),
            (AdminCall::ListLogLines, None),
            (AdminCall::SetLogLevel, None),
            (AdminCall::WatchRequests, None),
            (AdminCall::GetSupportReport, None),
            (AdminCall::ControlJob, Some(tonic::Code::Unavailable)),
            (AdminCall::GetRecoveryKit, Some(tonic::Code::Unavailable)),
        ] {
            let refusal = authorize(&node, &ann, call).await.err();
            assert_eq!(refusal.map(|status| status.code()), expected, "{call:?}");
            authorize(&node, &AdminCaller::local(None), call).await.unwrap();
        }
    }
}
