//! Shows and ends the wait of deletions after a cold start.

use api_admin::AdminCaller;
use api_admin::proto::{HeldJob, HeldWork};
use node_common::findings::{Code, Finding};
use node_common::{audit, chain};
use node_storage::replicas::KeptReplicas;
use node_storage::replicas::markers::{Conflict, DeletionWait, MarkerError};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::{BackendId, BackendName};

use crate::base::error::Error;
use crate::base::service::AdminService;

/// The name under which `jobs held` lists the wait.
pub(super) const DELETIONS: &str = "deletions";

impl AdminService {
    /// The backends at which deletions wait. Empty during a conflict, which stops them whatever an operator resumes.
    fn waiting_backends(&self, tables: &impl ReadTables) -> Result<Vec<(BackendId, BackendName)>, Fault> {
        let wait = self.backends.deletion_wait(tables)?;
        if wait.is_empty() || Conflict::read(tables)?.is_some() {
            return Ok(Vec::new());
        }
        let rows = queries::backends(tables)?.into_iter();
        let waiting = rows.filter(|(id, _)| wait.contains(*id));
        Ok(waiting.map(|(id, row)| (id, row.name)).collect())
    }

    pub(crate) fn deletion_wait_note(&self, tables: &impl ReadTables) -> Result<Option<Finding>, Error> {
        let backends = self.waiting_backends(tables)?;
        let names = Vec::from_iter(backends.iter().map(|(_, name)| name.as_str())).join(", ");
        Ok((!backends.is_empty()).then(|| {
            let what = format!(
                "deletions at {names} wait after a cold start, in case this cluster is a copy of one that still runs: \
                 by default for 20 minutes, or 2 hours under a request budget. If it is no copy, `holdfast admin jobs \
                 held --resume {DELETIONS}` ends the wait"
            );
            Finding::new(Code::DeletionsWaiting, what)
        }))
    }

    /// The wait as an entry of `jobs held`.
    pub(super) fn waiting_deletions(&self, tables: &impl ReadTables) -> Result<Option<HeldJob>, Error> {
        let mut job = HeldJob::default();
        DELETIONS.clone_into(&mut job.name);
        for (id, name) in self.waiting_backends(tables)? {
            let counters = queries::backend_counters(tables, id)?;
            let work = HeldWork {
                action: format!(
                    "delete garbage from {name}; if this cluster is a copy, its original loses that data"
                ),
                items: counters.garbage,
                bytes: counters.garbage_bytes,
            };
            job.work.push(work);

            // Only the leader knows whether a request for a sweep is waiting.
            let kept = KeptReplicas::read(tables, id)?.total();
            if kept.replicas > 0 {
                let work = HeldWork {
                    action: format!(
                        "delete the replicas that no metadata refers to from {name}, if `jobs run sweep` or a removal has \
                     requested that"
                    ),
                    items: kept.replicas,
                    bytes: kept.bytes,
                };
                job.work.push(work);
            }
        }
        Ok((!job.work.is_empty()).then_some(job))
    }

    pub(super) async fn end_deletion_wait(&self, admin: &AdminCaller) -> Result<(), Error> {
        let stored = self.query(|tables| Ok(DeletionWait::read(tables)?));
        if stored.await?.is_empty() {
            return Ok(());
        }
        match DeletionWait::end(&self.metadata, |_| true).await {
            Ok(()) => {
                audit!(WARN, "admin.job", %admin, job = DELETIONS, action = "Resume", "admin ended the wait of deletions after a cold start");
                Ok(())
            }
            Err(MarkerError::Execute(error)) => Err(error.into()),
            Err(error) => Err(Error::Internal(chain(&error))),
        }
    }
}
