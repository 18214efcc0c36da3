//! Bucket replication: roles, the origin of each version, and what a standby receives.
//!
//! The model pairs only empty buckets. It has no rules and no sender, so only covered buckets queue versions.

use std::collections::{BTreeMap, BTreeSet};

use raft_types::commands::{AbortUpload, Acl, ChangeObject, ObjectChange, TagSet};
use raft_types::records::{
    DeathCause, DeleteMarker, EventKind, RetentionMode, VersionEntry, VersionName, Versioning,
};
use raft_types::replication::{
    MAX_AHEAD, MAX_CLOCK_ERROR, Origin, Rank, Removal, Replica, ReplicaAttributes, ReplicaWrite,
    ReplicatedContent, ReplicationChange, Revisions, TrackedRecord,
};
use raft_types::{
    BucketId, Committed, ETag, Feature, Gone, MillisUtc, ObjectKey, Outcome, Rejection, VersionId, limits,
};

use super::event::delete_event;
use super::object::{as_object, name_of};
use super::{Model, No, malformed};

/// A bucket that is a primary or a standby.
#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    pub(super) is_standby: bool,
    pub(super) is_covered: bool,
    pub(super) is_protected: bool,
    /// Every version and delete marker of the bucket.
    pub(super) tracked: BTreeMap<VersionId, TrackedRecord>,
    /// The versions of a covered bucket that were written or changed here.
    pub(super) queued: BTreeSet<VersionId>,
    /// The index of the last entry that removed one of them.
    pub(super) last_gap: Option<u64>,
    /// The public id of every version that the bucket has had.
    pub(super) public: BTreeMap<VersionId, VersionId>,
    /// The origin time of every version that has ever arrived.
    arrivals: Vec<MillisUtc>,
    /// The latest origin time of a version whose removal follows.
    latest_removed: Option<MillisUtc>,
    late_versions: u32,
}

impl Site {
    fn received_as(&self, origin: Origin) -> Option<VersionId> {
        self.tracked
            .iter()
            .find(|(_, tracked)| tracked.received.is_some() && tracked.origin == origin)
            .map(|(version, _)| *version)
    }
}

/// What a replicated version gets instead of a new id, the present time and its writer's ETag.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    pub(super) version: VersionId,
    pub(super) modified: MillisUtc,
    pub(super) etag: Option<ETag>,
    pub(super) is_null: bool,
    pub(super) replaces_lost: bool,
}

/// The bucket and the key that a replicated write to `bucket` names.
pub(super) fn target_of(bucket: BucketId, content: &ReplicatedContent) -> (BucketId, &ObjectKey) {
    match content {
        ReplicatedContent::Object(commit) => (commit.bucket, &commit.key),
        ReplicatedContent::Upload(complete) => (complete.target.bucket, &complete.target.key),
        ReplicatedContent::Marker(key) => (bucket, key),
    }
}

fn outcome_of(entry: &VersionEntry) -> Outcome {
    let object = as_object(entry);
    Outcome::Committed(Committed {
        version: entry.version(),
        is_null: entry.is_null(),
        versioning: Versioning::Enabled,
        etag: object.map_or(ETag::of_whole([0; 16]), |object| object.etag),
        size: object.map_or(0, |object| object.size),
        checksums: Vec::new(),
        modified: entry.modified(),
    })
}

impl Model {
    pub(super) fn is_standby(&self, bucket: BucketId) -> bool {
        self.sites.get(&bucket).is_some_and(|site| site.is_standby)
    }

    pub(super) fn site_mut(&mut self, bucket: BucketId) -> &mut Site {
        self.sites.entry(bucket).or_default()
    }

    pub(super) fn change_replication(
        &mut self,
        bucket: BucketId,
        change: &ReplicationChange,
    ) -> Result<Outcome, No> {
        self.require(Feature::Targets)?;
        let versioning = self.bucket_or_none(bucket)?.versioning;
        self.protect(bucket)?;
        let is_fenced = self.is_covered(bucket) && !self.follows_site(bucket);
        match change {
            ReplicationChange::Promote | ReplicationChange::Demote(_) if self.is_covered(bucket) => {
                Err(Rejection::Covered.into())
            }
            ReplicationChange::Promote | ReplicationChange::Demote(_) => {
                if versioning != Versioning::Enabled {
                    return Err(Rejection::ReplicationNeedsVersioning.into());
                }
                self.site_mut(bucket).is_standby = matches!(change, ReplicationChange::Demote(_));
                Ok(Outcome::Done)
            }
            ReplicationChange::Write(_) | ReplicationChange::Attributes(_) | ReplicationChange::Remove(_)
                if is_fenced || !self.is_standby(bucket) =>
            {
                Err(Rejection::NotStandby.into())
            }
            ReplicationChange::Write(write) => self.receive_version(bucket, write),
            ReplicationChange::Attributes(new) => self.receive_attributes(bucket, new),
            ReplicationChange::Remove(removal) => self.receive_removal(bucket, removal),
            _ => malformed("the change is not modelled"),
        }
    }

