//! Where a blob's sound replicas and shards are stored, and how many failures make it unreadable.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use raft_types::BackendId;
use raft_types::records::{BlobRecord, Coding, ReplicaState};

/// Leaves out the shard indexes, so that blobs on the same backends have equal layouts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Layout {
    /// The backends that have a whole replica.
    pub whole: Vec<BackendId>,
    /// The codings that have enough shards to recover the blob.
    pub codings: Vec<CodedShards>,
}

/// The sound shards of one erasure coding of a blob.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CodedShards {
    /// The fewest shards that [`BlobRecord::is_recoverable`] accepts.
    pub needed: usize,
    /// The backends of each distinct shard.
    pub shards: Vec<Vec<BackendId>>,
}

impl CodedShards {
    fn of(record: &BlobRecord, coding: Coding, by_index: BTreeMap<u8, Vec<BackendId>>) -> Option<Self> {
        let last_needed = by_index.keys().position(|last| {
            record.is_recoverable(|replica| {
                replica.state == ReplicaState::Present
                    && replica
                        .shard
                        .is_some_and(|shard| shard.coding == coding && shard.index <= *last)
            })
        })?;
        let mut shards: Vec<_> = by_index.into_values().collect();
        shards.sort_unstable();
        Some(Self {
            needed: last_needed + 1,
            shards,
        })
    }
}

impl Layout {
    /// The layout of a blob's present replicas and shards.
    pub fn of(record: &BlobRecord) -> Self {
        let mut layout = Self::default();
        let mut shards = BTreeMap::<Coding, BTreeMap<u8, Vec<BackendId>>>::new();
        let replicas = record.replicas.iter();
        for replica in replicas.filter(|replica| replica.state == ReplicaState::Present) {
            let backends = match replica.shard {
                Some(shard) => shards
                    .entry(shard.coding)
                    .or_default()
                    .entry(shard.index)
                    .or_default(),
                None => &mut layout.whole,
            };
            backends.push(replica.backend);
        }
        layout.whole.sort_unstable();
        layout.whole.dedup();
        for (coding, by_index) in shards {
            layout.codings.extend(CodedShards::of(record, coding, by_index));
        }
        layout
    }

    /// Whether `backend` has a whole replica. Shards do not count.
    pub fn has_replica_on(&self, backend: BackendId) -> bool {
        self.whole.contains(&backend)
    }

    /// A layout of whole replicas only.
    pub fn replicated(whole: Vec<BackendId>) -> Self {
        Self {
            whole,
            codings: Vec::new(),
        }
    }

    /// How many units, such as nodes, must fail to make the blob unreadable. A backend without a unit never fails, so
    /// the result can be `usize::MAX`. A shard that is stored twice counts once, which can only lower the result.
    pub fn fatal_failures<U: Ord>(
        &self,
        is_up: impl Fn(BackendId) -> bool,
        unit_of: impl Fn(BackendId) -> Option<U>,
    ) -> usize {
        let whole = self.whole.iter().copied().filter(|backend| is_up(*backend));
        let Some(failed) = whole.map(&unit_of).collect::<Option<BTreeSet<U>>>() else {
            return usize::MAX;
        };
        let further = self.codings.iter().map(|CodedShards { needed, shards }| {
            let units = shards
                .iter()
                .filter_map(|backends| backends.iter().copied().find(|backend| is_up(*backend)))
                .map(&unit_of)
                .filter(|unit| unit.as_ref().is_none_or(|unit| !failed.contains(unit)));
            failures_below(*needed, units.collect())
        });
        failed.len().saturating_add(further.max().unwrap_or(0))
    }
}

/// How many units must fail to leave fewer than `needed` shards. `units` has the unit of each shard.
pub fn failures_below<U: Ord>(needed: usize, units: Vec<Option<U>>) -> usize {
    let total = units.len();
    let mut by_unit = BTreeMap::<U, usize>::new();
    for unit in units.into_iter().flatten() {
        *by_unit.entry(unit).or_default() += 1;
    }
    let mut counts: Vec<_> = by_unit.into_values().collect();
    counts.sort_unstable_by_key(|count| Reverse(*count));
    (0..=counts.len())
        .find(|failed| total - counts[..*failed].iter().sum::<usize>() < needed)
        .unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use raft_types::checksum::Crc64;
    use raft_types::records::{Replica, Shard};
    use raft_types::{Attempt, EpochId, IncarnationCounter};

    use super::*;

    /// Backend `n` holds the 3+2 shard `indexes[n]`, or a whole replica for `None`.
    fn record(indexes: &[Option<u8>]) -> BlobRecord {
        let replicas = (0..).zip(indexes).map(|(backend, index)| Replica {
            backend: BackendId(backend),
            incarnation: IncarnationCounter(0),
            epoch: EpochId(0),
            attempt: Attempt(0),
            state: ReplicaState::Present,
            provider_version: None,
            shard: index.map(|index| Shard {
                coding: Coding { data: 3, parity: 2 },
                index,
                stored: 1,
                crc: Crc64(0),
            }),
        });
        BlobRecord {
            content: None,
            references: 1,
            replicas: replicas.collect(),
            short: false,
            class_counts: Vec::new(),
        }
    }

    #[test]
    fn agrees_with_the_state_machine() {
        let record = record(&[Some(0), Some(0), Some(1), Some(2), Some(3), Some(4), None]);
        for up in 0..128_u32 {
            let is_up = |backend: BackendId| up & (1 << backend.0) != 0;
            assert_eq!(
                Layout::of(&record).fatal_failures(is_up, Some) > 0,
                record.is_recoverable(|replica| is_up(replica.backend)),
                "{up:b}"
            );
        }
    }

    #[test]
    fn count_matches_an_exhaustive_search() {
        let record = record(&[Some(0), Some(1), Some(2), Some(3), Some(4), None]);
        let layout = Layout::of(&record);
        for per_unit in 1..=3_u32 {
            for up in 0..64_u32 {
                let is_up = |backend: BackendId| up & (1 << backend.0) != 0;
                let unit_of = |backend: BackendId| backend.0 / per_unit;
                let fatal = (0..64_u32).filter(|&failed| {
                    !record.is_recoverable(|replica| {
                        is_up(replica.backend) && failed & (1 << unit_of(replica.backend)) == 0
                    })
                });
                let fewest = fatal.map(u32::count_ones).min().unwrap();
                let counted = layout.fatal_failures(is_up, |backend| Some(unit_of(backend)));
                assert_eq!(counted, fewest as usize, "{up:b}, {per_unit} per unit");
            }
        }
    }

    #[test]
    fn fullest_units_fail_first() {
        let layout = Layout::of(&record(&[0, 1, 2, 3, 4].map(Some)));
        assert_eq!(layout.fatal_failures(|_| true, Some), 3);
        assert_eq!(layout.fatal_failures(|backend| backend.0 > 0, Some), 2);
        assert_eq!(layout.fatal_failures(|_| true, |backend| Some(backend.0 / 2)), 2);
        let two_can_fail = |backend: BackendId| (backend.0 < 2).then_some(backend);
        assert_eq!(layout.fatal_failures(|_| true, two_can_fail), usize::MAX);
    }

    #[test]
    fn shard_order_does_not_matter() {
        let layout = Layout::of(&record(&[0, 1, 2, 3, 4].map(Some)));
        assert_eq!(layout, Layout::of(&record(&[4, 2, 0, 3, 1].map(Some))));
    }
}
