//! Reports how both sides differ, and changes nothing.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use raft::View;
use raft_machine::{pair, queries, replication};
use raft_time::Age as _;
use raft_types::records::{MetadataPair, VersionName};
use raft_types::replication::{Kind, ListedVersion, Mark, Origin, Progress, Rank};
use raft_types::{MillisUtc, ObjectKey};

use super::listing::{Histories, LocalVersion, PairedListing, RemoteVersion, content_of, written_at};
use super::{Error, Link};
use crate::objects::{export, peer_checks};
use crate::tables::comparisons::Stored;

const MAX_DIFFERENCES: u64 = 100;
/// Pending rows that are searched for a key's removal.
const MAX_SEARCHED: usize = 1000;
const HIDDEN: &str = "a delete marker that was removed here hides it at the destination; \
                      copy it onto itself while this site is the primary";
/// Of a longer queue, the later removals count as versions that only the peer has.
const MAX_QUEUED_REMOVALS: usize = 100_000;

/// Counts of versions and delete markers.
#[derive(Debug, Default)]
pub struct Verification {
    pub matched: u64,
    /// Queued, or changed during the comparison.
    pub pending: u64,
    /// When the oldest of them was queued.
    pub pending_since: Option<MillisUtc>,
    pub unselected: u64,
    /// These are expected, because permanent deletes are not sent.
    pub only_there: u64,
    pub different: u64,
    pub counts: BTreeMap<Kind, u64>,
    /// The first of each kind.
    pub differences: Vec<Difference>,
    /// Likewise, for the peer's versions that are no failure. They have their ids there.
    pub notes: Vec<Difference>,
    /// The last compared key, unless the comparison has finished.
    pub next: Option<ObjectKey>,
    /// Queues what the standby of a site pair lacks or has lost.
    pub(crate) repairs: Vec<Mark>,
    /// The origins of queued removals.
    removed: HashSet<Origin>,
    /// For each key, the rank up to which its null version is about to be replaced or removed.
    outdated_nulls: BTreeMap<ObjectKey, Rank>,
}

#[derive(Debug)]
pub struct Difference {
    pub kind: Kind,
    pub key: ObjectKey,
    pub version: VersionName,
    pub what: String,
}

impl Verification {
    fn add(&mut self, listed: &ListedVersion, kind: Kind, what: &str) {
        let list = if kind < Kind::Forgotten {
            self.different += 1;
            &mut self.differences
        } else {
            &mut self.notes
        };
        let count = self.counts.entry(kind).or_default();
        *count += 1;
        if *count <= MAX_DIFFERENCES {
            list.push(Difference {
                kind,
                key: listed.key.clone(),
                version: VersionName::of(listed.version, listed.is_null),
                what: what.to_owned(),
            });
        }
    }
}

/// Whether it is an object, and the destination shows its key as deleted.
fn is_hidden(local: &LocalVersion, key: &Histories) -> bool {
    local.listed.replica.etag.is_some() && key.there.last().is_some_and(|top| top.content.is_none())
}

impl Link {
    /// Compares the keys after `after` for about `time`. It reads no content.
    pub async fn verify(&self, after: Option<ObjectKey>, time: Duration) -> Result<Verification, Error> {
        let began = raft_time::monotonic();
        let mut walk = PairedListing::new(self, after);
        walk.examines = true;
        let view = walk.view.clone();
        let bucket = self.bucket;
        let read = move || pair::removals_of(&view, bucket, MAX_QUEUED_REMOVALS);
        for (_, removal) in raft_time::spawn_blocking(read).await?? {
            walk.found.removed.insert(removal.origin);
            if removal.is_null {
                let rank = Rank::new(removal.origin, removal.expired);
                walk.found.outdated_nulls.insert(removal.key, rank);
            }
        }
        while let Some(key) = walk.next_key().await? {
            self.verify_key(&walk.view, &key, &mut walk.found).await?;
            if began.age() >= time {
                walk.found.next = Some(key.key);
                return Ok(walk.found);
            }
        }
        walk.take_there(None).await?;
        Ok(walk.found)
    }

