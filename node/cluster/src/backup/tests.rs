use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

use futures_util::TryStreamExt;
use node_backend::Operation;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_common::findings::Code;
use node_crypto::{ClusterSecret, SEALED_OVERHEAD};
use node_storage::jobs::BackgroundTask;
use node_storage::testing::{World, bytes, until};
use raft_machine::{job_rows, queries};
use raft_types::commands::{ControlJob, JobChange};
use raft_types::rules::JobRow;
use raft_types::{Command, Outcome};

use super::seal::SealedPieces;
use super::*;

fn secret(seed: u64) -> ClusterSecret {
    let bytes = bytes(seed, 32);
    ClusterSecret::new(bytes.as_ref().try_into().unwrap()).unwrap()
}

/// The pieces of a backup of `length` bytes; the first is the prologue.
fn sealed(length: usize, id: u8) -> Vec<Vec<u8>> {
    let body = bytes(7, length);
    let pieces = SealedPieces::new(&body[..], Arc::new(secret(1)), [id; 16]);
    pieces.map(|piece| piece.unwrap().to_vec()).collect()
}

fn open(backup: &[u8], secret: &ClusterSecret) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    SealedReader::new(backup, secret)?.read_to_end(&mut body)?;
    Ok(body)
}

fn refused(backup: &[u8]) -> InvalidBackup {
    let error = open(backup, &secret(1)).expect_err("it was opened");
    error
        .get_ref()
        .and_then(|error| error.downcast_ref())
        .cloned()
        .unwrap()
}

#[test]
fn a_backup_opens_to_what_was_sealed_whatever_its_length() {
    for (length, pieces) in [
        (0, 1),
        (1, 1),
        (PIECE_BYTES - 1, 1),
        (PIECE_BYTES, 1),
        (PIECE_BYTES + 1, 2),
        (3 * PIECE_BYTES, 3),
    ] {
        let sealed = sealed(length, 1);
        assert_eq!(sealed.len(), 1 + pieces, "{length}");
        assert_eq!(
            open(&sealed.concat(), &secret(1)).unwrap(),
            bytes(7, length),
            "{length}"
        );
    }
}

#[test]
fn another_secret_is_told_from_damage() {
    let backup = sealed(100, 1).concat();
    let error = open(&backup, &secret(2)).unwrap_err();
    assert!(error.to_string().contains("another cluster"), "{error}");
    assert_eq!(
        refused(b"PK\x03\x04 and so on, far longer than a prologue is, which has eighty bytes or less"),
        InvalidBackup::NotOne
    );
    assert_eq!(refused(b"short"), InvalidBackup::NotOne);
    let mut newer = backup;
    newer[8] = 2;
    assert_eq!(
        refused(&newer),
        InvalidBackup::Newer {
            found: 2,
            supported: 1
        }
    );
}

#[test]
fn every_changed_byte_is_found() {
    let backup = sealed(200, 1).concat();
    for at in 0..backup.len() {
        for flip in [1, 0x80] {
            let mut changed = backup.clone();
            changed[at] ^= flip;
            assert!(
                open(&changed, &secret(1)).is_err(),
                "byte {at} flipped by {flip:#x}"
            );
        }
    }
}

#[test]
fn a_backup_that_was_cut_reordered_or_mixed_is_refused() {
    let own = sealed(2 * PIECE_BYTES + 5, 1);
    let other = sealed(2 * PIECE_BYTES + 5, 2);
    let [prologue, first, second, last] = &own[..] else {
        panic!()
    };
    let whole = own.concat();
    for length in [
        prologue.len(),
        prologue.len() + 3,
        whole.len() - last.len(),
        whole.len() - 1,
    ] {
        assert!(
            matches!(refused(&whole[..length]), InvalidBackup::CutShort(_)),
            "{length}"
        );
    }
    let damaged = |pieces: &[&[u8]]| {
        let found = refused(&pieces.concat());
        assert!(matches!(found, InvalidBackup::Damaged(_)), "{found}");
    };
    damaged(&[prologue, second, first, last]);
    damaged(&[prologue, first, last]);
    damaged(&[prologue, first, &other[2], last]);
    damaged(&[&other[0], first, second, last]);
    assert_eq!(refused(&[&whole[..], b"x"].concat()), InvalidBackup::Trailing);
    assert_eq!(first.len(), 5 + PIECE_BYTES + SEALED_OVERHEAD);
}

