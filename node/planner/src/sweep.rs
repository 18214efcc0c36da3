//! Sweep planning: selects the fenced epochs to sweep and those whose rows can be dropped.

use std::collections::BTreeMap;

use raft_machine::queries::{self, EpochState};
use raft_machine::{Fault, ReadTables};
use raft_types::records::{EpochRecord, Sweep, SweepPass};
use raft_types::{BackendId, EpochId, IncarnationCounter, MillisUtc};

/// Sweep one epoch on one backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SweepTask {
    /// The epoch.
    pub epoch: EpochId,
    /// The life of the cluster in which it was opened.
    pub incarnation: IncarnationCounter,
    /// How far it reaches.
    pub reach: SweepReach,
    /// Which sweep it is.
    pub pass: SweepPass,
}

impl SweepTask {
    /// The sweep of all ended epochs of the present life. It belongs to no epoch, and is not recorded.
    #[must_use]
    pub fn ended_epochs(life: IncarnationCounter) -> Self {
        Self {
            epoch: EpochId::default(),
            incarnation: life,
            reach: SweepReach::EndedEpochs,
            pass: SweepPass::Final,
        }
    }
}

/// What a sweep looks through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepReach {
    /// The epoch itself.
    Epoch,
    /// Every epoch of its life that has ended, forgotten ones too.
    EndedEpochs,
    /// Everything from its incarnation, and from branched incarnations unknown to the metadata: two restores of one
    /// backup do not know of each other.
    Lives {
        /// The next life of which the state has heard.
        until: IncarnationCounter,
    },
}

/// When second sweeps are due.
#[derive(Clone, Copy, Debug)]
pub struct SecondSweeps<'a> {
    /// The expiry clock.
    pub now: MillisUtc,
    /// How long after the first, in milliseconds.
    pub after: u64,
    /// Milliseconds on the monotonic clock since this process learned of the epoch's first sweep on this backend.
    /// It also ends the wait, because `now` may lag behind the first sweep's timestamp.
    pub known: &'a BTreeMap<EpochId, u64>,
}

impl SecondSweeps<'_> {
    fn is_due(&self, epoch: EpochId, first: MillisUtc) -> bool {
        let told = self.now.0.checked_sub(first.0);
        told.max(self.known.get(&epoch).copied())
            .is_some_and(|age| age >= self.after)
    }
}

/// The sealed epochs at one moment, with the sweeps that each still needs. There may be ten thousand and
/// more, so they are read once for the plans of all backends.
#[derive(Clone, Debug, Default)]
pub struct SealedEpochs(Vec<SealedEpoch>);

#[derive(Clone, Debug)]
struct SealedEpoch {
    id: EpochId,
    record: EpochRecord,
    /// `None` while it is not to be swept.
    reach: Option<SweepReach>,
    targets: Vec<(BackendId, SweepPass)>,
}

impl SealedEpochs {
    /// Reads them.
    ///
    /// # Errors
    /// The view could not be read.
    pub fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        let mut sealed = Vec::new();
        for (id, record) in queries::epochs(tables)? {
            if matches!(queries::epoch_state(tables, &record)?, EpochState::Sealed(_)) {
                sealed.push(SealedEpoch {
                    id,
                    reach: reach_of(tables, &record)?,
                    targets: queries::sweep_targets(tables, &record)?,
                    record,
                });
            }
        }
        Ok(Self(sealed))
    }

    /// At most `limit` sweeps of one backend that are due. The second one follows the first after a while,
    /// for writes that arrive late.
    ///
    /// Each backend has a plan of its own, so that one which is away takes no place from another.
    #[must_use]
    pub fn plan_sweeps(&self, backend: BackendId, second: &SecondSweeps<'_>, limit: usize) -> Vec<SweepTask> {
        let due = self.0.iter().filter(|epoch| {
            epoch
                .sweep_of(backend)
                .is_none_or(|first| second.is_due(epoch.id, first.at))
        });
        due.filter_map(|epoch| epoch.next_sweep(backend))
            .take(limit)
            .collect()
    }

    /// The next sweep of every epoch that needs one on a backend, due or not.
    pub fn outstanding(&self, backend: BackendId) -> impl Iterator<Item = SweepTask> {
        self.0.iter().filter_map(move |epoch| epoch.next_sweep(backend))
    }

    /// The epochs whose first sweep of a backend is stamped in the future.
    #[must_use]
    pub fn swept_in_the_future(&self, backend: BackendId, now: MillisUtc) -> Vec<EpochId> {
        let in_the_future =
            |epoch: &&SealedEpoch| epoch.sweep_of(backend).is_some_and(|sweep| sweep.at > now);
        self.0
            .iter()
            .filter(in_the_future)
            .map(|epoch| epoch.id)
            .collect()
    }

    /// At most `limit` epochs on which nothing is left to be swept: their backends are gone, or they never
    /// began an attempt.
    #[must_use]
    pub fn plan_forgetting(&self, limit: usize) -> Vec<EpochId> {
        let done = self.0.iter().filter(|epoch| epoch.targets.is_empty());
        done.take(limit).map(|epoch| epoch.id).collect()
    }
}

