//! Finds and authorizes the version that a read names, on one view of the state.

use api_s3::documents::Permission;
use api_s3::port::{
    self, ByteRange, Caller, Encryption, Error, FindObject, Intent, ObjectDetails, ObjectInfo, PartNumber,
    PartSpan,
};
use raft::View;
use raft_machine::queries::{self, Lookup};
use raft_machine::{Fault, history, public_ids, replication};
use raft_types::records::{BlobRecord, Content, DeleteMarker, ObjectRecord, VersionName, Versioning};
use raft_types::reserved::KMS_KEY;
use raft_types::{BlobId, BucketId, ObjectKey, VersionId};

use super::{alias, past};
use crate::objects::encryption::{kms, sealed};
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::permissions::authorize::Guarded;
use crate::objects::permissions::decision::Decision;
use crate::objects::transfers::external::External;
use crate::objects::translate;

/// A request for a version. It owns its parts, because a query may move it to another thread.
pub(crate) struct VersionQuery {
    pub(crate) gateway: Gateway,
    pub(crate) caller: Caller,
    pub(crate) request: FindObject,
    pub(crate) version: Option<port::VersionId>,
    pub(crate) permission: Permission,
}

#[expect(clippy::large_enum_variant, reason = "the large variant is the usual one")]
pub(crate) enum VersionLookup {
    Seen(AuthorizedVersion),
    /// The bucket lacks the key, but a store may hold it. The error is for the case that none does.
    Unlisted(UsableBucket, Error),
}

/// A version on which the caller has the permission.
pub(crate) struct AuthorizedVersion {
    pub(crate) guarded: Guarded,
    pub(crate) details: ObjectDetails,
    pub(crate) info: ObjectInfo,
    pub(crate) record: ObjectRecord,
    pub(crate) replication: Option<&'static str>,
    /// A blob of it that was looked up already.
    pub(crate) known: Option<(BlobId, BlobRecord)>,
    pub(crate) external: Option<Box<External>>,
    /// Why its named key cannot be used.
    pub(crate) refusal: Option<Box<Error>>,
}

/// What a key holds, before authorization.
struct Entry {
    found: Lookup,
    /// An error for a past object whose bytes history could not keep.
    content: Result<(), Error>,
}

impl VersionQuery {
    pub(crate) fn run(&self, tables: &View) -> Result<VersionLookup, Error> {
        // Open the bucket. An alias shows it as it was at the position `at`.
        self.check_alias()?;
        let (guarded, at) = self
            .gateway
            .readable(tables, &self.caller, &self.request.bucket)?;
        let bucket = guarded.bucket.id;

        // Look the version up. The caller is not authorized yet, so each kind of absence passes `conceal`.
        let conceal = |error| self.conceal(&guarded, error);
        let key = translate::object_key(&self.request.key)
            .ok_or_else(|| conceal(Error::NoSuchKey { marker: None }))?;
        let name = self.version.as_ref().map(translate::version_name);
        let name = name.transpose().map_err(conceal)?;
        let entry = look_up(tables, bucket, &key, name, at).map_err(state_fault)?;
        let object = match entry.found {
            Lookup::Object(object) => *object,
            Lookup::DeleteMarker(marker) => {
                let error = self.marker_error(tables, &guarded.bucket, &marker);
                return Err(conceal(error.map_err(state_fault)?));
            }
            Lookup::Nothing => return self.missing(guarded, name),
        };

        // Authorize. This follows the lookup, because the version's ACL, tags and id take part in the decision.
        let public_id = public_id_of(tables, bucket, &object).map_err(state_fault)?;
        self.authorize(&guarded, &object, name, public_id)?;

        // Describe the version. From here on, errors may reveal that it exists.
        entry.content?;
        self.describe(tables, guarded, &key, object, public_id, at)
            .map(VersionLookup::Seen)
    }

    /// An alias shows one version of each key, and supports only some reads.
    fn check_alias(&self) -> Result<(), Error> {
        let is_alias = self.request.bucket.alias().is_some();
        if is_alias && (self.version.is_some() || !past::supports(self.permission)) {
            return Err(alias::read_only());
        }
        Ok(())
    }

    /// Replaces `error` with a denial, unless the caller may learn that the version does not exist.
    fn conceal(&self, guarded: &Guarded, error: Error) -> Error {
        let users = self.gateway.policy();
        let decision = Decision {
            users: &*users,
            caller: &self.caller,
            guarded,
            permission: self.permission,
            key: self.request.key.as_str(),
            object: None,
        };
        if decision.reveals_absence() {
            error
        } else {
            Error::AccessDenied
        }
    }

    /// A delete marker reads as a missing key, unless the request names it by its id.
    fn marker_error(
        &self,
        tables: &View,
        bucket: &UsableBucket,
        marker: &DeleteMarker,
    ) -> Result<Error, Fault> {
        if let Some(version) = &self.version {
            return Ok(Error::IsDeleteMarker {
                version: version.clone(),
                last_modified: translate::millis(marker.modified),
            });
        }
        let public_id = public_ids::of(tables, bucket.id, marker.version)?;
        let marker = translate::version(public_id, marker.is_null, bucket.record.versioning);
        Ok(Error::NoSuchKey { marker })
    }

