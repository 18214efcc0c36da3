//! Pairs the versions of one key with their replicas.

use std::collections::{HashMap, HashSet, VecDeque};

use super::Link;
use super::listing::{Content, Histories, LocalVersion, RemoteVersion, content_of, written_at};
use super::plain::is_folder;

impl Link {
    /// The replica of each local version: by origin or recorded id, and else by content, because a rebuild loses both.
    pub(super) fn replicas<'a>(&self, key: &'a Histories) -> Vec<Option<&'a RemoteVersion>> {
        let mut by_origin = HashMap::new();
        let mut by_id = HashMap::new();
        for remote in &key.there {
            by_id.insert(remote.id.as_str(), remote);
            if let Some(listed) = &remote.listed {
                by_origin.insert(listed.replica.origin, remote);
            }
        }
        let mut replicas = Vec::new();
        for local in &key.here {
            let id = local.tracked.remote.as_deref().unwrap_or_default();
            // Another destination may use the same id. ETags need not survive.
            let size = local.listed.replica.etag.map(|_| local.listed.size);
            let recorded = by_id
                .get(id)
                .filter(|_| self.peer.is_none() || self.is_same_peer())
                .filter(|remote| self.pair.is_none() || remote.content == content_of(&local.listed))
                .filter(|remote| remote.content.as_ref().map(|content| content.1) == size);
            replicas.push(by_origin.get(&local.tracked.origin).or(recorded).copied());
        }

        let taken: HashSet<&str> = replicas
            .iter()
            .copied()
            .flatten()
            .map(|remote| remote.id.as_str())
            .collect();
        let mut free: HashMap<Content, VecDeque<&RemoteVersion>> = HashMap::new();
        for remote in key
            .there
            .iter()
            .filter(|remote| !taken.contains(remote.id.as_str()))
        {
            free.entry(remote.content.clone()).or_default().push_back(remote);
        }
        for (local, replica) in key.here.iter().zip(&mut replicas) {
            if replica.is_none()
                && let Some(earliest) = self.earliest_replica(local)
                && let Some(equal) = free.get_mut(&content_of(&local.listed))
                && let Some(index) = equal.iter().position(|remote| remote.modified.0 >= earliest)
            {
                *replica = equal.remove(index);
            }
        }
        replicas
    }

    /// Whether a plain destination may lack a version. MinIO stores no marker that hides nothing, and no old folders.
    pub(super) fn may_lack(
        &self,
        key: &Histories,
        replicas: &[Option<&RemoteVersion>],
        index: usize,
    ) -> bool {
        if self.peer.is_some() {
            return false;
        }
        let listed = &key.here[index].listed;
        let is_marker = listed.replica.etag.is_none();
        if index + 1 == key.here.len() {
            return is_marker && key.there.last().is_none_or(|top| top.content.is_none());
        }
        let hides_nothing = index == 0 || replicas[index - 1].is_none();
        (is_marker && hides_nothing) || is_folder(&key.key, listed.size)
    }

    /// Whether the recorded remote ids are those of this instance of the peer.
    fn is_same_peer(&self) -> bool {
        let last = self.site.compared.as_ref();
        last.is_some_and(|last| last.instance == self.goal.instance)
    }

    /// Whether this instance of the peer wrote or stored the version. If it lacks it now, it has deleted it.
    pub(super) fn peer_has_had(&self, local: &LocalVersion) -> bool {
        let Some(first) = self.peer.as_ref().map(|peer| peer.first) else {
            return false;
        };
        let origin = local.tracked.origin;
        let wrote_it = local.tracked.received.is_some()
            && origin.cluster == first.cluster
            && origin.version >= first.version
            && written_at(&local.listed) >= first.time;
        wrote_it || (local.tracked.remote.is_some() && self.is_same_peer())
    }

    /// From which date equal content counts as a replica. The same bytes, written again, are a new version.
    fn earliest_replica(&self, local: &LocalVersion) -> Option<u64> {
        if self.peer_has_had(local) {
            return None;
        }
        // A peer's older version is a write of its own, unless a rebuild has changed our date.
        let may_be_older = self.peer.is_none() || local.listed.replica.modified < self.recovered;
        if (local.pending.is_none() && may_be_older)
            || local.tracked.remote.is_some()
            || local.tracked.received.is_some()
        {
            return Some(0);
        }
        let version = local.listed.version;
        let is_new = version > self.since && version.incarnation == self.goal.incarnation.counter;
        // Some stores list whole seconds.
        let precision = if self.peer.is_some() { 0 } else { 1000 };
        (!is_new).then_some(local.listed.replica.modified.0.saturating_sub(precision))
    }
}
