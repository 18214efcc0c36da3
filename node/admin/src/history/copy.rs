//! Copies a snapshot into a new bucket with the gateway's S3 operations.

use api_admin::port::{Admin, Error};
use api_admin::proto::{CopySnapshotRequest, RestoreProgress};
use api_s3::port::{
    self as s3, ByteRange, Caller, CompleteUpload, CompletedPart, CopyObject, CopyPart, CopySource,
    CreateBucket, CreateUpload, ETagMatch, FindObject, ObjectGateway, PartNumber, ReadConditions,
    RequestContext, UploadPart, UploadRef, WriteConditions,
};
use futures_util::{FutureExt, StreamExt, stream};
use node_common::audit;
use node_storage::metadata::RequestView;
use node_storage::objects::alias::snapshot_alias;
use node_storage::objects::history::unreadable;
use node_storage::objects::{Gateway, UsableBucket, key_state};
use raft::View;
use raft_machine::history::Walk;
use raft_machine::{Fault, queries};
use raft_types::history::SnapshotName;
use raft_types::named_key::NamedKeyState;
use raft_types::records::{MetadataPair, ObjectRecord};
use raft_types::{BucketName, ObjectKey, VersionId};

use super::lookup;
use super::shared::{as_owner, check_name, gateway_failed, invalid, key_note, missing_owner, parse};
use crate::service::{AdminService, fault};

const KEYS_PER_PAGE: usize = 256;
const BYTES_PER_PAGE: u64 = 1 << 30;
const COPIES_IN_FLIGHT: usize = 8;
/// S3's limit for one copy or part.
const LARGEST_COPY: u64 = 5 << 30;
/// The bucket tag by which a repeated copy recognizes its bucket.
const ORIGIN_TAG: &str = "holdfast-copy-of";

const IF_MISSING: WriteConditions = WriteConditions {
    if_match: None,
    if_none_match: Some(ETagMatch::Any),
};

struct Page {
    source: UsableBucket,
    target: Option<UsableBucket>,
    position: VersionId,
    objects: Vec<(ObjectKey, Box<ObjectRecord>)>,
    progress: RestoreProgress,
}

pub(super) async fn page(
    service: &AdminService,
    admin: &Admin,
    request: CopySnapshotRequest,
) -> Result<RestoreProgress, Error> {
    let name: SnapshotName = parse(&request.name)?;
    let wanted = request.clone();
    let page = service.query(move |tables| Page::read(tables, &wanted)).await?;
    if page.target.is_none() && request.after.is_some() {
        return Err(Error::Changed(
            "the new bucket was deleted during the copy; start again".to_owned(),
        ));
    }
    let alias = snapshot_alias(page.source.id, &page.source.record.name, &name);
    let mut context = RequestContext::default();
    context.keeps_kms_key = true;
    let copier = Copier {
        gateway: service.gateway.clone(),
        caller: as_owner(&page.source.record).with_context(context),
        source: s3::BucketName::or_alias(&alias).map_err(invalid)?,
        target: s3::BucketName::new(&request.new_bucket).map_err(invalid)?,
    };
    copier.prepare_bucket(service, &page).boxed().await?;
    audit!(INFO, "admin.snapshot.copy", %admin, bucket = %request.bucket, snapshot = %name, new_bucket = %request.new_bucket, objects = page.objects.len(), "admin is copying a snapshot");

    let mut copies = Vec::new();
    for (key, object) in &page.objects {
        copies.push(copier.copy(key, object).boxed());
    }
    let results = stream::iter(copies)
        .buffered(COPIES_IN_FLIGHT)
        .collect::<Vec<_>>()
        .boxed()
        .await;
    let mut progress = page.progress;
    for ((key, object), result) in page.objects.iter().zip(results) {
        match result {
            Ok(()) => {
                progress.restored += 1;
                progress.bytes += object.size;
            }
            Err(s3::Error::PreconditionFailed(_)) => progress.unchanged += 1,
            Err(s3::Error::Internal) => progress
                .skipped
                .push(key_note(key, "its copy failed; the node's log has the cause")),
            Err(error) => return Err(gateway_failed(error)),
        }
    }
    Ok(progress)
}

impl Page {
    fn read(tables: &View, request: &CopySnapshotRequest) -> Result<Self, Error> {
        let source = lookup::live(tables, &request.bucket)?;
        let snapshot = lookup::snapshot(tables, &source, &parse(&request.name)?, None)?;
        let mut page = Self {
            source,
            target: lookup::find(tables, &request.new_bucket)?,
            position: snapshot.at.position,
            objects: Vec::new(),
            progress: RestoreProgress::default(),
        };
        let after = request.after.as_deref().map(parse::<ObjectKey>).transpose()?;
        page.fill(tables, after.as_ref()).map_err(fault)?;
        Ok(page)
    }

    fn fill(&mut self, tables: &View, after: Option<&ObjectKey>) -> Result<(), Fault> {
        let mut walk = Walk::new(tables, self.source.id, b"", self.position)?;
        if let Some(after) = after {
            walk.skip_key(after.as_str().as_bytes())?;
        }
        let mut bytes = 0;
        for _ in 0..KEYS_PER_PAGE {
            let entry = walk.next_key()?;
            self.progress.next = entry.as_ref().map(|entry| entry.key.as_str().to_owned());
            let Some(entry) = entry else { break };
            let Some(past) = entry.then else { continue };
            if let Some(target) = &self.target
                && queries::current(tables, target.id, &entry.key)?.is_some()
            {
                self.progress.unchanged += 1;
            } else if past
                .record
                .attributes()
                .is_some_and(|attributes| attributes.customer_key.is_some())
            {
                let reason = "it is encrypted with a customer key (SSE-C); copy it with an S3 client";
                self.progress.skipped.push(key_note(&entry.key, reason));
            } else if let Some(reason) = unreadable(tables, &past)? {
                self.progress.skipped.push(key_note(&entry.key, reason));
            } else if key_state(tables, &past.record)?.is_some_and(|state| state != NamedKeyState::Enabled) {
                let reason = "its named key is disabled; enable it and repeat the copy";
                self.progress.skipped.push(key_note(&entry.key, reason));
            } else {
                bytes += past.record.size;
                self.objects.push((entry.key, past.record));
            }
            if bytes >= BYTES_PER_PAGE {
                break;
            }
        }
        Ok(())
    }
}

