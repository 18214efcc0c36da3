//! `holdfast admin keys inventory` and `cluster revoke-certificate`.

use api_admin::proto::inventory_client::InventoryClient;
use api_admin::proto::{ListSecretsRequest, RevokedAdmin, SecretList};
use api_admin::{AdminConnection, CallError};

use crate::table::{table, text};
use crate::{AdminError, OutputFormat, consent};

pub(crate) async fn list(node: &AdminConnection) -> Result<SecretList, CallError> {
    let mut client = InventoryClient::new(node.channel());
    Ok(client
        .list_secrets(ListSecretsRequest::default())
        .await?
        .into_inner())
}

pub(crate) fn show(list: &SecretList) -> String {
    let mut table = table(&["KIND", "NAME", "STATE", "NEEDED BY", "PROBLEM"]);
    for entry in &list.secrets {
        let needed_by = entry.needed_by.join(", ");
        let problem = entry.problem.clone().unwrap_or_default();
        table.add_row([&entry.kind, &entry.name, &entry.state, &needed_by, &problem]);
    }
    text(&table)
}

/// Says what needs Vault besides the master key.
pub(crate) async fn note_transit_keys(node: &AdminConnection) {
    let secrets = list(node).await.unwrap_or_default().secrets;
    for entry in secrets.iter().filter(|entry| entry.kind == "transit") {
        eprintln!("holdfast: Vault is needed by {}", entry.needed_by.join(", "));
    }
}

pub(crate) async fn revoke(
    node: &AdminConnection,
    name: String,
    yes: bool,
    form: OutputFormat,
) -> Result<(), AdminError> {
    if !yes {
        consent::obtain("refuse every admin certificate with this name for good").await?;
    }
    let request = RevokedAdmin { name };
    let revoked = InventoryClient::new(node.channel()).revoke_admin(request).await?;
    let revoked = node_cluster::warnings::print(revoked);
    form.write(&revoked, |revoked| {
        format!("certificates named {} are now refused", revoked.name)
    })?;
    eprintln!(
        "holdfast: if its holder had a recovery kit, an invitation or the CA key, also run `holdfast admin keys shut-out`"
    );
    Ok(())
}
