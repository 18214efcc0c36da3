//! Repeats the writes and deletions of a store in a bucket, except on keys that a client has written or deleted.

use node_backend::plain::{Details, Head, Opened};
use raft_machine::queries;
use raft_types::commands::{
    CopiedContent, CopiedOriginal, FoundOriginal, FoundOriginals, TakeOver, TransferChange,
};
use raft_types::records::{
    BucketLock, BucketRecord, Content, MetadataPair, ObjectAttributes, ObjectRecord, Original, Retention,
    RetentionMode, Versioning,
};
use raft_types::{
    BucketId, Command, ETag, Feature, MillisUtc, ObjectKey, Outcome, Record, Rejection, VersionId, limits,
};

use super::copy_external::{LARGEST_BODY, ObjectCopy, WrittenCopy, claimed_etag};
use super::external::{External, Source, found_original};
use crate::metadata::ExpiryTime;
use crate::objects::encryption::rewrite::RewriteError;
use crate::objects::errors::{execute_failed, unavailable, unexpected};
use crate::objects::gateway::Gateway;
use crate::pace::Throttle;
use crate::replicas::{PlaceError, WriteRoute};

/// The bytes of a record that are kept free for its list of blobs.
const BLOB_LIST: usize = 2048;

const TOO_MUCH_METADATA: RewriteError =
    RewriteError::Impossible("its metadata and tags exceed 14 KiB; shorten them at the source");
const NEEDS_LEVEL_6: RewriteError = RewriteError::Impossible(
    "copying tags, a lock, a default retention or more than 64 GiB needs feature level 6; run `holdfast admin cluster upgrade finalize`",
);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TakenOver {
    /// With the bytes that were copied.
    Done(u64),
    /// The bucket has it already.
    Unchanged,
    /// A client or another transfer has written or deleted the key.
    Superseded,
}

/// What one view holds about a key.
struct KeyState {
    bucket: BucketRecord,
    original: Option<Original>,
    /// The transfer's version that is still only at the store.
    external: Option<ObjectRecord>,
    has_current: bool,
    may_write: bool,
    is_level_6: bool,
    index: u64,
}

impl KeyState {
    fn has_tag(&self, head: &Head) -> bool {
        self.original
            .as_ref()
            .is_some_and(|known| known.is_adopted && known.tag == head.tag && known.size == head.size)
    }

    /// Whether the last take-over was of this version and time. HTTP dates have whole seconds.
    fn is_at(&self, version: Option<&str>, modified: MillisUtc) -> bool {
        self.original.as_ref().is_some_and(|known| {
            (version.is_none() || version == known.source_version.as_deref())
                && known
                    .modified
                    .is_none_or(|time| time.seconds() == modified.seconds())
        })
    }
}

impl Gateway {
    /// Returns whether the key's external version got blobs; it does not if it is gone.
    pub(crate) async fn copy_external(
        &self,
        version: (BucketId, &ObjectKey, &ObjectRecord),
        throttle: Throttle,
    ) -> Result<bool, RewriteError> {
        let (bucket, key, object) = version;
        let view = self.parts.metadata.local();
        if queries::external_version(&view, bucket, key)?.is_none_or(|now| now.version != object.version) {
            return Ok(false);
        }
        let Some(external) = External::of(self, &view, version)? else {
            return Ok(false);
        };
        drop(view);
        let taken = external.source.take_over(key, None, throttle).await?;
        Ok(matches!(taken, TakenOver::Done(_)))
    }
}

impl Source {
    /// Copies the store's current object, or the version with this id and time. Below feature level 6, only an
    /// imported key can be copied.
    pub(crate) async fn take_over(
        &self,
        key: &ObjectKey,
        version: Option<(&str, MillisUtc)>,
        throttle: Throttle,
    ) -> Result<TakenOver, RewriteError> {
        let (id, listed_time) = version.unzip();
        let mut state = self.key_state(key, id)?;
        if !state.may_write && state.external.is_none() {
            return Ok(TakenOver::Superseded);
        }
        let opened = self.open_original(key, id).await?;
        let head = &opened.details.head;
        let mut found = self.adapted(found_original(key, head.clone())?)?;
        found.modified = listed_time.unwrap_or(found.modified);
        if state.external.is_some() && !state.has_tag(head) {
            let found = vec![found.clone()];
            self.change(None, TransferChange::Import(FoundOriginals { found }))
                .await?;
            state = self.key_state(key, id)?;
        }
        let replaces_lost = self.spec.updates && id.is_none() && self.has_lost_copy(key)?;
        match state.external {
            Some(_) if !state.has_tag(head) => Err(RewriteError::Impossible(
                "its original has changed since it became an old version; restore the original or delete that version",
            )),
            None if !state.may_write => Ok(TakenOver::Superseded),
            None if state.has_tag(head) && state.is_at(id, found.modified) && !replaces_lost => {
                Ok(TakenOver::Unchanged)
            }
            _ => Box::pin(self.copy_opened(state, found, id, opened, throttle)).await,
        }
    }

