//! Copies a snapshot into a new bucket with the gateway's S3 operations.

use api_admin::AdminCaller;
use api_admin::proto::{CopySnapshotRequest, RestoreProgress};
use api_s3::port::{
    self as s3, ByteRange, Caller, CompleteUpload, CompletedPart, CopyObject, CopyPart, CopySource,
    CreateBucket, CreateUpload, ETagMatch, EarlyKms, FindObject, ObjectGateway, PartNumber, ReadConditions,
    RequestContext, UploadPart, UploadRef, WriteConditions,
};
use futures_util::{FutureExt, StreamExt, stream};
use node_common::audit;
use node_storage::metadata::RequestView;
use node_storage::objects::Gateway;
use node_storage::objects::ObjectSlots;
use node_storage::objects::alias::snapshot_alias;
use raft_types::ObjectKey;
use raft_types::history::SnapshotName;
use raft_types::records::{MetadataPair, ObjectRecord};

use super::copy_page::Page;
use super::shared::{as_owner, gateway_failed, key_note, parse};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid};

/// S3's limit for one copy or part.
const LARGEST_COPY: u64 = 5 << 30;

const IF_MISSING: WriteConditions = WriteConditions {
    if_match: None,
    if_none_match: Some(ETagMatch::Any),
};

pub(super) async fn page(
    service: &AdminService,
    admin: &AdminCaller,
    request: CopySnapshotRequest,
) -> Result<RestoreProgress, Error> {
    let name: SnapshotName = parse(&request.name)?;
    let page = Page::plan(service, &request).boxed().await?;
    if !page.target_exists && request.after.is_some() {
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
    if !page.target_exists {
        copier.create_bucket(page.origin_tag()).boxed().await?;
    }
    audit!(INFO, "admin.snapshot.copy", %admin, bucket = %request.bucket, snapshot = %name, new_bucket = %request.new_bucket, objects = page.objects.len(), "admin is copying a snapshot");

    let slots = ObjectSlots::new(&service.gateway, None);
    let mut copies = Vec::new();
    for (key, object) in &page.objects {
        copies.push(copier.copy_in_slot(&slots, key, object).boxed());
    }
    let results = stream::iter(copies)
        .buffered(ObjectSlots::PENDING)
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

fn is_transient(error: &s3::Error) -> bool {
    matches!(error, s3::Error::SlowDown { .. } | s3::Error::Unavailable { .. })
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

    async fn create_bucket(&self, origin: MetadataPair) -> Result<(), Error> {
        let view = self.view().await.map_err(gateway_failed)?;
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

    /// A repeated copy is safe, because none overwrites.
    async fn copy_in_slot(
        &self,
        slots: &ObjectSlots,
        key: &ObjectKey,
        object: &ObjectRecord,
    ) -> Result<(), s3::Error> {
        let copy = |_may_retry| self.copy(key, object).boxed();
        slots.run(Some(object.size), is_transient, copy).await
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
            .copy_object(
                self.view().await?,
                self.caller.clone(),
                request,
                EarlyKms::default(),
            )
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
                .copy_part(
                    self.view().await?,
                    self.caller.clone(),
                    request,
                    EarlyKms::default(),
                )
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
            .complete_upload(
                self.view().await?,
                self.caller.clone(),
                request,
                EarlyKms::default(),
            )
            .boxed();
        completed.await.map(drop)
    }
}
