//! The IAM actions that get and list users, groups and policies.

use api_admin::proto::{Entity, EntityText};
use raft_types::teams::EntityKind;
use serde_json::{Value, json};
use tonic::Status;

use super::call::{Call, no_login_profile};
use super::shapes::{self, noun};
use crate::base::roles::AdminCall;

pub(super) async fn run(call: &Call<'_>) -> Result<Value, Status> {
    let kind = call.kind();
    match call.action {
        "GetUser" | "GetPolicy" => {
            let entity = call.subject().await?;
            Ok(json!({noun(kind): shapes::entity(kind, &entity)}))
        }
        "GetGroup" => {
            let group = call.subject().await?;
            let members = list(call, EntityKind::User, |user| user.groups.contains(&group.name)).await?;
            let mut result = call.page("Users", members)?;
            result["Group"] = shapes::entity(kind, &group);
            Ok(result)
        }
        "GetUserPolicy" | "GetGroupPolicy" => {
            let holder = call.subject().await?;
            let policy = document(&holder, &call.required("PolicyName")?)?;
            let field = format!("{}Name", noun(kind));
            Ok(
                json!({field: holder.name, "PolicyName": policy.name, "PolicyDocument": shapes::document(policy)}),
            )
        }
        "GetPolicyVersion" => {
            let policy = call.subject().await?;
            let version = document(&policy, &call.required("VersionId")?)?;
            let mut shape = shapes::version(&policy, version);
            shape["Document"] = shapes::document(version);
            Ok(json!({"PolicyVersion": shape}))
        }
        "ListUsers" => call.page("Users", list(call, kind, |_| true).await?),
        "ListGroups" => call.page("Groups", list(call, kind, |_| true).await?),
        "ListPolicies" if call.get("Scope") == Some("AWS") => call.page("Policies", []),
        "ListPolicies" => {
            let wants_all = call.get("OnlyAttached") != Some("true");
            let policies = list(call, kind, |policy| wants_all || !policy.used_by.is_empty()).await?;
            call.page("Policies", policies)
        }
        "ListGroupsForUser" => {
            let user = call.subject().await?;
            let groups = list(call, EntityKind::Group, |group| user.groups.contains(&group.name)).await?;
            call.page("Groups", groups)
        }
        "ListAttachedUserPolicies" | "ListAttachedGroupPolicies" => {
            let names = call.subject().await?.attached;
            let policies = list(call, EntityKind::Policy, |policy| names.contains(&policy.name)).await?;
            let link =
                |policy: Value| json!({"PolicyName": policy["PolicyName"], "PolicyArn": policy["Arn"]});
            call.page("AttachedPolicies", policies.into_iter().map(link))
        }
        "ListEntitiesForPolicy" => holders(call).await,
        "ListUserPolicies" | "ListGroupPolicies" => {
            let policies = call.subject().await?.documents;
            call.page("PolicyNames", policies.iter().map(|policy| json!(policy.name)))
        }
        "ListPolicyVersions" => {
            let policy = call.subject().await?;
            let versions = policy.documents.iter().rev();
            call.page("Versions", versions.map(|one| shapes::version(&policy, one)))
        }
        "ListUserTags" | "ListPolicyTags" => {
            let tags = call.subject().await?.tags;
            call.page("Tags", tags.iter().map(shapes::tag))
        }
        "GetLoginProfile" => Err(no_login_profile()),
        "ListSigningCertificates" => call.page("Certificates", []),
        "ListMFADevices"
        | "ListVirtualMFADevices"
        | "ListSSHPublicKeys"
        | "ListServiceSpecificCredentials"
        | "ListRoles"
        | "ListInstanceProfiles"
        | "ListAccountAliases" => call.page(call.action.trim_start_matches("List"), []),
        _ => Err(call.unsupported()),
    }
}

async fn holders(call: &Call<'_>) -> Result<Value, Status> {
    let policy = call.subject().await?;
    let mut result = json!({"PolicyUsers": [], "PolicyGroups": [], "PolicyRoles": [], "IsTruncated": false});
    for kind in [EntityKind::User, EntityKind::Group] {
        if call.get("EntityFilter").is_none_or(|only| only == noun(kind)) {
            let found = list(call, kind, |holder| holder.attached.contains(&policy.name)).await?;
            result[format!("Policy{}s", noun(kind))] = Value::Array(found);
        }
    }
    Ok(result)
}

/// The entities that pass `keep` and the request's filters.
async fn list(
    call: &Call<'_>,
    kind: EntityKind,
    keep: impl Fn(&Entity) -> bool,
) -> Result<Vec<Value>, Status> {
    let mut found = Vec::new();
    if call.get("PolicyUsageFilter") == Some("PermissionsBoundary") {
        return Ok(found);
    }
    let prefix = call.get("PathPrefix").unwrap_or_default();
    call.request(AdminCall::ListEntities, ()).await?;
    let state = call.node.service()?.entities().await?;
    for key in state.keys_of(kind) {
        let entity = state.describe(key)?;
        if entity.path.starts_with(prefix) && keep(&entity) {
            found.push(shapes::entity(kind, &entity));
        }
    }
    Ok(found)
}

fn document<'a>(entity: &'a Entity, name: &str) -> Result<&'a EntityText, Status> {
    let found = entity.documents.iter().find(|document| document.name == name);
    found.ok_or_else(|| Status::not_found(format!("{} has no policy document {name:?}", entity.name)))
}
