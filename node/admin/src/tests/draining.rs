//! Backend lifecycle: attach, drain, cancel, remove and abandon.

use api_admin::AdminCaller;
use api_admin::proto::{BackendAction, ChangeBackendRequest, Drain, ListLossesRequest, Retirement};
use api_s3::port::WriteConditions;
use node_backend::fault::{Fault, When};
use node_backend::{Backend, ErrorKind, KeyPrefix, ListRequest, Listing, Operation};
use node_common::findings::Code;
use node_planner::SealedEpochs;
use node_storage::testing::{Fate, Options, TestBody, World, bytes, until};
use raft_machine::invariants::violations;
use raft_machine::queries;
use raft_types::commands::{MarkSuspect, RemoveReplica};
use raft_types::records::BackendState;
use raft_types::{Command, Outcome};

use super::admin_service;
use super::findings::shows;
use crate::base::error::Error;

const IDENTITY: &str = ".holdfast/identity";

/// Two versioned backends. `a` and `b` are stored on the first, which all steps act on.
async fn world() -> World {
    let world = World::with(Options {
        backends: 2,
        versioned: true,
        ..Options::default()
    })
    .await;
    for key in ["a", "b"] {
        world.put(key, &bytes(1, 100)).await.unwrap();
    }
    world
}

async fn change(world: &World, action: BackendAction) -> Result<(), Error> {
    let request = ChangeBackendRequest {
        backend: "memory-1".to_owned(),
        action: action.into(),
    };
    admin_service(world)
        .change_backend(&AdminCaller::local(None), request)
        .await
}

async fn assert_refused(world: &World, action: BackendAction, words: &str) {
    let refused = change(world, action).await;
    assert!(
        matches!(&refused, Err(Error::Refused(why)) if why.contains(words)),
        "{refused:?}"
    );
}

fn state(world: &World) -> BackendState {
    queries::backend(&world.metadata.local(), world.backends[0].id)
        .unwrap()
        .unwrap()
        .state
}

async fn progress(world: &World) -> Drain {
    admin_service(world).drains().await.unwrap().remove(0)
}

async fn assert_waits_for(world: &World, words: &str) {
    world.jobs.drain().await;
    assert_eq!(state(world), BackendState::Draining, "{words}");
    let drain = progress(world).await;
    assert!(drain.waits_for.iter().any(|why| why.contains(words)), "{drain:?}");
}

async fn move_away(world: &World, key: &str) {
    let blob = world.blobs_of(key)[0];
    world.copy(blob, 1).await;
    let address = world.blob(blob).replicas[0].address();
    let remove = Command::RemoveReplica(RemoveReplica {
        blob,
        address,
        keep: 1,
    });
    assert_eq!(world.metadata.execute(remove).await, Ok(Outcome::Done));
}

async fn empty(world: &World) {
    move_away(world, "a").await;
    move_away(world, "b").await;
    world.jobs.collect().await;
}

async fn assert_removed_without_a_trace(world: World) {
    world.jobs.drain().await;
    assert_eq!(
        state(&world),
        BackendState::Removed,
        "{:?}",
        admin_service(&world).drains().await
    );
    let all = ListRequest::first(Listing::Versions, KeyPrefix::root());
    assert_eq!(world.backends[0].memory.list(&all).await.unwrap().entries, []);
    assert!(world.attached.get(world.backends[0].id).is_none());
    assert!(world.get("a").await.unwrap() == bytes(1, 100));
    world.finish().await;
}

async fn lost(world: &World, without: Option<&str>) -> Vec<String> {
    let request = ListLossesRequest {
        without: without.map(str::to_owned),
        from: String::new(),
    };
    let page = admin_service(world).losses(request).await.unwrap();
    page.losses.into_iter().map(|loss| loss.key).collect()
}

#[tokio::test]
async fn all_replicas_are_left_before_the_drain_starts() {
    let world = world().await;
    let id = world.backends[0].id;
    let row = queries::backend(&world.metadata.local(), id).unwrap().unwrap();
    let mut progress = Retirement::default();
    admin_service(&world)
        .add_progress(id, &row, &mut progress)
        .await
        .unwrap();
    assert_eq!(progress.replicas_left, 2);
    assert!(progress.bytes_left >= 200, "{progress:?}");
    world.finish().await;
}

