//! `backup`.

use api::port::admin::{Admin, Backup, Error};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use node_common::audit;

use super::service::AdminService;
use crate::backup::BackupError;
use crate::lifecycle::chain;

fn failed(error: BackupError) -> Error {
    match error {
        BackupError::Announce(_) => Error::Unavailable(chain(&error)),
        BackupError::Unknown(_) => Error::Invalid(error.to_string()),
        error => Error::Internal(chain(&error)),
    }
}

impl AdminService {
    pub(super) async fn back_up(
        &self,
        admin: &Admin,
    ) -> Result<Backup<BoxStream<'static, Result<Bytes, Error>>>, Error> {
        let begun = self.backup.stream().await;
        let pieces = begun.map_err(failed)?;
        let index = pieces.about().index;
        audit!(INFO, "admin.backup", %admin, index, "admin started a backup");
        Ok(Backup {
            index,
            content: pieces
                .map(|piece| piece.map_err(|error| Error::Internal(chain(&error))))
                .boxed(),
        })
    }

    pub(super) async fn confirm_backup(&self, admin: &Admin, index: u64) -> Result<(), Error> {
        self.backup.confirm(index).await.map_err(failed)?;
        audit!(INFO, "admin.backup.confirm", %admin, index, "admin confirmed a backup");
        Ok(())
    }
}
