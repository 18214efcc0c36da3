//! Tests of quotas, checked against the bytes actually stored on the backends.

use std::sync::Arc;

use api_s3::port::{Error, WriteConditions};
use futures_util::future::join_all;
use node_backend::fault::{Fault, When};
use node_backend::{Backend, Operation};
use node_common::Shortage;
use raft_machine::queries;
use raft_types::commands::{DrainBackend, ProposeSettings, SettingsProposal};
use raft_types::records::DrainGoal;
use raft_types::{BlobId, Command, Digest, Outcome};

use crate::replicas::{AttemptTicket, BackupSizes, DiscardQueue, EpochLimits, Epochs, EpochsError};
use crate::testing::{Fate, Options, TestBody, World, bytes, hit_limit};

const QUOTA: u64 = 100_000;

/// Quotas for the first backends.
fn set_quotas(world: &World, quotas: &[u64]) {
    let names = world
        .backends
        .iter()
        .map(|backend| (**backend.memory.name()).clone());
    world
        .attached
        .quotas()
        .adopt(0, names.zip(quotas.iter().copied()).collect());
}

async fn limited(options: Options, quotas: &[u64]) -> World {
    let world = World::with(options).await;
    set_quotas(&world, quotas);
    world
}

fn lying_on(world: &World, backend: usize) -> u64 {
    let memory = &world.backends[backend].memory;
    world
        .attempts_on(backend)
        .iter()
        .map(|key| memory.bytes(key).unwrap().len() as u64)
        .sum()
}

fn used_and_reserved(world: &World) -> (u64, u64) {
    let occupancy = queries::occupancy(&world.metadata.local(), world.backends[0].id).unwrap();
    (occupancy.used, occupancy.reserved)
}

/// A PUT of whose body no byte comes: reading it would fail otherwise.
async fn assert_refused_unread(world: &World, length: usize) {
    let (_, body) = TestBody::fed(length);
    let answer = world.put_body("refused", body, WriteConditions::default()).await;
    assert!(hit_limit(&answer, "backends' quotas"), "{answer:?}");
}

/// Begins an attempt on the first backend, as a job does.
async fn begin(world: &World, epochs: &Arc<Epochs>, stored: u64) -> Result<AttemptTicket, EpochsError> {
    let begun = epochs.begin(BlobId([7; 16]), world.backends[0].id, stored).await;
    begun.map(|(ticket, _)| ticket)
}

async fn assert_room_is(world: &World, room: u64) {
    let refused = begin(world, &world.epochs, room + 1).await;
    assert!(
        matches!(refused, Err(EpochsError::NoCapacity { .. })),
        "{refused:?}"
    );
    begin(world, &world.epochs, room).await.unwrap().withdraw();
}

/// Another holder of a portion, of which one attempt of 1,000 bytes is under way.
async fn other_holder(world: &World) -> (Arc<Epochs>, AttemptTicket) {
    let other = Arc::new(Epochs::new(
        world.metadata.clone(),
        world.identity.cluster,
        world.identity.incarnation,
        EpochLimits::default(),
        world.attached.quotas().clone(),
        DiscardQueue::new().sender(),
    ));
    let ticket = begin(world, &other, 1_000).await.unwrap();
    assert!(used_and_reserved(world).1 > 1_000, "it holds something to spare");
    (other, ticket)
}

