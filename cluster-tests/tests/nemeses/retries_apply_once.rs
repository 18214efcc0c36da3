//! A command that is retried after a lost response is applied exactly once. Each case drops the response between
//! the leader and the node that received the client's request, then lets a new leader handle the retry.
//!
//! The response must be lost, but the read barrier before it must succeed. The test therefore delays all traffic in
//! that direction, and drops whatever is in flight once it sees that the command was applied. On a busy machine the
//! drop sometimes comes too late, and the case is run again.

use std::time::Duration;

use cluster_tests::proxy::Flow;
use cluster_tests::{Answer, Cluster, backend, say, wait};
use http::Method;
use tokio::task::JoinHandle;

const PATIENCE: Duration = Duration::from_secs(90);
/// How late: time enough to see that something has happened, and less than a read barrier waits.
const LATE: Duration = Duration::from_millis(500);
/// How often a story is begun until its fault has fired.
const TRIES: usize = 20;

/// A request that happens once.
#[derive(Debug, Clone, Copy)]
struct Story {
    name: &'static str,
    /// What the key held before.
    before: Option<&'static str>,
    request: Request,
    /// What somebody else has put there before the repetition arrives.
    since: Option<&'static str>,
}

#[derive(Debug, Clone, Copy)]
enum Request {
    /// PUT where nothing is.
    Create,
    Put,
    Delete,
}

const BODY: &str = "written once";

const STORIES: [Story; 3] = [
    // The object of the first try is there: the second must not be told that somebody else has made it, and its
    // bytes are not those of a failed upload.
    Story {
        name: "a creation does not meet itself",
        before: None,
        request: Request::Create,
        since: None,
    },
    // Somebody has put the key anew since: the repetition must not delete that.
    Story {
        name: "a deletion does not delete what came after it",
        before: Some("old"),
        request: Request::Delete,
        since: Some("new"),
    },
    // The version of the first try was overwritten and its bytes were deleted: it must not come back.
    Story {
        name: "an overwritten version does not come back",
        before: Some("first"),
        request: Request::Put,
        since: Some("third"),
    },
];

#[tokio::test(flavor = "multi_thread")]
async fn commit_with_lost_response_applies_once() {
    // The delayed link must carry the command but no object data.
    let mut cluster = Cluster::start_shared().await;
    cluster.client(0).put("/stories", "").await.expect(200);
    for story in STORIES {
        let mut tries = 1;
        while !happens_once(&mut cluster, story, &format!("/stories/{tries} {}", story.name)).await {
            assert!(tries < TRIES, "{}: no lost answer was made up for", story.name);
            tries += 1;
        }
        say(&format!("{}: an answer was lost at try {tries}", story.name));
    }
    cluster.assert_no_orphans().await;
    cluster.assert_equal_states().await;
}

/// Tells a story; whether the answer was lost in it, and the repetition brought it.
async fn happens_once(cluster: &mut Cluster, story: Story, path: &str) -> bool {
    if let Some(before) = story.before {
        cluster.client(0).put(path, before).await.expect(200);
    }
    let leader = cluster.leader().await;
    let (asked, witness) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.mesh().set(leader, asked, Flow::Delayed(LATE));
    let request = story.request.send(cluster, asked, path);
    wait::until_often("a committed command or an answer", PATIENCE, || async {
        let got = cluster.client(witness).get(path).await;
        let happened = match story.request {
            Request::Delete => got.status == 404,
            Request::Create | Request::Put => got.status == 200 && got.text() == BODY,
        };
        (happened || request.is_finished())
            .then_some(())
            .ok_or(got.text())
    })
    .await;
    cluster.mesh().set(leader, asked, Flow::BlackHole);
    if request.is_finished() {
        cluster.mesh().heal();
        return false;
    }
    if let Some(since) = story.since {
        cluster.client(witness).put(path, since).await.expect(200);
    }
    // The witness has the whole log, and leads.
    cluster.node_mut(leader).kill();
    cluster.mesh().heal();
    let answer = request.await.expect("an answer");
    let happened = matches!(answer.status.as_u16(), 200 | 204);
    assert!(
        happened || answer.status.is_server_error(),
        "{}: {} {}",
        story.name,
        answer.status,
        answer.text()
    );
    cluster.node_mut(leader).run();
    cluster.node_mut(leader).ready().await;
    cluster.assert_no_orphans().await;
    assert_everywhere(cluster, path, story.since.unwrap_or(BODY)).await;
    happened
}

