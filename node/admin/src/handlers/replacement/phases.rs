//! The steps of a replacement that change the replicated state.

use std::sync::atomic::Ordering;
use std::time::Duration;

use node_cluster::backup::position::{JOB, Position};
use node_cluster::replacement::{exposed_in, marks};
use node_common::findings::Code;
use node_storage::jobs::{BackgroundTask, JobId, LocalNodeStatus, StatePoll, StepError, next_tick};
use node_storage::keys::Rotation;
use node_storage::node_report::LIVE_WITHIN;
use raft_machine::{queries, secrets};
use raft_types::commands::{ControlJob, JobChange, RetireNode};
use raft_types::secrets::{ChangeSecrets, Phase, Plan, Replacement, ReplacementKind};
use raft_types::{Command, Digest};

use super::plan::includes;
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::cluster::failed;

const INTERVAL: Duration = Duration::from_millis(250);

impl Administrator {
    /// Returns the task that advances replacements. Call it before S3 is served: it may have to hold back writes.
    pub fn drive_key_replacements(self) -> impl BackgroundTask {
        if let Ok(service) = self.service()
            && service.held_keys().is_ok_and(|held| held.was_shut_out())
        {
            service.keys.was_shut_out.store(true, Ordering::Relaxed);
        }
        ReplaceKeys {
            administrator: self,
            marked_at: 0,
            poll: StatePoll::default(),
        }
    }
}

struct ReplaceKeys {
    administrator: Administrator,
    marked_at: u64,
    poll: StatePoll,
}

impl BackgroundTask for ReplaceKeys {
    const NAME: &'static str = "key-replacement";

    async fn wait(&mut self) {
        match self.administrator.service() {
            Ok(service) => self.poll.next(&service.metadata, INTERVAL).await,
            Err(_) => next_tick(INTERVAL).await,
        }
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.administrator.service()?;
        if !service.has_keys_to_replace()? {
            self.poll.set_idle();
            return Ok(());
        }
        Ok(Box::pin(service.advance_keys(&mut self.marked_at)).await?)
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem = why.map(|why| format!("it cannot replace the keys: {why}"));
        status.set_problem(Code::KeyReplacementFailing, problem);
    }
}

impl AdminService {
    fn has_keys_to_replace(&self) -> Result<bool, Error> {
        let row = secrets::replacement(&self.metadata.local())?;
        Ok(row.is_some_and(|row| row.phase < Phase::Done) || self.keys.awaits_marks().map_err(failed)?)
    }

    /// `marked_at` is the start of the last phase in which this node marked its secrets.
    async fn advance_keys(&self, marked_at: &mut u64) -> Result<(), Error> {
        let is_rebuilding = queries::rebuild_pending(&self.metadata.local())?;
        match self.last_replacement().await? {
            Some(row) if row.is_fenced() && *marked_at != row.phase_index => {
                self.mark_secrets(self.all_credentials()?).await?;
                self.remove_outsiders(&row).await?;
                *marked_at = row.phase_index;
                Ok(())
            }
            _ if is_rebuilding || !self.metadata.leads() => Ok(()),
            Some(row) => Box::pin(self.lead_phase(&row)).await,
            None => {
                // A recovery through the library has not applied the kit's marks.
                let node = self.config.lock().node.clone();
                let mut ids = Vec::from_iter(marks(&node).map_err(failed)?);
                ids.extend(exposed_in(&self.metadata.local(), &self.agreement.secret)?);
                self.keys.revoke(&ids).await.map_err(failed)?;
                let mut plan = Plan {
                    id: Digest([0; 32]),
                    kind: ReplacementKind::Recovered,
                    members: Vec::new(),
                    lost: Vec::new(),
                };
                getrandom::fill(&mut plan.id.0).map_err(|error| failed(error.to_string()))?;
                self.change_replacement(ChangeSecrets::Begin(plan)).await
            }
        }
    }

