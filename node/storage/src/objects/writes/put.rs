//! PUT: accept the request, store the body, commit the version.

use std::sync::Arc;

use api_s3::port::{
    Caller, ChecksumAlgorithm, ChecksumType, Digests, ETag, Encryption, Error, KmsEncryption, ObjectChecksum,
    PutObject, ReadVerdict, StoredObject, UnixMillis, VerifiedBody, WriteConditions,
};
use node_backend::Taken;
use node_crypto::footer::{FooterFacts, Order, Place, UploadPart};
use raft::View;
use raft_machine::{ReadTables, queries};
use raft_types::commands::{CommitObject, NewObject, OrderStamp, Written};
use raft_types::records::{BucketRecord, ObjectAttributes, StorageClass, SystemHeaders};
use raft_types::{BucketId, Command, Committed, ETag as StateETag, ObjectKey, Outcome, PrincipalName};

use super::attributes::check_algorithm;
use super::compress::FramedBody;
use super::copy_restart::CopyWrite;
use super::footer::WriteFacts;
use super::storage_class::ChosenClass;
use super::store::ClientWrite;
use super::write_memory;
use crate::metadata::RequestView;
use crate::objects::bucket::buckets::writer;
use crate::objects::bucket::feed;
use crate::objects::encryption::customer_key::{self, Layered};
use crate::objects::errors::{
    WriteRefusal, execute_failed, place_failed, rejected, state_fault, unavailable, unexpected, write_failed,
};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::sites::late::{LateWrite, late_write};
use crate::objects::sites::standby;
use crate::objects::translate;
use crate::replicas::{BodyFacts, WriteRoute, WrittenBody};

/// Whose bytes a body is.
pub(crate) struct WriteTarget<'a> {
    pub(crate) bucket: BucketId,
    pub(crate) record: &'a BucketRecord,
    pub(crate) key: &'a ObjectKey,
    pub(crate) upload: Option<UploadPart>,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) user_metadata: Vec<(String, String)>,
    pub(crate) order: OrderStamp,
    /// The checksum that is computed although the client declares none.
    pub(crate) computed: Option<ChecksumAlgorithm>,
    /// Memory to reserve for reading the source of a copy; 0 for a request body.
    pub(crate) source_memory: u64,
}

/// A PUT without its body. It owns its parts, because a query may move it to another thread.
struct Put {
    gateway: Gateway,
    caller: Caller,
    request: PutObject,
    length: u64,
    declared_checksum: Option<ChecksumAlgorithm>,
}

/// The result of the checks that precede the body.
struct AcceptedPut {
    target: Target,
    route: WriteRoute,
    attributes: ObjectAttributes,
    kms: Option<KmsEncryption>,
}

/// Where the new version goes.
struct Target {
    bucket: UsableBucket,
    key: ObjectKey,
    class: ChosenClass,
    late: Option<Box<LateWrite>>,
    reports_copy: bool,
}

/// What both the commit and the blobs' footers record. A rebuild has only the footers.
struct NewVersion {
    order: OrderStamp,
    headers: Option<SystemHeaders>,
    owner: Option<PrincipalName>,
}

