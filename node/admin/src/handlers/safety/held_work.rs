//! Counts what each held job would do if it were resumed now.

mod expiring;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_admin::proto::{HeldJob, HeldJobs, HeldWork};
use bytes::Bytes;
use node_cluster::backup::position::JOB as BACKUP;
use node_planner::SealedEpochs;
use node_planner::repair::{Lane, preview};
use node_storage::jobs::{
    ExpiredItem, ExpiryScan, JobId, KEY_DESTRUCTION, Progress, RebalancePlan, UPLOAD_EXPIRY,
    due_history_changes, goals, holds_drain, holds_sweep, holds_transfer, stale_uploads,
};
use node_storage::metadata::ExpiryTime;
use node_storage::replicas::{Backends, StoragePolicy};
use node_storage::rows;
use raft::View;
use raft_machine::{Fault, RecoveryHold, history, named_keys, queries};
use raft_time::Age as _;
use raft_types::history::HistoryChange;
use raft_types::named_key::NamedKeyState;
use raft_types::records::{BackendState, TransferPhase, TransferRecord};

use crate::base::error::Error;
use crate::base::service::AdminService;

/// How long the rows of one job are counted.
const TIME_PER_JOB: Duration = Duration::from_secs(5);

const MAX_ENTRIES: usize = 100;

const MAX_UPLOADS: usize = 100_000;

impl AdminService {
    pub(super) async fn held_work(&self) -> Result<HeldJobs, Error> {
        let policy = self.committed_policy().await?;
        let names = self.held_jobs(&self.metadata.local())?.into_keys();
        let backends = Arc::clone(&self.backends);
        let now = self.metadata.expiry_now();
        self.query(move |view| {
            let mut held = HeldJobs::default();
            let Some(hold) = RecoveryHold::read(view)? else {
                return Ok(held);
            };
            for name in names {
                let count = Count::new(view, &backends, &policy, now);
                held.jobs.push(count.job(name, &hold)?);
            }
            Ok(held)
        })
        .await
    }
}

struct Count<'a> {
    view: &'a View,
    now: ExpiryTime,
    backends: &'a Backends,
    policy: &'a StoragePolicy,
    began: Instant,
    work: BTreeMap<String, HeldWork>,
    is_partial: bool,
}

impl<'a> Count<'a> {
    fn new(view: &'a View, backends: &'a Backends, policy: &'a StoragePolicy, now: ExpiryTime) -> Self {
        Self {
            view,
            now,
            backends,
            policy,
            began: raft_time::monotonic(),
            work: BTreeMap::new(),
            is_partial: false,
        }
    }

    fn job(mut self, name: &str, hold: &RecoveryHold) -> Result<HeldJob, Fault> {
        match JobId::ALL.into_iter().find(|job| job.name() == name) {
            Some(JobId::Collect) => self.garbage(hold)?,
            Some(JobId::Sweep) => self.sweeps(hold)?,
            Some(JobId::Drain) => self.drains(hold)?,
            Some(JobId::Replicate) => self.placement()?,
            Some(JobId::Rebalance) => self.rebalance()?,
            Some(JobId::Lifecycle) => self.lifecycle()?,
            Some(JobId::History) => self.history()?,
            Some(JobId::ReplicateBuckets) => self.replication()?,
            Some(JobId::Transfer) => self.transfers(hold)?,
            Some(job @ (JobId::EncryptExisting | JobId::DecryptExisting)) => self.conversion(job)?,
            None if name == KEY_DESTRUCTION => self.destructions()?,
            None if name == UPLOAD_EXPIRY => self.uploads()?,
            None if name == BACKUP => {
                let earlier =
                    queries::identity(self.view)?.map_or(0, |identity| identity.incarnation.counter.0 - 1);
                self.add(
                    "delete the backups of earlier incarnations after backup.retention",
                    earlier.into(),
                    0,
                );
            }
            _ => self.is_partial = true,
        }
        Ok(self.finish(name))
    }

    fn finish(self, name: &str) -> HeldJob {
        HeldJob {
            name: name.to_owned(),
            work: self.work.into_values().collect(),
            partial: self.is_partial,
        }
    }

    fn add(&mut self, action: &str, items: u64, bytes: u64) {
        let fits = self.work.len() < MAX_ENTRIES || self.work.contains_key(action);
        let action = if fits { action } else { "further work of this kind" };
        let work = self.work.entry(action.to_owned()).or_default();
        action.clone_into(&mut work.action);
        work.items += items;
        work.bytes += bytes;
    }

