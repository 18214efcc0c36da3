//! Copies and moves objects and folders, and restores versions.

use std::time::Duration;

use api_s3::documents::Permission;
use api_s3::port::{
    BucketName, CopyObject, CopySource, ETag, ETagMatch, Error, ObjectDetails, ObjectInfo, ObjectKey,
    Operation, ReadConditions, WriteConditions,
};
use bytes::{Buf, Bytes};
use futures_util::future::join_all;
use http::StatusCode;
use raft_machine::queries;
use raft_time::{Clock, SystemClock};
use raft_types::records::{AclGrant, Action};
use tokio::time::Instant;

use super::selection::Selection;
use super::{deleting, file_name, folder_of, refuse_dot_segments};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{count, url};
use crate::params::Params;
use crate::problem::Problem;
use crate::progress::Progress;
use crate::store::ObjectRef;

/// A step starts no further copy after this long.
const STEP_TIME: Duration = Duration::from_secs(1);
/// The most objects that are copied at once, which lets them share their commits and round trips.
const BATCH_OBJECTS: usize = 16;
/// Keeps a step short, and its memory small.
const BATCH_BYTES: u64 = 16 << 20;

/// Every mode keeps the storage class.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Copy,
    /// Keeps the ACL too.
    Move,
    /// The only mode that overwrites.
    Restore,
}

pub(crate) async fn restore(context: &ConsoleContext<'_>) -> Result<(), Problem> {
    let source = context.params.object()?;
    copy(
        context,
        &source,
        &source.bucket,
        source.key.as_str(),
        Mode::Restore,
    )
    .await?;
    Ok(())
}

/// Copies or moves the object named by the parameter `key`, or else does one step of `selection`. Stops after the first
/// batch with a failure.
pub(crate) async fn transfer(
    context: &ConsoleContext<'_>,
    mode: Mode,
    selection: Selection,
) -> Result<Done, Problem> {
    let form = &context.params;
    let is_single = form.has("key");
    let transfer = Transfer {
        context,
        mode,
        selection,
        from: form.get(if is_single { "key" } else { "prefix" }),
        to_bucket: form.typed_bucket("to_bucket")?,
        to: destination(form)?,
    };
    if mode == Mode::Move && !context.can(Action::Delete, &form.bucket()?, transfer.from) {
        return Err(Error::AccessDenied.into());
    }
    let verb = if mode == Mode::Move { "moved" } else { "copied" };
    let finished = |objects: &str| {
        let place = [
            ("bucket", transfer.to_bucket.as_str()),
            ("prefix", folder_of(&transfer.to)),
        ];
        Done::message(format!("Objects {verb}: {objects}.")).then(url("browse", &place))
    };
    if is_single {
        let source = form.object()?;
        let etag = copy(context, &source, &transfer.to_bucket, &transfer.to, mode).await?;
        if mode == Mode::Move {
            delete_source(context, &source, etag).await?;
        }
        return Ok(finished("1"));
    }

    let mut progress = Progress::of(form)?;
    let (keys, mut has_more) = selection.next_keys(context, &mut progress).await?;
    let so_far = |progress: &Progress| {
        let done = count(progress.done);
        let total = count(progress.total());
        format!("Objects {verb}: {done} of {total}.")
    };
    let deadline = Instant::now() + STEP_TIME;
    let mut left = keys.as_slice();
    while !left.is_empty() {
        if left.len() < keys.len() && Instant::now() >= deadline {
            has_more = true;
            break;
        }
        let limit = batch_limit(progress.done, progress.last_batch).min(left.len());
        let results = Box::pin(transfer.batch(&left[..limit])).await?;
        progress.last_batch = results.len();
        let mut first_failure = None;
        for (key, result) in left.iter().zip(results) {
            match result {
                Ok(was_found) => progress.done += u64::from(was_found),
                Err(problem) => {
                    progress.failed += 1;
                    first_failure.get_or_insert((key, problem));
                }
            }
            progress.after = Some(key.as_str().to_owned());
        }
        if let Some((key, mut problem)) = first_failure {
            problem.message = format!(
                "{} Failed: {}. Not tried: {}. Stopped at {:?}. {}",
                so_far(&progress),
                count(progress.failed),
                count(progress.total() - progress.done - progress.failed),
                key.as_str(),
                problem.message
            );
            return Err(problem);
        }
        left = &left[progress.last_batch..];
    }
    if has_more {
        let message = so_far(&progress);
        return Ok(progress.unfinished(message));
    }
    Ok(finished(&progress.done_text()))
}

