//! A test node: its directory, configuration and process.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_tests_kit::process::Process;
use http::Method;
use http_body_util::{BodyExt, Empty};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;

use crate::audit_duty::AuditDuty;
use crate::backend;
use crate::evidence::{self, Folder};
use crate::hooks::{self, Hooks};
use crate::port::Port;
use crate::proxy::Processes;
use crate::s3::Client;
use crate::store::Store;
use crate::wait;

/// How long a node may take to serve, or to end in order. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);
/// The key of the tests' user.
pub const ACCESS_KEY: &str = "TESTTESTTESTTESTTEST";
/// Its secret.
pub const SECRET_KEY: &str = "a-secret-of-the-tests-0123456789abcdefgh";

/// What a node says when it was asked for the digest of its state.
const DIGEST_LINE: &str = "computed state digest";
/// Names the binary to test instead of the one that was built beside the tests.
pub const BINARY: &str = "HOLDFAST_BINARY";

/// Turns off what keeps deleted data or sends requests by itself, so that the audit ends and tests can count. It is a
/// YAML merge, so a section that a test adds replaces the one here.
pub const UNPROTECTED: &str =
    "<<: {history: {window: off}, backup: {enabled: off}, integrity: {enabled: off}}\n";

/// Stands before the lines that a test adds to the configuration.
const EXTRA: &str = "# added by the test\n";

/// What a node is configured with beside what every test needs.
#[derive(Debug, Clone, Default)]
pub struct NodeConfig {
    /// Lines of YAML added at the end: further users, then sections.
    pub extra: String,
    /// Where the data directory lies; in the node's own folder by default.
    pub data_dir: Option<PathBuf>,
    /// Where the backend lies; in the node's own folder by default.
    pub backend: Option<PathBuf>,
    /// The file of the master key; a new one by default.
    pub master_key: Option<PathBuf>,
}

/// What the states of two nodes are compared by.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateDigest {
    /// The last log entry in it.
    pub index: u64,
    /// Equal for equal states.
    pub digest: String,
}

/// Lets a restarted cluster delete at once. Releases before 0.8.0 refuse the key.
const NO_COLD_START_WAIT: &str = "  cold_start_wait: 0s\n";

/// A node and the folder that it lives in.
#[derive(Debug)]
pub struct Node {
    folder: Folder,
    hooks: Hooks,
    port: Port,
    data_dir: PathBuf,
    backend: PathBuf,
    master_key: PathBuf,
    environment: Vec<(String, String)>,
    /// Another one than the binary under test.
    binary: Option<PathBuf>,
    process: Option<Process>,
    starts: usize,
    /// Its number in a cluster, and the process table of that cluster's router.
    routing: Option<(usize, Processes)>,
    http: HttpClient<hyper_util::client::legacy::connect::HttpConnector, Empty<bytes::Bytes>>,
    audit: Arc<AuditDuty>,
}

impl Node {
    /// Makes a node's folder and configuration; does not start it.
    pub fn prepare(config: &NodeConfig) -> Self {
        let folder = Folder::make();
        let data_dir = config
            .data_dir
            .clone()
            .unwrap_or_else(|| folder.path().join("data"));
        let backend = config
            .backend
            .clone()
            .unwrap_or_else(|| folder.path().join("backend"));
        fs::create_dir_all(&backend).expect("the backend's folder");
        let port = Port::reserve();
        let address = port.address();
        let key = config
            .master_key
            .clone()
            .unwrap_or_else(|| new_key(&folder.path().join("master.key")));
        let yaml = format!(
            "server:\n  listen_addr: \"{address}\"\n\
             data_dir: {data}\n\
             encryption:\n  enabled: true\n  master_key_file: {key}\n\
             backends:\n  - name: disk\n    type: fs\n    path: {backend}\n\
             garbage:\n{NO_COLD_START_WAIT}  min_age: 0s\n  interval: 20ms\n\
             sessions:\n  second_sweep_after: 1ms\n\
             {UNPROTECTED}\
             users:\n  - access_key_id: {ACCESS_KEY}\n    secret_access_key: {SECRET_KEY}\n    allowed_buckets: [\"*\"]\n\
             {EXTRA}{extra}",
            data = data_dir.display(),
            key = key.display(),
            backend = backend.display(),
            extra = config.extra,
        );
        write_private(&folder.path().join("holdfast.yaml"), yaml.as_bytes());
        let http = HttpClient::builder(TokioExecutor::new()).build_http();
        Self {
            folder,
            hooks: Hooks::make(),
            port,
            data_dir,
            audit: AuditDuty::of(&backend),
            backend,
            master_key: key,
            environment: Vec::new(),
            binary: None,
            process: None,
            starts: 0,
            routing: None,
            http,
        }
    }