    /// Deletes the key, or copies the delete marker with this id and time.
    pub(crate) async fn take_over_deletion(
        &self,
        key: &ObjectKey,
        marker: Option<(&str, MillisUtc)>,
    ) -> Result<TakenOver, RewriteError> {
        let (id, modified) = marker.unzip();
        let modified = modified.unwrap_or_else(|| self.gateway.parts.metadata.agreed_now());
        let state = self.key_state(key, id)?;
        if !state.may_write {
            return Ok(TakenOver::Superseded);
        }
        if !state.has_current && (id.is_none() || state.is_at(id, modified)) {
            return Ok(TakenOver::Unchanged);
        }
        let change = TakeOver::new(key.clone(), state.original, modified, None);
        let command = self.take_over_command(change, id);
        let outcome = self.gateway.parts.metadata.execute(command).await;
        self.conclude_take_over(key, &outcome.map_err(execute_failed)?, 0)
    }

    pub(crate) async fn open_original(
        &self,
        key: &ObjectKey,
        version: Option<&str>,
    ) -> node_backend::Result<Opened> {
        let store = self.store().await?;
        let key = self.spec.store_key(key.as_str());
        store.open_object(&key, version).await
    }

    /// A version of the store replaces the external version instead of filling it, so its state has none.
    fn key_state(&self, key: &ObjectKey, version: Option<&str>) -> Result<KeyState, RewriteError> {
        let view = self.gateway.parts.metadata.local();
        let bucket = queries::bucket(&view, self.bucket)?.ok_or_else(unavailable)?;
        if version.is_some() && bucket.versioning != Versioning::Enabled {
            return Err(RewriteError::Wait(
                "--versions needs versioning; enable it on the bucket",
            ));
        }
        let origin = queries::origin(&view, self.bucket, key.as_str())?.unwrap_or_default();
        let external = queries::external_version(&view, self.bucket, key)?
            .filter(|object| version.is_none() && object.content == Content::External(self.transfer));
        let is_level_6 = queries::has_live_transfers(&view)?;
        Ok(KeyState {
            bucket,
            original: origin.of(self.transfer).cloned(),
            external,
            has_current: queries::current(&view, self.bucket, key)?.is_some(),
            may_write: is_level_6 && queries::key_writer(&view, self.bucket, key)?.allows(self.transfer),
            is_level_6,
            index: view.applied_index(),
        })
    }

    async fn copy_opened(
        &self,
        mut state: KeyState,
        mut found: FoundOriginal,
        version: Option<&str>,
        opened: Opened,
        throttle: Throttle,
    ) -> Result<TakenOver, RewriteError> {
        let key = &found.key;
        let head = &opened.details.head;
        // An unchanged original is copied again only if its copy is lost.
        let is_repair =
            state.external.is_none() && state.has_tag(head) && state.is_at(version, found.modified);
        let at_source = attributes_of(&opened.details, self.gateway.parts.metadata.expiry_now());
        let skips_default =
            at_source.retention.is_none() && self.skips_default(&state.bucket, &opened.details)?;
        if skips_default {
            state.bucket.lock = Some(BucketLock::default());
        }
        let attributes = || {
            if is_repair {
                self.repaired_attributes(key, &at_source)
            } else {
                Ok(at_source.clone())
            }
        };
        let mut object = self.planned_version(&state, &found, head, attributes()?)?;
        let named_key = self.gateway.default_key_metadata(self.bucket)?;
        object.metadata.extend_from_slice(&named_key);
        found.object.metadata.extend(named_key);
        let copy = ObjectCopy {
            source: self,
            key,
            version,
            bucket: &state.bucket,
            object: &object,
        };
        let (written, md5) = copy.write(opened, throttle).await?;
        let etag = if object.etag.parts.is_some() {
            object.etag
        } else {
            md5
        };
        let content = match written {
            WrittenCopy::Body(body) if !state.is_level_6 => {
                let version = (self.bucket, key, &object);
                let is_done = self
                    .gateway
                    .replace_blobs(version, None, None, Some(etag), *body)
                    .await?;
                return Ok(if is_done {
                    TakenOver::Done(object.size)
                } else {
                    TakenOver::Superseded
                });
            }
            WrittenCopy::Body(ref body) => CopiedContent::Blobs(body.written.clone()),
            WrittenCopy::Parts(ref upload) => CopiedContent::Parts(upload.parts.clone()),
        };
        found.object.etag = etag;
        // Read again, because a client may have changed them during the copy.
        found.object.headers.get_or_insert_default().attributes = attributes()?.stored();
        let copied = CopiedOriginal {
            tag: found.tag,
            object: found.object,
            content,
            fills_external: state.external.is_some(),
        };
        let mut change = TakeOver::new(key.clone(), state.original, found.modified, Some(copied));
        change.skips_default_retention = skips_default;
        let command = self.take_over_command(change, version);
        let metadata = &self.gateway.parts.metadata;
        let outcome = match written {
            WrittenCopy::Body(body) => body.attempts.commit(metadata, command).await,
            WrittenCopy::Parts(_open_until_committed) => metadata.execute(command).await,
        };
        self.conclude_take_over(key, &outcome.map_err(execute_failed)?, object.size)
    }

