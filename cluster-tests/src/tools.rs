//! Locates third-party client programs in the tests' Python environment or on `PATH`.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use crate::node::{ACCESS_KEY, SECRET_KEY};
use crate::wait;

pub use cluster_tests_provider::programs::{find, find_or_skip};

/// How often a program is asked whether it has ended.
const POLL: Duration = Duration::from_millis(20);

/// A command of that program with the tests' credentials in its environment and no configuration of
/// whoever runs the tests.
pub fn command(program: &Path, home: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env("AWS_ACCESS_KEY_ID", ACCESS_KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET_KEY)
        .env("AWS_DEFAULT_REGION", "us-east-1")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_CONFIG_FILE", home.join("no-config"))
        .env("AWS_SHARED_CREDENTIALS_FILE", home.join("no-credentials"))
        .env("HOME", home)
        // Loopback and plain HTTP: whatever the machine needs to reach the world is in the way here.
        .env_remove("AWS_CA_BUNDLE")
        .stdin(Stdio::null());
    command
}

/// Runs a command to its end and expects success.
#[track_caller]
pub fn succeed(command: &mut Command) -> Output {
    let output = command.output().expect("a started program");
    assert!(
        output.status.success(),
        "{command:?} ended with {}\n{}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    output
}

/// Starts a program that writes its words to a file.
pub fn start(command: &mut Command, log: &Path) -> Child {
    let log = File::create(log).expect("a log");
    let errors = log.try_clone().expect("a log");
    command
        .stdout(log)
        .stderr(errors)
        .spawn()
        .expect("a started program")
}

/// Waits for the end of a program.
///
/// # Panics
/// It does not end within `limit`; it is killed.
#[track_caller]
pub fn end_within(program: &mut Child, limit: Duration) -> ExitStatus {
    let exited = || program.try_wait().expect("the state of the program");
    let Some(status) = wait::blocking(limit, POLL, exited) else {
        program.kill().expect("SIGKILL");
        panic!("a client did not come to an end within {limit:?}");
    };
    status
}

/// Runs a command to its end and expects success. Returns what it has said.
///
/// # Panics
/// It fails, or does not end within `limit`.
#[track_caller]
pub fn succeed_within(command: &mut Command, limit: Duration) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let log = folder.path().join("log");
    let mut program = start(command, &log);
    let status = end_within(&mut program, limit);
    let words = fs::read_to_string(&log).unwrap_or_default();
    assert!(status.success(), "{command:?} ended with {status}\n{words}");
    words
}

/// Compares two trees byte for byte.
#[track_caller]
pub fn assert_same_tree(one: &Path, other: &Path) {
    succeed(Command::new("diff").arg("-r").arg(one).arg(other));
}