/// The command itself is held up until its node has given it up and the client was told that nobody knows. It
/// arrives later: what it names is there as a whole or not at all, and nothing is lost by it.
#[tokio::test(flavor = "multi_thread")]
async fn command_arriving_after_timeout_loses_no_data() {
    // The delayed link must carry the command but no object data.
    let cluster = Cluster::start_shared().await;
    cluster.client(0).put("/late", "").await.expect(200);
    let mut tries = 1;
    while !arrives_late(&cluster, &format!("/late/{tries}")).await {
        assert!(tries < TRIES, "no command was held up");
        tries += 1;
    }
    say(&format!("a command was held up at try {tries}"));
    cluster.assert_no_orphans().await;
    cluster.assert_equal_states().await;
}

/// Holds a command up until its client has an answer; whether it was in time for that.
async fn arrives_late(cluster: &Cluster, path: &str) -> bool {
    cluster.client(0).put(path, "old").await.expect(200);
    cluster.assert_no_orphans().await;
    let leader = cluster.leader().await;
    let asked = (leader + 1) % 3;
    let mesh = cluster.mesh();
    let stored = backend::attempts(cluster.node(0).backend()).len();
    mesh.set(asked, leader, Flow::Delayed(LATE));
    let request = Request::Put.send(cluster, asked, path);
    // Once the bytes are stored the command leaves, and is on its way for a while.
    wait::until("the bytes of the new version", PATIENCE, || async {
        let now = backend::attempts(cluster.node(0).backend()).len();
        (now > stored || request.is_finished())
            .then_some(())
            .ok_or(format!("{now} attempts"))
    })
    .await;
    let sent = mesh.traffic(asked, leader);
    mesh.until(|mesh| mesh.traffic(asked, leader).delayed > sent.delayed)
        .await;
    // With only its link to the leader cut, the node would go through the third one.
    mesh.set_sent_by(asked, Flow::Cut);
    let answer = request.await.expect("an answer");
    let given_up = answer.status.is_server_error() && mesh.traffic(asked, leader).held > sent.held;
    mesh.heal();
    // Once the node is heard again, whatever was under way is decided.
    wait::until("a write through the node", PATIENCE, || async {
        let answer = cluster.client(asked).put("/late/other", "").await;
        (answer.status == 200).then_some(()).ok_or(answer.text())
    })
    .await;
    cluster.assert_no_orphans().await;
    let now = cluster.client(leader).get(path).await.expect(200).text();
    assert!(["old", BODY].contains(&now.as_str()), "{now}");
    assert_everywhere(cluster, path, &now).await;
    given_up
}

impl Request {
    /// Sends it through a node.
    fn send(self, cluster: &Cluster, node: usize, path: &str) -> JoinHandle<Answer> {
        let (s3, path) = (cluster.client(node), path.to_owned());
        let (method, headers, body): (_, &[(&str, &str)], _) = match self {
            Self::Create => (Method::PUT, &[("if-none-match", "*")], BODY),
            Self::Put => (Method::PUT, &[], BODY),
            Self::Delete => (Method::DELETE, &[], ""),
        };
        tokio::spawn(async move { s3.send(method, &path, &[], headers, body).await })
    }
}

async fn assert_everywhere(cluster: &Cluster, path: &str, body: &str) {
    for node in 0..cluster.size() {
        let got = cluster.client(node).get(path).await.expect(200);
        assert_eq!(got.text(), body, "{path} through n{}", node + 1);
    }
}
