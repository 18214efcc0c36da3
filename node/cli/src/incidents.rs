//! `holdfast admin cluster incidents`.

use api_admin::AdminConnection;
use api_admin::proto::{DismissIncidentRequest, Incident, ListIncidentsRequest};
use clap::{Args, Subcommand};

use crate::table::{moment, table, text};
use crate::{AdminError, OutputFormat};

#[derive(Args)]
pub(crate) struct IncidentsArgs {
    #[command(subcommand)]
    command: Option<IncidentsCommand>,
}

#[derive(Subcommand)]
enum IncidentsCommand {
    /// Delete incident records after investigating them, so that `status` stops reporting them.
    Dismiss(DismissArgs),
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct DismissArgs {
    /// Incident ids, as shown by `incidents`.
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Dismiss all recorded incidents.
    #[arg(long)]
    all: bool,
}

impl IncidentsArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let Some(IncidentsCommand::Dismiss(DismissArgs { ids, all })) = self.command else {
            return form.write(&list(node).await?, |known| show(known));
        };
        let ids = if all {
            let known = list(node).await?.into_iter();
            known.map(|incident| incident.id).collect()
        } else {
            ids
        };
        let mut dismissed = Vec::new();
        for id in ids {
            let response = node
                .admin()
                .dismiss_incident(DismissIncidentRequest { id })
                .await?;
            dismissed.push(response.into_inner());
        }
        form.write(&dismissed, |dismissed| show(dismissed))
    }
}

async fn list(node: &AdminConnection) -> Result<Vec<Incident>, AdminError> {
    let list = node.admin().list_incidents(ListIncidentsRequest {}).await?;
    Ok(list.into_inner().incidents)
}

fn show(incidents: &[Incident]) -> String {
    if incidents.is_empty() {
        return "no incidents are recorded".to_owned();
    }
    let mut table = table(&["ID", "AT", "INVARIANT", "DETAIL"]);
    for incident in incidents {
        table.add_row([
            incident.id.clone(),
            moment(incident.at_ms),
            incident.kind.clone(),
            incident.detail.clone(),
        ]);
    }
    text(&table)
}
