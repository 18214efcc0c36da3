//! `holdfast admin access users show` and `buckets show`.

use api_admin::AdminConnection;
use api_admin::proto::explain_client::ExplainClient;
use api_admin::proto::{AccessList, Entity, ListAccessRequest};
use node_common::human::{list_or, printable};
use tonic::{Code, Status};

use crate::table::{table, text};
use crate::teams::{Entities, describe};
use crate::terminal::prose;
use crate::{AdminError, OutputFormat};

pub(crate) async fn show_user(
    node: &AdminConnection,
    name: String,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let request = ListAccessRequest {
        user: Some(name.clone()),
        ..ListAccessRequest::default()
    };
    let access = list(node, request).await;
    let entity = match Entities::new(node, form).get("user", &name).await {
        // Only a managed user has an entity.
        Err(status)
            if access.is_ok() && matches!(status.code(), Code::NotFound | Code::FailedPrecondition) =>
        {
            Entity {
                kind: "user".to_owned(),
                name,
                ..Entity::default()
            }
        }
        result => result?,
    };
    let access = match access {
        Err(status) if status.code() == Code::PermissionDenied => {
            eprintln!(
                "holdfast: what the user can reach is not shown: {}",
                printable(status.message())
            );
            return form.write(&entity, describe);
        }
        result => result?,
    };
    let mut both = serde_json::to_value(&entity)?;
    both["access"] = serde_json::to_value(&access)?;
    form.write(&both, |_| format!("{}\n{}", describe(&entity), show(&access)))
}

pub(crate) async fn show_bucket(
    node: &AdminConnection,
    name: String,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let request = ListAccessRequest {
        bucket: Some(name),
        ..ListAccessRequest::default()
    };
    let access = list(node, request).await?;
    form.write(&serde_json::json!({"access": access}), |_| show(&access))
}

async fn list(node: &AdminConnection, request: ListAccessRequest) -> Result<AccessList, Status> {
    let mut client = ExplainClient::new(node.channel()).max_decoding_message_size(usize::MAX);
    Ok(client.list_access(request).await?.into_inner())
}

fn show(access: &AccessList) -> String {
    let notes = prose(access.notes.join("\n"));
    if access.entries.is_empty() {
        return format!("No access was found.\n{notes}");
    }
    let mut table = table(&["HOLDER", "PLACE", "ALLOWS", "THROUGH", "LIMITS"]);
    for entry in &access.entries {
        table.add_row([
            entry.holder.escape_debug().to_string(),
            entry.place.escape_debug().to_string(),
            entry.summary.clone(),
            entry.source.clone(),
            list_or(&entry.limits, "-"),
        ]);
    }
    format!("{}\n\n{notes}", text(&table))
}
