//! Garbage collection planning: selects the unreferenced data that is safe to delete now.

use std::collections::BTreeSet;

use raft_machine::{Fault, ReadTables, queries};
use raft_types::keys::GarbageKey;
use raft_types::limits::CONFIRM_ROWS;
use raft_types::records::{BackupsRecord, GarbageRecord};
use raft_types::{BackendId, MillisUtc, RowId};

/// Maximum parts, blobs or outcomes per reclaim step. Keeps the rows written within the limit of one command.
const RELEASE_STEP: u32 = 100;

/// An observation of the applied log index by the executing process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The index that was applied.
    pub index: u64,
    /// How long ago that was, in milliseconds of the monotonic clock.
    pub ago: u64,
}

/// Limits on what garbage collection may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Horizon<'a> {
    /// No read of any open session needs data that became unreferenced at or before this index.
    pub index: u64,
    /// The expiry clock.
    pub now: MillisUtc,
    /// Minimum retention of unreferenced data, in milliseconds.
    pub min_age: u64,
    /// Age after which unreferenced data is deleted even if a read is still running, in milliseconds.
    pub max_age: u64,
    /// How long a backup stays restorable, in milliseconds. Data that became unreferenced after it is kept for this
    /// long.
    pub backup_hold: u64,
    /// What this process saw applied, by rising index.
    pub sightings: &'a [Sighting],
}

/// Counts of unreferenced rows that cannot be deleted yet, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Rows that a running read may still need.
    pub by_reads: usize,
    /// Rows that are too young.
    pub by_age: usize,
    /// Rows that a restore of the newest backup would need.
    pub by_backup: usize,
}

/// A batch of attempts to delete from one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CollectPlan {
    /// What to delete now.
    pub batch: Vec<(GarbageKey, GarbageRecord)>,
    /// The scanned rows that cannot be deleted yet.
    pub held: Held,
    /// Where to continue in this pass; `None` when nothing more is likely to be due.
    pub next: Option<GarbageKey>,
}

/// A step of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseStep {
    /// The row.
    pub row: RowId,
    /// How far it has come.
    pub after: u64,
    /// How much the step takes.
    pub limit: u32,
}

enum Verdict {
    Due,
    HeldByReads,
    HeldByAge,
    HeldByBackup,
}

impl Horizon<'_> {
    fn judge(&self, died: u64, since: MillisUtc) -> Verdict {
        let seen = self.seen(died);
        let told = self.now.0.checked_sub(since.0);
        // Elapsed time counts too, or a clock that lags behind the timestamps would keep full disks full.
        if told.unwrap_or(0).max(seen) < self.min_age {
            return Verdict::HeldByAge;
        }
        // Neither a forward clock jump nor a backdated row may expire data that reads still need.
        let held = told.map_or(seen, |told| told.min(seen));
        if died > self.index && held < self.max_age {
            return Verdict::HeldByReads;
        }
        Verdict::Due
    }

    /// The index after which garbage is kept for backups; `None` if all backups are too old.
    fn kept_after(&self, backups: &BackupsRecord) -> Option<u64> {
        let marks = backups.begun.iter().chain(&backups.completed);
        let young = marks.filter(|mark| {
            let told = self.now.0.checked_sub(mark.at.0);
            told.unwrap_or_else(|| self.seen(mark.index)) < self.backup_hold
        });
        young.map(|mark| mark.index).min()
    }

    /// A lower bound on how long this process has known that `index` is applied.
    fn seen(&self, index: u64) -> u64 {
        let first = self.sightings.partition_point(|sighting| sighting.index < index);
        self.sightings.get(first).map_or(0, |sighting| sighting.ago)
    }
}

