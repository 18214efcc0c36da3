use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use cluster_tests_kit::data::scratch_folder;
use openraft::storage::RaftStateMachine;
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;
use raft_machine::census::Census;
use raft_machine::model::{RandomHistory, histories};
use raft_machine::{Cursor, MemoryTables, ReadTables, queries};
use raft_types::commands::RaiseFeatureLevel;
use raft_types::{Command, FeatureLevel, Record, SessionId};

use super::*;
use crate::consensus::log_id;
use crate::testing::history::{self, prelude};
use crate::testing::{apply, blank, bucket, digest, entry, filled, machine, member, open, options, rows};

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap()
}

/// A log with a blank entry and the prelude.
fn prelude_log() -> Vec<crate::consensus::Entry> {
    vec![blank(1, 0), entry(1, 1, 1000, prelude())]
}

/// A log with a blank entry and the commands of a history, each at its original index and position, from which
/// version and row ids are derived.
fn log_of(random: &RandomHistory) -> Vec<crate::consensus::Entry> {
    // Fills unused positions. Its session does not exist, so it changes nothing.
    let filler = history::numbered(u64::MAX, 1, 1, history::create_bucket("filler"));
    let mut log = vec![blank(1, 0)];
    for batch in random.log.chunk_by(|(a, _), (b, _)| a.index == b.index) {
        let mut commands = Vec::new();
        for (at, envelope) in batch {
            commands.resize(at.position as usize, filler.clone());
            commands.push(envelope.encode());
        }
        let at = batch[0].0;
        log.push(entry(at.term, at.index, at.now.0, commands));
    }
    log
}

fn check_census(state: &StateStore) {
    let (census, _) = state.census(|| true).unwrap().unwrap();
    assert_eq!(*census, Census::scan(&state.view(), || true).unwrap().unwrap());
}

/// Compares cached reads with one scan of the database. `keys` collects all keys seen, so deleted rows are read too.
fn check_caches(view: &View, keys: &mut BTreeSet<Vec<u8>>) {
    let stored: BTreeMap<_, _> = rows(view).into_iter().collect();
    keys.extend(stored.keys().cloned());
    for key in keys.iter() {
        assert_eq!(
            view.get(key).unwrap().as_deref(),
            stored.get(key).map(Vec::as_slice)
        );
    }
    assert_eq!(digest(view), digest(&view.for_scan()));
}

/// So many buckets that their rows take many blocks of a file.
fn many_buckets() -> Vec<crate::consensus::Entry> {
    let create = |seq| history::numbered(1, seq, seq, history::create_bucket(&format!("bucket-{seq}")));
    (2..50)
        .map(|index| entry(1, index, 0, (0..60).map(|at| create(100 * index + at)).collect()))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cluster_tests_kit::data::cases(24)))]

    #[test]
    fn one_log_gives_byte_equal_states_in_memory_and_on_disk(
        history in histories(1..60),
        calls in prop::collection::vec(1_usize..20, 60),
    ) {
        let folder = scratch_folder();
        let store = member(folder.path());
        runtime().block_on(async {
            let mut machine = machine(&store);
            let mut log = log_of(&history).into_iter();
            let mut keys = BTreeSet::new();
            for call in calls {
                apply(&mut machine, log.by_ref().take(call)).await;
                check_caches(&store.state.view(), &mut keys);
                if call < 10 {
                    check_census(&store.state);
                }
            }
            apply(&mut machine, log).await;
        });
        prop_assert_eq!(rows(&store.state.view()), rows(&history.tables));
    }

    #[test]
    fn a_snapshot_at_any_cut_and_the_rest_equal_the_whole(
        history in histories(1..60),
        cut in any::<prop::sample::Index>(),
    ) {
        let folders = [scratch_folder(), scratch_folder()];
        let (whole, rest) = (member(folders[0].path()), member(folders[1].path()));
        let log = log_of(&history);
        let cut = 1 + cut.index(log.len() - 1);
        runtime().block_on(async {
            let mut from = machine(&whole);
            apply(&mut from, log[..cut].to_vec()).await;
            let snapshot = whole.snapshots.build(&whole.state).unwrap();
            prop_assert_eq!(snapshot.last(), Some(log[cut - 1].log_id));
            apply(&mut from, log[cut..].to_vec()).await;

            let mut into = machine(&rest);
            let snapshot = snapshot.into_snapshot().unwrap();
            check_census(&rest.state);
            let watch = rest.state.watches.add();
            watch.take(&Bytes::new());
            into.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
            prop_assert!(watch.take(&Bytes::new()).is_none());
            apply(&mut into, log[cut..].to_vec()).await;
            prop_assert_eq!(
                into.applied_state().await.unwrap(),
                from.applied_state().await.unwrap()
            );
            Ok::<_, TestCaseError>(())
        })?;
        check_census(&rest.state);
        prop_assert_eq!(rows(&rest.state.view()), rows(&whole.state.view()));
    }
}

