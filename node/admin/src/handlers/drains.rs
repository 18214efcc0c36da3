//! `backends progress`.

use api_admin::proto::{Drain, Hold};
use node_planner::remaining_time;
use node_storage::jobs::JobId;
use raft_machine::{Fault, ReadTables, queries};
use raft_time::{Clock, SystemClock};

use crate::base::error::Error;
use crate::base::service::AdminService;

impl AdminService {
    pub(crate) async fn drains(&self) -> Result<Vec<Drain>, Error> {
        let moving = self.held_by(&[JobId::Replicate]).await?;
        let ending = self.held_by(&[JobId::Drain, JobId::Collect]).await?;
        self.query(move |tables| Ok(drains(tables, &moving, &ending)?))
            .await
    }
}

/// `moving` lists what blocks moving replicas; `ending` lists what blocks removing an empty backend.
fn drains(tables: &impl ReadTables, moving: &[Hold], ending: &[Hold]) -> Result<Vec<Drain>, Fault> {
    let is_paused = queries::job(tables, JobId::Replicate.name())?.paused;
    let mut found = Vec::new();
    for (id, row) in queries::backends(tables)? {
        let Some(drain) = row.drain else { continue };
        let backend = row.name.to_string();
        let left = queries::backend_counters(tables, id)?;
        let is_moving = left.replicas > 0 && !row.is_abandoned();
        let held = if is_moving { moving } else { ending };
        let own = held
            .iter()
            .filter(|hold| hold.backend.as_ref().is_none_or(|name| *name == backend));
        found.push(Drain {
            waits_for: own.map(|hold| hold.reason.clone()).collect(),
            backend,
            removes: row.is_to_be_removed(),
            abandons: row.is_abandoned(),
            // In-flight uploads may have added replicas since the drain started.
            replicas: drain.replicas.max(left.replicas),
            replicas_left: left.replicas,
            bytes: drain.stored_bytes.max(left.stored_bytes),
            bytes_left: left.stored_bytes,
            remaining_ms: remaining_time(&drain, &left, SystemClock.now())
                .filter(|_| !(is_moving && is_paused)),
        });
    }
    Ok(found)
}
