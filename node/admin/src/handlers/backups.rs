//! `backup`.

use api_admin::proto::JobAction;
use api_admin::{AdminCaller, BackupStream, backup_stream};
use futures_util::StreamExt;
use node_cluster::backup::BackupError;
use node_cluster::backup::position::JOB;
use node_cluster::settings::default_protection::backup_in_effect;
use node_common::{audit, chain};
use node_config::BackupConfig;
use raft_types::commands::{ControlJob, JobChange};
use raft_types::{Command, Feature};
use tonic::Status;

use crate::base::error::Error;
use crate::base::service::{AdminService, require};

fn failed(error: BackupError) -> Error {
    match error {
        BackupError::Announce(_) => Error::Unavailable(chain(&error)),
        BackupError::Unknown(_) => Error::Invalid(error.to_string()),
        error => Error::Internal(chain(&error)),
    }
}

impl AdminService {
    /// This node's backup keys, as they apply at the cluster's feature level.
    pub(crate) fn backup_config(&self) -> BackupConfig {
        let view = self.metadata.local();
        backup_in_effect(&self.config.lock().node.backup, &view)
    }

    pub(crate) async fn back_up(&self, admin: &AdminCaller) -> Result<BackupStream, Error> {
        let begun = self.backup.stream().await;
        let pieces = begun.map_err(failed)?;
        let index = pieces.about().index;
        audit!(INFO, "admin.backup", %admin, index, "admin started a backup");
        let content = pieces.map(|piece| piece.map_err(|error| Status::internal(chain(&error))));
        Ok(backup_stream(index, content))
    }

    /// Requests that the leader write a snapshot of the automatic backups.
    pub(crate) async fn request_snapshot(&self, admin: &AdminCaller, action: JobAction) -> Result<(), Error> {
        if action != JobAction::Run || !self.backup_config().enabled {
            return Err(Error::Refused(
                "automatic backups need backup.enabled: true, and cannot be paused".to_owned(),
            ));
        }
        self.query(|tables| require(tables, Feature::JobControl)).await?;
        let run = Command::ControlJob(ControlJob {
            job: JOB.to_owned(),
            change: JobChange::Run,
        });
        self.metadata.execute(run).await?;
        audit!(INFO, "admin.job", %admin, job = JOB, action = "Run", "admin sent a job control request");
        Ok(())
    }

    pub(crate) async fn confirm_backup(&self, admin: &AdminCaller, index: u64) -> Result<(), Error> {
        self.backup.confirm(index).await.map_err(failed)?;
        audit!(INFO, "admin.backup.confirm", %admin, index, "admin confirmed a backup");
        Ok(())
    }
}
