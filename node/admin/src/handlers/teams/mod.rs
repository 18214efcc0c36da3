//! The `Teams` service of `api/proto/teams.proto`.

mod change;

use api_admin::authenticated_caller;
use api_admin::proto::teams_server::Teams;
use api_admin::proto::{
    Entity, EntityChange, EntityList, EntityName, ListEntitiesRequest, RegisterAccessKeyRequest,
    UserAccessKey,
};
use node_common::audit;
use raft_types::teams::{EntityKey, EntityKind};
use tonic::{Code, Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, Seen};
use crate::handlers::entities::label;
use crate::handlers::reach::Changed;

const PAGE: usize = 100;

#[tonic::async_trait]
impl Teams for Administrator {
    async fn list_entities(
        &self,
        request: Request<ListEntitiesRequest>,
    ) -> Result<Response<EntityList>, Status> {
        let state = self.service()?.entities().await?;
        let request = request.into_inner();
        let kind = kind_named(&request.kind)?;
        let mut keys = state
            .keys_of(kind)
            .filter(|key| Some(&key.name) > request.after.as_ref());
        let mut list = EntityList::default();
        for key in keys.by_ref().take(PAGE) {
            let mut entity = state.describe(key)?;
            entity
                .documents
                .iter_mut()
                .for_each(|document| document.text.clear());
            list.entities.push(entity);
        }
        list.next = keys
            .next()
            .and(list.entities.last())
            .map(|last| last.name.clone());
        Ok(Response::new(list))
    }

    async fn get_entity(&self, request: Request<EntityName>) -> Result<Response<Entity>, Status> {
        let service = self.service()?;
        let request = request.into_inner();
        let key = service.entity_key(&request.kind, &request.name).await?;
        Ok(Response::new(service.entities().await?.describe(&key)?))
    }

    async fn change_entity(&self, request: Request<EntityChange>) -> Result<Response<Entity>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let seen = Seen::of(&request);
        let change = request.into_inner();
        let key = service.entity_key(&change.kind, &change.name).await?;
        service.review_rights(&change).await?;
        let turn = self.entity_changes.lock().await;
        let before = service.query(|tables| Ok(tables.clone())).await?;
        let edited = service.edit_entity(&key, |state| {
            if !change.create {
                seen.check(editable_rights(&state.describe(&key)?))?;
            } else if state.all.contains_key(&key) {
                return Err(Error::already_exists(&label(&key)));
            }
            change::apply(&change, key.kind, state.all.get(&key)).map(Some)
        });
        let entity = match edited.await {
            Err(exists @ Error::AlreadyExists(_)) => {
                return Err(exists.into_status(Code::AlreadyExists));
            }
            other => other?,
        };
        audit!(INFO, "admin.entity_change", %admin, kind = entity.kind, entity = entity.name, ?change, "admin changed a user's rights, a group or a policy");
        drop(turn);
        if !change.create {
            service
                .warn_of_remaining_access(before, Changed::Entity(key))
                .await;
        }
        Ok(Response::new(entity))
    }

    async fn delete_entity(&self, request: Request<EntityName>) -> Result<Response<Entity>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let seen = Seen::of(&request);
        let key = kind_named(&request.get_ref().kind)?.key(&request.get_ref().name);
        if key.kind == EntityKind::User {
            return Err(Status::invalid_argument("delete a user with DeleteUser"));
        }
        let _turn = self.entity_changes.lock().await;
        let deleted = service.edit_entity(&key, |state| {
            let entity = state.describe(&key)?;
            seen.check(editable_rights(&entity))?;
            let Some(EntityName { kind, name, .. }) = entity.used_by.first() else {
                return Ok(None);
            };
            let why = format!("{kind} {name} still has {}; remove it there first", label(&key));
            Err(Error::Refused(why))
        });
        let entity = deleted.await?;
        audit!(INFO, "admin.entity_delete", %admin, kind = entity.kind, entity = entity.name, "admin deleted a group or policy");
        Ok(Response::new(entity))
    }

    async fn register_access_key(
        &self,
        request: Request<RegisterAccessKeyRequest>,
    ) -> Result<Response<UserAccessKey>, Status> {
        let admin = authenticated_caller(&request)?;
        let key = self.service()?.register_key(&admin, request.into_inner()).await?;
        audit!(INFO, "admin.access_key_create", %admin, user = key.user, access_key = key.id, "admin registered an access key");
        Box::pin(
            self.service()?
                .warn_of_unusable_key(key.id.clone(), key.scopes.clone()),
        )
        .await;
        Ok(Response::new(key))
    }
}

impl AdminService {
    async fn entity_key(&self, kind: &str, name: &str) -> Result<EntityKey, Error> {
        let kind = kind_named(kind)?;
        if kind == EntityKind::User {
            self.managed_user(name).await?;
        }
        Ok(kind.key(name))
    }
}

fn kind_named(name: &str) -> Result<EntityKind, Error> {
    let kinds = [EntityKind::User, EntityKind::Group, EntityKind::Policy];
    let kind = kinds.into_iter().find(|kind| kind.name() == name);
    kind.ok_or_else(|| Error::Invalid("the kind must be user, group or policy".to_owned()))
}

/// What the forms for an entity show, as a text whose revision a save names.
pub fn editable_rights(entity: &Entity) -> String {
    // A document's time changes with its text.
    let documents = Vec::from_iter(
        entity
            .documents
            .iter()
            .map(|document| (&document.name, document.created_ms)),
    );
    serde_json::json!([
        entity.created_ms,
        entity.groups,
        entity.attached,
        entity.grants,
        documents,
        entity.default_version
    ])
    .to_string()
}
