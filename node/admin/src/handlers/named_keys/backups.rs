//! Names the known backups that can recover a named key.

use futures_util::future::join_all;
use node_cluster::backup::inventory::snapshots;
use node_common::human::{counted, moment};
use raft_machine::queries;
use raft_types::named_key::{NamedKeyRecord, NamedKeyState};
use raft_types::records::BackendState;

use crate::base::error::Error;
use crate::base::service::AdminService;

/// How many backups are named for each backend.
const SHOWN: usize = 10;

/// The sentences for the key's report. A snapshot that is older than the key counts, because its log adds the key.
pub(super) async fn describe(service: &AdminService, key: &NamedKeyRecord) -> Result<Vec<String>, Error> {
    let destroyed = key.destruction.filter(|_| key.state == NamedKeyState::Destroyed);
    // A backup is dated after its state was copied, and an earlier incarnation can have higher indexes.
    let has_key = |index: u64, time: u64| destroyed.is_none_or(|at| index < key.index || time <= at.0);
    let mut backends = queries::backends(&service.metadata.local())?;
    backends.retain(|(_, row)| row.state != BackendState::Removed);
    let mut listings = Vec::new();
    for (id, _) in &backends {
        listings.push(snapshots(&service.backends, *id, service.identity.cluster));
    }
    let listed = join_all(listings).await;

    let mut lines = Vec::new();
    for ((_, backend), times) in backends.iter().zip(listed) {
        let name = &backend.name;
        let Some(mut times) = times else {
            lines.push(format!(
                "Backend {name} cannot be listed, and may have backups with the key."
            ));
            continue;
        };
        times.retain(|&(time, index)| has_key(index, time));
        if !times.is_empty() {
            let count = counted(times.len() as u64, "automatic backup");
            let newest: Vec<_> = times
                .iter()
                .rev()
                .take(SHOWN)
                .map(|&(time, _)| moment(time))
                .collect();
            let more = if times.len() > SHOWN { " and earlier" } else { "" };
            lines.push(format!(
                "Backend {name} has {count} that can recover the key: {}{more}.",
                newest.join(", ")
            ));
        }
    }
    if let Some(file) = queries::backups(&service.metadata.local())?.completed
        && file.at >= key.created
    {
        if has_key(file.index, file.at.0) {
            lines.push(format!(
                "The backup file of {} can recover the key.",
                moment(file.at.0)
            ));
        }
        lines.push(
            "Only the newest backup file is tracked; the audit log has the others as `admin.backup`."
                .to_owned(),
        );
    }
    Ok(lines)
}
