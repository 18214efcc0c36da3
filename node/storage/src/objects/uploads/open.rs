//! Authorizes a request for an open upload, and looks the upload up.

use api_s3::documents::Permission;
use api_s3::port::{Caller, Error, UploadRef};
use raft_machine::queries;
use raft_types::commands::UploadTarget;
use raft_types::records::UploadRecord;

use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::translate;

/// An upload that the caller may use.
pub(super) struct OpenUpload {
    pub(super) bucket: UsableBucket,
    pub(super) target: UploadTarget,
    pub(super) record: UploadRecord,
}

impl Gateway {
    pub(super) fn open_upload(
        &self,
        view: &RequestView,
        caller: &Caller,
        named: &UploadRef,
        permission: Permission,
    ) -> Result<OpenUpload, Error> {
        let bucket = self.authorize(
            view.tables(),
            caller,
            &named.bucket,
            permission,
            named.key.as_str(),
        )?;
        let key = translate::object_key(&named.key).ok_or(Error::NoSuchUpload)?;
        let upload = translate::upload_id(&named.upload).ok_or(Error::NoSuchUpload)?;
        let target = UploadTarget {
            bucket: bucket.id,
            key,
            upload,
        };
        let record = queries::upload(view.tables(), &target)
            .map_err(state_fault)?
            .ok_or(Error::NoSuchUpload)?;
        Ok(OpenUpload {
            bucket,
            target,
            record,
        })
    }
}
