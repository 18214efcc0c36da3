//! Publishes to a Kafka topic, and waits for all in-sync replicas.
//!
//! This uses only rskafka's protocol layer. Its client discards a response with a throttle time, and sends the stored
//! batch again.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use async_nats::rustls::pki_types::ServerName;
use futures_util::FutureExt as _;
use futures_util::future::select_ok;
use node_common::chain;
use node_common::targets::{Broker, Sasl};
use rskafka::client::{Credentials, SaslConfig};
use rskafka::messenger::Messenger;
use rskafka::protocol::primitives::{Int16, Int32, NullableString, Records, String_};
use rskafka::protocol::{messages as wire, record};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::sink::{Message, tls_config, within};
use super::throttle::Throttle;

/// Half of a broker's default limit for a record batch.
const BATCH_BYTES: usize = 512 << 10;
const MAX_RESPONSE_BYTES: usize = 100 << 20;
/// Connecting again finds added partitions, and precedes a broker's idle timeout.
const MAX_AGE: Duration = Duration::from_secs(60);

trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

type Connection = Messenger<Box<dyn Stream>>;

pub(super) struct Kafka {
    tls: Option<TlsConnector>,
    sasl: Option<SaslConfig>,
    topic: String,
    /// By partition, and never empty: the address of its leader, and a connection from its first use.
    leaders: Vec<(Option<String>, OnceCell<Connection>)>,
    opened: Instant,
}

impl Kafka {
    pub(super) async fn connect(broker: &Broker, sasl: Sasl) -> Result<Self, String> {
        let sasl = broker.access.login.as_ref().map(|(user, password)| {
            let credentials = Credentials::new(user.clone(), password.as_str().to_owned());
            match sasl {
                Sasl::Plain => SaslConfig::Plain(credentials),
                Sasl::ScramSha256 => SaslConfig::ScramSha256(credentials),
                Sasl::ScramSha512 => SaslConfig::ScramSha512(credentials),
            }
        });
        let name = &broker.topic;
        let mut kafka = Self {
            tls: None,
            sasl,
            topic: name.clone(),
            leaders: Vec::new(),
            opened: Instant::now(),
        };
        if broker.tls {
            kafka.tls = Some(Arc::new(tls_config(broker).await?).into());
        }
        let mut requests = Vec::new();
        for server in &broker.servers {
            requests.push(kafka.metadata(server).boxed());
        }
        let metadata = select_ok(requests).await?.0;
        let mut topic = metadata
            .topics
            .into_iter()
            .find(|topic| topic.name.0 == *name && !topic.partitions.is_empty())
            .ok_or_else(|| format!("topic {name} was not found; create it, and let the user write to it"))?;
        topic.partitions.sort_by_key(|each| each.partition_index.0);
        for partition in topic.partitions {
            let leader = metadata
                .brokers
                .iter()
                .find(|node| node.node_id == partition.leader_id);
            let address = leader.map(|node| format!("{}:{}", node.host.0, node.port.0));
            kafka.leaders.push((address, OnceCell::new()));
        }
        Ok(kafka)
    }

    async fn metadata(&self, server: &str) -> Result<wire::MetadataResponse, String> {
        // Naming the topic could create it.
        let request = wire::MetadataRequest {
            topics: None,
            allow_auto_topic_creation: None,
        };
        let connection = self.open(server).boxed().await?;
        connection.request(request).await.map_err(handshake_failed)
    }

    async fn open(&self, server: &str) -> Result<Connection, String> {
        let tcp = TcpStream::connect(server).await;
        let tcp = tcp.map_err(|error| format!("cannot connect to {server}: {error}"))?;
        let stream: Box<dyn Stream> = if let Some(tls) = &self.tls {
            let host = server.rsplit_once(':').map_or(server, |(host, _)| host);
            let host = host.trim_matches(['[', ']']).to_owned();
            let name = ServerName::try_from(host).map_err(handshake_failed)?;
            let secured = tls.connect(name, tcp).await.map_err(handshake_failed)?;
            Box::new(secured)
        } else {
            Box::new(tcp)
        };
        let mut connection = Messenger::new(stream, MAX_RESPONSE_BYTES, "holdfast".into());
        connection.sync_versions().await.map_err(handshake_failed)?;
        if let Some(sasl) = &self.sasl {
            let login = connection.do_sasl(sasl.clone()).await;
            login.map_err(|error| format!("the SASL login failed: {error}"))?;
        }
        Ok(connection)
    }

    pub(super) fn partitions(&self) -> usize {
        self.leaders.len()
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.opened.elapsed() > MAX_AGE
    }

    pub(super) async fn send(
        &self,
        partition: usize,
        messages: &[&Message],
        throttle: &Throttle,
        timeout: Duration,
    ) -> Result<(), String> {
        let largest = messages
            .iter()
            .map(|message| message.key.len() + message.body.len())
            .fold(1, usize::max);
        for batch in messages.chunks(BATCH_BYTES.div_ceil(largest)) {
            throttle.wait().await;
            let response = within(timeout, Box::pin(self.produce(partition, batch))).await?;
            let pause = response.throttle_time_ms.map_or(0, |time| time.0);
            throttle.pause(Duration::from_millis(pause.try_into().unwrap_or(0)));
            let topic = response.responses.first();
            let result = topic.and_then(|topic| topic.partition_responses.first());
            if let Some(error) = result.ok_or("the broker's response has no result")?.error {
                return Err(format!("the broker responds with {error}"));
            }
            batch.iter().copied().for_each(Message::acknowledge);
        }
        Ok(())
    }

    async fn produce(&self, partition: usize, batch: &[&Message]) -> Result<wire::ProduceResponse, String> {
        let (leader, cell) = &self.leaders[partition];
        let leader = leader.as_deref().ok_or("a partition has no leader")?;
        let connection = cell.get_or_try_init(|| Box::pin(self.open(leader))).await?;
        let request = wire::ProduceRequest {
            transactional_id: NullableString(None),
            acks: Int16(-1),
            timeout_ms: Int32(30_000),
            topic_data: vec![wire::ProduceRequestTopicData {
                name: String_(self.topic.clone()),
                partition_data: vec![wire::ProduceRequestPartitionData {
                    index: Int32(partition as i32),
                    records: Records(vec![record_batch(batch)]),
                }],
            }],
        };
        connection.request(request).await.map_err(|error| chain(&error))
    }
}

/// A broker that expects TLS or a login closes the connection without a reason.
fn handshake_failed(error: impl Error) -> String {
    format!("the handshake failed; check the target's TLS settings and login: {error}")
}

fn record_batch(messages: &[&Message]) -> record::RecordBatch {
    let now = raft_time::timestamp().as_millisecond();
    let records = messages.iter().zip(0..).map(|(message, index)| record::Record {
        timestamp_delta: 0,
        offset_delta: index,
        key: Some(message.key.as_bytes().to_vec()),
        value: Some(message.body.to_vec()),
        headers: Vec::new(),
    });
    record::RecordBatch {
        base_offset: 0,
        partition_leader_epoch: 0,
        last_offset_delta: messages.len() as i32 - 1,
        first_timestamp: now,
        max_timestamp: now,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records: record::ControlBatchOrRecords::Records(records.collect()),
        compression: record::RecordBatchCompression::NoCompression,
        is_transactional: false,
        timestamp_type: record::RecordBatchTimestampType::CreateTime,
    }
}
