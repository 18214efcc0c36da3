//! GET and HEAD: find a version, then open a range of that same version.

use std::sync::Arc;

use api::port::{ByteRange, Caller, Error, FindObject, Found, ObjectInfo, PartNumber, PartSpan, VersionId};
use raft_machine::queries::{self, Lookup};
use raft_types::records::{BlobRecord, Content, ObjectRecord, VersionName};
use raft_types::{BlobId, BucketId, ObjectKey};

use super::access::{UsableBucket, usable_bucket};
use super::body::{ContentSource, ObjectBody};
use super::errors::state_fault;
use super::external::External;
use super::gateway::Gateway;
use super::memory::UserBudget;
use super::sealed::{self, Shown};
use super::translate;
use crate::metadata::RequestView;

/// A version that was found, with the view on which it was.
#[derive(Debug)]
pub struct ObjectHandle {
    view: RequestView,
    source: ContentSource,
    record: ObjectRecord,
    external: Option<Box<External>>,
}

impl ObjectHandle {
    pub(super) fn is_external(&self) -> bool {
        self.external.is_some()
    }

    /// For a read whose memory the caller has reserved already.
    pub(super) fn prepaid(mut self) -> Self {
        self.source.budget = UserBudget::unbounded();
        self
    }

    pub(super) fn into_record(self) -> ObjectRecord {
        self.record
    }

    pub(super) async fn open(self, range: ByteRange) -> Result<ObjectBody, Error> {
        let Self {
            view,
            source,
            external,
            ..
        } = self;
        let end = range.offset.checked_add(range.length).ok_or(Error::Internal)?;
        if end > source.size {
            return Err(Error::Internal);
        }
        if let Some(external) = external {
            return Box::pin(external.open(&source.budget, range)).await;
        }
        ObjectBody::open(source, &view, range.offset..end).await
    }
}

/// What one view says of a version.
struct Seen {
    info: ObjectInfo,
    record: ObjectRecord,
    /// A blob of it that was looked up already.
    known: Option<(BlobId, BlobRecord)>,
    external: Option<Box<External>>,
}

#[expect(clippy::large_enum_variant, reason = "the large variant is the usual one")]
enum Sought {
    Seen(Seen),
    /// The bucket lacks the key, but a store may hold it.
    Unlisted(UsableBucket),
}

impl Gateway {
    pub(super) async fn do_find_object(
        &self,
        view: RequestView,
        caller: Caller,
        request: FindObject,
        version: Option<VersionId>,
    ) -> Result<Found<ObjectHandle>, Error> {
        let (mut view, mut context) = (view, (self.clone(), caller, request, version));
        let Seen {
            info,
            record,
            known,
            external,
        } = loop {
            let sought;
            (context, sought) = view
                .decide(context, |view, (gateway, caller, request, version)| {
                    gateway.find(view, caller, request, version.as_ref())
                })
                .await?;
            match sought {
                Sought::Seen(seen) => break seen,
                Sought::Unlisted(bucket)
                    if Box::pin(self.read_through(&view, &bucket, &context.2.key)).await? =>
                {
                    view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
                }
                Sought::Unlisted(_) if context.3.is_some() => return Err(Error::NoSuchVersion),
                Sought::Unlisted(_) => return Err(Error::NoSuchKey { marker: None }),
            }
        };
        let source = self.content_source(&view, context.1.user(), &record, known);
        Ok(Found {
            info,
            handle: ObjectHandle {
                view,
                source,
                record,
                external,
            },
        })
    }

    /// Opens a version for a job.
    pub(super) fn handle_of(
        &self,
        view: RequestView,
        user: &Arc<str>,
        (bucket, key, record): (BucketId, &ObjectKey, ObjectRecord),
    ) -> Result<ObjectHandle, Error> {
        let external = External::of(self, view.tables(), (bucket, key, &record)).map_err(state_fault)?;
        let source = self.content_source(&view, user, &record, None);
        Ok(ObjectHandle {
            view,
            source,
            record,
            external,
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
            size: record.size,
        }
    }

    fn find(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &FindObject,
        version: Option<&VersionId>,
    ) -> Result<Sought, Error> {
        self.check_scope(
            caller,
            raft_types::records::Action::Read,
            &request.bucket,
            request.key.as_str(),
        )?;
        let UsableBucket { id, record: bucket } =
            usable_bucket(&*self.policy(), view.tables(), caller, &request.bucket)?;
        let key = translate::object_key(&request.key).ok_or(Error::NoSuchKey { marker: None })?;
        let name = version.map(translate::version_name).transpose()?;
        let found = queries::lookup(view.tables(), id, &key, name.as_ref()).map_err(state_fault)?;
        let object = match (found, version) {
            (Lookup::Object(object), _) => *object,
            (Lookup::DeleteMarker(marker), None) => {
                let marker = translate::version(marker.version, marker.is_null, bucket.versioning);
                return Err(Error::NoSuchKey { marker });
            }
            (Lookup::DeleteMarker(marker), Some(version)) => {
                let (version, last_modified) = (version.clone(), translate::millis(marker.modified));
                return Err(Error::IsDeleteMarker {
                    version,
                    last_modified,
                });
            }
            (Lookup::Nothing, _) if bucket.transfers > 0 && !matches!(name, Some(VersionName::Id(_))) => {
                return Ok(Sought::Unlisted(UsableBucket { id, record: bucket }));
            }
            (Lookup::Nothing, None) => return Err(Error::NoSuchKey { marker: None }),
            (Lookup::Nothing, Some(_)) => return Err(Error::NoSuchVersion),
        };
        let part = match request.part {
            Some(number) => Some(part_span(view, &object, number)?),
            None => None,
        };
        let Shown {
            encryption,
            looked_at: known,
        } = sealed::shown(view.tables(), &bucket, &object.content, object.size)?;
        Ok(Sought::Seen(Seen {
            external: External::of(self, view.tables(), (id, &key, &object)).map_err(state_fault)?,
            info: translate::object_info(&object, bucket.versioning, encryption, part),
            record: object,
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