fn reach_of(tables: &impl ReadTables, epoch: &EpochRecord) -> Result<Option<SweepReach>, Fault> {
    if !epoch.whole_life {
        return Ok(Some(SweepReach::Epoch));
    }
    // The current incarnation has no successor, so its quarantine is never ended.
    let next = life_after(tables, epoch.incarnation)?;
    Ok(next.map(|until| SweepReach::Lives { until }))
}

fn life_after(
    tables: &impl ReadTables,
    life: IncarnationCounter,
) -> Result<Option<IncarnationCounter>, Fault> {
    let lives = queries::incarnations(tables)?;
    let mut lives = lives.into_iter().map(|(counter, _)| counter);
    Ok(lives.find(|counter| *counter > life))
}

impl SealedEpoch {
    fn next_sweep(&self, backend: BackendId) -> Option<SweepTask> {
        let (_, pass) = self.targets.iter().find(|(target, _)| *target == backend)?;
        Some(SweepTask {
            epoch: self.id,
            incarnation: self.record.incarnation,
            reach: self.reach?,
            pass: *pass,
        })
    }

    fn sweep_of(&self, backend: BackendId) -> Option<&Sweep> {
        self.record.sweeps.iter().find(|sweep| sweep.backend == backend)
    }
}

#[cfg(test)]
mod tests {
    use raft_machine::MemoryTables;
    use raft_types::keys::{BackendKey, EpochKey, IdentityKey, IncarnationKey, SessionKey};
    use raft_types::records::{
        BackendRecord, BackendState, Closing, EpochRecord, Identity, IncarnationRecord, Seal, SealCause,
        SessionRecord, Sweep,
    };
    use raft_types::{
        BackendName, BackendNonce, BootNonce, ClusterId, EncryptionDomain, FeatureLevel, Incarnation, NodeId,
        SessionId,
    };

    use super::*;
    use crate::testing::put;

