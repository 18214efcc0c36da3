//! Starts MinIO, Garage or SeaweedFS from `PATH`, with one empty bucket.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::programs::{find_or_skip, rclone_remote};
use crate::{BUCKET, REGION};

/// Names the skipped tests in the skip report.
const TESTS: &str = "tests against real S3 servers";
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const LOG: &str = "server.log";

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
    </ServerSideEncryptionConfiguration>";
const RETENTION: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
    <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

/// A server program and the configuration of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerKind {
    /// MinIO with a plain bucket.
    Minio,
    /// MinIO with versioning.
    MinioVersioned,
    /// MinIO with SSE-S3 as the default encryption.
    MinioEncrypted,
    /// MinIO with Object Lock and no default retention.
    MinioObjectLock,
    /// MinIO with Object Lock and a default retention of one day.
    MinioRetention,
    /// Garage with a plain bucket.
    Garage,
}

/// A server process that serves [`BUCKET`] in [`REGION`]. Dropping it kills the process and deletes its data.
#[derive(Debug)]
pub struct RealServer {
    process: Child,
    address: SocketAddr,
    folder: TempDir,
    /// Unix sockets that the server creates outside its folder.
    sockets: Vec<String>,
}

impl RealServer {
    /// The access key, in the only format that Garage imports.
    pub const ACCESS_KEY: &str = "GK0123456789abcdef01234567";
    /// Its secret.
    pub const SECRET_KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    /// Starts a server, or reports a skip and returns `None` if its program is not installed.
    ///
    /// # Panics
    /// The server does not start, or rejects its setup.
    pub fn start(kind: ServerKind) -> Option<Self> {
        Self::start_in(kind, &std::env::temp_dir())
    }

    /// Like [`start`](Self::start) for a plain MinIO that keeps its data under `parent`.
    pub fn minio_in(parent: &Path) -> Option<Self> {
        Self::start_in(ServerKind::Minio, parent)
    }

    /// Like [`minio_in`](Self::minio_in), but without a bucket. It closes a connection that has been idle for
    /// `idle_timeout`, instead of 30 seconds.
    pub fn empty_minio_in(parent: &Path, idle_timeout: Duration) -> Option<Self> {
        find_or_skip(TESTS, "curl")?;
        let timeout = format!("{}s", idle_timeout.as_secs());
        let arguments = ["--idle-timeout", &timeout, "--read-header-timeout", &timeout];
        Some(Self::minio(&find_or_skip(TESTS, "minio")?, parent, &arguments))
    }

    /// Like [`start`](Self::start) for SeaweedFS, which delays writes during its first 15 seconds.
    pub fn seaweedfs() -> Option<Self> {
        find_or_skip(TESTS, "curl")?;
        let program = find_or_skip(TESTS, "weed")?;
        let folder = TempDir::new().expect("a folder");
        let addresses = free_addresses::<8>();
        let mut serve = isolated(&program, folder.path());
        serve
            .args(["server", "-s3", "-dir=.", &format!("-ip={}", addresses[0].ip())])
            .args([
                "-master.peers=none",
                "-master.telemetry=false",
                "-s3.port.iceberg=0",
            ])
            .args([
                "-master.volumeSizeLimitMB=64",
                "-volume.max=32",
                "-volume.minFreeSpace=0",
            ])
            .args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"])
            .env("AWS_ACCESS_KEY_ID", Self::ACCESS_KEY)
            .env("AWS_SECRET_ACCESS_KEY", Self::SECRET_KEY);
        let mut sockets = Vec::new();
        for (service, pair) in ["s3", "master", "volume", "filer"]
            .iter()
            .zip(addresses.chunks(2))
        {
            let grpc_port = pair[1].port();
            serve.arg(format!("-{service}.port={}", pair[0].port()));
            serve.arg(format!("-{service}.port.grpc={grpc_port}"));
            sockets.push(format!("/tmp/seaweedfs-{service}-grpc-{grpc_port}.sock"));
        }
        let mut server = Self::spawn(&mut serve, addresses[0], folder);
        server.sockets = sockets;
        server.wait_until_succeeds(&mut server.curl(""));
        server.run(server.curl(BUCKET).args(["--request", "PUT", "--data", ""]));
        // S3 is served before the volume server has registered, and writes fail until then.
        let probe = format!("{BUCKET}/ready");
        server.wait_until_succeeds(server.curl(&probe).args([
            "--request",
            "PUT",
            "--header",
            "content-type: text/plain",
            "--data",
            "x",
        ]));
        server.run(server.curl(&probe).args(["--request", "DELETE"]));
        Some(server)
    }

    fn start_in(kind: ServerKind, parent: &Path) -> Option<Self> {
        if kind == ServerKind::Garage {
            return Some(Self::garage(&find_or_skip(TESTS, "garage")?));
        }
        find_or_skip(TESTS, "curl")?;
        let server = Self::minio(&find_or_skip(TESTS, "minio")?, parent, &[]);
        let has_lock = matches!(kind, ServerKind::MinioObjectLock | ServerKind::MinioRetention);
        let lock = format!("x-amz-bucket-object-lock-enabled: {has_lock}");
        server.run(
            server
                .curl(BUCKET)
                .args(["--request", "PUT", "--data", "", "--header", &lock]),
        );
        match kind {
            ServerKind::MinioVersioned => server.enable_versioning(),
            ServerKind::MinioEncrypted => server.configure_bucket("encryption", ENCRYPTION),
            ServerKind::MinioRetention => server.configure_bucket("object-lock", RETENTION),
            ServerKind::Minio | ServerKind::MinioObjectLock | ServerKind::Garage => {}
        }
        Some(server)
    }

