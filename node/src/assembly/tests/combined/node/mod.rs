//! One run of the node and of its peers, each on a runtime of its own.

mod jobs;
mod requests;

use std::cell::Cell;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api_s3::s3::{RequestObserver, RequestRecord, S3Service};
use futures_util::FutureExt;
use node_config::{Config, Loader};
use node_server::lifecycle::Lifecycle;
use node_storage::jobs::Schedule;
use node_storage::objects::Gateway;
use raft::View;
use raft_machine::census::Census;
use raft_time::{Clock, FakeClock};
use raft_types::{Command, Outcome};
use tokio::task::JoinHandle;

pub(super) use self::jobs::STEP_PAUSE;
pub(super) use self::requests::{Response, elements};
use super::link::Link;
use super::sim::{self, Host};
use crate::assembly::{NodeAssembly, RunningNode};

/// Stands for one MiB in the sizes of extra requests, so that small objects take the parallel paths of large ones.
pub(super) const SIMULATED_MIB: u64 = 64 << 10;
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);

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
    if let Ok((_, running)) = &started
        && is_timed()
    {
        running.backends.scale_extra_sizes(SIMULATED_MIB);
    }
    started.map_err(|error| node_common::chain(&*error))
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

    /// The index of the member that leads.
    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |slot: &Slot| {
            slot.member()
                .is_some_and(|member| member.running.metadata.leads())
        };
        self.slots.iter().position(leads)
    }

    /// Waits until every member has applied all that is committed.
    pub(super) fn catch_up(&self) {
        for member in self.members() {
            member.catch_up();
        }
    }

    /// Waits until the leader has compared its history with every peer's since the last boot. No sweep deletes anything
    /// before that. The comparison runs on a timer, which a step of the test's clock does not fire.
    pub(super) fn await_compared_histories(&self) {
        let is_compared = |member: &Member| {
            let metadata = &member.running.metadata;
            metadata.leads() && metadata.handle().unconfirmed_node().is_none()
        };
        sim::wait(PATIENCE, POLL, || self.members().any(is_compared).then_some(()))
            .expect("the leader confirms the history of its peers");
    }

    /// Those that are up.
    fn members(&self) -> impl Iterator<Item = &Member> {
        self.slots.iter().filter_map(Slot::member)
    }

    /// The index of each member that is up, and the state that it has applied.
    pub(super) fn local_views(&self) -> Vec<(usize, View)> {
        let slots = self.slots.iter().enumerate();
        slots
            .filter_map(|(index, slot)| Some((index, slot.member()?.running.metadata.local())))
            .collect()
    }

    /// The counts that each member keeps must equal a scan.
    pub(super) fn check_census(&self) {
        for member in self.members() {
            if let Some((kept, view)) = member.running.metadata.handle().census(|| true).unwrap() {
                let scanned = Census::scan(&view, || true).unwrap().unwrap();
                assert_eq!(*kept, scanned, "the census differs from a scan");
            }
        }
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
            let mut config = load(file);
            // As the supervisor does, update the credentials that the backends have shared since the start.
            let secrets = member.running.config.lock().node.backend_secrets.clone();
            secrets.update(&config.node.backend_secrets);
            config.node.backend_secrets = secrets;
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
        node_common::chain(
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
