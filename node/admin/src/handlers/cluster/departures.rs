//! Retires machines, and removes the disks that `holdfast join` has marked as replaced.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{BackendAction, ChangeBackendRequest, RetireMachineRequest, Retirement};
use node_cluster::enrollment::disks;
use node_common::findings::Code;
use node_config::BackendSettings;
use node_planner::RoutingStrategy;
use node_storage::jobs::{BackgroundTask, JobId, LocalNodeStatus, StepError, next_tick};
use raft_machine::queries;
use raft_time::{Clock, SystemClock};
use raft_types::commands::{ControlJob, JobChange, RetireNode};
use raft_types::records::{BackendRecord, BackendState};
use raft_types::{BackendId, BackendName, Command, NodeId, NodeName};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, by_node, is_recent, no_leader};
use crate::handlers::settings::refused;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long one call waits for a node's removal.
const REMOVAL_MS: u64 = 60_000;
/// Garbage rows that are read to estimate when the last one is deleted.
const GARBAGE_ROWS: usize = 1000;

impl Administrator {
    /// On the leader, carries each replaced disk through its drain and out of the settings.
    pub fn finish_replacements(self) -> impl BackgroundTask {
        RemoveReplacedDisks {
            administrator: self,
            finished_at: None,
        }
    }
}

struct RemoveReplacedDisks {
    administrator: Administrator,
    /// A revision of the settings in which no disk is being replaced.
    finished_at: Option<u64>,
}

impl BackgroundTask for RemoveReplacedDisks {
    const NAME: &'static str = "replaced-disks";

    async fn wait(&mut self) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.administrator.service()?;
        let revision = service.agreement.revision().ok();
        let is_due = service.metadata.leads() && revision != self.finished_at;
        if is_due && Box::pin(service.advance_replacements()).await? {
            self.finished_at = revision;
        }
        Ok(())
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem = why.map(|why| format!("it cannot remove a replaced disk: {why}"));
        status.set_problem(Code::DiskReplacementFailing, problem);
    }
}

impl AdminService {
    /// A machine's node and disks. After a restore, and before its first start, it has only disks.
    pub(crate) fn machine(&self, name: &NodeName) -> Result<(Option<NodeId>, Vec<BackendSettings>), Error> {
        let node = queries::node_by_name(&self.metadata.local(), name)?;
        let mut disks = self.current_settings()?.backends.clone();
        disks.retain(|backend| backend.node() == Some(name));
        if node.is_none() && disks.is_empty() {
            return Err(Error::NotFound(format!(
                "there is no node {name} and no disk of it; see `holdfast admin cluster nodes list`"
            )));
        }
        Ok((node.map(|(id, _)| id), disks))
    }

    pub(crate) async fn is_running(&self, node: NodeId) -> Result<bool, Error> {
        let overview = self.settled_overview().await.ok_or_else(no_leader)?;
        let nodes = queries::nodes(&self.metadata.local())?;
        let reports = by_node(&nodes, &overview.reports);
        Ok(node == self.agreement.node || reports.get(&node).is_some_and(|received| is_recent(received.age)))
    }

    pub(super) fn backend_row(
        &self,
        name: &BackendName,
    ) -> Result<Option<(BackendId, BackendRecord)>, Error> {
        Ok(queries::backend_by_name(&self.metadata.local(), name)?)
    }

    /// Returns whether no disk is being replaced.
    async fn advance_replacements(&self) -> Result<bool, Error> {
        let settings = self.current_settings()?;
        for (lost, successor) in &settings.replaced {
            // Until the new disk is active, the replicas would fill the other disks.
            let is_expected = settings.backends.iter().any(|backend| backend.name == *successor)
                && !settings.replaced.contains_key(successor);
            if is_expected
                && self
                    .backend_row(successor)?
                    .is_none_or(|(_, row)| row.state == BackendState::Attaching)
            {
                continue;
            }
            if self.backend_row(lost)?.is_some() {
                self.drain_lost(lost.as_str()).await?;
                self.abandon_if_empty(lost.as_str()).await?;
                continue;
            }
            // Repair has used the other disks if the machine was down for long.
            if settings.maintenance.rebalance.strategy == RoutingStrategy::Spread {
                let run = ControlJob {
                    job: JobId::Rebalance.name().to_owned(),
                    change: JobChange::Run,
                };
                self.metadata.execute(Command::ControlJob(run)).await?;
            }
            self.agreement
                .edit(|json| disks::forget(lost.as_str(), json))
                .await
                .map_err(refused)?;
        }
        Ok(settings.replaced.is_empty())
    }

