//! One run of the node and of its peers, each on a runtime of its own.

use std::cell::Cell;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api_s3::s3::{RequestObserver, RequestRecord, S3Service};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cluster_tests_kit::sigv4::{self, Signer};
use cluster_tests_kit::wait;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use node_cluster::backup::position::Position;
use node_config::{Config, Loader};
use node_server::lifecycle::Lifecycle;
use node_storage::jobs::{Schedule, SteppedJob};
use node_storage::objects::Gateway;
use raft::{Clock, FakeClock, View};
use raft_types::current::{Command, Outcome};
use sha2::{Digest, Sha256};
use tokio::runtime::Runtime;

use super::link::Link;
use crate::assembly::{NodeAssembly, RunningNode};

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);

/// The node that operators use, and its peers. Clients use them all in turn.
pub(super) struct Node {
    members: Vec<Member>,
    requests: Cell<usize>,
}

/// A node that has no cluster yet.
pub(super) struct Waiting {
    _runtime: Runtime,
}

struct Member {
    s3: S3Service<Gateway>,
    running: Arc<RunningNode>,
    runtime: Runtime,
}

#[derive(Debug)]
pub(super) struct Response {
    /// 500 if the body breaks off.
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

struct Unobserved;

impl RequestObserver for Unobserved {
    fn finished(&self, _: &RequestRecord) {}
}

fn load(file: &Path) -> Config {
    let mut config = Loader::new()
        .file(file)
        .load()
        .unwrap_or_else(|problems| panic!("{problems}"))
        .config;
    // Every backup step writes what has changed.
    config.node.backup.log_interval = Duration::ZERO;
    config
}

fn runtime(clock: &Arc<FakeClock>) -> Runtime {
    let clock = Arc::clone(clock);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .on_thread_start(move || clock.install())
        .enable_all()
        .build()
        .unwrap()
}

async fn assemble(config: Config) -> (S3Service<Gateway>, Arc<RunningNode>) {
    let schedule = if config.node.cluster.is_some() {
        Schedule::SteppedWithPeers
    } else {
        Schedule::Stepped
    };
    let assembly = NodeAssembly {
        observer: Arc::new(Unobserved),
    };
    let started = tokio::time::timeout(PATIENCE, Box::pin(assembly.start_with(config, schedule))).await;
    started.expect("the node starts").unwrap()
}

impl Waiting {
    pub(super) fn start(file: &Path, clock: &Arc<FakeClock>, socket: &Path) -> Self {
        let runtime = runtime(clock);
        runtime.spawn(assemble(load(file)));
        wait::blocking(PATIENCE, POLL, || socket.exists().then_some(())).unwrap();
        Self { _runtime: runtime }
    }
}

impl Member {
    fn jobs(&self) -> Vec<SteppedJob> {
        self.running
            .parts
            .lock()
            .as_ref()
            .unwrap()
            .jobs
            .stepped()
            .to_vec()
    }

    /// Applies everything that is committed.
    fn catch_up(&self) -> View {
        wait::blocking(PATIENCE, POLL, || {
            self.runtime.block_on(self.running.metadata.handle().read()).ok()
        })
        .unwrap()
    }

    fn read_clocks(&self) -> node_storage::metadata::ClockReading {
        self.catch_up();
        self.running.metadata.read_clocks().unwrap()
    }