    /// The data directory of a MinIO.
    pub fn minio_drive(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// The address of the S3 API.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The server as an rclone remote, to be followed by a bucket name.
    pub fn rclone_remote(&self) -> String {
        rclone_remote(self.address, Self::ACCESS_KEY, Self::SECRET_KEY)
    }

    /// Enables versioning on MinIO's bucket.
    pub fn enable_versioning(&self) {
        self.configure_bucket("versioning", VERSIONING);
    }

    fn minio(program: &Path, parent: &Path, arguments: &[&str]) -> Self {
        let folder = TempDir::new_in(parent).expect("a folder");
        let [address] = free_addresses::<1>();
        let mut serve = isolated(program, folder.path());
        serve
            .args(["server", "data", "--quiet", "--address", &address.to_string()])
            .args(arguments)
            .envs([
                ("MINIO_ROOT_USER", Self::ACCESS_KEY),
                ("MINIO_ROOT_PASSWORD", Self::SECRET_KEY),
                ("MINIO_SITE_REGION", REGION),
                (
                    "MINIO_KMS_SECRET_KEY",
                    "test:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
                ),
                ("MINIO_UPDATE", "off"),
                ("MINIO_BROWSER", "off"),
                // Allows data on the root file system, and preallocates less memory.
                ("MINIO_CI_CD", "1"),
            ]);
        let server = Self::spawn(&mut serve, address, folder);
        server.wait_until_succeeds(&mut server.curl("minio/health/cluster"));
        server
    }

    fn garage(program: &Path) -> Self {
        let folder = TempDir::new().expect("a folder");
        let root = folder.path().to_owned();
        let [address, rpc] = free_addresses::<2>();
        let (key, secret) = (Self::ACCESS_KEY, Self::SECRET_KEY);
        let config = format!(
            "metadata_dir = 'metadata'\ndata_dir = 'data'\nreplication_factor = 1\n\
             rpc_bind_addr = '{rpc}'\nrpc_public_addr = '{rpc}'\nrpc_secret = '{secret}'\n\
             [s3_api]\ns3_region = '{REGION}'\napi_bind_addr = '{address}'\n"
        );
        fs::write(root.join("garage.toml"), config).expect("the configuration");
        let garage = |arguments: &str| {
            let mut command = isolated(program, &root);
            command
                .env("RUST_LOG", "warn")
                .args(["--config", "garage.toml"])
                .args(arguments.split(' '));
            command
        };
        let server = Self::spawn(&mut garage("server"), address, folder);
        server.wait_until_succeeds(&mut garage("status"));
        let node = server.run(&mut garage("node id --quiet"));
        let (id, _) = node.split_once('@').expect("a node id and its address");
        for step in [
            format!("layout assign --zone here --capacity 10G {id}"),
            "layout apply --version 1".to_owned(),
            format!("key import --yes {key} {secret}"),
            format!("bucket create {BUCKET}"),
            format!("bucket allow --read --write {BUCKET} --key {key}"),
        ] {
            server.run(&mut garage(&step));
        }
        server
    }

    fn spawn(command: &mut Command, address: SocketAddr, folder: TempDir) -> Self {
        let log = File::create(folder.path().join(LOG)).expect("a log");
        let errors = log.try_clone().expect("a log");
        let process = command
            .stdout(log)
            .stderr(errors)
            .spawn()
            .expect("a started server");
        Self {
            process,
            address,
            folder,
            sockets: Vec::new(),
        }
    }

    fn configure_bucket(&self, subresource: &str, document: &str) {
        // curl signs the query as written, and the canonical form has the `=`.
        let mut request = self.curl(&format!("{BUCKET}?{subresource}="));
        self.run(request.args(["--request", "PUT", "--data", document]));
    }

    /// A signed request to the server.
    fn curl(&self, path: &str) -> Command {
        let mut command = Command::new("curl");
        command
            .args(["--disable", "--silent", "--show-error", "--fail-with-body"])
            .args(["--noproxy", "*", "--max-time", "60"])
            .args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3")])
            .args(["--user", &format!("{}:{}", Self::ACCESS_KEY, Self::SECRET_KEY)])
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
            .arg(format!("http://{}/{path}", self.address));
        command
    }

    /// Runs a setup command and returns its standard output.
    fn run(&self, command: &mut Command) -> String {
        let output = command.output().expect("a started program");
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(
            output.status.success(),
            "{command:?} failed: {stdout}{stderr}\n{}",
            self.log()
        );
        stdout.into_owned()
    }

    fn wait_until_succeeds(&self, command: &mut Command) {
        let begun = Instant::now();
        while !command.output().expect("a started program").status.success() {
            assert!(
                begun.elapsed() < START_TIMEOUT,
                "the server did not start:\n{}",
                self.log()
            );
            std::thread::sleep(POLL);
        }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join(LOG)).unwrap_or_default()
    }
}

impl Drop for RealServer {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
        for socket in &self.sockets {
            let _ = fs::remove_file(socket);
        }
    }
}

/// A command that runs in `folder`, without the user's environment or configuration.
fn isolated(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("HOME", folder)
        .current_dir(folder)
        .stdin(Stdio::null());
    command
}

/// Free ports on a loopback address derived from the process id, so that no other test process takes them before the
/// server has bound them.
fn free_addresses<const N: usize>() -> [SocketAddr; N] {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, 64 | high, middle, low);
    let listeners = [(); N].map(|()| TcpListener::bind((ip, 0)).expect("a free port"));
    listeners.map(|listener| listener.local_addr().expect("a bound address"))
}
