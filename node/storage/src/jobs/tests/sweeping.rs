//! Tests of sweeping fenced epochs.

use bytes::Bytes;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_backend::{ErrorKind, Operation};
use raft_types::commands::JobChange;
use raft_types::ids::Incarnation;
use raft_types::records::SweepPass;
use raft_types::{Attempt, BlobId, ClusterId, EpochId, IncarnationCounter, Outcome, PhysicalKey, Refusal};

use crate::jobs::{JobId, JobTimes, Jobs};
use crate::replicas::KeptReplicas;
use crate::replicas::markers::Conflict;
use crate::testing::{Fate, Options, World, bytes, until};

/// A world with an object in a sealed epoch that was not swept yet.
async fn sealed() -> (World, EpochId) {
    let world = World::new().await;
    world.put("kept", &bytes(1, 500)).await.unwrap();
    world.put("dead", &bytes(2, 500)).await.unwrap();
    world.delete("dead").await.unwrap();
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    let epoch = world.rows().epochs.into_keys().next().unwrap().epoch;
    (world, epoch)
}

fn physical(world: &World, epoch: EpochId, blob: u8) -> PhysicalKey {
    PhysicalKey {
        cluster: world.identity.cluster,
        incarnation: world.identity.incarnation,
        epoch,
        blob: BlobId([blob; 16]),
        attempt: Attempt(77),
    }
}

/// On a single backend, the sweep that lists an epoch also forgets it.
fn awaits_sweep(world: &World, epoch: EpochId) -> bool {
    world.rows().epochs.keys().any(|key| key.epoch == epoch)
}

fn plant(world: &World, key: &str) {
    world.backends[0]
        .memory
        .plant(key, Bytes::from_static(b"planted"));
}

/// Scheduled sweeps delete these, unlike finished replicas.
fn plant_unfinished(world: &World, key: &str) {
    world.backends[0].memory.plant_unfinished(key, 7);
}

fn unfinished(world: &World) -> usize {
    world.backends[0].memory.unfinished()
}

