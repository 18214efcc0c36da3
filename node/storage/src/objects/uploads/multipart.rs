//! Multipart uploads.

use api_s3::port::{
    Caller, ChecksumType, CompleteUpload, CompletedObject, CreateUpload, CreatedUpload, ETag, Encryption,
    Error, ListParts, ListUploads, ObjectChecksum, PartInfo, PartNumber, PartPage, StorageClasses,
    StoredPart, UploadCursor, UploadInfo, UploadPage, UploadPart, UploadRef, VerifiedBody, WriteConditions,
};
use bytes::Bytes;
use raft_machine::public_ids;
use raft_machine::queries::{self, Lookup, UploadEntry, UploadStart, UploadsQuery};
use raft_types::commands::{self, AbortUpload, CommitPart, UploadTarget};
use raft_types::current::{Command, Outcome};
use raft_types::records::{BucketRecord, CompletionRecord, Content, UploadRecord, VersionName};
use raft_types::{BucketId, ETag as StateETag, ObjectKey, UploadId};

use super::complete::Listed;
use super::upload_id;
use crate::metadata::RequestView;
use crate::objects::bucket::buckets::writer;
use crate::objects::encryption::customer_key::{self, Layered};
use crate::objects::encryption::{kms, sealed};
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::reads::list::{bytes_of, text};
use crate::objects::translate;
use crate::objects::writes::attributes::check_algorithm;
use crate::objects::writes::footer::WriteFacts;
use crate::objects::writes::no_space::{ClientWrite, WantedSpace};
use crate::objects::writes::put::{BodyOf, decide_early};
use crate::replicas::{WrittenBody, commit};
use api_s3::documents::Permission;

/// An upload that the caller may use.
struct OpenUpload {
    bucket: UsableBucket,
    target: UploadTarget,
    record: UploadRecord,
}

