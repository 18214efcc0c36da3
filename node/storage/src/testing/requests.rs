//! Helpers that call the gateway as the S3 front end does.

use api_s3::port::{
    BucketName, ByteRange, Caller, ChecksumAlgorithm, ChecksumType, CompleteUpload, CompletedObject,
    CompletedPart, CopyObject, CopySource, CreateBucket, CreateUpload, DeleteObject, DeletedObject,
    ETagMatch, EarlyKms, Error, FindObject, KmsEncryption, ObjectGateway, ObjectKey, ObjectMetadata,
    PartNumber, PutObject, StoredObject, StoredPart, UploadId, UploadPart, UploadRef, Versioning,
    WriteConditions,
};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use raft_types::commands::{AddReplica, ExpireTarget, SetClass};
use raft_types::named_key::{Grantee, KeyName};
use raft_types::records::{
    BlobRecord, BucketRecord, Content, ObjectRecord, Replica, ReplicaState, StorageClass,
};
use raft_types::{BlobId, BucketId, Command, Outcome, PhysicalKey};

use super::world::caller_named;
use super::{TestBody, World};
use crate::objects::{Gateway, ObjectBody, StoredBody};
use crate::pace::Throttle;

/// The bucket of every world.
const BUCKET: &str = "bucket";

/// A key.
pub(crate) fn key_of(key: &str) -> ObjectKey {
    ObjectKey::new(key).unwrap()
}

/// `If-None-Match: *`.
pub fn conditions() -> WriteConditions {
    WriteConditions {
        if_none_match: Some(ETagMatch::Any),
        ..WriteConditions::default()
    }
}

/// All of a body, or the error that ends it, with what came before.
pub async fn collect(mut body: ObjectBody) -> Result<Bytes, (Bytes, Error)> {
    let mut all = Vec::new();
    while let Some(piece) = body.next().await {
        match piece {
            Ok(piece) => all.extend_from_slice(&piece),
            Err(error) => return Err((all.into(), error)),
        }
    }
    Ok(all.into())
}

fn bucket_row(view: &raft::View) -> (BucketId, BucketRecord) {
    let name = raft_types::BucketName::new(BUCKET).unwrap();
    let row = raft_machine::queries::bucket_by_name(view, &name);
    row.unwrap().unwrap()
}

fn bucket() -> BucketName {
    BucketName::new(BUCKET).unwrap()
}

fn put_object(key: &str, conditions: WriteConditions) -> PutObject {
    PutObject {
        bucket: bucket(),
        key: key_of(key),
        metadata: ObjectMetadata::default(),
        conditions,
    }
}

fn upload_ref(key: &str, upload: &UploadId) -> UploadRef {
    UploadRef {
        bucket: bucket(),
        key: key_of(key),
        upload: upload.clone(),
    }
}

fn complete_upload(key: &str, upload: &UploadId, parts: &[(u64, &StoredPart)]) -> CompleteUpload {
    let parts = parts.iter().map(|(number, part)| CompletedPart {
        number: PartNumber::new(*number).unwrap(),
        etag: part.etag.clone(),
        checksum: part.checksum,
    });
    CompleteUpload {
        upload: upload_ref(key, upload),
        parts: parts.collect(),
        conditions: WriteConditions::default(),
        checksum: None,
        checksum_type: None,
        size: None,
    }
}

impl World {
    pub async fn create_bucket(&self) {
        let request = CreateBucket { name: bucket() };
        let created = self
            .gateway
            .create_bucket(self.view().await, self.caller(), request);
        created.await.unwrap();
    }

    /// Creates `count` empty buckets whose names start with `prefix`.
    pub async fn create_buckets(&self, prefix: &str, count: usize) -> Vec<raft_types::BucketId> {
        let mut ids = Vec::new();
        for number in 0..count {
            let create = raft_types::commands::CreateBucket {
                name: raft_types::BucketName::new(format!("{prefix}-{number}")).unwrap(),
                owner: raft_types::PrincipalName::new("tenant").unwrap(),
            };
            let command = Command::CreateBucket(create);
            match self.metadata.execute(command).await.unwrap() {
                Outcome::BucketCreated(id) => ids.push(id),
                other => panic!("{other:?}"),
            }
        }
        ids
    }

    pub async fn delete_bucket(&self) -> Result<(), Error> {
        self.gateway
            .delete_bucket(self.view().await, self.caller(), bucket())
            .await
    }

