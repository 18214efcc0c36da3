//! `holdfast admin`: inspects and manages a running cluster.
//!
//! Results go to standard output, as tables or JSON. All other messages go to standard error.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

#![doc(hidden)]

mod all_buckets;
mod backends;
mod backup;
mod buckets;
mod classes;
mod connect;
mod consent;
mod disks;
mod explain;
mod follow;
mod held_jobs;
mod import_users;
mod incidents;
mod jobs;
mod keys;
mod left_out;
mod machines;
mod nodes;
mod object;
pub mod output;
mod placement;
mod probe;
mod quarantine;
mod rebuild;
#[cfg(test)]
mod reference;
mod settings;
mod show;
mod sign_on;
mod status;
mod table;
mod transfers;
mod upgrade;
mod usage;
mod users;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use api_admin::CallError;
use api_admin::port::{Error, StatObject};
use api_admin::proto::logging_client::LoggingClient;
use api_admin::proto::{GetLogLevelRequest, LogLevel, VerifyObjectRequest};
use backends::BackendsCommand;
use backup::{BackupArgs, KeepError};
use buckets::BucketsCommand;
use clap::{Args, Subcommand};
use connect::{ConnectError, Node, Transport};
use incidents::IncidentsArgs;
use jobs::JobsArgs;
use node_config::{Problems, parse_duration};
use nodes::NodesCommand;
use quarantine::QuarantineArgs;
use rebuild::RebuildArgs;
use serde::Serialize;
use settings::SettingsCommand;
use upgrade::UpgradeArgs;

/// The request was refused or failed. For `status`: problems were found.
const FAILED: u8 = 1;
/// The command line is wrong.
const USAGE: u8 = 2;
/// No node is reachable, or there is no leader.
const UNAVAILABLE: u8 = 4;

/// Footer of `holdfast admin --help`.
const HELP: &str = "\
Any node can serve requests for the whole cluster. Connect over the network with --addr and an admin certificate \
(`holdfast pki issue --admin`), or to a local node with --config or --data-dir, as a user with access to the socket \
in its data directory. Without these options, the connection from `save-context` is used, or else the node of \
/etc/holdfast/config.yaml.

Exit codes: 0 success (`status`: healthy); 1 refused or failed (`status`: problems found); 2 usage error; 4 no node \
reachable, or no leader.";

#[derive(Args)]
#[command(after_help = HELP)]
pub struct AdminArgs {
    #[command(flatten)]
    node: Node,
    /// Print JSON instead of tables. Field names are stable; new fields may be added.
    #[arg(long, global = true)]
    json: bool,
    /// How long to wait for a change to take effect on all nodes.
    #[arg(long, global = true, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    timeout: Duration,
    #[command(subcommand)]
    command: AdminCommand,
}