#[tokio::test]
async fn a_drain_shows_its_progress_can_be_cancelled_and_ends_in_one_go() {
    let world = world().await;
    assert_refused(&world, BackendAction::Remove, "holds 2 replicas").await;
    assert_refused(&world, BackendAction::Cancel, "is not draining").await;
    change(&world, BackendAction::DrainAndRemove).await.unwrap();
    assert_eq!(progress(&world).await.remaining_ms, None);
    move_away(&world, "a").await;
    let half = progress(&world).await;
    assert_eq!(
        (half.replicas, half.replicas_left, half.bytes),
        (2, 1, 2 * half.bytes_left)
    );
    assert!(half.remaining_ms.is_some());

    world.jobs.drain().await;
    let holders = || {
        queries::keyring(&world.metadata.local())
            .unwrap()
            .unwrap()
            .backends
    };
    assert_eq!(holders(), [world.backends[1].id]);
    change(&world, BackendAction::Cancel).await.unwrap();
    world.jobs.drain().await;
    assert_eq!((state(&world), holders().len()), (BackendState::Active, 2));

    change(&world, BackendAction::Drain).await.unwrap();
    move_away(&world, "b").await;
    world.jobs.collect().await;
    world.jobs.drain().await;
    assert_eq!(state(&world), BackendState::Draining, "the removal was cancelled");
    change(&world, BackendAction::Remove).await.unwrap();
    assert_removed_without_a_trace(world).await;
}

#[tokio::test]
async fn a_drain_after_which_copies_would_fall_short_is_refused() {
    let world = World::with(Options::two_copies()).await;
    assert_refused(&world, BackendAction::Drain, "fewer than 2").await;
    assert_refused(&world, BackendAction::Remove, "fewer than 2").await;
    world.finish().await;
}

