//! Helpers for tests that run the binary.

use std::fs;
use std::io::{Read, Write, read_to_string};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use cluster_tests_kit::process::Process;
use tempfile::TempDir;

pub(crate) fn holdfast(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.args(arguments).stdin(Stdio::null()).env_clear();
    // `make mutants` switches a bug on through this variable.
    command.envs(std::env::vars_os().filter(|(name, _)| name == "HOLDFAST_PLANTED_BUG"));
    command
}

pub(crate) fn output(arguments: &[&str]) -> (Option<i32>, String, String) {
    let Output {
        status,
        stdout,
        stderr,
    } = holdfast(arguments).output().unwrap();
    (
        status.code(),
        String::from_utf8(stdout).unwrap(),
        String::from_utf8(stderr).unwrap(),
    )
}

/// A configuration file for its owner alone, since it holds secrets.
pub(crate) fn file(folder: &TempDir, yaml: &str) -> String {
    let path = folder.path().join("holdfast.yaml");
    fs::write(&path, yaml).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path.to_str().unwrap().to_owned()
}

/// A process whose output the test reads through pipes.
pub(crate) struct Running(Process);

impl Running {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Self(Process(command.spawn().unwrap()))
    }

    pub(crate) fn child(&mut self) -> &mut Child {
        &mut self.0.0
    }

    pub(crate) fn signal(&self, name: &str) {
        self.0.signal(name);
    }

    /// Reads standard error to the end of these words, and no further. Returns what it has read.
    pub(crate) fn until_logged(&mut self, words: &str) -> String {
        let (stderr, mut log) = (self.child().stderr.as_mut().unwrap(), Vec::new());
        while !log.ends_with(words.as_bytes()) {
            let mut byte = [0];
            stderr.read_exact(&mut byte).unwrap();
            log.extend(byte);
        }
        String::from_utf8(log).unwrap()
    }

    /// Waits for the end; returns the code and what was left of standard output and error.
    pub(crate) fn end(&mut self) -> (Option<i32>, String, String) {
        let child = self.child();
        let stdout = read_to_string(child.stdout.take().unwrap()).unwrap();
        let stderr = read_to_string(child.stderr.take().unwrap()).unwrap();
        (child.wait().unwrap().code(), stdout, stderr)
    }
}

/// What a service manager hears.
pub(crate) struct Manager(UnixDatagram);

impl Manager {
    /// Listens in `folder`.
    pub(crate) fn in_folder(folder: &TempDir) -> Self {
        let socket = UnixDatagram::bind(folder.path().join("notify")).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self(socket)
    }

    /// Starts a node that tells it.
    pub(crate) fn serve(&self, folder: &TempDir, path: &str, environment: &[(&str, &str)]) -> Running {
        let mut command = holdfast(&["serve", "--config", path]);
        command.env("NOTIFY_SOCKET", folder.path().join("notify"));
        Running::spawn(command.envs(environment.iter().copied()))
    }

    /// Forgets what it was told and has not read.
    pub(crate) fn catch_up(&self) {
        self.0.set_nonblocking(true).unwrap();
        while self.0.recv(&mut [0; 512]).is_ok() {}
        self.0.set_nonblocking(false).unwrap();
    }

    /// Waits until it is told `line`; returns that message, and all lines of those before it.
    pub(crate) fn until(&self, line: &str) -> (String, Vec<String>) {
        let mut before = Vec::new();
        loop {
            let mut buffer = [0; 512];
            let length = self.0.recv(&mut buffer).unwrap();
            let message = String::from_utf8_lossy(&buffer[..length]).into_owned();
            if message.lines().any(|said| said == line) {
                return (message, before);
            }
            before.extend(message.lines().map(str::to_owned));
        }
    }
}

/// A configuration with a directory of its own.
pub(crate) fn served(folder: &TempDir) -> String {
    let backend = folder.path().join("objects");
    fs::create_dir(&backend).unwrap();
    format!(
        "server: {{listen_addr: '127.0.0.1:0'}}\ndata_dir: {}\n\
         backends: [{{name: disk, type: fs, path: {}}}]\n\
         users: [{{access_key: someone, secret_key: canary-of-the-tests, allowed_buckets: ['*']}}]\n",
        folder.path().join("metadata").display(),
        backend.display()
    )
}

pub(crate) fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// An address without a listener. Its port is left in `TIME_WAIT`, so for a minute the kernel gives it to no other
/// test, while a node can bind it with `SO_REUSEADDR`.
pub(crate) fn free_address() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(address).unwrap();
    drop(listener.accept().unwrap());
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    address
}

/// The permission bits of a file or folder.
pub(crate) fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}
