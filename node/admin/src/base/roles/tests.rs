//! The table of calls, and the decisions that follow from it.

use api_admin::proto::JobAction;
use api_admin::{AdminCaller, AdminRole, CredentialKind};
use axum::Router;
use axum::body::Body;
use http::header::CONTENT_TYPE;
use raft_types::MillisUtc;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::{AdminCall, Http, Permission, Refusal, guarded, of_key, of_sign_on};
use crate::Administrator;
use crate::dispatch::http_api::all_methods;
use crate::dispatch::servers::services;

/// Sends an empty message.
async fn send(routes: &Routes, caller: impl Clone + Send + Sync + 'static, path: &str) -> Code {
    let request = http::Request::post(path)
        .header(CONTENT_TYPE, "application/grpc")
        .extension(caller)
        .body(Body::from(vec![0_u8; 5]))
        .unwrap();
    let response = routes.clone().oneshot(request).await.unwrap();
    Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code())
}

/// Answers every call that passes the guard.
fn catch_all() -> Routes {
    let router: Router = Router::new().fallback(async || "answered");
    guarded(Administrator::default(), router.into())
}

/// The decision on each call while history is protected.
fn decisions(caller: &AdminCaller) -> Vec<Option<Refusal>> {
    AdminCall::ALL
        .iter()
        .map(|call| call.permission().decide(caller, || true))
        .collect()
}

#[test]
fn every_call_has_exactly_one_row() {
    let methods = all_methods().unwrap();
    for method in &methods {
        let name = method.name();
        let call = AdminCall::named(name).unwrap_or_else(|| panic!("add {name} to roles/table.rs"));
        if method.is_server_streaming() || method.is_client_streaming() {
            assert_eq!(call.http(), Http::Withheld, "{name} streams");
            assert_eq!(
                call,
                AdminCall::Backup,
                "`guarded` must end {name} on a revocation"
            );
        }
    }
    for call in AdminCall::ALL {
        if *call == AdminCall::ServerReflectionInfo {
            // tonic-reflection defines it.
            continue;
        }
        let name = call.permission().name;
        let count = methods.iter().filter(|method| method.name() == name).count();
        assert_eq!(count, 1, "exactly one service must have the call {name}");
    }
}

/// The node has not started, so the handlers return at once.
#[tokio::test]
async fn every_call_has_a_handler() {
    let routes = services(&Administrator::default());
    for method in all_methods().unwrap() {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let code = send(&routes, AdminCaller::local(None), &path).await;
        let unhandled = [Code::Unimplemented, Code::Unauthenticated, Code::PermissionDenied];
        assert!(!unhandled.contains(&code), "{path} reached no handler: {code:?}");
    }
}

#[tokio::test]
async fn unlisted_call_is_refused() {
    for (path, code) in [
        ("/Any/GetStatus", Code::Ok),
        ("/Any/Unlisted", Code::Unimplemented),
    ] {
        assert_eq!(send(&catch_all(), AdminCaller::local(None), path).await, code);
    }
}

#[tokio::test]
async fn caller_without_a_role_is_refused() {
    let caller = AdminCaller::without_role("ann (admin)".to_owned());
    assert!(decisions(&caller).iter().all(Option::is_some));
    let code = send(&catch_all(), caller.to_string(), "/Any/GetStatus").await;
    assert_eq!(code, Code::Unauthenticated, "a name is no caller");
}

#[test]
fn access_keys_cannot_destroy_history() {
    let keys = [
        of_key("ann", AdminRole::Admin, None),
        of_key("ann", AdminRole::Admin, Some(MillisUtc(1))),
        of_sign_on("ann", AdminRole::Admin, Some(MillisUtc(1))),
    ];
    for (permission, refusal) in [
        (AdminCall::ConfirmTime.permission(), Some(Refusal::Key)),
        (AdminCall::DeleteSnapshot.permission(), Some(Refusal::Key)),
        (AdminCall::DestroyNamedKey.permission(), Some(Refusal::Key)),
        (AdminCall::PurgeKey.permission(), Some(Refusal::Key)),
        (AdminCall::SetHistoryWindow.permission(), Some(Refusal::Key)),
        (AdminCall::SetSnapshotSchedule.permission(), Some(Refusal::Key)),
        (Permission::SHORTEN_WINDOW, Some(Refusal::Key)),
        (AdminCall::RestoreObjects.permission(), None),
    ] {
        for key in &keys {
            assert_eq!(permission.decide(key, || false), refusal, "{permission:?}");
        }
    }
}

#[test]
fn access_keys_can_only_view_a_site_pair() {
    for call in AdminCall::ALL {
        let permission = call.permission();
        if permission.name.ends_with("Site") {
            let refusal = (*call != AdminCall::GetSite).then_some(Refusal::Key);
            for key in [
                of_key("ann", AdminRole::Admin, None),
                of_sign_on("ann", AdminRole::Admin, Some(MillisUtc(1))),
            ] {
                assert_eq!(permission.decide(&key, || false), refusal, "{permission:?}");
            }
        }
    }
}

#[test]
fn only_admins_choose_where_alerts_go() {
    for (call, least) in [
        (AdminCall::GetAlerts, 0),
        (AdminCall::TestAlerts, 1),
        (AdminCall::SetAlerts, 2),
        (AdminCall::RemoveAlerts, 2),
    ] {
        for (rank, role) in [AdminRole::Viewer, AdminRole::Operator, AdminRole::Admin]
            .into_iter()
            .enumerate()
        {
            let refusal = call.permission().decide(&of_key("ann", role, None), || false);
            assert_eq!(refusal.is_none(), rank >= least, "{call:?} as {role:?}");
        }
    }
}

#[test]
fn markers_in_a_name_change_nothing() {
    let viewer = decisions(&of_key("ann", AdminRole::Viewer, None));
    for name in [
        "ann (admin)",
        "ann (viewer)",
        "ann with a key",
        "ann with a key until 2030-01-01T00:00:00Z",
    ] {
        let certified = AdminCaller::new(name, AdminRole::Admin, CredentialKind::Certificate, None);
        assert!(decisions(&certified).iter().all(Option::is_none), "{name}");
        let key = of_key(name, AdminRole::Viewer, None);
        assert_eq!(decisions(&key), viewer, "{name}");
        assert_eq!(key.expires(), None, "{name}");
    }
}

#[test]
fn audit_names_show_credential_and_role() {
    let key = of_key("ann", AdminRole::Viewer, None);
    assert_eq!(key.to_string(), "ann with a key (viewer)");
    let session = of_sign_on("ann", AdminRole::Admin, Some(MillisUtc(1000)));
    assert_eq!(
        session.to_string(),
        "ann with a key until 1970-01-01T00:00:01Z (admin)"
    );
}

#[test]
fn operator_can_only_pause_decryption() {
    let operator = of_key("ann", AdminRole::Operator, None);
    for action in [JobAction::Run, JobAction::Resume, JobAction::Pause] {
        let refusal = Permission::for_job("decrypt-existing", action).decide(&operator, || false);
        assert_eq!(refusal.is_none(), action == JobAction::Pause);
    }
}
