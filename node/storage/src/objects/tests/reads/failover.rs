//! Replicas that fail, truncate or corrupt a read, and which of them are marked suspect.

use super::*;

#[tokio::test]
async fn a_replica_that_fails_before_its_first_byte_is_passed_over() {
    let body = bytes(1, 50_000);
    let faults: [(Fault, bool); 4] = [
        (Fault::FailBefore(|| ErrorKind::Unavailable), false),
        (Fault::FailBefore(|| ErrorKind::Denied), false),
        (
            Fault::FailBefore(|| ErrorKind::Throttled { retry_after: None }),
            false,
        ),
        (Fault::FailBefore(|| ErrorKind::NotFound), true),
    ];
    for (fault, in_doubt) in faults {
        let mut world = two_copies(&body).await;
        let rule = on_reads(&world, 0, When::Always, fault.clone());
        assert!(world.get("k").await.unwrap() == body, "{fault:?}");
        assert_eq!(world.backends[0].script.fired(rule), 1);
        let reported = world.jobs.report().await;
        assert_eq!(reported, usize::from(in_doubt), "{fault:?}");
        let blob = world.blobs_of("k")[0];
        let state = if in_doubt {
            ReplicaState::Suspect
        } else {
            ReplicaState::Present
        };
        assert_eq!(
            states(&world, blob)[0],
            (world.backends[0].id, state),
            "{fault:?}"
        );
        assert_eq!(world.attempts_on(0).len(), 1, "a 404 deletes nothing");
        world.finish().await;
    }
}

#[tokio::test]
async fn a_read_that_breaks_at_any_byte_goes_on_with_the_next_replica() {
    let body = bytes(2, (6 * CHUNK + 100) as usize);
    let world = two_copies(&body).await;
    let stored = {
        let blob = world.blobs_of("k")[0];
        world.blob(blob).content.unwrap().stored
    };
    // Around every place at which a chunk may end, with and without what precedes and follows chunks.
    let mut breaks: Vec<u64> = vec![0, 1, stored - 1, stored];
    for chunk in 0..=7 {
        for seam in [chunk * CHUNK, chunk * (CHUNK + 16), chunk * (CHUNK + 16) + 40] {
            breaks.extend(seam.saturating_sub(1)..=seam + 1);
        }
    }
    for keep in breaks {
        let reset = Fault::Reset {
            keep: keep as usize,
            error: || ErrorKind::Unavailable,
        };
        for (from, to) in [
            (0, body.len()),
            (1, body.len() - 1),
            (CHUNK as usize, 3 * CHUNK as usize),
        ] {
            let rule = on_reads(&world, 0, When::First(1), reset.clone());
            let read = world.open("k", from as u64..to as u64).await.unwrap();
            assert!(
                collect(read).await.unwrap() == body.slice(from..to),
                "{keep} {from}..{to}"
            );
            assert_eq!(world.backends[0].script.fired(rule), 1);
            world.backends[0].script.end(rule);
        }
    }
    world.finish().await;
}

#[tokio::test]
async fn broken_read_of_sole_replica_has_bounded_retries() {
    let chunk = CHUNK as usize;
    let body = bytes(3, 12 * chunk);
    let mut world = World::new().await;
    world.put("k", &body).await.unwrap();
    for (chunks_per_request, requests, is_whole) in [(4, 3, true), (1, 9, false), (0, 2, false)] {
        let reset = Fault::Reset {
            keep: chunks_per_request * chunk + chunk / 2,
            error: || ErrorKind::Unavailable,
        };
        let rule = on_reads(&world, 0, When::Always, reset);
        let read = match world.open("k", 0..u64::MAX).await {
            Ok(opened) => collect(opened).await.map_err(|(found, _)| found),
            Err(_) => Err(Bytes::new()),
        };
        match read {
            Ok(found) => assert!(is_whole && found == body),
            Err(found) => assert!(!is_whole && body.starts_with(&found)),
        }
        assert_eq!(world.backends[0].script.fired(rule), requests);
        world.backends[0].script.end(rule);
    }
    assert_eq!(world.jobs.report().await, 0, "nothing speaks against the bytes");
    world.finish().await;
}

#[tokio::test]
async fn both_replicas_may_break_as_long_as_another_is_left() {
    let body = bytes(3, 100_000);
    let options = Options {
        backends: 3,
        copies: 3,
        ..Options::default()
    };
    let world = World::with(options).await;
    world.put("k", &body).await.unwrap();
    let reset = |keep| Fault::Reset {
        keep,
        error: || ErrorKind::Unavailable,
    };
    for (backend, keep) in [(0, 30_000), (1, 30_000)] {
        on_reads(&world, backend, When::First(1), reset(keep));
    }
    assert!(world.get("k").await.unwrap() == body);
    world.finish().await;
}