    pub(super) async fn retire(
        &self,
        admin: &AdminCaller,
        request: &RetireMachineRequest,
    ) -> Result<Retirement, Error> {
        let name = NodeName::new(request.node.as_str()).map_err(|error| Error::Invalid(error.to_string()))?;
        let nodes = self.query(|tables| Ok(queries::nodes(tables)?)).await?;
        let (node, own_disks) = self.machine(&name)?;
        let mut is_running = false;
        if let Some(node) = node {
            if nodes.len() == 1 {
                return Err(Error::Refused(format!(
                    "{name} is the only node; add a machine first"
                )));
            }
            self.keeps_majority(node, None).await?;
            is_running = self.is_running(node).await?;
        }
        if let Some(why) = self
            .current_settings()?
            .unmet_spread(|name| own_disks.iter().all(|disk| disk.name != *name))
        {
            return Err(Error::Refused(format!(
                "without {name}, {why}; add a machine or change that setting first"
            )));
        }
        let mut progress = Retirement {
            done: true,
            ..Retirement::default()
        };
        for disk in &own_disks {
            if let Some((id, row)) = self.backend_row(&disk.name)? {
                progress.done = false;
                Box::pin(self.retire_disk(admin, &row, request.now || !is_running)).await?;
                self.add_progress(id, &row, &mut progress).await?;
            }
        }
        if !progress.done {
            return Ok(progress);
        }
        // Files that hold all settings would be left out of date. Their operator deletes the entries.
        if self.config.lock().cluster.file.is_managed() {
            let forget = |json: &mut _| {
                for disk in &own_disks {
                    disks::forget(disk.name.as_str(), json);
                }
            };
            self.agreement.edit(forget).await.map_err(refused)?;
        }
        if let Some(node) = node {
            self.wish(admin, Command::RetireNode(RetireNode { node })).await?;
            if node != self.agreement.node {
                self.until_gone(node, name.as_str(), REMOVAL_MS).await?;
            }
        }
        Ok(progress)
    }

    pub(super) async fn retire_disk(
        &self,
        admin: &AdminCaller,
        row: &BackendRecord,
        skips_cleanup: bool,
    ) -> Result<(), Error> {
        let action = match row.state {
            BackendState::Attaching => BackendAction::Remove,
            _ if !row.is_to_be_removed() => BackendAction::DrainAndRemove,
            _ if skips_cleanup => return self.abandon_if_empty(row.name.as_str()).await,
            _ => return Ok(()),
        };
        self.change_backend(
            admin,
            ChangeBackendRequest {
                backend: row.name.to_string(),
                action: action.into(),
            },
        )
        .await
    }

    pub(crate) async fn add_progress(
        &self,
        id: BackendId,
        row: &BackendRecord,
        progress: &mut Retirement,
    ) -> Result<(), Error> {
        let drains = self.drains().await?;
        let Some(mut drain) = drains
            .into_iter()
            .find(|drain| drain.backend == row.name.as_str())
        else {
            // The leader has yet to start the drain of a lost disk.
            let left = queries::backend_counters(&self.metadata.local(), id)?;
            progress.bytes += left.stored_bytes;
            progress.bytes_left += left.stored_bytes;
            progress.replicas_left += left.replicas;
            return Ok(());
        };
        let garbage = queries::garbage(&self.metadata.local(), id, u64::MAX, None, GARBAGE_ROWS)?;
        if drain.replicas_left == 0
            && !drain.abandons
            && let Some((_, newest)) = garbage.last()
        {
            let min_age = self.current_settings()?.garbage.min_age.as_millis() as u64;
            let waited = if garbage.len() < GARBAGE_ROWS {
                SystemClock.now().0.saturating_sub(newest.since.0)
            } else {
                0
            };
            drain.remaining_ms = Some(min_age.saturating_sub(waited));
            if waited < min_age {
                drain.waits_for = vec!["the old copies are kept for garbage.min_age".to_owned()];
            }
            drain
                .waits_for
                .push("all data has moved, so `--now` can finish without cleaning the disk".to_owned());
        }
        progress.bytes += drain.bytes;
        progress.bytes_left += drain.bytes_left;
        progress.replicas_left += drain.replicas_left;
        progress.remaining_ms = progress.remaining_ms.max(drain.remaining_ms);
        progress.waits_for.extend(drain.waits_for);
        Ok(())
    }
}
