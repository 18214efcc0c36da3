//! PUT: place, write, commit.

use std::sync::Arc;

use api_s3::port::{
    Caller, ChecksumAlgorithm, ChecksumType, ETag, Encryption, Error, KmsEncryption, PutObject, ReadVerdict,
    StoredObject, UnixMillis, VerifiedBody, WriteConditions,
};
use node_backend::Taken;
use node_crypto::footer::{FooterFacts, Order, Place, UploadPart};
use raft::View;
use raft_machine::{ReadTables, queries};
use raft_types::commands::{CommitObject, NewObject, OrderStamp};
use raft_types::current::{Command, Outcome};
use raft_types::records::{BucketRecord, ObjectAttributes, StorageClass};
use raft_types::{BucketId, ETag as StateETag, ObjectKey};

use super::access::UsableBucket;
use super::attributes::check_algorithm;

use super::buckets::writer;
use super::compress::FramedBody;
use super::customer_key::{self, Layered};
use super::errors::{
    execute_failed, place_failed, rejected, state_fault, unavailable, unexpected, write_failed,
};
use super::footer::WriteFacts;
use super::gateway::Gateway;
use super::no_space::ClientWrite;
use super::storage_class::ChosenClass;
use super::translate;
use crate::metadata::RequestView;
use crate::replicas::{BodyFacts, Route, WriteMemory, WrittenBody};

/// Whose bytes a body is.
pub(super) struct BodyOf<'a> {
    pub(super) bucket: BucketId,
    pub(super) record: &'a BucketRecord,
    pub(super) key: &'a ObjectKey,
    pub(super) upload: Option<UploadPart>,
    pub(super) headers: Vec<(String, String)>,
    pub(super) user_metadata: Vec<(String, String)>,
    pub(super) order: OrderStamp,
    /// The checksum that is computed although the client declares none.
    pub(super) computed: Option<ChecksumAlgorithm>,
    /// Memory to reserve for reading the source of a copy; 0 for a request body.
    pub(super) source_memory: u64,
}

/// What the state says to a PUT before its body is read.
struct AcceptedPut {
    bucket: UsableBucket,
    key: ObjectKey,
    class: ChosenClass,
    route: Route,
    attributes: ObjectAttributes,
    kms: Option<KmsEncryption>,
    reports_copy: bool,
}

impl Gateway {
    /// A copy passes the memory that reading its source needs.
    pub(super) async fn do_put_object<B: VerifiedBody>(
        &self,
        mut view: RequestView,
        caller: Caller,
        request: PutObject,
        body: B,
        source_memory: u64,
    ) -> Result<(StoredObject, UnixMillis), Error> {
        self.check_size(body.length())?;
        let ((_, caller, mut request, ..), (accepted, late)) = view
            .query(
                (
                    self.clone(),
                    caller,
                    request,
                    body.length(),
                    body.declared_checksum(),
                ),
                |view, (gateway, caller, request, length, algorithm)| {
                    let accepted = gateway.accept_put(view, caller, request, *length)?;
                    check_algorithm(view.tables(), *algorithm)?;
                    let late =
                        super::standby::late_order(view.tables(), caller, accepted.bucket.id, &accepted.key)?;
                    Ok((accepted, late))
                },
            )
            .await?;
        let AcceptedPut {
            bucket,
            key,
            class,
            route,
            attributes,
            kms,
            reports_copy,
        } = accepted;
        request.metadata.set_kms(kms.as_ref());
        let body = Layered::new(body, customer_key::unlock(Some(&attributes), &caller)?.as_ref())?;
        if self
            .prepare_write(&view, &bucket, &request.key, &request.conditions)
            .await?
        {
            // A rebuild must order this write after the import.
            view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
        }
        let UsableBucket { id, record } = bucket;
        let order = self.order(view.read_index());
        // A body may take hours; a snapshot that old would pin files of the store.
        drop(view);
        let headers = translate::system_headers(&request.metadata, attributes);
        let owner = writer(&caller, &record)?;
        let write = WriteFacts {
            headers: headers.clone().unwrap_or_default(),
            storage_class: class.label.clone(),
            owner: owner.clone(),
            versioning: record.versioning,
            lock: record.lock,
            rewrite: None,
        };
        let facts = BodyOf {
            bucket: id,
            record: &record,
            key: &key,
            upload: None,
            headers: write.entries(),
            user_metadata: request.metadata.user.clone(),
            order: late.unwrap_or(order),
            computed: None,
            source_memory,
        };
        let write = ClientWrite {
            gateway: self,
            user: caller.user(),
            of: facts,
            length: body.length(),
            class: class.placement,
            pinned: None,
        };
        let (written, encryption) = write.store(body, route).await?;
        let WrittenBody {
            written,
            digests,
            attempts,
        } = written;
        let etag = StateETag::of_whole(digests.md5);
        let checksum = digests.checksum;
        let command = Command::CommitObject(Box::new(CommitObject {
            bucket: id,
            key,
            written,
            object: NewObject {
                size: digests.length,
                etag,
                headers,
                metadata: translate::user_metadata(&request.metadata),
                checksums: checksum
                    .iter()
                    .map(|c| translate::checksum(c, ChecksumType::FullObject))
                    .collect(),
                storage_class: class.label,
                owner,
                placement: class.placement,
            },
            conditions: translate::conditions(&request.conditions),
            order,
        }));
        let command = match super::standby::commit_for(self, &caller, command) {
            Command::CommitObject(commit) if reports_copy => Command::CommitCopy(commit),
            other => other,
        };
        let committed = match attempts
            .commit(&self.parts.metadata, command)
            .await
            .map_err(execute_failed)?
        {
            Outcome::Committed(committed) => committed,
            Outcome::Rejected(other) => return Err(rejected("CommitObject", other, &request.conditions)),
            other => return Err(unexpected("CommitObject", &other)),
        };
        caller.context().kms_report.set(request.metadata.kms());
        let stored = StoredObject {
            etag: ETag::from_md5(digests.md5),
            version: translate::version(committed.version, committed.is_null, committed.versioning),
            checksum: checksum.map(|checksum| api_s3::port::ObjectChecksum {
                checksum,
                kind: ChecksumType::FullObject,
                parts: None,
            }),
            encryption,
        };
        Ok((stored, translate::millis(committed.modified)))
    }

