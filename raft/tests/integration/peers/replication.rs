//! Commands and reads through any node, while leaders die and links break.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use raft::{BarrierError, ExecuteError, NodeOptions, ProposeError, Role};
use raft_machine::queries;
use raft_types::{BucketName, Outcome};

use crate::peers::cluster::{Cluster, create, create_bucket, exists, open_session, soon};

#[tokio::test(flavor = "multi_thread")]
async fn what_one_node_was_told_every_node_reads_at_once() {
    let cluster = Cluster::found().await;
    for writer in 0..3 {
        let session = cluster.session(writer).await;
        for round in 0..20 {
            let bucket = format!("from-{writer}-{round}");
            create(&session, &bucket).await;
            for reader in 0..3 {
                assert!(
                    exists(&cluster.handle(reader), &bucket).await,
                    "{bucket} through {reader}"
                );
            }
        }
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_serves_no_view_before_its_read_index() {
    let cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let follower = (leader + 1) % 3;
    let session = cluster.session(leader).await;
    cluster.isolate(follower);
    create(&session, "missed").await;
    let read_index = cluster.handle(leader).barrier().await.unwrap();

    let lagging = cluster.handle(follower);
    let mut view = std::pin::pin!(lagging.view_at(read_index));
    assert!(view.as_mut().now_or_never().is_none());

    cluster.rejoin(follower);
    let view = soon("a view", view).await.unwrap();
    let name = BucketName::new("missed").unwrap();
    let found = view.query(move |view| queries::bucket_by_name(view, &name)).await;
    assert!(found.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_and_takes_its_place_again() {
    let mut cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let others: Vec<_> = (0..3).filter(|number| *number != leader).collect();
    let sessions = [cluster.session(others[0]).await, cluster.session(others[1]).await];
    create(&sessions[0], "before").await;
    cluster.kill(leader);
    for (session, other) in sessions.iter().zip(&others) {
        create(session, &format!("without-{other}")).await;
    }
    cluster.start(&[leader]).await;
    for bucket in [
        "before".to_owned(),
        format!("without-{}", others[0]),
        format!("without-{}", others[1]),
    ] {
        assert!(exists(&cluster.handle(leader), &bucket).await, "{bucket}");
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_leader_that_is_cut_off_answers_nobody_and_the_others_go_on() {
    let options = NodeOptions {
        leader_wait: std::time::Duration::from_millis(500),
        ..NodeOptions::default()
    };
    let cluster = Cluster::found_with(options).await;
    let leader = cluster.leader(0).await;
    let others: Vec<_> = (0..3).filter(|number| *number != leader).collect();
    let lonely = cluster.session(leader).await;
    let session = cluster.session(others[0]).await;
    create(&session, "before").await;

    cluster.isolate(leader);
    // Its first read may have begun its round before; none may succeed once others have written.
    create(&session, "without-it").await;
    for _ in 0..3 {
        let read = soon("an answer", cluster.handle(leader).read()).await;
        assert!(matches!(read, Err(BarrierError::NoLeader { .. })), "{read:?}");
    }
    let refused = soon("an answer", lonely.submit(create_bucket("never-heard-of"))).await;
    assert!(
        matches!(
            refused,
            Err(ExecuteError::Unknown { .. } | ExecuteError::NotApplied(_))
        ),
        "{refused:?}"
    );
    assert!(exists(&cluster.handle(others[1]), "without-it").await);

    cluster.rejoin(leader);
    assert!(exists(&cluster.handle(leader), "without-it").await);
    if let Err(ExecuteError::Unknown { number }) = refused {
        let settled = soon("a settlement", lonely.outcome_of(number)).await;
        let happened = exists(&cluster.handle(others[0]), "never-heard-of").await;
        match settled {
            Some(Outcome::Cancelled) => assert!(!happened),
            Some(Outcome::BucketCreated(_)) => assert!(happened),
            other => panic!("{other:?}"),
        }
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_isolated_leader_fails_pending_commands_in_time() {
    let cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let session = cluster.session(leader).await;
    cluster.isolate(leader);
    // More than the leader proposes at once: some are accepted, some wait behind them.
    let commands = (0..1000).map(|number| {
        let session = session.clone();
        async move { session.submit(create_bucket(&format!("bucket-{number}"))).await }
    });
    let limit = std::time::Duration::from_secs(20);
    let answers = tokio::time::timeout(limit, futures_util::future::join_all(commands)).await;
    let answers = answers.expect("an answer to each although nothing can be committed");
    cluster.rejoin(leader);
    let (mut unknown, mut not_applied) = (0, 0);
    for (number, answer) in answers.into_iter().enumerate() {
        let happened = match answer {
            Err(ExecuteError::Unknown { number }) => {
                unknown += 1;
                match soon("a settlement", session.outcome_of(number)).await {
                    Some(Outcome::BucketCreated(_)) => true,
                    Some(Outcome::Cancelled) => false,
                    other => panic!("{other:?}"),
                }
            }
            Err(ExecuteError::NotApplied(_)) => {
                not_applied += 1;
                false
            }
            other => panic!("{other:?}"),
        };
        let bucket = format!("bucket-{number}");
        assert_eq!(
            exists(&cluster.handle(leader), &bucket).await,
            happened,
            "{bucket}"
        );
    }
    eprintln!("{unknown} commands were of unknown outcome, {not_applied} were not applied");
    assert!(unknown > 0 && not_applied > 0);
    cluster.assert_equal_states().await;
}

/// Proposes more than a node lets in while nothing is answered, and counts who was told to come again.
async fn flood(cluster: &Cluster, number: usize) -> usize {
    const MORE_THAN_A_NODE_LETS_IN: usize = 6000;
    let session = cluster.session(number).await;
    let leader = cluster.leader(number).await;
    for other in (0..3).filter(|other| *other != leader) {
        // Commands still arrive at the leader; neither its log nor its answers get out.
        cluster.net.mute(cluster.name(leader), cluster.name(other));
    }
    let commands = (0..MORE_THAN_A_NODE_LETS_IN).map(|count| {
        let session = session.clone();
        async move {
            session
                .submit(create_bucket(&format!("flood-{number}-{count}")))
                .await
        }
    });
    let answers = soon("an answer to each", futures_util::future::join_all(commands)).await;
    for other in (0..3).filter(|other| *other != leader) {
        cluster.net.mend(cluster.name(leader), cluster.name(other));
    }
    let sent_away = |answer: &Result<Outcome, ExecuteError>| {
        matches!(
            answer,
            Err(ExecuteError::NotApplied(ProposeError::Overloaded { .. }))
        )
    };
    answers.iter().filter(|answer| sent_away(answer)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_whoever_comes_on_top_of_what_is_in_flight_is_told_to_come_again() {
    let cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    for number in [leader, (leader + 1) % 3] {
        let sent_away = flood(&cluster, number).await;
        eprintln!("node {number} has sent away {sent_away}");
        assert!(sent_away > 0);
        // What was let in has left its place.
        create(&cluster.session(number).await, &format!("after-{number}")).await;
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_commands_apply_exactly_once_over_flaky_links() {
    let cluster = Arc::new(Cluster::found().await);
    let done = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..6)
        .map(|writer| {
            let (handle, done) = (cluster.handle(writer % 3), Arc::clone(&done));
            tokio::spawn(async move {
                let session = open_session(&handle).await;
                let mut acknowledged = Vec::new();
                let mut round = 0;
                while !done.load(Ordering::Relaxed) {
                    let bucket = format!("writer-{writer}-{round}");
                    round += 1;
                    match soon("a command", session.submit(create_bucket(&bucket))).await {
                        Ok(Outcome::BucketCreated(_)) => acknowledged.push(bucket),
                        // A second application of one command would find the bucket there.
                        Ok(other) => panic!("{bucket}: {other:?}"),
                        Err(ExecuteError::SessionSealed) => break,
                        Err(_) => {}
                    }
                }
                acknowledged
            })
        })
        .collect();
    let handle = cluster.handle(0);
    for round in 0..30 {
        for (a, b) in [(0, 1), (1, 2), (0, 2)] {
            cluster.net.break_streams(cluster.name(a), cluster.name(b));
        }
        // Something gets through between two breaks.
        let applied = *handle.applied().borrow();
        soon("progress", handle.applied().wait_for(|&now| now > applied + 10))
            .await
            .unwrap();
        eprintln!("round {round}: {applied}");
    }
    done.store(true, Ordering::Relaxed);
    let mut count = 0;
    for writer in writers {
        for bucket in writer.await.unwrap() {
            assert!(exists(&cluster.handle(count % 3), &bucket).await, "{bucket}");
            count += 1;
        }
    }
    assert!(count > 100, "only {count} commands were acknowledged");
    eprintln!("{count} commands");
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_restarted_at_once_have_everything() {
    let mut cluster = Cluster::found().await;
    let session = cluster.session(1).await;
    for round in 0..50 {
        create(&session, &format!("bucket-{round}")).await;
    }
    drop(session);
    for number in 0..3 {
        cluster.kill(number);
    }
    cluster.start(&[0, 1, 2]).await;
    for round in 0..50 {
        assert!(exists(&cluster.handle(round % 3), &format!("bucket-{round}")).await);
    }
    let leader = cluster.leader(2).await;
    assert_eq!(cluster.handle(leader).leadership().borrow().role, Role::Leader);
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_takes_the_reports_of_all_and_nobody_speaks_for_another() {
    let cluster = Cluster::found().await;
    let sessions = [
        cluster.session(0).await,
        cluster.session(1).await,
        cluster.session(2).await,
    ];
    for (number, session) in sessions.iter().enumerate() {
        let content = format!("report of {number}");
        soon("a report", async {
            while let Err(error) = cluster
                .handle(number)
                .report(session.id(), content.clone().into())
                .await
            {
                eprintln!("not taken yet: {error}");
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        })
        .await;
    }
    let leader = cluster.leader(0).await;
    let mut taken: Vec<_> = cluster
        .handle(leader)
        .reports()
        .into_iter()
        .map(|report| (report.session, report.content))
        .collect();
    taken.sort();
    let mut expected: Vec<_> = sessions
        .iter()
        .enumerate()
        .map(|(number, session)| (session.id(), format!("report of {number}").into()))
        .collect();
    expected.sort();
    assert_eq!(taken, expected);

    let (speaker, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let refused = cluster
        .handle(speaker)
        .report(sessions[other].id(), "false".into())
        .await;
    assert!(refused.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_follower_cut_off_from_the_log_responds_in_time() {
    let cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let follower = (leader + 1) % 3;
    let session = cluster.session(follower).await;
    // The follower can still ask the leader, but no node can send it the log.
    for other in [leader, (leader + 2) % 3] {
        cluster.net.mute(cluster.name(other), cluster.name(follower));
    }
    let answer = tokio::time::timeout(
        std::time::Duration::from_secs(30),
        session.submit(create_bucket("applied-elsewhere")),
    );
    let answer = answer.await.expect("an answer although the log does not arrive");
    assert!(matches!(answer, Err(ExecuteError::Unknown { .. })), "{answer:?}");
    cluster.net.mend(cluster.name(leader), cluster.name(follower));
    let Err(ExecuteError::Unknown { number }) = answer else {
        return;
    };
    let settled = soon("a settlement", session.outcome_of(number)).await;
    assert!(matches!(settled, Some(Outcome::BucketCreated(_))), "{settled:?}");
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_asked_to_hands_over_at_once() {
    let cluster = Cluster::found().await;
    for _ in 0..3 {
        let leader = cluster.leader(0).await;
        assert!(
            cluster
                .handle(leader)
                .hand_over(std::time::Duration::from_secs(10))
                .await
        );
        assert_ne!(cluster.handle(leader).leadership().borrow().role, Role::Leader);
        let session = cluster.session(leader).await;
        drop(session);
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_found_at_its_new_address_and_keeps_its_identity() {
    let mut cluster = Cluster::found().await;
    let moved = (cluster.leader(0).await + 1) % 3;
    let before = cluster.handle(moved).identity().clone();
    cluster.shut_down(moved).await;
    // The others are still configured with the old one.
    cluster.moves(moved);
    cluster.start(&[moved]).await;
    assert_eq!(*cluster.handle(moved).identity(), before);
    let session = cluster.session(moved).await;
    create(&session, "from-elsewhere").await;
    cluster.assert_equal_states().await;
}
