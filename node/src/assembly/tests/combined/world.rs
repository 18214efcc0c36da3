//! The node with its files and clock, and the oracle's knowledge of it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use api_admin::AdminConnection;
use base64::prelude::{BASE64_STANDARD, Engine};
use fastrand::Rng;
use raft_time::{Clock, FakeClock};
use raft_types::MillisUtc;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::UnixStream;

use super::classes::{CLASSES, COLD};
use super::cluster::{THREE_NODES, new_address};
use super::coverage::Coverage;
use super::model::{Name, Object, State, Version};
use super::node::{Node, Response, STEP_PAUSE, is_timed};
use super::past::PAST;
use super::runner;
use super::sim::{self, Host};
use super::standby::{self, STANDBY, Standby};
use super::timed::{self, TIMED, Timed};

pub(super) const OWNER: &str = "owner";
pub(super) const SECRET: &str = "secret-of-the-owner";
/// In January 2060. Requests check retention dates against the real time, so the fake time must be later.
const START: MillisUtc = MillisUtc(2_841_000_000_000);
pub(super) const DAY: Duration = Duration::from_hours(24);
/// Enough rounds of all jobs for the longest chain of work, the removal of a backend.
const ROUNDS: usize = 12;
/// With timed jobs, a longer time passes in jumps.
const LONGEST_SLEEP: Duration = Duration::from_mins(2);
/// Enough for an election, after a jump has fired every timeout.
const AFTER_JUMP: Duration = Duration::from_secs(10);

pub(super) struct World {
    pub(super) node: Option<Node>,
    pub(super) standby: Option<Standby>,
    pub(super) timed: Timed,
    folder: TempDir,
    pub(super) clock: Arc<FakeClock>,
    /// The peer address of each node; empty for a single node.
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) config: Value,
    pub(super) rng: Rng,
    pub(super) journal: Vec<String>,
    serial: u32,
    pub(super) fault: Option<Fault>,
    pub(super) coverage: Coverage,
    pub(super) model: State,
    /// The state after each action of this incarnation.
    pub(super) moments: Vec<Moment>,
    /// The automatic backup must have every change up to this time.
    pub(super) backed_up: u64,
    /// When an operator or an accident last gave a reason to shorten the restorable span.
    pub(super) span_cut: u64,
    /// When a new window, a purge or a loss last changed what earlier times show.
    pub(super) past_cut: u64,
    pub(super) backup_file: Option<Moment>,
    /// What each PUT has stored, with its time.
    pub(super) puts: Vec<(u64, Name, Object)>,
    /// Every body that was ever written under each key.
    pub(super) bodies: BTreeMap<String, BTreeSet<String>>,
    /// Every body that was ever in the cold class.
    pub(super) cold_bodies: BTreeSet<String>,

    pub(super) bucket_names: Vec<String>,
    pub(super) access_keys: BTreeMap<String, (String, String)>,
    pub(super) old_master_keys: Vec<Value>,
}

#[derive(Clone)]
pub(super) struct Moment {
    pub(super) time: u64,
    pub(super) state: State,
}

