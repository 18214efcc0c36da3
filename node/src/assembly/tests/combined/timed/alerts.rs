//! What a webhook and a heartbeat monitor receive while providers, budgets and nodes fail.

use std::convert::Infallible;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::super::cluster::new_address;
use super::super::sim::{self, Host};
use super::super::world::World;
use super::providers_only::add_provider;
use super::{SECOND, TIMED, metered};

const MINUTE: Duration = Duration::from_mins(1);
const TOKEN: &str = "canary-token";

#[derive(Default)]
struct Inbox {
    messages: Vec<Value>,
    /// When each one arrived, in milliseconds.
    heartbeats: Vec<u64>,
    refuses_messages: bool,
    refused: usize,
}

struct Receiver {
    url: String,
    heartbeat_url: String,
    inbox: Arc<Mutex<Inbox>>,
    _host: Host,
}

impl Receiver {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let inbox = Arc::new(Mutex::new(Inbox::default()));
        let host = Host::new("receiver");
        host.spawn(serve(listener, Arc::clone(&inbox)));
        Self {
            url: format!("http://{address}/alerts/{TOKEN}"),
            heartbeat_url: format!("http://{address}/ping/{TOKEN}"),
            inbox,
            _host: host,
        }
    }

    /// Runs the one command, and updates the nodes' files so that they do not drift.
    fn subscribe(&self, world: &mut World) {
        let command = format!(
            "cluster alerts set {} --heartbeat {}",
            self.url, self.heartbeat_url
        );
        let output = world.try_admin_at(0, &command).unwrap();
        assert!(!output.contains(TOKEN), "{output}");
        assert_eq!(self.titles(), ["test"]);
        world.config["alerts"] = json!({"url": self.url, "heartbeat_url": self.heartbeat_url});
        world.reload();
    }

    /// The state and code of each message.
    fn titles(&self) -> Vec<String> {
        self.inbox.lock().messages.iter().map(title).collect()
    }

    /// Returns the text of the message.
    fn await_message(&self, expected: &str, limit: Duration) -> String {
        let find = || {
            let inbox = self.inbox.lock();
            let message = inbox.messages.iter().find(|message| title(message) == expected)?;
            Some(message["text"].as_str().unwrap().to_owned())
        };
        sim::wait(limit, SECOND, find)
            .unwrap_or_else(|| panic!("no {expected}: {:#?}", self.inbox.lock().messages))
    }

    fn heartbeats_during(&self, time: Duration) -> usize {
        let before = self.inbox.lock().heartbeats.len();
        sim::sleep(time);
        self.inbox.lock().heartbeats.len() - before
    }
}

fn title(message: &Value) -> String {
    let words = [&message["state"], &message["code"]].map(Value::as_str);
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

async fn serve(listener: TcpListener, inbox: Arc<Mutex<Inbox>>) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    while let Ok((stream, _)) = listener.accept().await {
        let inbox = Arc::clone(&inbox);
        let service = service_fn(move |request| receive(request, Arc::clone(&inbox)));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn receive(
    request: Request<Incoming>,
    inbox: Arc<Mutex<Inbox>>,
) -> Result<Response<String>, Infallible> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let mut response = Response::new("OK".to_owned());
    let mut inbox = inbox.lock();
    if head.method == Method::GET {
        inbox.heartbeats.push(sim::now());
    } else if inbox.refuses_messages {
        inbox.refused += 1;
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    } else {
        inbox.messages.push(serde_json::from_slice(&body).unwrap());
    }
    Ok(response)
}

fn assert_no_token_below(folder: &Path) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            assert_no_token_below(&path);
        } else if let Ok(content) = fs::read(&path) {
            assert!(
                !String::from_utf8_lossy(&content).contains(TOKEN),
                "{}",
                path.display()
            );
        }
    }
}

