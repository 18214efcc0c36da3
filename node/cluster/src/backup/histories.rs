//! Sorts the backends by the history that their backup files hold.
//!
//! After a rollback, a cluster that cannot reach the backends with its later files continues its backups on the others.
//! The files of both histories then have the same kind of names, and even equal ones. A leader checks a backend's files
//! before it adds one, so a backend normally holds one history. If it holds two, a replay still follows only one.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use raft::LogFingerprints;
use raft_types::{BackendName, MillisUtc};

use super::archive::{self, FileCopy, Name};
use super::lineage::Lineage;
use super::stored::{Reader, Stored};

/// Segments that are read concurrently, and so held in memory.
const READS_AT_ONCE: usize = 4;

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
        let mut comparisons = Vec::new();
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
                comparisons.push([(backend, *last), (other_backend, *other)]);
            }
        }

        let compared = comparisons.iter().flatten();
        let distinct: BTreeMap<_, _> = compared
            .map(|&(holder, (name, copy))| ((*name, holder), (name, copy)))
            .collect();
        let reads = distinct
            .into_iter()
            .map(|(key, segment)| async move { (key, self.fingerprints(segment).await.unwrap_or_default()) });
        let read: BTreeMap<_, _> = stream::iter(reads)
            .buffer_unordered(READS_AT_ONCE)
            .collect()
            .await;

        let mut pairs = BTreeSet::new();
        for [(backend, (last, _)), (other_backend, (other, _))] in comparisons {
            if read[&(*last, backend)]
                .compare(&read[&(*other, other_backend)])
                .has_forked
            {
                pairs.extend([(backend, other_backend), (other_backend, backend)]);
            }
        }
        pairs
    }

    async fn fingerprints(&self, (name, copy): SegmentCopy<'_>) -> Option<LogFingerprints> {
        let segment = self.segment(name, std::slice::from_ref(copy)).await.ok()?;
        segment.fingerprints().ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use node_backend::fault::{Fault, Faulty, Script, When};
    use node_backend::memory::MemoryBackend;
    use node_backend::{KeyPrefix, Operation};
    use node_crypto::ClusterSecret;
    use node_storage::testing::bytes;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn last_segments_are_read_together() {
        let script = Script::seeded(1);
        let stall = script.on(Operation::Get, When::Always, Fault::Stall);
        let copies = ["a", "b", "c"].map(|name| FileCopy {
            backend: Arc::new(Faulty::new(
                MemoryBackend::new(BackendName::new(name).unwrap()),
                script.clone(),
            )),
            folder: KeyPrefix::root(),
            size: 1,
        });
        let mut stored = Stored::default();
        stored
            .files
            .insert(Name::parse("1-1-9.0.log").unwrap(), copies.into());
        let secret = ClusterSecret::new(bytes(1, 32).as_ref().try_into().unwrap()).unwrap();
        let reader = Reader::new(&stored, secret, &drop).await;
        tokio::select! {
            histories = Box::pin(reader.histories(1)) => panic!("{histories:?}"),
            sent = timeout(Duration::from_secs(30), script.until_fired(stall, 3)) => sent.unwrap(),
        }
    }
}