    /// The bucket has no such entry. Only a caller with the permission may cause a request to a transfer's store.
    fn missing(&self, guarded: Guarded, name: Option<VersionName>) -> Result<VersionLookup, Error> {
        let error = match name {
            Some(_) => Error::NoSuchVersion,
            None => Error::NoSuchKey { marker: None },
        };
        let error = self.conceal(&guarded, error);
        let may_import = guarded.bucket.record.transfers > 0
            && !matches!(name, Some(VersionName::Id(_)))
            && self.require(&self.caller, &guarded, None).is_ok();
        if may_import {
            Ok(VersionLookup::Unlisted(guarded.bucket, error))
        } else {
            Err(error)
        }
    }

    /// Requires the permission under the version's requested name, and under its local name if that differs.
    fn authorize(
        &self,
        guarded: &Guarded,
        object: &ObjectRecord,
        requested: Option<VersionName>,
        public_id: VersionId,
    ) -> Result<(), Error> {
        let local = *guarded
            .version
            .get_or_init(|| VersionName::of(public_id, object.is_null));
        self.require(&self.caller, guarded, Some(object))?;
        if requested.is_some_and(|name| name != local) {
            // The source's id must not bypass a condition on the local one.
            let local = translate::port_version(local);
            let caller = self.caller.clone().intending(Intent::Read(Some(&local)));
            self.require(&caller, guarded, Some(object))?;
        }
        Ok(())
    }

    fn require(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        object: Option<&ObjectRecord>,
    ) -> Result<(), Error> {
        let key = self.request.key.as_str();
        self.gateway
            .decide(caller, guarded, self.permission, key, object)?;
        Ok(())
    }

    /// Collects what the response's headers show, and what opening the content needs.
    fn describe(
        &self,
        tables: &View,
        guarded: Guarded,
        key: &ObjectKey,
        object: ObjectRecord,
        public_id: VersionId,
        at: Option<VersionId>,
    ) -> Result<AuthorizedVersion, Error> {
        let Self { gateway, caller, .. } = self;
        let bucket = &guarded.bucket;

        // Locate the content: in blobs, or still at the store of a transfer.
        let part = self.request.part.map(|number| part_span(tables, &object, number));
        let part = part.transpose()?;
        let sealing = sealed::of_version(tables, &bucket.record, &object)?;
        let mut external = External::of(gateway, tables, (bucket.id, key, &object)).map_err(state_fault)?;
        if let Some(external) = &mut external {
            // A read of the past must not change the present.
            external.imports_changes = at.is_none();
        }

        let replication = match bucket.record.versioning {
            Versioning::Off => None,
            _ => replication::status(tables, bucket.id, object.version).map_err(state_fault)?,
        };
        let version = translate::version(public_id, object.is_null, bucket.record.versioning);
        let mut info = translate::object_info(&object, version, sealing.encryption, part);

        // Check the SSE-KMS key. A refusal that concerns only the content waits until that is opened.
        let first_blob = sealing.looked_at.as_ref().map(|(_, blob)| blob);
        let named_key = kms::key_of(tables, &object, first_blob).map_err(state_fault)?;
        let refusal = gateway.read_refusal(tables, Some(caller), bucket.id, named_key.as_ref())?;
        if let Some(name) = named_key {
            info.encryption = Encryption::ServerManaged;
            info.metadata.set_reserved(KMS_KEY, Some(name.to_string()));
        }

        let details = gateway.details(caller, &guarded, key.as_str(), &object, self.version.is_none());
        Ok(AuthorizedVersion {
            guarded,
            details,
            info,
            record: object,
            replication,
            known: sealing.looked_at,
            external,
            refusal: refusal.map(Box::new),
        })
    }
}

/// Reads the entry that was current at `at`, or else the named or current one.
fn look_up(
    tables: &View,
    bucket: BucketId,
    key: &ObjectKey,
    name: Option<VersionName>,
    at: Option<VersionId>,
) -> Result<Entry, Fault> {
    if let Some(at) = at {
        let object = history::object_at(tables, bucket, key, at)?;
        return Ok(Entry {
            content: object.as_ref().map_or(Ok(()), past::check_content),
            found: object.map_or(Lookup::Nothing, |object| Lookup::Object(object.record)),
        });
    }
    let position = name.map(|name| public_ids::resolve_for_read(tables, bucket, key, name));
    Ok(Entry {
        found: queries::lookup(tables, bucket, key, position.transpose()?.as_ref())?,
        content: Ok(()),
    })
}

/// The id by which clients know a version. The version `null` shows none, which saves the lookup.
fn public_id_of(tables: &View, bucket: BucketId, object: &ObjectRecord) -> Result<VersionId, Fault> {
    if object.is_null {
        return Ok(object.version);
    }
    public_ids::of(tables, bucket, object.version)
}

/// The byte range of a part. An object that was not uploaded in parts is its own part 1.
fn part_span(tables: &View, object: &ObjectRecord, number: PartNumber) -> Result<PartSpan, Error> {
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
    let found = queries::manifest_part(tables, *upload, wanted).map_err(state_fault)?;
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