    async fn lead_phase(&self, row: &Replacement) -> Result<(), Error> {
        let has_backups = self.backup_config().enabled;
        let backup_job = queries::job(&self.metadata.local(), JOB)?;
        let served_runs = Position::read(&self.metadata.local())?.runs;
        match row.phase {
            Phase::Rewrap => {
                // Secrets that changed while fenced were sealed under the old cluster secret. The mark of the
                // plan's id keeps a repetition from marking later ones.
                if row.plan.kind == ReplacementKind::ShutOut && !self.is_marked(row.plan.id) {
                    let mut known = self.stored_credentials()?;
                    known.push((String::new(), row.plan.id));
                    self.mark_secrets(known).await?;
                }
                if self.rewrap_obstacle().await?.is_some() {
                    return Ok(());
                }
                if row.plan.kind != ReplacementKind::MasterKey {
                    self.keys.mark_exposed().await.map_err(failed)?;
                }
            }
            Phase::RotateKeys => {
                Box::pin(self.keys.replace_exposed()).await.map_err(failed)?;
                self.run_once(JobId::Rewrap.name()).await?;
                // Before the phase ends, so that a crash cannot lose the request.
                if has_backups {
                    self.run_once(JOB).await?;
                }
            }
            Phase::Backup if !has_backups || served_runs >= backup_job.runs_requested => {}
            _ => return Ok(()),
        }
        let complete = ChangeSecrets::Complete(self.step_of(row));
        self.change_replacement(complete).await
    }

    async fn run_once(&self, job: &str) -> Result<(), Error> {
        let run = Command::ControlJob(ControlJob {
            job: job.to_owned(),
            change: JobChange::Run,
        });
        Box::pin(self.metadata.execute(run))
            .await
            .map(drop)
            .map_err(failed)
    }

    /// What keeps the old master key in use.
    pub(super) async fn rewrap_obstacle(&self) -> Result<Option<String>, Error> {
        let reports = self.latest_reports().await?.into_values();
        let live = reports.filter(|received| received.age < LIVE_WITHIN);
        let nodes: Vec<_> = live.map(|received| received.report.about).collect();
        // Read first: a version that is recorded later may not wrap all keys yet.
        let versions = self.keys.masters.versions().map_err(failed)?;
        if self.keys.rotation(&nodes).map_err(failed)? != Rotation::Complete {
            return Ok(Some(
                "the master key rotation, which `keys list` shows".to_owned(),
            ));
        }
        let newest = versions.last().and_then(|known| self.keys.masters.id_of(known));
        let held = self.held_keys()?;
        let remedy = "a new master key; in Vault, revoke the lost token, and then rotate the Transit key";
        Ok(newest
            .filter(|id| held.is_exposed_master(id))
            .map(|_| remedy.to_owned()))
    }

    /// Removes the nodes outside a fence, and keeps their disks. Returns the unfinished removals.
    pub(super) async fn remove_outsiders(&self, row: &Replacement) -> Result<Vec<String>, Error> {
        let mut nodes = queries::nodes(&self.metadata.local())?;
        nodes.retain(|(_, node)| row.is_fenced() && !includes(&row.plan.members, node.name.as_str()));
        let mut unfinished = Vec::new();
        for (node, record) in nodes {
            if !record.leaving {
                let retire = Command::RetireNode(RetireNode { node });
                Box::pin(self.metadata.execute(retire)).await.map_err(failed)?;
            }
            unfinished.push(format!("the removal of {}", record.name));
        }
        Ok(unfinished)
    }
}

#[cfg(test)]
mod tests {
    use node_storage::testing::World;

    use super::*;

    #[tokio::test]
    async fn the_backup_phase_waits_for_its_snapshot() {
        let world = Box::pin(World::new()).await;
        let service = crate::tests::admin_service(&world);
        service.config.lock().node.backup.enabled = true;
        let row = || secrets::replacement(&world.metadata.local()).unwrap().unwrap();
        let begin = ChangeSecrets::Begin(Plan {
            id: Digest([1; 32]),
            kind: ReplacementKind::Recovered,
            members: Vec::new(),
            lost: Vec::new(),
        });
        service.change_replacement(begin).await.unwrap();
        let rewrapped = ChangeSecrets::Complete(service.step_of(&row()));
        service.change_replacement(rewrapped).await.unwrap();
        Box::pin(service.lead_phase(&row())).await.unwrap();

        let mut position = Position::read(&world.metadata.local()).unwrap();
        position.incarnation = world.identity.incarnation.counter.0;
        position.next = row().phase_index + 1;
        for (runs, phase) in [(0, Phase::Backup), (1, Phase::Done)] {
            position.runs = runs;
            Box::pin(position.save(&world.metadata)).await.unwrap();
            Box::pin(service.lead_phase(&row())).await.unwrap();
            assert_eq!(row().phase, phase);
        }
    }
}
