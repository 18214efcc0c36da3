//! `backends list`.

use std::collections::BTreeMap;

use api_admin::proto::{Backend, BackendState};
use node_storage::replicas::Backends;
use raft_machine::{ReadTables, queries};
use raft_types::records::{self, BackendRecord};
use raft_types::{BackendId, NodeId};

use crate::base::error::Error;
use crate::base::service::{AdminService, ReceivedReport, is_recent, name_of};

impl AdminService {
    pub(crate) async fn backends(&self) -> Result<Vec<Backend>, Error> {
        let received = self.latest_reports().await?;
        let backends = self.backends.clone();
        self.query(move |tables| {
            let rows = queries::backends(tables)?;
            rows.into_iter()
                .map(|(id, row)| describe(tables, id, row, &received, &backends))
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
    backends: &Backends,
) -> Result<Backend, Error> {
    let view = backends.survey_rows(tables, &[(id, row.clone())])?.pop();
    // A removed backend has no view.
    let counters = match &view {
        Some(view) => view.counters.clone(),
        None => queries::backend_counters(tables, id)?,
    };
    let mut backend = Backend {
        name: row.name.to_string(),
        id: id.0,
        kind: row.kind,
        state: state(row.state).into(),
        replicas: counters.replicas,
        stored_bytes: counters.stored_bytes + counters.original_bytes,
        garbage: counters.garbage,
        garbage_bytes: counters.garbage_bytes,
        reserved_bytes: 0,
        quota_bytes: backends.quotas().limit(&row.name).unwrap_or(0),
        usable_from: Vec::new(),
        unusable_from: Vec::new(),
    };
    let Some(mut view) = view else {
        return Ok(backend);
    };
    // This list compares with the quota, so it leaves out what a disk has preallocated.
    view.disk = None;
    backend.reserved_bytes = view.split(tables)?.reserved;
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
