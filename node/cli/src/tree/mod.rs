//! The command tree. clap would take a doc comment on one of these enums as its parent's summary, so they have none.

mod dispatch;
mod short_form;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::{Arg, Args, Command, Subcommand};

pub(crate) use self::dispatch::execute;
use self::short_form::ShortCommand;
use crate::backends::BackendsCommand;
use crate::backup::BackupArgs;
use crate::buckets::BucketsCommand;
use crate::confirm_time::ConfirmTimeArgs;
use crate::incidents::IncidentsArgs;
use crate::jobs::JobsArgs;
use crate::nodes::NodesCommand;
use crate::quarantine::QuarantineArgs;
use crate::rebuild::RebuildArgs;
use crate::settings::SettingsCommand;
use crate::upgrade::UpgradeArgs;
use crate::watch::WatchArgs;
use crate::{classes, disks, explain, history, keys, machines, placement, sign_on, transfers, usage, users};

const BACKENDS_FOOTER: &str =
    "For a backend's settings that `set` lacks, use `holdfast admin cluster settings edit`.";
const BUCKETS_FOOTER: &str = "Create and delete buckets with an S3 client. To set a bucket's quota or number of \
                              replicas, use `holdfast admin cluster settings edit`.";
const BACKUPS_FOOTER: &str = "To restore a backup, run `holdfast restore` on a stopped node.";

#[derive(Subcommand)]
pub(crate) enum AnyForm {
    #[command(flatten)]
    Full(AdminCommand),
    #[command(flatten)]
    Short(ShortCommand),
}

#[derive(Subcommand)]
pub(crate) enum AdminCommand {
    /// Show cluster health, node status and open problems.
    Status(crate::status::Detail),
    /// Manage nodes, settings, alerts, upgrades, sites and admin connections, and trace requests.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage disks and providers, and show their usage.
    #[command(subcommand, after_help = BACKENDS_FOOTER)]
    Backends(BackendsGroup),
    /// Manage storage classes and erasure coding.
    #[command(subcommand)]
    Classes(classes::ClassCommand),
    /// Manage buckets and their history, and inspect objects.
    #[command(subcommand, after_help = BUCKETS_FOOTER)]
    Buckets(BucketsGroup),
    /// Bring back deleted or overwritten objects, or a deleted bucket. Shows a preview and asks first. Copies no bytes,
    /// can be interrupted and repeated, and prints the command that undoes it. Exits with 1 if it skips an object.
    Undelete(history::UndeleteArgs),
    /// Create, schedule and restore snapshots of buckets.
    #[command(subcommand)]
    Snapshots(history::SnapshotsCommand),
    /// Manage users, access keys and single sign-on.
    #[command(subcommand)]
    Access(AccessCommand),
    /// List and rotate encryption keys.
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Import, migrate and export objects.
    Transfers {
        #[command(subcommand)]
        command: Option<TransfersGroup>,
    },
    /// Show, pause and run background jobs.
    Jobs(JobsArgs),
    /// Back up metadata and keys, and finish a recovery.
    #[command(subcommand, after_help = BACKUPS_FOOTER)]
    Backups(BackupsGroup),
}

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// List nodes and manage membership, voters and leadership.
    #[command(subcommand)]
    Nodes(NodesCommand),
    /// Show, edit or replace the cluster settings.
    #[command(subcommand)]
    Settings(SettingsCommand),
    /// Send problems to a chat or webhook, and a heartbeat to a monitor.
    Alerts {
        #[command(subcommand)]
        command: Option<crate::alerts::AlertsCommand>,
    },
    /// Pair this cluster with a second site, and switch between them.
    #[command(subcommand)]
    Site(crate::site::SiteCommand),
    /// Show the active feature level, the levels each node supports, and which nodes block the next level.
    Upgrade(UpgradeArgs),
    /// List recorded invariant violations. Each one is a bug in Holdfast; please report it.
    Incidents(IncidentsArgs),
    /// Confirm that the nodes' clocks are right, so that expiry follows them after a long downtime or a wrong clock.
    /// Shows what would expire first.
    ConfirmTime(ConfirmTimeArgs),
    /// Stream the S3 requests of all nodes, with the time spent in Raft and on each backend.
    Trace(Box<WatchArgs>),
    /// Show the busiest users, buckets and backends, and the oldest unfinished requests.
    Top(Box<WatchArgs>),
    /// Write status, jobs, settings and each node's metrics and recent events to a file, without secrets.
    SupportBundle {
        /// The JSON file to create.
        file: PathBuf,
    },
    /// Show or change the log level of the node that this command connects to. A change lasts until that node's next
    /// reload or restart.
    LogLevel {
        /// The new level.
        #[arg(value_parser = ["trace", "debug", "info", "warn", "error"])]
        level: Option<String>,
    },
    /// Renew an admin certificate for its original duration, in place. An expired one can be renewed on a node.
    RenewCertificate {
        /// The certificate. Defaults to the one that this command connects with.
        file: Option<PathBuf>,
    },
    /// Refuse every admin certificate with this name, on all nodes and open connections. This cannot be undone.
    RevokeCertificate {
        /// The name given to `holdfast pki issue --admin`.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Save --addr, --ca, --cert and --key as the default for later commands, in $HOLDFAST_CONTEXT or
    /// ~/.config/holdfast/context.json.
    SaveContext,
}

#[derive(Subcommand)]
pub(crate) enum BackendsGroup {
    #[command(flatten)]
    Edit(crate::backend_edits::EditCommand),
    #[command(flatten)]
    Backends(BackendsCommand),
    #[command(flatten)]
    Storage(StorageCommand),
}