struct Transfer<'a> {
    context: &'a ConsoleContext<'a>,
    mode: Mode,
    selection: Selection,
    /// The start of the keys that `to` replaces.
    from: &'a str,
    to_bucket: BucketName,
    to: String,
}

impl Transfer<'_> {
    /// Copies or moves the first of `keys`, and as many others as fit into a batch, concurrently. Each result is `false`
    /// if the object is gone.
    async fn batch(&self, keys: &[ObjectKey]) -> Result<Vec<Result<bool, Problem>>, Problem> {
        let bucket = self.context.params.bucket()?;
        let mut sources = Vec::new();
        for key in keys {
            sources.push(ObjectRef {
                bucket: bucket.clone(),
                key: key.clone(),
                version: None,
            });
        }
        let mut prepared = join_all(sources.iter().map(|source| self.prepare(source))).await;
        let mut sizes = Vec::new();
        for request in prepared.iter().map_while(|result| result.as_ref().ok()) {
            sizes.push(request.as_ref().map_or(0, |request| request.info.size));
        }
        prepared.truncate(batch_length(&sizes));
        Ok(join_all(prepared.into_iter().map(|request| self.carry_out(request))).await)
    }

    fn target_of(&self, source: &ObjectRef) -> String {
        source.key.as_str().replacen(self.from, &self.to, 1)
    }

    /// Checks an object, and changes nothing. Returns `None` if it is gone.
    async fn prepare<'s>(&self, source: &'s ObjectRef) -> Result<Option<CopyRequest<'s>>, Problem> {
        let Self { context, mode, .. } = *self;
        let target = self.target_of(source);
        // A later step would find the new object, and the check for an earlier copy could find the source itself.
        if source.bucket == self.to_bucket && self.selection.covers(&context.params, &target)? {
            return Err(Problem::invalid(format!(
                "Its new name, {target:?}, is itself among the selected names. Choose a destination outside of them."
            )));
        }
        let (info, details) = match context.store.head(source).await {
            Err(Error::NoSuchKey { .. }) => return Ok(None),
            found => found?,
        };
        CopyRequest::new(context, source, info, details, mode)
            .await
            .map(Some)
    }

    /// Copies or moves a prepared object. It can be repeated after an interruption.
    async fn carry_out(&self, prepared: Result<Option<CopyRequest<'_>>, Problem>) -> Result<bool, Problem> {
        let Self { context, mode, .. } = *self;
        let Some(request) = prepared? else {
            return Ok(false);
        };
        let source = request.source;
        let target = self.target_of(source);
        let is_marker = request.info.size == 0 && source.key.as_str().ends_with('/');
        // The root of a bucket needs no marker.
        if !(is_marker && target.is_empty()) {
            let target = ObjectRef {
                bucket: self.to_bucket.clone(),
                key: ObjectKey::new(target.as_str()).map_err(Problem::invalid)?,
                version: None,
            };
            let is_copied = request.send(context, &target).await?;
            // Otherwise two opposite moves could each take the other's object for its copy, and delete both.
            let may_be_own = mode != Mode::Move || context.params.has("continued");
            let is_present =
                is_copied || is_marker || (may_be_own && Box::pin(request.matches(context, &target)).await?);
            if !is_present {
                return Err(exists_already(&target));
            }
        }
        if mode == Mode::Move {
            delete_source(context, source, request.info.etag).await?;
        }
        Ok(true)
    }
}

/// The most objects in the next batch, after `done` in all and `last_batch` in the previous one. Batches grow only with
/// success, because the other objects of a batch go on after a failure, and most failures show at once.
fn batch_limit(done: u64, last_batch: usize) -> usize {
    (done as usize / 2)
        .min(last_batch.saturating_mul(2))
        .clamp(1, BATCH_OBJECTS)
}

/// How many of the objects with these sizes form a batch. `sizes` ends before an object that has failed its checks. Such
/// an object, like a large one, gets a batch of its own once it is the first.
fn batch_length(sizes: &[u64]) -> usize {
    let mut bytes = 0;
    let fitting = sizes.iter().take_while(|size| {
        bytes += **size;
        bytes <= BATCH_BYTES
    });
    fitting.count().max(1)
}

/// The new key of an object, or the new prefix of a folder. An object keeps its name if only a folder is given.
fn destination(form: &Params) -> Result<String, Problem> {
    let typed = form.get("to");
    // The form starts with the source's path, which may have any shape.
    let shown = folder_of(form.get(if form.has("key") { "key" } else { "prefix" }));
    let (kept, rest) = typed
        .strip_prefix(shown)
        .map_or(("", typed), |rest| (shown, rest));
    let rest = if kept.is_empty() {
        rest.trim_start().trim_start_matches('/')
    } else {
        rest
    };
    refuse_dot_segments("to", rest)?;
    let to = format!("{kept}{}", rest.trim_end());
    Ok(match form.optional("key") {
        Some(key) if to.is_empty() || to.ends_with('/') => format!("{to}{}", file_name(&key)),
        None if !to.is_empty() && !to.ends_with('/') => format!("{to}/"),
        _ => to,
    })
}

