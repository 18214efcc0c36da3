//! `holdfast admin`: asks a running cluster, and changes it.
//!
//! What was asked for goes to standard output, as tables or as JSON; every other word to standard error.

mod backends;
mod backup;
mod connect;
mod consent;
mod follow;
mod incidents;
mod jobs;
mod nodes;
mod probe;
mod quarantine;
mod rebuild;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests fail by panicking")]
mod reference;
mod settings;
mod show;
mod table;
mod upgrade;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use api::admin::{AdminClient, CallError};
use api::port::admin::{ClusterStatus, Error, ObjectStat, StatObject};
use clap::{Args, Subcommand};
use serde::Serialize;

use crate::config::{Problems, parse_duration};
use backends::BackendsCommand;
use backup::{BackupArgs, KeepError};
use connect::{ConnectError, Node, Way};
use incidents::IncidentsArgs;
use jobs::JobsArgs;
use nodes::NodesCommand;
use quarantine::QuarantineArgs;
use rebuild::RebuildArgs;
use settings::SettingsCommand;
use upgrade::UpgradeArgs;

/// The node has refused, or what was asked for has failed. Of `status`: something is wrong.
const FAILED: u8 = 1;
/// The command line is wrong.
const USAGE: u8 = 2;
/// Nobody answers, or nobody leads.
const UNAVAILABLE: u8 = 4;

/// Stands under the help of `holdfast admin`.
const HELP: &str = "\
Every node answers for the whole cluster. Ask one over the network with --addr and the certificate of an admin \
(`holdfast pki issue --admin`), or the one on this machine with --config or --data-dir, as a user who may open the \
socket in its data directory.

Exit codes: 0 done, and for `status` all is well; 1 refused or failed, and for `status` something is wrong; 2 wrong \
command line; 4 no node answers, or nobody leads.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(super) struct AdminArgs {
    #[command(flatten)]
    node: Node,
    /// Writes JSON instead of tables. Names of fields stay as they are; new ones may be added.
    #[arg(long, global = true)]
    json: bool,
    /// How long to wait until a change has happened everywhere.
    #[arg(long, global = true, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    timeout: Duration,
    #[command(subcommand)]
    command: AdminCommand,
}

#[derive(Subcommand)]
enum AdminCommand {
    /// Says how the cluster and its nodes are, and what is wrong.
    Status,
    /// Looks at the nodes of the cluster, and changes who belongs to it, who has a vote, and who leads.
    #[command(subcommand)]
    Nodes(NodesCommand),
    /// Looks at the backends, and attaches, drains and removes them.
    #[command(subcommand)]
    Backends(BackendsCommand),
    /// Shows what the background jobs do, and what they hold back and why.
    Jobs(JobsArgs),
    /// Shows what waits to be deleted or swept and why, with the sessions and their epochs.
    Garbage,
    /// Looks at the settings of the cluster, and replaces them.
    #[command(subcommand)]
    Settings(SettingsCommand),
    /// Writes a backup of the metadata to a file, sealed under the secret of the cluster. `holdfast restore` reads it.
    Backup(BackupArgs),
    /// Shows of which earlier lives everything is kept on the backends, also what no object refers to. A restore or a
    /// recovery puts the life before it into quarantine.
    Quarantine(QuarantineArgs),
    /// Shows what `holdfast rebuild` has found, and whether that is accepted.
    Rebuild(RebuildArgs),
    /// Shows which feature levels the nodes know, what is switched on, and which node holds back the next level.
    Upgrade(UpgradeArgs),
    /// Shows broken invariants that were recorded. Each is a defect of Holdfast: please report it.
    Incidents(IncidentsArgs),
    /// Looks at single objects.
    #[command(subcommand)]
    Object(ObjectCommand),
}

#[derive(Subcommand)]
enum ObjectCommand {
    /// Shows what is known of an object, and where its bytes are.
    Stat {
        /// Bucket of the object.
        bucket: String,
        /// Key of the object.
        key: String,
        /// A version of it, as S3 names it; the current one where none is given.
        #[arg(long, value_name = "ID")]
        version: Option<String>,
    },
}

