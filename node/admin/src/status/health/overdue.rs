//! Problems of work that does not finish, and of credentials that will expire.

use std::collections::BTreeSet;

use node_cluster::settings::users::{declared_users, is_stale_key};
use node_common::findings::Code;
use node_common::human::span;
use node_crypto::Purpose;
use node_identity::grants::key_status;
use node_planner::repair::Obstacle;
use node_storage::jobs::{JobId, Progress};
use raft_machine::{Fault, queries, secrets};
use raft_types::records::BackendState;

use super::Findings;
use crate::base::error::Error;
use crate::handlers::quarantine::earlier_incarnations;
use crate::handlers::transfers;

/// An access key is reported this long before it expires, and a quarantine once it has lasted this long.
const NOTICE_MS: u64 = 14 * 86_400_000;

impl Findings<'_> {
    pub(super) fn quarantines(&mut self) -> Result<(), Error> {
        for old in earlier_incarnations(self.view)?
            .iter()
            .filter(|old| old.ended_ms.is_none())
        {
            if self.facts.now_ms.saturating_sub(old.known_until_ms) > NOTICE_MS {
                let what = format!(
                    "incarnation {} is still in quarantine, which keeps its leftover data; see \
                     `holdfast admin backups quarantine`",
                    old.incarnation
                );
                self.add(Code::QuarantineOverdue, what);
            }
        }
        Ok(())
    }

    pub(super) fn jobs(&mut self) {
        let backends = &self.facts.backends;
        let has_drain = backends
            .iter()
            .any(|(_, row)| row.state == BackendState::Draining);
        let leader = self.facts.leader().and_then(|leader| self.facts.about(leader));
        // Garbage collection has a message of its own.
        for job in leader
            .iter()
            .flat_map(|about| &about.jobs)
            .filter(|job| job.job != JobId::Collect.name())
        {
            let row = backends
                .iter()
                .find(|(id, _)| Some(id.0) == job.backend)
                .map(|(_, row)| row);
            let is_obsolete = row.is_some_and(|row| {
                row.state == BackendState::Removed
                    || (job.job == JobId::Drain.name() && !row.is_to_be_removed())
            });
            if let Some(why) = job.failing.as_ref().filter(|_| !is_obsolete) {
                let place = row
                    .map(|row| format!(" on backend {}", row.name))
                    .unwrap_or_default();
                let what = format!("job {} keeps failing{place}. The last pass {why}", job.job);
                self.add_about(Code::JobFailing, &job.job, what);
            }
            for obstacle in [Obstacle::NoTarget, Obstacle::NoSource] {
                if has_drain
                    && job.job == JobId::Replicate.name()
                    && job.held.contains_key(&obstacle.to_string())
                {
                    self.add(Code::DrainStalled, format!("a drain is stalled: {obstacle}"));
                }
            }
        }
    }

    pub(super) fn machines(&mut self) -> Result<(), Fault> {
        // A node reports it if it cannot read the settings.
        let Ok(settings) = self.service.current_settings() else {
            return Ok(());
        };
        for backend in &settings.backends {
            let name = &backend.name;
            let row = self.facts.backends.iter().rfind(|(_, row)| row.name == *name);
            if let Some(successor) = settings.replaced.get(name) {
                let counters = row
                    .map(|(id, _)| queries::backend_counters(self.view, *id))
                    .transpose()?;
                let what = replacement_text(
                    name.as_str(),
                    successor.as_str(),
                    counters.unwrap_or_default().replicas,
                );
                self.add_about(Code::DiskReplacing, name.as_str(), what);
            } else if let Some(owner) = backend.node()
                && self.facts.own.1.is_managed
                && row.is_some_and(|(_, row)| row.state == BackendState::Removed || row.is_to_be_removed())
            {
                let what = format!(
                    "the removal of disk {name} of {owner} is unfinished; run `holdfast admin backends disks remove \
                     {name}` to its end, or repeat the command that began the removal"
                );
                self.add_about(Code::DiskRemovalUnfinished, name.as_str(), what);
            } else if let Some(owner) = backend.node()
                && row.is_none_or(|(_, row)| row.state != BackendState::Removed)
                && self.facts.nodes.iter().all(|(_, node)| node.name != *owner)
            {
                let what = format!(
                    "{owner} has disk {name} but is not a member; start it if it has just run `holdfast join`, or else \
                     run `holdfast admin cluster nodes invite --replace {owner}`"
                );
                self.add_about(Code::NodeNotMember, owner.as_str(), what);
            }
        }
        Ok(())
    }

    pub(super) fn transfers(&mut self) -> Result<(), Fault> {
        for (key, row) in queries::transfers(self.view)? {
            let Some(bucket) = queries::bucket(self.view, key.bucket)?.filter(|_| !row.is_cancelled) else {
                continue;
            };
            let problem = transfers::problem(bucket.name.as_str(), key.transfer.0, &row, self.facts.now_ms);
            if let Some(what) = problem {
                self.add_about(Code::TransferIncomplete, bucket.name.as_str(), what);
            }
        }
        let conversion = if self.service.keys.encrypts_all() {
            JobId::EncryptExisting
        } else {
            JobId::DecryptExisting
        };
        let failed = Progress::of(&queries::job(self.view, conversion.name())?)
            .walk
            .failed;
        if failed > 0 {
            let what = format!(
                "job {} has skipped {failed} objects; see the leader's log, then run it again",
                conversion.name()
            );
            self.add(Code::ConversionIncomplete, what);
        }
        Ok(())
    }

    /// The keys of declared users that a site pair has revoked, or of which it has left a stale copy.
    pub(super) fn declared_keys(&mut self) -> Result<(), Fault> {
        // Each node reports settings that it cannot read.
        let Ok((_, settings)) = self.service.agreement.shared_in(self.view) else {
            return Ok(());
        };
        let revoked = secrets::revoked_access_keys(self.view)?;
        let mut users = declared_users(&settings, &BTreeSet::new());
        for (name, user) in &mut users {
            for key in user.keys.extract_if(.., |key| revoked.contains(&key.id)) {
                let what = format!(
                    "access key {} of user {name} is in the settings, but the site pair has revoked its id for good; \
                     declare a key with a new id, or remove the entry",
                    key.id
                );
                self.add_about(Code::SitePairUnhealthy, name, what);
            }
        }
        for (name, managed) in queries::users(self.view)? {
            let Some(declared) = users.get(name.as_str()) else {
                continue;
            };
            for key in &managed.keys {
                if key.disabled && is_stale_key(key, declared) {
                    let what = format!(
                        "user {name} has a stale, disabled copy of access key {id} beside the key in the settings; delete \
                         it with `holdfast admin access access-keys delete {id}`, which leaves the key in the settings valid",
                        id = key.id
                    );
                    self.add_about(Code::SitePairUnhealthy, name.as_str(), what);
                }
            }
        }
        Ok(())
    }

    pub(super) fn access_keys(&mut self) -> Result<(), Fault> {
        for (name, user) in queries::users(self.view)? {
            let active = || user.keys.iter().filter(|key| key_status(&user, key) == "active");
            for key in active() {
                if self
                    .service
                    .agreement
                    .secret
                    .open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret)
                    .is_err()
                {
                    let what = format!(
                        "access key {} of user {name} was stored under another cluster secret; replace it",
                        key.id
                    );
                    self.add_about(Code::AccessKeyUnreadable, name.as_str(), what);
                }
                // A short-lived key is meant to expire.
                let Some(end) = key
                    .expires
                    .filter(|end| end.0.saturating_sub(key.created.0) > 2 * NOTICE_MS)
                else {
                    continue;
                };
                let has_successor = active()
                    .any(|new| new.created > key.created && new.expires.is_none_or(|later| later > end));
                let left = end.0.saturating_sub(self.facts.now_ms);
                if left < NOTICE_MS && !has_successor {
                    let what = format!(
                        "access key {} of user {name} expires in {}; create another with `holdfast admin access access-keys \
                         create`, or delete it",
                        key.id,
                        span(left)
                    );
                    self.add_about(Code::AccessKeyExpiring, name.as_str(), what);
                }
            }
        }
        Ok(())
    }
}

fn replacement_text(disk: &str, successor: &str, replicas: u64) -> String {
    let progress = format!("disk {disk} is being replaced by {successor}, with {replicas} replicas left");
    if replicas == 0 {
        return progress;
    }
    format!(
        "{progress}. If some have no other copy, mount the old disk and rejoin its machine or, if it is gone for \
         good, run `holdfast admin backends remove {disk} --accept-loss`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_emptied_disk_has_no_loss_to_accept() {
        assert!(replacement_text("old", "new", 2).contains("backends remove old --accept-loss"));
        assert!(!replacement_text("old", "new", 0).contains("--accept-loss"));
    }
}