#[tokio::test]
async fn what_was_applied_is_there_after_the_process_is_killed() {
    let folder = scratch_folder();
    let before = {
        let store = member(folder.path());
        let mut machine = machine(&store);
        apply(&mut machine, prelude_log()).await;
        // Dropped without a flush, like a process that is killed.
        digest(&store.state.view())
    };
    let store = open(folder.path());
    assert_eq!(digest(&store.state.view()), before);
    assert_eq!(store.state.applied_index(), 1);
    let (applied, _) = machine(&store).applied_state().await.unwrap();
    assert_eq!(applied, Some(log_id(1, 1)));
}

#[tokio::test]
async fn an_entry_that_was_applied_is_not_applied_again() {
    let folder = scratch_folder();
    let mut options = options(&folder.path().join("data"));
    options.fatal = crate::Fatal::with(|_| {});
    let store = crate::Store::open(options).unwrap();
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    let again = futures_util::stream::iter([Ok((entry(1, 1, 0, prelude()), None))]);
    let error = machine.apply(again).await.unwrap_err();
    assert!(
        error.to_string().contains("the last applied entry is 1"),
        "{error}"
    );
    assert!(store.fatal.is_triggered());
}

#[tokio::test]
async fn unknown_command_halts_the_node_without_changes() {
    let folder = scratch_folder();
    let mut options = options(&folder.path().join("data"));
    options.fatal = crate::Fatal::with(|cause| {
        assert!(matches!(cause, crate::FatalCause::Apply(_)), "{cause}");
    });
    let store = crate::Store::open(options).unwrap();
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    let before = digest(&store.state.view());
    let good = history::numbered(1, 6, 1, history::create_bucket("third"));
    // Field 1, a version of the future.
    let unknown = Bytes::from_static(&[0x08, 0x63]);
    for bad in [unknown, Bytes::from_static(b"\xff\xff\xff")] {
        let entries = [Ok((entry(1, 2, 0, vec![good.clone(), bad]), None))];
        machine
            .apply(futures_util::stream::iter(entries))
            .await
            .unwrap_err();
    }
    assert!(store.fatal.is_triggered());
    assert_eq!(digest(&store.state.view()), before);
    assert_eq!(store.state.applied_index(), 1);
}

#[tokio::test]
async fn unknown_feature_level_halts_the_node_with_advice() {
    let folder = scratch_folder();
    let mut options = options(&folder.path().join("data"));
    options.fatal = crate::Fatal::with(|cause| {
        let cause = cause.to_string();
        assert!(
            cause.contains("run the release that the other nodes run"),
            "{cause}"
        );
    });
    let store = crate::Store::open(options).unwrap();
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    let raise = RaiseFeatureLevel {
        level: FeatureLevel(FeatureLevel::NEWEST.0 + 1),
        known_to: vec![SessionId(1)],
    };
    let raise = history::numbered(1, 6, 1, Command::RaiseFeatureLevel(raise));
    let entries = futures_util::stream::iter([Ok((entry(1, 2, 0, vec![raise]), None))]);
    machine.apply(entries).await.unwrap_err();
    assert!(store.fatal.is_triggered());
    assert_eq!(store.state.applied_index(), 1);
}

#[tokio::test]
async fn a_view_does_not_change_and_a_new_one_sees_what_was_published() {
    let folder = scratch_folder();
    let store = member(folder.path());
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    let old = store.state.view();
    let before = rows(&old);
    let create = history::numbered(1, 6, 1, history::create_bucket("third"));
    apply(&mut machine, [entry(1, 2, 0, vec![create])]).await;
    assert_eq!(rows(&old), before);
    assert_eq!(old.applied_index(), 1);
    let new = store.state.view();
    assert_eq!(new.applied_index(), 2);
    let name = raft_types::BucketName::new("third").unwrap();
    assert!(queries::bucket_by_name(&new, &name).unwrap().is_some());
    assert!(queries::bucket_by_name(&old, &name).unwrap().is_none());
}

#[tokio::test]
async fn uncached_query_moves_off_the_runtime_thread() {
    let folder = scratch_folder();
    let expected = {
        let store = member(folder.path());
        let mut machine = machine(&store);
        apply(&mut machine, prelude_log()).await;
        apply(&mut machine, many_buckets()).await;
        store.state.generation().flush().unwrap();
        rows(&store.state.view()).len()
    };
    // Nothing is in the block cache of a database that was just opened.
    let store = open(folder.path());
    let asked_from = std::thread::current().id();
    let ran_on = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let threads = Arc::clone(&ran_on);
    let count = store
        .state
        .view()
        .query(move |view| {
            threads.lock().push(std::thread::current().id());
            let mut cursor = view.cursor(&[], &[])?;
            let mut count = 0;
            while cursor.entry().is_some() {
                count += 1;
                cursor.next()?;
            }
            Ok(count)
        })
        .await
        .unwrap();
    assert_eq!(count, expected);
    let ran_on = ran_on.lock().clone();
    assert_eq!(ran_on.len(), 2, "tried in memory first");
    assert_eq!(ran_on[0], asked_from);
    assert_ne!(ran_on[1], asked_from);
}

