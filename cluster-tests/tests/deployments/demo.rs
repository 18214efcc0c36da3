//! The demo, end to end: it starts three nodes, prints messages to standard error and `ready` to standard output, and
//! leaves nothing behind.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use cluster_tests::hooks::{self, Hooks};
use cluster_tests::port::Port;
use cluster_tests::{Client, backend, node, tools, wait};
use cluster_tests_kit::process;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdout, Command};

/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(90);

/// A demo that runs.
pub(crate) struct Demo {
    process: Child,
    out: Lines<BufReader<ChildStdout>>,
    words: Lines<BufReader<ChildStderr>>,
    /// Its output up to `ready`.
    welcome: String,
    pub(crate) client: [Client; 3],
    pub(crate) access_key: String,
    pub(crate) secret_key: String,
    /// Its nodes inherit one folder, in which the last to start serves the inventory.
    hooks: Hooks,
    backends: [PathBuf; 2],
}

/// Three nodes have their listeners at these distances.
pub(crate) type Ports = [Port; 12];

pub(crate) fn ports() -> Ports {
    Port::reserve_group([0, 1, 2, 100, 101, 102, 200, 201, 202, 300, 301, 302])
}

fn command(data: &Path, ports: &Ports) -> Command {
    let mut command = Command::new(node::binary());
    command
        .args(["demo", "--port", &ports[0].address().port().to_string(), "--data"])
        .arg(data);
    command
}

impl Demo {
    async fn start(data: &Path, ports: &Ports) -> Self {
        Self::run(&mut command(data, ports), data, ports).await
    }

    /// A demo that deletes garbage at once, for tests that delete or replace objects before the final audit.
    pub(crate) async fn start_collecting(home: &Path, ports: &Ports) -> Self {
        let (data, overlay) = (home.join("data"), home.join("overlay.yaml"));
        let endpoint = format!("http://{}", ports[0].address());
        let settings = serde_json::json!({
            "garbage": {"min_age": "0s", "interval": "300ms"},
            // Both would keep deleted bytes for a day.
            "history": {"window": "0s"},
            "backup": {"enabled": false},
            // For the rules of the bucket `archive`, which stays empty.
            "targets": [
                {"name": "hook", "type": "webhook", "endpoint": endpoint, "grants": [{"bucket": "archive"}]},
                {
                    "name": "second-site", "type": "s3", "endpoint": endpoint,
                    "access_key_id": "nobody", "secret_access_key": "an-unused-secret",
                    "grants": [{"bucket": "archive", "destination": "two"}],
                },
            ],
        });
        std::fs::write(&overlay, settings.to_string()).unwrap();
        Self::run(command(&data, ports).arg("--config").arg(overlay), &data, ports).await
    }

