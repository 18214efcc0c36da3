//! The ungrouped spellings, mostly of earlier releases, which `--help` hides.

use clap::Subcommand;

use super::{
    AccessCommand, AdminCommand, AnySpelling, BackendsGroup, BackupsGroup, BucketsGroup, ClusterCommand,
    ObjectCommand, RecoveryCommand, StartCommand, StorageCommand, TransfersGroup,
};
use crate::backup::BackupArgs;
use crate::history::HistoryCommand;

#[derive(Subcommand)]
pub(crate) enum FormerCommand {
    #[command(flatten)]
    Cluster(ClusterCommand),
    #[command(flatten)]
    Storage(StorageCommand),
    #[command(flatten)]
    Access(AccessCommand),
    #[command(flatten)]
    Start(StartCommand),
    #[command(flatten)]
    Recovery(RecoveryCommand),
    /// Back up the metadata to a file, encrypted with the cluster secret. Restore it with `holdfast restore`.
    Backup(BackupArgs),
    /// Inspect individual objects.
    #[command(subcommand)]
    Object(ObjectCommand),
    /// Show and set how long deleted objects stay recoverable, or erase a key.
    #[command(subcommand)]
    History(HistoryCommand),
}

impl From<AnySpelling> for AdminCommand {
    fn from(spelling: AnySpelling) -> Self {
        let former = match spelling {
            AnySpelling::Current(command) => return command,
            AnySpelling::Former(former) => former,
        };
        match former {
            FormerCommand::Cluster(command) => Self::Cluster(command),
            FormerCommand::Storage(command) => Self::Backends(BackendsGroup::Storage(command)),
            FormerCommand::Access(command) => Self::Access(command),
            FormerCommand::Start(command) => Self::Transfers {
                command: Some(TransfersGroup::Start(command)),
            },
            FormerCommand::Recovery(command) => Self::Backups(BackupsGroup::Recovery(command)),
            FormerCommand::Backup(arguments) => Self::Backups(BackupsGroup::Create(arguments)),
            FormerCommand::History(command) => Self::Buckets(BucketsGroup::History(command)),
            FormerCommand::Object(command) => Self::Buckets(BucketsGroup::Object(command)),
        }
    }
}
