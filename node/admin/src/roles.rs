//! The role that each admin call needs, for gRPC, the HTTP API and the console alike.

use api_admin::port::{Admin, AdminRole, Error};
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use node_common::audit;
use raft_types::MillisUtc;
use tonic::Status;
use tonic::service::Routes;

/// Calls that name objects or show logs need an operator, although they change nothing.
#[rustfmt::skip]
const ROLES: [(AdminRole, &[&str]); 3] = [
    (AdminRole::Viewer, &[
        "GetActivity", "GetBackendUsage", "GetConversion", "GetGarbage", "GetLogLevel", "GetRebalance", "GetRebuild",
        "GetSettings", "GetStatus", "GetUpgrade", "ListBackends", "ListBuckets", "ListClientUsage", "ListDrains",
        "ListIncidents", "ListJobs", "ListKeys", "ListQuarantines", "ListTransfers", "ListUsers", "GetHealth",
        "ListRuns", "GetSignOn", "ListPeople", "ListClasses",
    ]),
    (AdminRole::Operator, &[
        "ChangeBackend", "CheckVault", "ControlJob", "Cordon", "DismissIncident", "ListFindings", "ListLogLines",
        "ListLosses", "ListSkipped", "ListTokens", "PreviewLifecycle", "ProbeBackend", "RotateBucketKey", "SetLogLevel",
        "StatObject", "TransferLeadership", "VerifyObject", "FindLocks", "ExplainAccess",
        "ListShards", "PreviewClass", "PreviewTransitions",
        "ListHeldJobs", "ResumeHeldJobs", "PreviewRedundancy",
    ]),
    (AdminRole::Admin, &[
        "AcceptRebuild", "ApplySettings", "Backup", "CancelTransfer", "CommitImport", "ConfirmBackup",
        "CreateAccessKey", "CreateUser", "DeleteAccessKey", "DeleteUser", "EndQuarantine", "EstimateTransfer",
        "FinalizeUpgrade", "ForgetRebuild", "IssueToken", "RemoveNode", "ReplaceNode", "RevokeToken",
        "RotateAccessKey", "SetVote", "StartTransfer", "UpdateAccessKey", "UpdateUser",
        "CutOverTransfer", "EstimateRun", "StartRun", "VerifyTransfer",
        "CopyBucket", "ImportUser", "ListRemoteBuckets",
        "ConfirmRecoveryKit", "GetRecoveryKit", "InviteMachine", "RenewAdminCertificate", "RetireMachine",
        "AddIssuer", "AddRole", "RemoveIssuer", "RemoveRole", "RevokeRoleSessions", "UpdateIssuer", "UpdateRole",
        "BlockPublicAccess", "ReleaseUserName", "SetBucketOwner", "ChangeClass", "AddDisk", "RemoveDisk",
    ]),
];

/// The least role that may make a call, named without its service.
pub fn needed(call: &str) -> AdminRole {
    let row = ROLES.iter().find(|(_, calls)| calls.contains(&call));
    row.map_or(AdminRole::Admin, |(role, _)| *role)
}

pub fn authorize(admin: &Admin, call: &str) -> Result<(), Status> {
    require(admin, needed(call), call).map_err(|error| Status::permission_denied(error.to_string()))
}

/// The admin that an access key stands for. [`Admin`] is only a name, so that has the key's expiry.
pub fn of_key(user: &str, role: AdminRole, expires: Option<MillisUtc>) -> Admin {
    match expires.and_then(|time| jiff::Timestamp::from_millisecond(time.0.cast_signed()).ok()) {
        Some(time) => Admin::with_role(format!("{user}{UNTIL}{time}"), role),
        None => Admin::with_role(user, role),
    }
}

const UNTIL: &str = " with a key until ";

/// The expiry that [`of_key`] was given.
pub(crate) fn expiry(admin: &Admin) -> Option<MillisUtc> {
    let name = admin.to_string();
    let time: jiff::Timestamp = name.rsplit_once(UNTIL)?.1.split(' ').next()?.parse().ok()?;
    Some(MillisUtc(time.as_millisecond().unsigned_abs()))
}

/// For calls whose arguments need more than their row in the table.
pub(crate) fn require(admin: &Admin, role: AdminRole, what: &str) -> Result<(), Error> {
    let granted = admin.granted_role();
    if granted.is_some_and(|granted| granted >= role) {
        return Ok(());
    }
    audit!(WARN, "admin.denied", %admin, call = ?what, "admin call refused for its role");
    let has = granted.map_or("none", AdminRole::name);
    let needs = role.name();
    Err(Error::Refused(format!(
        "{what} requires the role {needs}, and you have the role {has}"
    )))
}

/// Authorizes every call of these services.
pub(crate) fn guarded(services: Routes) -> Routes {
    let guard = async |request: Request, next: Next| {
        let call = request.uri().path().rsplit('/').next().unwrap_or_default();
        let admin = request.extensions().get::<Admin>();
        let admin =
            admin.ok_or_else(|| Status::unauthenticated("the connection is not authenticated as an admin"));
        match admin.and_then(|admin| authorize(admin, call)) {
            Ok(()) => node_cluster::warnings::attach_to(next.run(request)).await,
            Err(status) => status.into_http(),
        }
    };
    services.into_axum_router().layer(from_fn(guard)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http_api::all_methods;

    #[test]
    fn every_call_has_exactly_one_row() {
        let mut calls: Vec<_> = all_methods()
            .unwrap()
            .iter()
            .map(|method| method.name().to_owned())
            .collect();
        let mut rows: Vec<_> = ROLES
            .iter()
            .flat_map(|(_, calls)| calls.iter().copied())
            .collect();
        calls.sort();
        rows.sort_unstable();
        assert_eq!(calls, rows);
    }

    #[test]
    fn caller_without_a_role_is_refused() {
        for name in ["ann", "admin", "ann (root)", "ann (admin) "] {
            let admin = Admin::Certified(name.to_owned());
            assert!(authorize(&admin, "GetStatus").is_err(), "{name}");
        }
    }

    #[test]
    fn a_user_name_cannot_claim_a_role() {
        let admin = Admin::with_role("x (admin)", AdminRole::Viewer);
        assert!(authorize(&admin, "GetStatus").is_ok());
        assert!(
            ["Cordon", "CreateUser", "Unknown"]
                .iter()
                .all(|call| authorize(&admin, call).is_err())
        );
    }
}