    fn accept_put(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &PutObject,
        length: u64,
    ) -> Result<AcceptedPut, Error> {
        let guarded = self.guarded(view.tables(), caller, &request.bucket)?;
        let attributes = self.authorize_write(view.tables(), caller, &guarded, request.key.as_str())?;
        let kms = self.choose_key(view.tables(), caller, &guarded)?;
        let bucket = guarded.bucket;
        let key = translate::object_key(&request.key).ok_or(Error::Internal)?;
        decide_early(view.tables(), &bucket, &key, &request.conditions)?;
        self.check_bucket_quota(view.tables(), caller, &bucket, Some(&key), length)?;
        let class = self.choose_class(caller, &bucket.record.name)?;
        let route = self.place(view.tables(), &bucket, class.placement, length)?;
        Ok(AcceptedPut {
            reports_copy: super::feed::reports_copy(view.tables(), caller, bucket.id)?,
            bucket,
            key,
            class,
            route,
            attributes,
            kms,
        })
    }

    /// Writes a user's body under its named key or the bucket's key. A buffered body brings its memory.
    pub(super) async fn write_body<B: VerifiedBody>(
        &self,
        user: &Arc<str>,
        of: &BodyOf<'_>,
        body: B,
        mut route: Route,
        prepaid: Option<Arc<Taken>>,
    ) -> Result<(WrittenBody, Encryption), Error> {
        let encryption = self.body_encryption(of).await?;
        let shown = match &encryption {
            node_crypto::Encryption::Enabled(_) => Encryption::ServerManaged,
            node_crypto::Encryption::Disabled(_) => Encryption::None,
        };
        let mut facts = BodyFacts {
            footer: self.footer(of),
            bucket: of.bucket,
            computed: of.computed,
            frames: None,
        };
        // Reserve the body's memory before reading any of it.
        let writer = &self.parts.writer;
        let length = body.length();
        let budget = &self.parts.budget;
        let needed = writer.memory_for(length, route.width()) + of.source_memory;
        let plentiful = writer.retry_memory(length, &route);
        let can_borrow = of.source_memory == 0 && route.compression.is_none();
        let mut loan = None;
        let reserved;
        (reserved, route.replay_bytes) = if let Some(prepaid) = prepaid {
            (prepaid, writer.prepaid_replay(length))
        } else if can_borrow
            && let Some(floor) = writer.floor(length)
            && route.has_only_disks()
        {
            let replay = writer.replay_memory(length, &route);
            // A lone replica can only fail over from the buffer.
            route.is_replay_borrowed = route.width() > 1;
            let floor = if route.is_replay_borrowed {
                floor
            } else {
                floor + replay
            };
            let share = budget.of(user);
            let taken = share.take(floor).await?;
            loan = Some(share.loan(needed + replay - floor));
            (Arc::new(taken), replay)
        } else if let Some(replay) = plentiful
            && let Some(taken) = budget.take_spare(user, needed + replay)
        {
            (Arc::new(taken), replay)
        } else {
            let replay = writer.replay_memory(length, &route);
            (Arc::new(budget.of(user).take(needed + replay).await?), replay)
        };
        let memory = Arc::new(WriteMemory {
            _reserved: reserved,
            loan,
        });
        let mut body = FramedBody::new(body);
        if let Some(settings) = route.compression {
            // SSE-C bodies arrive as ciphertext, which never shrinks.
            let compressed = Box::pin(self.compress(user, &mut body, settings)).await;
            facts.frames = compressed.map_err(write_failed)?;
        }
        let session = self.parts.metadata.session();
        let written = tokio::select! {
            biased;
            // The attempts belong to epochs that are now fenced and may be swept at any time, so the write must stop.
            () = session.sealed() => {
                tracing::warn!("write aborted: this node's session is fenced");
                return Err(unavailable());
            }
            written = writer.write(facts, body, &encryption, route, memory) => written,
        };
        Ok((written.map_err(write_failed)?, shown))
    }

