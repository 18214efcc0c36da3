//! Calls the `Teams` service, and prints entities of any kind.

use api_admin::AdminConnection;
use api_admin::proto::teams_client::TeamsClient;
use api_admin::proto::{Entity, EntityChange, EntityName, ListEntitiesRequest};
use node_cluster::warnings;
use tonic::Status;
use tonic::transport::Channel;

use crate::{AdminError, OutputFormat};

pub(crate) struct Entities {
    client: TeamsClient<Channel>,
    form: OutputFormat,
}

impl Entities {
    pub(crate) fn new(node: &AdminConnection, form: OutputFormat) -> Self {
        let client = TeamsClient::new(node.channel());
        Self { client, form }
    }

    pub(crate) async fn get(&mut self, kind: &str, name: &str) -> Result<Entity, Status> {
        let response = self.client.get_entity(EntityName::new(kind, name)).await?;
        Ok(response.into_inner())
    }

    pub(crate) async fn change(&mut self, change: EntityChange) -> Result<Entity, Status> {
        Box::pin(self.client.change_entity(change))
            .await
            .map(warnings::print)
    }

    pub(super) async fn change_and_show(&mut self, change: EntityChange) -> Result<(), AdminError> {
        let entity = self.change(change).await?;
        self.form.write(&entity, describe)
    }

    pub(crate) async fn show(&mut self, kind: &str, name: &str) -> Result<(), AdminError> {
        let entity = self.get(kind, name).await?;
        self.form.write(&entity, describe)
    }

    pub(super) async fn delete(&mut self, kind: &str, name: &str) -> Result<(), AdminError> {
        let entity = self.client.delete_entity(EntityName::new(kind, name)).await?;
        self.form
            .write(entity.get_ref(), |_| format!("deleted {kind} {name}"))
    }

    pub(super) async fn list(&mut self, kind: &str) -> Result<(), AdminError> {
        let all = self.all(kind).await?;
        self.form.write(&all, |all| all.iter().map(describe).collect())
    }

    pub(crate) async fn all(&mut self, kind: &str) -> Result<Vec<Entity>, Status> {
        let mut request = ListEntitiesRequest {
            kind: kind.to_owned(),
            ..ListEntitiesRequest::default()
        };
        let mut all = Vec::new();
        loop {
            let page = self.client.list_entities(request.clone()).await?.into_inner();
            all.extend(page.entities);
            request.after = page.next;
            if request.after.is_none() {
                return Ok(all);
            }
        }
    }
}

pub(crate) fn describe(entity: &Entity) -> String {
    let mut text = format!("{} {}\n", entity.kind, entity.name);
    for (title, items) in entity.summary() {
        text += &format!("  {title}: {}\n", items.replace('\n', "\\n"));
    }
    for document in &entity.documents {
        let is_active = entity.default_version.is_empty() || document.name == entity.default_version;
        if is_active && !document.text.is_empty() {
            text += &format!("  {}: {}\n", document.name, document.text.trim_end());
        }
    }
    text
}