    /// Whether the leader counts `count` voters, and has their reports.
    fn sees_voters(&self, count: usize) -> bool {
        let overview = self.runtime.block_on(self.running.metadata.handle().overview());
        overview.is_ok_and(|overview| {
            let voters = overview
                .members
                .iter()
                .filter(|member| member.role == raft::MemberRole::Voter);
            voters.count() == count && overview.reports.len() >= count
        })
    }
}

impl Node {
    pub(super) fn start(files: &[PathBuf], clock: &Arc<FakeClock>) -> Self {
        let runtimes: Vec<_> = files.iter().map(|_| runtime(clock)).collect();
        let starts: Vec<_> = runtimes
            .iter()
            .zip(files)
            .map(|(runtime, file)| runtime.spawn(assemble(load(file))))
            .collect();
        let members = runtimes.into_iter().zip(starts).map(|(runtime, start)| {
            let (s3, running) = runtime.block_on(start).unwrap();
            runtime.block_on(running.settings.follow()).unwrap();
            Member { s3, running, runtime }
        });
        let node = Self {
            members: members.collect(),
            requests: Cell::new(0),
        };
        if files.len() > 1 {
            wait::blocking(PATIENCE, POLL, || {
                node.own().sees_voters(files.len()).then_some(())
            })
            .expect("all nodes vote");
        }
        node.confirm_time(clock);
        node
    }

    /// Makes up the downtime, so that expiry follows the test's clock.
    fn confirm_time(&self, clock: &FakeClock) {
        self.commit(self.own().read_clocks().set_expiry(clock.now()));
        for member in &self.members {
            // No job runs by itself, so this starts the measurement.
            member.read_clocks();
        }
    }

    fn own(&self) -> &Member {
        &self.members[0]
    }

    /// Waits until every node can use these backends.
    pub(super) fn await_backends(&self, names: &[&str]) {
        for member in &self.members {
            let backends = Arc::clone(
                &member
                    .running
                    .parts
                    .lock()
                    .as_ref()
                    .unwrap()
                    .shipper
                    .as_ref()
                    .unwrap()
                    .backends,
            );
            for name in names {
                let is_ready = || match raft_machine::queries::backend_by_name(
                    &member.catch_up(),
                    &name.parse().unwrap(),
                )
                .unwrap()
                {
                    Some((id, row)) => {
                        row.state != raft_types::records::BackendState::Attaching && backends.is_usable(id)
                    }
                    None => true,
                };
                wait::blocking(PATIENCE, POLL, || is_ready().then_some(())).expect(name);
            }
        }
    }

    pub(super) fn reload(&self, files: &[PathBuf]) {
        for (member, file) in self.members.iter().zip(files) {
            let config = load(file);
            member.catch_up();
            member.running.reconfigure_node(&config.node).unwrap();
            member
                .runtime
                .block_on(member.running.reconfigure(&config.cluster))
                .unwrap();
        }
    }

    /// Why the cluster refuses the settings of a file.
    pub(super) fn refused_reload(&self, file: &Path) -> String {
        let Member { runtime, running, .. } = self.own();
        node_server::lifecycle::chain(
            &runtime
                .block_on(running.reconfigure(&load(file).cluster))
                .unwrap_err(),
        )
    }

    /// Stops without a last backup, which is all that a crash changes once the metadata is lost too.
    pub(super) fn crash(self) {
        for member in &self.members {
            member.running.parts.lock().as_mut().unwrap().shipper = None;
        }
    }

    pub(super) fn has_other_settings(&self) -> bool {
        let _runtime = self.own().runtime.enter();
        !self.own().running.local_status.describe(0, 0).drift.is_empty()
    }

    pub(super) fn view(&self) -> View {
        self.own().catch_up()
    }

    pub(super) fn jobs(&self) -> Vec<SteppedJob> {
        self.own().jobs()
    }

    pub(super) fn run_job(&self, name: &str) {
        for member in &self.members {
            if name == "report" {
                member.catch_up();
            }
            let job = member.jobs().into_iter().find(|job| job.name == name).unwrap();
            member.runtime.block_on(job.step());
        }
    }

    pub(super) fn with_keys<T>(&self, call: impl AsyncFnOnce(&node_storage::keys::BucketKeys) -> T) -> T {
        let own = self.own();
        own.catch_up();
        own.runtime.block_on(call(&own.running.keys))
    }

    pub(super) fn commit(&self, command: Command) {
        assert_eq!(self.execute(command), Outcome::Done);
    }

