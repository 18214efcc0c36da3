//! `backends list`.

use std::collections::BTreeMap;

use api_admin::port::{Backend, BackendState, Error};
use node_storage::replicas::Quotas;
use raft_machine::{ReadTables, queries};
use raft_types::records::{self, BackendRecord};
use raft_types::{BackendId, NodeId};

use crate::service::{AdminService, ReceivedReport, fault, is_recent, name_of};

impl AdminService {
    pub(crate) async fn backends(&self) -> Result<Vec<Backend>, Error> {
        let received = self.latest_reports().await?;
        let quotas = self.backends.quotas().clone();
        self.query(move |tables| {
            let rows = queries::backends(tables).map_err(fault)?;
            rows.into_iter()
                .map(|(id, row)| describe(tables, id, row, &received, &quotas))
                .collect()
        })
        .await
    }
}

fn describe(
    tables: &impl ReadTables,
    id: BackendId,
    row: BackendRecord,
    received: &BTreeMap<NodeId, ReceivedReport>,
    quotas: &Quotas,
) -> Result<Backend, Error> {
    let counters = queries::backend_counters(tables, id).map_err(fault)?;
    let mut backend = Backend {
        name: row.name.to_string(),
        id: id.0,
        kind: row.kind,
        state: state(row.state),
        replicas: counters.replicas,
        stored_bytes: counters.stored_bytes + counters.original_bytes,
        garbage: counters.garbage,
        garbage_bytes: counters.garbage_bytes,
        reserved_bytes: queries::occupancy(tables, id).map_err(fault)?.reserved,
        quota_bytes: quotas.limit(&row.name).unwrap_or(0),
        usable_from: Vec::new(),
        unusable_from: Vec::new(),
    };
    if row.state == records::BackendState::Removed {
        // Rows of reservations stay until their epochs are forgotten.
        backend.reserved_bytes = 0;
        return Ok(backend);
    }
    for (node, received) in received.iter().filter(|(_, received)| is_recent(received.age)) {
        let list = if received.report.can_use(id) {
            &mut backend.usable_from
        } else {
            &mut backend.unusable_from
        };
        list.push(name_of(tables, *node)?);
    }
    Ok(backend)
}

fn state(state: records::BackendState) -> BackendState {
    match state {
        records::BackendState::Attaching => BackendState::Attaching,
        records::BackendState::Active => BackendState::Active,
        records::BackendState::Draining => BackendState::Draining,
        records::BackendState::Removed => BackendState::Removed,
    }
}
