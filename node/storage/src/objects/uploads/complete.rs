//! CompleteMultipartUpload: accept the list of parts, commit the version. The parts are stored already.
//!
//! A retry of a completed request gets the recorded result, and commits nothing.

use api_s3::documents::Permission;
use api_s3::port::{
    Caller, CompleteUpload, CompletedObject, EarlyKms, Encryption, Error, KmsEncryption, ObjectChecksum,
    UploadRef,
};
use raft_machine::public_ids;
use raft_machine::queries::{self, Lookup};
use raft_types::commands::{self, UploadTarget};
use raft_types::records::{BucketRecord, CompletionRecord, Content, VersionName};
use raft_types::{BucketId, Command, ObjectKey, Outcome, UploadId};

use super::listed_parts::Listed;
use super::open::OpenUpload;
use crate::metadata::RequestView;
use crate::objects::encryption::{kms, sealed};
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::sites::standby;
use crate::objects::translate;
use crate::objects::writes::put::decide_early;
use crate::replicas::commit;

/// A CompleteMultipartUpload. It owns its fields, because its query runs on another thread.
struct CompleteRequest {
    gateway: Gateway,
    caller: Caller,
    request: CompleteUpload,
    early_kms: EarlyKms,
}

/// The result of the checks that precede the commit.
#[expect(clippy::large_enum_variant, reason = "the large variant is the usual one")]
enum AcceptedComplete {
    /// The upload is open, and the list matches its parts.
    Now {
        bucket: UsableBucket,
        target: UploadTarget,
        listed: Listed,
        kms: Option<KmsEncryption>,
    },
    /// An earlier request has completed the upload, with this result.
    Before(CompletedObject),
}

impl Gateway {
    /// Turns the listed parts of an upload into a version.
    pub(crate) async fn do_complete_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: CompleteUpload,
        early_kms: EarlyKms,
    ) -> Result<CompletedObject, Error> {
        // During a transfer, first import the object that this write replaces, if conditions or versioning need it.
        // Only an authorized request may cause an import.
        let bucket = self
            .authorized(
                &view,
                &caller,
                &request.upload.bucket,
                Permission::PutObject,
                request.upload.key.as_str(),
            )
            .await?
            .bucket;
        self.prepare_write(&view, &bucket, &request.upload.key, &request.conditions)
            .await?;

        // Accept or refuse the list. It may name ten thousand parts, so the query runs on a thread that may block.
        let complete = CompleteRequest {
            gateway: self.clone(),
            caller,
            request,
            early_kms,
        };
        let (complete, accepted) = view
            .query_on_disk(complete, |view, complete| complete.accept(view))
            .await?;
        drop(view);
        let (bucket, target, listed, kms) = match accepted {
            AcceptedComplete::Now {
                bucket,
                target,
                listed,
                kms,
            } => (bucket, target, listed, kms),
            AcceptedComplete::Before(completed) => return Ok(completed),
        };

        // Commit. One command checks the conditions and the listed parts again and adds the version.
        let upload = target.upload;
        let size = listed.size;
        let command = complete.commit_command(target, listed);
        let outcome = commit(&self.parts.metadata, command, Vec::new()).await;
        let committed = match outcome.map_err(execute_failed)? {
            Outcome::Committed(committed) => committed,
            Outcome::Rejected(why) => {
                return Err(rejected("CompleteUpload", why, &complete.request.conditions));
            }
            other => return Err(unexpected("CompleteUpload", &other)),
        };
        Ok(CompletedObject {
            etag: translate::etag(&committed.etag),
            version: translate::version(committed.version, committed.is_null, committed.versioning),
            checksum: translate::object_checksum(&committed.checksums, committed.etag.parts.map(u32::from)),
            encryption: self.encryption_of(&bucket.record, upload, size),
            kms,
        })
    }

    /// The encryption that the response reports. The object may have been overwritten and reclaimed by now; the response
    /// then reports none.
    fn encryption_of(&self, bucket: &BucketRecord, upload: UploadId, size: u64) -> Encryption {
        let view = self.parts.metadata.local();
        if !matches!(queries::manifest(&view, upload), Ok(Some(_))) {
            return Encryption::None;
        }
        let shown = sealed::shown(&view, bucket, &Content::Manifest(upload), size);
        shown.map_or(Encryption::None, |shown| shown.encryption)
    }
}