impl Gateway {
    /// Stores an object. A copy passes the memory that reading its source needs.
    pub(crate) async fn do_put_object<B: VerifiedBody>(
        &self,
        mut view: RequestView,
        caller: Caller,
        request: PutObject,
        body: B,
        copy: Option<&mut CopyWrite>,
    ) -> Result<(StoredObject, UnixMillis), Error> {
        // Accept or refuse the request before reading any of its body.
        self.check_size(body.length())?;
        let put = Put {
            gateway: self.clone(),
            caller,
            request,
            length: body.length(),
            declared_checksum: body.declared_checksum(),
        };
        let (mut put, accepted) = view.query(put, |view, put| put.accept(view.tables())).await?;
        let AcceptedPut {
            target,
            route,
            attributes,
            kms,
        } = accepted;

        // Apply the requested encryption: SSE-KMS selects the blobs' key, and SSE-C adds a layer of its own.
        put.request.metadata.set_kms(kms.as_ref());
        let body = Layered::new(
            body,
            customer_key::unlock(Some(&attributes), &put.caller)?.as_ref(),
        )?;

        // During a transfer, first import the object that this write replaces, if conditions or versioning need it.
        let imported = self
            .prepare_write(&view, &target.bucket, &put.request.key, &put.request.conditions)
            .await?;
        if imported {
            // A rebuild must order this write after the import.
            view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
        }
        let version = NewVersion {
            order: self.order(view.read_index()),
            headers: translate::system_headers(&put.request.metadata, attributes),
            owner: writer(&put.caller, &target.bucket.record)?,
        };
        // A body may take hours; a snapshot that old would pin files of the store.
        drop(view);

        // Store the body. No version refers to its blobs yet, so a failure leaves the key unchanged.
        let source_memory = copy.as_ref().map_or(0, |copy| copy.source_memory);
        let write = put.client_write(&target, &version, source_memory);
        let stored = write.store(body, route).await;
        if let Some(copy) = copy {
            copy.note_stored(&stored);
        }
        let (stored, encryption) = stored?;
        let WrittenBody {
            written,
            digests,
            attempts,
        } = stored;

        // Commit. One command checks the conditions again and adds the version, so no write can come in between.
        let command = put.commit_command(target, version, written, &digests);
        let outcome = attempts.commit(&self.parts.metadata, command).await;
        let committed = match outcome.map_err(execute_failed)? {
            Outcome::Committed(committed) => committed,
            Outcome::Rejected(why) => return Err(rejected("CommitObject", why, &put.request.conditions)),
            other => return Err(unexpected("CommitObject", &other)),
        };
        Ok(response(
            &committed,
            &digests,
            encryption,
            put.request.metadata.kms(),
        ))
    }
}

impl Put {
    /// Runs the checks that need the state. Authorization comes first, because the other errors reveal the bucket's
    /// objects and settings.
    fn accept(&self, tables: &View) -> Result<AcceptedPut, Error> {
        let Self {
            gateway,
            caller,
            request,
            ..
        } = self;
        let guarded = gateway.guarded(tables, caller, &request.bucket)?;
        let attributes = gateway.authorize_write(tables, caller, &guarded, request.key.as_str())?;
        let kms = gateway.choose_key(tables, caller, &guarded)?;

        let bucket = guarded.bucket;
        let key = translate::object_key(&request.key).ok_or(Error::Internal)?;
        decide_early(tables, &bucket, &key, &request.conditions)?;
        gateway.check_bucket_quota(tables, caller, &bucket, Some(&key), self.length)?;

        let class = gateway.choose_class(caller, &bucket.record.name)?;
        let route = gateway.place(tables, &bucket, class.placement, self.length)?;

        let reports_copy = feed::reports_copy(tables, caller, bucket.id)?;
        check_algorithm(tables, self.declared_checksum)?;
        let late = late_write(tables, caller, bucket.id, &key).map_err(state_fault)?;
        Ok(AcceptedPut {
            target: Target {
                bucket,
                key,
                class,
                late,
                reports_copy,
            },
            route,
            attributes,
            kms,
        })
    }

    /// Describes the write of the body, including its footer.
    fn client_write<'a>(
        &'a self,
        target: &'a Target,
        version: &NewVersion,
        source_memory: u64,
    ) -> ClientWrite<'a> {
        let record = &target.bucket.record;
        let late = target.late.as_deref();
        let facts = WriteFacts {
            headers: version.headers.clone().unwrap_or_default(),
            storage_class: target.class.label.clone(),
            owner: version.owner.clone(),
            versioning: record.versioning,
            lock: record.lock,
            rewrite: None,
            late: late.and_then(|late| late.place),
        };
        ClientWrite {
            gateway: &self.gateway,
            user: self.caller.user(),
            of: WriteTarget {
                bucket: target.bucket.id,
                record,
                key: &target.key,
                upload: None,
                headers: facts.entries(),
                user_metadata: self.request.metadata.user.clone(),
                order: late.map_or(version.order, |late| late.order),
                computed: None,
                source_memory,
            },
            length: self.length,
            class: target.class.placement,
            pinned: None,
        }
    }

    /// The command that turns the written blobs into a version. Replicated writes and reported copies have their own.
    fn commit_command(
        &self,
        target: Target,
        version: NewVersion,
        written: Written,
        digests: &Digests,
    ) -> Command {
        let request = &self.request;
        let object = NewObject {
            size: digests.length,
            etag: StateETag::of_whole(digests.md5),
            headers: version.headers,
            metadata: translate::user_metadata(&request.metadata),
            checksums: digests
                .checksum
                .iter()
                .map(|checksum| translate::checksum(checksum, ChecksumType::FullObject))
                .collect(),
            storage_class: target.class.label,
            owner: version.owner,
            placement: target.class.placement,
        };
        let command = Command::CommitObject(Box::new(CommitObject {
            bucket: target.bucket.id,
            key: target.key,
            written,
            object,
            conditions: translate::conditions(&request.conditions),
            order: version.order,
        }));
        match standby::commit_for(&self.gateway, &self.caller, command) {
            Command::CommitObject(commit) if target.reports_copy => Command::CommitCopy(commit),
            other => other,
        }
    }
}

