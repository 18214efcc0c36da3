//! Connects to a node and runs a command of the tree.

use std::process::ExitCode;
use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::logging_client::LoggingClient;
use api_admin::proto::{
    GetGarbageRequest, GetLogLevelRequest, GetStatusRequest, LogLevel, StatObjectRequest, VerifyObjectRequest,
};

use super::{
    AccessCommand, AdminCommand, BackendsGroup, BackupsGroup, BucketsGroup, ClusterCommand, ObjectArgs,
    ObjectCommand, RecoveryCommand, StartCommand, StorageCommand, TransfersGroup,
};
use crate::connect::{Node, Transport};
use crate::settings::SettingsCommand;
use crate::transfers::TransfersCommand;
use crate::{AdminArgs, AdminError, OutputFormat, jobs, machines, object, placement, settings, show, status};

pub(crate) async fn execute(transport: &Transport, arguments: AdminArgs) -> Result<ExitCode, AdminError> {
    let form = if arguments.options.json {
        OutputFormat::Json
    } else {
        OutputFormat::Tables
    };
    let timeout = arguments.options.timeout;
    let command = AdminCommand::from(arguments.command);
    let handles_expiry = matches!(
        command,
        AdminCommand::Status(_) | AdminCommand::Cluster(ClusterCommand::RenewCertificate { .. })
    );
    if !handles_expiry && let Some(warning) = transport.expiry_warning() {
        eprintln!("holdfast: warning: {warning}");
    }
    let open = || transport.open();
    match command {
        AdminCommand::Status(detail) => {
            return status::status(&open().await?, transport.expiry_warning(), detail, form).await;
        }
        AdminCommand::Cluster(command) => {
            command
                .run(&arguments.options.node, transport, timeout, form)
                .await?;
        }
        AdminCommand::Backends(command) => command.at(&open().await?, timeout, form).await?,
        AdminCommand::Classes(command) => command.at(&open().await?, form).await?,
        AdminCommand::Buckets(BucketsGroup::Buckets(command)) => command.at(&open().await?, form).await?,
        AdminCommand::Buckets(BucketsGroup::Object(command)) => {
            return command.at(&open().await?, form).await;
        }
        AdminCommand::Buckets(BucketsGroup::History(command)) => command.at(&open().await?, form).await?,
        AdminCommand::Buckets(BucketsGroup::Replication(command)) => {
            Box::pin(command.at(&open().await?, timeout, form)).await?;
        }
        AdminCommand::Undelete(arguments) => Box::pin(arguments.at(transport, form)).await?,
        AdminCommand::Snapshots(command) => Box::pin(command.at(transport, form)).await?,
        AdminCommand::Access(command) => return command.at(&open().await?, form).await,
        AdminCommand::Keys(command) => command.at(&open().await?, form).await?,
        AdminCommand::Transfers {
            command: Some(command),
        } => command.at(&open().await?, form).await?,
        AdminCommand::Transfers { command: None } => TransfersCommand::List.at(&open().await?, form).await?,
        AdminCommand::Jobs(arguments) => arguments.at(&open().await?, form).await?,
        AdminCommand::Backups(command) => command.at(&open().await?, form).await?,
    }
    Ok(ExitCode::SUCCESS)
}

