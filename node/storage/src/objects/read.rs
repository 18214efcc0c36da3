//! GET and HEAD: find a version, then open a range of that same version.

use std::sync::Arc;

use api_s3::port::{
    ByteRange, Caller, Encryption, Error, FindObject, Found, Intent, ObjectDetails, ObjectInfo, PartNumber,
    PartSpan, VersionId,
};
use raft_machine::history;
use raft_machine::queries::{self, Lookup};
use raft_machine::{public_ids, replication};
use raft_types::records::{BlobRecord, Content, ObjectRecord, VersionName, Versioning};
use raft_types::reserved::KMS_KEY;
use raft_types::{BlobId, BucketId, ObjectKey};

use super::access::UsableBucket;
use super::authorize::Guarded;
use super::body::{ContentSource, ObjectBody, decoding_memory, source_memory};
use super::customer_key::{self, ContentKey, Decryptor};
use super::decision::Decision;
use super::errors::state_fault;
use super::external::External;
use super::gateway::Gateway;
use super::rewrite::StoredBody;
use super::sealed::{self, Shown};
use super::{alias, kms, past, translate};
use crate::metadata::RequestView;
use api_s3::documents::Permission;

/// A version that was found, with the view on which it was.
#[derive(Debug)]
pub struct ObjectHandle {
    view: RequestView,
    source: ContentSource,
    record: ObjectRecord,
    external: Option<Box<External>>,
    /// Without it, SSE-C content is read as ciphertext.
    key: Option<ContentKey>,
    pub(super) replication: Option<&'static str>,
    /// Why its named key cannot be used. As on AWS, only the content needs the key.
    refusal: Option<Box<Error>>,
    pub(super) details: ObjectDetails,
}

impl ObjectHandle {
    pub(super) fn check_key(&self) -> Result<(), Error> {
        self.refusal.as_deref().cloned().map_or(Ok(()), Err)
    }

    /// Whether another version of the bucket can refer to the same content.
    pub(super) fn is_shareable(&self) -> bool {
        self.external.is_none() && self.key.is_none()
    }

    /// Whether some of its bytes are known to be unreadable.
    pub(super) async fn is_lost(&self, view: &RequestView) -> Result<bool, Error> {
        let checked = view.query(self.record.clone(), |view, record| {
            super::lost_copies::is_lost(view.tables(), record).map_err(state_fault)
        });
        Ok(checked.await?.1)
    }

    /// Returns the memory for reading `range`. The caller reserves it, and then opens exactly that range.
    pub(super) async fn prepay(&mut self, range: ByteRange) -> Result<u64, Error> {
        self.source.budget.is_prepaid = true;
        let mut memory = source_memory(range.length);
        if self.external.is_none() && range.length > 0 {
            let bytes = range.offset..range.offset + range.length;
            let (pieces, end) = self.source.look_up(&self.view, bytes).await?;
            memory += decoding_memory(&pieces);
            self.source.first = Some((pieces, end));
        }
        Ok(memory)
    }

    pub(super) fn into_record(self) -> ObjectRecord {
        self.record
    }

    pub(super) async fn open(self, range: ByteRange) -> Result<ObjectBody, Error> {
        self.check_key()?;
        let Self {
            view,
            source,
            external,
            key,
            record,
            ..
        } = self;
        let end = range.offset.checked_add(range.length).ok_or(Error::Internal)?;
        if end > source.size {
            return Err(Error::Internal);
        }
        if let Some(external) = external {
            return Box::pin(external.open(&source.budget, range)).await;
        }
        let Some(key) = key else {
            return ObjectBody::open(source, &view, range.offset..end).await;
        };
        let bodies = view.query_on_disk(record, |view, record| {
            StoredBody::all_of(view.tables(), record).map_err(state_fault)
        });
        let mut decryptor = Decryptor::new(key, &bodies.await?.1, range.offset);
        Ok(ObjectBody::open(source, &view, range.offset..end)
            .await?
            .transformed(move |piece| decryptor.decrypt(piece)))
    }
}

/// What one view says of a version.
pub(super) struct Seen {
    pub(super) guarded: Guarded,
    pub(super) details: ObjectDetails,
    pub(super) info: ObjectInfo,
    pub(super) record: ObjectRecord,
    replication: Option<&'static str>,
    /// A blob of it that was looked up already.
    known: Option<(BlobId, BlobRecord)>,
    external: Option<Box<External>>,
    refusal: Option<Box<Error>>,
}