#[tokio::test]
async fn corrupt_chunk_fails_over_and_marks_replica_suspect() {
    let body = bytes(4, (5 * CHUNK) as usize);
    for encrypted in [true, false] {
        let options = Options {
            encrypted,
            ..Options::two_copies()
        };
        let mut world = World::with(options).await;
        world.put("k", &body).await.unwrap();
        world.put("other", &bytes(5, body.len())).await.unwrap();
        let other = world.attempts_on(0);
        let blob = world.blobs_of("k")[0];
        let ours = world.key_of_replica(blob, &world.blob(blob).replicas[0]);
        let other = other.iter().find(|key| **key != ours).unwrap();
        let other = world.backends[0].memory.bytes(other).unwrap();
        let wrong = [
            Fault::FlipBit { at: 0 },
            Fault::FlipBit { at: 45 },
            Fault::FlipBit {
                at: (2 * CHUNK) as usize,
            },
            Fault::FlipBit {
                at: (5 * CHUNK) as usize - 1,
            },
            Fault::Truncate {
                keep: (3 * CHUNK) as usize,
            },
            Fault::Truncate { keep: 0 },
            // Whole, sound, and of another blob.
            Fault::Answer(other),
        ];
        for fault in wrong {
            let rule = on_reads(&world, 0, When::First(1), fault.clone());
            assert!(world.get("k").await.unwrap() == body, "{fault:?}");
            assert_eq!(world.backends[0].script.fired(rule), 1, "{fault:?}");
            world.backends[0].script.end(rule);
            assert_eq!(world.jobs.report().await, 1, "{fault:?}");
            assert_eq!(states(&world, blob)[0].1, ReplicaState::Suspect);
            let work: Vec<_> = world
                .rows()
                .work
                .into_keys()
                .map(|key| (key.kind, key.blob))
                .collect();
            assert_eq!(work, [(WorkKind::Suspect, blob)]);
            // Read last from now on: the fault of the first does not fire.
            let rule = on_reads(&world, 0, When::Always, Fault::FailBefore(|| ErrorKind::NotFound));
            assert!(world.get("k").await.unwrap() == body);
            assert_eq!(world.backends[0].script.fired(rule), 0);
            world.backends[0].script.end(rule);
            clear(&world, blob).await;
        }
        world.finish().await;
    }
}

async fn clear(world: &World, blob: BlobId) {
    let address = world.blob(blob).replicas[0].address();
    let clear = Command::ClearSuspect(raft_types::commands::ClearSuspect { blob, address });
    assert_eq!(world.metadata.execute(clear).await, Ok(Outcome::Done));
}

#[tokio::test]
async fn a_suspect_that_is_the_last_replica_is_read_and_not_reported_again() {
    let body = bytes(6, 20_000);
    let mut world = two_copies(&body).await;
    let rule = on_reads(&world, 0, When::First(1), Fault::FlipBit { at: 100 });
    world.get("k").await.unwrap();
    assert_eq!(world.backends[0].script.fired(rule), 1);
    assert_eq!(world.jobs.report().await, 1);
    on_reads(
        &world,
        1,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Unavailable),
    );
    assert!(world.get("k").await.unwrap() == body);
    let rule = on_reads(&world, 0, When::Always, Fault::FailBefore(|| ErrorKind::NotFound));
    let read = world.get("k").await;
    assert!(matches!(read, Err(Error::Unavailable { .. })), "{read:?}");
    assert_eq!(world.backends[0].script.fired(rule), 1);
    assert_eq!(world.jobs.report().await, 0, "the state knows it already");
    world.finish().await;
}

#[tokio::test]
async fn a_body_of_which_every_replica_is_damaged_is_never_silently_short() {
    let body = bytes(7, (8 * CHUNK) as usize);
    for encrypted in [true, false] {
        let options = Options {
            encrypted,
            ..Options::two_copies()
        };
        let world = World::with(options).await;
        world.put("k", &body).await.unwrap();
        // Before the first byte: an error that can still be told.
        for backend in [0, 1] {
            on_reads(&world, backend, When::First(1), Fault::FlipBit { at: 60 });
        }
        let read = world.open("k", 0..u64::MAX).await;
        assert!(matches!(read, Err(Error::Unavailable { .. })), "{read:?}");
        // Later: what comes is right, and ends with an error.
        for backend in [0, 1] {
            let at = (5 * CHUNK) as usize;
            on_reads(&world, backend, When::Nth(1), Fault::FlipBit { at });
        }
        let read = world.open("k", 0..u64::MAX).await.unwrap();
        let (came, error) = collect(read).await.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
        assert!(came.len() < body.len() && came == body.slice(..came.len()));
        assert_eq!(came.len() as u64 % CHUNK, 0, "only whole chunks were handed out");
        assert!(came.len() as u64 >= 4 * CHUNK, "{}", came.len());
        world.finish().await;
    }
}