#[test]
fn slow_each_failure_is_announced_once_and_a_dead_cluster_sends_no_heartbeat() {
    sim::run(1, || {
        let mut world = World::unstarted(TIMED);
        world.addresses.extend([(); 3].map(|()| new_address()));
        world.configure_cluster();
        let [east, _west] = ["east", "west"].map(|name| add_provider(&mut world, name));
        world.config["encryption"]["enabled"] = json!(true);
        world.config["storage_classes"] = json!([{"name": "STANDARD", "backends": ["east", "west"]}]);
        world.start();
        world.node().await_backends(&["east", "west"]);
        world.send("PUT /data", &[], b"").ok();
        world.send("PUT /data/object", &[], &vec![7; 100_000]).ok();
        let receiver = Receiver::start();
        receiver.subscribe(&mut world);
        receiver.await_message("warning kit-missing", MINUTE * 2);

        // No client notices this outage.
        east.account.lock().refusal = Some((503, "ServiceUnavailable"));
        let text = receiver.await_message("problem provider-failing", MINUTE * 6);
        assert!(text.contains("east") && text.contains("\nRemedy: "), "{text}");

        world.backends()[4]["ingress_byte_limit"] = json!(50_000);
        world.reload();
        let text = receiver.await_message("problem budget-spent", MINUTE * 3);
        assert!(
            text.contains("west") && text.contains("holdfast admin backends set"),
            "{text}"
        );

        // Problems do not stop the heartbeat. The first two were the test and the start.
        let heartbeats = receiver.inbox.lock().heartbeats.clone();
        assert!(heartbeats.len() >= 4, "{heartbeats:?}");
        let mut intervals = heartbeats[1..].windows(2).map(|pair| pair[1] - pair[0]);
        assert!(
            intervals.all(|millis| (50_000..=80_000).contains(&millis)),
            "{heartbeats:?}"
        );

        // The next leader continues from the record, and sends the ends.
        sim::sleep(SECOND * 5);
        let leader = world.node().leader().unwrap();
        world.node.as_mut().unwrap().kill(leader);
        receiver.await_message("problem peer-unreachable", MINUTE * 3);
        assert_eq!(receiver.heartbeats_during(MINUTE), 1);
        east.account.lock().refusal = None;
        let file = world.write_configs().swap_remove(leader);
        world.node.as_mut().unwrap().boot(leader, &file);
        receiver.await_message("ended peer-unreachable", MINUTE * 8);
        receiver.await_message("ended provider-failing", MINUTE * 8);
        assert_eq!(world.node.as_mut().unwrap().poll_members(), []);

        let leader = world.node().leader().unwrap();
        let survivor = (leader + 1) % 3;
        for index in (0..3).filter(|index| *index != survivor) {
            world.node.as_mut().unwrap().kill(index);
        }
        assert_eq!(receiver.heartbeats_during(MINUTE * 3), 0);
        receiver.await_message("problem no-leader", SECOND);
        world.node.as_mut().unwrap().kill(survivor);
        assert_eq!(receiver.heartbeats_during(MINUTE * 10), 0);

        let mut titles = receiver.titles();
        titles.sort();
        let expected = [
            "ended peer-unreachable",
            "ended provider-failing",
            "problem budget-spent",
            "problem no-leader",
            "problem peer-unreachable",
            "problem provider-failing",
            "test",
            "warning kit-missing",
        ];
        assert_eq!(titles, expected, "{:#?}", receiver.inbox.lock().messages);
    });
}

#[test]
fn slow_undeliverable_alerts_stop_the_heartbeat_and_arrive_after_a_restart() {
    sim::run(2, || {
        let (mut world, _providers) = metered::start(|_| {});
        let receiver = Receiver::start();
        receiver.subscribe(&mut world);
        receiver.await_message("warning kit-missing", MINUTE * 2);

        receiver.inbox.lock().refuses_messages = true;
        world.admin("jobs pause scrub");
        sim::sleep(SECOND * 95);
        assert_eq!(receiver.heartbeats_during(MINUTE * 2), 0);
        let refused = receiver.inbox.lock().refused;
        assert!((2..=5).contains(&refused), "{refused} attempts, with backoff");
        assert!(world.reports("alerts-failing"));
        for command in ["status", "cluster alerts", "cluster settings show"] {
            let output = world.admin(command).to_string();
            assert!(
                output.contains("http://127.0.0.1:") && !output.contains(TOKEN),
                "{output}"
            );
        }
        assert_no_token_below(&world.path("data"));

        world.admin("jobs resume scrub");
        world.start();
        receiver.inbox.lock().refuses_messages = false;
        let text = receiver.await_message("problem job-paused", MINUTE);
        assert!(text.contains("scrub"), "{text}");
        receiver.await_message("ended job-paused", MINUTE * 6);
        assert!(!world.reports("alerts-failing"));
        assert_eq!(receiver.heartbeats_during(MINUTE * 2), 2);
        let titles = receiver.titles();
        assert_eq!(
            titles
                .iter()
                .filter(|title| title.contains("kit-missing"))
                .count(),
            1,
            "{titles:?}"
        );

        world.admin("cluster alerts remove");
        assert_eq!(receiver.heartbeats_during(MINUTE * 2), 0);
    });
}