#[expect(clippy::large_enum_variant, reason = "the large variant is the usual one")]
enum Sought {
    Seen(Seen),
    /// The bucket lacks the key, but a store may hold it. The error is for the case that none does.
    Unlisted(UsableBucket, Error),
}

impl Gateway {
    pub(super) async fn do_find_object(
        &self,
        view: RequestView,
        caller: Caller,
        request: FindObject,
        version: Option<VersionId>,
    ) -> Result<Found<ObjectHandle>, Error> {
        let caller = caller.intending(Intent::Read(version.as_ref()));
        let permission = Permission::GetObject.of_version(version.is_some());
        let (
            view,
            Seen {
                info,
                record,
                known,
                external,
                refusal,
                details,
                replication,
                ..
            },
        ) = self
            .seek(view, caller.clone(), request, version, permission)
            .await?;
        let key = customer_key::unlock(record.attributes(), &caller)?;
        let source = self.content_source(&view, caller.user(), &record, known);
        Ok(Found {
            info,
            handle: ObjectHandle {
                view,
                source,
                record,
                external,
                key,
                details,
                replication,
                refusal,
            },
        })
    }

    /// Finds a version on which the caller has a permission. Returns the view on which it was found.
    pub(super) async fn seek(
        &self,
        mut view: RequestView,
        caller: Caller,
        request: FindObject,
        version: Option<VersionId>,
        permission: Permission,
    ) -> Result<(RequestView, Seen), Error> {
        let mut context = (self.clone(), caller, request, version, permission);
        loop {
            let sought;
            (context, sought) = view
                .query(
                    context,
                    |view, (gateway, caller, request, version, permission)| {
                        gateway.find(view, caller, request, version.as_ref(), *permission)
                    },
                )
                .await?;
            match sought {
                Sought::Seen(seen) => return Ok((view, seen)),
                Sought::Unlisted(bucket, _)
                    if Box::pin(self.read_through(&view, &bucket, &context.2.key)).await? =>
                {
                    view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
                }
                Sought::Unlisted(_, error) => return Err(error),
            }
        }
    }

    /// Opens a version for a job.
    pub(super) fn handle_of(
        &self,
        view: RequestView,
        user: &Arc<str>,
        (bucket, key, record): (BucketId, &ObjectKey, ObjectRecord),
    ) -> Result<ObjectHandle, Error> {
        self.check_read_key(view.tables(), None, bucket, &record)?;
        let external = External::of(self, view.tables(), (bucket, key, &record)).map_err(state_fault)?;
        let source = ContentSource {
            may_cache: false,
            ..self.content_source(&view, user, &record, None)
        };
        Ok(ObjectHandle {
            view,
            source,
            record,
            external,
            key: None,
            refusal: None,
            details: ObjectDetails::default(),
            replication: None,
        })
    }

    fn content_source(
        &self,
        view: &RequestView,
        user: &Arc<str>,
        record: &ObjectRecord,
        known: Option<(BlobId, BlobRecord)>,
    ) -> ContentSource {
        ContentSource {
            metadata: self.parts.metadata.clone(),
            reader: Arc::clone(&self.parts.reader),
            keys: Arc::clone(&self.parts.keys),
            budget: self.parts.budget.of(user),
            guard: view.guard(),
            content: record.content.clone(),
            known,
            first: None,
            size: record.size,
            may_cache: true,
        }
    }