    /// Whether an original without a retention in force is exempt from the bucket's default. It is if its retention has
    /// ended, or if the default was copied from the source.
    fn skips_default(&self, bucket: &BucketRecord, details: &Details) -> Result<bool, RewriteError> {
        if bucket.lock.is_none_or(|lock| lock.default.is_none()) {
            return Ok(false);
        }
        let view = self.gateway.parts.metadata.local();
        let skips = details.retention.is_some() || super::copied_lock::is_current(&view, self.bucket)?;
        if skips && !queries::has_feature(&view, Feature::Safeguards)? {
            return Err(RewriteError::Impossible(
                "the default retention would lock it, which the source does not; run `holdfast admin cluster upgrade finalize`",
            ));
        }
        Ok(skips)
    }

    /// The version as a rebuild should recover it from the footers. Fails if the bucket cannot take it.
    fn planned_version(
        &self,
        state: &KeyState,
        found: &FoundOriginal,
        head: &Head,
        mut attributes: ObjectAttributes,
    ) -> Result<ObjectRecord, RewriteError> {
        let is_locked = attributes.legal_hold || attributes.retention.is_some();
        let default = state.bucket.lock.and_then(|lock| lock.default);
        let now = self.gateway.parts.metadata.agreed_now();
        attributes.retention = attributes.retention.or(default.map(|period| period.from(now)));
        // Replication and drains of imported objects go on without tags and default retention.
        let loses_attributes = self.spec.copies_all && attributes != ObjectAttributes::default();
        if !state.is_level_6 && (is_locked || loses_attributes || head.size > LARGEST_BODY) {
            return Err(NEEDS_LEVEL_6);
        }
        if is_locked && state.bucket.lock.is_none() {
            return Err(RewriteError::Impossible(
                "it has a retention or a legal hold; enable Object Lock on the bucket",
            ));
        }
        let parts = &self.gateway.parts;
        // Waiting for capacity would hold up the smaller objects.
        let route = WriteRoute::plan(
            &parts.backends,
            &parts.metadata.local(),
            &state.bucket.name,
            state
                .external
                .as_ref()
                .map_or(found.object.placement, |object| object.placement),
            head.size.min(LARGEST_BODY),
        );
        if matches!(route, Err(PlaceError::NoCapacity { .. })) {
            return Err(RewriteError::Impossible(
                "too few backends have enough free quota for it",
            ));
        }
        let mut object = state.external.clone().unwrap_or_else(|| ObjectRecord {
            // This orders the copy after the key's earlier versions.
            version: VersionId {
                incarnation: parts.incarnation,
                index: state.index,
                position: 0,
            },
            is_null: state.bucket.versioning != Versioning::Enabled,
            size: head.size,
            // Only a multipart ETag is kept. Any other becomes the MD5 of the bytes.
            etag: claimed_etag(head).unwrap_or(ETag::of_whole([0; 16])),
            modified: found.modified.min(now),
            content: Content::External(self.transfer),
            headers: found.object.headers.clone(),
            metadata: found.object.metadata.clone(),
            checksums: Vec::new(),
            storage_class: found.object.storage_class.clone(),
            owner: None,
            placement: found.object.placement,
        });
        if state.is_level_6 {
            object.add_copied_attributes(attributes);
        }
        if object.encoded_len() + BLOB_LIST > limits::OBJECT_RECORD {
            return Err(TOO_MUCH_METADATA);
        }
        Ok(object)
    }