    /// Runs after every command. A version without an origin was written here: a standby rejects it, and a primary
    /// orders it after everything that it has received, or with `is_expiry` only after the entry beneath it.
    pub(super) fn track_local_versions(&mut self, is_expiry: bool) -> Result<(), No> {
        let Some(identity) = &self.identity else {
            return Ok(());
        };
        let records_gaps = self.has(Feature::OrderedRemovals);
        self.sites.retain(|bucket, _| self.buckets.contains_key(bucket));
        for (bucket, site) in &mut self.sites {
            let later = site.arrivals.iter().map(|time| time.plus_millis(1));
            let time = later.chain(site.latest_removed).fold(self.now, Ord::max);
            let mut known = std::mem::take(&mut site.tracked);
            let keys = self.versions.iter().filter(|((of, _), _)| of == bucket);
            let mut previous: Option<TrackedRecord> = None;
            for (index, entry) in keys.flat_map(|(_, entries)| entries.iter().enumerate()) {
                let version = entry.version();
                let beneath = previous.take().filter(|_| is_expiry && index > 0);
                let time = match beneath.as_ref().map(|older| older.origin) {
                    _ if !is_expiry => time,
                    Some(older) => {
                        let loses_tie = (identity.cluster, version) < (older.cluster, older.version);
                        older.time.plus_millis(u64::from(loses_tie))
                    }
                    None => MillisUtc(0),
                };
                if site.is_covered && !known.contains_key(&version) {
                    site.queued.insert(version);
                }
                let tracked = match known.remove(&version) {
                    Some(tracked) => tracked,
                    None if site.is_standby => return Err(Rejection::Standby.into()),
                    None => TrackedRecord {
                        origin: Origin {
                            time,
                            cluster: identity.cluster,
                            version,
                        },
                        revisions: Revisions::default(),
                        received: None,
                        remote: None,
                        expired: beneath.map(|older| older.rank().write()),
                    },
                };
                previous = Some(tracked.clone());
                site.tracked.insert(version, tracked);
            }
            for gone in known.keys() {
                if site.queued.remove(gone) && records_gaps {
                    site.last_gap = Some(self.moment.index);
                }
            }
            if site.is_covered {
                let removed = known.values().map(|gone| gone.origin.time);
                site.latest_removed = site.latest_removed.max(removed.max());
            }
            if site.is_covered && self.pair.as_ref().is_some_and(|pair| pair.state.sends()) {
                self.unsent
                    .extend(known.into_iter().map(|(version, gone)| (version, gone.origin)));
            }
        }
        Ok(())
    }

    /// A client's change outranks every earlier value of that attribute.
    pub(super) fn change_object_locally(&mut self, command: &ChangeObject) -> Result<Outcome, No> {
        let outcome = self.change_object(command)?;
        if self.is_standby(command.bucket) {
            return Err(Rejection::Standby.into());
        }
        if let Some(site) = self.sites.get_mut(&command.bucket)
            && let Some(tracked) = site.tracked.get_mut(&command.version)
        {
            let revision = match command.change {
                ObjectChange::Tags(_) => &mut tracked.revisions.tags,
                ObjectChange::Retention(_) | ObjectChange::NoRetention => &mut tracked.revisions.retention,
                ObjectChange::LegalHold(_) => &mut tracked.revisions.legal_hold,
                ObjectChange::Acl(_) if site.is_covered => &mut tracked.revisions.tags,
                ObjectChange::Acl(_) => return Ok(outcome),
            };
            *revision = self.now.0.max(*revision + 1);
            site.queued.extend(site.is_covered.then_some(command.version));
        }
        Ok(outcome)
    }

    pub(super) fn tracking(&self, bucket: BucketId, entry: &VersionEntry) -> &TrackedRecord {
        &self.sites[&bucket].tracked[&entry.version()]
    }

    /// An origin names the version that arrived with it, or else the one that was written here.
    pub(super) fn entry_with_origin(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        origin: Origin,
    ) -> Option<&VersionEntry> {
        let version = self.sites[&bucket]
            .received_as(origin)
            .unwrap_or(origin.position());
        self.entries(bucket, key)
            .iter()
            .find(|entry| entry.version() == version && self.tracking(bucket, entry).origin == origin)
    }

    fn check_not_ahead(&self, origin: Origin, revisions: Revisions) -> Result<(), No> {
        let revised = revisions.tags.max(revisions.retention).max(revisions.legal_hold);
        let limit = if self.has(Feature::ClockRewind) {
            MAX_CLOCK_ERROR
        } else {
            MAX_AHEAD
        };
        if origin.time.0.max(revised) > self.now.0 + limit {
            return Err(Rejection::AheadOfClock.into());
        }
        Ok(())
    }