#[tokio::test]
async fn a_read_that_may_not_do_io_says_so_until_the_row_is_in_memory() {
    let folder = scratch_folder();
    let key = {
        let store = member(folder.path());
        let mut machine = machine(&store);
        apply(&mut machine, prelude_log()).await;
        apply(&mut machine, many_buckets()).await;
        store.state.generation().flush().unwrap();
        let rows = rows(&store.state.view());
        rows[rows.len() / 2].0.clone()
    };
    // Nothing is in the block cache of a database that was just opened.
    let store = open(folder.path());
    let generation = store.state.generation();
    let disk = tables::Tables::live(&generation.db);
    let missed = AtomicBool::new(false);
    let memory = tables::Tables {
        tier: tables::Tier::Memory(&missed),
        ..disk
    };
    memory.get(&key).unwrap_err();
    assert!(missed.swap(false, Ordering::Relaxed));
    assert!(memory.cursor(&key, &[]).is_err());
    assert!(missed.swap(false, Ordering::Relaxed));
    assert!(disk.get(&key).unwrap().is_some());
    assert!(memory.get(&key).unwrap().is_some());
    assert!(!missed.load(Ordering::Relaxed));
}

#[tokio::test]
async fn many_rows_in_one_call_are_written_in_several_batches_and_all_arrive() {
    let folder = scratch_folder();
    let store = member(folder.path());
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    // More WAL than one holds, so that others are begun under way.
    let name = |index: u64| format!("bucket-{index:08}");
    for call in 0_u64..8 {
        let entries = (0_u64..100).map(|at| {
            let index = 2 + call * 100 + at;
            let settings = raft_types::commands::ProposeSettings {
                node: raft_types::NodeId(1),
                content: vec![7; 30_000].into(),
                fingerprint: raft_types::Digest([u8::try_from(index % 251).unwrap(); 32]),
                proposal: raft_types::commands::SettingsProposal::Offer,
            };
            let seq = 4 + 2 * index;
            let commands = vec![
                history::numbered(1, seq, seq, history::create_bucket(&name(index))),
                history::numbered(1, seq + 1, seq, Command::ProposeSettings(settings)),
            ];
            entry(1, index, 0, commands)
        });
        apply(&mut machine, entries).await;
    }
    let before = digest(&store.state.view());
    drop(machine);
    drop(store);
    let store = open(folder.path());
    assert_eq!(digest(&store.state.view()), before);
    let view = store.state.view();
    for index in 2..802 {
        let name = raft_types::BucketName::new(name(index)).unwrap();
        assert!(queries::bucket_by_name(&view, &name).unwrap().is_some(), "{name}");
    }
}

#[tokio::test]
async fn applied_index_is_published_after_its_rows() {
    let folder = scratch_folder();
    let store = member(folder.path());
    let mut applied = store.state.applied();
    let mut machine = machine(&store);
    let watcher = {
        let state = Arc::clone(&store.state);
        tokio::spawn(async move {
            applied.wait_for(|&index| index >= 1).await.unwrap();
            queries::identity(&state.view()).unwrap().is_some()
        })
    };
    apply(&mut machine, prelude_log()).await;
    assert!(watcher.await.unwrap());
}

#[tokio::test]
async fn hints_reach_whoever_listens() {
    let folder = scratch_folder();
    let store = member(folder.path());
    let mut effects = store.state.effects();
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    let mut seen = Vec::new();
    while let Ok(effect) = effects.try_recv() {
        seen.push(effect);
    }
    assert!(
        seen.contains(&raft_machine::Effect::SessionOpened(raft_types::SessionId(1))),
        "{seen:?}"
    );
}

