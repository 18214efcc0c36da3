//! The comparison that precedes sending. It queues what the destination lacks, and can be repeated.

use node_backend::plain::Retention;
use raft_types::MillisUtc;
use raft_types::records::VersionName;
use raft_types::replication::{MAX_MARKS, Mark, Progress, ReplicationChange, Revisions, Role};

use super::failure::{Failure, SUPERSEDED};
use super::listing::{Histories, LocalVersion, PairedListing, RemoteVersion};
use super::plain::retention_change;
use super::{Error, Link};
use crate::objects::export;

impl Link {
    pub(crate) async fn compare(&self) -> Result<(), Error> {
        let mut walk = PairedListing::new(self, None);
        let mut marks = Vec::new();
        while let Some(key) = walk.next_key().await? {
            self.add_marks(&key, &mut marks);
            if marks.len() >= MAX_MARKS {
                self.mark(&marks).await?;
                marks.clear();
            }
        }
        self.mark(&marks).await?;
        self.commit(ReplicationChange::Compared(self.goal.clone())).await
    }

    fn add_marks(&self, key: &Histories, marks: &mut Vec<Mark>) {
        let replicas = self.replicas(key);
        let now = self.gateway.parts.metadata.agreed_now();
        let newest_there = replicas.iter().rposition(Option::is_some);
        let has_own_null = key
            .here
            .iter()
            .filter_map(|local| local.pending.as_ref()?.failure.as_deref())
            .any(|stored| Failure::decode(stored) == Failure::StoredWithoutId);
        let unknown_top = key
            .there
            .last()
            .filter(|top| !(has_own_null && top.id == "null"))
            .filter(|top| replicas.iter().flatten().all(|replica| replica.id != top.id));
        for (index, (local, replica)) in key.here.iter().zip(&replicas).enumerate() {
            let version = local.listed.version;
            let steps = if let Some(replica) = replica {
                Vec::from_iter(when_present(self, local, replica, now))
            } else if let Some(problem) = &key.problem {
                // The sender retries a failed version, and lifecycle rules keep it.
                let is_unsent =
                    local.is_selected && local.pending.is_none() && local.tracked.remote.is_none();
                Vec::from_iter(is_unsent.then(|| Progress::Failed(format!("{problem:.250}"))))
            } else if self.peer_has_had(local) && !self.resends_deleted(key, local) {
                Vec::from_iter(when_deleted(local))
            } else {
                let is_late = Some(index) < newest_there
                    || unknown_top
                        .is_some_and(|top| self.is_superseded(version, local.listed.replica.modified, top));
                if is_late && self.may_lack(key, &replicas, index) {
                    vec![Progress::Skipped]
                } else {
                    self.when_absent(local, is_late && self.peer.is_none())
                }
            };
            marks.extend(steps.into_iter().map(|progress| local.mark(progress)));
        }
    }

    /// Whether to send an entry that the peer has deleted. A restore can bring back a marker whose removal the standby
    /// has followed. Only a primary sends it again: a standby would hide what the other site's clients have undeleted.
    fn resends_deleted(&self, key: &Histories, local: &LocalVersion) -> bool {
        let is_marker = local.listed.replica.etag.is_none();
        let is_restored = local.listed.version.incarnation < self.goal.incarnation.counter;
        let is_primary = self.site.role == Some(Role::Primary);
        self.site.is_repairing || (is_marker && is_restored && is_primary && !key.there.is_empty())
    }

    /// `Missing` comes first because it alone clears an outdated remote id.
    fn when_absent(&self, local: &LocalVersion, is_superseded: bool) -> Vec<Progress> {
        let was_sent = local.tracked.remote.is_some();
        let is_queued = local.pending.as_ref().is_some_and(|row| row.failure.is_none());
        match (local.is_selected, is_superseded) {
            (false, _) if was_sent || local.pending.is_some() => vec![Progress::Missing, Progress::Skipped],
            (false, _) => Vec::new(),
            // The destination has expired an old version, which cannot be put back.
            (true, true) if was_sent && self.last_comparison().is_some() => Vec::new(),
            (true, true) => vec![Progress::Missing, Progress::Failed(SUPERSEDED.to_owned())],
            (true, false) if is_queued && !was_sent => Vec::new(),
            (true, false) => vec![Progress::Missing],
        }
    }
}

/// Records the id that a received version had at the peer. Without one, a change of attributes would upload it again.
fn when_deleted(local: &LocalVersion) -> Option<Progress> {
    let tracked = &local.tracked;
    let is_queued_by_repair = local.pending.is_some() && tracked.revisions == Revisions::default();
    (tracked.remote.is_none() && !is_queued_by_repair)
        .then(|| Progress::Sent(VersionName::Id(tracked.origin.position()).to_string()))
}

fn when_present(
    link: &Link,
    local: &LocalVersion,
    replica: &RemoteVersion,
    now: MillisUtc,
) -> Option<Progress> {
    let is_repairing = link.site.is_repairing;
    let is_outdated = match &replica.listed {
        // A replica that was matched by content takes our origin, or it could outrank later versions.
        Some(listed) => {
            local.tracked.revisions.is_ahead_of(listed.replica.revisions)
                || listed.replica.origin > local.tracked.origin
                || (link.is_mirror() && listed.tags != local.listed.tags)
                || (is_repairing && local.is_retained_beyond(export::retention_of(listed.retention), now))
        }
        None => local.has_had_attributes(),
    };
    if is_outdated && local.is_selected {
        return Some(Progress::Outdated(replica.id.clone()));
    }
    let is_recorded = local.pending.is_none() && local.tracked.remote.as_ref() == Some(&replica.id);
    (!is_recorded).then(|| Progress::Sent(replica.id.clone()))
}

impl LocalVersion {
    pub(super) fn mark(&self, progress: Progress) -> Mark {
        Mark {
            key: self.listed.key.clone(),
            version: self.listed.version,
            seen: self.tracked.revisions,
            progress,
        }
    }

    /// Whether its retention is longer or stricter than the destination's.
    pub(super) fn is_retained_beyond(&self, there: Option<Retention>, now: MillisUtc) -> bool {
        retention_change(export::retention_of(self.listed.retention), there, false, now).is_some()
    }

    /// Whether a plain destination's listing is not enough to compare it.
    pub(super) fn has_had_attributes(&self) -> bool {
        let listed = &self.listed;
        listed.tags.is_some()
            || listed.retention.is_some()
            || listed.legal_hold
            || self.tracked.revisions != Revisions::default()
    }
}