#[tokio::test]
async fn a_running_node_is_backed_up_and_keeps_what_the_backup_needs() {
    let world = World::new().await;
    let own = Arc::new(secret(1));
    let backup = Backup::new(world.metadata.clone(), Arc::clone(&own));
    let stream = backup.stream().await.unwrap();
    let about = stream.about().clone();
    let known = queries::backups(&world.metadata.local()).unwrap();
    assert!(known.begun.iter().all(|mark| mark.index <= about.index) && known.completed.is_none());
    assert_eq!(known.begun.len(), 1);
    let pieces: Vec<_> = stream.try_collect().await.unwrap();
    let mut opened = SealedReader::new(io::Cursor::new(pieces.concat()), &own).unwrap();
    assert_eq!(raft::check_copy(&mut opened).unwrap(), about);
    // The backup does not count yet: the client may lack the space to store it.
    assert_eq!(queries::backups(&world.metadata.local()).unwrap(), known);
    backup.confirm(about.index).await.unwrap();
    let known = queries::backups(&world.metadata.local()).unwrap();
    assert_eq!(known.completed.map(|mark| mark.index), Some(about.index));
    assert!(known.begun.is_empty());

    // A stream that is dropped early does not count as a backup.
    drop(backup.stream().await.unwrap());
    let after = queries::backups(&world.metadata.local()).unwrap();
    assert_eq!((after.completed, after.begun.len()), (known.completed, 1));
    let future = backup.confirm(1 << 40).await;
    assert!(matches!(future, Err(BackupError::Unknown(_))), "{future:?}");
    world.finish().await;
}