#[test]
fn a_cursor_over_the_database_behaves_as_one_over_memory() {
    let folder = scratch_folder();
    let store = member(folder.path());
    runtime().block_on(async { apply(&mut machine(&store), prelude_log()).await });
    let view = store.state.view();
    let mut memory = MemoryTables::new();
    for (key, value) in rows(&view) {
        memory.write([(Bytes::from(key), Some(Bytes::from(value)))]);
    }
    let keys: Vec<_> = rows(&memory).into_iter().map(|(key, _)| key).collect();
    let bounds: Vec<Vec<u8>> = keys
        .iter()
        .cloned()
        .chain([vec![], vec![0], vec![0x10], vec![0xff]])
        .collect();
    for lower in &bounds {
        for upper in &bounds {
            if !upper.is_empty() && lower > upper {
                continue;
            }
            let (mut disk, mut ram) = (
                view.cursor(lower, upper).unwrap(),
                memory.cursor(lower, upper).unwrap(),
            );
            assert_eq!(disk.entry(), ram.entry(), "{lower:?}..{upper:?}");
            for target in &bounds {
                disk.seek(target).unwrap();
                ram.seek(target).unwrap();
                assert_eq!(disk.entry(), ram.entry(), "{lower:?}..{upper:?} at {target:?}");
                disk.next().unwrap();
                ram.next().unwrap();
                assert_eq!(disk.entry(), ram.entry(), "{lower:?}..{upper:?} after {target:?}");
            }
        }
    }
}

#[tokio::test]
async fn view_keeps_its_own_settings_revision() {
    let folder = scratch_folder();
    let store = member(folder.path());
    let mut machine = machine(&store);
    apply(&mut machine, prelude_log()).await;
    let mut views = vec![(0, store.state.view())];
    for index in 2..5 {
        let settings = raft_types::commands::ProposeSettings {
            node: raft_types::NodeId(1),
            content: Bytes::from_static(b"settings"),
            fingerprint: raft_types::Digest([u8::try_from(index).unwrap(); 32]),
            proposal: raft_types::commands::SettingsProposal::Offer,
        };
        let seq = 4 + index;
        let command = history::numbered(1, seq, seq, Command::ProposeSettings(settings));
        apply(&mut machine, [entry(1, index, 0, vec![command])]).await;
        views.push((index, store.state.view()));
    }
    for (revision, view) in views {
        assert_eq!(view.settings_revision().await.unwrap(), revision);
        assert_eq!(view.clone().settings_revision().await.unwrap(), revision);
    }
}

#[tokio::test]
async fn a_snapshot_install_invalidates_cached_rows() {
    let folders = [scratch_folder(), scratch_folder()];
    let ahead = filled(folders[0].path(), 2..6).await;
    let behind = filled(folders[1].path(), 2..3).await;
    let mut follower = machine(&behind);
    apply(&mut follower, [bucket(3)]).await;
    let mut keys = BTreeSet::new();
    check_caches(&behind.state.view(), &mut keys);
    let snapshot = ahead.snapshots.build(&ahead.state).unwrap();
    let snapshot = snapshot.into_snapshot().unwrap();
    follower
        .install_snapshot(&snapshot.meta, snapshot.snapshot)
        .await
        .unwrap();
    check_caches(&behind.state.view(), &mut keys);
    apply(&mut follower, [bucket(6)]).await;
    apply(&mut machine(&ahead), [bucket(6)]).await;
    assert_eq!(rows(&behind.state.view()), rows(&ahead.state.view()));
}

#[tokio::test]
async fn only_the_watched_effect_wakes_a_watcher() {
    let folder = scratch_folder();
    let store = member(folder.path());
    let opened = store
        .state
        .watch_effect(raft_machine::Effect::SessionOpened(SessionId(1)));
    let recalled = store.state.watch_effect(raft_machine::Effect::Recall);
    apply(&mut machine(&store), prelude_log()).await;
    assert!(opened.has_changed().unwrap());
    assert!(!recalled.has_changed().unwrap());
}

#[tokio::test]
async fn the_block_cache_size_survives_a_snapshot_install() {
    let folders = [scratch_folder(), scratch_folder()];
    let source = filled(folders[0].path(), 2..3).await;
    let store = member(folders[1].path());
    let capacity = || {
        let generation = store.state.generation();
        generation
            .db
            .property_int_value("rocksdb.block-cache-capacity")
            .unwrap()
    };
    store.set_block_cache_size(1 << 30);
    assert_eq!(capacity(), Some(1 << 30));
    let snapshot = source.snapshots.build(&source.state).unwrap();
    let snapshot = snapshot.into_snapshot().unwrap();
    machine(&store)
        .install_snapshot(&snapshot.meta, snapshot.snapshot)
        .await
        .unwrap();
    assert_eq!(capacity(), Some(1 << 30));
}

#[tokio::test]
async fn a_scan_does_not_fill_the_cache() {
    let folder = scratch_folder();
    let store = filled(folder.path(), 2..2).await;
    store.state.apply_offline(many_buckets()).unwrap();
    store.state.generation().compact().unwrap();
    let view = store.state.view();
    for (reader, fills) in [(&view.for_scan(), false), (&view, true)] {
        digest(reader);
        let cached = view.try_in_memory(|view| queries::state_digest(view).is_ok());
        assert_eq!(cached.is_some(), fills);
    }
}