    /// A running node that is ready.
    pub async fn start(config: &NodeConfig) -> Self {
        let mut node = Self::prepare(config);
        node.run();
        node.ready().await;
        node
    }

    /// Starts the process.
    pub fn run(&mut self) {
        self.run_with(Command::new(self.binary.clone().unwrap_or_else(binary)));
    }

    /// Starts the process from a `holdfast` command without arguments, which may set a working directory.
    pub fn run_with(&mut self, mut command: Command) {
        command
            .arg("serve")
            .arg("--config")
            .arg(self.folder.path().join("holdfast.yaml"))
            .env(hooks::VARIABLE, self.hooks.path())
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        let log = self.folder.path().join("holdfast.log");
        self.process = Some(Process::spawn(&mut command, &log).expect("the process"));
        self.starts += 1;
        if let Some((number, processes)) = &self.routing {
            processes.lock().unwrap().insert(*number, self.pid());
        }
    }

    /// Registers each future process with a router, as node `number`.
    pub(crate) fn route_as(&mut self, number: usize, processes: Processes) {
        self.routing = Some((number, processes));
    }

    pub(crate) fn has_restarted(&self) -> bool {
        self.starts > 1
    }

    /// Waits until it is ready.
    ///
    /// # Panics
    /// Its process ends.
    pub async fn ready(&mut self) {
        if let Some(status) = self.ready_or_ended().await {
            panic!("the node ended with {status}:\n{}", self.log());
        }
    }

    /// Waits until it is ready, or its process has ended by itself; then with its status.
    pub async fn ready_or_ended(&mut self) -> Option<ExitStatus> {
        let begun = Instant::now();
        loop {
            if let Some(status) = self.ended() {
                self.process = None;
                return Some(status);
            }
            if self.status_of("/health/ready").await == Some(200) {
                self.audit.incur();
                return None;
            }
            assert!(
                begun.elapsed() < PATIENCE,
                "the node is not ready:\n{}",
                self.log()
            );
            tokio::time::sleep(POLL).await;
        }
    }