    fn take_over_command(&self, mut change: TakeOver, version: Option<&str>) -> Command {
        change.source_version = version.map(str::to_owned);
        self.command(None, TransferChange::TakeOver(Box::new(change)))
    }

    fn conclude_take_over(
        &self,
        key: &ObjectKey,
        outcome: &Outcome,
        size: u64,
    ) -> Result<TakenOver, RewriteError> {
        if matches!(outcome, Outcome::Rejected(Rejection::Changed)) {
            let state = self.key_state(key, None)?;
            if !state.may_write && state.external.is_none() {
                return Ok(TakenOver::Superseded);
            }
        }
        check_outcome("ChangeTransfer", outcome)?;
        Ok(TakenOver::Done(size))
    }
}

pub(crate) fn check_outcome(command: &'static str, outcome: &Outcome) -> Result<(), RewriteError> {
    match outcome {
        Outcome::Done => Ok(()),
        Outcome::Rejected(Rejection::RecordTooLarge) => Err(TOO_MUCH_METADATA),
        Outcome::Rejected(Rejection::NoSuchUpload | Rejection::PartsChanged) => {
            Err(RewriteError::Impossible(
                "its multipart upload was ended by a client or for its age; let uploads stay open for longer",
            ))
        }
        // The state has changed since the copy began, so another try may succeed.
        Outcome::Rejected(
            Rejection::Changed
            | Rejection::NoSuchBucket
            | Rejection::EpochNotOpen(_)
            | Rejection::BackendClosed(_)
            | Rejection::Unsealed
            | Rejection::NoSuchKeyVersion,
        ) => Err(unavailable().into()),
        other => Err(unexpected(command, other).into()),
    }
}

/// The tags and the lock of an original. A retention that has ended by the expiry clock `now` is left out.
pub(crate) fn attributes_of(details: &Details, now: ExpiryTime) -> ObjectAttributes {
    let mut tags = details.tags.clone();
    tags.sort();
    let retention = details.retention.map(|retention| Retention {
        mode: if retention.is_compliance {
            RetentionMode::Compliance
        } else {
            RetentionMode::Governance
        },
        until: MillisUtc(retention.until_ms),
    });
    ObjectAttributes {
        tags: tags
            .into_iter()
            .map(|(name, value)| MetadataPair { name, value })
            .collect(),
        retention: retention.filter(|retention| !now.has_reached(retention.until)),
        legal_hold: details.legal_hold,
        ..ObjectAttributes::default()
    }
}

#[cfg(test)]
mod tests {
    use raft_types::TransferId;
    use raft_types::records::{BucketLock, DefaultRetention, TransferSpec};

    use super::*;
    use crate::testing::World;

    #[test]
    fn the_wall_clock_ends_no_retention() {
        let mut details = Details::default();
        details.retention.replace(node_backend::plain::Retention {
            is_compliance: true,
            until_ms: 2,
        });
        assert!(
            attributes_of(&details, ExpiryTime::assumed(1))
                .retention
                .is_some()
        );
        assert!(
            attributes_of(&details, ExpiryTime::assumed(2))
                .retention
                .is_none()
        );
    }

    #[tokio::test]
    async fn level_5_drops_no_attributes() {
        let world = World::new().await;
        let named = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
        let source = Source {
            gateway: world.gateway.clone(),
            bucket: named.unwrap().unwrap().0,
            transfer: TransferId(1),
            spec: TransferSpec {
                copies_all: true,
                ..TransferSpec::new("old".parse().unwrap())
            },
        };
        let found = found_original(&"k".parse().unwrap(), Head::default()).unwrap();
        let period = DefaultRetention {
            mode: RetentionMode::Governance,
            days: 1,
            years: 0,
        };
        for (tags, default, is_refused) in [(0, None, false), (1, None, true), (0, Some(period), true)] {
            let mut state = source.key_state(&found.key, None).unwrap();
            state.is_level_6 = false;
            state.bucket.lock = Some(BucketLock { default });
            let mut details = Details::default();
            details.tags.resize(tags, ("a".to_owned(), "b".to_owned()));
            let planned = source.planned_version(
                &state,
                &found,
                &details.head,
                attributes_of(&details, ExpiryTime::assumed(0)),
            );
            assert_eq!(planned.is_err(), is_refused, "{planned:?}");
        }
        drop(source);
        world.finish().await;
    }
}