    async fn verify_key(&self, view: &View, key: &Histories, result: &mut Verification) -> Result<(), Error> {
        if let Some(problem) = &key.problem {
            for local in key.here.iter().filter(|local| local.is_selected) {
                result.add(&local.listed, Kind::Uncompared, problem);
            }
            return Ok(());
        }
        let replicas = self.replicas(key);
        let paired: HashSet<_> = replicas.iter().flatten().map(|remote| &remote.id).collect();
        if let Some(null) = key.here.iter().find(|local| local.listed.is_null)
            && self.is_mirror()
            && null.pending.is_some()
        {
            result.outdated_nulls.insert(key.key.clone(), null.tracked.rank());
        }
        for remote in &key.there {
            if !paired.contains(&remote.id) {
                self.add_extra(view, result, remote);
            } else if let (Some(listed), Some(kind @ Kind::Collision)) = (&remote.listed, remote.finding) {
                let id = VersionName::Id(listed.replica.origin.public_id());
                result.add(listed, kind, &format!("{} ({id})", kind.text()));
            }
        }
        for (index, local) in key.here.iter().enumerate() {
            let mut queued = local.pending.clone();
            if queued.is_none() && index + 1 == key.here.len() && is_hidden(local, key) {
                // A row above a key's newest version is a removal.
                let rows = replication::pending(view, self.bucket, Some(local.listed.version), MAX_SEARCHED)?;
                queued = rows
                    .into_iter()
                    .map(|(_, row)| row)
                    .find(|row| row.key == key.key);
            }
            match queued.as_ref().map(|row| (row.failure.as_deref(), row.since)) {
                Some((Some(failure), _)) => result.add(&local.listed, Kind::Failed, failure),
                Some((None, since)) => {
                    result.pending += 1;
                    result.pending_since = Some(result.pending_since.unwrap_or(since).min(since));
                }
                None if replicas[index].is_none() && !local.is_selected => result.unselected += 1,
                None if replicas[index].is_none() && self.may_lack(key, &replicas, index) => {
                    result.matched += 1;
                }
                None => match self.difference(view, key, index, replicas[index]).await? {
                    None => result.matched += 1,
                    Some((Kind::Deleted, _)) if self.site.is_standby() => result.unselected += 1,
                    Some(_) if self.has_changed(view, local)? => result.pending += 1,
                    Some((kind, what)) => {
                        if self.is_mirror() && matches!(kind, Kind::Missing | Kind::Lost) {
                            result.repairs.push(local.mark(Progress::Missing));
                        }
                        result.add(&local.listed, kind, what);
                    }
                },
            }
        }
        Ok(())
    }

    /// Adds a version that only the destination has, unless it was written here after `view`.
    pub(super) fn add_extra(&self, view: &View, result: &mut Verification, remote: &RemoteVersion) {
        result.only_there += 1;
        let Some((listed, peer)) = remote.listed.as_ref().zip(self.peer.as_ref()) else {
            return;
        };
        let origin = listed.replica.origin;
        let is_ours = origin.cluster != peer.first.cluster;
        let is_earlier = origin.version.incarnation < self.goal.incarnation.counter;
        let is_outdated =
            listed.is_null && result.outdated_nulls.get(&listed.key) >= Some(&listed.replica.rank());
        let is_later = origin.version.index > view.applied_index() && self.may_have_sent(origin);
        let kind = match remote.finding {
            _ if is_outdated || result.removed.contains(&origin) => return,
            Some(Kind::Unsent) if self.pair.is_some() => Kind::Unsent,
            _ if is_ours && !is_earlier && is_later => return,
            _ if is_ours && is_earlier && written_at(listed) >= self.recovered => Kind::Forgotten,
            Some(Kind::Unsent) => Kind::Unsent,
            _ => Kind::OnlyThere,
        };
        result.add(listed, kind, kind.text());
    }

    /// The leader sends only what it has applied. So in a site pair, a later version is from a copy of this site.
    fn may_have_sent(&self, origin: Origin) -> bool {
        let metadata = &self.gateway.parts.metadata;
        self.pair.is_none() || !metadata.leads() || origin.version.index <= metadata.local().applied_index()
    }