/// What the state says to a Complete.
#[expect(clippy::large_enum_variant, reason = "the large variant is the usual one")]
enum AcceptedComplete {
    /// The list fits.
    Now {
        bucket: UsableBucket,
        target: UploadTarget,
        listed: Listed,
    },
    /// It has happened already.
    Before(CompletedObject),
}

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

    pub(in crate::objects) fn do_list_parts(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &ListParts,
    ) -> Result<(PartPage, Option<String>), Error> {
        let open = self.open_upload(
            view,
            caller,
            &request.upload,
            Permission::ListMultipartUploadParts,
        )?;
        let owner = translate::owner(&open.bucket.record.owner);
        let initiator = open
            .record
            .owner
            .as_ref()
            .map_or_else(|| owner.clone(), translate::owner);
        let limit = request.limit as usize;
        let after = u16::try_from(request.after)
            .ok()
            .and_then(raft_types::PartNumber::new);
        let beyond_all = request.after >= u32::from(raft_types::PartNumber::MAX.get());
        let mut found = if beyond_all || limit == 0 {
            Vec::new()
        } else {
            queries::list_parts(view.tables(), open.target.upload, after, limit + 1).map_err(state_fault)?
        };
        let truncated = found.len() > limit;
        found.truncate(limit);
        let parts = found
            .into_iter()
            .map(|(number, part)| {
                Ok(PartInfo {
                    number: PartNumber::new(u64::from(number.get())).ok_or(Error::Internal)?,
                    size: part.size,
                    etag: translate::etag(&part.etag),
                    last_modified: translate::millis(part.modified),
                    checksum: part.checksums.first().and_then(translate::port_checksum),
                })
            })
            .collect::<Result<_, Error>>()?;
        let page = PartPage {
            owner,
            initiator,
            checksum: checksum_kind(&open.record),
            parts,
            truncated,
        };
        Ok((page, open.record.storage_class))
    }

    pub(in crate::objects) fn do_list_uploads(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &ListUploads,
    ) -> Result<(UploadPage, StorageClasses), Error> {
        let UsableBucket { id, record } = self.authorize(
            view.tables(),
            caller,
            &request.bucket,
            Permission::ListBucketMultipartUploads,
            &request.prefix,
        )?;
        let owner = translate::owner(&record.owner);
        let mut page = UploadPage {
            owner: owner.clone(),
            uploads: Vec::new(),
            common_prefixes: Vec::new(),
            next: None,
        };
        let mut classes = StorageClasses::new();
        if request.limit == 0 {
            return Ok((page, classes));
        }
        let prefix = bytes_of(&request.prefix);
        let delimiter = request.delimiter.as_deref().map_or(Bytes::new(), bytes_of);
        let start = upload_start(request.after.as_ref(), &prefix, &delimiter);
        let query = UploadsQuery {
            bucket: id,
            prefix,
            delimiter,
            start,
            limit: request.limit as usize,
        };
        let found = queries::list_uploads(view.tables(), &query).map_err(state_fault)?;
        if found.next.is_some() {
            page.next = found.entries.last().map(upload_cursor).transpose()?;
        }
        for entry in found.entries {
            match entry {
                UploadEntry::Prefix(prefix) => page.common_prefixes.push(text(&prefix)?),
                UploadEntry::Upload(key, upload, record) => {
                    let upload = translate::port_upload_id(upload);
                    if let Some(class) = &record.storage_class {
                        classes.insert(upload.as_str().to_owned(), class.clone());
                    }
                    page.uploads.push(UploadInfo {
                        key: translate::port_object_key(&key).ok_or(Error::Internal)?,
                        upload,
                        initiator: record
                            .owner
                            .as_ref()
                            .map_or_else(|| owner.clone(), translate::owner),
                        initiated: translate::millis(record.initiated),
                        checksum: checksum_kind(&record),
                    });
                }
            }
        }
        Ok((page, classes))
    }

    pub(in crate::objects) async fn do_complete_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: CompleteUpload,
    ) -> Result<CompletedObject, Error> {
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
        // The list may name ten thousand parts.
        let ((_, caller, request), accepted) = view
            .query_on_disk(
                (self.clone(), caller, request),
                |view, (gateway, caller, request)| gateway.accept_complete(view, caller, request),
            )
            .await?;
        drop(view);
        let (bucket, target, listed) = match accepted {
            AcceptedComplete::Now {
                bucket,
                target,
                listed,
            } => (bucket, target, listed),
            AcceptedComplete::Before(completed) => return Ok(completed),
        };
        let upload = target.upload;
        let size = listed.size;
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
            conditions: translate::conditions(&request.conditions),
            kept_millis: u64::try_from(self.parts.limits.completed_retention.as_millis()).unwrap_or(u64::MAX),
        }));
        let command = crate::objects::sites::standby::commit_for(self, &caller, command);
        let committed = match commit(&self.parts.metadata, command, Vec::new())
            .await
            .map_err(execute_failed)?
        {
            Outcome::Committed(committed) => committed,
            Outcome::Rejected(other) => return Err(rejected("CompleteUpload", other, &request.conditions)),
            other => return Err(unexpected("CompleteUpload", &other)),
        };
        Ok(CompletedObject {
            etag: translate::etag(&committed.etag),
            version: translate::version(committed.version, committed.is_null, committed.versioning),
            checksum: translate::object_checksum(&committed.checksums, committed.etag.parts.map(u32::from)),
            encryption: self.encryption_of(&bucket.record, upload, size),
        })
    }

    fn accept_complete(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &CompleteUpload,
    ) -> Result<AcceptedComplete, Error> {
        let open = match self.open_upload(view, caller, &request.upload, Permission::PutObject) {
            Ok(open) => open,
            Err(Error::NoSuchUpload) => {
                return self
                    .completed_before(view, caller, request)
                    .map(AcceptedComplete::Before);
            }
            Err(other) => return Err(other),
        };
        let OpenUpload {
            bucket,
            target,
            record,
        } = open;
        self.check_upload_key(view.tables(), caller, bucket.id, &record.metadata)?;
        decide_early(view.tables(), &bucket, &target.key, &request.conditions)?;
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
        })
    }

    /// A repetition of a Complete that happened is answered with what it came to.
    fn completed_before(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &CompleteUpload,
    ) -> Result<CompletedObject, Error> {
        let UploadRef { bucket, key, upload } = &request.upload;
        let UsableBucket { id, record } =
            self.authorize(view.tables(), caller, bucket, Permission::PutObject, key.as_str())?;
        let key = translate::object_key(key).ok_or(Error::NoSuchUpload)?;
        let upload = translate::upload_id(upload).ok_or(Error::NoSuchUpload)?;
        let done = queries::completion(view.tables(), upload)
            .map_err(state_fault)?
            .filter(|done| is_of(done, id, &key))
            .ok_or(Error::NoSuchUpload)?;
        let version = VersionName::of(done.version, done.is_null);
        let found = queries::lookup(view.tables(), id, &key, Some(&version)).map_err(state_fault)?;
        if let Lookup::Object(object) = found
            && object.version == done.version
        {
            caller.context().kms_report.set(kms::stored(&object.metadata));
        }
        let shown = if caller.context().replica.is_some() {
            done.version
        } else {
            public_ids::of(view.tables(), id, done.version).map_err(state_fault)?
        };
        Ok(CompletedObject {
            etag: translate::etag(&done.etag),
            version: translate::version(shown, done.is_null, done.versioning),
            checksum: completion_checksum(&done),
            encryption: self.encryption_of(&record, upload, done.size),
        })
    }

    pub(in crate::objects) async fn do_abort_upload(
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

    /// What is shown of the encryption of a completed upload. It may be overwritten and gone by now; that it
    /// happened is answered all the same.
    fn encryption_of(&self, bucket: &BucketRecord, upload: UploadId, size: u64) -> Encryption {
        let view = self.parts.metadata.local();
        if !matches!(queries::manifest(&view, upload), Ok(Some(_))) {
            return Encryption::None;
        }
        let shown = sealed::shown(&view, bucket, &Content::Manifest(upload), size);
        shown.map_or(Encryption::None, |shown| shown.encryption)
    }

    fn open_upload(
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

fn is_of(done: &CompletionRecord, bucket: BucketId, key: &ObjectKey) -> bool {
    done.bucket == bucket && done.key == *key
}

fn completion_checksum(done: &CompletionRecord) -> Option<ObjectChecksum> {
    translate::object_checksum(&done.checksums, done.etag.parts.map(u32::from))
}

fn checksum_kind(record: &UploadRecord) -> Option<(api_s3::port::ChecksumAlgorithm, ChecksumType)> {
    Some((
        translate::port_algorithm(record.algorithm?),
        translate::port_scope(record.scope),
    ))
}

fn upload_start(after: Option<&UploadCursor>, prefix: &[u8], delimiter: &[u8]) -> UploadStart {
    let Some(UploadCursor { key, upload }) = after else {
        return UploadStart::Beginning;
    };
    let named = upload.as_ref().and_then(translate::upload_id);
    if let (Some(upload), Ok(key)) = (named, raft_types::ObjectKey::new(bytes_of(key))) {
        return UploadStart::AfterUpload(key, upload);
    }
    match queries::ListStart::from_marker(bytes_of(key), prefix, delimiter) {
        queries::ListStart::Beginning => UploadStart::Beginning,
        queries::ListStart::AfterKey(key) => UploadStart::AfterKey(key),
        queries::ListStart::AfterPrefix(prefix) => UploadStart::AfterPrefix(prefix),
    }
}

fn upload_cursor(entry: &UploadEntry) -> Result<UploadCursor, Error> {
    Ok(match entry {
        UploadEntry::Prefix(prefix) => UploadCursor {
            key: text(prefix)?,
            upload: None,
        },
        UploadEntry::Upload(key, upload, _) => UploadCursor {
            key: key.as_str().to_owned(),
            upload: Some(translate::port_upload_id(*upload)),
        },
    })
}
