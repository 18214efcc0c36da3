//! AbortMultipartUpload.

use api_s3::documents::Permission;
use api_s3::port::{Caller, Error, UploadRef};
use raft_types::Command;
use raft_types::commands::AbortUpload;

use super::open::OpenUpload;
use crate::metadata::RequestView;
use crate::objects::gateway::Gateway;

impl Gateway {
    pub(crate) async fn do_abort_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: UploadRef,
    ) -> Result<(), Error> {
        let (_, OpenUpload { target, .. }) = view
            .query(
                (self.clone(), caller, request),
                |view, (gateway, caller, request)| {
                    // A failed form upload aborts the multipart upload that it has created.
                    let permission = if caller.context().continues_upload {
                        Permission::PutObject
                    } else {
                        Permission::AbortMultipartUpload
                    };
                    gateway.open_upload(view, caller, request, permission)
                },
            )
            .await?;
        drop(view);
        self.execute(Command::AbortUpload(AbortUpload { target })).await
    }
}