#[tokio::test]
async fn a_sweep_deletes_what_no_row_refers_to_and_nothing_else() {
    let (world, epoch) = sealed().await;
    world.put("in another epoch", &bytes(3, 500)).await.unwrap();
    let ours = physical(&world, epoch, 9);
    let unreferenced = ours.to_string();
    let foreign_cluster = PhysicalKey {
        cluster: ClusterId([9; 16]),
        ..ours
    };
    let other_life = PhysicalKey {
        incarnation: Incarnation {
            counter: IncarnationCounter(1),
            tag: world.identity.incarnation.tag ^ 1,
        },
        ..ours
    };
    let open_epoch = PhysicalKey {
        epoch: EpochId(epoch.0 + 1),
        ..ours
    };
    let later_epoch = PhysicalKey {
        epoch: EpochId(epoch.0 + 100),
        ..ours
    };
    let prefix = PhysicalKey::epoch_prefix(ours.cluster, ours.incarnation, epoch);
    let kept = [
        foreign_cluster.to_string(),
        other_life.to_string(),
        open_epoch.to_string(),
        later_epoch.to_string(),
        // Ours in every respect but their spelling.
        unreferenced.to_uppercase(),
        format!("{unreferenced}0"),
        format!("{unreferenced}/x"),
        format!("{prefix}notes.txt"),
        format!("{}x", prefix.trim_end_matches('/')),
        // A client's own, where the prefix of the backend is empty.
        "12/january.csv".to_owned(),
        ".holdfast/keyring/zzz".to_owned(),
    ];
    plant(&world, &unreferenced);
    for key in &kept {
        plant(&world, key);
    }
    let referenced = world.attempts_on(0).len();
    world.jobs.sweep().await;
    world.delete_kept(1).await;
    let left = world.backends[0].memory.keys();
    for key in &kept {
        assert!(left.contains(key), "{key} was deleted");
    }
    assert!(!left.contains(&unreferenced));
    assert_eq!(
        world.attempts_on(0).len(),
        referenced - 1,
        "what is in garbage is left to its row"
    );
    assert!(world.get("kept").await.unwrap() == bytes(1, 500));
    for key in &kept {
        world.backends[0].memory.lose(key);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_second_name_of_what_a_row_refers_to_is_swept_and_the_first_stays() {
    let (world, _) = sealed().await;
    let memory = &world.backends[0].memory;
    for stored in world.attempts_on(0) {
        memory.plant_unfinished(&stored, 500);
    }
    let referenced = world.attempts_on(0).len();
    world.jobs.sweep().await;
    assert_eq!((memory.unfinished(), world.attempts_on(0).len()), (0, referenced));
    assert!(world.get("kept").await.unwrap() == bytes(1, 500));
    world.finish().await;
}

#[tokio::test]
async fn only_a_sealed_epoch_is_swept() {
    let world = World::new().await;
    world.put("k", &bytes(1, 10)).await.unwrap();
    let epoch = world.rows().epochs.into_keys().next().unwrap().epoch;
    let unknown = physical(&world, epoch, 9).to_string();
    plant(&world, &unknown);
    // Open.
    world.jobs.sweep().await;
    assert!(world.attempts_on(0).contains(&unknown));
    // Closing: an attempt of it is under way.
    let (ticket, _) = world
        .epochs
        .begin(BlobId([1; 16]), world.backends[0].id, 0)
        .await
        .unwrap();
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    world.jobs.sweep().await;
    assert!(world.attempts_on(0).contains(&unknown));
    ticket.settle();
    world.jobs.advance().await.unwrap();
    assert_eq!(world.kept_replicas().replicas, 0);
    world.jobs.sweep().await;
    world.delete_kept(1).await;
    assert!(!world.attempts_on(0).contains(&unknown));
    world.finish().await;
}

#[tokio::test]
async fn an_epoch_is_not_swept_before_its_time() {
    let (mut world, epoch) = sealed().await;
    let late = physical(&world, epoch, 9).to_string();
    world.jobs.set_times(JobTimes {
        second_sweep_after: std::time::Duration::from_secs(60 * 60),
        ..Options::default().times
    });
    plant_unfinished(&world, &late);
    world.jobs.sweep().await;
    assert_eq!(unfinished(&world), 1);
    let passes: Vec<_> = world.rows().epochs[&raft_types::keys::EpochKey { epoch }]
        .sweeps
        .iter()
        .map(|sweep| sweep.pass)
        .collect();
    assert_eq!(passes, [SweepPass::First]);
    world.jobs.set_times(Options::default().times);
    world.jobs.sweep().await;
    assert_eq!(unfinished(&world), 0);
    assert!(world.rows().epochs.is_empty(), "it is forgotten");
    world.finish().await;
}

#[tokio::test]
async fn a_backend_that_is_short_of_space_is_swept_early_once() {
    let (mut world, epoch) = sealed().await;
    world.jobs.set_times(JobTimes::default());
    let mut capacity = crate::replicas::Capacity::default();
    capacity.put_under_pressure(world.backends[0].id);
    world.attached.capacity.store(capacity.into());
    let leftover = physical(&world, epoch, 9).to_string();
    for is_kept in [false, true] {
        plant(&world, &leftover);
        plant_unfinished(&world, &leftover);
        world.jobs.sweep().await;
        assert_eq!(unfinished(&world), usize::from(is_kept));
        assert!(world.attempts_on(0).contains(&leftover));
    }
    world.jobs.set_times(Options::default().times);
    world.finish().await;
}

#[tokio::test]
async fn a_sweep_that_fails_is_not_recorded_and_goes_as_far_as_it_can() {
    let faults = [
        (Operation::List, Fault::FailBefore(|| ErrorKind::Unavailable)),
        (Operation::Delete, Fault::FailBefore(|| ErrorKind::Unavailable)),
        (Operation::Delete, Fault::FailAfter(|| ErrorKind::Unavailable)),
    ];
    for (operation, fault) in faults {
        let (world, epoch) = sealed().await;
        let (first, second) = (
            physical(&world, epoch, 8).to_string(),
            physical(&world, epoch, 9).to_string(),
        );
        plant_unfinished(&world, &first);
        plant_unfinished(&world, &second);
        let rule = Rule {
            operation: Some(operation),
            key: KeyFilter::Contains(if operation == Operation::Delete {
                first.clone()
            } else {
                String::new()
            }),
            when: When::Always,
            fault: fault.clone(),
        };
        let rule = world.backends[0].script.add(rule);
        world.jobs.sweep().await;
        assert!(world.backends[0].script.fired(rule) > 0);
        assert!(awaits_sweep(&world, epoch), "{fault:?}");
        let is_left = world.incomplete().await.iter().any(|key| key.contains(&second));
        assert_eq!(is_left, operation == Operation::List, "{fault:?}");
        world.backends[0].script.end(rule);
        world.jobs.sweep().await;
        assert_eq!(unfinished(&world), 0);
        world.finish().await;
    }
}

#[tokio::test]
async fn undeletable_key_blocks_no_other_page_or_epoch() {
    let (world, stuck_epoch) = sealed().await;
    // Several pages of them.
    for blob in 0..2_100_u32 {
        let mut key = physical(&world, stuck_epoch, 9);
        key.attempt = Attempt(blob);
        plant(&world, &key.to_string());
    }
    world.put("k", &bytes(3, 10)).await.unwrap();
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    let other_epoch = physical(&world, EpochId(stuck_epoch.0 + 1), 9).to_string();
    plant(&world, &other_epoch);
    let mut stuck = physical(&world, stuck_epoch, 9);
    stuck.attempt = Attempt(0);
    let stuck = stuck.to_string();
    let rule = Rule {
        operation: Some(Operation::Delete),
        key: KeyFilter::Contains(stuck.clone()),
        when: When::Always,
        fault: Fault::FailBefore(|| ErrorKind::Denied),
    };
    let rule = world.backends[0].script.add(rule);
    world.jobs.sweep().await;
    assert_eq!(world.kept_replicas().replicas, 2_101);
    world.jobs.sweep_ended().await;
    assert_eq!(world.kept_replicas().replicas, 1);
    let left = world.attempts_on(0);
    // Two that are live, one in garbage, and the one that is stuck.
    assert_eq!(left.len(), 4, "{left:?}");
    assert!(left.contains(&stuck) && !left.contains(&other_epoch));
    world.backends[0].script.end(rule);
    world.finish().await;
}

#[tokio::test]
async fn a_backend_that_fails_holds_up_the_sweeps_of_no_other() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 10)).await.unwrap();
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    let epoch = world.rows().epochs.into_keys().next().unwrap().epoch;
    let unreferenced = physical(&world, epoch, 9).to_string();
    for backend in &world.backends {
        backend
            .memory
            .plant(&unreferenced, Bytes::from_static(b"planted"));
    }
    let script = &world.backends[0].script;
    script.on(
        Operation::List,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Unavailable),
    );
    world.jobs.sweep().await;
    let counted = |index: usize| {
        let kept = KeptReplicas::read(&world.metadata.local(), world.backends[index].id);
        kept.unwrap().total().replicas
    };
    assert_eq!([0, 1].map(counted), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn a_sweep_that_the_end_of_the_node_cuts_off_is_not_recorded() {
    let (world, epoch) = sealed().await;
    let unreferenced = physical(&world, epoch, 9).to_string();
    plant_unfinished(&world, &unreferenced);
    world.jobs.stop();
    world.jobs.sweep().await;
    assert_eq!(unfinished(&world), 1);
    assert!(awaits_sweep(&world, epoch));
    world.jobs.go_on();
    world.finish().await;
}

#[tokio::test]
async fn forward_clock_jump_does_not_block_second_sweep() {
    let mut world = World::with(Options {
        times: JobTimes {
            second_sweep_after: std::time::Duration::from_secs(60 * 60),
            ..Options::default().times
        },
        ..Options::default()
    })
    .await;
    world
        .clock
        .set_ahead(std::time::Duration::from_secs(2 * 365 * 24 * 60 * 60));
    world.put("k", &bytes(1, 50)).await.unwrap();
    world.clock.set_ahead(std::time::Duration::ZERO);
    let epoch = world.rows().epochs.into_keys().next().unwrap().epoch;
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    world.jobs.sweep().await;
    // Arrives after the first sweep.
    let late = physical(&world, epoch, 9).to_string();
    plant_unfinished(&world, &late);
    world.jobs.sweep().await;
    assert_eq!(unfinished(&world), 1, "the second one waits");
    world.jobs.set_times(JobTimes {
        second_sweep_after: std::time::Duration::from_millis(1),
        ..Options::default().times
    });
    crate::testing::until("the second sweep", || async {
        world.jobs.sweep().await;
        match unfinished(&world) {
            0 => Ok(()),
            _ => Err("it is still there".to_owned()),
        }
    })
    .await;
    world.jobs.set_times(Options::default().times);
    world.finish().await;
}

#[tokio::test]
async fn manual_sweep_covers_forgotten_epochs_not_open_ones() {
    let (mut world, epoch) = sealed().await;
    for _ in 0..2 {
        world.jobs.sweep().await;
    }
    assert!(world.rows().epochs.is_empty());
    world.put("later", &bytes(3, 500)).await.unwrap();
    let orphan = physical(&world, epoch, 9).to_string();
    let under_way = physical(&world, EpochId(epoch.0 + 1), 9).to_string();
    plant(&world, &orphan);
    plant(&world, &under_way);
    let jobs = Jobs::start(world.take_jobs());
    until("the sweep", || async {
        // Each time: the job may not have started yet.
        world
            .metadata
            .execute(JobId::Sweep.control(JobChange::Run))
            .await
            .unwrap();
        let left = world.attempts_on(0);
        if left.contains(&orphan) {
            Err(format!("{left:?}"))
        } else {
            Ok(())
        }
    })
    .await;
    jobs.stop().await;
    assert!(world.backends[0].memory.lose(&under_way));
    assert!(world.get("kept").await.unwrap() == bytes(1, 500));
    world.finish().await;
}

#[tokio::test]
async fn kept_replicas_are_counted_once_and_outlive_their_epoch() {
    let (world, epoch) = sealed().await;
    let unknown = physical(&world, epoch, 9).to_string();
    plant(&world, &unknown);
    world.jobs.sweep_pass().await;
    world.wire.next("RecordSweep", Fate::NotTaken);
    for is_known in [true, false] {
        world.jobs.sweep_pass().await;
        assert_eq!(awaits_sweep(&world, epoch), is_known);
        assert_eq!(world.kept_replicas().bytes, 7);
    }
    assert!(world.attempts_on(0).contains(&unknown));

    world.put("later", &bytes(3, 500)).await.unwrap();
    plant(&world, &physical(&world, EpochId(epoch.0 + 1), 9).to_string());
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    world.jobs.sweep().await;
    world.delete_kept(2).await;
    world.finish().await;
}

#[tokio::test]
async fn a_second_replica_of_a_known_blob_is_kept() {
    let (world, epoch) = sealed().await;
    let moved = PhysicalKey {
        blob: world.blobs_of("kept")[0],
        ..physical(&world, epoch, 9)
    };
    plant(&world, &moved.to_string());
    world.jobs.sweep().await;
    assert!(world.attempts_on(0).contains(&moved.to_string()));
    world.finish().await;
}

#[tokio::test]
async fn a_write_that_a_restart_cuts_off_is_no_conflict() {
    let world = World::new().await;
    world.put("before", &bytes(1, 10)).await.unwrap();
    let unknown = Fate::Answered(Outcome::Refused(Refusal::Settled));
    world.wire.next("CommitObject", unknown);
    world.put("k", &bytes(2, 5_000)).await.unwrap_err();
    // Fences the open session, as a restart does.
    world.jobs.renew_session().await.unwrap();

    // Nothing is recorded or deleted while the footer cannot be read.
    let script = &world.backends[0].script;
    let unavailable = Rule {
        operation: Some(Operation::Get),
        key: KeyFilter::Contains(world.identity.incarnation.to_string()),
        when: When::Always,
        fault: Fault::FailBefore(|| ErrorKind::Unavailable),
    };
    let rule = script.add(unavailable);
    world.jobs.sweep_pass().await;
    world.jobs.sweep_ended().await;
    assert!(world.rows().epochs.values().all(|epoch| epoch.sweeps.is_empty()));
    assert_eq!(world.attempts_on(0).len(), 2);
    script.end(rule);

    world.jobs.sweep_pass().await;
    assert_eq!(world.kept_replicas().replicas, 1, "the first pass counts it");
    world.jobs.sweep_pass().await;
    assert_eq!(Conflict::read(&world.metadata.local()).unwrap(), None);
    world.finish().await;
}