/// Plans the next attempts to delete from a backend, oldest first, starting after the row `after`. Rows whose
/// deletion failed in this pass are thus skipped and do not block newer garbage.
///
/// # Errors
/// The view could not be read.
pub fn plan_garbage(
    tables: &impl ReadTables,
    backend: BackendId,
    horizon: &Horizon<'_>,
    after: Option<&GarbageKey>,
) -> Result<CollectPlan, Fault> {
    let mut plan = CollectPlan::default();
    let rows = queries::garbage(tables, backend, u64::MAX, after, CONFIRM_ROWS)?;
    let more = rows.len() == CONFIRM_ROWS;
    let last = rows.last().map(|(key, _)| key.clone());
    let kept_after = horizon.kept_after(&queries::backups(tables)?);
    for (key, record) in rows {
        let verdict = match horizon.judge(key.died, record.since) {
            Verdict::Due if kept_after.is_some_and(|index| key.died > index) => Verdict::HeldByBackup,
            verdict => verdict,
        };
        match verdict {
            Verdict::Due => plan.batch.push((key, record)),
            Verdict::HeldByReads => plan.held.by_reads += 1,
            Verdict::HeldByAge => plan.held.by_age += 1,
            Verdict::HeldByBackup => plan.held.by_backup += 1,
        }
    }
    // Rows are ordered by when they became garbage, so after a page with nothing due, later pages rarely have any.
    if more && !plan.batch.is_empty() {
        plan.next = last;
    }
    Ok(plan)
}

/// The next step of the oldest release that is due, if any is. Those in `stuck` are passed over.
///
/// # Errors
/// The view could not be read.
pub fn plan_release(
    tables: &impl ReadTables,
    horizon: &Horizon<'_>,
    stuck: &BTreeSet<RowId>,
) -> Result<Option<ReleaseStep>, Fault> {
    let oldest = queries::release(tables, u64::MAX, stuck.len() + 1)?;
    let next = oldest.into_iter().find(|(row, _)| !stuck.contains(row));
    let due = next.filter(|(row, record)| matches!(horizon.judge(row.index, record.since), Verdict::Due));
    Ok(due.map(|(row, record)| ReleaseStep {
        row,
        after: record.after,
        limit: RELEASE_STEP,
    }))
}