struct Copier {
    gateway: Gateway,
    caller: Caller,
    source: s3::BucketName,
    target: s3::BucketName,
}

impl Copier {
    async fn view(&self) -> Result<RequestView, s3::Error> {
        let metadata = &self.gateway.parts.metadata;
        metadata.view(metadata.barrier()).await
    }

    /// Creates the new bucket, or checks that this copy has created it.
    async fn prepare_bucket(&self, service: &AdminService, page: &Page) -> Result<(), Error> {
        let name: BucketName = parse(self.target.as_str())?;
        let owner = &page.source.record.owner;
        let origin = MetadataPair {
            name: ORIGIN_TAG.to_owned(),
            value: format!("{}/{}", page.source.id, page.position),
        };
        let view = self.view().await.map_err(gateway_failed)?;
        if let Some(target) = &page.target {
            let documents = self
                .gateway
                .bucket_documents(&view, &self.target)
                .await
                .map_err(gateway_failed)?;
            if target.record.owner == *owner && documents.tags.contains(&origin) {
                return Ok(());
            }
            return Err(Error::Refused(format!(
                "bucket {name} exists and is not a copy of this snapshot; choose another name"
            )));
        }
        check_name(service, &page.source.record, &name).await?;
        if let Some(problem) = missing_owner(service, &page.source.record) {
            return Err(Error::Refused(problem));
        }
        let mut context = RequestContext::default();
        context.new_bucket_tags = vec![origin];
        let caller = self.caller.clone().with_context(context);
        let request = CreateBucket {
            name: self.target.clone(),
        };
        self.gateway
            .create_bucket(view, caller, request)
            .boxed()
            .await
            .map_err(gateway_failed)
    }

    fn part_size(&self) -> u64 {
        self.gateway.parts.limits.max_object_size.clamp(1, LARGEST_COPY)
    }

    async fn copy(&self, key: &ObjectKey, object: &ObjectRecord) -> Result<(), s3::Error> {
        let key = s3::ObjectKey::new(key.as_str()).map_err(|_| s3::Error::Internal)?;
        let source = CopySource {
            bucket: self.source.clone(),
            key: key.clone(),
            version: None,
            conditions: ReadConditions::default(),
        };
        if object.size > self.part_size() {
            let upload = self.start_upload(key, object).await?;
            let copied = self.copy_parts(&source, &upload, object.size).await;
            if copied.is_err() {
                // If this fails too, the upload expires like a client's.
                let _ = self
                    .gateway
                    .abort_upload(self.view().await?, self.caller.clone(), upload)
                    .boxed()
                    .await;
            }
            return copied;
        }
        let request = CopyObject {
            source,
            bucket: self.target.clone(),
            key,
            metadata: None,
            checksum: None,
            conditions: IF_MISSING,
        };
        let copied = self
            .gateway
            .copy_object(self.view().await?, self.caller.clone(), request)
            .boxed();
        copied.await.map(drop)
    }

    async fn start_upload(&self, key: s3::ObjectKey, object: &ObjectRecord) -> Result<UploadRef, s3::Error> {
        let view = self.view().await?;
        let request = FindObject {
            bucket: self.source.clone(),
            key: key.clone(),
            part: None,
        };
        let found = self
            .gateway
            .find_object(view.clone(), self.caller.clone(), request)
            .boxed();
        let metadata = found.await?.info.metadata;
        let mut context = RequestContext::default();
        context.kms = metadata.kms();
        context.attributes.tags = object.tags().to_vec();
        let caller = self.caller.clone().with_context(context);
        let request = CreateUpload {
            bucket: self.target.clone(),
            key: key.clone(),
            metadata,
            checksum: None,
        };
        let created = self.gateway.create_upload(view, caller, request).boxed().await?;
        Ok(UploadRef {
            bucket: self.target.clone(),
            key,
            upload: created.upload,
        })
    }

    async fn copy_parts(&self, source: &CopySource, upload: &UploadRef, size: u64) -> Result<(), s3::Error> {
        let part_size = self.part_size();
        let mut parts = Vec::new();
        for index in 0..size.div_ceil(part_size) {
            let offset = index * part_size;
            let number = PartNumber::new(index + 1).ok_or(s3::Error::TooLarge { maximum: offset })?;
            let request = CopyPart {
                source: source.clone(),
                range: Some(ByteRange {
                    offset,
                    length: part_size.min(size - offset),
                }),
                part: UploadPart {
                    upload: upload.clone(),
                    number,
                },
            };
            let copied = self
                .gateway
                .copy_part(self.view().await?, self.caller.clone(), request)
                .boxed();
            let etag = copied.await?.stored.etag;
            parts.push(CompletedPart {
                number,
                etag,
                checksum: None,
            });
        }
        let request = CompleteUpload {
            upload: upload.clone(),
            parts,
            conditions: IF_MISSING,
            checksum: None,
            checksum_type: None,
            size: Some(size),
        };
        let completed = self
            .gateway
            .complete_upload(self.view().await?, self.caller.clone(), request)
            .boxed();
        completed.await.map(drop)
    }
}