    /// The status of its process once that has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let Process(child) = self.process.as_mut()?;
        child.try_wait().expect("the state of the process")
    }

    /// Waits until its process has ended by itself.
    pub async fn end(&mut self) -> ExitStatus {
        let exited = || std::future::ready(self.ended().ok_or_else(|| "it is running".to_owned()));
        let status = wait::until_every("the exit of the node", PATIENCE, POLL, exited).await;
        self.process = None;
        status
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// SIGTERM; waits for the end in order.
    pub async fn stop(&mut self) -> ExitStatus {
        self.signal("TERM");
        self.end().await
    }

    /// Puts another text in the place of the lines that the test added to the configuration, and has the
    /// node read it again. Returns when it has.
    pub async fn reload(&self, extra: &str) {
        let path = self.folder.path().join("holdfast.yaml");
        let yaml = fs::read_to_string(&path).expect("the configuration");
        let (base, _) = yaml.split_once(EXTRA).expect("the mark before the added lines");
        write_private(&path, format!("{base}{EXTRA}{extra}").as_bytes());
        self.reread().await;
    }

    /// Names these backends in its configuration, and no others.
    pub fn set_stores(&self, stores: &[&Store]) {
        let path = self.folder.path().join("holdfast.yaml");
        let yaml = fs::read_to_string(&path).expect("the configuration");
        let (before, rest) = yaml.split_once("\nbackends:\n").expect("a list of backends");
        let after: String = rest
            .split_inclusive('\n')
            .skip_while(|line| line.starts_with(' '))
            .collect();
        let items: String = stores.iter().map(|store| store.yaml()).collect();
        write_private(&path, format!("{before}\nbackends:\n{items}{after}").as_bytes());
    }

    /// Has it read its configuration again. Returns when it has.
    pub async fn reread(&self) {
        let reloads = || async { self.metric("s3o_config_reloads_total").await.unwrap_or(0.0) };
        let before = reloads().await;
        self.signal("HUP");
        wait::until("the reload", PATIENCE, || async {
            let after = reloads().await;
            (after > before).then_some(()).ok_or(format!("{after} reloads"))
        })
        .await;
    }

    /// Runs another binary than the one under test, or that one again, from the next start on.
    pub fn use_binary(&mut self, binary: Option<PathBuf>) {
        match (&self.binary, &binary) {
            (None, Some(_)) => self.configure(NO_COLD_START_WAIT, ""),
            (Some(_), None) => self.configure("\ngarbage:\n", &format!("\ngarbage:\n{NO_COLD_START_WAIT}")),
            _ => {}
        }
        self.binary = binary;
    }

    /// Sets a variable of its environment, for the next start.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.environment.retain(|(known, _)| known != name);
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Whether it was started and not killed since; its process may have ended by itself.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// SIGSTOP: it stands still, and its sockets stay open.
    pub fn pause(&self) {
        self.signal("STOP");
    }

    /// SIGCONT: it goes on, and does not know that it has slept.
    pub fn resume(&self) {
        self.signal("CONT");
    }

    /// Has it compute the digest of its state.
    pub async fn state_digest(&self) -> StateDigest {
        let told = self.digests().len();
        self.signal("USR1");
        wait::until("the digest of a state", PATIENCE, || async {
            let digests = self.digests();
            digests
                .get(told)
                .cloned()
                .ok_or(format!("{} digests are told", digests.len()))
        })
        .await
    }

    /// The digests that it has written into its log.
    fn digests(&self) -> Vec<StateDigest> {
        let log = self.log();
        let lines = log.lines().filter(|line| line.contains(DIGEST_LINE));
        let field = |line: &str, name: &str| {
            let rest = line.split_once(name)?.1;
            // `name=value`, or `"name":"value"`.
            let rest = rest.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric());
            Some(rest[..end.unwrap_or(rest.len())].to_owned())
        };
        lines
            .filter_map(|line| {
                Some(StateDigest {
                    index: field(line, "state_index")?.parse().ok()?,
                    digest: field(line, "state_digest")?,
                })
            })
            .collect()
    }

    /// Puts `to` in the place of `from` in its configuration, for the next start.
    ///
    /// # Panics
    /// `from` does not stand there exactly once.
    pub fn configure(&self, from: &str, to: &str) {
        let path = self.folder.path().join("holdfast.yaml");
        let yaml = fs::read_to_string(&path).expect("the configuration");
        assert_eq!(yaml.matches(from).count(), 1, "{from:?} in\n{yaml}");
        write_private(&path, yaml.replace(from, to).as_bytes());
    }

    /// Removes `history` from [`UNPROTECTED`]. A cluster below feature level 7 refuses that section.
    pub fn leave_history_unset(&self) {
        self.configure("history: {window: off}, ", "");
    }

    /// The id of its process.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("a running node").0.id()
    }

    /// Sends a signal to its process, such as `TERM`.
    pub fn signal(&self, name: &str) {
        self.process.as_ref().expect("a running node").signal(name);
    }

    /// Runs `holdfast admin` against this node. What it wrote to standard output, or what it said of its failure.
    ///
    /// # Errors
    /// The command has failed.
    pub async fn admin(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(binary());
        command
            .args(["admin", "--data-dir"])
            .arg(&self.data_dir)
            .args(arguments);
        let run = tokio::task::spawn_blocking(move || command.output());
        let output = run.await.expect("a thread").expect("holdfast admin");
        let said = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() {
            Ok(said(&output.stdout))
        } else {
            Err(said(&output.stderr))
        }
    }

    /// A client with the tests' key.
    pub fn client(&self) -> Client {
        Client::new(self.address(), ACCESS_KEY, SECRET_KEY)
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// Its data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The folder of its backend. In a cluster on node disks, the parent folder of all disks.
    pub fn backend(&self) -> &Path {
        &self.backend
    }

    /// The file of its master key.
    pub fn master_key(&self) -> &Path {
        &self.master_key
    }

    /// The folder of everything else of it.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Its failpoints and its inventory.
    pub fn hooks(&self) -> &Hooks {
        &self.hooks
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("holdfast.log")).unwrap_or_default()
    }

    /// Waits until it has logged these words. Lines reach the file a moment after what they tell of.
    pub async fn until_logged(&self, words: &str) {
        wait::until(words, PATIENCE, || async {
            let log = self.log();
            log.contains(words).then_some(()).ok_or(log)
        })
        .await;
    }

    /// The metrics as they are served.
    pub async fn metrics(&self) -> String {
        self.unsigned("/metrics").await.expect("metrics").1
    }

    /// The last line that it has logged: of a process that ended, why.
    pub fn last_words(&self) -> String {
        self.log().lines().last().unwrap_or_default().to_owned()
    }

    /// The status of an unsigned GET; `None` where nobody answers.
    pub async fn status_of(&self, path: &str) -> Option<u16> {
        Some(self.unsigned(path).await?.0)
    }

    /// The value of a metric that has one series, or the sum of its series.
    pub async fn metric(&self, name: &str) -> Option<f64> {
        let (_, text) = self.unsigned("/metrics").await?;
        sum_series(&text, name)
    }

    async fn unsigned(&self, path: &str) -> Option<(u16, String)> {
        let request = http::Request::builder()
            .method(Method::GET)
            .uri(format!("http://{}{path}", self.address()))
            .body(Empty::new())
            .ok()?;
        let response = tokio::time::timeout(Duration::from_secs(10), self.http.request(request))
            .await
            .ok()?
            .ok()?;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.ok()?.to_bytes();
        Some((status, String::from_utf8_lossy(&body).into_owned()))
    }

    /// Waits until nothing is left to delete, and asserts that the backend holds exactly what rows
    /// refer to: as many files and bytes as the metrics count, and under the keys that the state names.
    pub async fn assert_no_orphans(&self) {
        self.assert_no_orphans_in(&[self.backend()]).await;
    }

    /// As [`Node::assert_no_orphans`], where these folders are all its backends.
    pub async fn assert_no_orphans_in(&self, backends: &[&Path]) {
        self.assert_counted(backends, |_| true).await;
        // Earlier versions have no inventory.
        if self.binary.is_none() {
            self.hooks.audit(backends).await;
        }
        self.audit.discharge();
    }

    /// Requests a sweep if the scheduled ones have kept replicas. A file that they have not counted stays an orphan.
    pub async fn delete_kept_replicas(&self) {
        if self.has_kept_replicas().await {
            // The caller polls, and so repeats a refused request.
            let _ = self.admin(&["jobs", "run", "sweep"]).await;
        }
    }

    async fn has_kept_replicas(&self) -> bool {
        if let Ok(inventory) = self.hooks.inventory().await {
            return inventory.kept > 0;
        }
        // An optimized build has no inventory. Its status reports the same count, some seconds later.
        let series = r#"holdfast_status_findings{code="replicas-kept",severity="note"}"#;
        self.metric(series).await.is_some_and(|count| count > 0.0)
    }

    /// Lets the test end without an audit of this node's backends since its last start, and says why.
    pub fn waive_audit(&self, reason: &str) {
        eprintln!("no audit: {reason}");
        self.audit.discharge();
    }

    /// Waits until no garbage is left, and the metrics count exactly the files that pass `is_counted`.
    pub(crate) async fn assert_counted(&self, backends: &[&Path], is_counted: impl Fn(&Path) -> bool) {
        wait::until("a backend without orphans", PATIENCE, || async {
            let (_, text) = self.unsigned("/metrics").await.ok_or_else(|| "no metrics".to_owned())?;
            let metric = |name: &str| sum_series(&text, name).ok_or(format!("no metric {name}"));
            let replicas = metric("s3o_backend_replicas")?;
            let bytes = metric("s3o_quota_bytes_used")?;
            let garbage = metric("s3o_backend_garbage")?;
            let files: Vec<_> = backends
                .iter()
                .flat_map(|folder| [backend::attempts(folder), backend::unfinished(folder)])
                .flatten()
                .filter(|file| is_counted(&file.path))
                .collect();
            let size: u64 = files.iter().map(|file| file.size).sum();
            if garbage == 0.0 && files.len() as f64 == replicas && size as f64 == bytes {
                return Ok(());
            }
            self.delete_kept_replicas().await;
            Err(format!(
                "{} files with {size} bytes lie there; the state counts {replicas} replicas with {bytes} bytes \
                 and {garbage} attempts to delete",
                files.len()
            ))
        })
        .await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() && !evidence::is_kept() {
            eprintln!("--- log of the node at {} ---\n{}", self.address(), self.log());
        }
        self.kill();
    }
}

/// The binary under test: the one that `HOLDFAST_BINARY` names, or that was built beside the tests.
pub fn binary() -> PathBuf {
    if let Some(named) = std::env::var_os(BINARY) {
        return named.into();
    }
    cluster_tests_kit::build::binary("holdfast").expect("the binary; build it with `cargo build -p node`")
}

fn new_key(path: &Path) -> PathBuf {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("randomness");
    write_private(path, &bytes);
    path.to_owned()
}

fn write_private(path: &Path, content: &[u8]) {
    use std::io::Write;
    let mut file = fs::OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(path)
        .expect("a private file");
    file.write_all(content).expect("its content");
}

/// The sum of the series of a metric in Prometheus text.
pub(crate) fn sum_series(text: &str, name: &str) -> Option<f64> {
    let values: Vec<f64> = text
        .lines()
        .filter(|line| {
            line.strip_prefix(name)
                .is_some_and(|rest| rest.starts_with('{') || rest.starts_with(' '))
        })
        .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
        .collect();
    (!values.is_empty()).then(|| values.iter().sum())
}