    fn is_out_of_time(&mut self) -> bool {
        self.is_partial |= self.began.age() > TIME_PER_JOB;
        self.is_partial
    }

    fn is_requested(&self, job: JobId) -> Result<bool, Fault> {
        let record = queries::job(self.view, job.name())?;
        Ok(Progress::of(&record).is_active(&record))
    }

    fn garbage(&mut self, hold: &RecoveryHold) -> Result<(), Fault> {
        for (backend, _) in queries::backends(self.view)? {
            for row in rows::garbage(self.view, backend) {
                let (key, record) = row?;
                if key.died > hold.index || self.is_out_of_time() {
                    break;
                }
                self.add(
                    "delete files that the recovered state lists as garbage",
                    1,
                    record.stored,
                );
            }
        }
        Ok(())
    }

    fn sweeps(&mut self, hold: &RecoveryHold) -> Result<(), Fault> {
        let sealed = SealedEpochs::read(self.view)?;
        for (backend, _) in queries::backends(self.view)? {
            for task in sealed.outstanding(backend) {
                if holds_sweep(hold, self.view, task.incarnation)? {
                    self.add(&format!("sweep epochs of incarnation {}", task.incarnation), 1, 0);
                }
            }
        }
        Ok(())
    }

    fn drains(&mut self, hold: &RecoveryHold) -> Result<(), Fault> {
        for (backend, row) in queries::backends(self.view)? {
            if row.state == BackendState::Draining && holds_drain(hold, &row) {
                let verb = if row.is_to_be_removed() {
                    "empty and remove"
                } else {
                    "empty"
                };
                let counters = queries::backend_counters(self.view, backend)?;
                self.add(
                    &format!("{verb} backend {}", row.name),
                    counters.replicas,
                    counters.stored_bytes,
                );
            }
        }
        Ok(())
    }

    fn placement(&mut self) -> Result<(), Fault> {
        let goals = goals(self.backends, self.view, self.policy)?;
        for row in rows::live_blobs(self.view) {
            let (_, record) = row?;
            if self.is_out_of_time() {
                break;
            }
            let planned = preview(goals.of(&record), &record);
            if planned.removals.is_empty() || Lane::of(&record) == Lane::Suspect {
                continue;
            }
            let verb = match (record.present() > 0, planned.after.present() > 0) {
                (false, true) => "decode",
                (true, false) => "encode",
                _ if planned.writes.is_empty() => "remove surplus files of",
                _ => "move",
            };
            let before = record.redundancy().saturating_sub(1);
            let after = planned.after.redundancy().saturating_sub(1);
            let size = record.content.map_or(0, |content| content.size);
            self.add(
                &format!("{verb} blobs; survivable backend failures: {before} now, {after} after"),
                1,
                size,
            );
        }
        Ok(())
    }

    fn rebalance(&mut self) -> Result<(), Fault> {
        if self.policy.maintenance.rebalance.interval.is_some() || self.is_requested(JobId::Rebalance)? {
            let plan = RebalancePlan::new(self.backends, self.view)?;
            for (_, bytes) in plan.balance.flows() {
                self.add(
                    "move replicas between backends",
                    bytes.div_ceil(plan.mean_bytes),
                    bytes,
                );
            }
        }
        Ok(())
    }

    fn lifecycle(&mut self) -> Result<(), Fault> {
        for (id, bucket) in queries::buckets_after(self.view, None, usize::MAX)? {
            let Some(mut scan) = ExpiryScan::new(
                &self.policy.automation,
                self.view,
                (id, &bucket),
                Bytes::new(),
                self.now,
            )?
            else {
                continue;
            };
            let name = &bucket.name;
            scan.enable_transitions(self.backends, self.view, self.policy, name)?;
            let mut is_any_due = false;
            while !self.is_out_of_time()
                && let Some(page) = scan.next_page(self.view)?
            {
                let transitions = scan.take_transitions();
                is_any_due |= !page.is_empty() || !transitions.is_empty();
                for expired in page {
                    let what = if let ExpiredItem::Upload(_) = expired.what {
                        "abort uploads"
                    } else {
                        "expire versions"
                    };
                    self.add(
                        &format!("{what} in bucket {name} by rule {:?}", expired.rule),
                        1,
                        expired.size,
                    );
                }
                for due in transitions {
                    self.add(
                        &format!(
                            "move versions in bucket {name} to {} by rule {:?}",
                            due.class, due.rule
                        ),
                        1,
                        due.size,
                    );
                }
            }
            if !is_any_due {
                self.add(
                    &format!("apply the rules of bucket {name} when they fall due"),
                    0,
                    0,
                );
            }
        }
        Ok(())
    }