    fn footer(&self, of: &BodyOf<'_>) -> FooterFacts {
        FooterFacts {
            cluster: node_crypto::ClusterId(self.parts.cluster.0),
            bucket: node_crypto::BucketId(of.bucket.0),
            bucket_name: of.record.name.as_str().to_owned(),
            object_key: of.key.as_str().to_owned(),
            upload: of.upload.clone(),
            // Set for each blob when its id is drawn.
            place: Place::first(node_crypto::BlobId([0; 16])),
            system_metadata: of.headers.clone(),
            user_metadata: of.user_metadata.clone(),
            order: Order {
                incarnation: u64::from(of.order.incarnation.0),
                read_index: of.order.read_index,
                unix_ms: of.order.time.0,
            },
        }
    }

    /// A [draft](Route::draft) of the route of a new body of `length` bytes.
    pub(super) fn place(
        &self,
        tables: &View,
        bucket: &UsableBucket,
        class: StorageClass,
        length: u64,
    ) -> Result<Route, Error> {
        Route::draft(&self.parts.backends, tables, &bucket.record.name, class, length).map_err(place_failed)
    }

    pub(super) fn check_size(&self, size: u64) -> Result<(), Error> {
        let maximum = self.parts.limits.max_object_size;
        if size > maximum {
            Err(Error::TooLarge { maximum })
        } else {
            Ok(())
        }
    }

    /// Where this request stands among others: after everything that was applied at its barrier.
    pub(super) fn order(&self, read_index: u64) -> OrderStamp {
        OrderStamp {
            incarnation: self.parts.incarnation,
            read_index,
            time: self.parts.metadata.agreed_now(),
        }
    }
}

/// Answers a condition that fails already, before the body is read. One that holds is decided again
/// where the write is applied.
pub(super) fn decide_early(
    tables: &impl ReadTables,
    bucket: &UsableBucket,
    key: &ObjectKey,
    conditions: &WriteConditions,
) -> Result<(), Error> {
    // Failing early is linearizable: the view was taken after the barrier, so the condition was false at
    // some moment during this request. It also avoids reading the body. A condition that passes here proves
    // nothing, and the state machine checks it again at commit.
    // A store may hold the key although the view does not.
    if conditions.is_empty() || bucket.record.transfers > 0 {
        return Ok(());
    }
    let current = queries::current(tables, bucket.id, key).map_err(state_fault)?;
    let Some(current) = current else {
        return if conditions.if_match.is_some() {
            Err(Error::NoSuchKey { marker: None })
        } else {
            Ok(())
        };
    };
    let read = api_s3::port::ReadConditions {
        if_match: conditions.if_match.clone(),
        if_none_match: conditions.if_none_match.clone(),
        ..api_s3::port::ReadConditions::default()
    };
    match read.evaluate(
        &translate::etag(&current.etag),
        translate::millis(current.modified),
    ) {
        ReadVerdict::Proceed => Ok(()),
        ReadVerdict::NotModified => Err(Error::PreconditionFailed(api_s3::port::Condition::IfNoneMatch)),
        ReadVerdict::Failed(condition) => Err(Error::PreconditionFailed(condition)),
    }
}