/// Why a command of an admin has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum AdminError {
    /// It does not say which node to ask.
    #[error("{0}")]
    Usage(&'static str),
    /// No node could be asked.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The node has not done it.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The settings in a file cannot be used.
    #[error(transparent)]
    Settings(#[from] Problems),
    /// Whoever was asked has not consented.
    #[error("nothing was changed; --yes consents without being asked")]
    Declined,
    /// Nobody could be asked.
    #[error("cannot read from standard input: {0}")]
    Input(io::Error),
    /// A backup was not kept.
    #[error(transparent)]
    Keep(#[from] KeepError),
    /// The runtime could not be started.
    #[error("cannot start: {0}")]
    Start(io::Error),
    /// The answer could not be written.
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
    /// The answer is no JSON.
    #[error("the answer cannot be written as JSON: {0}")]
    Json(#[from] serde_json::Error),
}

impl AdminError {
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => USAGE,
            Self::Connect(error) => error.exit_code(),
            Self::Call(CallError::Broken(_) | CallError::Said(Error::Unavailable(_))) => UNAVAILABLE,
            _ => FAILED,
        }
    }
}

/// How the answer is written.
#[derive(Clone, Copy)]
enum Form {
    Json,
    Tables,
}

/// Does what was asked.
pub(super) fn admin(arguments: AdminArgs) -> Result<ExitCode, AdminError> {
    let way = arguments.node.way()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(AdminError::Start)?;
    runtime.block_on(execute(&way, arguments))
}

async fn execute(way: &Way, arguments: AdminArgs) -> Result<ExitCode, AdminError> {
    let form = if arguments.json { Form::Json } else { Form::Tables };
    match arguments.command {
        AdminCommand::Status => {
            let status = way.open().await?.status().await?;
            form.write(&status, show::status)?;
            return Ok(ExitCode::from(judge(&status)));
        }
        AdminCommand::Nodes(command) => {
            command
                .at(&mut way.open().await?, arguments.timeout, form)
                .await?;
        }
        AdminCommand::Backends(command) => {
            command
                .at(&mut way.open().await?, arguments.timeout, form)
                .await?;
        }
        AdminCommand::Jobs(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Garbage => form.write(&way.open().await?.garbage().await?, jobs::show_garbage)?,
        AdminCommand::Settings(SettingsCommand::Show) => settings::show(&mut way.open().await?, form).await?,
        AdminCommand::Settings(SettingsCommand::Apply(apply)) => {
            // What is wrong with the file is told before anybody is asked.
            let apply = apply.read(arguments.timeout)?;
            apply.at(&mut way.open().await?, form).await?;
        }
        AdminCommand::Backup(arguments) => arguments.at(&mut way.open().await?).await?,
        AdminCommand::Quarantine(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Rebuild(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Upgrade(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Incidents(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Object(ObjectCommand::Stat { bucket, key, version }) => {
            let request = StatObject {
                bucket,
                key,
                version,
                from: 0,
            };
            let object = stat(&mut way.open().await?, request).await?;
            form.write(&object, show::object)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn judge(status: &ClusterStatus) -> u8 {
    match (&status.leader, status.problems.is_empty()) {
        (None, _) => UNAVAILABLE,
        (Some(_), false) => FAILED,
        (Some(_), true) => 0,
    }
}

/// All of an object that has more blobs than one answer holds.
async fn stat(node: &mut AdminClient, request: StatObject) -> Result<ObjectStat, CallError> {
    let mut whole = node.stat_object(request.clone()).await?;
    while let Some(from) = whole.next {
        let more = StatObject {
            from,
            // The same one, though the key may have been overwritten meanwhile.
            version: Some(whole.version.clone()),
            ..request.clone()
        };
        let more = node.stat_object(more).await?;
        whole.blobs.extend(more.blobs);
        whole.next = more.next;
    }
    Ok(whole)
}

impl Form {
    fn write<T: Serialize>(self, answer: &T, table: impl FnOnce(&T) -> String) -> Result<(), AdminError> {
        let text = match self {
            Self::Json => serde_json::to_string_pretty(answer)?,
            Self::Tables => table(answer),
        };
        super::write_line(text.trim_end()).map_err(AdminError::Output)
    }
}
