//! The short form of a command leaves out its group, as in `nodes list`. `--help` lists only the full form.

use clap::Subcommand;

use super::{
    AccessCommand, AdminCommand, AnyForm, BackendsGroup, BackupsGroup, BucketsGroup, ClusterCommand,
    ObjectCommand, RecoveryCommand, StartCommand, StorageCommand, TransfersGroup,
};
use crate::history::HistoryCommand;

#[derive(Subcommand)]
pub(crate) enum ShortCommand {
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
    /// Inspect individual objects.
    #[command(subcommand)]
    Object(ObjectCommand),
    /// Show and set how long deleted objects stay recoverable, or erase a key.
    #[command(subcommand)]
    History(HistoryCommand),
}

impl From<AnyForm> for AdminCommand {
    fn from(form: AnyForm) -> Self {
        let short = match form {
            AnyForm::Full(command) => return command,
            AnyForm::Short(short) => short,
        };
        match short {
            ShortCommand::Cluster(command) => Self::Cluster(command),
            ShortCommand::Storage(command) => Self::Backends(BackendsGroup::Storage(command)),
            ShortCommand::Access(command) => Self::Access(command),
            ShortCommand::Start(command) => Self::Transfers {
                command: Some(TransfersGroup::Start(command)),
            },
            ShortCommand::Recovery(command) => Self::Backups(BackupsGroup::Recovery(command)),
            ShortCommand::History(command) => Self::Buckets(BucketsGroup::History(command)),
            ShortCommand::Object(command) => Self::Buckets(BucketsGroup::Object(command)),
        }
    }
}