    const NOW: MillisUtc = MillisUtc(10_000);
    const DAY: u64 = 1_000;
    const NOTHING_KNOWN: &BTreeMap<EpochId, u64> = &BTreeMap::new();
    const SECOND: SecondSweeps<'static> = SecondSweeps {
        now: NOW,
        after: DAY,
        known: NOTHING_KNOWN,
    };

    fn seal() -> Seal {
        Seal {
            index: 9,
            at: MillisUtc(5_000),
            cause: SealCause::Ended,
        }
    }

    fn backend(tables: &mut MemoryTables, id: u32, state: BackendState) {
        let record = BackendRecord {
            name: BackendName::new(format!("disk-{id}")).unwrap(),
            kind: "fs".to_owned(),
            spec: bytes::Bytes::new(),
            prefix: String::new(),
            nonce: BackendNonce([0; 16]),
            state,
            attached_index: 1,
            attached: MillisUtc(0),
            state_index: 1,
            drain: None,
            cordoned: false,
        };
        put(
            tables,
            &BackendKey {
                backend: BackendId(id),
            },
            &record,
        );
    }

    /// A session, sealed or not.
    fn session(tables: &mut MemoryTables, id: u64, seal: Option<Seal>) {
        let record = SessionRecord {
            node: NodeId(1),
            boot: id,
            nonce: BootNonce([0; 16]),
            opened_index: 1,
            opened: MillisUtc(0),
            floor: 1,
            trimmed: 1,
            seal,
        };
        put(
            tables,
            &SessionKey {
                session: SessionId(id),
            },
            &record,
        );
    }

    fn epoch(session: u64) -> EpochRecord {
        EpochRecord {
            session: SessionId(session),
            incarnation: IncarnationCounter(2),
            opened_index: 2,
            opened: MillisUtc(0),
            closing: None,
            seal: None,
            sweeps: Vec::new(),
            whole_life: false,
        }
    }

    fn closed(used: &[u32]) -> Option<Closing> {
        Some(Closing {
            index: 5,
            used: used.iter().map(|id| BackendId(*id)).collect(),
        })
    }

    fn swept(backend: u32, pass: SweepPass, at: u64) -> Sweep {
        Sweep {
            backend: BackendId(backend),
            pass,
            at: MillisUtc(at),
        }
    }

    fn sealed(tables: &MemoryTables) -> SealedEpochs {
        SealedEpochs::read(tables).unwrap()
    }

    fn planned(tables: &MemoryTables, backend: u32) -> Vec<(u64, SweepPass)> {
        let tasks = sealed(tables).plan_sweeps(BackendId(backend), &SECOND, 16);
        tasks.into_iter().map(|task| (task.epoch.0, task.pass)).collect()
    }

    fn forgotten(tables: &MemoryTables) -> Vec<u64> {
        let epochs = sealed(tables).plan_forgetting(16);
        epochs.into_iter().map(|epoch| epoch.0).collect()
    }

    /// An open session 1, a sealed session 2, active backends 1 and 2.
    fn world() -> MemoryTables {
        let mut tables = MemoryTables::new();
        session(&mut tables, 1, None);
        session(&mut tables, 2, Some(seal()));
        backend(&mut tables, 1, BackendState::Active);
        backend(&mut tables, 2, BackendState::Active);
        tables
    }

    #[test]
    fn only_sealed_epochs_are_swept() {
        let mut tables = world();
        let epochs = [
            epoch(1),
            EpochRecord {
                closing: closed(&[1]),
                ..epoch(1)
            },
            EpochRecord {
                closing: closed(&[1]),
                seal: Some(seal()),
                ..epoch(1)
            },
            epoch(2),
            // Of an earlier life: in quarantine.
            EpochRecord {
                incarnation: IncarnationCounter(1),
                seal: Some(seal()),
                ..epoch(2)
            },
        ];
        let identity = Identity {
            cluster: ClusterId([1; 16]),
            incarnation: Incarnation {
                counter: IncarnationCounter(2),
                tag: 1,
            },
            domain: EncryptionDomain([1; 16]),
            bound: MillisUtc(0),
            feature_level: FeatureLevel::OLDEST,
        };
        put(&mut tables, &IdentityKey, &identity);
        for (number, record) in (1..).zip(epochs) {
            put(
                &mut tables,
                &EpochKey {
                    epoch: EpochId(number),
                },
                &record,
            );
        }
        assert_eq!(
            planned(&tables, 1),
            [(3, SweepPass::First), (4, SweepPass::First)]
        );
        assert_eq!(forgotten(&tables), Vec::<u64>::new());
    }

    #[test]
    fn a_whole_life_is_swept_up_to_the_next_one_that_the_state_has_heard_of() {
        let mut tables = world();
        for counter in [1, 2, 5] {
            let life = IncarnationRecord {
                tag: 1,
                index: 1,
                began: MillisUtc(0),
                quarantine_ended: None,
            };
            let counter = IncarnationCounter(counter);
            put(&mut tables, &IncarnationKey { counter }, &life);
        }
        let record = EpochRecord {
            seal: Some(seal()),
            whole_life: true,
            ..epoch(1)
        };
        put(&mut tables, &EpochKey { epoch: EpochId(1) }, &record);
        let reach = |tables: &MemoryTables| {
            let tasks = sealed(tables).plan_sweeps(BackendId(1), &SECOND, 16);
            tasks.into_iter().map(|task| task.reach).collect::<Vec<_>>()
        };
        let until = IncarnationCounter(5);
        assert_eq!(reach(&tables), [SweepReach::Lives { until }]);
        let present = EpochRecord {
            incarnation: until,
            ..record
        };
        put(&mut tables, &EpochKey { epoch: EpochId(1) }, &present);
        assert_eq!(reach(&tables), []);
    }

    #[test]
    fn an_epoch_is_swept_where_it_began_attempts_and_everywhere_when_untold() {
        let mut tables = world();
        backend(&mut tables, 3, BackendState::Draining);
        backend(&mut tables, 4, BackendState::Removed);
        backend(&mut tables, 5, BackendState::Attaching);
        let told = EpochRecord {
            closing: closed(&[2]),
            seal: Some(seal()),
            ..epoch(1)
        };
        put(&mut tables, &EpochKey { epoch: EpochId(1) }, &told);
        put(&mut tables, &EpochKey { epoch: EpochId(2) }, &epoch(2));
        assert_eq!(planned(&tables, 1), [(2, SweepPass::First)]);
        assert_eq!(
            planned(&tables, 2),
            [(1, SweepPass::First), (2, SweepPass::First)]
        );
        assert_eq!(planned(&tables, 3), [(2, SweepPass::First)]);
        assert_eq!(planned(&tables, 4), []);
        assert_eq!(planned(&tables, 5), []);
    }

    #[test]
    fn the_second_sweep_waits_for_late_writes_and_the_first_does_not() {
        for (at, expected) in [(9_001, vec![]), (9_000, vec![(1, SweepPass::Second)])] {
            let mut tables = world();
            let record = EpochRecord {
                closing: closed(&[1]),
                seal: Some(seal()),
                sweeps: vec![swept(1, SweepPass::First, at)],
                ..epoch(1)
            };
            put(&mut tables, &EpochKey { epoch: EpochId(1) }, &record);
            assert_eq!(planned(&tables, 1), expected, "{at}");
        }
    }

    #[test]
    fn future_dated_first_sweep_ages_from_first_sighting() {
        let mut tables = world();
        for number in [1, 2, 3] {
            let record = EpochRecord {
                closing: closed(&[1]),
                seal: Some(seal()),
                sweeps: vec![swept(1, SweepPass::First, 20_000)],
                ..epoch(1)
            };
            put(
                &mut tables,
                &EpochKey {
                    epoch: EpochId(number),
                },
                &record,
            );
        }
        let known = BTreeMap::from([(EpochId(1), DAY), (EpochId(2), DAY - 1)]);
        let second = SecondSweeps {
            known: &known,
            ..SECOND
        };
        let sealed = sealed(&tables);
        let tasks = sealed.plan_sweeps(BackendId(1), &second, 10);
        let due: Vec<_> = tasks.iter().map(|task| (task.epoch.0, task.pass)).collect();
        assert_eq!(due, [(1, SweepPass::Second)]);
        let all = [1, 2, 3].map(EpochId);
        assert_eq!(sealed.swept_in_the_future(BackendId(1), NOW), all);
        assert_eq!(sealed.swept_in_the_future(BackendId(2), NOW), []);
        assert_eq!(sealed.swept_in_the_future(BackendId(1), MillisUtc(20_000)), []);
    }

    #[test]
    fn what_was_swept_twice_is_swept_no_more_and_forgotten() {
        for last in [SweepPass::Second, SweepPass::Final] {
            let mut tables = world();
            let record = EpochRecord {
                closing: closed(&[1]),
                seal: Some(seal()),
                sweeps: vec![swept(1, last, 0)],
                ..epoch(1)
            };
            put(&mut tables, &EpochKey { epoch: EpochId(1) }, &record);
            assert_eq!(planned(&tables, 1), []);
            assert_eq!(forgotten(&tables), [1]);
        }
    }

    #[test]
    fn an_epoch_without_attempts_is_forgotten_with_its_session_only() {
        let mut tables = world();
        for (number, of) in [(1, 1), (2, 2)] {
            let record = EpochRecord {
                closing: closed(&[]),
                ..epoch(of)
            };
            put(
                &mut tables,
                &EpochKey {
                    epoch: EpochId(number),
                },
                &record,
            );
        }
        assert_eq!(forgotten(&tables), [2]);
        assert_eq!(planned(&tables, 1), []);
    }

    #[test]
    fn a_plan_is_bounded() {
        let mut tables = world();
        for number in 1..=5 {
            put(
                &mut tables,
                &EpochKey {
                    epoch: EpochId(number),
                },
                &epoch(2),
            );
        }
        let tasks = sealed(&tables).plan_sweeps(BackendId(1), &SECOND, 3);
        assert_eq!(tasks.len(), 3);
    }
}
