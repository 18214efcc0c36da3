//! Shows and ends the hold that a recovery puts on jobs.

use std::collections::BTreeMap;

use api_admin::AdminCaller;
use node_common::audit;
use node_common::findings::{Code, Finding};
use node_storage::jobs::{AfterRecovery, HELD_AFTER_RECOVERY, JobId};
use raft_machine::{ReadTables, RecoveryHold, queries};
use raft_types::commands::TransferChange;
use raft_types::keys::TransferKey;
use raft_types::{Outcome, Rejection};

use crate::base::error::Error;
use crate::base::service::AdminService;

impl AdminService {
    /// The jobs that have yet to be resumed.
    pub(crate) fn held_jobs(
        &self,
        tables: &impl ReadTables,
    ) -> Result<BTreeMap<&'static str, AfterRecovery>, Error> {
        let hold = RecoveryHold::read(tables)?;
        let mut jobs = self.local_status.job_status.holdable();
        jobs.retain(|job, _| hold.as_ref().is_some_and(|hold| hold.holds(job)));
        Ok(jobs)
    }

    pub(crate) fn hold_problem(&self, tables: &impl ReadTables) -> Result<Option<Finding>, Error> {
        let jobs = Vec::from_iter(self.held_jobs(tables)?.into_keys()).join(", ");
        Ok((!jobs.is_empty()).then(|| {
            let what = format!("jobs are held since a recovery ({jobs}); review and resume them with `holdfast admin jobs held`");
            Finding::new(Code::JobsHeld, what)
        }))
    }

    pub(crate) async fn resume_held(&self, admin: &AdminCaller, jobs: &[String]) -> Result<(), Error> {
        let holdable = Vec::from_iter(self.local_status.job_status.holdable().into_keys());
        if let Some(unknown) = jobs.iter().find(|job| !holdable.contains(&job.as_str())) {
            return Err(Error::NotFound(format!(
                "a recovery holds no job {unknown:.64}; valid jobs are {}",
                holdable.join(", ")
            )));
        }
        while let Some(hold) = self.query(|tables| Ok(RecoveryHold::read(tables)?)).await? {
            let stays_held = |job: &str| hold.holds(job) && !jobs.iter().any(|named| named == job);
            if !stays_held(JobId::Rebalance.name()) && stays_held(JobId::Replicate.name()) {
                return Err(Error::Refused(
                    "rebalance moves nothing while replicate is held; resume both".to_owned(),
                ));
            }
            let is_any_left = holdable.iter().any(|job| stays_held(job));
            let command = if is_any_left {
                hold.resume(jobs)
            } else {
                RecoveryHold::end()
            };
            match self.metadata.execute(command).await? {
                Outcome::Done => {
                    audit!(WARN, "admin.job", %admin, job = jobs.join(","), action = "Resume", "admin resumed jobs after a recovery");
                    break;
                }
                // Another admin has resumed other jobs.
                Outcome::Rejected(Rejection::Changed) => {}
                outcome => {
                    return Err(Error::Internal(format!(
                        "unexpected outcome of ControlJob: {outcome:?}"
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Refuses runs that overwrite or delete while transfers are held. A scheduled script that starts one has not
/// reviewed the recovery.
pub(crate) fn check_transfer(
    tables: &impl ReadTables,
    key: &TransferKey,
    change: &TransferChange,
) -> Result<(), Error> {
    if RecoveryHold::on(tables, JobId::Transfer.name())?.is_none() {
        return Ok(());
    }
    let row = queries::transfer(tables, key.bucket, key.transfer)?;
    let is_destructive = match change {
        TransferChange::Start(spec) => {
            spec.is_export || spec.updates || spec.deletes || row.is_some_and(|row| row.is_committed)
        }
        change => *change == TransferChange::Commit,
    };
    if is_destructive {
        return Err(Error::Refused(format!(
            "this run could overwrite or delete newer data, and the job transfer is {HELD_AFTER_RECOVERY}"
        )));
    }
    Ok(())
}
