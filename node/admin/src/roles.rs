//! The role that each admin call needs, for gRPC, the HTTP API and the console alike.

use api_admin::port::{Admin, AdminRole, Error};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use node_common::audit;
use node_storage::rows;
use raft_types::MillisUtc;
use tonic::Status;
use tonic::service::Routes;

use crate::administrator::Administrator;
use crate::service::{AdminService, fault};

/// Calls that name objects or show logs need an operator, although they change nothing.
#[rustfmt::skip]
const ROLES: [(AdminRole, &[&str]); 3] = [
    (AdminRole::Viewer, &[
        "ListNamedKeys",
        "GetActivity", "GetBackendUsage", "GetConversion", "GetGarbage", "GetLogLevel", "GetRebalance", "GetRebuild",
        "GetSettings", "GetStatus", "GetUpgrade", "ListBackends", "ListBuckets", "ListClientUsage", "ListDrains",
        "ListIncidents", "ListJobs", "ListKeys", "ListQuarantines", "ListTransfers", "ListUsers", "GetHealth",
        "ListRuns", "GetSignOn", "ListPeople", "ListClasses", "ListTargets", "ListReplication", "ListHistory",
    ]),
    (AdminRole::Operator, &[
        "DescribeNamedKey", "RotateNamedKey",
        "ChangeBackend", "CheckVault", "ControlJob", "Cordon", "DismissIncident", "ListFindings", "ListLogLines",
        "ListLosses", "ListSkipped", "ListTokens", "PreviewLifecycle", "ProbeBackend", "RotateBucketKey", "SetLogLevel",
        "StatObject", "TransferLeadership", "VerifyObject", "FindLocks", "ExplainAccess",
        "ListShards", "PreviewClass", "PreviewTransitions", "TestTarget", "GetReplication", "VerifyReplication",
        "ListHeldJobs", "ResumeHeldJobs", "PreviewRedundancy", "CreateSnapshot",
    ]),
    (AdminRole::Admin, &[
        "CancelKeyDestruction", "CreateNamedKey", "DestroyNamedKey", "DisableNamedKey", "EnableNamedKey", "GrantNamedKey",
        "AcceptRebuild", "ApplySettings", "Backup", "CancelTransfer", "CommitImport", "ConfirmBackup",
        "CreateAccessKey", "CreateUser", "DeleteAccessKey", "DeleteUser", "EndQuarantine", "EstimateTransfer",
        "FinalizeUpgrade", "ForgetRebuild", "IssueToken", "RemoveNode", "ReplaceNode", "RevokeToken",
        "RotateAccessKey", "SetVote", "StartTransfer", "UpdateAccessKey", "UpdateUser",
        "CutOverTransfer", "EstimateRun", "StartRun", "VerifyTransfer",
        "CopyBucket", "ImportUser", "ListRemoteBuckets", "AddTarget", "RemoveTarget",
        "AssignWebsiteHost", "PublishWebsite",
        "SetupReplication", "RepairReplication", "PromoteBucket", "DemoteBucket", "RemoveReplication",
        "ConfirmRecoveryKit", "GetRecoveryKit", "InviteMachine", "RenewAdminCertificate", "RetireMachine",
        "AddIssuer", "AddRole", "RemoveIssuer", "RemoveRole", "RevokeRoleSessions", "UpdateIssuer", "UpdateRole",
        "BlockPublicAccess", "ReleaseUserName", "SetBucketOwner", "ChangeClass", "AddDisk", "RemoveDisk",
        "AwaitNextSecond", "CopySnapshot", "DeleteSnapshot", "PlanRestore", "PurgeKey", "RestoreBucket",
        "RestoreObjects", "SetHistoryWindow", "SetSnapshotSchedule",
    ]),
];

/// Calls that can destroy history. A key that can delete objects must not also be able to make that final.
const NOT_FOR_KEYS: [&str; 5] = [
    "DeleteSnapshot",
    "DestroyNamedKey",
    "PurgeKey",
    "SetHistoryWindow",
    "SetSnapshotSchedule",
];

/// The calls of the role `admin` that keys keep while history is protected. The others may yield the cluster's secrets,
/// reach a node's files, or remove or redirect storage.
#[rustfmt::skip]
const SAFE_FOR_HISTORY: &[&str] = &[
    "CancelKeyDestruction", "CreateNamedKey", "DisableNamedKey", "EnableNamedKey", "GrantNamedKey",
    "CreateAccessKey", "CreateUser", "DeleteAccessKey", "DeleteUser", "RotateAccessKey", "UpdateAccessKey", "UpdateUser",
    "AddRole", "RemoveIssuer", "RemoveRole", "RevokeRoleSessions", "UpdateRole", "RevokeToken",
    "BlockPublicAccess", "ReleaseUserName", "SetBucketOwner", "AssignWebsiteHost", "PublishWebsite",
    "AwaitNextSecond", "CopySnapshot", "PlanRestore", "RestoreBucket", "RestoreObjects",
    "RepairReplication", "PromoteBucket",
];