#[tokio::test]
async fn a_backend_that_ignores_ranges_is_not_believed() {
    let body = bytes(8, (6 * CHUNK) as usize);
    let world = two_copies(&body).await;
    on_reads(&world, 0, When::Always, Fault::IgnoreRange);
    let (from, to) = (2 * CHUNK + 5, 3 * CHUNK + 5);
    let read = world.open("k", from..to).await.unwrap();
    assert!(collect(read).await.unwrap() == body.slice(from as usize..to as usize));
    world.finish().await;
}

#[tokio::test]
async fn of_a_backend_that_is_not_ours_at_the_moment_nothing_is_suspected() {
    let body = bytes(19, 20_000);
    let mut world = two_copies(&body).await;
    let memory = world.backends[0].memory.clone();
    let identity = BackendKey::identity(&KeyPrefix::root()).unwrap();
    let ours = memory.bytes(identity.as_str()).unwrap();
    let blob = world.blobs_of("k")[0];
    let stranger = Identity {
        nonce: raft_types::BackendNonce([9; 16]),
        ..Identity::parse(&ours).unwrap()
    };
    // A folder that is not mounted, and another one in its place.
    for present in [None, Some(Bytes::from(stranger.to_string()))] {
        memory.lose(identity.as_str());
        if let Some(present) = present {
            memory.plant(identity.as_str(), present);
        }
        let rule = on_reads(
            &world,
            0,
            When::First(1),
            Fault::FailBefore(|| ErrorKind::NotFound),
        );
        assert!(world.get("k").await.unwrap() == body);
        assert_eq!(world.backends[0].script.fired(rule), 1);
        assert_eq!(world.jobs.report().await, 1);
        assert_eq!(states(&world, blob)[0].1, ReplicaState::Present);
        // From now on it is known: nothing more is written there.
        let written = world.attempts_on(0);
        world.put("another", &bytes(20, 10)).await.unwrap();
        assert_eq!(world.attempts_on(0), written);
        memory.plant(identity.as_str(), ours.clone());
        world
            .attached
            .get(world.backends[0].id)
            .unwrap()
            .check_identity()
            .await
            .unwrap();
    }
    world.finish().await;
}

#[tokio::test]
async fn a_replica_that_is_being_removed_serves_as_long_as_it_is_there() {
    let body = bytes(21, 60_000);
    let options = Options {
        backends: 2,
        ..Options::default()
    };
    let mut world = World::with(options).await;
    world.put("k", &body).await.unwrap();
    let blob = world.blobs_of("k")[0];
    world.copy(blob, 1).await;
    let address = world.blob(blob).replicas[0].address();
    let remove = RemoveReplica {
        blob,
        address,
        keep: 1,
    };
    let removed = world.metadata.execute(Command::RemoveReplica(remove)).await;
    assert_eq!(removed, Ok(Outcome::Done));
    let rule = on_reads(
        &world,
        1,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Unavailable),
    );
    assert!(world.get("k").await.unwrap() == body);
    assert_eq!(world.backends[1].script.fired(rule), 1, "it is read last");
    // Nor is it suspected: that it goes is known.
    let rule = on_reads(&world, 0, When::Always, Fault::FailBefore(|| ErrorKind::NotFound));
    world.get("k").await.unwrap_err();
    assert_eq!(world.backends[0].script.fired(rule), 1);
    assert_eq!(world.jobs.report().await, 0);
    world.finish().await;
}

#[tokio::test]
async fn an_only_replica_is_asked_twice_unless_its_backend_wants_patience() {
    let failure = Fault::FailBefore(|| ErrorKind::Unavailable);
    let throttling = Fault::FailBefore(|| ErrorKind::Throttled { retry_after: None });
    let world = World::new().await;
    world.put("k", &bytes(3, 100)).await.unwrap();
    for (fault, failures, is_read) in [(&failure, 2, false), (&failure, 1, true), (&throttling, 1, false)] {
        let rule = on_reads(&world, 0, When::First(failures), fault.clone());
        assert_eq!(world.get("k").await.is_ok(), is_read, "{failures} of {fault:?}");
        assert_eq!(world.backends[0].script.fired(rule), failures);
        world.backends[0].script.end(rule);
    }
    world.finish().await;
}
