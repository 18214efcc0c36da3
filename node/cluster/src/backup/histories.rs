//! Sorts the backends by the history that their backup files hold.
//!
//! After a rollback, a cluster that cannot reach the backends with its later files continues its backups on the others.
//! The files of both histories then have the same kind of names, and even equal ones. A leader checks a backend's files
//! before it adds one, so a backend normally holds one history. If it holds two, a replay still follows only one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use raft::LogFingerprints;
use raft_types::{BackendName, MillisUtc};

use super::archive::{self, FileCopy, Name};
use super::lineage::Lineage;
use super::stored::{Reader, Stored};

/// The backends of each history.
pub(super) type Histories = BTreeSet<BTreeSet<BackendName>>;

/// A log segment on one backend.
type SegmentCopy<'a> = (&'a Name, &'a FileCopy);

impl Stored {
    /// Finds a second history whose log the first has already pruned: one of its snapshots has a lower index than
    /// `newest` but a later time. `replayed` is the result of replaying `newest`.
    pub(super) fn histories_by_time(
        &self,
        newest: Option<Name>,
        until: MillisUtc,
        replayed: &Lineage,
    ) -> Histories {
        let is_foreign = |snapshot: &Name| {
            newest.is_some_and(|newest| {
                snapshot.incarnation == newest.incarnation
                    && snapshot.index < newest.index
                    && snapshot.end > newest.end
            }) && snapshot.end <= until.0
                && !replayed.was_rewound_after(snapshot.index)
        };
        let holders = |name: &Name| {
            self.files[name]
                .iter()
                .map(|copy| BackendName::clone(copy.backend.name()))
        };
        let foreign = archive::snapshots(&self.files)
            .filter(is_foreign)
            .flat_map(Name::pieces);
        let second: BTreeSet<_> = foreign.flat_map(|name| holders(&name)).collect();
        if second.is_empty() {
            return Histories::new();
        }
        let all: BTreeSet<_> = self.files.keys().flat_map(holders).collect();
        Histories::from([&all - &second, second])
    }
}

impl Reader<'_> {
    /// One set of backends for each history of the incarnation, or none if all backends agree. A backend whose files
    /// end before the fork is in every set.
    pub(super) async fn histories(&self, incarnation: u32) -> Histories {
        let mut segments = BTreeMap::<BackendName, Vec<SegmentCopy<'_>>>::new();
        for (name, copies) in &self.stored.files {
            for copy in copies.iter().filter(|_| name.incarnation == incarnation) {
                let of_backend = segments
                    .entry(BackendName::clone(copy.backend.name()))
                    .or_default();
                of_backend.extend(name.kind.is_segment().then_some((name, copy)));
            }
        }
        let conflicts = self.conflicting_pairs(&segments).await;
        if conflicts.is_empty() {
            return BTreeSet::new();
        }
        let group_of = |first: &BackendName| {
            let mut group = BTreeSet::from([first.clone()]);
            for backend in segments.keys() {
                if group.iter().all(|member| !conflicts.contains(&(member, backend))) {
                    group.insert(backend.clone());
                }
            }
            group
        };
        conflicts.iter().map(|(first, _)| group_of(first)).collect()
    }

    /// The backends whose logs differ, in both orders. Histories that have forked never agree again, so it is enough
    /// to compare two logs where the shorter one ends. A damaged file proves nothing.
    async fn conflicting_pairs<'a>(
        &self,
        segments: &'a BTreeMap<BackendName, Vec<SegmentCopy<'_>>>,
    ) -> BTreeSet<(&'a BackendName, &'a BackendName)> {
        let mut read = BTreeMap::new();
        let mut pairs = BTreeSet::new();
        for (backend, own) in segments {
            let Some(last) = own.iter().max_by_key(|(name, _)| name.end) else {
                continue;
            };
            for (other_backend, others) in segments.iter().filter(|(other, _)| *other != backend) {
                let has_last_entry =
                    |(name, _): &&SegmentCopy<'_>| (name.index..=name.end).contains(&last.0.end);
                let Some(other) = others.iter().rfind(has_last_entry) else {
                    continue;
                };
                for (holder, segment) in [(backend, last), (other_backend, other)] {
                    if let Entry::Vacant(entry) = read.entry((holder, *segment.0)) {
                        entry.insert(self.fingerprints(*segment).await.unwrap_or_default());
                    }
                }
                if read[&(backend, *last.0)]
                    .compare(&read[&(other_backend, *other.0)])
                    .has_forked
                {
                    pairs.extend([(backend, other_backend), (other_backend, backend)]);
                }
            }
        }
        pairs
    }

    async fn fingerprints(&self, (name, copy): SegmentCopy<'_>) -> Option<LogFingerprints> {
        let segment = self.segment(name, std::slice::from_ref(copy)).await.ok()?;
        segment.fingerprints().ok()
    }
}
