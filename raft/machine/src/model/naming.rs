//! The version ids that users see in a paired bucket.

use std::collections::BTreeMap;

use raft_types::records::VersionName;
use raft_types::{BucketId, DeleteResult, Feature, ObjectKey, Outcome, VersionId};

use super::Model;

impl Model {
    /// A version loses its id when it is neither live nor in the history.
    pub(super) fn public_id(&self, bucket: BucketId, key: &ObjectKey, version: VersionId) -> VersionId {
        let is_live = self
            .entries(bucket, key)
            .iter()
            .any(|entry| entry.version() == version);
        let history = self.histories.get(&bucket);
        let is_kept =
            is_live || history.is_some_and(|history| history.removed.contains_key(&(key.clone(), version)));
        let site = self.sites.get(&bucket).filter(|_| is_kept);
        site.and_then(|site| site.public.get(&version))
            .copied()
            .unwrap_or(version)
    }

    /// Runs after every command. Events and clients get the ids of the versions that it has added or removed.
    pub(super) fn name_versions(&mut self, before: &Self, outcome: &mut Outcome) {
        if self.sites.is_empty() || !self.has(Feature::PublicVersionIds) {
            return;
        }
        let mut changed = BTreeMap::new();
        for ((bucket, _), entries) in &self.versions {
            let Some(site) = self.sites.get_mut(bucket) else {
                continue;
            };
            for entry in entries {
                let version = entry.version();
                let is_new = !site.public.contains_key(&version);
                let Some(tracked) = site.tracked.get_mut(&version).filter(|_| is_new) else {
                    continue;
                };
                if tracked.received.is_none() {
                    tracked.origin = tracked.origin.hashed();
                }
                let origin = tracked.origin;
                let wanted = origin.public_id();
                let is_taken = entries
                    .iter()
                    .any(|other| site.public.get(&other.version()) == Some(&wanted));
                let id = match (entry.is_null(), is_taken) {
                    (true, _) => version,
                    (false, true) => origin.hashed().public_id(),
                    (false, false) => wanted,
                };
                site.public.insert(version, id);
                changed.insert(version, id);
            }
        }
        for (bucket, site) in &self.sites {
            for version in before
                .sites
                .get(bucket)
                .into_iter()
                .flat_map(|old| old.tracked.keys())
            {
                if !site.tracked.contains_key(version) {
                    changed.extend(site.public.get(version).map(|id| (*version, *id)));
                }
            }
        }
        let rows = self.events.iter_mut().skip(before.events.len());
        let mut names: Vec<_> = rows
            .flat_map(|row| &mut row.events)
            .map(|event| &mut event.version)
            .collect();
        match outcome {
            Outcome::Committed(stored) if self.moment.arrival.is_none() => {
                stored.version = changed.get(&stored.version).copied().unwrap_or(stored.version);
            }
            Outcome::Deleted(deletions) => {
                for result in &mut deletions.results {
                    if let DeleteResult::Gone(gone) = result {
                        names.extend([&mut gone.removed, &mut gone.marker]);
                    }
                }
            }
            _ => {}
        }
        for name in names {
            if let Some(VersionName::Id(version)) = name {
                *version = changed.get(&*version).copied().unwrap_or(*version);
            }
        }
    }
}