    async fn run(command: &mut Command, data: &Path, ports: &Ports) -> Self {
        let hooks = Hooks::make();
        let mut process = command
            .env(hooks::VARIABLE, hooks.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut out = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut words = BufReader::new(process.stderr.take().unwrap()).lines();
        let mut welcome = String::new();
        loop {
            let line = wait::within("a word of the demo", PATIENCE, words.next_line());
            let line = line
                .await
                .unwrap()
                .unwrap_or_else(|| panic!("it ended:\n{welcome}"));
            welcome += &format!("{line}\n");
            if line.starts_with("Ctrl-C") {
                break;
            }
        }
        let ready = wait::within("the demo", PATIENCE, out.next_line()).await.unwrap();
        assert_eq!(ready.as_deref(), Some("ready"), "{welcome}");
        let word = |name: &str| {
            let line = welcome.lines().find_map(|line| line.trim().strip_prefix(name));
            line.unwrap_or_else(|| panic!("no {name} in\n{welcome}"))
                .trim()
                .to_owned()
        };
        let (access_key, secret_key) = (word("access key"), word("secret key"));
        let client = [0, 1, 2].map(|node| Client::new(ports[node].address(), &access_key, &secret_key));
        Self {
            process,
            out,
            words,
            welcome,
            client,
            access_key,
            secret_key,
            hooks,
            backends: ["backend-1", "backend-2"].map(|name| data.join(name)),
        }
    }

    /// The process of a node, from 1, as the demo tells it.
    fn pid(&self, node: usize) -> u32 {
        let line = self
            .welcome
            .lines()
            .find(|line| line.contains(&format!("node-{node} ")));
        let (_, rest) = line.unwrap().split_once("(pid ").unwrap();
        rest.trim_end_matches(')').parse().unwrap()
    }

    /// Waits for a line that the demo says to its user.
    async fn says(&mut self, what: &str) -> String {
        wait::within(what, PATIENCE, async {
            loop {
                let line = self
                    .words
                    .next_line()
                    .await
                    .unwrap()
                    .expect("a demo that goes on");
                if line.contains(what) {
                    return line;
                }
            }
        })
        .await
    }

    /// Audits the backends, sends a signal, waits for the exit and checks for unexpected output.
    pub(crate) async fn end(mut self, signal: &str) -> ExitStatus {
        self.hooks
            .audit(&self.backends.each_ref().map(PathBuf::as_path))
            .await;
        process::signal(self.process.id().unwrap(), signal).unwrap();
        let status = wait::within("the end of the demo", PATIENCE, self.process.wait());
        let status = status.await.unwrap();
        let mut more = String::new();
        self.out.into_inner().read_to_string(&mut more).await.unwrap();
        assert_eq!(more, "", "standard output carries `ready` and nothing else");
        status
    }
}

/// Waits until no process uses this data directory. An exiting process loses its command line before it closes its
/// ports.
async fn alone(data: &Path, ports: &Ports) {
    wait::until("the end of every node", PATIENCE, || async {
        let left = processes_on(data);
        if left.is_empty() {
            Ok(())
        } else {
            Err(format!("{left:?}"))
        }
    })
    .await;
    wait::until("free ports", PATIENCE, || async {
        let addresses = ports.iter().map(Port::address);
        let taken: Vec<_> = addresses
            .filter(|address| TcpListener::bind(address).is_err())
            .collect();
        if taken.is_empty() {
            Ok(())
        } else {
            Err(format!("{taken:?}"))
        }
    })
    .await;
}

fn processes_on(data: &Path) -> Vec<PathBuf> {
    let data = data.to_str().unwrap();
    let processes = fs::read_dir("/proc").unwrap().map(|entry| entry.unwrap().path());
    processes
        .filter(|process| {
            // A process may end while it is looked at.
            fs::read_to_string(process.join("cmdline")).is_ok_and(|line| line.contains(data))
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_node_demo_survives_node_kill_and_restarts() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("demo");
    let ports = ports();
    let mut demo = Demo::start(&data, &ports).await;
    demo.client[0].put("/demo/kept", "by all").await.expect(200);

    process::signal(demo.pid(2), "KILL").unwrap();
    for survivor in [0, 2] {
        let answer = demo.client[survivor].get("/demo/kept").await;
        assert_eq!(answer.expect(200).text(), "by all");
    }
    let again = demo.says("node-2 is ready again").await;
    assert_eq!(
        demo.client[1].get("/demo/kept").await.expect(200).text(),
        "by all"
    );
    assert!(
        !again.contains(&format!("pid {})", demo.pid(2))),
        "another process: {again}"
    );

    assert!(demo.end("INT").await.success());
    alone(&data, &ports).await;

    let second = Demo::start(&data, &ports).await;
    assert_eq!(
        second.client[2].get("/demo/kept").await.expect(200).text(),
        "by all"
    );
    // However the demo ends, no node outlives it; and the next one starts all the same.
    assert!(!second.end("KILL").await.success());
    alone(&data, &ports).await;
    let third = Demo::start(&data, &ports).await;
    assert_eq!(
        third.client[0].get("/demo/kept").await.expect(200).text(),
        "by all"
    );
    wait::until(
        "one object on each backend and nothing else",
        PATIENCE,
        || async {
            let lies_there = third.backends.each_ref().map(|folder| backend::attempts(folder));
            lies_there
                .iter()
                .all(|attempts| attempts.len() == 1)
                .then_some(())
                .ok_or(format!("{lies_there:?}"))
        },
    )
    .await;
    assert!(third.end("TERM").await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_commands_work_and_processes_hide_the_secret() {
    const TEST: &str = "demo_commands_work_and_processes_hide_the_secret";
    const SECRET: &str = "a-secret-of-the-user's-own-0123456789";
    let Some(aws) = tools::find_or_skip(TEST, "aws") else {
        return;
    };
    let folder = TempDir::new().unwrap();
    let (data, overlay) = (folder.path().join("demo"), folder.path().join("overlay.yaml"));
    fs::write(&overlay, "logging: {level: trace, format: json}\n").unwrap();
    let ports = ports();
    let mut command = command(&data, &ports);
    command
        .arg("--config")
        .arg(&overlay)
        .env("HOLDFAST_DEMO_ACCESS_KEY", "the-users-own-key")
        .env("HOLDFAST_DEMO_SECRET_KEY", SECRET);
    let demo = Demo::run(&mut command, &data, &ports).await;

    let (_, lines) = demo.welcome.split_once("Try it:").unwrap();
    let (lines, _) = lines.split_once("Kill a node").unwrap();
    let path = std::env::join_paths(
        std::iter::once(aws.parent().unwrap().to_owned())
            .chain(std::env::split_paths(&std::env::var_os("PATH").unwrap())),
    );
    let mut shell = tools::command(Path::new("/bin/sh"), folder.path());
    shell.args(["-e", "-c", lines]).env("PATH", path.unwrap());
    let listed = tools::succeed_within(&mut shell, PATIENCE);
    assert!(listed.contains("hello.txt"), "{listed}");
    let line = demo
        .welcome
        .lines()
        .find(|line| line.ends_with(" status"))
        .unwrap();
    let status = Command::new("sh").args(["-c", line]).output().await.unwrap();
    assert!(
        String::from_utf8_lossy(&status.stdout).contains("node-3"),
        "{status:?}"
    );

    let logs = (1..=3).map(|node| data.join(format!("node-{node}.log")));
    for log in logs {
        let log = fs::read_to_string(log).unwrap();
        assert!(log.starts_with('{'), "the overlay is for every node:\n{log}");
        assert!(!log.contains(SECRET));
    }
    let nodes = (1..=3).map(|node| demo.pid(node));
    for pid in nodes.chain(demo.process.id()) {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap();
        let line = String::from_utf8_lossy(&line).into_owned();
        assert!(line.contains("demo") && !line.contains(SECRET), "{line}");
    }
    assert!(demo.end("INT").await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demo_that_cannot_have_its_ports_starts_nothing_and_says_what_to_do() {
    let ports = ports();
    // Of a peer, and of an admin.
    for taken in [&ports[4], &ports[7]] {
        refused_without(taken, &ports).await;
    }
}

async fn refused_without(port: &Port, ports: &Ports) {
    let folder = TempDir::new().unwrap();
    let _taken = std::net::TcpListener::bind(port.address()).unwrap();
    let demo = command(&folder.path().join("demo"), ports).output();
    let demo = wait::within("the end of the demo", PATIENCE, demo).await.unwrap();
    let words = String::from_utf8_lossy(&demo.stderr);
    assert_eq!(demo.status.code(), Some(1), "{words}");
    assert!(
        words.contains(&port.address().to_string()) && words.contains("--port"),
        "{words}"
    );
    assert!(!folder.path().join("demo/node-1").exists());
    assert!(!folder.path().join("demo/backend-1/.holdfast").exists());
    assert!(demo.stdout.is_empty());
}