pub(super) enum Fault {
    Away(String),
    /// This key of a backend's settings is too low.
    Limit(usize, &'static str),
}

impl World {
    /// The files and base configuration of one node with two directories.
    pub(super) fn unstarted(seed: u64) -> Self {
        let clock = Arc::new(FakeClock::default());
        clock.set(START);
        if seed & TIMED == 0 {
            clock.install();
        }
        let mut world = Self {
            node: None,
            standby: None,
            timed: Timed::default(),
            // Syncs would take most of the time, and nothing here depends on them.
            folder: runner::scratch_folder(),
            clock,
            addresses: Vec::new(),
            config: Value::Null,
            rng: Rng::with_seed(seed),
            journal: Vec::new(),
            serial: 0,
            fault: None,
            coverage: Coverage::default(),
            model: State::default(),
            moments: Vec::new(),
            backed_up: 0,
            span_cut: 0,
            past_cut: 0,
            backup_file: None,
            puts: Vec::new(),
            bodies: BTreeMap::new(),
            cold_bodies: BTreeSet::new(),

            bucket_names: Vec::new(),
            access_keys: BTreeMap::new(),
            old_master_keys: Vec::new(),
        };
        world.config = json!({
            "node_name": "node",
            "data_dir": world.path("data"),
            "backends": [world.new_backend(), world.new_backend()],
            "remotes": [{"name": "remote", "path": world.new_folder("remote")}],
            "users": [{"name": OWNER, "access_key_id": OWNER, "secret_access_key": SECRET, "allowed_buckets": ["*"]}],
            "encryption": {"enabled": seed & (1 | super::named_keys::NAMED) > 0, "master_key": world.new_master_key()},
            "replication": {"factor": 1},
            "rebalance": {"strategy": "spread"},
            "garbage": {"min_age": "0s"},
            "background": {"share": 1},
            "disk_reserve": "1MiB",
            "backup": {"enabled": true, "restore_window": "0s"},
            "history": {"window": "off"},
            "integrity": {"enabled": false},
        });
        if seed & TIMED == 0 {
            // Stepped worlds do not run the task that ends the wait.
            world.config["garbage"]["cold_start_wait"] = json!("0s");
        }
        world
    }

    /// The lowest bits of the seed choose encryption, a restore window, single copies of backups, storage classes
    /// and three nodes. [`PAST`] turns history on. With [`TIMED`], the other bits only seed the choice of a world.
    pub(super) fn new(seed: u64) -> Self {
        let mut world = Self::unstarted(seed);
        if seed & TIMED > 0 {
            sim::set_disks(timed::disks::space, timed::disks::access);
            timed::configure(&mut world, seed);
            world.start();
            timed::after_action(&mut world);
            return world;
        }
        world.config["backup"]["restore_window"] = json!(if seed & 2 > 0 { "24h" } else { "0s" });
        world.config["backup"]["copies"] = json!(if seed & 4 > 0 { 1 } else { 2 });
        if seed & PAST > 0 {
            world.config["history"] = json!({"window": "24h"});
        }
        if seed & CLASSES > 0 {
            world.configure_classes();
        }
        if seed & THREE_NODES > 0 {
            world.addresses.extend([(); 3].map(|()| new_address()));
            world.configure_cluster();
        }
        if seed & STANDBY > 0 {
            world.standby = Some(Standby::start(&mut world));
        }
        world.start();
        super::clients::create_bucket(&mut world);
        if seed & STANDBY > 0 {
            standby::replicate(&mut world);
        }
        world.settle();
        world.end_action();
        world
    }

    pub(super) fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn new_name(&mut self, kind: &str) -> String {
        self.serial += 1;
        format!("{kind}{}", self.serial)
    }

    pub(super) fn new_folder(&self, name: &str) -> PathBuf {
        std::fs::create_dir_all(self.path(name)).unwrap();
        self.path(name)
    }

    pub(super) fn new_backend(&mut self) -> Value {
        let name = self.new_name("disk");
        json!({"name": name, "path": self.new_folder(&name)})
    }

    pub(super) fn new_master_key(&mut self) -> String {
        self.serial += 1;
        BASE64_STANDARD.encode(node_storage::testing::bytes(self.serial.into(), 32))
    }

    /// Short or of several chunks, and unlike every other body.
    pub(super) fn new_body(&mut self) -> Vec<u8> {
        let length = self.rng.choice([0, 100, 5_000, 70_000]).unwrap();
        if self.has_classes() && self.rng.bool() {
            return self.new_text(length);
        }
        [
            self.new_name("body").as_bytes(),
            &node_storage::testing::bytes(self.rng.u64(..), length),
        ]
        .concat()
    }