/// What holds back the oldest releases, of as many as a page of garbage has.
///
/// # Errors
/// The view could not be read.
pub fn held_releases(tables: &impl ReadTables, horizon: &Horizon<'_>) -> Result<Held, Fault> {
    let mut held = Held::default();
    for (row, record) in queries::release(tables, u64::MAX, CONFIRM_ROWS)? {
        match horizon.judge(row.index, record.since) {
            Verdict::HeldByReads => held.by_reads += 1,
            Verdict::HeldByAge => held.by_age += 1,
            Verdict::Due | Verdict::HeldByBackup => {}
        }
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use raft_machine::MemoryTables;
    use raft_types::keys::{BackupsKey, ReleaseKey};
    use raft_types::records::{BackupMark, BlobList, ClassSet, DeathCause, ReleaseRecord, ReleaseSubject};
    use raft_types::{Attempt, BlobId, EpochId, IncarnationCounter};

    use super::*;
    use crate::testing::put;

    const BACKEND: BackendId = BackendId(7);
    /// Young below 100 ms, held by reads below 1,000 ms, at time 10,000.
    const HORIZON: Horizon<'static> = Horizon {
        index: 50,
        now: MillisUtc(10_000),
        min_age: 100,
        max_age: 1_000,
        backup_hold: 3_000,
        sightings: &[Sighting {
            index: 1_000,
            ago: 5_000,
        }],
    };

    const JUST_STARTED: Horizon<'static> = Horizon {
        sightings: &[],
        ..HORIZON
    };

    fn key(backend: BackendId, died: u64, attempt: u32) -> GarbageKey {
        GarbageKey {
            backend,
            died,
            blob: BlobId([1; 16]),
            epoch: EpochId(3),
            attempt: Attempt(attempt),
        }
    }

    fn record(since: u64) -> GarbageRecord {
        GarbageRecord {
            incarnation: IncarnationCounter(1),
            stored: 10,
            cause: DeathCause::Unreferenced,
            since: MillisUtc(since),
            provider_version: None,
        }
    }

    fn died(plan: &CollectPlan) -> Vec<u64> {
        plan.batch.iter().map(|(key, _)| key.died).collect()
    }

    #[test]
    fn what_is_young_or_needed_by_a_read_is_held_back() {
        let mut tables = MemoryTables::new();
        for (died, since) in [(48, 9_901), (49, 9_900), (50, 9_000), (51, 9_001), (52, 9_000)] {
            put(&mut tables, &key(BACKEND, died, 0), &record(since));
        }
        let plan = plan_garbage(&tables, BACKEND, &HORIZON, None).unwrap();
        // 48 is old by elapsed time alone; 51 a read may need and is 999 ms old; 52 is 1,000.
        assert_eq!(died(&plan), [48, 49, 50, 52]);
        let plan = plan_garbage(&tables, BACKEND, &JUST_STARTED, None).unwrap();
        // 48 is 99 ms old; 49 exactly 100.
        assert_eq!(died(&plan), [49, 50]);
        assert_eq!(
            plan.held,
            Held {
                by_reads: 2,
                by_age: 1,
                by_backup: 0
            }
        );
        assert_eq!(plan.next, None);
    }

    #[test]
    fn recent_backup_holds_back_later_garbage() {
        let mut tables = MemoryTables::new();
        for died in [20, 21, 30, 31, 40] {
            put(&mut tables, &key(BACKEND, died, 0), &record(0));
        }
        let mark = |index, at| {
            let at = MillisUtc(at);
            Some(BackupMark { index, at })
        };
        for (begun, completed, expected) in [
            (vec![], None, vec![20, 21, 30, 31, 40]),
            (vec![], mark(20, 7_001), vec![20]),
            // Too old to be restored whole.
            (vec![], mark(20, 7_000), vec![20, 21, 30, 31, 40]),
            // Others were begun; nobody knows whether they will be made.
            (vec![mark(30, 9_000)], mark(20, 8_000), vec![20]),
            (vec![mark(30, 9_000)], mark(30, 9_500), vec![20, 21, 30]),
            (vec![mark(30, 9_000)], None, vec![20, 21, 30]),
            (vec![mark(21, 8_000), mark(31, 9_000)], None, vec![20, 21]),
            (vec![mark(21, 6_000), mark(31, 9_000)], None, vec![20, 21, 30, 31]),
        ] {
            let backups = BackupsRecord {
                begun: begun.into_iter().flatten().collect(),
                completed,
            };
            put(&mut tables, &BackupsKey, &backups);
            let plan = plan_garbage(&tables, BACKEND, &HORIZON, None).unwrap();
            assert_eq!(died(&plan), expected, "{backups:?}");
            assert_eq!(plan.held.by_backup, 5 - expected.len());
        }
    }

    #[test]
    fn future_dated_garbage_ages_from_first_sighting() {
        let mut tables = MemoryTables::new();
        for index in [10, 11, 30, 31, 50, 51, 60] {
            put(&mut tables, &key(BACKEND, index, 0), &record(20_000));
        }
        let horizon = Horizon {
            sightings: &[
                Sighting {
                    index: 10,
                    ago: 5_000,
                },
                Sighting { index: 30, ago: 100 },
                Sighting { index: 50, ago: 99 },
            ],
            ..HORIZON
        };
        let plan = plan_garbage(&tables, BACKEND, &horizon, None).unwrap();
        // Of 11 it is only known that it was there when 30 was; 51 and 60 were never seen.
        assert_eq!(died(&plan), [10, 11, 30]);
        assert_eq!(plan.held.by_age, 4);
    }

    #[test]
    fn forward_clock_jump_does_not_cut_reads_short() {
        let mut tables = MemoryTables::new();
        put(&mut tables, &key(BACKEND, 51, 0), &record(0));
        for (ago, expected) in [(999, vec![]), (1_000, vec![51])] {
            let horizon = Horizon {
                sightings: &[Sighting { index: 51, ago }],
                ..HORIZON
            };
            let plan = plan_garbage(&tables, BACKEND, &horizon, None).unwrap();
            assert_eq!(died(&plan), expected, "{ago}");
        }
    }

    #[test]
    fn a_backend_has_its_own_garbage() {
        let mut tables = MemoryTables::new();
        for backend in [6, 7, 8] {
            put(
                &mut tables,
                &key(BackendId(backend), u64::from(backend), 0),
                &record(0),
            );
        }
        let plan = plan_garbage(&tables, BACKEND, &HORIZON, None).unwrap();
        assert_eq!(died(&plan), [7]);
    }

    #[test]
    fn full_batch_returns_a_cursor_for_the_next_one() {
        let mut tables = MemoryTables::new();
        let count = CONFIRM_ROWS as u32 + 3;
        for attempt in 0..count {
            put(&mut tables, &key(BACKEND, 1, attempt), &record(0));
        }
        let first = plan_garbage(&tables, BACKEND, &HORIZON, None).unwrap();
        assert_eq!(first.batch.len(), CONFIRM_ROWS);
        let next = first.next.unwrap();
        assert_eq!(next, key(BACKEND, 1, CONFIRM_ROWS as u32 - 1));
        let second = plan_garbage(&tables, BACKEND, &HORIZON, Some(&next)).unwrap();
        let attempts: Vec<u32> = second.batch.iter().map(|(key, _)| key.attempt.0).collect();
        assert_eq!(attempts, [count - 3, count - 2, count - 1]);
        assert_eq!(second.next, None);
    }

    #[test]
    fn a_page_of_which_nothing_is_due_ends_the_turn() {
        let mut tables = MemoryTables::new();
        for attempt in 0..CONFIRM_ROWS as u32 + 1 {
            put(&mut tables, &key(BACKEND, 1, attempt), &record(HORIZON.now.0));
        }
        let plan = plan_garbage(&tables, BACKEND, &JUST_STARTED, None).unwrap();
        assert_eq!((plan.batch.len(), plan.held.by_age), (0, CONFIRM_ROWS));
        assert_eq!(plan.next, None);
    }

    #[test]
    fn a_release_that_is_stuck_holds_up_no_later_one() {
        let mut tables = MemoryTables::new();
        let row = |index| RowId {
            index,
            position: 0,
            ordinal: 0,
        };
        for index in [10, 20, 30] {
            let record = ReleaseRecord {
                subject: ReleaseSubject::Blobs(BlobList {
                    blobs: Vec::new(),
                    classes: ClassSet::STANDARD,
                }),
                since: MillisUtc(1),
                after: 0,
            };
            put(&mut tables, &ReleaseKey { row: row(index) }, &record);
        }
        for (stuck, next) in [
            (vec![], Some(10)),
            (vec![10], Some(20)),
            (vec![20], Some(10)),
            (vec![10, 20], Some(30)),
            (vec![10, 20, 30], None),
        ] {
            let stuck = stuck.into_iter().map(row).collect();
            let step = plan_release(&tables, &HORIZON, &stuck).unwrap();
            assert_eq!(step.map(|step| step.row.index), next, "{stuck:?}");
        }
    }

    #[test]
    fn a_release_waits_for_reads_and_age_like_garbage() {
        let release = |horizon: Horizon<'static>, died, since| {
            let mut tables = MemoryTables::new();
            let row = RowId {
                index: died,
                position: 0,
                ordinal: 0,
            };
            let record = ReleaseRecord {
                subject: ReleaseSubject::Blobs(BlobList {
                    blobs: Vec::new(),
                    classes: ClassSet::STANDARD,
                }),
                since: MillisUtc(since),
                after: 5,
            };
            put(&mut tables, &ReleaseKey { row }, &record);
            let step = plan_release(&tables, &horizon, &BTreeSet::new()).unwrap();
            step.map(|step| (step.row, step.after) == (row, 5))
        };
        assert_eq!(release(JUST_STARTED, 50, 9_900), Some(true));
        assert_eq!(release(JUST_STARTED, 50, 9_901), None);
        assert_eq!(release(HORIZON, 51, 9_001), None);
        assert_eq!(release(HORIZON, 51, 9_000), Some(true));
    }
}
