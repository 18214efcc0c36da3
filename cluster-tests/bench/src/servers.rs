//! The servers being measured: Holdfast, and Debian's nginx as a reverse proxy in front of a second nginx. Each is
//! a separate process with its own directory and ports, and is stopped by process id.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use cluster_tests_kit::process::{Process, signal};
use cluster_tests_kit::wait;

use crate::endpoint::{BlockingStream, Endpoint, Tls};
use crate::suite::{ACCESS_KEY, SECRET_KEY};

/// How long a server may take until it answers.
const START_LIMIT: Duration = Duration::from_secs(120);
/// How long a server may take to stop after SIGTERM before the benchmark fails.
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// How often a starting or stopping server is looked at: rarely enough not to take its core.
const POLL: Duration = Duration::from_millis(2);

/// Why a server could not be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServerError {
    /// A file or a process could not be made.
    #[error("{what}: {source}")]
    Io {
        /// What was tried.
        what: String,
        /// Why it failed.
        source: std::io::Error,
    },
    /// The process ended or stayed silent.
    #[error("{name} is not ready after {} s", START_LIMIT.as_secs())]
    NotReady {
        /// Which server.
        name: &'static str,
    },
    /// The process did not end.
    #[error("{name} did not stop within {} s", STOP_LIMIT.as_secs())]
    NotStopped {
        /// Which server.
        name: &'static str,
    },
}

fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> ServerError {
    let what = what.into();
    move |source| ServerError::Io { what, source }
}

/// A port of the loopback interface that nobody uses at this moment.
pub(crate) fn free_address() -> Result<SocketAddr, ServerError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(io("find a free port"))?;
    listener.local_addr().map_err(io("find a free port"))
}

/// Makes a folder, and gives the lines of YAML that name it as the only backend.
pub(crate) fn directory(path: &Path) -> Result<String, ServerError> {
    fs::create_dir_all(path).map_err(io(format!("create {}", path.display())))?;
    Ok(format!(
        "backends: [{{name: bench, path: {}, shared: true}}]\n",
        path.display()
    ))
}

/// Runs a tool that must succeed; what it has written.
pub(crate) fn output(command: &mut Command) -> Result<Vec<u8>, ServerError> {
    let done = command.output().and_then(|done| {
        if !done.status.success() {
            return Err(std::io::Error::other(
                String::from_utf8_lossy(&done.stderr).into_owned(),
            ));
        }
        Ok(done.stdout)
    });
    done.map_err(io(format!("run {}", command.get_program().display())))
}

/// One Holdfast node.
pub(crate) struct Holdfast {
    process: Process,
    begun: Instant,
    /// Where it serves S3.
    pub(crate) address: SocketAddr,
    /// How clients connect there.
    pub(crate) tls: Tls,
    /// Where it serves metrics.
    pub(crate) metrics_address: SocketAddr,
    /// From start of the process until it was ready.
    pub(crate) ready_after: Duration,
}

/// What a node is started with.
pub(crate) struct HoldfastSetup<'a> {
    /// The binary.
    pub(crate) binary: &'a Path,
    /// Configuration, data and log lie here.
    pub(crate) folder: &'a Path,
    /// Lines of YAML that name its backends.
    pub(crate) storage: &'a str,
    /// Where it serves; on a free port by default.
    pub(crate) address: Option<SocketAddr>,
    /// The folder of its metadata; in `folder` by default.
    pub(crate) data: Option<&'a Path>,
    /// The file of the master key; made in `folder` by default.
    pub(crate) master_key: Option<&'a Path>,
    /// Further lines of YAML.
    pub(crate) extra: &'a str,
}

impl<'a> HoldfastSetup<'a> {
    /// A node on a free port that keeps everything in `folder`.
    pub(crate) fn new(binary: &'a Path, folder: &'a Path, storage: &'a str) -> Self {
        Self {
            binary,
            folder,
            storage,
            address: None,
            data: None,
            master_key: None,
            extra: "",
        }
    }
}

impl Holdfast {
    /// Starts a node on an embedded configuration and waits until it is ready.
    pub(crate) fn start(setup: &HoldfastSetup<'_>) -> Result<Holdfast, ServerError> {
        let mut node = Holdfast::launch(setup)?;
        node.wait_until_ready()?;
        Ok(node)
    }