    fn find(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &FindObject,
        version: Option<&VersionId>,
        permission: Permission,
    ) -> Result<Sought, Error> {
        if request.bucket.alias().is_some() && (version.is_some() || !past::supports(permission)) {
            return Err(alias::read_only());
        }
        let (guarded, at) = self.readable(view.tables(), caller, &request.bucket)?;
        let &UsableBucket {
            id,
            record: ref bucket,
        } = &guarded.bucket;
        let decide =
            |permission, object| self.decide(caller, &guarded, permission, request.key.as_str(), object);
        let absent = |error| {
            let users = &*self.policy();
            let decision = Decision {
                users,
                caller,
                guarded: &guarded,
                permission,
                key: request.key.as_str(),
                object: None,
            };
            if decision.reveals_absence() {
                error
            } else {
                Error::AccessDenied
            }
        };
        let key =
            translate::object_key(&request.key).ok_or_else(|| absent(Error::NoSuchKey { marker: None }))?;
        let name = version.map(translate::version_name).transpose().map_err(absent)?;
        let position = name.map(|name| public_ids::resolve_for_read(view.tables(), id, &key, name));
        let position = position.transpose().map_err(state_fault)?;
        let public = |version| public_ids::of(view.tables(), id, version).map_err(state_fault);
        let mut content = Ok(());
        let found = match at {
            None => queries::lookup(view.tables(), id, &key, position.as_ref()).map_err(state_fault)?,
            Some(at) => match history::object_at(view.tables(), id, &key, at).map_err(state_fault)? {
                Some(object) => {
                    content = past::check_content(&object);
                    Lookup::Object(object.record)
                }
                None => Lookup::Nothing,
            },
        };
        let object = match (found, version) {
            (Lookup::Object(object), _) => *object,
            (Lookup::DeleteMarker(marker), None) => {
                let marker = translate::version(public(marker.version)?, marker.is_null, bucket.versioning);
                return Err(absent(Error::NoSuchKey { marker }));
            }
            (Lookup::DeleteMarker(marker), Some(version)) => {
                let version = version.clone();
                let last_modified = translate::millis(marker.modified);
                return Err(absent(Error::IsDeleteMarker {
                    version,
                    last_modified,
                }));
            }
            (Lookup::Nothing, _) => {
                let error =
                    absent(version.map_or(Error::NoSuchKey { marker: None }, |_| Error::NoSuchVersion));
                let may_import = bucket.transfers > 0
                    && !matches!(name, Some(VersionName::Id(_)))
                    && decide(permission, None).is_ok();
                return if may_import {
                    Ok(Sought::Unlisted(guarded.bucket, error))
                } else {
                    Err(error)
                };
            }
        };
        let public_id = if object.is_null {
            object.version
        } else {
            public(object.version)?
        };
        let shown = *guarded
            .version
            .get_or_init(|| VersionName::of(public_id, object.is_null));
        decide(permission, Some(&object))?;
        if name.is_some_and(|name| name != shown) {
            // The source's id must not bypass a condition on the local one.
            let local = translate::port_version(shown);
            let caller = caller.clone().intending(Intent::Read(Some(&local)));
            self.decide(&caller, &guarded, permission, key.as_str(), Some(&object))?;
        }
        content?;
        let part = match request.part {
            Some(number) => Some(part_span(view, &object, number)?),
            None => None,
        };
        let Shown {
            encryption,
            looked_at: known,
        } = sealed::of_version(view.tables(), bucket, &object)?;
        let mut external = External::of(self, view.tables(), (id, &key, &object)).map_err(state_fault)?;
        if let Some(external) = &mut external {
            external.imports_changes = at.is_none();
        }
        let replication = match bucket.versioning {
            Versioning::Off => None,
            _ => replication::status(view.tables(), id, object.version).map_err(state_fault)?,
        };
        let shown = translate::version(public_id, object.is_null, bucket.versioning);
        let mut info = translate::object_info(&object, shown, encryption, part);
        let first = known.as_ref().map(|(_, blob)| blob);
        let named_key = kms::key_of(view.tables(), &object, first).map_err(state_fault)?;
        let refusal = self.read_refusal(view.tables(), Some(caller), id, named_key.as_ref())?;
        if let Some(name) = named_key {
            info.encryption = Encryption::ServerManaged;
            info.metadata.set_reserved(KMS_KEY, Some(name.to_string()));
        }
        Ok(Sought::Seen(Seen {
            replication,
            external,
            info,
            refusal: refusal.map(Box::new),
            details: self.details(caller, &guarded, key.as_str(), &object, version.is_none()),
            record: object,
            guarded,
            known,
        }))
    }
}

/// The byte range of a part. An object that was not uploaded in parts is its own part 1.
fn part_span(view: &RequestView, object: &ObjectRecord, number: PartNumber) -> Result<PartSpan, Error> {
    let Content::Manifest(upload) = &object.content else {
        if number.get() != 1 {
            return Err(Error::NoSuchPart(number));
        }
        let range = ByteRange {
            offset: 0,
            length: object.size,
        };
        return Ok(PartSpan {
            range,
            parts: None,
            checksum: None,
        });
    };
    let wanted = raft_types::PartNumber::new(number.get()).ok_or(Error::NoSuchPart(number))?;
    let found = queries::manifest_part(view.tables(), *upload, wanted).map_err(state_fault)?;
    let Some(found) = found else {
        return Err(Error::NoSuchPart(number));
    };
    Ok(PartSpan {
        range: ByteRange {
            offset: found.start,
            length: found.record.size,
        },
        parts: Some(found.parts),
        checksum: found.record.checksums.first().and_then(translate::port_checksum),
    })
}