/// Returns the ETag of the source.
async fn copy(
    context: &ConsoleContext<'_>,
    source: &ObjectRef,
    bucket: &BucketName,
    key: &str,
    mode: Mode,
) -> Result<ETag, Problem> {
    let target = ObjectRef {
        bucket: bucket.clone(),
        key: ObjectKey::new(key).map_err(|error| Problem::field("to", error))?,
        version: None,
    };
    let (info, details) = context.store.head(source).await?;
    let request = CopyRequest::new(context, source, info, details, mode).await?;
    if !request.send(context, &target).await? {
        return Err(exists_already(&target).at("to"));
    }
    Ok(request.info.etag)
}

fn exists_already(target: &ObjectRef) -> Problem {
    let key = target.key.as_str();
    Problem::new(
        StatusCode::CONFLICT,
        format!("The object {key:?} exists already. Choose another name, or delete it first."),
    )
}

/// A source, with what its copy keeps of it.
struct CopyRequest<'a> {
    source: &'a ObjectRef,
    info: ObjectInfo,
    details: ObjectDetails,
    grants: Vec<AclGrant>,
    mode: Mode,
}

impl<'a> CopyRequest<'a> {
    async fn new(
        context: &ConsoleContext<'_>,
        source: &'a ObjectRef,
        info: ObjectInfo,
        details: ObjectDetails,
        mode: Mode,
    ) -> Result<Self, Problem> {
        let attributes = &details.attributes;
        let now = SystemClock.now();
        let is_locked = attributes.legal_hold || attributes.retention.is_some_and(|lock| lock.until > now);
        if mode == Mode::Move && is_locked {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                "The object has a retention or a legal hold, which a move would leave behind. Copy it instead.",
            ));
        }
        if mode == Mode::Move {
            Box::pin(require_readable_lock(context, source)).await?;
        }
        let grants = if mode == Mode::Move && !attributes.grants.is_empty() {
            effective_grants(context, source).await?
        } else {
            Vec::new()
        };
        Ok(Self {
            source,
            info,
            details,
            grants,
            mode,
        })
    }

    /// Returns `false` if the target exists and must not be replaced.
    async fn send(&self, context: &ConsoleContext<'_>, target: &ObjectRef) -> Result<bool, Error> {
        let request = CopyObject {
            source: CopySource {
                bucket: self.source.bucket.clone(),
                key: self.source.key.clone(),
                version: self.source.version.clone(),
                // Content that was written in between must not get this ACL.
                conditions: ReadConditions {
                    if_match: Some(ETagMatch::OneOf(vec![self.info.etag.clone()])),
                    ..ReadConditions::default()
                },
            },
            bucket: target.bucket.clone(),
            key: target.key.clone(),
            metadata: None,
            checksum: None,
            conditions: WriteConditions {
                if_none_match: (self.mode != Mode::Restore).then_some(ETagMatch::Any),
                ..WriteConditions::default()
            },
        };
        let class = self.details.storage_class.clone();
        match context.store.copy(request, class, self.grants.clone()).await {
            Ok(()) => Ok(true),
            Err(Error::PreconditionFailed(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether the target is what this copy would have made it.
    async fn matches(&self, context: &ConsoleContext<'_>, target: &ObjectRef) -> Result<bool, Error> {
        let Ok((info, details)) = context.store.head(target).await else {
            return Ok(false);
        };
        let mut metadata = self.info.metadata.clone();
        // Another bucket may have a default key of its own.
        if target.bucket != self.source.bucket
            && let Some(kms) = info.metadata.kms()
        {
            metadata.set_kms(Some(&kms));
        }
        let is_alike = info.size == self.info.size
            && info.metadata == metadata
            && details.storage_class == self.details.storage_class
            && details.attributes.tags == self.details.attributes.tags
            && details.attributes.grants == self.grants;
        if !is_alike || info.etag == self.info.etag {
            return Ok(is_alike);
        }
        // A copy that rewrites a multipart object has one part, and so another ETag.
        self.has_same_content(context, target, &info.etag).await
    }

    /// Compares the source with the target that has `etag`, up to their first difference.
    async fn has_same_content(
        &self,
        context: &ConsoleContext<'_>,
        target: &ObjectRef,
        etag: &ETag,
    ) -> Result<bool, Error> {
        let mut original = context.store.get(self.source, u64::MAX).await?;
        let mut copy = context.store.get(target, u64::MAX).await?;
        if original.info.etag != self.info.etag || copy.info.etag != *etag {
            return Ok(false);
        }
        let mut copied = Bytes::new();
        while let Some(mut expected) = original.piece().await? {
            while !expected.is_empty() {
                if copied.is_empty() {
                    let Some(piece) = copy.piece().await? else {
                        return Ok(false);
                    };
                    copied = piece;
                }
                let length = expected.len().min(copied.len());
                if expected[..length] != copied[..length] {
                    return Ok(false);
                }
                expected.advance(length);
                copied.advance(length);
            }
        }
        Ok(copied.is_empty() && copy.piece().await?.is_none())
    }
}

/// The details of an object leave out a lock that the login may not read. So where locks can exist, a move needs those
/// permissions. It is refused whether or not the object is locked, and so reveals nothing.
async fn require_readable_lock(context: &ConsoleContext<'_>, object: &ObjectRef) -> Result<(), Problem> {
    let name = raft_types::BucketName::new(object.bucket.as_str()).map_err(Problem::invalid)?;
    let bucket = queries::bucket_by_name(&context.tables(), &name)?;
    if bucket.is_none_or(|(_, record)| record.lock.is_none()) {
        return Ok(());
    }
    for (operation, permission) in [
        (Operation::GetObjectRetention, Permission::GetObjectRetention),
        (Operation::GetObjectLegalHold, Permission::GetObjectLegalHold),
    ] {
        match context.store.describe(object, operation, permission).await {
            Ok(_) => {}
            Err(Error::AccessDenied) => {
                return Err(Problem::new(
                    StatusCode::FORBIDDEN,
                    "You may not see whether the object has a retention or a legal hold, which a move would leave \
                     behind. Copy it instead.",
                ));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Leaves out the grants that the object's bucket ignores, which would take effect in another bucket.
async fn effective_grants(context: &ConsoleContext<'_>, object: &ObjectRef) -> Result<Vec<AclGrant>, Error> {
    let description = context
        .store
        .describe(object, Operation::GetObjectAcl, Permission::GetObjectAcl)
        .await?;
    let documents = description.bucket.documents;
    let allows_public = !documents.block.ignore_public_acls && !context.policy.blocks_public_access();
    let mut grants = description.details.attributes.grants;
    grants.retain(|grant| documents.uses_acls() && (allows_public || !grant.is_public()));
    Ok(grants)
}

async fn delete_source(context: &ConsoleContext<'_>, source: &ObjectRef, etag: ETag) -> Result<(), Problem> {
    let mut current = source.clone();
    current.version = None;
    let is_unchanged = WriteConditions {
        if_match: Some(ETagMatch::OneOf(vec![etag])),
        ..WriteConditions::default()
    };
    deleting::object(context, current, is_unchanged)
        .await
        .map_err(|error| {
            let Problem { status, message, .. } = Problem::from(error);
            Problem::new(
                status,
                format!("The object was copied, but deleting the original failed. {message}"),
            )
        })
}

#[cfg(test)]
mod tests {
    use super::{BATCH_BYTES, Params, batch_length, batch_limit, destination};

    #[test]
    fn batches_grow_with_success() {
        let mut batches = Vec::new();
        let mut done = 0;
        while done < 60 {
            let batch = batch_limit(done, batches.last().copied().unwrap_or(0));
            done += batch as u64;
            batches.push(batch);
        }
        assert_eq!(batches, [1, 1, 1, 1, 2, 3, 4, 6, 9, 14, 16, 16]);
        assert_eq!(batch_limit(1000, 1), 2, "after a large object");
    }

    #[test]
    fn large_and_refused_objects_go_alone() {
        let half = BATCH_BYTES / 2;
        assert_eq!(batch_length(&[half, half, 1]), 2);
        assert_eq!(batch_length(&[BATCH_BYTES + 1, 0]), 1);
        assert_eq!(batch_length(&[]), 1);
    }

    #[test]
    fn a_destination_is_read_as_people_type_it() {
        for (form, expected) in [
            ("key=f/a&to=/backup/", Some("backup/a")),
            ("key=f/a&to=+b+", Some("b")),
            ("prefix=f/&to=/", Some("")),
            ("prefix=f/&to=g", Some("g/")),
            ("key=/../a&to=/../b", Some("/../b")),
            ("key=f/a&to=../a", None),
            ("prefix=f/&to=f/./g", None),
        ] {
            let form = Params::parse(form.as_bytes()).unwrap();
            assert_eq!(destination(&form).ok().as_deref(), expected);
        }
    }
}
