//! Joining, promoting, replacing and removing nodes.

use std::time::Duration;

use cluster_tests_kit::wait;
use raft::{Error, MemberRole, MetadataHandle, NodeOptions, Overview, Session, Whereabouts};
use raft_machine::queries;
use raft_types::commands::{IssueToken, ReplaceNode, RetireNode, SetNodeVote};
use raft_types::records::VoteWish;
use raft_types::{Command, JoinToken, NodeId, Outcome};

use crate::peers::cluster::{Cluster, LIMIT, create, exists, soon};

/// How long is waited for a change to be looked for again.
const GLANCE: Duration = Duration::from_millis(20);

async fn done(session: &Session, command: Command) {
    let outcome = soon("a command", session.submit(command)).await.unwrap();
    assert_eq!(outcome, Outcome::Done);
}

async fn token(session: &Session, uses: u32) -> JoinToken {
    let token = JoinToken::from_drawn([uses as u8; 16], [7; 32]);
    let issue = IssueToken {
        id: token.id,
        secret: token.digest(),
        name: None,
        uses,
        lifetime_millis: 3_600_000,
    };
    done(session, Command::IssueToken(issue)).await;
    token
}

/// The numbers of the voters and of the learners.
fn seats(overview: &Overview) -> (Vec<u64>, Vec<u64>) {
    let of = |role| {
        let members = overview.members.iter().filter(|member| member.role == role);
        members.map(|member| member.node.0).collect()
    };
    (of(MemberRole::Voter), of(MemberRole::Learner))
}

/// Waits until these are the voters and learners, as `handle` is told.
pub(super) async fn until_seated(handle: &MetadataHandle, voters: &[u64], learners: &[u64]) -> Overview {
    let what = format!("a membership of voters {voters:?} and learners {learners:?}");
    wait::until(&what, LIMIT, || async {
        let overview = soon("an overview", handle.overview()).await;
        let overview = overview.map_err(|error| error.to_string())?;
        let now = seats(&overview);
        let reached = now == (voters.to_vec(), learners.to_vec());
        reached.then_some(overview).ok_or_else(|| format!("{now:?}"))
    })
    .await
}

async fn until_unknown(handle: &MetadataHandle, node: u64) {
    let mut applied = handle.applied();
    soon("the end of a row", async {
        while queries::node(&handle.local_view(), NodeId(node))
            .unwrap()
            .is_some()
        {
            applied.changed().await.unwrap();
        }
    })
    .await;
}