    /// PUT with SSE-KMS, by a user who has a grant on the named key and does not own the bucket.
    pub async fn put_under(&self, name: &KeyName, key: &str, bytes: &Bytes) {
        let guest = Grantee::User("guest".parse().unwrap());
        if name.as_str() != raft_types::named_key::DEFAULT_KEY {
            self.keys.grant_named(name, guest, true).await.unwrap();
        }
        let caller = caller_named("guest");
        let mut context = caller.context().clone();
        context.kms = Some(KmsEncryption {
            key_id: Some(name.to_string()),
            context: None,
        });
        let request = put_object(key, WriteConditions::default());
        let put = self.gateway.put_object(
            self.view().await,
            caller.with_context(context),
            request,
            TestBody::of(bytes),
        );
        Box::pin(put).await.unwrap();
    }

    /// PUT.
    pub async fn put(&self, key: &str, bytes: &Bytes) -> Result<StoredObject, Error> {
        self.put_body(key, TestBody::of(bytes), WriteConditions::default())
            .await
    }

    /// PUT by a replicating cluster.
    pub async fn put_replica(
        &self,
        key: &str,
        bytes: &Bytes,
        replica: raft_types::replication::Replica,
    ) -> Result<StoredObject, Error> {
        let caller = self.replicator(replica);
        let request = put_object(key, WriteConditions::default());
        Box::pin(
            self.gateway
                .put_object(self.view().await, caller, request, TestBody::of(bytes)),
        )
        .await
    }

    /// Stores the first part of an upload for a replicating cluster.
    pub async fn replica_part(
        &self,
        key: &str,
        upload: &UploadId,
        body: TestBody,
        replica: raft_types::replication::Replica,
    ) {
        let request = UploadPart {
            upload: upload_ref(key, upload),
            number: PartNumber::new(1).unwrap(),
        };
        let view = self.view().await;
        Box::pin(
            self.gateway
                .upload_part(view, self.replicator(replica), request, body),
        )
        .await
        .unwrap();
    }

    fn replicator(&self, replica: raft_types::replication::Replica) -> Caller {
        let mut context = self.caller().context().clone();
        context.replica = Some(Box::new(replica));
        self.caller().with_context(context)
    }

    /// PUT by another user.
    pub(crate) async fn put_as(&self, user: &str, key: &str, bytes: &Bytes) -> Result<StoredObject, Error> {
        let (view, body) = (self.view().await, TestBody::of(bytes));
        let request = put_object(key, WriteConditions::default());
        self.gateway
            .put_object(view, caller_named(user), request, body)
            .await
    }

    /// PUT of a scripted body.
    pub(crate) async fn put_body(
        &self,
        key: &str,
        body: TestBody,
        conditions: WriteConditions,
    ) -> Result<StoredObject, Error> {
        let view = self.view().await;
        let request = put_object(key, conditions);
        Box::pin(self.gateway.put_object(view, self.caller(), request, body)).await
    }

    /// Begins an attempt on the first backend and drops its ticket, as a write does that breaks off.
    pub(crate) async fn drop_attempt(&self) {
        let blob = BlobId(node_crypto::BlobId::generate().unwrap().0);
        drop(self.epochs.begin(blob, self.backends[0].id, 10).await.unwrap());
    }

    /// PUT in a task of its own; aborting that drops the request, as when a client goes away.
    pub async fn begin_put(
        &self,
        key: &str,
        body: TestBody,
        conditions: WriteConditions,
    ) -> tokio::task::JoinHandle<Result<StoredObject, Error>> {
        let (gateway, view, caller) = (self.gateway.clone(), self.view().await, self.caller());
        let request = put_object(key, conditions);
        tokio::spawn(async move { gateway.put_object(view, caller, request, body).await })
    }

    /// GET.
    pub async fn get(&self, key: &str) -> Result<Bytes, Error> {
        let body = self.open(key, 0..u64::MAX).await?;
        collect(body).await.map_err(|(_, error)| error)
    }

    /// Opens a range of an object, cut to its end.
    pub async fn open(&self, key: &str, range: std::ops::Range<u64>) -> Result<ObjectBody, Error> {
        let request = FindObject {
            bucket: bucket(),
            key: key_of(key),
            part: None,
        };
        let found = self
            .gateway
            .find_object(self.view().await, self.caller(), request)
            .await?;
        let end = range.end.min(found.info.size);
        let range = ByteRange {
            offset: range.start,
            length: end - range.start,
        };
        self.gateway.read_object(found.handle, range).await
    }

    /// Finds an object for a GET of the range `bytes=OFFSET-`.
    pub async fn find_open_ended(
        &self,
        key: &str,
        offset: u64,
    ) -> (<Gateway as ObjectGateway>::Handle, ByteRange) {
        let request = FindObject {
            bucket: bucket(),
            key: key_of(key),
            part: None,
        };
        let found = self
            .gateway
            .find_object(self.view().await, self.caller(), request);
        let mut found = found.await.unwrap();
        self.gateway.mark_open_ended(&mut found.handle);
        let length = found.info.size - offset;
        (found.handle, ByteRange { offset, length })
    }

