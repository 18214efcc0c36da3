//! Clients that send random requests for a few keys, so that they contend.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::watch;

use crate::history::{Call, Condition, History, Operation, RecordingClient, Reply, Value};
use crate::seed::Rng;

/// Sizes that are stored in one call, and one that is streamed.
const LENGTHS: [usize; 6] = [0, 10, 10, 1_000, 1_000, 200_000];

/// What the clients may count on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The node runs.
    Up,
    /// It does not: who sends anything learns nothing from it.
    Down,
    /// No more is to be sent.
    Over,
}

/// One client: one operation after the other, each of chance, until there is to be no more.
pub async fn work(
    client: RecordingClient,
    keys: Arc<[Arc<str>]>,
    rng: Rng,
    mut phase: watch::Receiver<Phase>,
) {
    let mut player = Player::new(client, keys, rng);
    loop {
        let now = phase
            .wait_for(|phase| *phase != Phase::Down)
            .await
            .map(|phase| *phase);
        if !matches!(now, Ok(Phase::Up)) {
            return;
        }
        player.play().await;
    }
}

/// A client that remembers what it has seen, and asks for it.
#[derive(Debug)]
pub struct Player {
    client: RecordingClient,
    keys: Arc<[Arc<str>]>,
    rng: Rng,
    seen: HashMap<Arc<str>, Value>,
}

impl Player {
    /// A client that has seen nothing.
    pub fn new(client: RecordingClient, keys: Arc<[Arc<str>]>, rng: Rng) -> Self {
        Self {
            client,
            keys,
            rng,
            seen: HashMap::new(),
        }
    }

    /// Goes on with other keys, through another client.
    pub fn turn_to(&mut self, client: RecordingClient, keys: Arc<[Arc<str>]>) {
        self.seen.clear();
        (self.client, self.keys) = (client, keys);
    }

    /// One operation of chance; whether a clear answer came.
    pub async fn play(&mut self) -> bool {
        let (client, keys) = (&self.client, &self.keys);
        let (rng, seen) = (&mut self.rng, &mut self.seen);
        let key = &keys[rng.below(keys.len() as u64) as usize];
        let length = LENGTHS[rng.below(LENGTHS.len() as u64) as usize];
        let if_seen = seen
            .get(key)
            .map_or(Condition::IfAbsent, |value| Condition::IfIs(*value));
        let other = &keys[rng.below(keys.len() as u64) as usize];
        let put = match rng.below(15) {
            12 => return client.create_and_undo(key, length).await.is_some(),
            13 | 14 => match if_seen {
                Condition::IfIs(value) if other != key && client.values().claim_copy(value) => {
                    return client.copy(key, other, value).await.is_some();
                }
                _ => client.put(key, Condition::Always, length).await,
            },
            0..3 => client.put(key, Condition::Always, length).await,
            3 => client.put(key, Condition::IfAbsent, length).await,
            4 | 5 => client.put(key, if_seen, length).await,
            11 => {
                return client.list(keys).await;
            }
            other => {
                let reply = match other {
                    6 => client.delete(key, Condition::Always).await,
                    7 if if_seen != Condition::IfAbsent => client.delete(key, if_seen).await,
                    7 | 8 => client.head(key, Condition::Always).await,
                    9 => client.get(key, if_seen).await,
                    _ => client.get(key, Condition::Always).await,
                };
                if let Some(Reply::Found(value)) = reply {
                    seen.insert(Arc::clone(key), value);
                }
                return reply.is_some();
            }
        };
        if let (value, Some(Reply::Done)) = put {
            seen.insert(Arc::clone(key), value);
        }
        put.1.is_some()
    }
}

/// Asserts that the run has put to the test what it is about.
pub fn assert_has_teeth(history: &History) {
    let count = |wanted: Reply, condition: fn(Condition) -> bool| {
        let operations = history.operations().iter();
        operations
            .filter(|o| o.writes().is_some() && o.reply() == Some(wanted) && condition(o.only_if))
            .count()
    };
    let (creates, matches) = (
        |only_if| only_if == Condition::IfAbsent,
        |only_if| matches!(only_if, Condition::IfIs(_)),
    );
    let counts = [
        count(Reply::Done, creates),
        count(Reply::ConditionFailed, creates),
        count(Reply::Done, matches),
        count(Reply::ConditionFailed, matches),
        count(Reply::Absent, matches),
    ];
    assert!(
        counts.iter().all(|count| *count > 0),
        "conditions of one outcome alone: {counts:?}"
    );
}

/// Asserts that a history of a versioned bucket has successful copies, and deletes by version id.
pub fn assert_has_copies_and_version_deletes(history: &History) {
    let operations = history.operations();
    let is_copy = |pair: &[Operation]| {
        let value = pair[1].writes().filter(|_| pair[1].reply() == Some(Reply::Done));
        value.is_some_and(|value| pair[0].reply() == Some(Reply::Found(value)) && pair[0].key != pair[1].key)
    };
    assert!(operations.windows(2).any(is_copy), "no copy succeeded");
    // A delete by id follows the same client's successful create of that value.
    let created = |delete: &Operation, value| {
        let mut creates = operations.iter().filter(|put| put.only_if == Condition::IfAbsent);
        creates.any(|put| put.writes() == Some(value) && put.client == delete.client)
    };
    let mut deletes = operations
        .iter()
        .filter(|o| o.call == Call::Delete && o.reply().is_none());
    assert!(
        deletes.any(|delete| matches!(delete.only_if, Condition::IfIs(value) if created(delete, value))),
        "no version was deleted by its id"
    );
}