#[derive(Subcommand)]
enum AdminCommand {
    /// Show cluster health, node status and open problems.
    Status,
    /// List nodes and manage membership, voters and leadership.
    #[command(subcommand)]
    Nodes(NodesCommand),
    /// List, attach, drain and remove backends.
    #[command(subcommand)]
    Backends(BackendsCommand),
    /// Add, replace and remove the disks of running nodes.
    #[command(subcommand)]
    Disks(disks::DisksCommand),
    /// Manage storage classes and erasure coding, and preview what a class or a lifecycle transition would move.
    #[command(subcommand, alias = "classes")]
    Class(classes::ClassCommand),
    /// Show requests, traffic and cost per backend against the monthly budgets, with a forecast.
    Usage(usage::UsageArgs),
    /// Show how `rebalance.strategy` would move replicas between backends and what that costs, then move them. The run
    /// continues if this command is interrupted; `jobs pause rebalance` stops it.
    Rebalance(placement::RebalanceArgs),
    /// Adopt the objects that a backend already holds into a bucket, in place. They are readable at once. Like
    /// `migrate` and `export`, this continues if the command is interrupted, and exits with 1 if it skips an object.
    Import(transfers::ImportArgs),
    /// Copy a remote's objects into a bucket that clients already use. The remote is only read.
    Migrate(transfers::MigrateArgs),
    /// Write a bucket's current objects to a remote, unencrypted and under their own keys.
    Export(transfers::ExportArgs),
    /// Show, finish, verify and cancel imports, migrations and exports.
    Transfers(transfers::TransfersArgs),
    /// Manage users, their buckets, roles and limits.
    #[command(subcommand)]
    Users(users::UsersCommand),
    /// Manage access keys. A change holds on every node when the command returns.
    #[command(subcommand)]
    AccessKeys(users::AccessKeysCommand),
    /// Manage the OpenID Connect providers for single sign-on. They are part of the cluster settings.
    #[command(subcommand)]
    Issuers(sign_on::IssuersCommand),
    /// Manage the rights of people and workloads that sign on through an issuer, and end their sessions.
    #[command(subcommand)]
    Roles(sign_on::RolesCommand),
    /// Show whether an S3 request would be allowed, and the policy statement or limit that decides. Changes nothing.
    /// Exits with 1 if it is denied; for a user, if it is denied with every key.
    Explain(explain::ExplainArgs),
    /// List and rotate encryption keys.
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Show background jobs, with the work they have deferred and why.
    Jobs(JobsArgs),
    /// Show how much unreferenced data is waiting to be deleted from each backend, and what delays its deletion. Also
    /// lists each node's sessions (process runs) and their epochs (key prefixes that are swept for leftovers).
    Garbage,
    /// Show, edit or replace the cluster settings.
    #[command(subcommand)]
    Settings(SettingsCommand),
    /// Back up the metadata to a file, encrypted with the cluster secret. Restore it with `holdfast restore`.
    Backup(BackupArgs),
    /// Write one file with the keys and settings that `restore` and `rebuild` need on empty machines. Use it with
    /// `holdfast init --kit`.
    RecoveryKit(machines::KitArgs),
    /// Renew an admin certificate for a year, in place. An expired one can be renewed on a node.
    RenewCertificate {
        /// The certificate. Defaults to the one that this command connects with.
        file: Option<PathBuf>,
    },
    /// List quarantined incarnations (earlier generations of the cluster). A restore or recovery quarantines the
    /// previous incarnation: its data is kept on the backends even if no object refers to it.
    Quarantine(QuarantineArgs),
    /// Show the report of `holdfast rebuild` and whether the rebuild has been accepted.
    Rebuild(RebuildArgs),
    /// Show the active feature level, the levels each node supports, and which nodes block the next level.
    Upgrade(UpgradeArgs),
    /// List recorded invariant violations. Each one is a bug in Holdfast; please report it.
    Incidents(IncidentsArgs),
    /// Show or change the log level of the node that this command connects to. A change lasts until that node's next
    /// reload or restart.
    LogLevel {
        /// The new level.
        #[arg(value_parser = ["trace", "debug", "info", "warn", "error"])]
        level: Option<String>,
    },
    /// Save --addr, --ca, --cert and --key as the default for later commands, in $HOLDFAST_CONTEXT or
    /// ~/.config/holdfast/context.json.
    SaveContext,
    /// Inspect buckets.
    #[command(subcommand)]
    Buckets(BucketsCommand),
    /// Inspect individual objects.
    #[command(subcommand)]
    Object(ObjectCommand),
}

#[derive(Subcommand)]
enum ObjectCommand {
    /// Show an object's metadata and the location of its replicas.
    Stat(ObjectArgs),
    /// Read every replica of an object and check it. Damaged replicas are repaired. Exits with 1 unless all are sound.
    Verify(ObjectArgs),
}

#[derive(Args)]
struct ObjectArgs {
    /// Bucket of the object.
    bucket: String,
    /// Key of the object.
    key: String,
    /// S3 version id. Defaults to the current version.
    #[arg(long, value_name = "ID")]
    version: Option<String>,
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
    let way = arguments.node.way()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(AdminError::Start)?;
    if !matches!(
        arguments.command,
        AdminCommand::Status | AdminCommand::RenewCertificate { .. }
    ) && let Some(warning) = way.expiry_warning()
    {
        eprintln!("holdfast: warning: {warning}");
    }
    runtime.block_on(Box::pin(execute(&way, arguments)))
}