#[derive(Subcommand)]
pub(crate) enum StorageCommand {
    /// Add, replace and remove the disks of running nodes.
    #[command(subcommand)]
    Disks(disks::DisksCommand),
    /// Show the month's cost and its forecast, and each backend's budgets and traffic.
    Usage(usage::UsageArgs),
    /// Show the read cache and its hit rate, or set its size on all nodes. Needs no restart.
    Cache(crate::cache::CacheArgs),
    /// Show how `rebalance.strategy` would move replicas between backends and what that costs, then move them. The run
    /// continues if this command is interrupted; `jobs pause rebalance` stops it.
    Rebalance(placement::RebalanceArgs),
    /// Show how much unreferenced data is waiting to be deleted from each backend, and what delays its deletion. Also
    /// lists each node's sessions (process runs) and their epochs (key prefixes that are swept for leftovers).
    Garbage,
}

#[derive(Subcommand)]
pub(crate) enum BucketsGroup {
    #[command(flatten)]
    Buckets(BucketsCommand),
    /// Show and set how long deleted objects stay recoverable, or erase a key.
    #[command(subcommand)]
    History(history::HistoryCommand),
    /// Replicate buckets to a second site, and fail over.
    #[command(subcommand)]
    Replication(crate::replication::ReplicationCommand),
    /// Inspect individual objects.
    #[command(subcommand)]
    Object(ObjectCommand),
}

#[derive(Subcommand)]
pub(crate) enum ObjectCommand {
    /// Show an object's metadata and the location of its replicas.
    Stat(ObjectArgs),
    /// Read every replica of an object and check it. Damaged replicas are repaired. Exits with 1 unless all are sound.
    Verify(ObjectArgs),
}

#[derive(Args)]
pub(crate) struct ObjectArgs {
    /// Bucket of the object.
    bucket: String,
    /// Key of the object.
    key: String,
    /// S3 version id. Defaults to the current version.
    #[arg(long, value_name = "ID")]
    version: Option<String>,
}

#[derive(Subcommand)]
pub(crate) enum AccessCommand {
    /// Manage users, their buckets, roles and limits.
    #[command(subcommand)]
    Users(users::UsersCommand),
    /// Manage access keys. A change holds on every node when the command returns.
    #[command(subcommand)]
    AccessKeys(users::AccessKeysCommand),
    #[command(flatten)]
    Teams(crate::teams::TeamsCommand),
    /// Manage the OpenID Connect providers for single sign-on. They are part of the cluster settings.
    #[command(subcommand)]
    Issuers(sign_on::IssuersCommand),
    /// Manage the rights of people and workloads that sign on through an issuer, and end their sessions.
    #[command(subcommand)]
    Roles(sign_on::RolesCommand),
    /// Show whether an S3 request would be allowed, and the policy statement or limit that decides. Changes nothing.
    /// Exits with 1 if it is denied; for a user, if it is denied with every key.
    Explain(explain::ExplainArgs),
}

#[derive(Subcommand)]
pub(crate) enum TransfersGroup {
    #[command(flatten)]
    Start(StartCommand),
    #[command(flatten)]
    Manage(transfers::TransfersCommand),
}

#[derive(Subcommand)]
pub(crate) enum StartCommand {
    /// Adopt the objects that a backend already holds into a bucket, in place. They are readable at once. Like
    /// `migrate` and `export`, this continues if the command is interrupted, and exits with 1 if it skips an object.
    Import(transfers::ImportArgs),
    /// Copy a remote's objects into a bucket that clients already use. The remote is only read.
    Migrate(transfers::MigrateArgs),
    /// Write a bucket's current objects to a remote, unencrypted and under their own keys.
    Export(transfers::ExportArgs),
}

#[derive(Subcommand)]
pub(crate) enum BackupsGroup {
    /// Back up the metadata to a file, encrypted with the cluster secret. Restore it with `holdfast restore`.
    Create(BackupArgs),
    #[command(flatten)]
    Recovery(RecoveryCommand),
}

#[derive(Subcommand)]
pub(crate) enum RecoveryCommand {
    /// Write one file with the keys and settings that `restore` and `rebuild` need on empty machines. Use it with
    /// `holdfast init --kit`.
    RecoveryKit(machines::KitArgs),
    /// List quarantined incarnations (earlier generations of the cluster). A restore or recovery quarantines the
    /// previous incarnation: its data is kept on the backends even if no object refers to it.
    Quarantine(QuarantineArgs),
    /// Show the report of `holdfast rebuild` and whether the rebuild has been accepted.
    Rebuild(RebuildArgs),
}

/// Gives the options of `admin` itself a section of `--help`, which clap prints after a command's own options.
pub(crate) fn list_as_global(option: Arg) -> Arg {
    option.help_heading("Global options")
}

/// Prepares a top-level command for `--help`.
pub(crate) fn present(command: Command) -> Command {
    let is_short = ShortCommand::has_subcommand(command.get_name());
    summarize(command).hide(is_short)
}

/// Lists a command and its subcommands by their first sentence. Their own `--help` has the whole text.
fn summarize(mut command: Command) -> Command {
    let text = command.get_about().map(ToString::to_string).unwrap_or_default();
    if let Some((summary, _)) = text.split_once(". ") {
        let whole = command
            .get_long_about()
            .cloned()
            .unwrap_or_else(|| text.clone().into());
        command = command.about(summary.to_owned()).long_about(whole);
    }
    command.mut_subcommands(summarize)
}