/// A backup of a world, and the secret that opens it.
async fn back_up(world: &World) -> (Vec<u8>, Arc<ClusterSecret>) {
    let own = Arc::new(secret(1));
    let backup = Backup::new(world.metadata.clone(), Arc::clone(&own));
    let stream = backup.stream().await.unwrap();
    let index = stream.about().index;
    let pieces: Vec<_> = stream.try_collect().await.unwrap();
    backup.confirm(index).await.unwrap();
    (pieces.concat(), own)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_finds_all_objects_and_keeps_unknown_data() {
    let old = World::new().await;
    let body = |seed: u64| bytes(seed, 10_000 + seed as usize);
    for (seed, key) in (0..).zip(["kept", "overwritten", "deleted"]) {
        old.put(key, &body(seed)).await.unwrap();
    }
    // Client requests continue during the backup.
    let load = async {
        for seed in 100..140 {
            old.put(&format!("meanwhile-{seed}"), &body(seed)).await.unwrap();
        }
    };
    let ((backup, secret), ()) = tokio::join!(back_up(&old), load);
    old.put("overwritten", &body(10)).await.unwrap();
    old.delete("deleted").await.unwrap();
    old.put("later", &body(11)).await.unwrap();
    let before = old.attempts_on(0);
    old.jobs.release().await;
    old.jobs.collect().await;
    assert_eq!(old.attempts_on(0), before, "the backup needs all of it");

    let mut copy = SealedReader::new(&backup[..], &secret).unwrap();
    let mut new = old
        .next_life(&mut copy, 0, node_storage::testing::Options::default())
        .await;
    assert_eq!(new.identity.incarnation.counter.0, 2);
    for (seed, key) in (0..).zip(["kept", "overwritten", "deleted"]) {
        assert_eq!(new.get(key).await.unwrap(), body(seed), "{key}");
    }
    assert!(new.get("later").await.is_err());

    // The earlier incarnation is still running, but no longer deletes any data.
    old.delete("kept").await.unwrap();
    old.epochs.rotate();
    old.jobs.release().await;
    old.jobs.collect().await;
    old.jobs.sweep().await;
    assert_eq!(new.get("kept").await.unwrap(), body(0));

    // The new incarnation collects its own garbage, but keeps data that it has no record of.
    let before = new.attempts_on(0);
    new.delete("kept").await.unwrap();
    new.put("new", &body(12)).await.unwrap();
    new.jobs.set_times(node_storage::jobs::JobTimes {
        backup_hold: std::time::Duration::ZERO,
        ..node_storage::testing::Options::default().times
    });
    new.quiet().await;
    for _ in 0..3 {
        new.jobs.release().await;
        new.jobs.collect().await;
        new.jobs.sweep().await;
    }
    let after = new.attempts_on(0);
    assert_eq!(before.difference(&after).count(), 1);
    assert_eq!(after.difference(&before).count(), 1);
    old.shutdown().await;
    new.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ending_quarantine_deletes_data_unknown_to_the_backup() {
    let old = World::new().await;
    old.put("kept", &bytes(1, 5_000)).await.unwrap();
    let (backup, secret) = back_up(&old).await;
    old.put("in an epoch that the backup knows", &bytes(2, 5_000))
        .await
        .unwrap();
    old.epochs.rotate();
    old.put("in a later one", &bytes(3, 5_000)).await.unwrap();
    // The backup was restored before, and that incarnation was lost too.
    let restore = async |above| {
        let mut copy = SealedReader::new(&backup[..], &secret).unwrap();
        let options = node_storage::testing::Options::default();
        old.next_life(&mut copy, above, options).await
    };
    let lost = restore(0).await;
    lost.put("in a life of which nobody knows", &bytes(4, 5_000))
        .await
        .unwrap();
    lost.shutdown().await;
    let new = restore(2).await;
    assert_eq!(new.identity.incarnation.counter.0, 3);
    new.put("new", &bytes(5, 5_000)).await.unwrap();
    let sweep = async || {
        for _ in 0..3 {
            new.jobs.sweep().await;
        }
    };
    sweep().await;
    assert_eq!(new.attempts_on(0).len(), 5, "everything is kept");

    let end = raft_types::commands::EndQuarantine {
        incarnation: raft_types::IncarnationCounter(1),
    };
    let ended = new.metadata.execute(Command::EndQuarantine(end)).await;
    assert_eq!(ended.unwrap(), Outcome::Done);
    sweep().await;
    assert_eq!(new.attempts_on(0).len(), 2);
    assert_eq!(new.get("kept").await.unwrap(), bytes(1, 5_000));
    assert_eq!(new.get("new").await.unwrap(), bytes(5, 5_000));
    assert!(
        new.rows().epochs.values().all(|epoch| !epoch.whole_life),
        "it is swept and forgotten"
    );
    old.shutdown().await;
    new.shutdown().await;
}

fn eager_shipper(world: &World) -> shipper::Shipper {
    let file = node_config::Loader::new().text("test", "backends: [{name: memory, type: memory}]");
    let mut node = file.load().unwrap().config.node;
    node.backup.log_interval = std::time::Duration::ZERO;
    node.backup.interval = std::time::Duration::ZERO;
    node.backup.restore_window = std::time::Duration::ZERO;
    let backup = Backup::new(world.metadata.clone(), Arc::new(secret(1)));
    let markers = markers::MarkerKeeper::new(backup.clone(), Arc::clone(&world.attached), true);
    shipper::Shipper {
        backup,
        markers: Arc::new(markers),
        backends: Arc::clone(&world.attached),
        identity: world.identity.clone(),
        status: Arc::clone(&world.local_status),
        config: node.backup,
        log: node.metadata,
        progress: Default::default(),
        ledger: Default::default(),
    }
}

#[tokio::test]
async fn shared_directories_in_standard_get_the_backups() {
    let world = Box::pin(World::with(node_storage::testing::Options {
        backends: 4,
        ..Default::default()
    }))
    .await;
    let yaml = "
backends:
  - {name: memory-1, type: node, node: one, path: /srv/disk}
  - {name: memory-2, type: node, node: two, path: /srv/disk}
  - {name: memory-3, path: /mnt/east, shared: true}
  - {name: memory-4, path: /mnt/west, shared: true}
storage_classes: [{name: STANDARD, backends: [memory-3, memory-4], replication_factor: 2}]
";
    let settings = node_config::ClusterSettings::read(yaml).unwrap();
    let configured = crate::settings::storage_policy(&settings, &"one".parse().unwrap());
    world.change_policy(|policy| {
        policy.backends.clone_from(&configured.backends);
        policy.classes.clone_from(&configured.classes);
    });
    let shipper = eager_shipper(&world);
    assert_eq!(shipper.provider_factor(), 2);
    Box::pin(shipper.step()).await.unwrap();
    let position = position::Position::read(&world.metadata.local()).unwrap();
    assert_eq!(position.provider_copies, Some(2));
    for directory in &world.backends[2..] {
        assert!(position.holders.contains(&directory.id.0));
    }
    world.shutdown().await;
}

#[tokio::test]
async fn a_failed_survey_reports_its_error_and_no_drain() {
    let world = World::new().await;
    let damage = job_rows::replace(&world.metadata.local(), JobRow::RestoreFloor, vec![0xff_u8]).unwrap();
    world.metadata.execute(damage).await.unwrap();
    let shipper = eager_shipper(&world);
    Box::pin(shipper.step()).await.unwrap();
    assert!(!shipper.progress.lock().await.has_surveyed, "it must stay due");
    assert!(world.local_status.is_set(Code::BackupUpkeepFailing));
    let problems = world.local_status.describe(0, 0).problems.concat();
    assert!(
        problems.contains("restore-floor") && !problems.contains("drain"),
        "{problems}"
    );

    let repair = job_rows::replace(&world.metadata.local(), JobRow::RestoreFloor, Vec::<u8>::new()).unwrap();
    world.metadata.execute(repair).await.unwrap();
    Box::pin(eager_shipper(&world).step()).await.unwrap();
    assert!(!world.local_status.is_set(Code::BackupUpkeepFailing));
    world.shutdown().await;
}

#[tokio::test]
async fn a_file_is_missing_only_if_every_backend_was_listed() {
    let world = Box::pin(World::with(node_storage::testing::Options::two_copies())).await;
    let shipper = eager_shipper(&world);
    for key in ["a", "b", "c"] {
        world.put(key, &bytes(1, 100)).await.unwrap();
        Box::pin(shipper.step()).await.unwrap();
    }
    let saved = || position::Position::read(&world.metadata.local()).unwrap();
    let complete_since = saved().since_ms;
    let holders = shipper.list_holders().await.unwrap();
    let mut names = holders[0].files.keys();
    let first_log = *names.find(|name| name.kind == archive::Kind::Log).unwrap();
    let survey = async || {
        let mut progress = shipper::Progress::default();
        Box::pin(shipper.survey_if_due(&mut progress, saved()))
            .await
            .unwrap();
        assert!(saved().since_ms > complete_since);
        saved().has_gap
    };

    // The only copy is behind a revoked key.
    holders[1].delete(|name| *name == first_log).await;
    let script = &world.backends[0].script;
    let denied = Fault::FailBefore(|| node_backend::ErrorKind::Denied);
    let rule = script.on(Operation::List, When::Always, denied);
    assert!(!survey().await);

    script.end(rule);
    holders[0].delete(|name| *name == first_log).await;
    assert!(survey().await);
    world.shutdown().await;
}

#[tokio::test]
async fn a_failed_commit_neither_raises_nor_clears_the_upkeep_problem() {
    let world = World::new().await;
    let shipper = eager_shipper(&world);
    let unknown = raft::ExecuteError::Unknown { number: 1 };
    shipper.report_survey(Some(unknown.clone().into()));
    assert!(!world.local_status.is_set(Code::BackupUpkeepFailing));

    shipper.report_survey(Some("cannot list the files".into()));
    shipper.report_survey(Some(unknown.into()));
    assert!(world.local_status.is_set(Code::BackupUpkeepFailing));
    world.shutdown().await;
}

#[tokio::test]
async fn refused_backups_are_reported_until_one_succeeds() {
    let world = World::new().await;
    let status = &world.local_status;
    let mut task = Arc::new(eager_shipper(&world)).task();
    Box::pin(task.step()).await.unwrap();
    world.put("k", &bytes(1, 100)).await.unwrap();
    let script = &world.backends[0].script;
    script.on(
        Operation::Put,
        When::Always,
        Fault::FailBefore(|| node_backend::ErrorKind::Denied),
    );
    for _ in 0..6 {
        let error = Box::pin(task.step()).await.unwrap_err();
        task.show_failure(status, Some(&error.to_string()));
    }
    assert!(status.is_set(Code::BackupRefused));
    assert!(status.is_set(Code::BackupFailing));

    script.end_all();
    Box::pin(task.step()).await.unwrap();
    task.show_failure(status, None);
    assert!(!status.is_set(Code::BackupRefused));
    assert!(!status.is_set(Code::BackupFailing));
    world.shutdown().await;
}

#[tokio::test]
async fn a_new_leader_reports_an_unreadable_backup() {
    let world = World::new().await;
    let shipper = eager_shipper(&world);
    Box::pin(shipper.step()).await.unwrap();
    let snapshot = archive::Name {
        incarnation: world.identity.incarnation.counter.0,
        index: 1,
        end: 1,
        number: 0,
        kind: archive::Kind::Last,
    };
    let without_copy = BTreeMap::from([(snapshot, Vec::new())]);
    for (files, is_unreadable) in [(without_copy, true), (BTreeMap::new(), false)] {
        let mut pass = scrub::Scrub::new(scrub::Extent::All, files, false);
        Box::pin(shipper.scrub_some(&mut pass)).await.unwrap();
        if is_unreadable {
            // A new leader has only the metadata. Its first snapshot is no proof that reads work.
            world.local_status.set_problem(Code::BackupUnreadable, None);
            world.put("k", &bytes(1, 100)).await.unwrap();
        }
        let mut successor = Arc::new(eager_shipper(&world)).task();
        Box::pin(successor.step()).await.unwrap();
        assert_eq!(world.local_status.is_set(Code::BackupUnreadable), is_unreadable);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn backups_are_degraded_while_no_named_backend_is_active() {
    let world = World::new().await;
    for (backend, is_degraded) in [("absent", true), ("memory-1", false)] {
        let mut shipper = eager_shipper(&world);
        shipper.config.backends = Some(vec![backend.to_owned()]);
        Box::pin(Arc::new(shipper).task().step()).await.unwrap();
        assert_eq!(world.local_status.is_set(Code::BackupDegraded), is_degraded);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn the_log_is_backed_up_while_a_snapshot_is_written() {
    let world = World::new().await;
    let shipper = eager_shipper(&world);
    let saved = || position::Position::read(&world.metadata.local()).unwrap();
    Box::pin(shipper.step()).await.unwrap();
    world.put("before", &bytes(1, 100)).await.unwrap();
    let script = &world.backends[0].script;
    let stall = script.add(Rule {
        operation: Some(Operation::Put),
        key: KeyFilter::Contains(".last".to_owned()),
        when: When::Always,
        fault: Fault::Stall,
    });
    let write = async {
        script.until_fired(stall, 1).await;
        let before = world.metadata.applied_index();
        world.put("during", &bytes(2, 100)).await.unwrap();
        until("the log file", || async {
            let next = saved().next;
            (next > before + 1).then_some(()).ok_or(next.to_string())
        })
        .await;
        let during = saved();
        script.end(stall);
        script.release().await;
        during
    };
    let (stepped, during) = tokio::join!(Box::pin(shipper.step()), Box::pin(write));
    stepped.unwrap();
    let after = saved();
    assert!(
        after.next >= during.next && !after.is_short && !after.has_gap,
        "{after:?}"
    );
    drop(shipper);
    world.shutdown().await;
}

#[tokio::test]
async fn an_unreadable_backup_is_reported_until_it_is_read_back() {
    let world = World::new().await;
    let shipper = Arc::new(eager_shipper(&world));
    Box::pin(shipper.step()).await.unwrap();
    let script = &world.backends[0].script;
    script.add(Rule {
        operation: Some(Operation::Get),
        key: KeyFilter::Contains("backups/".to_owned()),
        when: When::Always,
        fault: Fault::FailBefore(|| node_backend::ErrorKind::Denied),
    });
    for is_unreadable in [true, false] {
        let run = Command::ControlJob(ControlJob {
            job: position::JOB.to_owned(),
            change: JobChange::Run,
        });
        world.metadata.execute(run).await.unwrap();
        until("a pass over the backups", || async {
            let mut task = Arc::clone(&shipper).task();
            let outcome = Box::pin(task.step()).await;
            let is_reported = world.local_status.is_set(Code::BackupUnreadable);
            (is_reported == is_unreadable)
                .then_some(())
                .ok_or(format!("{outcome:?}"))
        })
        .await;
        script.end_all();
    }
    world.shutdown().await;
}