    /// A body that compresses to about half, unlike every other body.
    pub(super) fn new_text(&mut self, length: usize) -> Vec<u8> {
        let mut text = self.new_name("body").into_bytes();
        let noise = node_storage::testing::bytes(self.rng.u64(..), length);
        text.extend(noise.iter().map(|byte| b'a' + byte % 16));
        text
    }

    pub(super) fn backends(&mut self) -> &mut Vec<Value> {
        self.config["backends"].as_array_mut().unwrap()
    }

    pub(super) fn any_backend(&mut self) -> String {
        let backend = self
            .rng
            .choice(self.config["backends"].as_array().unwrap())
            .unwrap();
        backend["name"].as_str().unwrap().to_owned()
    }

    pub(super) fn any_bucket(&mut self) -> Option<String> {
        self.rng.choice(self.model.buckets.keys()).cloned()
    }

    pub(super) fn any_version(&mut self) -> Option<(Name, Version)> {
        self.rng.choice(self.model.versions())
    }

    pub(super) fn note(&mut self, text: &str) {
        self.log(&format!("    {text}"));
    }

    pub(super) fn log(&mut self, line: &str) {
        if runner::prints_journal() {
            sim::print(line);
        }
        self.journal.push(line.to_owned());
    }

    pub(super) fn write_config(&self) -> PathBuf {
        self.write_configs().swap_remove(0)
    }

    /// Starts or restarts the node.
    pub(super) fn start(&mut self) {
        self.node = None;
        self.node = Some(Node::start(&self.write_configs(), &self.clock));
        if let Some(standby) = &self.standby {
            standby.connect(self.node());
        }
        if self.is_cluster() {
            // The disks of a node that has started later are attached in the background.
            let backends = self.config["backends"].as_array().unwrap().iter();
            let mut names: Vec<_> = backends
                .map(|backend| backend["name"].as_str().unwrap())
                .collect();
            names.retain(|name| self.path(name).join(".holdfast").exists());
            self.node().await_backends(&names);
        }
    }

    pub(super) fn reload(&self) {
        self.node().reload(&self.write_configs());
    }

    pub(super) fn send(&self, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        self.node().send((OWNER, SECRET), line, headers, body)
    }

    pub(super) fn get(&self, target: &str) -> Response {
        self.send(&format!("GET {target}"), &[], b"")
    }

