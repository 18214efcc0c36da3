//! Counts what would end if the expiry clock showed a given time.

use std::sync::Arc;

use api_admin::proto::HeldJob;
use node_storage::jobs::{JobId, KEY_DESTRUCTION, UPLOAD_EXPIRY, due_history_changes, stale_uploads};
use node_storage::metadata::ExpiryTime;
use node_storage::rows;
use raft_machine::{Fault, history, named_keys};
use raft_types::MillisUtc;
use raft_types::history::HistoryChange;
use raft_types::named_key::NamedKeyState;

use super::{Count, MAX_UPLOADS};
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Removed versions that are counted in one bucket.
const MAX_REMOVALS: usize = 100_000;

impl AdminService {
    pub(crate) async fn expiring_work(&self, now: MillisUtc) -> Result<Vec<HeldJob>, Error> {
        let policy = self.committed_policy().await?;
        let backends = Arc::clone(&self.backends);
        self.query(move |view| {
            let mut jobs = Vec::new();
            for name in [
                KEY_DESTRUCTION,
                JobId::History.name(),
                JobId::Lifecycle.name(),
                UPLOAD_EXPIRY,
            ] {
                let count = Count::new(view, &backends, &policy, ExpiryTime::assumed(now.0));
                jobs.push(count.expiring(name)?);
            }
            jobs.retain(|job| job.partial || !job.work.is_empty());
            Ok(jobs)
        })
        .await
    }
}

impl Count<'_> {
    fn expiring(mut self, name: &str) -> Result<HeldJob, Fault> {
        match name {
            KEY_DESTRUCTION => self.expiring_keys()?,
            UPLOAD_EXPIRY => self.expiring_uploads()?,
            _ if name == JobId::History.name() => self.expiring_history()?,
            _ => self.lifecycle()?,
        }
        self.work.retain(|_, work| work.items > 0);
        Ok(self.finish(name))
    }

    fn expiring_keys(&mut self) -> Result<(), Fault> {
        for (name, key) in named_keys::all(self.view)? {
            if key.state == NamedKeyState::Scheduled
                && key.destruction.is_some_and(|due| self.now.has_reached(due))
            {
                self.add(&format!("destroy key {name}, and so erase its objects"), 1, 0);
            }
        }
        Ok(())
    }

    fn expiring_uploads(&mut self) -> Result<(), Fault> {
        if let Some(timeout) = self.policy.maintenance.stale_uploads {
            let stale = stale_uploads(self.view, timeout, self.now, MAX_UPLOADS)?.len();
            self.is_partial = stale >= MAX_UPLOADS;
            self.add("abort stale uploads", stale as u64, 0);
        }
        Ok(())
    }

    fn expiring_history(&mut self) -> Result<(), Fault> {
        let mut has_more = false;
        for row in rows::histories(self.view) {
            let (id, record) = row?;
            if self.is_out_of_time() {
                break;
            }
            let Some(name) = history::live_or_deleted_bucket(self.view, id)?.map(|bucket| bucket.name) else {
                continue;
            };
            for change in due_history_changes(self.view, id, &record, self.now)? {
                if let HistoryChange::DeleteSnapshot(snapshot) = change {
                    self.add(
                        &format!("delete snapshot {} of bucket {name}", snapshot.name),
                        1,
                        0,
                    );
                }
            }
            let before = record.expires_before(self.now.timestamp());
            if record
                .deleted
                .as_ref()
                .is_some_and(|deleted| deleted.time < before)
            {
                self.add(&format!("erase the deleted bucket {name}"), 1, 0);
            }
            let versions = history::pending_removals(self.view, id, &record, before, MAX_REMOVALS)?.len();
            has_more |= versions >= MAX_REMOVALS;
            if versions > 0 {
                let action =
                    format!("expire removed versions of bucket {name}, unless a snapshot holds them");
                self.add(&action, versions as u64, 0);
            }
        }
        self.is_partial |= has_more;
        Ok(())
    }
}