    /// Starts a node and does not wait for it.
    pub(crate) fn launch(setup: &HoldfastSetup<'_>) -> Result<Holdfast, ServerError> {
        let address = setup.address.map_or_else(free_address, Ok)?;
        let folder = setup.folder;
        fs::create_dir_all(folder).map_err(io(format!("create {}", folder.display())))?;
        let key = setup
            .master_key
            .map_or_else(|| folder.join("master.key"), Path::to_owned);
        if !key.exists() {
            write_master_key(&key)?;
        }
        let configuration = format!(
            "server:\n  listen_addr: \"{address}\"\n  shutdown_delay: 0s\n\
             data_dir: {data}\n\
             logging:\n  level: warn\n\
             <<: {{history: {{window: off}}, backup: {{enabled: off}}, integrity: {{enabled: off}}}}\n\
             encryption:\n  enabled: true\n  master_key_file: {key}\n\
             {storage}\
             users:\n  - access_key_id: {ACCESS_KEY}\n    secret_access_key: {SECRET_KEY}\n    allowed_buckets: [\"*\"]\n\
             {extra}",
            data = setup
                .data
                .map_or_else(|| folder.join("data"), Path::to_owned)
                .display(),
            key = key.display(),
            storage = setup.storage,
            extra = setup.extra,
        );
        Self::launch_with(setup.binary, folder, address, &configuration)
    }

    /// Starts a process on this configuration, which must listen on `address`.
    pub(crate) fn launch_with(
        binary: &Path,
        folder: &Path,
        address: SocketAddr,
        configuration: &str,
    ) -> Result<Holdfast, ServerError> {
        let file = folder.join("holdfast.yaml");
        write_private(&file, configuration.as_bytes())?;
        Self::serve(Command::new(binary), &file, folder, address)
    }

    /// Runs `command serve` on a configuration file that listens on `address`, and logs to `folder`.
    pub(crate) fn serve(
        mut command: Command,
        config: &Path,
        folder: &Path,
        address: SocketAddr,
    ) -> Result<Holdfast, ServerError> {
        command.arg("serve").arg("--config").arg(config);
        let begun = Instant::now();
        let process = Process::spawn(&mut command, &folder.join("holdfast.log"))
            .map_err(io(format!("start {}", command.get_program().display())))?;
        Ok(Holdfast {
            process,
            address,
            tls: None,
            metrics_address: address,
            begun,
            ready_after: Duration::ZERO,
        })
    }

    /// Where and how clients connect.
    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint {
            address: self.address,
            tls: self.tls.clone(),
        }
    }

    /// The process id.
    pub(crate) fn pid(&self) -> u32 {
        self.process.0.id()
    }

    /// Ends the node by SIGTERM and waits for it.
    pub(crate) fn stop(mut self) -> Result<(), ServerError> {
        terminate(&mut self.process, "holdfast")
    }

    /// Ends the node as a crash does.
    pub(crate) fn kill(self) {
        drop(self.process);
    }

    /// A metric that has one series; `None` where the node does not say it.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let page = page(self.metrics_address, "/metrics")?;
        let line = page
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
        line.trim().parse().ok()
    }

    /// The sum of all series of a metric that has labels.
    pub(crate) fn metric_sum(&self, name: &str) -> f64 {
        let page = page(self.metrics_address, "/metrics").unwrap_or_default();
        let series = page
            .lines()
            .filter_map(|line| line.strip_prefix(name)?.strip_prefix('{'));
        series
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .sum()
    }

    /// Waits until it is ready, and notes how long that took from its start.
    pub(crate) fn wait_until_ready(&mut self) -> Result<(), ServerError> {
        let limit = START_LIMIT.saturating_sub(self.begun.elapsed());
        let ready = wait::blocking(limit, POLL, || match self.process.0.try_wait() {
            Ok(Some(_)) => Some(false),
            _ => (status_of(self.endpoint(), "/health/ready") == Some(200)).then_some(true),
        });
        if ready != Some(true) {
            let _ = self.process.0.kill();
            return Err(ServerError::NotReady { name: "holdfast" });
        }
        self.ready_after = self.begun.elapsed();
        Ok(())
    }
}

/// Two nginx processes: a reverse proxy with keep-alive to an origin that serves files.
pub(crate) struct Nginx {
    proxy: Process,
    origin: Process,
    /// Where the proxy answers.
    pub(crate) address: SocketAddr,
}

