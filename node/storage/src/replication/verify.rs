//! Reports how both sides differ, and changes nothing.

use std::time::Duration;

use raft_machine::{queries, replication};
use raft_time::Age as _;
use raft_types::records::{MetadataPair, VersionName};
use raft_types::{MillisUtc, ObjectKey};

use super::listing::{Local, Remote, Walk, content_of};
use super::{Error, Link};
use crate::objects::export;

const MAX_DIFFERENCES: usize = 100;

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
    /// The first of them.
    pub differences: Vec<Difference>,
    /// The last compared key, unless the comparison has finished.
    pub next: Option<ObjectKey>,
}

#[derive(Debug)]
pub struct Difference {
    pub key: ObjectKey,
    pub version: VersionName,
    pub what: String,
}

impl Verification {
    fn add_difference(&mut self, local: &Local, what: &str) {
        self.different += 1;
        if self.differences.len() < MAX_DIFFERENCES {
            self.differences.push(Difference {
                key: local.listed.key.clone(),
                version: VersionName::of(local.listed.version, local.listed.is_null),
                what: what.to_owned(),
            });
        }
    }
}

impl Link {
    /// Compares the keys after `after` for about `time`. It reads no content.
    pub async fn verify(&self, after: Option<ObjectKey>, time: Duration) -> Result<Verification, Error> {
        let began = raft_time::monotonic();
        let mut walk = Walk::new(self, after);
        let mut result = Verification::default();
        while let Some(key) = walk.next_key().await? {
            let replicas = self.replicas(&key);
            let paired = replicas.iter().flatten().count();
            result.only_there += key.there.len().saturating_sub(paired) as u64;
            for (index, local) in key.here.iter().enumerate() {
                let is_expected = local.is_selected && !(self.site.is_standby() && self.peer_has_had(local));
                match local
                    .pending
                    .as_ref()
                    .map(|row| (row.failure.as_deref(), row.since))
                {
                    Some((Some(failure), _)) => result.add_difference(local, failure),
                    Some((None, since)) => {
                        result.pending += 1;
                        result.pending_since = Some(result.pending_since.unwrap_or(since).min(since));
                    }
                    None if replicas[index].is_none() && !is_expected => result.unselected += 1,
                    None if replicas[index].is_none() && self.may_lack(&key, &replicas, index) => {
                        result.matched += 1;
                    }
                    None => {
                        let top = key.there.last().filter(|_| index + 1 == key.here.len());
                        match self.difference(local, replicas[index], top).await? {
                            None => result.matched += 1,
                            Some(_) if self.has_changed(&walk, local)? => result.pending += 1,
                            Some(what) => result.add_difference(local, what),
                        }
                    }
                }
            }
            if began.age() >= time {
                result.next = Some(key.key);
                break;
            }
        }
        if result.next.is_none() {
            walk.take_there(None).await?;
        }
        result.only_there += walk.only_there;
        Ok(result)
    }

    /// `top` is the newest version there, if `local` is the newest here.
    async fn difference(
        &self,
        local: &Local,
        replica: Option<&Remote>,
        top: Option<&Remote>,
    ) -> Result<Option<&'static str>, Error> {
        let here = &local.listed;
        let Some(replica) = replica else {
            if self.peer_has_had(local) {
                return Ok(Some(
                    "the destination has deleted it; a repair would bring it back",
                ));
            }
            return Ok(Some("the destination lacks it"));
        };
        if top.is_some_and(|top| top.id != replica.id) {
            return Ok(Some("another version is current at the destination"));
        }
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
            return Ok(Some("its tags differ"));
        }
        let is_weaker = local.is_retained_beyond(retention, self.gateway.parts.metadata.agreed_now());
        Ok((is_weaker || legal_hold != here.legal_hold).then_some("its retention or legal hold differs"))
    }

    /// Whether a client has changed the version, or its key's newest, since the walk began.
    fn has_changed(&self, walk: &Walk<'_>, local: &Local) -> Result<bool, Error> {
        let now = self.gateway.parts.metadata.local();
        let listed = &local.listed;
        let name = VersionName::of(listed.version, listed.is_null);
        let read = |view, name| queries::lookup(view, self.bucket, &listed.key, name);
        Ok(read(&now, None)? != read(&walk.view, None)?
            || read(&now, Some(&name))? != read(&walk.view, Some(&name))?)
    }
}
