//! CreateMultipartUpload.

use api_s3::port::{Caller, ChecksumType, CreateUpload, CreatedUpload, Encryption, Error};
use raft_types::commands::{self, AbortUpload, UploadTarget};
use raft_types::current::Command;

use super::upload_id;
use crate::metadata::RequestView;
use crate::objects::bucket::buckets::writer;
use crate::objects::errors::execute_failed;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::translate;
use crate::objects::writes::attributes::check_algorithm;
use crate::objects::writes::wait_for_space::WantedSpace;

impl Gateway {
    pub(in crate::objects) async fn do_create_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: CreateUpload,
    ) -> Result<CreatedUpload, Error> {
        let key = translate::object_key(&request.key).ok_or(Error::Internal)?;
        let ((_, caller, mut request), (bucket, class, route, attributes, kms)) = view
            .query(
                (self.clone(), caller, request),
                |view, (gateway, caller, request)| {
                    let guarded = gateway.guarded(view.tables(), caller, &request.bucket)?;
                    let attributes =
                        gateway.authorize_write(view.tables(), caller, &guarded, request.key.as_str())?;
                    let kms = gateway.choose_key(view.tables(), caller, &guarded)?;
                    let bucket = guarded.bucket;
                    check_algorithm(view.tables(), request.checksum.map(|(algorithm, _)| algorithm))?;
                    gateway.check_uploads(view.tables(), &bucket, 1)?;
                    let class = gateway.choose_class(caller, &bucket.record.name)?;
                    let route = gateway.place(view.tables(), &bucket, class.placement, 0)?;
                    Ok((bucket, class, route, attributes, kms))
                },
            )
            .await?;
        request.metadata.set_kms(kms.as_ref());
        caller.context().kms_report.set(request.metadata.kms());
        let UsableBucket { id, record } = &bucket;
        drop(view);
        let space = WantedSpace {
            gateway: self,
            bucket: *id,
            name: &record.name,
            length: 0,
            class: class.placement,
        };
        let backends = space.admit(route).await?.first_choice();
        let upload = upload_id::generate(raft_time::wall()).map_err(|error| {
            tracing::error!(%error, "failed to generate a random upload id");
            Error::Internal
        })?;
        let (algorithm, scope) = match request.checksum {
            Some((algorithm, kind)) => (Some(translate::algorithm(algorithm)), translate::scope(kind)),
            None => (None, translate::scope(ChecksumType::Composite)),
        };
        let target = UploadTarget {
            bucket: *id,
            key,
            upload,
        };
        let command = Command::CreateUpload(Box::new(commands::CreateUpload {
            target: target.clone(),
            owner: writer(&caller, record)?,
            headers: translate::system_headers(&request.metadata, attributes),
            metadata: translate::user_metadata(&request.metadata),
            storage_class: class.label,
            algorithm,
            scope,
            backends,
            placement: class.placement,
        }));
        self.execute(command).await?;
        // Concurrent requests can all pass the first check. An upload beyond the limit is undone.
        if let Err(error) = self.check_uploads(&self.parts.metadata.local(), &bucket, 0) {
            let abort = Command::AbortUpload(AbortUpload { target });
            self.parts.metadata.execute(abort).await.map_err(execute_failed)?;
            return Err(error);
        }
        let encryption = if kms.is_some() || self.parts.keys.encrypts(record) {
            Encryption::ServerManaged
        } else {
            Encryption::None
        };
        Ok(CreatedUpload {
            upload: translate::port_upload_id(upload),
            encryption,
        })
    }
}