    /// Each origin is stored once, by an ordinary write. Its id then gives it its place among the key's versions.
    fn receive_version(&mut self, bucket: BucketId, write: &ReplicaWrite) -> Result<Outcome, No> {
        let Replica {
            origin,
            modified,
            revisions,
            etag,
            is_null,
            replaces_lost,
            expired,
        } = write.replica;
        let rank = write.replica.rank();
        let (target, key) = target_of(bucket, &write.content);
        if target != bucket {
            return malformed("the write is for another bucket");
        }
        self.check_not_ahead(origin, revisions)?;
        if let Some(known) = self.entry_with_origin(bucket, key, origin).cloned() {
            let outcome = outcome_of(&known);
            if replaces_lost {
                self.moment.arrival = Some(Arrival {
                    version: known.version(),
                    modified,
                    etag,
                    is_null,
                    replaces_lost,
                });
                match &write.content {
                    ReplicatedContent::Object(commit) => return self.commit_object(commit),
                    ReplicatedContent::Upload(complete) => return self.complete_upload(complete),
                    ReplicatedContent::Marker(_) => {}
                }
            }
            self.discard_duplicate(&write.content)?;
            return Ok(outcome);
        }
        if self.sites[&bucket].received_as(origin).is_some() {
            return Err(Rejection::Changed.into());
        }
        let rival = self
            .entries(bucket, key)
            .iter()
            .find(|entry| is_null && entry.is_null());
        if let Some(rival) = rival.cloned() {
            if rank < self.tracking(bucket, &rival).rank() {
                self.discard_duplicate(&write.content)?;
                return Ok(outcome_of(&rival));
            }
            if as_object(&rival).is_some_and(|object| self.is_locked(object, false)) {
                return Err(Rejection::Locked.into());
            }
            self.remove_entry(bucket, key, VersionName::Null);
        }
        let arrival = Arrival {
            is_null,
            replaces_lost: false,
            version: self.arrival_id(bucket, key, rank)?,
            modified: modified.min(self.now),
            etag,
        };
        self.moment.arrival = Some(arrival);
        let outcome = match &write.content {
            ReplicatedContent::Object(commit) => self.commit_object(commit)?,
            ReplicatedContent::Upload(complete) => self.complete_upload(complete)?,
            ReplicatedContent::Marker(_) => self.receive_marker(bucket, key, arrival)?,
        };
        if let Some(entries) = self.versions.get_mut(&(bucket, key.clone())) {
            entries.sort_by_key(VersionEntry::version);
        }
        let tracked = TrackedRecord {
            origin,
            revisions,
            received: Some(self.now),
            remote: None,
            expired,
        };
        let site = self.site_mut(bucket);
        site.tracked.insert(arrival.version, tracked);
        site.arrivals.push(origin.time);
        Ok(outcome)
    }

    /// A version sinks past the entries with higher ranks. It goes beneath the last of them that did not itself arrive
    /// late, or else beneath the first.
    fn arrival_id(&mut self, bucket: BucketId, key: &ObjectKey, rank: Rank) -> Result<VersionId, No> {
        let newest_first = self.entries(bucket, key).iter().rev();
        let newer: Vec<VersionId> = newest_first
            .take_while(|entry| self.tracking(bucket, entry).rank() > rank)
            .map(VersionEntry::version)
            .collect();
        let Some(above) = newer.iter().rfind(|id| !id.is_late()).or(newer.first()) else {
            return Ok(self.next_version());
        };
        let site = self.site_mut(bucket);
        site.late_versions += 1;
        Ok(above.beneath(site.late_versions).ok_or(Rejection::TooLarge)?)
    }

    /// A late marker hides nothing, so it has no event.
    fn receive_marker(&mut self, bucket: BucketId, key: &ObjectKey, arrival: Arrival) -> Result<Outcome, No> {
        let marker = VersionEntry::DeleteMarker(DeleteMarker {
            version: arrival.version,
            is_null: arrival.is_null,
            modified: arrival.modified,
            owner: None,
        });
        let outcome = outcome_of(&marker);
        self.add_entry(bucket, key, marker);
        if !arrival.version.is_late() {
            let gone = Gone {
                removed: None,
                removed_marker: false,
                marker: Some(VersionName::Id(arrival.version)),
            };
            self.record_events(EventKind::Delete, bucket, vec![delete_event(key, &gone)])?;
        }
        Ok(outcome)
    }

