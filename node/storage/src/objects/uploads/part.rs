//! UploadPart.

use api_s3::documents::Permission;
use api_s3::port::{
    Caller, ChecksumType, ETag, Error, StoredPart, UploadPart, VerifiedBody, WriteConditions,
};
use raft_types::ETag as StateETag;
use raft_types::commands::CommitPart;
use raft_types::current::{Command, Outcome};

use super::open::OpenUpload;
use crate::metadata::RequestView;
use crate::objects::encryption::customer_key::{self, Layered};
use crate::objects::errors::{execute_failed, rejected, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::translate;
use crate::objects::writes::attributes::check_algorithm;
use crate::objects::writes::footer::WriteFacts;
use crate::objects::writes::put::BodyOf;
use crate::objects::writes::store::ClientWrite;
use crate::replicas::WrittenBody;

impl Gateway {
    pub(in crate::objects) async fn do_upload_part<B: VerifiedBody>(
        &self,
        view: RequestView,
        caller: Caller,
        request: UploadPart,
        mut body: B,
        source_memory: u64,
    ) -> Result<StoredPart, Error> {
        self.check_size(body.length())?;
        let ((_, caller, request, ..), (open, route, late)) = view
            .query(
                (
                    self.clone(),
                    caller,
                    request,
                    body.length(),
                    body.declared_checksum(),
                ),
                |view, (gateway, caller, request, length, algorithm)| {
                    let open = gateway.open_upload(view, caller, &request.upload, Permission::PutObject)?;
                    gateway.check_upload_key(view.tables(), caller, open.bucket.id, &open.record.metadata)?;
                    check_algorithm(view.tables(), *algorithm)?;
                    gateway.check_bucket_quota(view.tables(), caller, &open.bucket, None, *length)?;
                    let route = gateway.place(view.tables(), &open.bucket, open.record.placement, *length)?;
                    let late = crate::objects::sites::standby::late_order(
                        view.tables(),
                        caller,
                        open.bucket.id,
                        &open.target.key,
                    )?;
                    Ok((open, route, late))
                },
            )
            .await?;
        let wanted = open.record.algorithm.map(translate::port_algorithm);
        let computed = match (wanted, body.declared_checksum()) {
            (Some(wanted), Some(declared)) if wanted != declared => return Err(Error::ChecksumKindMismatch),
            (Some(wanted), None) => {
                body.compute_checksum(wanted);
                Some(wanted)
            }
            _ => None,
        };
        let attributes = open
            .record
            .headers
            .as_ref()
            .and_then(|headers| headers.attributes.as_deref());
        let body = Layered::new(body, customer_key::unlock(attributes, &caller)?.as_ref())?;
        let write = WriteFacts {
            headers: open.record.headers.clone().unwrap_or_default(),
            storage_class: open.record.storage_class.clone(),
            owner: open.record.owner.clone(),
            versioning: raft_types::records::Versioning::Off,
            lock: open.bucket.record.lock,
            rewrite: None,
        };
        let user_metadata = translate::port_metadata(None, &open.record.metadata).user;
        let number = raft_types::PartNumber::new(request.number.get()).ok_or(Error::Internal)?;
        let order = late.unwrap_or_else(|| self.order(view.read_index()));
        drop(view);
        let OpenUpload {
            bucket,
            target,
            record,
        } = open;
        let facts = BodyOf {
            bucket: bucket.id,
            record: &bucket.record,
            key: &target.key,
            upload: Some(node_crypto::footer::UploadPart {
                upload_id: target.upload.as_bytes().to_vec(),
                part_number: u32::from(number.get()),
            }),
            headers: write.entries(),
            user_metadata,
            order,
            computed,
            source_memory,
        };
        let write = ClientWrite {
            gateway: self,
            user: caller.user(),
            of: facts,
            length: body.length(),
            class: record.placement,
            pinned: Some(record.backends.as_slice()),
        };
        let (written, _) = write.store(body, route).await?;
        let WrittenBody {
            written,
            digests,
            attempts,
        } = written;
        let command = Command::CommitPart(Box::new(CommitPart {
            target,
            number,
            written,
            size: digests.length,
            etag: StateETag::of_whole(digests.md5),
            checksums: digests
                .checksum
                .iter()
                .map(|checksum| translate::checksum(checksum, ChecksumType::FullObject))
                .collect(),
        }));
        match attempts
            .commit(&self.parts.metadata, command)
            .await
            .map_err(execute_failed)?
        {
            Outcome::Done => Ok(StoredPart {
                etag: ETag::from_md5(digests.md5),
                checksum: digests.checksum,
            }),
            Outcome::Rejected(other) => Err(rejected("CommitPart", other, &WriteConditions::default())),
            other => Err(unexpected("CommitPart", &other)),
        }
    }
}
