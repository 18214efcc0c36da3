//! CreateMultipartUpload: accept the request, choose the backends for its parts, commit the upload.

use api_s3::port::{Caller, ChecksumType, CreateUpload, CreatedUpload, Encryption, Error, KmsEncryption};
use raft::View;
use raft_types::commands::{self, AbortUpload, UploadTarget};
use raft_types::records::{BucketRecord, ObjectAttributes};
use raft_types::{BackendId, Command};

use super::upload_id;
use crate::metadata::RequestView;
use crate::objects::bucket::buckets::writer;
use crate::objects::errors::execute_failed;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::translate;
use crate::objects::writes::attributes::check_algorithm;
use crate::objects::writes::storage_class::ChosenClass;
use crate::objects::writes::wait_for_space::WantedSpace;
use crate::replicas::WriteRoute;

/// A CreateMultipartUpload. It owns its fields, because a query may move it to another thread.
struct CreateRequest {
    gateway: Gateway,
    caller: Caller,
    request: CreateUpload,
}

/// The result of the checks that precede the commit.
struct AcceptedCreate {
    bucket: UsableBucket,
    class: ChosenClass,
    route: WriteRoute,
    attributes: ObjectAttributes,
    kms: Option<KmsEncryption>,
}

impl Gateway {
    /// Opens a multipart upload.
    pub(crate) async fn do_create_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: CreateUpload,
    ) -> Result<CreatedUpload, Error> {
        // Accept or refuse the request.
        let key = translate::object_key(&request.key).ok_or(Error::Internal)?;
        let create = CreateRequest {
            gateway: self.clone(),
            caller,
            request,
        };
        let (mut create, accepted) = view
            .query(create, |view, create| create.accept(view.tables()))
            .await?;
        let AcceptedCreate {
            bucket,
            class,
            route,
            attributes,
            kms,
        } = accepted;

        // Record the SSE-KMS key in the upload's metadata, from which each part takes it.
        create.request.metadata.set_kms(kms.as_ref());
        let stored_kms = create.request.metadata.kms();
        drop(view);

        // Choose the backends that all parts will prefer. On full storage this may wait for space.
        let space = WantedSpace {
            gateway: self,
            bucket: bucket.id,
            name: &bucket.record.name,
            length: 0,
            class: class.placement,
        };
        let backends = space.admit(route).await?.first_choice();

        // Commit the upload under a new id.
        let upload = upload_id::generate(raft_time::wall()).map_err(|error| {
            tracing::error!(%error, "failed to generate a random upload id");
            Error::Internal
        })?;
        let target = UploadTarget {
            bucket: bucket.id,
            key,
            upload,
        };
        let command = create.commit_command(target.clone(), &bucket.record, class, attributes, backends)?;
        self.execute(command).await?;

        // Check the limit on open uploads again, because concurrent requests can all pass the first check. An upload
        // beyond the limit is aborted.
        if let Err(error) = self.check_uploads(&self.parts.metadata.local(), &bucket, 0) {
            let abort = Command::AbortUpload(AbortUpload { target });
            self.parts.metadata.execute(abort).await.map_err(execute_failed)?;
            return Err(error);
        }

        let encryption = if kms.is_some() || self.parts.keys.encrypts(&bucket.record) {
            Encryption::ServerManaged
        } else {
            Encryption::None
        };
        Ok(CreatedUpload {
            upload: translate::port_upload_id(upload),
            encryption,
            kms: stored_kms,
        })
    }
}

impl CreateRequest {
    /// Runs the checks that need the state. Authorization comes first, because the other errors reveal the bucket's
    /// settings.
    fn accept(&self, tables: &View) -> Result<AcceptedCreate, Error> {
        let Self {
            gateway,
            caller,
            request,
        } = self;
        let guarded = gateway.guarded(tables, caller, &request.bucket)?;
        let attributes = gateway.authorize_write(tables, caller, &guarded, request.key.as_str())?;
        let kms = gateway.choose_key(tables, caller, &guarded)?;

        let bucket = guarded.bucket;
        check_algorithm(tables, request.checksum.map(|(algorithm, _)| algorithm))?;
        gateway.check_uploads(tables, &bucket, 1)?;

        let class = gateway.choose_class(caller, &bucket.record.name)?;
        let route = gateway.place(tables, &bucket, class.placement, 0)?;
        Ok(AcceptedCreate {
            bucket,
            class,
            route,
            attributes,
            kms,
        })
    }

    /// The command that opens the upload.
    fn commit_command(
        &self,
        target: UploadTarget,
        bucket: &BucketRecord,
        class: ChosenClass,
        attributes: ObjectAttributes,
        backends: Vec<BackendId>,
    ) -> Result<Command, Error> {
        let request = &self.request;
        let (algorithm, scope) = match request.checksum {
            Some((algorithm, kind)) => (Some(translate::algorithm(algorithm)), translate::scope(kind)),
            None => (None, translate::scope(ChecksumType::Composite)),
        };
        Ok(Command::CreateUpload(Box::new(commands::CreateUpload {
            target,
            owner: writer(&self.caller, bucket)?,
            headers: translate::system_headers(&request.metadata, attributes),
            metadata: translate::user_metadata(&request.metadata),
            storage_class: class.label,
            algorithm,
            scope,
            backends,
            placement: class.placement,
        })))
    }
}