/// The new version as the client sees it, and its time.
fn response(
    committed: &Committed,
    digests: &Digests,
    encryption: Encryption,
    kms: Option<KmsEncryption>,
) -> (StoredObject, UnixMillis) {
    let stored = StoredObject {
        etag: ETag::from_md5(digests.md5),
        version: translate::version(committed.version, committed.is_null, committed.versioning),
        checksum: digests.checksum.map(|checksum| ObjectChecksum {
            checksum,
            kind: ChecksumType::FullObject,
            parts: None,
        }),
        encryption,
        kms,
    };
    (stored, translate::millis(committed.modified))
}

/// The steps that PUT shares with uploaded parts, copies and rewrites.
impl Gateway {
    /// Writes a user's body under its named key or the bucket's key. A buffered body brings its memory.
    pub(crate) async fn write_body<B: VerifiedBody>(
        &self,
        user: &Arc<str>,
        of: &WriteTarget<'_>,
        body: B,
        mut route: WriteRoute,
        prepaid: Option<Arc<Taken>>,
    ) -> Result<(WrittenBody, Encryption), WriteRefusal> {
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
        let length = body.length();
        let memory = Arc::new(match prepaid {
            Some(taken) => write_memory::prepaid(self, taken, length, &mut route),
            None => match write_memory::try_parallel(self, user, of, length, &mut route) {
                Some(memory) => memory,
                None => write_memory::reserve(self, user, length, of.source_memory, &mut route).await?,
            },
        });
        let mut body = FramedBody::new(body);
        if let Some(settings) = route.compression {
            // SSE-C bodies arrive as ciphertext, which never shrinks.
            let compressed = Box::pin(self.compress(user, &mut body, &memory, settings)).await;
            facts.frames = compressed.map_err(write_failed)?;
        }
        let session = self.parts.metadata.session();
        let written = tokio::select! {
            biased;
            // The attempts belong to epochs that are now fenced and may be swept at any time, so the write must stop.
            () = session.sealed() => {
                tracing::warn!("write aborted: this node's session is fenced");
                return Err(unavailable().into());
            }
            written = self.parts.writer.write(facts, body, &encryption, route, memory) => written,
        };
        Ok((written.map_err(write_failed)?, shown))
    }

    fn footer(&self, of: &WriteTarget<'_>) -> FooterFacts {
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

    /// A draft (`WriteRoute::draft`) of the route of a new body of `length` bytes.
    pub(crate) fn place(
        &self,
        tables: &View,
        bucket: &UsableBucket,
        class: StorageClass,
        length: u64,
    ) -> Result<WriteRoute, Error> {
        let draft = WriteRoute::draft(&self.parts.backends, tables, &bucket.record.name, class, length);
        draft.map_err(|error| place_failed(error).into())
    }

    pub(crate) fn check_size(&self, size: u64) -> Result<(), Error> {
        let maximum = self.parts.limits.max_object_size;
        if size > maximum {
            Err(Error::TooLarge { maximum })
        } else {
            Ok(())
        }
    }

    /// Where this request stands among others: after everything that was applied at its barrier.
    pub(crate) fn order(&self, read_index: u64) -> OrderStamp {
        OrderStamp {
            incarnation: self.parts.incarnation,
            read_index,
            time: self.parts.metadata.agreed_now(),
        }
    }
}

/// Answers a condition that fails already, before the body is read. One that holds is decided again
/// where the write is applied.
pub(crate) fn decide_early(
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