    /// DELETE.
    pub async fn delete(&self, key: &str) -> Result<DeletedObject, Error> {
        let request = DeleteObject {
            bucket: bucket(),
            key: key_of(key),
            conditions: WriteConditions::default(),
        };
        let view = self.view().await;
        let results = self
            .gateway
            .delete_versions(view, self.caller(), bucket(), vec![request.into()]);
        results.await?.remove(0)
    }

    /// Deletes a version permanently.
    pub async fn delete_version(&self, key: &str, object: &ObjectRecord) {
        let (id, _) = bucket_row(&self.metadata.local());
        let public = raft_machine::public_ids::of(&self.metadata.local(), id, object.version).unwrap();
        let request = api_s3::port::DeleteVersion {
            object: DeleteObject {
                bucket: bucket(),
                key: key_of(key),
                conditions: WriteConditions::default(),
            },
            version: Some(api_s3::port::VersionId::new(&public.to_string())),
        };
        let view = self.view().await;
        let results = self
            .gateway
            .delete_versions(view, self.caller(), bucket(), vec![request]);
        results.await.unwrap().remove(0).unwrap();
    }

    /// Stores a version's first body again, as a conversion does.
    pub async fn rewrite(&self, key: &str, object: &ObjectRecord) {
        let (bucket, _) = bucket_row(&self.metadata.local());
        let key: raft_types::ObjectKey = key.parse().unwrap();
        let body = StoredBody::all_of(&self.metadata.local(), object)
            .unwrap()
            .remove(0);
        let unthrottled: Throttle = Box::new(|_| std::future::ready(()).boxed());
        let replaced = self
            .gateway
            .rewrite((bucket, &key, object), body, self.master.is_some(), unthrottled);
        assert!(Box::pin(replaced).await.unwrap());
    }

    pub async fn set_versioning(&self, versioning: Versioning) {
        let set = self
            .gateway
            .set_versioning(self.view().await, self.caller(), bucket(), versioning);
        set.await.unwrap();
    }

    /// CopyObject within the bucket, with new, empty metadata.
    pub async fn copy_object(&self, from: &str, to: &str) -> StoredObject {
        let request = CopyObject {
            source: CopySource {
                bucket: bucket(),
                key: key_of(from),
                version: None,
                conditions: Default::default(),
            },
            bucket: bucket(),
            key: key_of(to),
            metadata: Some(ObjectMetadata::default()),
            checksum: None,
            conditions: WriteConditions::default(),
        };
        let copied = self
            .gateway
            .copy_object(self.view().await, self.caller(), request, EarlyKms::default());
        copied.await.unwrap().stored
    }

    /// Changes the class of a key's current version without moving its data.
    pub async fn set_class(&self, key: &str, class: StorageClass) {
        let view = self.metadata.local();
        let (bucket, record) = bucket_row(&view);
        let key: raft_types::ObjectKey = key.parse().unwrap();
        let object = raft_machine::queries::current(&view, bucket, &key).unwrap();
        let target = ExpireTarget {
            key,
            version: object.unwrap().version,
            is_current: true,
            tags: Vec::new(),
        };
        let command = SetClass::new(bucket, record.documents_revision, class, vec![target]);
        let outcome = self.metadata.execute(Command::SetClass(command)).await;
        assert!(matches!(outcome, Ok(Outcome::Released(changed)) if changed.after == 1));
    }

    /// Begins a multipart upload.
    pub async fn create_upload(
        &self,
        key: &str,
        checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    ) -> UploadId {
        let request = CreateUpload {
            bucket: bucket(),
            key: key_of(key),
            metadata: ObjectMetadata::default(),
            checksum,
        };
        let created = self
            .gateway
            .create_upload(self.view().await, self.caller(), request)
            .await;
        created.unwrap().upload
    }

    /// Stores a part.
    pub async fn part(
        &self,
        key: &str,
        upload: &UploadId,
        number: u64,
        body: TestBody,
    ) -> Result<StoredPart, Error> {
        let request = UploadPart {
            upload: upload_ref(key, upload),
            number: PartNumber::new(number).unwrap(),
        };
        self.gateway
            .upload_part(self.view().await, self.caller(), request, body)
            .await
    }