#[tokio::test]
async fn a_drain_for_which_the_quotas_have_no_room_is_refused() {
    // The second has no limit, but holds the other copy already.
    let world = World::with(Options {
        backends: 3,
        ..Options::two_copies()
    })
    .await;
    world.put("a", &bytes(1, 100)).await.unwrap();
    let held = queries::backend_counters(&world.metadata.local(), world.backends[0].id)
        .unwrap()
        .stored_bytes;
    let quota = |bytes| [("memory-3".parse().unwrap(), bytes)].into();
    world.attached.quotas().adopt(1, quota(held - 1));
    assert_refused(&world, BackendAction::Drain, "quotas").await;
    world.attached.quotas().adopt(2, quota(held));
    change(&world, BackendAction::Drain).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn drain_needs_a_backend_that_accepts_each_size() {
    let world = world().await;
    let limit = |bytes: u64| {
        world.change_policy(|policy| {
            policy.size_limits.insert("memory-2".parse().unwrap(), bytes);
        });
    };
    limit(50);
    assert_refused(&world, BackendAction::Drain, "max_object_size").await;
    limit(100_000);
    change(&world, BackendAction::Drain).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn removal_waits_for_upload_started_before_the_drain() {
    let world = world().await;
    empty(&world).await;
    let (feeder, fed) = TestBody::fed(10);
    let put = world.begin_put("slow", fed, WriteConditions::default()).await;
    feeder.send(bytes(2, 10));
    world.until_under_way(1).await;
    change(&world, BackendAction::Remove).await.unwrap();
    assert_waits_for(&world, "has not stopped writing").await;
    drop(feeder);
    put.await.unwrap().unwrap();
    move_away(&world, "slow").await;
    assert_waits_for(&world, "1 attempts are awaiting deletion").await;
    world.jobs.collect().await;
    assert_removed_without_a_trace(world).await;
}

#[tokio::test]
async fn a_backend_stays_until_the_keyring_lies_elsewhere() {
    let world = world().await;
    empty(&world).await;
    let other = &world.backends[1].script;
    other.on(
        Operation::Put,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Denied),
    );
    change(&world, BackendAction::Remove).await.unwrap();
    assert_waits_for(&world, "keyring").await;
    other.end_all();
    assert_removed_without_a_trace(world).await;
}

#[tokio::test]
async fn the_last_sweep_finds_what_deletes_have_left_in_forgotten_epochs() {
    let mut world = world().await;
    world.settle().await;
    let first = &world.backends[0];
    first
        .memory
        .plant_unfinished(world.attempts_on(0).first().unwrap(), 5);
    first.script.on(Operation::Delete, When::Always, Fault::Lie);
    first.memory.plant(".holdfast/probe/cut-off", bytes(2, 5));
    empty(&world).await;
    change(&world, BackendAction::Remove).await.unwrap();
    assert_waits_for(&world, "final sweep").await;
    first.script.end_all();
    world.jobs.drain().await;
    assert_removed_without_a_trace(world).await;
}

#[tokio::test]
async fn a_last_sweep_that_outlives_its_drain_spares_an_upload_under_way() {
    let world = world().await;
    empty(&world).await;
    change(&world, BackendAction::Drain).await.unwrap();
    world.jobs.drain().await;
    change(&world, BackendAction::Remove).await.unwrap();
    let first = &world.backends[0];
    let stall = first.script.on(Operation::List, When::First(1), Fault::Stall);
    let meanwhile = async {
        until("the sweep", || async {
            (first.script.fired(stall) == 1)
                .then_some(())
                .ok_or(String::new())
        })
        .await;
        change(&world, BackendAction::Cancel).await.unwrap();
        let (ticket, key) = world
            .epochs
            .begin(world.blobs_of("a")[0], first.id, 5)
            .await
            .unwrap();
        first.memory.plant(&key.under(""), bytes(3, 5));
        first.script.release().await;
        ticket
    };
    let ((), ticket) = tokio::join!(world.jobs.drain(), meanwhile);
    assert_eq!(
        (state(&world), world.attempts_on(0).len()),
        (BackendState::Active, 1)
    );
    drop(ticket);
    world.finish().await;
}

#[tokio::test]
async fn a_drain_that_is_cancelled_during_its_last_sweep_waives_no_sweep() {
    let world = world().await;
    empty(&world).await;
    change(&world, BackendAction::Remove).await.unwrap();
    world.wire.next("DrainBackend", Fate::Held);
    tokio::join!(world.jobs.drain(), async {
        world.wire.until_met(1).await;
        change(&world, BackendAction::Cancel).await.unwrap();
        world.wire.release();
    });
    assert_eq!(state(&world), BackendState::Active);
    let sealed = SealedEpochs::read(&world.metadata.local()).unwrap();
    assert!(sealed.outstanding(world.backends[0].id).next().is_some());
    world.finish().await;
}

#[tokio::test]
async fn a_removal_that_is_cut_off_is_taken_up_again_and_leaves_nothing() {
    for (command, fate) in [
        ("RecordSweep", Fate::NotTaken),
        ("SetBackendState", Fate::NotTaken),
        ("SetBackendState", Fate::AnswerLost),
    ] {
        let world = world().await;
        empty(&world).await;
        change(&world, BackendAction::Remove).await.unwrap();
        world.wire.next(command, fate);
        world.jobs.drain().await;
        world.wire.until_met(1).await;
        change(&world, BackendAction::Cancel).await.unwrap_err();
        assert_removed_without_a_trace(world).await;
    }
}

#[tokio::test]
async fn abandoning_a_dead_backend_lists_lost_objects() {
    let world = world().await;
    world.copy(world.blobs_of("a")[0], 1).await;
    world.put("dead", &bytes(2, 10)).await.unwrap();
    world.delete("dead").await.unwrap();
    assert_refused(&world, BackendAction::Fence, "still responding").await;
    world.take_down(0).await;
    assert_eq!(lost(&world, Some("memory-1")).await, ["b"]);
    assert_refused(&world, BackendAction::Abandon, "not fenced").await;
    change(&world, BackendAction::Fence).await.unwrap();
    assert_eq!(lost(&world, Some("memory-2")).await, ["a", "b"]);
    assert!(lost(&world, None).await.is_empty());
    change(&world, BackendAction::Abandon).await.unwrap();
    assert_refused(&world, BackendAction::Cancel, "was abandoned").await;

    world.bring_up(0).await;
    world.jobs.drain().await;
    world.jobs.collect().await;
    world.jobs.sweep().await;
    assert_eq!(state(&world), BackendState::Removed);
    assert_eq!(world.attempts_on(0).len(), 3, "nothing is deleted there");
    assert_eq!(lost(&world, None).await, ["b"]);
    let problems = admin_service(&world).status().await.problems;
    assert!(problems.iter().any(|problem| problem.what.contains("lost")));
    assert!(shows(&world, Code::ObjectsLost).await);
    assert!(world.get("a").await.unwrap() == bytes(1, 100));
    let unreadable = world.get("b").await;
    assert!(
        unreadable
            .as_ref()
            .is_err_and(|error| !format!("{error:?}").contains("NoSuch")),
        "{unreadable:?}"
    );

    world.put("b", &bytes(3, 10)).await.unwrap();
    assert!(lost(&world, None).await.is_empty());
    assert_eq!(violations(&world.metadata.local()).unwrap(), []);
    world.shutdown().await;
}

#[tokio::test]
async fn attach_writes_a_lost_keyring_again() {
    let world = world().await;
    world.keys.keep_keyring().await.unwrap();
    let memory = &world.backends[0].memory;
    let keyring = memory
        .keys()
        .into_iter()
        .find(|key| key.contains("/keyring/"))
        .unwrap();
    assert!(memory.lose(IDENTITY) && memory.lose(&keyring));
    change(&world, BackendAction::Attach).await.unwrap();
    assert!(memory.bytes(&keyring).is_some());
    world.shutdown().await;
}

#[tokio::test]
async fn attach_restores_identity_unless_empty_or_foreign() {
    let world = world().await;
    let memory = &world.backends[0].memory;
    let ours = memory.bytes(IDENTITY);
    assert!(memory.lose(IDENTITY));
    change(&world, BackendAction::Attach).await.unwrap();
    assert_eq!(memory.bytes(IDENTITY), ours);
    assert!(world.attached.is_usable(world.backends[0].id));

    memory.plant(IDENTITY, world.backends[1].memory.bytes(IDENTITY).unwrap());
    assert_refused(&world, BackendAction::Attach, "identity belongs to backend").await;
    for key in memory.keys() {
        memory.lose(&key);
    }
    assert_refused(&world, BackendAction::Attach, "is empty").await;
    world.shutdown().await;
}

#[tokio::test]
async fn attach_rejects_backend_wiped_and_written_again() {
    let world = world().await;
    let memory = &world.backends[0].memory;
    for key in memory.keys() {
        memory.lose(&key);
    }
    world.put("c", &bytes(1, 100)).await.unwrap();
    assert_refused(&world, BackendAction::Attach, "is missing 2 of 3").await;
    assert!(memory.bytes(IDENTITY).is_none());
    world.shutdown().await;
}

#[tokio::test]
async fn attach_bears_a_single_missing_copy_and_suspects_it() {
    let world = world().await;
    let (memory, blob) = (&world.backends[0].memory, world.blobs_of("a")[0]);
    let key = world.key_of_replica(blob, &world.blob(blob).replicas[0]);
    assert!(memory.lose(IDENTITY) && memory.lose(&key));
    change(&world, BackendAction::Attach).await.unwrap();
    assert_eq!(lost(&world, None).await, ["a"]);
    world.shutdown().await;
}

#[tokio::test]
async fn attach_repairs_identity_unless_incarnation_is_stale() {
    let world = world().await;
    let memory = &world.backends[0].memory;
    let ours = memory.bytes(IDENTITY);
    let blob = world.blobs_of("a")[0];
    let key = world.key_of_replica(blob, &world.blob(blob).replicas[0]);
    let mut later: raft_types::PhysicalKey = key.parse().unwrap();
    later.incarnation.counter.0 += 1;
    memory.plant(&later.to_string(), bytes(1, 10));
    memory.plant(IDENTITY, bytes(2, 200));
    assert_refused(&world, BackendAction::Attach, "later incarnation").await;

    assert!(memory.lose(&later.to_string()));
    change(&world, BackendAction::Attach).await.unwrap();
    assert_eq!(memory.bytes(IDENTITY), ours);
    world.shutdown().await;
}

#[tokio::test]
async fn attach_does_not_claim_the_damaged_disk_of_another_backend() {
    let world = world().await;
    let blob = world.blobs_of("a")[0];
    let key = world.key_of_replica(blob, &world.blob(blob).replicas[0]);
    world.backends[1].memory.plant(&key, bytes(1, 10));
    world.backends[1].memory.plant(IDENTITY, bytes(2, 200));
    let request = ChangeBackendRequest {
        backend: "memory-2".to_owned(),
        action: BackendAction::Attach.into(),
    };
    let refused = admin_service(&world)
        .change_backend(&AdminCaller::local(None), request)
        .await;
    assert!(
        format!("{refused:?}").contains("no replica that identifies it"),
        "{refused:?}"
    );
    world.shutdown().await;
}

async fn is_told(world: &World, words: &str) -> bool {
    let problems = admin_service(world).status().await.problems;
    problems.iter().any(|problem| problem.what.contains(words))
}

#[tokio::test]
async fn an_object_is_listed_as_lost_while_all_its_copies_are_suspect() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    assert!(!is_told(&world, "replica").await);
    let blob = world.blobs_of("k")[0];
    for replica in world.blob(blob).replicas {
        assert!(lost(&world, None).await.is_empty());
        let suspect = Command::MarkSuspect(MarkSuspect {
            blob,
            address: replica.address(),
        });
        assert_eq!(world.metadata.execute(suspect).await.unwrap(), Outcome::Done);
        assert!(is_told(&world, "missing or damaged").await);
        assert!(shows(&world, Code::ReplicasDamaged).await);
    }
    assert_eq!(lost(&world, None).await, ["k"]);
    world.shutdown().await;
}

