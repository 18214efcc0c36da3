//! `holdfast admin`: inspects and manages a running cluster.
//!
//! Results go to standard output, as tables or JSON. All other messages go to standard error.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

mod alerts;
mod backend_edits;
mod backends;
mod backup;
mod buckets;
mod cache;
mod classes;
mod confirm_time;
mod connect;
mod consent;
mod container;
mod disks;
mod explain;
mod follow;
mod held_jobs;
mod history;
mod import_users;
mod incidents;
mod inventory;
mod jobs;
mod kept_replicas;
mod keys;
mod left_out;
mod machines;
mod named_keys;
mod nodes;
mod object;
pub mod output;
mod placement;
mod probe;
mod quarantine;
mod reach;
mod rebuild;
#[cfg(test)]
mod reference;
mod replace_keys;
mod replication;
mod settings;
mod show;
mod sign_on;
mod site;
mod status;
mod support_bundle;
mod table;
mod targets;
mod teams;
mod terminal;
mod transfers;
mod tree;
mod upgrade;
mod usage;
mod users;
mod watch;
mod websites;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use api_admin::{CallError, Error};
use clap::Args;
use node_config::{Problems, parse_duration};
use serde::Serialize;

use crate::backup::KeepError;
use crate::connect::{ConnectError, Node};

/// The request was refused or failed. For `status`: problems were found.
const FAILED: u8 = 1;
/// The command line is wrong.
const USAGE: u8 = 2;
/// No node is reachable, or there is no leader.
const UNAVAILABLE: u8 = 4;

/// Footer of `holdfast admin --help`.
const HELP: &str = "\
Without connection options, the saved context is used, or else the node of /etc/holdfast/config.yaml. Any node can \
serve requests for the whole cluster.

Exit codes: 0 success (`status`: healthy); 1 refused or failed (`status`: problems found); 2 usage error; 4 no node \
reachable, or no leader.";

#[allow(missing_docs, reason = "clap would show a doc comment in `--help`")]
#[derive(Args)]
#[command(after_help = HELP, mut_args = tree::list_as_global, mut_subcommands = tree::present)]
pub struct AdminArgs {
    #[command(flatten)]
    options: GlobalOptions,
    #[command(subcommand)]
    command: tree::AnyForm,
}

// `holdfast status`, which is short for `holdfast admin status`. No doc comment: clap would show it.
#[allow(missing_docs, reason = "clap would show a doc comment in `--help`")]
#[derive(Args)]
#[command(after_help = HELP)]
pub struct StatusArgs {
    #[command(flatten)]
    detail: status::Detail,
    #[command(flatten)]
    options: GlobalOptions,
}

impl From<StatusArgs> for AdminArgs {
    fn from(arguments: StatusArgs) -> Self {
        Self {
            options: arguments.options,
            command: tree::AnyForm::Full(tree::AdminCommand::Status(arguments.detail)),
        }
    }
}

#[derive(Args)]
struct GlobalOptions {
    #[command(flatten)]
    node: Node,
    /// Print JSON instead of tables. Field names are stable; new fields may be added.
    #[arg(long, global = true)]
    json: bool,
    /// How long to wait for a change to take effect on all nodes.
    #[arg(long, global = true, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    timeout: Duration,
}

/// Failure of an admin command.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The connection options are missing or incomplete.
    #[error("{0}")]
    Usage(&'static str),
    /// No node could be reached.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The request failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The settings in a file cannot be used.
    #[error(transparent)]
    Settings(#[from] Problems),
    /// The user did not confirm.
    #[error("not confirmed, nothing was changed; use --yes to skip the prompt")]
    Declined,
    /// The confirmation could not be read.
    #[error("cannot read from standard input: {0}")]
    Input(io::Error),
    /// The backup could not be saved.
    #[error(transparent)]
    Keep(#[from] KeepError),
    /// The runtime could not be started.
    #[error("cannot start: {0}")]
    Start(io::Error),
    /// The output could not be written.
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
    /// The response could not be serialized.
    #[error("cannot serialize the response as JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// A local file or program failed.
    #[error("{0}")]
    Other(String),
}

impl From<tonic::Status> for AdminError {
    fn from(status: tonic::Status) -> Self {
        Self::Call(CallError::from(status))
    }
}

impl AdminError {
    fn other(error: impl ToString) -> Self {
        Self::Other(error.to_string())
    }

    /// The exit code of a command that ends with this error.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => USAGE,
            Self::Connect(error) => error.exit_code(),
            Self::Call(CallError::Broken(_) | CallError::Said(Error::Unavailable(_))) => UNAVAILABLE,
            _ => FAILED,
        }
    }
}

/// Output format.
#[derive(Clone, Copy)]
enum OutputFormat {
    Json,
    Tables,
}

/// Runs an admin command.
pub fn admin(arguments: AdminArgs) -> Result<ExitCode, AdminError> {
    let way = arguments.options.node.way()?;
    let runtime = raft_time::host::Runtime::build(tokio::runtime::Builder::new_current_thread().enable_all())
        .map_err(AdminError::Start)?;
    runtime
        .block_on(Box::pin(tree::execute(&way, arguments)))
        .map_err(|error| way.explain(error))
}

impl OutputFormat {
    fn write<T: Serialize>(self, answer: &T, table: impl FnOnce(&T) -> String) -> Result<(), AdminError> {
        let text = match self {
            Self::Json => node_common::human::printable_json(&serde_json::to_string_pretty(answer)?),
            Self::Tables => node_common::human::printable(&table(answer)),
        };
        crate::output::write_line(text.trim_end()).map_err(AdminError::Output)
    }
}
