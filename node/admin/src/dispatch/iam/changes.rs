//! The IAM actions that create, change and delete users, groups and policies.

use api_admin::proto::teams_server::Teams;
use api_admin::proto::users_server::Users;
use api_admin::proto::{DeleteUserRequest, Entity, EntityChange, EntityName, EntityText, UserChange};
use raft_types::teams::EntityKind;
use serde_json::{Value, json};
use tonic::Status;

use super::call::{Call, no_login_profile};
use super::shapes::{self, noun};
use crate::base::roles::AdminCall;

pub(super) async fn run(call: &Call<'_>) -> Result<Value, Status> {
    let mut change = EntityChange::default();
    match call.action {
        "CreateUser" | "CreateGroup" | "CreatePolicy" => return create(call).await,
        "DeleteUser" => return delete_user(call).await,
        "DeleteGroup" | "DeletePolicy" => {
            let name = call.subject().await?.name;
            let request = call.request(
                AdminCall::DeleteEntity,
                EntityName::new(call.kind().name(), &name),
            );
            call.node.delete_entity(request.await?).await?;
            return Ok(Value::Null);
        }
        "DeleteLoginProfile" => return Err(no_login_profile()),
        "UpdateUser" | "UpdateGroup" => {
            // Terraform repeats the name when it changes the path.
            let field = format!("{}Name", noun(call.kind()));
            let new_name = call.get(&format!("New{field}"));
            if new_name.is_some() && new_name != call.get(&field) {
                let message = format!(
                    "New{field} is not supported; create the new name and delete the old one, in Terraform with `apply -replace`"
                );
                return Err(Status::invalid_argument(message));
            }
            change.path = call.get("NewPath").map(str::to_owned);
        }
        "TagUser" | "TagPolicy" => change.put_tags = tags(call),
        "UntagUser" | "UntagPolicy" => {
            let keys = (1..).map_while(|number| call.get(&format!("TagKeys.member.{number}")));
            change.remove_tags = keys.map(str::to_owned).collect();
        }
        "AddUserToGroup" => change.join.push(call.required("GroupName")?),
        "RemoveUserFromGroup" => change.leave.push(call.required("GroupName")?),
        "AttachUserPolicy" | "AttachGroupPolicy" => change.attach.push(call.policy().await?.name),
        "DetachUserPolicy" | "DetachGroupPolicy" => change.detach.push(call.policy().await?.name),
        "PutUserPolicy" | "PutGroupPolicy" => {
            let policy = named_text(&call.required("PolicyName")?, &call.required("PolicyDocument")?);
            change.put_documents.push(policy);
        }
        "DeleteUserPolicy" | "DeleteGroupPolicy" => {
            change.remove_documents.push(call.required("PolicyName")?);
        }
        "CreatePolicyVersion" => {
            change.new_version = Some(call.required("PolicyDocument")?);
            change.keep_default = call.get("SetAsDefault") != Some("true");
        }
        "SetDefaultPolicyVersion" => change.default_version = Some(call.required("VersionId")?),
        "DeletePolicyVersion" => change.remove_documents.push(call.required("VersionId")?),
        _ => return Err(call.unsupported()),
    }
    if call.kind() == EntityKind::User {
        call.changeable_user().await?;
    }
    change.name = call.subject().await?.name;
    let adds_version = change.new_version.is_some();
    let entity = apply(call, change).await?;
    let added = entity.documents.last().filter(|_| adds_version);
    Ok(json!({"PolicyVersion": added.map(|version| shapes::version(&entity, version))}))
}

async fn apply(call: &Call<'_>, mut change: EntityChange) -> Result<Entity, Status> {
    change.kind = call.kind().name().to_owned();
    let request = call.request(AdminCall::ChangeEntity, change).await?;
    Ok(call.node.change_entity(request).await?.into_inner())
}

async fn create(call: &Call<'_>) -> Result<Value, Status> {
    if call.get("PermissionsBoundary").is_some() {
        let message = "PermissionsBoundary is not supported; attach a policy with a Deny instead";
        return Err(Status::invalid_argument(message));
    }
    let kind = call.kind();
    let change = EntityChange {
        name: call.required(&format!("{}Name", noun(kind)))?,
        create: kind != EntityKind::User,
        path: call.get("Path").filter(|path| *path != "/").map(str::to_owned),
        description: call.get("Description").map(str::to_owned),
        new_version: call.get("PolicyDocument").map(str::to_owned),
        put_tags: tags(call),
        ..EntityChange::default()
    };
    if kind == EntityKind::User {
        let user = UserChange {
            name: change.name.clone(),
            ..UserChange::default()
        };
        let request = call.request(AdminCall::CreateUser, user).await?;
        call.node.create_user(request).await?;
    }
    let created = apply(call, change).await;
    if created.is_err() && kind == EntityKind::User {
        delete_user(call).await?;
    }
    let entity = created?;
    Ok(json!({noun(kind): shapes::entity(kind, &entity)}))
}

async fn delete_user(call: &Call<'_>) -> Result<Value, Status> {
    let name = call.required("UserName")?;
    // Without `force_destroy`, Terraform relies on this to spare keys that it did not create.
    if !call.changeable_user().await?.keys.is_empty() {
        let message = format!("user {name} has access keys; delete them first");
        return Err(Status::failed_precondition(message));
    }
    let request = call.request(AdminCall::DeleteUser, DeleteUserRequest { name });
    call.node.delete_user(request.await?).await?;
    Ok(Value::Null)
}

fn tags(call: &Call<'_>) -> Vec<EntityText> {
    let tag = |number: u32| {
        let key = call.get(&format!("Tags.member.{number}.Key"))?;
        let value = call.get(&format!("Tags.member.{number}.Value"));
        Some(named_text(key, value.unwrap_or_default()))
    };
    (1..).map_while(tag).collect()
}

fn named_text(name: &str, text: &str) -> EntityText {
    EntityText {
        name: name.to_owned(),
        text: text.to_owned(),
        ..EntityText::default()
    }
}