#[tokio::test]
async fn status_tells_of_a_write_that_got_too_few_copies() {
    let world = World::with(Options::two_copies()).await;
    world.take_down(1).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    assert!(is_told(&world, "under-replicated").await);
    assert!(shows(&world, Code::RepairPending).await);
    world.shutdown().await;
}

#[tokio::test]
async fn status_tells_when_fewer_backends_stay_than_objects_should_have_copies() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    assert!(!is_told(&world, "under-replicated").await);
    world.take_down(0).await;
    for action in [BackendAction::Fence, BackendAction::Abandon] {
        change(&world, action).await.unwrap();
    }
    assert!(is_told(&world, "replication.factor is 2").await);
    assert!(shows(&world, Code::TooFewBackends).await);
    world.change_policy(|policy| policy.replication.factor = 1);
    assert!(!is_told(&world, "under-replicated").await);
    world.shutdown().await;
}

#[tokio::test]
async fn a_refused_drain_names_history() {
    let world = world().await;
    let admin = crate::Administrator::default();
    admin.open(admin_service(&world));
    super::history::set_window(&admin, 3_600_000).await;
    world.put("a", &bytes(2, 100)).await.unwrap();
    world
        .attached
        .quotas()
        .adopt(1, [("memory-2".parse().unwrap(), 1)].into());
    assert_refused(&world, BackendAction::Drain, "history hold 100 B").await;
    world.finish().await;
}

#[tokio::test]
async fn attach_creates_no_record_for_the_location_of_another_backend() {
    let world = world().await;
    let directory = tempfile::tempdir().unwrap();
    let identity = world.backends[0].memory.bytes(IDENTITY).unwrap();
    std::fs::create_dir(directory.path().join(".holdfast")).unwrap();
    std::fs::write(directory.path().join(IDENTITY), identity).unwrap();
    let settings = super::file(&format!(
        "backends: [{{name: again, path: {}}}, {{name: memory-1, type: memory}}, {{name: memory-2, type: memory}}]",
        directory.path().display()
    ));
    let service = admin_service(&world);
    Box::pin(service.agreement.reach(&settings)).await.unwrap();
    let request = ChangeBackendRequest {
        backend: "again".to_owned(),
        action: BackendAction::Attach.into(),
    };
    let refused = Box::pin(service.change_backend(&AdminCaller::local(None), request)).await;
    assert!(
        matches!(&refused, Err(Error::Refused(why)) if why.contains("holds backend memory-1")),
        "{refused:?}"
    );
    let row = queries::backend_by_name(&world.metadata.local(), &settings.backends[0].name);
    assert!(row.unwrap().is_none());
    drop(service);
    world.shutdown().await;
}