impl Nginx {
    /// Serves the files of `root` through proxy and origin; its own files lie in `folder`.
    pub(crate) fn start(folder: &Path, root: &Path) -> Result<Nginx, ServerError> {
        let origin_address = free_address()?;
        let address = free_address()?;
        let origin = format!(
            "server {{ listen {origin_address} reuseport backlog=1024; root {}; location / {{ }} }}",
            root.display()
        );
        let proxy = format!(
            "upstream origin {{ server {origin_address}; keepalive 128; }}\n\
             server {{ listen {address} reuseport backlog=1024; location / {{ proxy_pass http://origin; \
             proxy_http_version 1.1; proxy_set_header Connection \"\"; proxy_buffers 16 64k; }} }}"
        );
        let origin = start_nginx(&folder.join("origin"), &origin)?;
        let proxy = start_nginx(&folder.join("proxy"), &proxy)?;
        let nginx = Nginx {
            proxy,
            origin,
            address,
        };
        let both_respond = || status_of(origin_address, "/").and_then(|_| status_of(address, "/"));
        wait::blocking(START_LIMIT, POLL, both_respond).ok_or(ServerError::NotReady { name: "nginx" })?;
        Ok(nginx)
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // SIGTERM first, so that each master process stops its workers.
        let _ = terminate(&mut self.proxy, "nginx");
        let _ = terminate(&mut self.origin, "nginx");
    }
}

fn start_nginx(folder: &Path, server: &str) -> Result<Process, ServerError> {
    fs::create_dir_all(folder.join("tmp")).map_err(io(format!("create {}", folder.display())))?;
    let configuration = format!(
        "daemon off;\nworker_processes 2;\npid {folder}/nginx.pid;\nerror_log {folder}/error.log warn;\n\
         events {{ worker_connections 4096; }}\n\
         http {{ access_log off; sendfile on; tcp_nodelay on; keepalive_requests 100000000; \
         open_file_cache max=20000; client_body_temp_path {folder}/tmp/body; proxy_temp_path {folder}/tmp/proxy; \
         fastcgi_temp_path {folder}/tmp/fastcgi; uwsgi_temp_path {folder}/tmp/uwsgi; \
         scgi_temp_path {folder}/tmp/scgi;\n{server}\n}}\n",
        folder = folder.display(),
    );
    let file = folder.join("nginx.conf");
    fs::write(&file, configuration).map_err(io(format!("write {}", file.display())))?;
    let binary = ["/usr/sbin/nginx", "/usr/bin/nginx"]
        .map(PathBuf::from)
        .into_iter()
        .find(|path| path.exists());
    let mut command = Command::new(binary.unwrap_or_else(|| PathBuf::from("nginx")));
    command.arg("-c").arg(&file).arg("-p").arg(folder);
    Process::spawn(&mut command, &folder.join("error.log"))
        .map_err(io("start nginx (make bench installs it)"))
}

/// Asks for a page over a connection of its own; the status, or `None` where nobody answers.
pub(crate) fn status_of(endpoint: impl Into<Endpoint>, path: &str) -> Option<u16> {
    let mut line = String::new();
    ask(&endpoint.into(), path)?.read_line(&mut line).ok()?;
    line.split(' ').nth(1)?.parse().ok()
}

/// A page with its head, as text.
fn page(address: SocketAddr, path: &str) -> Option<String> {
    let mut text = String::new();
    std::io::Read::read_to_string(&mut ask(&address.into(), path)?, &mut text).ok()?;
    Some(text)
}

fn ask(endpoint: &Endpoint, path: &str) -> Option<BufReader<Box<dyn BlockingStream>>> {
    let mut stream = endpoint.connect_blocking(Duration::from_secs(5)).ok()?;
    let address = endpoint.address;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    Some(BufReader::new(stream))
}

/// SIGTERM by process id, then waits for the end.
pub(crate) fn terminate(Process(child): &mut Process, name: &'static str) -> Result<(), ServerError> {
    signal(child.id(), "TERM").map_err(io(format!("stop {name}")))?;
    let exited = wait::blocking(STOP_LIMIT, POLL, || child.try_wait().transpose());
    let status = exited.ok_or(ServerError::NotStopped { name })?;
    status.map(drop).map_err(io(format!("wait for {name}")))
}

/// Draws a master key and writes it to a file.
pub(crate) fn write_master_key(path: &Path) -> Result<(), ServerError> {
    let mut bytes = [0; 32];
    fs::File::open("/dev/urandom")
        .and_then(|mut source| std::io::Read::read_exact(&mut source, &mut bytes))
        .map_err(io("draw a master key"))?;
    write_private(path, &bytes)
}

/// Writes a file that only its owner may read: it holds a key or a secret.
fn write_private(path: &Path, content: &[u8]) -> Result<(), ServerError> {
    use std::os::unix::fs::OpenOptionsExt;
    let mut file = fs::OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(path)
        .map_err(io(format!("create {}", path.display())))?;
    file.write_all(content)
        .map_err(io(format!("write {}", path.display())))
}
