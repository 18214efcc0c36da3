//! One run of the node and of its peers, each on a runtime of its own.

use std::cell::Cell;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api_s3::s3::{RequestObserver, RequestRecord, S3Service};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cluster_tests_kit::sigv4::{self, Signer};
use futures_util::FutureExt;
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
use tokio::task::JoinHandle;

use super::link::Link;
use super::sim::{self, Host};
use crate::assembly::{NodeAssembly, RunningNode};

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);
/// The pause between the steps of a job that a command waits for.
pub(super) const STEP_PAUSE: Duration = Duration::from_millis(20);
/// How long the test waits in place of a step, when jobs run on their timers.
const JOB_TIME: Duration = Duration::from_secs(1);
/// Longer than the default `backup.log_interval`.
const BACKUP_TIME: Duration = Duration::from_secs(35);

type Started = Result<(S3Service<Gateway>, Arc<RunningNode>), String>;

/// The node that operators use, and its peers. Clients use them all in turn.
pub(super) struct Node {
    slots: Vec<Slot>,
    requests: Cell<usize>,
}

/// A node that has no cluster yet.
pub(super) struct Waiting {
    _runtime: Host,
}

enum Slot {
    Down,
    Starting(JoinHandle<Started>, Host),
    Up(Box<Member>),
}

struct Member {
    s3: S3Service<Gateway>,
    running: Arc<RunningNode>,
    runtime: Host,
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

/// Whether jobs run on their timers. Otherwise the test steps them, and has installed its own clock.
pub(super) fn is_timed() -> bool {
    sim::is_active() && !raft_time::inherited().is_shared()
}

/// The pause between probes that cost a round trip to all peers. A simulation pays for probes, and hardly for waiting.
fn peer_poll() -> Duration {
    if sim::is_active() { POLL * 20 } else { POLL }
}

fn load(file: &Path) -> Config {
    let mut config = Loader::new()
        .file(file)
        .load()
        .unwrap_or_else(|problems| panic!("{problems}"))
        .config;
    if !is_timed() {
        // Every backup step writes what has changed.
        config.node.backup.log_interval = Duration::ZERO;
    }
    config
}

/// Starts a node on a new host of its name. The threads of a real host get `clock`.
fn launch(file: &Path, clock: &Arc<FakeClock>) -> (JoinHandle<Started>, Host) {
    let config = load(file);
    let schedule = if is_timed() {
        Schedule::Timed
    } else if config.node.cluster.is_some() {
        Schedule::SteppedWithPeers
    } else {
        Schedule::Stepped
    };
    let clock = Arc::clone(clock);
    let runtime = Host::with_thread_start(config.node.name.as_str(), move || clock.install());
    (runtime.spawn(assemble(config, schedule)), runtime)
}

async fn assemble(config: Config, schedule: Schedule) -> Started {
    let assembly = NodeAssembly {
        observer: Arc::new(Unobserved),
    };
    let started = Box::pin(assembly.start_with(config, schedule)).await;
    started.map_err(|error| node_server::lifecycle::chain(&*error))
}

impl Waiting {
    pub(super) fn start(file: &Path, clock: &Arc<FakeClock>, socket: &Path) -> Self {
        let (_, runtime) = launch(file, clock);
        sim::wait(PATIENCE, POLL, || socket.exists().then_some(())).unwrap();
        Self { _runtime: runtime }
    }
}

impl Slot {
    fn member(&self) -> Option<&Member> {
        match self {
            Self::Up(member) => Some(member),
            Self::Down | Self::Starting(..) => None,
        }
    }