    /// A marker goes unless that could uncover a version which the other side does not show.
    fn receive_removal(&mut self, bucket: BucketId, removal: &Removal) -> Result<Outcome, No> {
        self.require(Feature::ReplicatedDeletes)?;
        let key = &removal.key;
        let removed = self.entry_with_origin(bucket, key, removal.origin);
        let newest = removal
            .newest
            .and_then(|origin| self.entry_with_origin(bucket, key, origin));
        let Some((removed, newest)) = removed.zip(newest) else {
            return Ok(Outcome::Done);
        };
        let has_newer = self
            .entries(bucket, key)
            .iter()
            .filter_map(as_object)
            .any(|object| object.version > newest.version());
        if as_object(removed).is_none() && removed != newest && !has_newer {
            let name = name_of(removed);
            self.remove_entry(bucket, key, name);
            let gone = Gone {
                removed: Some(name),
                removed_marker: true,
                marker: None,
            };
            self.record_events(EventKind::Delete, bucket, vec![delete_event(key, &gone)])?;
        }
        Ok(Outcome::Done)
    }

    fn discard_duplicate(&mut self, content: &ReplicatedContent) -> Result<(), No> {
        match content {
            ReplicatedContent::Object(commit) => {
                for attempt in commit.written.attempts().iter().take(limits::ATTEMPTS) {
                    self.give_up_or_report(attempt, DeathCause::Rejected);
                }
            }
            ReplicatedContent::Upload(complete) if self.upload(&complete.target).is_some() => {
                let target = complete.target.clone();
                self.abort_upload(&AbortUpload { target })?;
            }
            _ => {}
        }
        Ok(())
    }

    /// For each attribute the higher revision wins. A compliance retention beats that, and a longer retention breaks a tie.
    fn receive_attributes(&mut self, bucket: BucketId, new: &ReplicaAttributes) -> Result<Outcome, No> {
        self.check_not_ahead(new.origin, new.revisions)?;
        let entries = self.entries(bucket, &new.key);
        let by_name = entries.iter().find(|entry| Some(name_of(entry)) == new.version);
        let by_name = by_name.filter(|entry| {
            let etag = as_object(entry).map(|object| object.etag);
            new.site.as_ref().is_none_or(|site| site.etag == etag)
        });
        let by_origin = self.entry_with_origin(bucket, &new.key, new.origin);
        let entry = by_origin.or(by_name).cloned().ok_or(Rejection::NoSuchRow)?;
        let mut tracked = self.tracking(bucket, &entry).clone();
        let old = tracked.revisions;
        let mut changes = Vec::new();
        if let Some(site) = &new.site
            && as_object(&entry).is_some()
            && new.revisions.tags >= old.tags
        {
            let grants = site.grants.clone();
            changes.push(ObjectChange::Acl(Acl { grants }));
        }
        if new.revisions.tags > old.tags {
            tracked.revisions.tags = new.revisions.tags;
            changes.push(ObjectChange::Tags(TagSet {
                tags: new.tags.clone(),
            }));
        }
        if new.revisions.retention > old.retention {
            tracked.revisions.retention = new.revisions.retention;
            changes.push(
                new.retention
                    .map_or(ObjectChange::NoRetention, ObjectChange::Retention),
            );
        } else if let Some(retention) = new.retention
            && let Some(object) = as_object(&entry)
        {
            let stored = object.attributes().and_then(|attributes| attributes.retention);
            let wins_tie = new.revisions.retention == old.retention
                && Some(retention.until) > stored.map(|stored| stored.until);
            let wins = retention.mode == RetentionMode::Compliance || wins_tie;
            let ignores_time = self.has(Feature::ClockRewind)
                && self.buckets[&bucket].lock.is_some()
                && Some(retention.until) >= stored.map(|stored| stored.until);
            if wins && (ignores_time || self.now < retention.until) && stored != new.retention {
                changes.push(ObjectChange::Retention(retention));
            }
        }
        if new.revisions.legal_hold > old.legal_hold {
            tracked.revisions.legal_hold = new.revisions.legal_hold;
            changes.push(ObjectChange::LegalHold(new.legal_hold));
        }
        for change in changes {
            let command = ChangeObject {
                bucket,
                key: new.key.clone(),
                version: entry.version(),
                change,
                bypasses_governance: true,
            };
            let before = self.clone();
            match self.change_object(&command) {
                // A lock under a destroyed key is ignored.
                Err(No::Because(Rejection::NoSuchKeyVersion)) => *self = before,
                Ok(_) | Err(No::Because(Rejection::Locked)) => {}
                Err(no) => return Err(no),
            }
        }
        // A local version that turns out to be a copy takes the earlier origin of its original.
        let is_unused = self.sites[&bucket].received_as(new.origin).is_none();
        if is_unused && tracked.received.is_none() && new.origin < tracked.origin {
            tracked.origin = new.origin;
            tracked.received = Some(self.now);
        }
        self.site_mut(bucket).tracked.insert(entry.version(), tracked);
        Ok(outcome_of(&entry))
    }
}
