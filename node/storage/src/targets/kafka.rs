//! Publishes to a Kafka topic. The library always waits for all in-sync replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node_common::chain;
use node_common::targets::{Broker, Sasl};
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use tokio::sync::OnceCell;

use super::sink::{Message, tls_config};

/// Half of a broker's default limit for a record batch.
const BATCH_BYTES: usize = 512 << 10;
/// Enough to replace an idle connection. By default the library retries for ever, and the cause is never reported.
const RETRY_FOR: Duration = Duration::from_millis(500);

pub(super) struct Kafka {
    client: Client,
    topic: String,
    /// Never empty. Each partition connects on first use.
    partitions: Vec<(i32, OnceCell<PartitionClient>)>,
}

impl Kafka {
    pub(super) async fn connect(broker: &Broker, sasl: Sasl) -> Result<Self, String> {
        let backoff = BackoffConfig {
            deadline: Some(RETRY_FOR),
            ..BackoffConfig::default()
        };
        let mut builder = ClientBuilder::new(broker.servers.clone())
            .client_id("holdfast")
            .backoff_config(backoff);
        if broker.tls {
            builder = builder.tls_config(Arc::new(tls_config(broker).await?));
        }
        if let Some((user, password)) = &broker.login {
            let credentials = Credentials::new(user.clone(), password.as_str().to_owned());
            builder = builder.sasl_config(match sasl {
                Sasl::Plain => SaslConfig::Plain(credentials),
                Sasl::ScramSha256 => SaslConfig::ScramSha256(credentials),
                Sasl::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        let client = Box::pin(builder.build()).await.map_err(|error| chain(&error))?;
        let topics = Box::pin(client.list_topics())
            .await
            .map_err(|error| chain(&error))?;
        let name = &broker.topic;
        let topic = topics
            .into_iter()
            .find(|topic| topic.name == *name && !topic.partitions.is_empty())
            .ok_or_else(|| format!("topic {name} was not found; create it, and let the user write to it"))?;
        Ok(Self {
            client,
            topic: topic.name,
            partitions: topic
                .partitions
                .into_iter()
                .map(|id| (id, OnceCell::new()))
                .collect(),
        })
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub(super) async fn send(&self, index: usize, messages: &[&Message]) -> Result<(), String> {
        let (id, cell) = &self.partitions[index];
        let open = || {
            Box::pin(
                self.client
                    .partition_client(self.topic.clone(), *id, UnknownTopicHandling::Error),
            )
        };
        let partition = cell.get_or_try_init(open).await.map_err(|error| chain(&error))?;
        let largest = messages
            .iter()
            .map(|message| message.key.len() + message.body.len())
            .fold(1, usize::max);
        for batch in messages.chunks(BATCH_BYTES.div_ceil(largest)) {
            let records = batch.iter().copied().map(record).collect();
            let producing = Box::pin(partition.produce(records, Compression::NoCompression));
            producing.await.map_err(|error| chain(&error))?;
        }
        Ok(())
    }
}

fn record(message: &Message) -> Record {
    Record {
        key: Some(message.key.as_bytes().to_vec()),
        value: Some(message.body.to_vec()),
        headers: BTreeMap::new(),
        timestamp: DateTime::from_timestamp_millis(raft_time::timestamp().as_millisecond())
            .unwrap_or_default(),
    }
}