    pub(super) fn execute(&self, command: Command) -> Outcome {
        let Member { runtime, running, .. } = self.own();
        runtime.block_on(running.metadata.execute(command)).unwrap()
    }

    /// Serves the other site until the node stops.
    pub(super) fn listen(&self, link: &Arc<Link>, listener: TcpListener) {
        let Member { runtime, s3, .. } = self.own();
        runtime.spawn(Arc::clone(link).serve(listener, s3.clone()));
    }

    pub(super) fn back_up(&self) {
        self.try_back_up().unwrap();
    }

    pub(super) fn try_back_up(&self) -> Result<(), node_server::lifecycle::AssembleError> {
        for member in &self.members {
            let shipper = member
                .running
                .parts
                .lock()
                .as_ref()
                .unwrap()
                .shipper
                .clone()
                .unwrap();
            member.runtime.block_on(Box::pin(shipper.step()))?;
            while member.runtime.block_on(shipper.is_scrubbing()) {
                member.runtime.block_on(Box::pin(shipper.step()))?;
            }
        }
        Ok(())
    }

    pub(super) fn set_backup_position(&self, position: &Position) {
        let member = self.own();
        member
            .runtime
            .block_on(position.save(&member.running.metadata))
            .unwrap();
    }

    pub(super) fn end_epoch(&self) {
        for member in &self.members {
            member.running.epochs.rotate();
        }
    }

    /// `line` is a method and a target.
    pub(super) fn send(
        &self,
        (key, secret): (&str, &str),
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        let mut headers = sigv4::headers(headers);
        headers.insert("host", "localhost".parse().unwrap());
        headers.insert("content-length", body.len().into());
        let is_whole_put = method == "PUT" && !body.is_empty() && !target.contains("uploadId");
        if is_whole_put || target.ends_with("?delete=") {
            headers.insert(
                "x-amz-checksum-sha256",
                BASE64_STANDARD.encode(Sha256::digest(body)).parse().unwrap(),
            );
        }
        Signer::new(key, secret, "us-east-1", jiff::Timestamp::now()).sign(
            method,
            target,
            &mut headers,
            "UNSIGNED-PAYLOAD",
        );
        let connection = api_s3::port::Connection {
            address: None,
            is_https: true,
        };
        let request = Request::builder()
            .method(method)
            .uri(target)
            .extension(connection);
        let mut request = request.body(Full::new(Bytes::copy_from_slice(body))).unwrap();
        *request.headers_mut() = headers;
        self.handle(request)
    }

    pub(super) fn handle(&self, request: Request<Full<Bytes>>) -> Response {
        self.requests.update(|count| count + 1);
        let member = &self.members[self.requests.get() % self.members.len()];
        let (head, body) = member
            .runtime
            .block_on(Box::pin(member.s3.handle(request)))
            .into_parts();
        let body = member.runtime.block_on(body.collect());
        Response {
            status: if body.is_ok() { head.status.as_u16() } else { 500 },
            headers: head.headers,
            body: body.map(|body| body.to_bytes()).unwrap_or_default(),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let stop = |member: &Member| {
            let running = Arc::clone(&member.running);
            member.runtime.spawn(async move { running.stop().await })
        };
        let stops: Vec<_> = self.members.iter().map(stop).collect();
        for (member, stop) in self.members.iter().zip(stops) {
            member.runtime.block_on(stop).unwrap();
        }
    }
}

impl Response {
    #[track_caller]
    pub(super) fn ok(self) -> Self {
        assert!(self.status < 300, "{} {}", self.status, self.text());
        self
    }

    pub(super) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        Some(self.headers.get(name)?.to_str().unwrap())
    }
}

/// The contents of the XML elements with this name.
pub(super) fn elements(text: &str, name: &str) -> Vec<String> {
    let end = format!("</{name}>");
    let start = format!("<{name}>");
    text.split(&start)
        .skip(1)
        .map(|rest| rest.split_once(&end).unwrap().0.to_owned())
        .collect()
}
