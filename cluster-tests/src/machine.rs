//! Machines that are set up with `holdfast init` and `join`, as an operator does it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use bytes::Bytes;
use cluster_tests_kit::process::Process;
use http_body_util::{BodyExt, Empty};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tempfile::TempDir;

use crate::admin::{Said, admin_at};
use crate::port::Port;
use crate::{Client, node, tools, wait};

/// The limit for each wait.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// A directory with `etc` and `var`, and the node that runs in it.
pub struct Machine {
    /// The node name.
    pub name: String,
    folder: TempDir,
    /// S3, peer, admin and metrics.
    pub ports: [Port; 4],
    /// Dropping it kills the node.
    pub process: Option<Process>,
}

impl Machine {
    /// An empty machine.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            folder: TempDir::new().unwrap(),
            ports: [(); 4].map(|()| Port::reserve()),
            process: None,
        }
    }

    /// A path on the machine.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The program, with arguments separated by spaces.
    pub fn command(&self, words: &str) -> Command {
        let mut command = Command::new(node::binary());
        command
            .args(words.split(' '))
            .current_dir(self.folder.path())
            .env("HOLDFAST_CONTEXT", self.path("context"));
        command
    }

    /// `init` or `join` with this machine's name, directories and ports.
    pub fn setup(&self, words: &str) -> Command {
        let [s3, peer, admin, metrics] = self.ports.each_ref().map(|port| port.address().port());
        self.command(&format!("{words} --name {} --config-dir etc --state-dir var --listen 127.0.0.1 --s3-port {s3} --peer-port {peer} --admin-port {admin} --metrics-address 127.0.0.1:{metrics}", self.name))
    }

    /// Replaces text in the config file.
    pub fn configure(&self, from: &str, to: &str) {
        let yaml = fs::read_to_string(self.path("etc/config.yaml")).unwrap();
        assert!(yaml.contains(from), "{from:?} in {yaml}");
        fs::write(self.path("etc/config.yaml"), yaml.replace(from, to)).unwrap();
    }

    /// Starts the node.
    pub fn serve(&mut self) {
        self.serve_with(&[]);
    }

    /// Starts the node with these environment variables.
    pub fn serve_with(&mut self, variables: &[(&str, String)]) {
        let mut command = self.command("serve --config etc/config.yaml");
        command.envs(variables.iter().cloned());
        self.process = Some(Process::spawn(&mut command, &self.path("log")).unwrap());
    }

    /// The environment of a node whose wall clock follows [`set_clock`](Self::set_clock). Its monotonic clock stays real.
    pub fn clock_variables(&self) -> [(&'static str, String); 5] {
        [
            ("LD_PRELOAD", faketime().expect("libfaketime")),
            (
                "FAKETIME_TIMESTAMP_FILE",
                self.path("clock").display().to_string(),
            ),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ]
    }

    /// Sets the offset of that clock, such as `-13m`.
    pub fn set_clock(&self, offset: &str) {
        fs::write(self.path("clock.new"), format!("{offset}\n")).unwrap();
        fs::rename(self.path("clock.new"), self.path("clock")).unwrap();
    }

    /// Runs `holdfast admin` against its node.
    pub fn admin(&self, words: &str) -> Said {
        admin_at(&self.path("var/metadata"), &words.split(' ').collect::<Vec<_>>())
    }

    /// Waits until `status` finds no problem.
    pub async fn until_healthy(&self) {
        wait::until("a healthy cluster", PATIENCE, || async {
            let said = self.admin("status");
            (said.code == 0)
                .then_some(())
                .ok_or(format!("{}{}", said.out, said.words))
        })
        .await;
    }

    /// The files of the automatic backups on its disk.
    pub fn backups(&self) -> Vec<PathBuf> {
        let entries = |folder: PathBuf| {
            fs::read_dir(folder)
                .into_iter()
                .flatten()
                .map(|entry| entry.unwrap().path())
        };
        entries(self.path("var/objects/.holdfast/backups"))
            .flat_map(entries)
            .collect()
    }

    /// Sets up a cluster of this one machine, and returns its access key. It serves plain HTTP, as [`Client`] needs,
    /// unless `flags` has `--tls`.
    pub fn init(&self, flags: &str) -> [String; 2] {
        let scheme = if flags.contains("--tls") { "" } else { "--no-tls " };
        let output = tools::succeed(
            &mut self.setup(format!("init --address 127.0.0.1 --nodes 1 {scheme}{flags}").trim()),
        );
        let printed = String::from_utf8(output.stdout).unwrap();
        ["AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY="].map(|name| {
            printed
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
                .to_owned()
        })
    }

    /// An S3 client of its node.
    pub fn client(&self, [id, secret]: &[String; 2]) -> Client {
        Client::new(self.ports[0].address(), id, secret)
    }

    /// The sum of the series of a metric, or 0 if it has none.
    pub async fn metric(&self, name: &str) -> f64 {
        let http = HttpClient::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        let url = format!("http://{}/metrics", self.ports[3].address());
        let response = wait::within("the metrics", PATIENCE, http.get(url.parse().unwrap()))
            .await
            .unwrap();
        assert_eq!(response.status(), 200);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        node::sum_series(&String::from_utf8_lossy(&body), name).unwrap_or(0.0)
    }

    /// Repeats an admin command until it succeeds, and returns its output.
    pub async fn until_admin(&self, words: &str) -> String {
        wait::until(words, PATIENCE, || async {
            let said = self.admin(words);
            (said.code == 0).then_some(said.out).ok_or(said.words)
        })
        .await
    }

    /// Waits until `status` prints a finding with this code that contains `text`.
    pub async fn until_finding(&self, code: &str, text: &str) {
        let ending = format!("[{code}]");
        wait::until(text, PATIENCE, || async {
            let said = self.admin("status");
            let is_listed = said
                .out
                .lines()
                .any(|line| line.contains(text) && line.ends_with(&ending));
            is_listed
                .then_some(())
                .ok_or(format!("{}{}", said.out, said.words))
        })
        .await;
    }

    /// Waits until `status` prints `text`.
    pub async fn until_status(&self, text: &str) {
        wait::until(text, PATIENCE, || async {
            let said = self.admin("status");
            said.out
                .contains(text)
                .then_some(())
                .ok_or(format!("{}{}", said.out, said.words))
        })
        .await;
    }

    /// Returns the arguments of the `join` line from `nodes invite`.
    pub async fn invite(&self, flags: &str) -> String {
        let line = self.until_admin(format!("nodes invite {flags}").trim()).await;
        line.trim().strip_prefix("holdfast ").unwrap().to_owned()
    }

    /// Stops the node, runs a `join` line and starts the node. Returns the messages of `join`.
    pub fn join(&mut self, line: &str) -> String {
        self.process = None;
        let output = tools::succeed(&mut self.setup(line));
        self.serve();
        String::from_utf8(output.stderr).unwrap()
    }

    /// Kills the node and empties these directories.
    pub fn wipe(&mut self, folders: &[&str]) {
        self.process = None;
        for folder in folders {
            fs::remove_dir_all(self.path(folder)).unwrap();
            fs::create_dir(self.path(folder)).unwrap();
        }
    }

    /// Applies the output of `settings show` after `edit` has changed it.
    pub fn change_settings(&self, edit: impl FnOnce(&mut Value)) -> Said {
        let mut settings = self.admin("settings show --json").expect(0).json()["settings"].take();
        edit(&mut settings);
        fs::write(self.path("settings.yaml"), settings.to_string()).unwrap();
        self.admin(&format!(
            "settings apply {}",
            self.path("settings.yaml").display()
        ))
    }

    /// What the node has logged in all its runs.
    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }
}