    /// Adopts a finished start. The error is why a real process would have exited.
    fn poll(&mut self) -> Result<(), String> {
        *self = match std::mem::replace(self, Self::Down) {
            Self::Starting(start, runtime) if start.is_finished() => {
                let (s3, running) = runtime.block_on(start).unwrap()?;
                Self::Up(Box::new(Member { s3, running, runtime }))
            }
            other => other,
        };
        let failure = self
            .member()
            .and_then(|member| member.running.failed().now_or_never());
        failure.map_or(Ok(()), |failure| Err(failure.to_string()))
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

    fn job(&self, name: &str) -> SteppedJob {
        self.jobs().into_iter().find(|job| job.name == name).unwrap()
    }

    /// Applies everything that is committed.
    fn catch_up(&self) -> View {
        sim::wait(PATIENCE, POLL, || {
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
        let starts: Vec<_> = files.iter().map(|file| launch(file, clock)).collect();
        let slots = starts.into_iter().map(|(start, runtime)| {
            let started = runtime.block_on(async { tokio::time::timeout(PATIENCE, start).await });
            let (s3, running) = started.expect("the node starts").unwrap().unwrap();
            runtime.block_on(running.settings.follow()).unwrap();
            Slot::Up(Box::new(Member { s3, running, runtime }))
        });
        let node = Self {
            slots: slots.collect(),
            requests: Cell::new(0),
        };
        if files.len() > 1 {
            sim::wait(PATIENCE, peer_poll(), || {
                node.own().sees_voters(files.len()).then_some(())
            })
            .expect("all nodes vote");
        }
        if !is_timed() {
            node.confirm_time(clock);
        }
        node
    }

    /// Ends a member at once. Unlike after SIGKILL, its destructors run.
    pub(super) fn kill(&mut self, index: usize) {
        if let Slot::Up(member) = std::mem::replace(&mut self.slots[index], Slot::Down) {
            let Member { s3, running, runtime } = *member;
            let _host = runtime.enter();
            // A reference cycle through the parts would keep the database locked.
            let parts = running.parts.lock().take();
            drop((parts, s3, running));
        }
    }

    /// Shuts a member down, as SIGTERM does.
    pub(super) fn stop(&mut self, index: usize) {
        if let Some(Member { runtime, running, .. }) = self.slots[index].member() {
            runtime.block_on(running.prepare_stop());
            runtime.block_on(running.stop());
        }
        self.kill(index);
    }

    /// Begins to start a simulated member, which may be new. [`Self::poll_members`] adopts it.
    pub(super) fn boot(&mut self, index: usize, file: &Path) {
        if index >= self.slots.len() {
            self.slots.resize_with(index + 1, || Slot::Down);
        }
        self.kill(index);
        let (start, runtime) = launch(file, &Arc::default());
        self.slots[index] = Slot::Starting(start, runtime);
    }

    /// Adopts the members that have started. Kills those that have failed, and returns them with the reason.
    pub(super) fn poll_members(&mut self) -> Vec<(usize, String)> {
        let mut exited = Vec::new();
        for index in 0..self.slots.len() {
            if let Err(reason) = self.slots[index].poll() {
                self.kill(index);
                exited.push((index, reason));
            }
        }
        exited
    }

    pub(super) fn is_up(&self, index: usize) -> bool {
        self.slots.get(index).and_then(Slot::member).is_some()
    }

    /// Those that are up.
    fn members(&self) -> impl Iterator<Item = &Member> {
        self.slots.iter().filter_map(Slot::member)
    }

    /// Adds the progress of each member to the digest of the run.
    pub(super) fn trace(&self) {
        for member in self.members() {
            let applied = member.running.metadata.local().applied_index();
            sim::trace(&format!("applied {applied:?}"));
        }
    }

    /// Makes up the downtime, so that expiry follows the test's clock.
    fn confirm_time(&self, clock: &FakeClock) {
        self.commit(self.own().read_clocks().set_expiry(clock.now()));
        for member in self.members() {
            // No job runs by itself, so this starts the measurement.
            member.read_clocks();
        }
    }

    fn own(&self) -> &Member {
        self.members().next().expect("a node is up")
    }

    /// Waits until every node can use these backends.
    pub(super) fn await_backends(&self, names: &[&str]) {
        for member in self.members() {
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
                sim::wait(PATIENCE, peer_poll(), || is_ready().then_some(())).expect(name);
            }
        }
    }

    pub(super) fn reload(&self, files: &[PathBuf]) {
        for (slot, file) in self.slots.iter().zip(files) {
            let Some(member) = slot.member() else { continue };
            let config = load(file);
            member.catch_up();
            let host = member.runtime.enter();
            member.running.reconfigure_node(&config.node).unwrap();
            drop(host);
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
        for member in self.members() {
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
        if is_timed() {
            sim::sleep(JOB_TIME);
            return;
        }
        for member in self.members() {
            if name == "report" {
                member.catch_up();
            }
            member.runtime.block_on(member.job(name).step());
        }
    }

    /// Steps a job on every simulated member while `command` runs.
    pub(super) fn run_job_during<T>(&self, name: &str, command: impl FnOnce() -> T) -> T {
        if is_timed() {
            return command();
        }
        let is_done = Arc::new(AtomicBool::new(false));
        let repeat = |member: &Member| {
            let job = member.job(name);
            let is_done = Arc::clone(&is_done);
            member.runtime.spawn(async move {
                while !is_done.load(Ordering::Relaxed) {
                    job.step().await;
                    tokio::time::sleep(STEP_PAUSE).await;
                }
            })
        };
        let tasks: Vec<_> = self.members().map(repeat).collect();
        let result = command();
        is_done.store(true, Ordering::Relaxed);
        for task in tasks {
            sim::finish(task);
        }
        result
    }

    pub(super) fn with_keys<T>(&self, call: impl AsyncFnOnce(&node_storage::keys::BucketKeys) -> T) -> T {
        let own = self.own();
        own.catch_up();
        own.runtime.block_on(call(&own.running.keys))
    }

    pub(super) fn expose_keys(&self) {
        let Member { runtime, running, .. } = self.own();
        runtime.block_on(running.keys.mark_exposed()).unwrap();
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
        if is_timed() {
            sim::sleep(BACKUP_TIME);
            return Ok(());
        }
        for member in self.members() {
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
        for member in self.members() {
            member.running.epochs.rotate();
        }
    }

    /// `line` is a method and a target.
    pub(super) fn send(
        &self,
        key: (&str, &str),
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        self.handle(signed(key, line, headers, body))
    }

    /// Starts a request on one member, unless that is down. A kill cancels the task, and leaves the outcome unknown.
    pub(super) fn begin(
        &self,
        index: usize,
        key: (&str, &str),
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Option<JoinHandle<Response>> {
        let member = self.slots.get(index)?.member()?;
        let request = signed(key, line, headers, body);
        Some(member.runtime.spawn(respond(member.s3.clone(), request)))
    }

    pub(super) fn handle(&self, request: Request<Full<Bytes>>) -> Response {
        self.requests.update(|count| count + 1);
        let turn = self.requests.get() % self.members().count().max(1);
        let member = self.members().nth(turn).expect("a node is up");
        member.runtime.block_on(respond(member.s3.clone(), request))
    }
}

fn signed(
    (key, secret): (&str, &str),
    line: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Request<Full<Bytes>> {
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
    request
}

async fn respond(s3: S3Service<Gateway>, request: Request<Full<Bytes>>) -> Response {
    let line = format!("{} {}", request.method(), request.uri().path());
    let (head, body) = Box::pin(s3.handle(request)).await.into_parts();
    let body = body.collect().await;
    let response = Response {
        status: if body.is_ok() { head.status.as_u16() } else { 500 },
        headers: head.headers,
        body: body.map(|body| body.to_bytes()).unwrap_or_default(),
    };
    let version = ["etag", "x-amz-version-id"].map(|name| response.header(name));
    sim::trace(&format!("{line}: {} {version:?}", response.status));
    response
}

impl Drop for Node {
    fn drop(&mut self) {
        if sim::is_active() && std::thread::panicking() {
            // A second panic would abort the process.
            std::mem::forget(std::mem::take(&mut self.slots));
        }
        let stop = |member: &Member| {
            let running = Arc::clone(&member.running);
            member.runtime.spawn(async move { running.stop().await })
        };
        let stops: Vec<_> = self.members().map(stop).collect();
        for (member, stop) in self.members().zip(stops) {
            member.runtime.block_on(stop).unwrap();
        }
        for index in 0..self.slots.len() {
            self.kill(index);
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