async fn finish_with(world: World, other: &Epochs, ticket: AttemptTicket) {
    ticket.withdraw();
    other.rotate();
    other.advance().await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn racing_puts_fill_a_quota_and_what_is_deleted_counts_until_it_is_gone() {
    let world = limited(Options::default(), &[QUOTA]).await;
    let (keys, body): (Vec<_>, _) = ((10..70).map(|n| n.to_string()).collect(), bytes(1, 4_000));
    let answers = join_all(keys.iter().map(|key| world.put(key, &body))).await;
    assert!(
        answers
            .iter()
            .all(|answer| answer.is_ok() || hit_limit(answer, "backends' quotas")),
        "{answers:?}"
    );
    let taken = answers.iter().flatten().count() as u64;
    let lying = lying_on(&world, 0);
    assert_eq!(taken, QUOTA / (lying / taken), "{lying} bytes");
    for key in &keys {
        world.delete(key).await.unwrap();
    }
    assert_room_is(&world, QUOTA - lying).await;
    world.jobs.collect().await;
    assert_room_is(&world, QUOTA).await;
    world.finish().await;
}

#[tokio::test]
async fn a_small_put_is_one_commit_and_a_refused_one_is_none() {
    let world = limited(Options::default(), &[QUOTA]).await;
    world.put("first", &bytes(1, 100)).await.unwrap();
    let before = world.view().await.read_index();
    for seed in 0..10 {
        world.put("key", &bytes(seed, 100)).await.unwrap();
    }
    assert_refused_unread(&world, QUOTA as usize).await;
    // Its plaintext would fit, its frame does not.
    assert_refused_unread(&world, (QUOTA - lying_on(&world, 0)) as usize).await;
    assert_eq!(world.view().await.read_index() - before, 10);
    world.finish().await;
}

#[tokio::test]
async fn idle_reservation_is_recalled_to_fill_the_quota() {
    let world = limited(Options::default(), &[QUOTA]).await;
    let (other, ticket) = other_holder(&world).await;
    // The state knows nothing of this one.
    let second = begin(&world, &other, 500).await.unwrap();
    tokio::join!(assert_room_is(&world, QUOTA - 1_500), async {
        other.changed().await;
        other.advance().await.unwrap();
    });
    let refused = begin(&world, &other, 1).await;
    assert!(
        matches!(refused, Err(EpochsError::NoCapacity { .. })),
        "it spends what it gave back: {refused:?}"
    );
    second.withdraw();
    finish_with(world, &other, ticket).await;
}

#[tokio::test]
async fn slow_unresponsive_holder_keeps_its_reservation() {
    let world = limited(Options::default(), &[QUOTA]).await;
    let (other, ticket) = other_holder(&world).await;
    let (_, held) = used_and_reserved(&world);
    assert_room_is(&world, QUOTA - held).await;
    let again = crate::testing::poll_times(begin(&world, &world.epochs, QUOTA - held + 1), 1).await;
    assert!(
        matches!(again, Some(Err(EpochsError::NoCapacity { .. }))),
        "it is waited for again: {again:?}"
    );
    finish_with(world, &other, ticket).await;
}

#[tokio::test]
async fn fenced_session_reservation_returns_after_second_sweep() {
    let world = limited(Options::default(), &[QUOTA]).await;
    world.put("key", &bytes(1, 100)).await.unwrap();
    let (used, held) = used_and_reserved(&world);
    assert!(held > 0);
    restart_session(&world).await;
    for _ in 0..2 {
        assert_room_is(&world, QUOTA - used - held).await;
        world.jobs.sweep_pass().await;
    }
    assert_room_is(&world, QUOTA - used).await;
    world.finish().await;
}

/// Ends the session as a crash does, without returning its reservations.
async fn restart_session(world: &World) {
    world.seal_session().await;
    world.find_sealed().await;
    world.jobs.renew_session().await.unwrap();
}

#[tokio::test]
async fn crash_loop_leaves_most_of_the_quota_usable() {
    // The first crash strands a quarter of the small quota, but little of the large one.
    for quota in [QUOTA, 200 << 20] {
        let world = limited(Options::default(), &[quota]).await;
        for crash in 0..20 {
            world.put(&crash.to_string(), &bytes(crash, 100)).await.unwrap();
            restart_session(&world).await;
        }
        let (used, stranded) = used_and_reserved(&world);
        assert!(stranded < quota / 3, "{stranded} of {quota} bytes");
        assert_room_is(&world, quota - used - stranded).await;
        world.finish().await;
    }
}

#[tokio::test]
async fn small_puts_share_reservations_beside_stranded_quota() {
    const PUTS: u64 = 200;
    let world = limited(Options::default(), &[10 * QUOTA]).await;
    world.put("first", &bytes(1, 100)).await.unwrap();
    restart_session(&world).await;
    let before = world.view().await.read_index();
    for _ in 0..PUTS {
        world.put("key", &bytes(2, 100)).await.unwrap();
    }
    let commits = world.view().await.read_index() - before;
    assert!(commits < PUTS + PUTS / 4, "{commits} commits");
    world.finish().await;
}

#[tokio::test]
async fn kept_replicas_take_the_place_of_their_reservation() {
    const KEPT: u64 = 300;
    let world = limited(Options::default(), &[QUOTA]).await;
    world.put("key", &bytes(1, 1_000)).await.unwrap();
    let (used, held) = used_and_reserved(&world);
    let stored: raft_types::PhysicalKey = world.attempts_on(0).first().unwrap().parse().unwrap();
    let unknown = raft_types::PhysicalKey {
        blob: raft_types::BlobId([9; 16]),
        ..stored
    };
    world.backends[0]
        .memory
        .plant(&unknown.to_string(), bytes(2, KEPT as usize));
    restart_session(&world).await;

    world.jobs.sweep_pass().await;
    assert_eq!(world.kept_replicas().bytes, KEPT);
    assert_room_is(&world, QUOTA - used - held).await;
    world.jobs.sweep_pass().await;
    assert_room_is(&world, QUOTA - used - KEPT).await;
    let refused = world.put("large", &bytes(3, (QUOTA - used) as usize)).await;
    assert!(hit_limit(&refused, "no metadata refers to"), "{refused:?}");
    world.delete_kept(1).await;
    assert_room_is(&world, QUOTA - used).await;
    world.finish().await;
}

#[tokio::test]
async fn quota_change_applies_from_the_next_write() {
    let world = World::new().await;
    world.put("without", &bytes(1, 1_000)).await.unwrap();
    assert!(world.rows().reservations.is_empty());
    set_quotas(&world, &[QUOTA]);
    world.put("with", &bytes(2, 1_000)).await.unwrap();
    let (used, held) = used_and_reserved(&world);
    assert!(held > 11);
    set_quotas(&world, &[used + 10]);
    let refused = begin(&world, &world.epochs, 11).await;
    assert!(
        matches!(refused, Err(EpochsError::NoCapacity { .. })),
        "{refused:?}"
    );
    world.jobs.advance().await.unwrap();
    assert_eq!(used_and_reserved(&world), (used, 0));
    assert_room_is(&world, 10).await;
    set_quotas(&world, &[]);
    world.put("lifted", &bytes(3, 2 * QUOTA as usize)).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn a_reservation_of_unknown_outcome_is_not_spent_and_not_lost() {
    for fate in [Fate::Lost, Fate::AnswerLost, Fate::NotTaken] {
        let world = limited(Options::default(), &[QUOTA]).await;
        world.wire.next("Reserve", fate.clone());
        let error = world.put("key", &bytes(1, 50_000)).await.unwrap_err();
        assert_eq!(error, crate::unavailable::unavailable(), "{fate:?}");
        assert_eq!(lying_on(&world, 0), 0);
        world.jobs.advance().await.unwrap();
        assert_eq!(used_and_reserved(&world), (0, 0), "{fate:?}");
        assert_room_is(&world, QUOTA).await;
        world.finish().await;
    }
}

#[tokio::test]
async fn what_may_have_been_given_back_is_not_spent() {
    let world = limited(Options::default(), &[QUOTA]).await;
    begin(&world, &world.epochs, 1_000).await.unwrap().withdraw();
    world.wire.next("TrimReservation", Fate::AnswerLost);
    world.jobs.advance().await.unwrap_err();
    assert_eq!(used_and_reserved(&world), (0, 0));
    let ticket = begin(&world, &world.epochs, 500).await.unwrap();
    assert!(used_and_reserved(&world).1 >= 500);
    ticket.withdraw();
    world.finish().await;
}

#[tokio::test]
async fn a_body_of_several_blobs_has_room_for_all_before_its_first_byte() {
    let mut world = limited(
        Options {
            blob_bytes: 20_000,
            ..Options::default()
        },
        &[QUOTA],
    )
    .await;
    let (feeder, body) = TestBody::fed(60_000);
    let put = world.begin_put("key", body, WriteConditions::default()).await;
    crate::testing::until("the reservation", || async {
        (used_and_reserved(&world).1 > 0)
            .then_some(())
            .ok_or_else(String::new)
    })
    .await;
    assert_refused_unread(&world, 60_000).await;
    feeder.send(bytes(1, 60_000));
    drop(feeder);
    put.await.unwrap().unwrap();
    // One that breaks off in its first blob leaves that as garbage, and frees the room of the second.
    let (_, body) = TestBody::fed(30_000);
    world
        .put_body("broken", body, WriteConditions::default())
        .await
        .unwrap_err();
    world.quiet().await;
    assert_eq!(world.rows().garbage.len(), 1);
    world.jobs.collect().await;
    assert_room_is(&world, QUOTA - lying_on(&world, 0)).await;
    world.finish().await;
}

#[tokio::test]
async fn lowered_quota_spares_only_started_bodies() {
    let world = limited(Options::default(), &[QUOTA]).await;
    let (backend, blob) = (world.backends[0].id, BlobId([7; 16]));
    let mut begun = world.epochs.claim(backend, 2_000).await.unwrap();
    let mut waiting = world.epochs.claim(backend, 1_000).await.unwrap();
    let (first, _) = world.epochs.begin_within(&mut begun, blob, 1_000).await.unwrap();
    set_quotas(&world, &[1]);
    world.jobs.advance().await.unwrap();
    let (second, _) = world.epochs.begin_within(&mut begun, blob, 1_000).await.unwrap();
    let refused = world.epochs.begin_within(&mut waiting, blob, 1_000).await;
    assert!(
        matches!(refused, Err(EpochsError::NoCapacity { .. })),
        "{refused:?}"
    );
    assert_eq!(used_and_reserved(&world), (0, 2_000));
    first.withdraw();
    second.withdraw();
    drop((begun, waiting));
    world.finish().await;
}

#[tokio::test]
async fn a_body_stays_in_the_epoch_that_holds_its_room() {
    let epochs = EpochLimits {
        attempts: 1,
        ..EpochLimits::default()
    };
    let world = limited(
        Options {
            blob_bytes: 30_000,
            epochs,
            ..Options::default()
        },
        &[QUOTA],
    )
    .await;
    world.put("key", &bytes(1, 90_000)).await.unwrap();
    assert_eq!(world.rows().epochs.len(), 1);
    world.jobs.advance().await.unwrap();
    assert_eq!(used_and_reserved(&world), (lying_on(&world, 0), 0));
    world.finish().await;
}

#[tokio::test]
async fn a_write_goes_to_the_backends_that_have_room() {
    // The plaintext fits on the first, so only the reservation finds it full.
    let world = limited(
        Options {
            backends: 2,
            ..Options::default()
        },
        &[1_000, 2_000],
    )
    .await;
    world.put("key", &bytes(1, 1_000)).await.unwrap();
    assert_eq!([0, 1].map(|backend| world.attempts_on(backend).len()), [0, 1]);
    assert_refused_unread(&world, 1_000).await;
    let upload = world.create_upload("parts", None).await;
    let part = world.part("parts", &upload, 1, TestBody::fed(1_000).1).await;
    assert!(hit_limit(&part, "backends' quotas"), "{part:?}");
    world.finish().await;
}

#[tokio::test]
async fn a_copy_without_room_is_a_shortage_or_a_refusal_that_leaves_nothing() {
    let mut world = limited(Options::two_copies(), &[QUOTA, 1_000]).await;
    world.change_policy(|policy| policy.replication.shortage = Shortage::Recorded);
    world.put("short", &bytes(1, 1_000)).await.unwrap();
    assert_eq!(world.rows().work.len(), 1);
    world.change_policy(|policy| policy.replication.shortage = Shortage::Refused);
    assert_refused_unread(&world, 1_000).await;
    world.quiet().await;
    assert_room_is(&world, QUOTA - lying_on(&world, 0)).await;
    world.finish().await;
}

#[tokio::test]
async fn repair_waits_for_room_that_a_write_has_claimed() {
    let world = limited(Options::two_copies(), &[1]).await;
    world.change_policy(|policy| policy.replication.shortage = Shortage::Recorded);
    world.put("short", &bytes(1, 1_000)).await.unwrap();
    let stored = lying_on(&world, 1);
    set_quotas(&world, &[stored]);
    let ticket = begin(&world, &world.epochs, 1).await.unwrap();
    world.jobs.repair().await;
    assert_eq!(lying_on(&world, 0), 0);
    ticket.withdraw();
    world.jobs.repair().await;
    assert_eq!(used_and_reserved(&world), (stored, 0));
    world.finish().await;
}

#[tokio::test]
async fn a_drain_recalls_the_portions() {
    let world = limited(
        Options {
            backends: 2,
            ..Options::default()
        },
        &[QUOTA],
    )
    .await;
    world.put("key", &bytes(1, 100)).await.unwrap();
    assert!(used_and_reserved(&world).1 > 0);
    let drain = DrainBackend {
        backend: world.backends[0].id,
        goal: DrainGoal::Empty,
        keep: 1,
    };
    assert_eq!(
        world.metadata.execute(Command::DrainBackend(drain)).await,
        Ok(Outcome::Done)
    );
    world.jobs.drain().await;
    world.jobs.advance().await.unwrap();
    assert!(world.rows().reservations.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn lagging_node_waits_for_settings_and_uses_their_quota() {
    let world = limited(Options::default(), &[QUOTA]).await;
    let settings = ProposeSettings {
        node: world.handle().identity().node,
        content: bytes(1, 10),
        fingerprint: Digest([1; 32]),
        proposal: SettingsProposal::Offer,
    };
    world
        .metadata
        .execute(Command::ProposeSettings(settings))
        .await
        .unwrap();
    let revision = queries::settings(&world.metadata.local())
        .unwrap()
        .unwrap()
        .revision;
    world.wire.next("Reserve", Fate::AnswerHeld);
    tokio::join!(assert_room_is(&world, 500), async {
        world.wire.until_met(1).await;
        world.wire.release();
        let name = (**world.backends[0].memory.name()).clone();
        world.attached.quotas().adopt(revision, [(name, 500)].into());
    });
    world.finish().await;
}

#[tokio::test]
async fn puts_that_never_left_take_no_room() {
    let mut world = limited(Options::default(), &[QUOTA]).await;
    world.put("before", &bytes(0, 1)).await.unwrap();
    let body = bytes(1, 60_000);
    world.backends[0]
        .script
        .on(Operation::Put, When::First(3), Fault::Unsent);
    for _ in 0..3 {
        let put = world.put("k", &body).await;
        assert!(matches!(put, Err(Error::Unavailable { .. })), "{put:?}");
    }
    assert_eq!(world.jobs.discard().await, 0);
    world.put("k", &body).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn a_quota_leaves_room_for_backups() {
    // Small backups may double, and large ones grow by a twentieth of the quota.
    for (backups, room) in [(2_000, 96_000), (30_000, 65_000)] {
        let world = limited(Options::default(), &[QUOTA]).await;
        let sizes = [(world.backends[0].id, backups)].into();
        let command = BackupSizes::update(&world.metadata.local(), &sizes).unwrap();
        world.metadata.execute(command.unwrap()).await.unwrap();
        let survey = world.attached.survey(&world.metadata.local()).unwrap();
        assert_eq!(survey[0].room(), Some(room));
        assert_refused_unread(&world, room as usize).await;
        assert_room_is(&world, room).await;
        world.finish().await;
    }
}