/// The path of libfaketime, if it is installed.
pub fn faketime() -> Option<String> {
    let path = format!(
        "/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1",
        std::env::consts::ARCH
    );
    Path::new(&path).exists().then_some(path)
}

/// The message of a command that must exit with 1.
pub fn refusal(output: std::io::Result<Output>) -> String {
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).unwrap()
}

/// A running cluster that has grown from one machine, with the bucket `bucket`, and its access key.
pub async fn grown<const N: usize>() -> ([Machine; N], [String; 2]) {
    grown_with(|_| {}).await
}

/// Like [`grown`], but calls `configure` before the first machine starts.
pub async fn grown_with<const N: usize>(configure: impl FnOnce(&Machine)) -> ([Machine; N], [String; 2]) {
    let mut machines = std::array::from_fn(|index| Machine::new(&format!("node-{}", index + 1)));
    let key = machines[0].init("");
    machines[0].configure(
        "backup:\n",
        "garbage: {interval: 300ms, cold_start_wait: 0s}\nbackup:\n  log_interval: 1s\n",
    );
    configure(&machines[0]);
    machines[0].serve();
    for index in 1..N {
        let line = machines[index - 1].invite("").await;
        machines[index].join(&line);
    }
    if N >= 3 {
        machines[0].until_status("can survive 1 node failure").await;
    }
    for machine in &machines {
        machine.until_healthy().await;
    }
    machines[0].client(&key).put("/bucket", "").await.expect(200);
    (machines, key)
}
