//! One IAM request: its parameters, and the entities that they name.

use std::collections::BTreeMap;

use api_admin::AdminCaller;
use api_admin::proto::teams_server::Teams;
use api_admin::proto::{Entity, EntityName};
use raft_machine::queries;
use raft_types::PrincipalName;
use raft_types::records::UserRecord;
use raft_types::teams::EntityKind;
use serde_json::{Value, json};
use tonic::{Request, Status};

use super::shapes;
use crate::base::administrator::Administrator;
use crate::base::roles::{self, AdminCall};

pub(super) struct Call<'a> {
    pub(super) node: &'a Administrator,
    pub(super) admin: AdminCaller,
    /// The caller's user.
    pub(super) own_name: &'a str,
    pub(super) action: &'a str,
    pub(super) parameters: &'a BTreeMap<String, String>,
}

impl Call<'_> {
    /// Authorizes an admin call, and returns its request.
    pub(super) async fn request<T>(&self, row: AdminCall, message: T) -> Result<Request<T>, Status> {
        Box::pin(roles::authorize(self.node, &self.admin, row)).await?;
        let mut request = Request::new(message);
        request.extensions_mut().insert(self.admin.clone());
        Ok(request)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    pub(super) fn required(&self, name: &str) -> Result<String, Status> {
        let value = self.parameters.get(name).cloned();
        value.ok_or_else(|| Status::invalid_argument(format!("the parameter {name} is missing")))
    }

    pub(super) fn unsupported(&self) -> Status {
        Status::unimplemented(format!(
            "the IAM action {:?} is not supported; Holdfast serves users, access keys, groups and policies",
            self.action
        ))
    }

    /// The kind of entity that the action reads or changes.
    pub(super) fn kind(&self) -> EntityKind {
        if self.action.contains("User") {
            EntityKind::User
        } else if self.action.contains("Group") {
            EntityKind::Group
        } else {
            EntityKind::Policy
        }
    }

    /// The entity that the action reads or changes.
    pub(super) async fn subject(&self) -> Result<Entity, Status> {
        match self.kind() {
            EntityKind::User => self.entity(EntityKind::User, self.user_name()).await,
            EntityKind::Group => self.entity(EntityKind::Group, &self.required("GroupName")?).await,
            EntityKind::Policy => self.policy().await,
        }
    }

    /// The whole ARN must match, so that a policy of AWS never stands for a local one of its name.
    pub(super) async fn policy(&self) -> Result<Entity, Status> {
        let arn = self.required("PolicyArn")?;
        let name = arn.rsplit('/').next().unwrap_or_default();
        let policy = self.entity(EntityKind::Policy, name).await?;
        let actual = shapes::arn(&policy);
        if actual != arn {
            return Err(Status::not_found(format!(
                "there is no policy {arn:?}, only {actual}"
            )));
        }
        Ok(policy)
    }

    async fn entity(&self, kind: EntityKind, name: &str) -> Result<Entity, Status> {
        let request = self
            .request(AdminCall::GetEntity, EntityName::new(kind.name(), name))
            .await?;
        Ok(self.node.get_entity(request).await?.into_inner())
    }

    pub(super) fn user_name(&self) -> &str {
        self.get("UserName").unwrap_or(self.own_name)
    }

    pub(super) async fn user(&self) -> Result<UserRecord, Status> {
        self.request(AdminCall::ListUsers, ()).await?;
        let missing = || Status::not_found(format!("there is no managed user {:?}", self.user_name()));
        let name = PrincipalName::new(self.user_name()).map_err(|_| missing())?;
        let service = self.node.service()?;
        let user = service.query(move |tables| Ok(queries::user(tables, &name)?));
        user.await?.ok_or_else(missing)
    }

    /// The public port must neither issue an admin's keys nor lock an admin out.
    pub(super) async fn changeable_user(&self) -> Result<UserRecord, Status> {
        let user = self.user().await?;
        if user.role.is_some() {
            return Err(Status::permission_denied(format!(
                "user {} has an admin role, so the IAM API cannot change it; use `holdfast admin access`",
                self.user_name()
            )));
        }
        Ok(user)
    }

    /// A list result. Without `MaxItems` it is complete. A marker names the next item, so deletions do not shift it.
    pub(super) fn page(&self, field: &str, items: impl IntoIterator<Item = Value>) -> Result<Value, Status> {
        let limit = self
            .get("MaxItems")
            .map(str::parse::<std::num::NonZeroUsize>)
            .transpose();
        let limit = limit.map_err(|_| Status::invalid_argument("MaxItems must be a positive number"))?;
        let items = Vec::from_iter(items);
        let is_sorted = matches!(field, "Users" | "Groups" | "Policies" | "AttachedPolicies");
        let start = match self.get("Marker") {
            None => 0,
            Some(marker) if is_sorted => items.partition_point(|item| marker_of(item).as_str() < marker),
            // If the item is gone, starting over skips nothing.
            Some(marker) => items
                .iter()
                .position(|item| marker_of(item) == marker)
                .unwrap_or(0),
        };
        let mut rest = items.into_iter().skip(start);
        let page: Vec<Value> = rest
            .by_ref()
            .take(limit.map_or(usize::MAX, usize::from))
            .collect();
        let marker = rest.next().as_ref().map(marker_of);
        Ok(json!({field: page, "IsTruncated": marker.is_some(), "Marker": marker}))
    }
}

/// An item's name in hex, which sorts like the name and has only characters that clients accept.
fn marker_of(item: &Value) -> String {
    let fields = [
        "AccessKeyId",
        "VersionId",
        "Key",
        "PolicyName",
        "GroupName",
        "UserName",
    ];
    let name = fields
        .into_iter()
        .find_map(|field| item.get(field))
        .unwrap_or(item);
    hex::encode(name.as_str().unwrap_or_default())
}

pub(super) fn no_login_profile() -> Status {
    Status::not_found("users have no login profile; they log in to the console with an access key")
}
