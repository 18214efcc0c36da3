//! `garbage`: pending deletions and sweeps, and the sessions and epochs that they wait for.

use std::collections::BTreeMap;

use api_admin::proto::{BackendGarbage, Garbage, Session};
use node_planner::SealedEpochs;
use node_storage::jobs::JobId;
use raft_machine::queries::{self, EpochState};
use raft_machine::{Fault, ReadTables};
use raft_types::NodeId;
use raft_types::records::{BackendState, SweepPass};

use crate::base::error::Error;
use crate::base::service::{AdminService, ReceivedReport, name_of};

/// Limit for counting pending reclaims: there is no counter, so each one costs a row read.
const RELEASES_COUNTED: usize = 10_000;

impl AdminService {
    pub(crate) async fn garbage(&self) -> Result<Garbage, Error> {
        let held = self
            .held_by(&[JobId::Collect, JobId::Release, JobId::Sweep])
            .await?;
        let received = self.latest_reports().await?;
        self.query(move |tables| {
            let releases = queries::release(tables, u64::MAX, RELEASES_COUNTED)?;
            Ok(Garbage {
                backends: backends(tables)?,
                releases: releases.len() as u64,
                sessions: sessions(tables, &received)?,
                held,
            })
        })
        .await
    }
}

fn backends(tables: &impl ReadTables) -> Result<Vec<BackendGarbage>, Fault> {
    let sealed = SealedEpochs::read(tables)?;
    let mut found = Vec::new();
    for (id, row) in queries::backends(tables)? {
        if row.state == BackendState::Removed {
            continue;
        }
        let counters = queries::backend_counters(tables, id)?;
        let oldest = queries::garbage(tables, id, u64::MAX, None, 1)?;
        let sweeps = |pass| sealed.outstanding(id).filter(|task| task.pass == pass).count() as u64;
        found.push(BackendGarbage {
            backend: row.name.to_string(),
            attempts: counters.garbage,
            bytes: counters.garbage_bytes,
            oldest_ms: oldest.first().map(|(_, record)| record.since.0),
            first_sweeps: sweeps(SweepPass::First),
            second_sweeps: sweeps(SweepPass::Second),
        });
    }
    Ok(found)
}

fn sessions(
    tables: &impl ReadTables,
    received: &BTreeMap<NodeId, ReceivedReport>,
) -> Result<Vec<Session>, Error> {
    let mut found = BTreeMap::new();
    for (id, row) in queries::sessions(tables)? {
        let horizon = received
            .get(&row.node)
            .map_or(row.opened_index, |received| received.report.horizon);
        let session = Session {
            id: id.0,
            node: name_of(tables, row.node)?,
            sealed: row.seal.is_some(),
            horizon: row.seal.is_none().then_some(horizon),
            ..Session::default()
        };
        found.insert(id, session);
    }
    for (_, epoch) in queries::epochs(tables)? {
        let Some(session) = found.get_mut(&epoch.session) else {
            continue;
        };
        match queries::epoch_state(tables, &epoch)? {
            EpochState::Open => session.open_epochs += 1,
            EpochState::Closing => session.closing_epochs += 1,
            EpochState::Sealed(_) => session.sealed_epochs += 1,
            EpochState::Quarantined => session.quarantined_epochs += 1,
        }
    }
    Ok(found.into_values().collect())
}