/// One node that has grown to `size`.
pub(super) async fn grown(size: usize) -> (Cluster, Session, JoinToken) {
    let mut cluster = Cluster::prepare(size + 1, NodeOptions::default());
    Box::pin(cluster.start_alone(0, None)).await;
    let session = cluster.session(0).await;
    let token = token(&session, 9).await;
    for number in 1..size {
        Box::pin(cluster.start_alone(number, Some(&token))).await;
    }
    (cluster, session, token)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_grows_to_three_and_every_acknowledged_write_is_there() {
    let mut cluster = Cluster::prepare(3, NodeOptions::default());
    cluster.start_alone(0, None).await;
    let session = cluster.session(0).await;
    create(&session, "alone").await;
    let token = token(&session, 2).await;
    cluster.start_alone(1, Some(&token)).await;
    until_seated(&cluster.handle(0), &[1], &[2]).await;
    // A learner serves everybody.
    let second = cluster.session(1).await;
    create(&second, "through-a-learner").await;
    assert!(exists(&cluster.handle(1), "alone").await);
    cluster.start_alone(2, Some(&token)).await;
    until_seated(&cluster.handle(2), &[1, 2, 3], &[]).await;
    create(&session, "three").await;
    // The first one is not needed any more.
    drop(session);
    cluster.kill(0);
    create(&second, "without-the-first").await;
    for bucket in ["alone", "through-a-learner", "three", "without-the-first"] {
        assert!(exists(&cluster.handle(2), bucket).await, "{bucket}");
    }
    let alone = cluster.starting_alone(0, None);
    let first = soon("the first again", alone).await.unwrap();
    cluster.put(0, first);
    assert!(exists(&cluster.handle(0), "without-the-first").await);
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_moves_before_it_has_heard_of_the_cluster_is_found() {
    let (mut cluster, session, token) = grown(1).await;
    // It is let in, and hears nothing of the log.
    cluster.net.mute(cluster.name(0), cluster.name(1));
    let joining = tokio::spawn(cluster.starting_alone(1, Some(&token)));
    let mut applied = cluster.handle(0).applied();
    soon("a join", async {
        while queries::nodes(&cluster.handle(0).local_view()).unwrap().len() < 2 {
            applied.changed().await.unwrap();
        }
    })
    .await;
    // It writes down which cluster has let it in, and waits for the log.
    let id = cluster.handle(0).identity().cluster.0;
    let identity = cluster.folder(1).join("data/IDENTITY");
    soon("an answer", async {
        while !std::fs::read(&identity)
            .unwrap()
            .windows(id.len())
            .any(|part| part == id)
        {
            tokio::time::sleep(GLANCE).await;
        }
    })
    .await;
    joining.abort();
    let _ = joining.await;
    cluster.moves(1);
    cluster.net.mend(cluster.name(0), cluster.name(1));
    cluster.start_alone(1, Some(&token)).await;
    create(&session, "found").await;
    assert!(exists(&cluster.handle(1), "found").await);
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_by_one_that_joins() {
    let (mut cluster, session, token) = grown(3).await;
    until_seated(&cluster.handle(0), &[1, 2, 3], &[]).await;
    cluster.kill(2);
    cluster.start_alone(3, Some(&token)).await;
    until_seated(&cluster.handle(0), &[1, 2, 3], &[4]).await;
    let (old, new) = (NodeId(3), NodeId(4));
    done(&session, Command::ReplaceNode(ReplaceNode { old, new })).await;
    until_seated(&cluster.handle(3), &[1, 2, 4], &[]).await;
    until_unknown(&cluster.handle(0), 3).await;
    create(&session, "after").await;
    assert!(exists(&cluster.handle(3), "after").await);
    cluster.assert_equal_states().await;
    // What comes back is told that it does not belong any more, and ends.
    let returned = tokio::spawn(cluster.starting_alone(2, None));
    soon("the end of a removed node", async {
        loop {
            let fatal = cluster.take_fatal();
            if !fatal.is_empty() {
                assert!(fatal[0].contains("was removed from the cluster"), "{fatal:?}");
                return;
            }
            tokio::time::sleep(GLANCE).await;
        }
    })
    .await;
    returned.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_retires_hands_over_and_is_forgotten() {
    let mut cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let other = (leader + 1) % 3;
    let session = cluster.session(other).await;
    let node = cluster.handle(leader).identity().node;
    done(&session, Command::RetireNode(RetireNode { node })).await;
    until_unknown(&cluster.handle(other), node.0).await;
    let staying: Vec<_> = (1..=3).filter(|number| *number != node.0).collect();
    let overview = until_seated(&cluster.handle(other), &staying, &[]).await;
    assert_ne!(overview.leader, node);
    create(&session, "without-it").await;
    cluster.kill(leader);
    cluster.take_fatal();
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_holds_a_copy_of_the_state_finds_the_members_that_live() {
    let (mut cluster, session, _) = grown(3).await;
    until_seated(&cluster.handle(0), &[1, 2, 3], &[]).await;
    let copy = soon("a copy", cluster.handle(0).copy_state()).await.unwrap();
    let members = copy.about().members.clone();
    drop((copy, session));
    cluster.shut_down(1).await;

    // The configuration of this node names nobody else, but for one address.
    let store = cluster.opened(3).await.unwrap();
    let ask = async |also| {
        let others = soon("an answer", store.others(cluster.peering_alone(3), also)).await;
        let living = others
            .into_iter()
            .filter(|other| matches!(other.answer, Ok(Some(_))));
        living.map(|other| other.name).collect::<Vec<_>>()
    };
    assert!(ask(Whereabouts::default()).await.is_empty());
    let nodes = Whereabouts {
        nodes: members,
        ..Whereabouts::default()
    };
    assert_eq!(
        ask(nodes).await,
        [cluster.name(0).clone(), cluster.name(2).clone()]
    );
    let addresses = Whereabouts {
        addresses: vec!["nowhere.example.com:9100".into(), cluster.address(2).to_owned()],
        ..Whereabouts::default()
    };
    assert_eq!(ask(addresses).await, [cluster.name(2).clone()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn votes_and_leadership_go_where_an_operator_wants_them_from_any_node() {
    let (cluster, session, _) = grown(3).await;
    until_seated(&cluster.handle(0), &[1, 2, 3], &[]).await;
    let limit = Duration::from_secs(20);
    for (asked, to) in [(1, 3), (0, 2), (2, 1)] {
        // An election that comes between may let somebody else lead.
        soon("a transfer", async {
            while cluster
                .handle(asked)
                .transfer_leadership(Some(NodeId(to)), limit)
                .await
                != Ok(NodeId(to))
            {
                tokio::time::sleep(GLANCE).await;
            }
        })
        .await;
        let overview = until_seated(&cluster.handle(asked), &[1, 2, 3], &[]).await;
        assert_eq!(overview.leader, NodeId(to));
    }
    let learner = SetNodeVote {
        node: NodeId(1),
        vote: VoteWish::Learner,
    };
    done(&session, Command::SetNodeVote(learner)).await;
    until_seated(&cluster.handle(2), &[2, 3], &[1]).await;
    create(&session, "still-serving").await;
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_may_not_join_is_told_why_and_founds_nothing() {
    let (mut cluster, session, _) = grown(2).await;
    let refused = async |cluster: &Cluster, number, token: &JoinToken| match soon(
        "a refusal",
        cluster.starting_alone(number, Some(token)),
    )
    .await
    {
        Err(Error::Formation(why)) => why,
        other => panic!("{other:?}"),
    };
    let unknown = JoinToken::from_drawn([99; 16], [1; 32]);
    let why = refused(&cluster, 2, &unknown).await;
    assert!(why.contains("does not know this token"), "{why}");
    let once = token(&session, 1).await;
    // A wiped disk.
    cluster.kill(1);
    drop(cluster.opened(1).await.unwrap());
    std::fs::remove_dir_all(cluster.folder(1).join("data")).unwrap();
    let why = refused(&cluster, 1, &once).await;
    assert!(why.contains("lost its disk") && why.contains("replace"), "{why}");
    // Neither has cost a use.
    cluster.start_alone(2, Some(&once)).await;
    std::fs::remove_dir_all(cluster.folder(1).join("data")).unwrap();
    let retire = RetireNode { node: NodeId(2) };
    done(&session, Command::RetireNode(retire)).await;
    until_unknown(&cluster.handle(0), 2).await;
    let why = refused(&cluster, 1, &once).await;
    assert!(why.contains("used up"), "{why}");
    let another = token(&session, 3).await;
    cluster.start_alone(1, Some(&another)).await;
    assert_eq!(
        cluster.handle(1).identity().node,
        NodeId(4),
        "no number comes twice"
    );
    until_seated(&cluster.handle(1), &[1, 3, 4], &[]).await;
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_change_whose_leader_dies_is_completed_by_the_next_one() {
    let (mut cluster, session, token) = grown(3).await;
    until_seated(&cluster.handle(0), &[1, 2, 3], &[]).await;
    cluster.start_alone(3, Some(&token)).await;
    until_seated(&cluster.handle(1), &[1, 2, 3], &[4]).await;
    drop(session);
    let asking = cluster.session(3).await;
    // Killed at some moment between the wish and its end.
    for (round, millis) in [0, 3, 10, 30].into_iter().enumerate() {
        let (vote, voters, learners) = if round % 2 == 0 {
            (VoteWish::Voter, &[1, 2, 3, 4][..], &[][..])
        } else {
            (VoteWish::Learner, &[1, 2, 3][..], &[4][..])
        };
        let node = NodeId(4);
        done(&asking, Command::SetNodeVote(SetNodeVote { node, vote })).await;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        let leader = cluster.leader(3).await;
        if leader != 3 {
            cluster.kill(leader);
            let again = soon("a start", cluster.starting_alone(leader, None))
                .await
                .unwrap();
            cluster.put(leader, again);
        }
        until_seated(&cluster.handle(3), voters, learners).await;
    }
    create(&asking, "after-all").await;
    cluster.assert_equal_states().await;
}
