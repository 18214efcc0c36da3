//! The registry, and the sinks against scripted servers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use node_common::Webhook;
use node_common::targets::{Access, Broker, Sasl, Target, TargetKind};
use parking_lot::Mutex;
use raft_machine::queries;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::sink::by_key;
use super::{Message, Sink, webhook};
use crate::testing::World;

const LONG: Duration = Duration::from_secs(30);

fn message(key: &str, body: &'static str) -> Message {
    Message::new(key.to_owned(), body.into())
}

fn sink(kind: TargetKind, timeout: Duration) -> Sink {
    Sink::new(&Target {
        name: "test".to_owned(),
        kind,
        grants: Vec::new(),
        timeout,
    })
}

async fn listen() -> (TcpListener, Broker) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let broker = Broker {
        servers: vec![listener.local_addr().unwrap().to_string()],
        topic: "events".to_owned(),
        tls: false,
        access: Access::default(),
    };
    (listener, broker)
}

/// Records each body, and refuses the body `bad`.
async fn serve_webhook(listener: TcpListener, bodies: Arc<Mutex<Vec<Bytes>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let bodies = Arc::clone(&bodies);
        let service = service_fn(move |request: Request<Incoming>| {
            let bodies = Arc::clone(&bodies);
            async move {
                assert_eq!(request.headers()["content-type"], "application/json");
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let status: u16 = if body == "bad" { 500 } else { 200 };
                bodies.lock().push(body);
                Ok::<_, Infallible>(Response::builder().status(status).body(String::new()).unwrap())
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

/// Serves one connection. Echoes each message, but hangs up on the body `bad`.
async fn serve_nats(listener: TcpListener, info: &'static str) {
    let (stream, _) = listener.accept().await.unwrap();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let (reader, mut writer) = stream.into_split();
    writer
        .write_all(format!("INFO {info}\r\n").as_bytes())
        .await
        .unwrap();
    let mut lines = BufReader::new(reader).lines();
    let mut subscription = String::new();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == "PING" {
            writer.write_all(b"PONG\r\n").await.unwrap();
        } else if let Some(id) = line.strip_prefix("SUB events ") {
            subscription = id.to_owned();
        } else if line.starts_with("PUB ") {
            let body = lines.next_line().await.unwrap().unwrap();
            if body == "bad" {
                return;
            }
            let echo = format!("MSG events {subscription} {}\r\n{body}\r\n", body.len());
            writer.write_all(echo.as_bytes()).await.unwrap();
        }
    }
}

async fn nats(info: &'static str, tls: bool) -> Sink {
    let (listener, mut broker) = listen().await;
    broker.tls = tls;
    tokio::spawn(serve_nats(listener, info));
    sink(
        TargetKind::Nats {
            broker,
            jetstream: false,
        },
        LONG,
    )
}

#[tokio::test]
async fn webhook_keeps_order_and_follows_grants() {
    let (listener, _) = listen().await;
    let world = World::new().await;
    world.add_webhook_target(
        "hook",
        &format!("http://{}/canary", listener.local_addr().unwrap()),
    );
    let bodies = Arc::new(Mutex::new(Vec::new()));
    tokio::spawn(serve_webhook(listener, Arc::clone(&bodies)));
    let (_, bucket) = queries::buckets_after(&world.metadata.local(), None, 1)
        .unwrap()
        .remove(0);
    let targets = &world.gateway.targets;
    assert_eq!(targets.event_targets(&bucket), [("hook".to_owned(), "webhook")]);
    assert!(targets.destinations(&bucket).is_empty());

    let sink = targets.sink("hook", &bucket).unwrap();
    sink.publish(&[message("k", "1"), message("k", "2")])
        .await
        .unwrap();
    let error = sink
        .publish(&[message("k", "bad"), message("k", "3")])
        .await
        .unwrap_err();
    assert!(error.contains("500") && !error.contains("canary"), "{error}");
    assert_eq!(*bodies.lock(), ["1", "2", "bad"]);

    world.change_policy(|policy| policy.targets[0].grants[0].user = Some("stranger".to_owned()));
    assert!(targets.sink("hook", &bucket).is_none());
    world.finish().await;
}

#[tokio::test]
async fn core_nats_needs_an_echo_of_every_message() {
    let sink = nats(r#"{"max_payload":1000}"#, false).await;
    sink.publish(&[message("a", "1"), message("b", "2")])
        .await
        .unwrap();
    sink.publish(&[message("a", "3"), message("b", "bad")])
        .await
        .unwrap_err();
}

#[tokio::test]
async fn nats_demanding_tls_does_not_panic() {
    let sink = nats(r#"{"tls_required":true}"#, false).await;
    sink.publish(&[message("a", "1")]).await.unwrap_err();
}

#[tokio::test]
async fn nats_with_tls_refuses_a_plain_server() {
    let sink = nats(r#"{"max_payload":1000}"#, true).await;
    sink.publish(&[message("a", "1")]).await.unwrap_err();
}

#[tokio::test]
async fn silent_kafka_times_out() {
    let (_listener, broker) = listen().await;
    let sink = sink(
        TargetKind::Kafka {
            broker,
            sasl: Sasl::Plain,
        },
        Duration::from_millis(20),
    );
    let error = sink.publish(&[message("a", "1")]).await.unwrap_err();
    assert_eq!(error, "no response within 20ms");
}

#[test]
fn partition_of_a_key_is_pinned() {
    let messages = [message("abc", "")];
    assert!(by_key(&messages, 1000).contains_key(&(0xba78_16bf % 1000)));
}

/// Serves the topic `events`. It counts each batch, and then reports a throttle time of 1 ms.
async fn serve_kafka(mut stream: TcpStream, batches: Arc<Mutex<usize>>) {
    let port = stream.local_addr().unwrap().port();
    let host = hex::encode("127.0.0.1");
    let topic = hex::encode("events");
    while let Ok(length) = stream.read_u32().await {
        let mut request = vec![0; length as usize];
        stream.read_exact(&mut request).await.unwrap();
        let body = match request[1] {
            // ApiVersions, which offers Produce 3 and Metadata 1.
            18 => "0000 03 00000003000300 00030001000100 00000000 00".to_owned(),
            3 => format!(
                "00000001 00000001 0009{host} {port:08x} ffff 00000001 00000001 0000 0006{topic} 00 \
                 00000001 0000 00000000 00000001 00000000 00000000"
            ),
            _ => {
                *batches.lock() += 1;
                let offset_and_time = "0".repeat(32);
                format!("00000001 0006{topic} 00000001 00000000 0000 {offset_and_time} 00000001")
            }
        };
        let mut response = request[4..8].to_vec();
        response.extend(hex::decode(body.replace(' ', "")).unwrap());
        stream.write_u32(response.len() as u32).await.unwrap();
        stream.write_all(&response).await.unwrap();
    }
}

#[tokio::test]
async fn throttling_kafka_beside_a_silent_server_gets_each_batch_once() {
    let (_silent, mut broker) = listen().await;
    let (listener, working) = listen().await;
    broker.servers.extend(working.servers);
    let batches = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&batches);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_kafka(stream, Arc::clone(&counted)));
        }
    });
    let sink = sink(
        TargetKind::Kafka {
            broker,
            sasl: Sasl::Plain,
        },
        LONG,
    );
    for expected in [1, 2] {
        let batch = [message("a", "1"), message("b", "2")];
        sink.publish(&batch).await.unwrap();
        assert!(batch.iter().all(Message::is_acknowledged));
        assert_eq!(*batches.lock(), expected);
    }
}

#[tokio::test]
async fn webhook_logs_in_and_obeys_retry_after() {
    let bearer = Access {
        token: Some("token".to_owned().into()),
        ..Access::default()
    };
    let basic = Access {
        login: Some(("a".to_owned(), "b".to_owned().into())),
        ..Access::default()
    };
    for (access, header, pause) in [
        (bearer, "Bearer token", "600"),
        (basic, "Basic YTpi", "Fri, 01 Jan 2100 00:00:00 GMT"),
    ] {
        let (listener, broker) = listen().await;
        let service = service_fn(move |request: Request<Incoming>| async move {
            assert_eq!(request.headers()["authorization"], header);
            Response::builder()
                .status(429_u16)
                .header("retry-after", pause)
                .body(String::new())
        });
        let hook = Webhook {
            name: "hook".to_owned(),
            url: format!("http://{}/", broker.servers[0]).parse().unwrap(),
            events: Vec::new(),
            prefix: String::new(),
            secret: None,
            timeout: LONG,
            max_retries: None,
        };
        let client = webhook::client(&hook, access).await.unwrap();
        let serving = async {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        };
        let (sent, ()) = tokio::join!(webhook::post(&client, &hook, "text/plain", Bytes::new()), serving);
        assert!(sent.unwrap_err().contains("429"));
        assert!(client.throttle.wait().now_or_never().is_none(), "{pause}");
    }
}
