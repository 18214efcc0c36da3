//! UploadPart: accept the request, store the body, commit the part.

use api_s3::documents::Permission;
use api_s3::port::{
    Caller, ChecksumAlgorithm, ChecksumType, Digests, ETag, EarlyKms, Error, KmsEncryption, StoredPart,
    UploadPart, VerifiedBody, WriteConditions,
};
use raft_types::commands::{CommitPart, OrderStamp, UploadTarget, Written};
use raft_types::records::{UploadRecord, Versioning};
use raft_types::{Command, ETag as StateETag, Outcome, PartNumber};

use super::open::OpenUpload;
use crate::metadata::RequestView;
use crate::objects::encryption::customer_key::{self, Layered};
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::sites::late;
use crate::objects::translate;
use crate::objects::writes::attributes::check_algorithm;
use crate::objects::writes::copy_restart::CopyWrite;
use crate::objects::writes::footer::WriteFacts;
use crate::objects::writes::put::WriteTarget;
use crate::objects::writes::store::ClientWrite;
use crate::replicas::{WriteRoute, WrittenBody};

/// An UploadPart without its body. It owns its fields, because a query may move it to another thread.
struct PartRequest {
    gateway: Gateway,
    caller: Caller,
    request: UploadPart,
    length: u64,
    declared_checksum: Option<ChecksumAlgorithm>,
}

/// The result of the checks that precede the body.
struct AcceptedPart {
    upload: OpenUpload,
    route: WriteRoute,
    /// The order for the footer of a replicated version that arrives after a newer one.
    late_order: Option<OrderStamp>,
    kms: Option<KmsEncryption>,
}

impl Gateway {
    /// Stores a part. A copy passes the memory that reading its source needs, and `early_kms`.
    pub(crate) async fn do_upload_part<B: VerifiedBody>(
        &self,
        view: RequestView,
        caller: Caller,
        request: UploadPart,
        mut body: B,
        copy: Option<&mut CopyWrite>,
        early_kms: Option<&EarlyKms>,
    ) -> Result<StoredPart, Error> {
        // Accept or refuse the request before reading any of its body.
        self.check_size(body.length())?;
        let part = PartRequest {
            gateway: self.clone(),
            caller,
            request,
            length: body.length(),
            declared_checksum: body.declared_checksum(),
        };
        let (part, accepted) = view.query(part, |view, part| part.accept(view)).await?;
        let AcceptedPart {
            upload,
            route,
            late_order,
            kms,
        } = accepted;
        if let Some(early_kms) = early_kms {
            early_kms.set(kms.clone());
        }

        // Apply the checksum algorithm and the SSE-C key with which the upload was created.
        let computed = part.checksum_to_compute(&upload.record)?;
        if let Some(algorithm) = computed {
            body.compute_checksum(algorithm);
        }
        let headers = upload.record.headers.as_ref();
        let attributes = headers.and_then(|headers| headers.attributes.as_deref());
        let body = Layered::new(body, customer_key::unlock(attributes, &part.caller)?.as_ref())?;

        let number = PartNumber::new(part.request.number.get()).ok_or(Error::Internal)?;
        let order = late_order.unwrap_or_else(|| self.order(view.read_index()));
        // A body may take hours; a snapshot that old would pin files of the store.
        drop(view);

        // Store the body. No part refers to its blobs yet, so a failure leaves the upload unchanged.
        let source_memory = copy.as_ref().map_or(0, |copy| copy.source_memory);
        let write = part.client_write(&upload, number, order, computed, source_memory);
        let stored = write.store(body, route).await;
        if let Some(copy) = copy {
            copy.note_stored(&stored);
        }
        let (stored, _) = stored?;
        let WrittenBody {
            written,
            digests,
            attempts,
        } = stored;

        // Commit. The state machine rejects the part if the upload was completed or aborted meanwhile.
        let command = commit_command(upload.target, number, written, &digests);
        let outcome = attempts.commit(&self.parts.metadata, command).await;
        match outcome.map_err(execute_failed)? {
            Outcome::Done => Ok(StoredPart {
                etag: ETag::from_md5(digests.md5),
                checksum: digests.checksum,
                kms,
            }),
            Outcome::Rejected(why) => Err(rejected("CommitPart", why, &WriteConditions::default())),
            other => Err(unexpected("CommitPart", &other)),
        }
    }
}

impl PartRequest {
    /// Runs the checks that need the state. Opening the upload comes first, because it authorizes the request.
    fn accept(&self, view: &RequestView) -> Result<AcceptedPart, Error> {
        let Self {
            gateway,
            caller,
            request,
            ..
        } = self;
        let tables = view.tables();
        let upload = gateway.open_upload(view, caller, &request.upload, Permission::PutObject)?;
        let kms = gateway.check_upload_key(tables, caller, upload.bucket.id, &upload.record.metadata)?;

        check_algorithm(tables, self.declared_checksum)?;
        gateway.check_bucket_quota(tables, caller, &upload.bucket, None, self.length)?;

        let route = gateway.place(tables, &upload.bucket, upload.record.placement, self.length)?;
        let late_order =
            late::late_order(tables, caller, upload.bucket.id, &upload.target.key).map_err(state_fault)?;
        Ok(AcceptedPart {
            upload,
            route,
            late_order,
            kms,
        })
    }

    /// The upload's checksum algorithm, if the client declares none for this part. Declaring another one is an error.
    fn checksum_to_compute(&self, upload: &UploadRecord) -> Result<Option<ChecksumAlgorithm>, Error> {
        let wanted = upload.algorithm.map(translate::port_algorithm);
        match (wanted, self.declared_checksum) {
            (Some(wanted), Some(declared)) if wanted != declared => Err(Error::ChecksumKindMismatch),
            (Some(wanted), None) => Ok(Some(wanted)),
            _ => Ok(None),
        }
    }

    /// Describes the write of the body, including its footer.
    fn client_write<'a>(
        &'a self,
        upload: &'a OpenUpload,
        number: PartNumber,
        order: OrderStamp,
        computed: Option<ChecksumAlgorithm>,
        source_memory: u64,
    ) -> ClientWrite<'a> {
        let OpenUpload {
            bucket,
            target,
            record,
        } = upload;
        let facts = WriteFacts {
            headers: record.headers.clone().unwrap_or_default(),
            storage_class: record.storage_class.clone(),
            owner: record.owner.clone(),
            versioning: Versioning::Off,
            lock: bucket.record.lock,
            rewrite: None,
            late: None,
        };
        ClientWrite {
            gateway: &self.gateway,
            user: self.caller.user(),
            of: WriteTarget {
                bucket: bucket.id,
                record: &bucket.record,
                key: &target.key,
                upload: Some(node_crypto::footer::UploadPart {
                    upload_id: target.upload.as_bytes().to_vec(),
                    part_number: u32::from(number.get()),
                }),
                headers: facts.entries(),
                user_metadata: translate::port_metadata(None, &record.metadata).user,
                order,
                computed,
                source_memory,
            },
            length: self.length,
            class: record.placement,
            pinned: Some(record.backends.as_slice()),
        }
    }
}

/// The command that turns the written blobs into a part of the upload.
fn commit_command(target: UploadTarget, number: PartNumber, written: Written, digests: &Digests) -> Command {
    Command::CommitPart(Box::new(CommitPart {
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
    }))
}