impl CompleteRequest {
    /// Runs the checks that need the state. Opening the upload comes first, because it authorizes the request.
    fn accept(&self, view: &RequestView) -> Result<AcceptedComplete, Error> {
        let Self {
            gateway,
            caller,
            request,
            early_kms,
        } = self;
        let open = match gateway.open_upload(view, caller, &request.upload, Permission::PutObject) {
            Ok(open) => open,
            Err(Error::NoSuchUpload) => return self.completed_before(view).map(AcceptedComplete::Before),
            Err(other) => return Err(other),
        };
        let OpenUpload {
            bucket,
            target,
            record,
        } = open;
        let kms = gateway.check_upload_key(view.tables(), caller, bucket.id, &record.metadata)?;
        early_kms.set(kms.clone());
        decide_early(view.tables(), &bucket, &target.key, &request.conditions)?;

        // Compare the list with the stored parts.
        let listed = Listed::check(view.tables(), target.upload, &record, request)?;
        let is_listed = |number| {
            request
                .parts
                .binary_search_by_key(&number, |part| part.number)
                .is_ok()
        };
        let of = (bucket.id, &bucket.record);
        let begun = (target.upload, record.initiated);
        sealed::check_one_form(view.tables(), of, begun, is_listed)?;
        Ok(AcceptedComplete::Now {
            bucket,
            target,
            listed,
            kms,
        })
    }

    /// The command that turns the listed parts into a version. Replicated writes have their own.
    fn commit_command(&self, target: UploadTarget, listed: Listed) -> Command {
        let retention = self.gateway.parts.limits.completed_retention;
        let command = Command::CompleteUpload(Box::new(commands::CompleteUpload {
            target,
            listed: listed.bits,
            digest: listed.digest,
            size: listed.size,
            etag: listed.etag,
            checksums: listed
                .checksum
                .iter()
                .map(|c| translate::checksum(&c.checksum, c.kind))
                .collect(),
            conditions: translate::conditions(&self.request.conditions),
            kept_millis: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
        }));
        standby::commit_for(&self.gateway, &self.caller, command)
    }

    /// The response to a retry, from the upload's completion record. Without one, the error is `NoSuchUpload`.
    fn completed_before(&self, view: &RequestView) -> Result<CompletedObject, Error> {
        let Self {
            gateway,
            caller,
            request,
            ..
        } = self;
        let UploadRef { bucket, key, upload } = &request.upload;
        let UsableBucket { id, record } =
            gateway.authorize(view.tables(), caller, bucket, Permission::PutObject, key.as_str())?;
        let key = translate::object_key(key).ok_or(Error::NoSuchUpload)?;
        let upload = translate::upload_id(upload).ok_or(Error::NoSuchUpload)?;
        let done = queries::completion(view.tables(), upload)
            .map_err(state_fault)?
            .filter(|done| is_of(done, id, &key))
            .ok_or(Error::NoSuchUpload)?;
        let version = VersionName::of(done.version, done.is_null);
        let found = queries::lookup(view.tables(), id, &key, Some(&version)).map_err(state_fault)?;
        let kms = match found {
            Lookup::Object(object) if object.version == done.version => kms::stored(&object.metadata),
            _ => None,
        };
        let shown = if caller.context().replica.is_some() {
            done.version
        } else {
            public_ids::of(view.tables(), id, done.version).map_err(state_fault)?
        };
        Ok(CompletedObject {
            etag: translate::etag(&done.etag),
            version: translate::version(shown, done.is_null, done.versioning),
            checksum: completion_checksum(&done),
            encryption: gateway.encryption_of(&record, upload, done.size),
            kms,
        })
    }
}

fn is_of(done: &CompletionRecord, bucket: BucketId, key: &ObjectKey) -> bool {
    done.bucket == bucket && done.key == *key
}

fn completion_checksum(done: &CompletionRecord) -> Option<ObjectChecksum> {
    translate::object_checksum(&done.checksums, done.etag.parts.map(u32::from))
}