/// The least role that may make a call, named without its service.
pub fn needed(call: &str) -> AdminRole {
    let row = ROLES.iter().find(|(_, calls)| calls.contains(&call));
    row.map_or(AdminRole::Admin, |(role, _)| *role)
}

pub fn authorize(admin: &Admin, call: &str) -> Result<(), Status> {
    let denied = |error: Error| Status::permission_denied(error.to_string());
    require(admin, needed(call), call).map_err(denied)?;
    if NOT_FOR_KEYS.contains(&call) {
        refuse_key(admin, call).map_err(denied)?;
    }
    Ok(())
}

/// Follows [`authorize`], and refuses the calls with which a key could get around a protected window or a snapshot.
pub async fn protect_history(node: &Administrator, admin: &Admin, call: &str) -> Result<(), Status> {
    if !is_key(admin) || needed(call) < AdminRole::Admin || SAFE_FOR_HISTORY.contains(&call) {
        return Ok(());
    }
    match refuse_key_if_protected(node.service()?, admin, call).await {
        Err(Error::Refused(why)) => Err(Status::permission_denied(why)),
        other => other.map_err(Status::from),
    }
}

pub(crate) async fn refuse_key_if_protected(
    service: &AdminService,
    admin: &Admin,
    what: &str,
) -> Result<(), Error> {
    if is_key(admin) && service.query(has_protected_history).await? {
        refuse_key(
            admin,
            &format!("a bucket has a protected window or a snapshot, and {what}"),
        )?;
    }
    Ok(())
}

fn has_protected_history(tables: &raft::View) -> Result<bool, Error> {
    for row in rows::histories(tables) {
        let (_, history) = row.map_err(fault)?;
        if history.is_protected || history.newest_snapshot.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_key(admin: &Admin) -> bool {
    admin.to_string().contains(WITH_KEY)
}

/// Refuses an admin whose credential also works for S3.
pub(crate) fn refuse_key(admin: &Admin, what: &str) -> Result<(), Error> {
    if !is_key(admin) {
        return Ok(());
    }
    audit!(WARN, "admin.denied", %admin, call = ?what, "admin call refused for an access key");
    Err(Error::Refused(format!(
        "{what} can destroy history, so access keys and sign-on sessions cannot use it; use `holdfast admin`"
    )))
}

/// The admin that an access key stands for. [`Admin`] is only a name, so that has the key's expiry.
pub fn of_key(user: &str, role: AdminRole, expires: Option<MillisUtc>) -> Admin {
    match expires.and_then(|time| jiff::Timestamp::from_millisecond(time.0.cast_signed()).ok()) {
        Some(time) => Admin::with_role(format!("{user}{UNTIL}{time}"), role),
        None => Admin::with_role(format!("{user}{WITH_KEY}"), role),
    }
}

const WITH_KEY: &str = " with a key";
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
pub(crate) fn guarded(node: Administrator, services: Routes) -> Routes {
    let guard = async |State(node): State<Administrator>, request: Request, next: Next| {
        let call = request
            .uri()
            .path()
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .to_owned();
        let admin = request.extensions().get::<Admin>().cloned();
        match admit(&node, admin, &call).await {
            Ok(()) => node_cluster::warnings::attach_to(next.run(request)).await,
            Err(status) => status.into_http(),
        }
    };
    services
        .into_axum_router()
        .layer(from_fn_with_state(node, guard))
        .into()
}

async fn admit(node: &Administrator, admin: Option<Admin>, call: &str) -> Result<(), Status> {
    let admin =
        admin.ok_or_else(|| Status::unauthenticated("the connection is not authenticated as an admin"))?;
    authorize(&admin, call)?;
    protect_history(node, &admin, call).await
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
    fn access_keys_cannot_destroy_history() {
        for call in NOT_FOR_KEYS {
            assert!(authorize(&Admin::with_role("ann", AdminRole::Admin), call).is_ok());
            for expires in [None, Some(MillisUtc(1))] {
                let key = of_key("ann", AdminRole::Admin, expires);
                assert!(authorize(&key, call).is_err(), "{call}");
                assert!(authorize(&key, "RestoreObjects").is_ok());
            }
        }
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