impl ClusterCommand {
    async fn run(
        self,
        options: &Node,
        transport: &Transport,
        timeout: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let open = || transport.open();
        match self {
            Self::Nodes(command) => command.at(&open().await?, timeout, form).await?,
            Self::Settings(SettingsCommand::Show) => settings::show(&open().await?, form).await?,
            Self::Settings(SettingsCommand::Edit) => settings::edit(transport, timeout, form).await?,
            Self::Settings(SettingsCommand::Targets(command)) => {
                Box::pin(command.at(&open().await?, form)).await?;
            }
            Self::Settings(SettingsCommand::Apply(apply)) => {
                // Report errors in the file before connecting.
                let apply = apply.read(timeout)?;
                apply.at(&open().await?, form).await?;
            }
            Self::Alerts { command } => {
                let command = command.unwrap_or(crate::alerts::AlertsCommand::Show);
                Box::pin(command.at(&open().await?, form)).await?;
            }
            Self::Site(command) => Box::pin(command.at(&open().await?, timeout, form)).await?,
            Self::Upgrade(arguments) => arguments.at(&open().await?, form).await?,
            Self::Incidents(arguments) => arguments.at(&open().await?, form).await?,
            Self::ConfirmTime(arguments) => arguments.at(&open().await?, form).await?,
            Self::Trace(arguments) => Box::pin(arguments.at(&open().await?, false, form)).await?,
            Self::Top(arguments) => Box::pin(arguments.at(&open().await?, true, form)).await?,
            Self::SupportBundle { file } => {
                Box::pin(crate::support_bundle::write(&open().await?, &file, timeout)).await?;
            }
            Self::LogLevel { level } => {
                let mut client = LoggingClient::new(open().await?.channel());
                let current = match level {
                    Some(level) => client.set_log_level(LogLevel { level }).await?,
                    None => client.get_log_level(GetLogLevelRequest {}).await?,
                };
                form.write(current.get_ref(), |current| current.level.clone())?;
            }
            Self::RenewCertificate { file } => {
                let file = file
                    .as_deref()
                    .or(transport.certificate())
                    .ok_or(AdminError::Usage("name the certificate file to renew"))?;
                machines::renew_certificate(&open().await?, file).await?;
            }
            Self::RevokeCertificate { name, yes } => {
                crate::inventory::revoke(&open().await?, name, yes, form).await?;
            }
            Self::SaveContext => {
                open().await?.admin().get_status(GetStatusRequest {}).await?;
                options.save()?;
            }
        }
        Ok(())
    }
}

impl BackendsGroup {
    async fn at(
        self,
        node: &AdminConnection,
        timeout: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        match self {
            Self::Edit(command) => Box::pin(command.at(node, timeout, form)).await?,
            Self::Backends(command) => command.at(node, timeout, form).await?,
            Self::Storage(StorageCommand::Disks(command)) => command.at(node, timeout, form).await?,
            Self::Storage(StorageCommand::Usage(arguments)) => arguments.at(node, form).await?,
            Self::Storage(StorageCommand::Cache(arguments)) => {
                Box::pin(arguments.at(node, timeout, form)).await?;
            }
            Self::Storage(StorageCommand::Rebalance(arguments)) => arguments.at(node, form).await?,
            Self::Storage(StorageCommand::Garbage) => {
                let garbage = node.admin().get_garbage(GetGarbageRequest {}).await?;
                form.write(garbage.get_ref(), jobs::show_garbage)?;
            }
        }
        Ok(())
    }
}

impl ObjectCommand {
    async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<ExitCode, AdminError> {
        match self {
            Self::Verify(ObjectArgs { bucket, key, version }) => {
                let request = VerifyObjectRequest {
                    bucket,
                    key,
                    version,
                    from: 0,
                };
                placement::verify(node, request, form).await
            }
            Self::Stat(ObjectArgs { bucket, key, version }) => {
                let request = StatObjectRequest {
                    bucket,
                    key,
                    version,
                    from: 0,
                };
                let report = object::stat(node, request).await?;
                form.write(&report, |report| show::object(&report.object, &report.shards))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

impl AccessCommand {
    async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<ExitCode, AdminError> {
        match self {
            Self::Users(command) => Box::pin(command.at(node, form)).await?,
            Self::AccessKeys(command) => command.at(node, form).await?,
            Self::Teams(command) => Box::pin(command.at(node, form)).await?,
            Self::Issuers(command) => command.at(node, form).await?,
            Self::Roles(command) => command.at(node, form).await?,
            Self::Explain(arguments) => return arguments.at(node, form).await,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl TransfersGroup {
    async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        match self {
            Self::Start(StartCommand::Import(arguments)) => arguments.at(node, form).await?,
            Self::Start(StartCommand::Migrate(arguments)) => arguments.at(node, form).await?,
            Self::Start(StartCommand::Export(arguments)) => arguments.at(node, form).await?,
            Self::Manage(command) => command.at(node, form).await?,
        }
        Ok(())
    }
}

impl BackupsGroup {
    async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        match self {
            Self::Create(arguments) => arguments.at(node).await?,
            Self::Recovery(RecoveryCommand::RecoveryKit(arguments)) => arguments.at(node).await?,
            Self::Recovery(RecoveryCommand::Quarantine(arguments)) => arguments.at(node, form).await?,
            Self::Recovery(RecoveryCommand::Rebuild(arguments)) => arguments.at(node, form).await?,
        }
        Ok(())
    }
}
