//! Publishes events to a target, in order per key.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::rustls::ClientConfig;
use bytes::Bytes;
use futures_util::future::join_all;
use node_common::https::{self, Trust};
use node_common::targets::{Broker, Target, TargetKind};
use node_common::{Webhook, chain};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;

use super::kafka::Kafka;
use super::nats::Nats;
use super::throttle::Throttle;
use super::webhook;

/// Concurrent requests of one batch, where each message is a request.
pub(super) const LANES: usize = 16;

#[derive(Debug)]
pub struct Message {
    /// `bucket/key`.
    pub key: String,
    /// JSON of at most 64 KiB.
    pub body: Bytes,
    is_acknowledged: AtomicBool,
}

impl Message {
    pub(crate) fn new(key: String, body: Bytes) -> Self {
        Self {
            key,
            body,
            is_acknowledged: AtomicBool::new(false),
        }
    }

    pub(super) fn acknowledge(&self) {
        self.is_acknowledged.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        self.is_acknowledged.load(Ordering::Relaxed)
    }
}

pub(crate) struct Sink {
    kind: TargetKind,
    timeout: Duration,
    connection: Mutex<Arc<OnceCell<Connection>>>,
    /// Outlives Kafka's connections. A webhook's client has its own.
    throttle: Throttle,
}

impl fmt::Debug for Sink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sink").finish_non_exhaustive()
    }
}

enum Connection {
    Webhook(Box<webhook::Client>, Box<Webhook>),
    Nats(Box<Nats>),
    Kafka(Box<Kafka>),
}

impl Sink {
    pub(super) fn new(target: &Target) -> Self {
        Self {
            kind: target.kind.clone(),
            timeout: target.timeout,
            connection: Mutex::default(),
            throttle: Throttle::default(),
        }
    }

    /// Succeeds once the server has acknowledged every message. After an error, each message tells whether it was.
    pub(crate) async fn publish(&self, messages: &[Message]) -> Result<(), String> {
        if messages.is_empty() {
            return Ok(());
        }
        let cell = {
            let mut cell = self.connection.lock();
            if matches!(cell.get(), Some(Connection::Kafka(kafka)) if kafka.is_outdated()) {
                *cell = Arc::default();
            }
            Arc::clone(&cell)
        };
        let connection = within(self.timeout, cell.get_or_try_init(|| Box::pin(self.connect()))).await?;
        let lanes = match connection {
            Connection::Webhook(..) => LANES,
            Connection::Nats(nats) => nats.lanes(),
            Connection::Kafka(kafka) => kafka.partitions(),
        };
        let mut sends = Vec::new();
        for (lane, messages) in by_key(messages, lanes) {
            sends.push(self.send(connection, lane, messages));
        }
        // Wait for every lane, so that the caller's retry does not overtake a request in flight.
        let sent: Result<(), String> = join_all(sends).await.into_iter().collect();
        // A broker's connection may be half-open, or its metadata outdated. The HTTP client replaces its own.
        if sent.is_err() && !matches!(connection, Connection::Webhook(..)) {
            *self.connection.lock() = Arc::default();
        }
        sent
    }

    async fn connect(&self) -> Result<Connection, String> {
        Ok(match &self.kind {
            TargetKind::S3(_) => return Err("a target of type s3 takes no events".to_owned()),
            TargetKind::Webhook(hook, access) => {
                let client = webhook::client(hook, access.clone()).await?;
                Connection::Webhook(Box::new(client), hook.clone())
            }
            TargetKind::Nats { broker, jetstream } => {
                Connection::Nats(Box::new(Nats::connect(broker, *jetstream, self.timeout).await?))
            }
            TargetKind::Kafka { broker, sasl } => {
                Connection::Kafka(Box::new(Kafka::connect(broker, *sasl).await?))
            }
        })
    }

    async fn send(
        &self,
        connection: &Connection,
        lane: usize,
        messages: Vec<&Message>,
    ) -> Result<(), String> {
        match connection {
            Connection::Webhook(client, hook) => {
                for message in messages {
                    client.throttle.wait().await;
                    let posting = webhook::post(client, hook, "application/json", message.body.clone());
                    within(self.timeout, posting).await?;
                    message.acknowledge();
                }
                Ok(())
            }
            Connection::Nats(nats) => Box::pin(nats.send(&messages, self.timeout)).await,
            Connection::Kafka(kafka) => {
                Box::pin(kafka.send(lane, &messages, &self.throttle, self.timeout)).await
            }
        }
    }
}

/// Splits messages into lanes. The hash selects Kafka partitions, so it must be the same on every node and release.
pub(super) fn by_key(messages: &[Message], lanes: usize) -> BTreeMap<usize, Vec<&Message>> {
    let mut split: BTreeMap<usize, Vec<&Message>> = BTreeMap::new();
    for message in messages {
        let digest = Sha256::digest(message.key.as_bytes());
        let hash = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
        split.entry(hash as usize % lanes).or_default().push(message);
    }
    split
}

pub(super) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(limit, request).await;
    result.unwrap_or_else(|_| Err(format!("no response within {limit:?}")))
}

/// Missing CA certificates are an error only if the broker's settings require TLS.
pub(super) async fn tls_config(broker: &Broker) -> Result<ClientConfig, String> {
    let scheme = if broker.tls { "https://" } else { "http://" };
    let ca_file = broker.access.ca_file.clone();
    let loading = raft_time::spawn_blocking(move || Trust::for_url(scheme, ca_file.as_deref()));
    let trust = loading.await.map_err(|error| chain(&error))??;
    https::tls_config(trust).map_err(|error| chain(&error))
}
