//! The feed and the webhooks miss nothing when the leader is killed under load.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::{Answer, Client, wait};
use futures_util::future::join_all;
use http::Method;
use serde_json::Value;

use super::webhook::{Webhook, add_webhook};
use super::{Change, Event, assert_delivered, events_in, histories, put_rules};

const KEYS: usize = 20;
const CHANGES_PER_KEY: usize = 150;
/// Written after all others.
const LAST_KEY: &str = "last";
const LIMIT: Duration = Duration::from_secs(900);

/// Sends each attempt to the next node.
struct RoundRobin {
    clients: [Client; 3],
    attempts: AtomicUsize,
}

impl RoundRobin {
    /// Retries while a node is down or unavailable.
    async fn send(&self, method: Method, path: &str, query: &[(&str, &str)], size: usize) -> Answer {
        wait::until(path, PATIENCE, || async {
            let node = self.attempts.fetch_add(1, Ordering::Relaxed) % self.clients.len();
            let sent = self.clients[node].try_send(method.clone(), path, query, &[], vec![0_u8; size]);
            match sent.await {
                Ok(answer) if answer.status.is_server_error() => Err(answer.text()),
                Ok(answer) => Ok(answer),
                Err(error) => Err(error.0),
            }
        })
        .await
    }

    async fn apply(&self, key: &str, change: Change) {
        let path = format!("/bucket/{key}");
        match change {
            Change::Put(size) => self.send(Method::PUT, &path, &[], size).await.expect(200),
            Change::Delete => self.send(Method::DELETE, &path, &[], 0).await.expect(204),
        };
    }

    async fn changes(&self, after: Option<&str>) -> Value {
        let mut query = vec![("changes", "")];
        query.extend(after.map(|cursor| ("after", cursor)));
        let answer = self.send(Method::GET, "/bucket", &query, 0).await.expect(200);
        serde_json::from_slice(&answer.body).unwrap()
    }
}

/// The changes of each key.
fn script() -> Vec<Change> {
    let change = |step: usize| match step % 10 {
        0 => Change::Delete,
        _ => Change::Put(step),
    };
    (1..=CHANGES_PER_KEY).map(change).collect()
}

async fn write_all(s3: &RoundRobin, written: &AtomicUsize) {
    let writers = (0..KEYS).map(|key| async move {
        for change in script() {
            s3.apply(&key.to_string(), change).await;
            written.fetch_add(1, Ordering::Relaxed);
        }
    });
    join_all(writers).await;
    s3.apply(LAST_KEY, Change::Put(1)).await;
}

async fn consume(s3: &RoundRobin, mut page: Value) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|event| event.key != LAST_KEY) {
        let cursor = page["Cursor"].as_str().unwrap().to_owned();
        page = s3.changes(Some(&cursor)).await;
        events.extend(events_in(&page));
    }
    events
}

async fn leader(machines: &[Machine]) -> usize {
    wait::until("a leader", PATIENCE, || async {
        for (index, machine) in machines.iter().enumerate() {
            if machine.metric("holdfast_raft_leader").await > 0.0 {
                return Ok(index);
            }
        }
        Err("no node leads".to_owned())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_changes_survive_a_leader_kill() {
    let (mut machines, key) = grown::<3>().await;
    let live = Webhook::serve(add_webhook(&machines[0], "live").await);
    let dead = add_webhook(&machines[0], "dead").await;
    let s3 = RoundRobin {
        clients: machines.each_ref().map(|machine| machine.client(&key)),
        attempts: AtomicUsize::new(0),
    };
    put_rules(&s3.clients[0], &["dead", "live"]).await;
    let start = s3.changes(None).await;

    let written = AtomicUsize::new(0);
    let kill = async {
        let is_halfway = || written.load(Ordering::Relaxed) >= KEYS * CHANGES_PER_KEY / 2;
        wait::until_true("half of the changes", LIMIT, is_halfway).await;
        assert!(!live.events().is_empty(), "the first leader delivered nothing");
        let index = leader(&machines).await;
        machines[index].process = None;
    };
    let consumer = wait::within("the last change", LIMIT, Box::pin(consume(&s3, start)));
    let (feed, (), ()) = tokio::join!(consumer, write_all(&s3, &written), kill);

    for pair in feed.windows(2) {
        assert!(pair[0].sequencer < pair[1].sequencer, "{pair:?}");
    }
    let committed = histories(&feed);
    for key in 0..KEYS {
        let mut changes = committed[&key.to_string()].clone();
        // A PUT commits again if its response was lost.
        changes.dedup();
        assert_eq!(changes, script(), "key {key}");
    }
    assert_delivered(&committed, || live.events()).await;
    let revived = Webhook::serve(dead);
    assert_delivered(&committed, || revived.events()).await;
}
