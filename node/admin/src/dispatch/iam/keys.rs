//! The IAM actions on access keys.

use api_admin::proto::users_server::Users;
use api_admin::proto::{CreateAccessKeyRequest, DeleteAccessKeyRequest, UpdateAccessKeyRequest};
use raft_types::records::{AccessKeyRecord, UserRecord};
use serde_json::{Value, json};
use tonic::Status;

use super::call::Call;
use super::shapes::date;
use crate::base::roles::AdminCall;

pub(super) async fn run(call: &Call<'_>) -> Result<Value, Status> {
    match call.action {
        "ListAccessKeys" => {
            let keys = call.user().await?.keys;
            return call.page("AccessKeyMetadata", keys.iter().map(|key| describe(call, key)));
        }
        "CreateAccessKey" => return create(call).await,
        "UpdateAccessKey" => {
            let disabled = match call.get("Status") {
                Some("Active") => false,
                Some("Inactive") => true,
                _ => return Err(Status::invalid_argument("Status must be Active or Inactive")),
            };
            let id = changeable_key(call).await?;
            let request = call.request(
                AdminCall::UpdateAccessKey,
                UpdateAccessKeyRequest { id, disabled },
            );
            call.node.update_access_key(request.await?).await?;
        }
        "DeleteAccessKey" => {
            let id = changeable_key(call).await?;
            let request = call.request(AdminCall::DeleteAccessKey, DeleteAccessKeyRequest { id });
            call.node.delete_access_key(request.await?).await?;
        }
        _ => return Err(call.unsupported()),
    }
    Ok(Value::Null)
}

async fn create(call: &Call<'_>) -> Result<Value, Status> {
    call.changeable_user().await?;
    let message = CreateAccessKeyRequest {
        user: call.user_name().to_owned(),
        ..CreateAccessKeyRequest::default()
    };
    let request = call.request(AdminCall::CreateAccessKey, message).await?;
    let created = call.node.create_access_key(request).await?.into_inner();
    let user = call.user().await?;
    let mut key = describe(call, find(&user, &created.access_key_id)?);
    key["SecretAccessKey"] = json!(created.secret_access_key);
    Ok(json!({"AccessKey": key}))
}

/// The admin calls go by the id alone, so check whose key it is.
async fn changeable_key(call: &Call<'_>) -> Result<String, Status> {
    let user = call.changeable_user().await?;
    Ok(find(&user, &call.required("AccessKeyId")?)?.id.clone())
}

fn find<'a>(user: &'a UserRecord, id: &str) -> Result<&'a AccessKeyRecord, Status> {
    let key = user.keys.iter().find(|key| key.id == id);
    key.ok_or_else(|| Status::not_found("the user has no access key with this id"))
}

fn describe(call: &Call<'_>, key: &AccessKeyRecord) -> Value {
    let status = if key.disabled { "Inactive" } else { "Active" };
    json!({"UserName": call.user_name(), "AccessKeyId": key.id, "Status": status, "CreateDate": date(key.created.0)})
}