    fn history(&mut self) -> Result<(), Fault> {
        for row in rows::histories(self.view) {
            let (id, record) = row?;
            if self.is_out_of_time() {
                break;
            }
            let Some(name) = history::live_or_deleted_bucket(self.view, id)?.map(|bucket| bucket.name) else {
                continue;
            };
            if record.versions > 0 || record.deleted.is_some() {
                let action =
                    format!("expire the history of bucket {name} as it leaves its window and snapshots");
                let retained = history::retained_bytes(self.view, id, &record)?;
                self.add(&action, record.versions, retained);
            }
            for change in due_history_changes(self.view, id, &record, self.now)? {
                if let HistoryChange::DeleteSnapshot(_) = change {
                    self.add(&format!("delete expired snapshots of bucket {name}"), 1, 0);
                }
            }
        }
        Ok(())
    }

    fn replication(&mut self) -> Result<(), Fault> {
        for (id, site) in raft_machine::replication::sites(self.view)? {
            if let Some(bucket) = queries::bucket(self.view, id)?.filter(|_| site.has_rule) {
                let action = format!(
                    "compare bucket {} with its destination, and send what that lacks",
                    bucket.name
                );
                self.add(&action, site.pending, 0);
            }
        }
        Ok(())
    }

    fn uploads(&mut self) -> Result<(), Fault> {
        let Some(timeout) = self.policy.maintenance.stale_uploads else {
            return Ok(());
        };
        let stale = stale_uploads(self.view, timeout, self.now, MAX_UPLOADS)?;
        self.is_partial = stale.len() >= MAX_UPLOADS;
        for (id, bucket) in queries::buckets_after(self.view, None, usize::MAX)? {
            let open = queries::bucket_counters(self.view, id)?;
            if open.uploads > 0 {
                let due = stale.iter().filter(|upload| upload.bucket == id).count();
                self.add(
                    &format!(
                        "abort open uploads in bucket {} once they are stale, {due} of them now",
                        bucket.name
                    ),
                    open.uploads,
                    open.part_bytes,
                );
            }
        }
        Ok(())
    }

    fn destructions(&mut self) -> Result<(), Fault> {
        for (name, key) in named_keys::all(self.view)? {
            if key.state == NamedKeyState::Scheduled {
                self.add(
                    &format!("destroy key {name} when it is due, and so erase its objects"),
                    1,
                    0,
                );
            }
        }
        Ok(())
    }

    fn conversion(&mut self, job: JobId) -> Result<(), Fault> {
        if self.is_requested(job)? {
            for (bucket, _) in queries::buckets_after(self.view, None, usize::MAX)? {
                let counters = queries::bucket_counters(self.view, bucket)?;
                self.add(
                    "rewrite those versions that are not converted yet",
                    counters.objects + counters.versions,
                    counters.bytes,
                );
            }
        }
        Ok(())
    }

    fn transfers(&mut self, hold: &RecoveryHold) -> Result<(), Fault> {
        for (key, row) in queries::transfers(self.view)? {
            if !holds_transfer(hold, &row) || !self.may_run_again(&row)? {
                continue;
            }
            let Some(bucket) = queries::bucket(self.view, key.bucket)? else {
                continue;
            };
            let counters = queries::bucket_counters(self.view, key.bucket)?;
            let store = &row.spec.store;
            let effect = if row.is_cancelled {
                format!("remove the objects that are only at {store}")
            } else if row.spec.is_export {
                format!("overwrite what differs at {store}, even if it is newer")
            } else if row.is_committed {
                format!("delete the originals at {store} that no object needs")
            } else if row.spec.deletes {
                format!("overwrite and delete objects to match {store}")
            } else if row.spec.updates {
                format!("overwrite objects to match {store}")
            } else {
                format!("add the objects of {store}")
            };
            let action = format!("transfer {} of bucket {}: {effect}", key.transfer, bucket.name);
            if row.spec.is_export {
                self.add(&action, counters.objects, counters.bytes);
            } else {
                self.add(&action, row.originals.objects, row.originals.bytes);
            }
        }
        Ok(())
    }

    fn may_run_again(&self, row: &TransferRecord) -> Result<bool, Fault> {
        let backend = row
            .spec
            .backend
            .map(|backend| queries::backend(self.view, backend))
            .transpose()?;
        let is_import = backend
            .flatten()
            .is_some_and(|backend| backend.state != BackendState::Removed);
        Ok(row.progress.phase != TransferPhase::Done
            || (!row.is_cancelled && (row.spec.follow_ms > 0 || is_import)))
    }
}
