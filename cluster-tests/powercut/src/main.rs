//! The daemon binary that serves one power-cut file system. See the library documentation.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use cluster_tests_powercut::daemon::{DaemonOptions, Lifetime, run};

/// Mount a file system that simulates power loss by discarding unsynced data.
///
/// Writes one line of JSON to standard output: "ready", or the reason for the failure.
#[derive(Debug, Parser)]
#[command(name = "holdfast-powercut", version)]
struct Arguments {
    /// Directory that provides the initial, durable contents. It is never modified.
    #[arg(long)]
    backing: PathBuf,
    /// Directory to mount on.
    #[arg(long)]
    mountpoint: PathBuf,
    /// Path of the control socket to create.
    #[arg(long)]
    control: PathBuf,
    /// Capacity of the mount, in bytes.
    #[arg(long)]
    space_budget: Option<u64>,
    /// Unmount and exit when standard input is closed.
    #[arg(long)]
    until_stdin_closes: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let lifetime = if arguments.until_stdin_closes {
        Lifetime::StandardInput
    } else {
        Lifetime::Mount
    };
    ExitCode::from(run(&DaemonOptions {
        backing: arguments.backing,
        mountpoint: arguments.mountpoint,
        control: arguments.control,
        space_budget: arguments.space_budget,
        lifetime,
    }))
}