    /// Stores a part in a task of its own.
    pub(crate) async fn begin_part(
        &self,
        key: &str,
        upload: &UploadId,
        number: u64,
        body: TestBody,
    ) -> tokio::task::JoinHandle<Result<StoredPart, Error>> {
        let (gateway, view, caller) = (self.gateway.clone(), self.view().await, self.caller());
        let request = UploadPart {
            upload: upload_ref(key, upload),
            number: PartNumber::new(number).unwrap(),
        };
        tokio::spawn(async move { gateway.upload_part(view, caller, request, body).await })
    }

    /// Completes an upload of these parts.
    pub async fn complete(
        &self,
        key: &str,
        upload: &UploadId,
        parts: &[(u64, &StoredPart)],
    ) -> Result<CompletedObject, Error> {
        let request = complete_upload(key, upload, parts);
        self.gateway
            .complete_upload(self.view().await, self.caller(), request, EarlyKms::default())
            .await
    }

    /// Completes an upload in a task of its own.
    pub(crate) async fn begin_complete(
        &self,
        key: &str,
        upload: &UploadId,
        parts: &[(u64, &StoredPart)],
    ) -> tokio::task::JoinHandle<Result<CompletedObject, Error>> {
        let (gateway, view, caller) = (self.gateway.clone(), self.view().await, self.caller());
        let request = complete_upload(key, upload, parts);
        tokio::spawn(async move {
            gateway
                .complete_upload(view, caller, request, EarlyKms::default())
                .await
        })
    }

    /// Aborts an upload.
    pub async fn abort(&self, key: &str, upload: &UploadId) -> Result<(), Error> {
        self.gateway
            .abort_upload(self.view().await, self.caller(), upload_ref(key, upload))
            .await
    }

    /// The blobs of an object that is not made of parts.
    pub fn blobs_of(&self, key: &str) -> Vec<BlobId> {
        let view = self.metadata.local();
        let (bucket, _) = bucket_row(&view);
        let key = raft_types::ObjectKey::new(Bytes::copy_from_slice(key.as_bytes())).unwrap();
        let object = raft_machine::queries::current(&view, bucket, &key)
            .unwrap()
            .unwrap();
        match object.content {
            Content::Blob(blob) => vec![blob],
            Content::Blobs(pieces) => pieces.pieces.iter().map(|piece| piece.blob).collect(),
            Content::Manifest(_) | Content::External(_) => panic!("{key:?} is made of parts"),
        }
    }

    /// The row of a blob.
    pub fn blob(&self, blob: BlobId) -> BlobRecord {
        raft_machine::queries::blob(&self.metadata.local(), blob)
            .unwrap()
            .unwrap()
    }

    /// Where a replica lies on its backend.
    pub fn key_of_replica(&self, blob: BlobId, replica: &Replica) -> String {
        let counter = replica.incarnation;
        let life = raft_machine::queries::incarnation(&self.metadata.local(), counter)
            .unwrap()
            .unwrap();
        let physical = PhysicalKey {
            cluster: self.identity.cluster,
            incarnation: raft_types::Incarnation {
                counter,
                tag: life.tag,
            },
            epoch: replica.epoch,
            blob,
            attempt: replica.attempt,
        };
        let attached = self.attached.get(replica.backend).unwrap();
        attached.key(&physical).unwrap().as_str().to_owned()
    }

    /// The backend of this number in the state.
    pub fn backend(&self, id: raft_types::BackendId) -> &super::world::TestBackend {
        self.backends.iter().find(|backend| backend.id == id).unwrap()
    }

    /// Copies a blob to another backend, as repair will.
    pub async fn copy(&self, blob: BlobId, to: usize) {
        let record = self.blob(blob);
        let from = record
            .replicas
            .iter()
            .find(|r| r.state == ReplicaState::Present && r.shard.is_none())
            .unwrap();
        let key = self.key_of_replica(blob, from);
        let bytes = self.backend(from.backend).memory.bytes(&key).unwrap();
        let target = &self.backends[to];
        let stored = bytes.len() as u64;
        let (ticket, physical) = self.epochs.begin(blob, target.id, stored).await.unwrap();
        let attached = self.attached.get(target.id).unwrap();
        target
            .memory
            .plant(attached.key(&physical).unwrap().as_str(), bytes);
        let address = ticket.attempt().unwrap().address;
        let replica = raft_types::commands::NewReplica {
            backend: address.backend,
            incarnation: address.incarnation,
            epoch: address.epoch,
            attempt: address.attempt,
            provider_version: None,
        };
        let add = Command::AddReplica(AddReplica {
            blob,
            replica,
            stored,
        });
        assert_eq!(self.metadata.execute(add).await, Ok(Outcome::Done));
        ticket.settle();
    }
}