async fn execute(way: &Transport, arguments: AdminArgs) -> Result<ExitCode, AdminError> {
    let form = if arguments.json {
        OutputFormat::Json
    } else {
        OutputFormat::Tables
    };
    match arguments.command {
        AdminCommand::Status => {
            return status::status(&mut way.open().await?, way.expiry_warning(), form).await;
        }
        AdminCommand::RecoveryKit(arguments) => arguments.at(&way.open().await?).await?,
        AdminCommand::RenewCertificate { file } => {
            let file = file
                .as_deref()
                .or(way.certificate())
                .ok_or(AdminError::Usage("name the certificate file to renew"))?;
            machines::renew_certificate(&way.open().await?, file).await?;
        }
        AdminCommand::Settings(SettingsCommand::Edit) => settings::edit(way, arguments.timeout, form).await?,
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
        AdminCommand::Disks(command) => {
            command
                .at(&mut way.open().await?, arguments.timeout, form)
                .await?;
        }
        AdminCommand::Jobs(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::SaveContext => {
            way.open().await?.status().await?;
            arguments.node.save()?;
        }
        AdminCommand::Garbage => form.write(&way.open().await?.garbage().await?, jobs::show_garbage)?,
        AdminCommand::Settings(SettingsCommand::Show) => settings::show(&mut way.open().await?, form).await?,
        AdminCommand::Settings(SettingsCommand::Apply(apply)) => {
            // Report errors in the file before connecting.
            let apply = apply.read(arguments.timeout)?;
            apply.at(&mut way.open().await?, form).await?;
        }
        AdminCommand::Backup(arguments) => arguments.at(&mut way.open().await?).await?,
        AdminCommand::Quarantine(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Rebuild(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Upgrade(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Incidents(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::LogLevel { level } => {
            let mut client = LoggingClient::new(way.open().await?.channel());
            let current = match level {
                Some(level) => client.set_log_level(LogLevel { level }).await?,
                None => client.get_log_level(GetLogLevelRequest {}).await?,
            };
            form.write(current.get_ref(), |current| current.level.clone())?;
        }
        AdminCommand::Buckets(command) => command.at(&way.open().await?, form).await?,
        AdminCommand::Class(command) => command.at(&way.open().await?, form).await?,
        AdminCommand::Users(command) => command.at(&way.open().await?, form).await?,
        AdminCommand::AccessKeys(command) => command.at(&way.open().await?, form).await?,
        AdminCommand::Issuers(command) => command.at(&way.open().await?, form).await?,
        AdminCommand::Roles(command) => command.at(&way.open().await?, form).await?,
        AdminCommand::Explain(arguments) => return arguments.at(&way.open().await?, form).await,
        AdminCommand::Keys(command) => command.at(&mut way.open().await?, form).await?,
        AdminCommand::Import(arguments) => arguments.at(&way.open().await?, form).await?,
        AdminCommand::Migrate(arguments) => arguments.at(&way.open().await?, form).await?,
        AdminCommand::Export(arguments) => arguments.at(&way.open().await?, form).await?,
        AdminCommand::Transfers(arguments) => arguments.at(&way.open().await?, form).await?,
        AdminCommand::Usage(arguments) => arguments.at(&way.open().await?, form).await?,
        AdminCommand::Rebalance(arguments) => arguments.at(&mut way.open().await?, form).await?,
        AdminCommand::Object(ObjectCommand::Verify(ObjectArgs { bucket, key, version })) => {
            let request = VerifyObjectRequest {
                bucket,
                key,
                version,
                from: 0,
            };
            return placement::verify(&way.open().await?, request, form).await;
        }
        AdminCommand::Object(ObjectCommand::Stat(ObjectArgs { bucket, key, version })) => {
            let request = StatObject {
                bucket,
                key,
                version,
                from: 0,
            };
            let report = object::stat(&mut way.open().await?, request).await?;
            form.write(&report, |report| show::object(&report.object, &report.shards))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl OutputFormat {
    fn write<T: Serialize>(self, answer: &T, table: impl FnOnce(&T) -> String) -> Result<(), AdminError> {
        let text = match self {
            Self::Json => serde_json::to_string_pretty(answer)?,
            Self::Tables => node_common::human::printable(&table(answer)),
        };
        crate::output::write_line(text.trim_end()).map_err(AdminError::Output)
    }
}
