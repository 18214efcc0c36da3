//! `incidents`: lists and dismisses recorded invariant violations.

use api_admin::AdminCaller;
use api_admin::proto::Incident;
use node_common::audit;
use raft_machine::{ReadTables, queries};
use raft_types::records::IncidentRecord;
use raft_types::{Command, Outcome, Rejection, RowId, commands, limits};

use crate::base::error::Error;
use crate::base::service::AdminService;

impl AdminService {
    pub(crate) async fn incidents(&self) -> Result<Vec<Incident>, Error> {
        let known = self.query(recorded).await?;
        Ok(known.into_iter().map(to_incident).collect())
    }

    pub(crate) async fn dismiss_incident(&self, admin: &AdminCaller, id: String) -> Result<Incident, Error> {
        let known = self.query(recorded).await?;
        let Some((row, record)) = known.into_iter().find(|(row, _)| row.to_string() == id) else {
            return Err(not_recorded(&id));
        };
        let dismiss = Command::DismissIncident(commands::DismissIncident { incident: row });
        match self.metadata.execute(dismiss).await? {
            Outcome::Done => {}
            // Dismissed concurrently.
            Outcome::Rejected(Rejection::NoSuchRow) => return Err(not_recorded(&id)),
            outcome => {
                return Err(Error::Internal(format!(
                    "unexpected outcome of DismissIncident: {outcome:?}"
                )));
            }
        }
        audit!(WARN, "admin.incident.dismiss", %admin, incident = id, detail = record.detail, "admin dismissed an incident");
        Ok(to_incident((row, record)))
    }
}

fn recorded(tables: &impl ReadTables) -> Result<Vec<(RowId, IncidentRecord)>, Error> {
    Ok(queries::incidents(tables, None, limits::INCIDENTS as usize)?)
}

fn to_incident((row, record): (RowId, IncidentRecord)) -> Incident {
    Incident {
        id: row.to_string(),
        kind: format!("{:?}", record.kind),
        detail: record.detail,
        at_ms: record.at.0,
    }
}

fn not_recorded(id: &str) -> Error {
    Error::NotFound(format!(
        "incident {id} not found; `incidents` lists the recorded ones"
    ))
}