    async fn difference(
        &self,
        view: &View,
        key: &Histories,
        index: usize,
        replica: Option<&RemoteVersion>,
    ) -> Result<Option<(Kind, &'static str)>, Error> {
        let local = &key.here[index];
        let here = &local.listed;
        let is_newest = index + 1 == key.here.len();
        let top = key.there.last();
        let found = |kind: Kind| Some((kind, kind.text()));
        let Some(replica) = replica else {
            if self.is_mirror() {
                let mut there = key.there.iter().filter_map(|remote| remote.listed.as_ref());
                let has_later_null = there.any(|one| one.is_null && one.replica.rank() > here.replica.rank());
                let is_outranked = here.is_null && has_later_null;
                return Ok(found(if is_outranked {
                    Kind::Superseded
                } else {
                    Kind::Missing
                }));
            }
            // A plain destination may expire an old version, which no repair can put back.
            if self.peer.is_none() && !is_newest && local.tracked.remote.is_some() {
                return Ok(Some((Kind::Deleted, Kind::Missing.text())));
            }
            let is_visible = here.replica.etag.is_some() || top.is_some_and(|top| top.content.is_some());
            // Only a primary's clients delete a current version.
            let is_needed = is_newest
                && is_visible
                && local.tracked.received.is_none()
                && here.replica.modified.0 > Stored::read(view, self.bucket)?.followed_since;
            let is_archived = self.peer_has_had(local) && !is_needed;
            return Ok(found(if is_archived { Kind::Deleted } else { Kind::Missing }));
        };
        // A key that is disabled at both sites is no difference.
        if let Some(kind @ (Kind::Lost | Kind::UnusableKey)) = replica.finding
            && peer_checks::finding(view, self.bucket, here)? != Some(kind)
        {
            return Ok(found(kind));
        }
        if is_newest && top.is_some_and(|top| top.id != replica.id) {
            let origin = top.and_then(|top| Some(top.listed.as_ref()?.replica.origin));
            let own = replication::first_origin(view, MillisUtc(0))?;
            let was_removed =
                origin.is_some_and(|top| top.cluster == own.cluster && top.version >= own.version);
            if was_removed && is_hidden(local, key) {
                return Ok(Some((Kind::Missing, HIDDEN)));
            }
            return Ok(found(Kind::Superseded));
        }
        let what = self.different_attribute(local, replica).await?;
        Ok(what.map(|what| (Kind::Different, what)))
    }

    async fn different_attribute(
        &self,
        local: &LocalVersion,
        replica: &RemoteVersion,
    ) -> Result<Option<&'static str>, Error> {
        let here = &local.listed;
        let (tags, retention, legal_hold) = match &replica.listed {
            Some(_) if replica.content != content_of(here) => return Ok(Some("its size or ETag differs")),
            Some(there) => (
                there.tags,
                export::retention_of(there.retention),
                there.legal_hold,
            ),
            None if local.has_had_attributes() => {
                let there = self.store.describe(here.key.as_str(), Some(&replica.id)).await?;
                let tags = there
                    .tags
                    .into_iter()
                    .map(|(name, value)| MetadataPair { name, value });
                (
                    replication::tags_digest(tags.collect()),
                    there.retention,
                    there.legal_hold,
                )
            }
            None => return Ok(None),
        };
        if tags != here.tags {
            return Ok(Some("its tags differ, or in a site pair its ACL"));
        }
        let is_weaker = local.is_retained_beyond(retention, self.gateway.parts.metadata.agreed_now());
        Ok((is_weaker || legal_hold != here.legal_hold).then_some("its retention or legal hold differs"))
    }

    /// Whether a client has changed the version, or its key's newest, since the walk began.
    fn has_changed(&self, before: &View, local: &LocalVersion) -> Result<bool, Error> {
        let now = self.gateway.parts.metadata.local();
        let listed = &local.listed;
        let name = VersionName::of(listed.version, listed.is_null);
        let read = |view, name| queries::lookup(view, self.bucket, &listed.key, name);
        Ok(
            read(&now, None)? != read(before, None)?
                || read(&now, Some(&name))? != read(before, Some(&name))?,
        )
    }
}