    /// Sends a request that must succeed, unless a backend has a fault.
    pub(super) fn change(&mut self, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Option<Response> {
        let response = self.send(line, headers, body);
        self.note(&format!("{line}: {}", response.status));
        (response.status < 500 || self.fault.is_none()).then(|| response.ok())
    }

    pub(super) fn admin_line(&mut self, words: &str) -> String {
        self.note(&format!("admin {words}"));
        self.node().run_job("report");
        format!(
            "holdfast admin --json --data-dir {} {words}",
            self.path("data").display()
        )
    }

    /// Runs a command that must exit with 0. Only `status` and `object verify` may report problems.
    pub(super) fn admin(&mut self, words: &str) -> Value {
        let (code, output) = crate::cli::captured::run_with_code(&self.admin_line(words)).unwrap();
        let is_report = words == "status" || words.starts_with("object verify");
        assert!(code == ExitCode::SUCCESS || is_report, "{words}: {output}");
        serde_json::from_str(&output).unwrap_or_default()
    }

    /// Whether `status` has a finding with this code.
    pub(super) fn reports(&mut self, code: &str) -> bool {
        let status = self.admin("status");
        let findings = status["health"]["assessment"]["findings"].as_array().unwrap();
        findings.iter().any(|found| found["code"] == code)
    }

    /// Runs a command at one node, which may be down.
    pub(super) fn try_admin_at(&mut self, index: usize, words: &str) -> Result<String, String> {
        self.note(&format!("admin at {index}: {words}"));
        let data = self.own_path("data", index);
        crate::cli::captured::run(&format!(
            "holdfast admin --json --data-dir {} {words}",
            data.display()
        ))
    }

    /// Uses the admin API, for what the command line does not write to standard output.
    pub(super) fn call_admin<T>(&self, call: impl AsyncFnOnce(AdminConnection) -> T) -> T {
        Host::new("operator").block_on(async {
            let stream = UnixStream::connect(self.path("data/admin.sock")).await.unwrap();
            call(AdminConnection::over(stream).await.unwrap()).await
        })
    }

    /// Runs a command that waits for a job.
    pub(super) fn admin_beside(&mut self, job: &str, words: &str) -> Result<String, String> {
        let line = self.admin_line(words);
        if sim::is_active() {
            return self
                .node()
                .run_job_during(job, || crate::cli::captured::run(&line));
        }
        let command = std::thread::spawn(move || crate::cli::captured::run(&line));
        while !command.is_finished() {
            self.node().run_job(job);
            std::thread::sleep(STEP_PAUSE);
        }
        command.join().unwrap()
    }

    pub(super) fn now(&self) -> u64 {
        if is_timed() {
            sim::now()
        } else {
            self.clock.now().0
        }
    }

    pub(super) fn advance(&self, time: Duration) {
        if !is_timed() {
            self.clock.advance(time);
            return;
        }
        let mut left = time;
        while left > LONGEST_SLEEP {
            // Scrub makes up no more than a day.
            let part = left.min(DAY);
            sim::jump(part - AFTER_JUMP);
            sim::sleep(AFTER_JUMP);
            left -= part;
        }
        sim::sleep(left);
    }

    /// Runs all jobs and the backup until they change nothing more. Work that is blocked may keep retrying.
    pub(super) fn settle(&mut self) {
        let rounds = if is_timed() { 1 } else { ROUNDS };
        for _ in 0..rounds {
            let before = self.node().view().applied_index();
            self.advance(Duration::from_secs(1));
            for job in self.node().jobs() {
                self.node().run_job(job.name);
            }
            self.node().back_up();
            if self.node().view().applied_index() == before {
                break;
            }
        }
        self.backed_up = self.now();
    }

    pub(super) fn end_quarantines(&mut self) {
        for quarantine in self.admin("quarantine").as_array().unwrap() {
            self.admin(&format!("quarantine end {} --yes", quarantine["incarnation"]));
            self.span_cut = self.now();
        }
    }

    /// Compares what clients see with the model.
    pub(super) fn check(&self) {
        self.node().check_census();
        let mut seen = self.observe();
        if matches!(self.fault, Some(Fault::Away(_))) {
            for (name, _) in seen.versions().iter().filter(|(_, version)| version.is_lost()) {
                seen.object(name).unwrap().body = self.model.get(name).and_then(Version::body).cloned();
            }
            for name in seen.lost_in_snapshots() {
                let expected = &self.model.buckets[&name.bucket].snapshots[&name.id][&name.key];
                seen.in_snapshot(&name).body.clone_from(&expected.body);
            }
        }
        if seen != self.model {
            let missing = Vec::from_iter(&self.model.facts() - &seen.facts()).join("\n  ");
            let unexpected = Vec::from_iter(&seen.facts() - &self.model.facts()).join("\n  ");
            panic!("expected:\n  {missing}\nseen:\n  {unexpected}");
        }
    }

    pub(super) fn end_action(&mut self) {
        self.check();
        self.record_coverage();
        for (name, version) in self.model.versions() {
            if version.class() == COLD {
                self.cold_bodies.extend(version.body().cloned());
            }
            self.bodies
                .entry(name.key)
                .or_default()
                .extend(version.body().cloned());
        }
        self.moments.push(self.moment());
        self.advance(Duration::from_secs(1));
    }

    pub(super) fn moment(&self) -> Moment {
        Moment {
            time: self.now(),
            state: self.model.clone(),
        }
    }
}
