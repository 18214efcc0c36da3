//! The `encrypt-existing` and `decrypt-existing` jobs: walk the live and removed versions of every bucket and rewrite
//! those that are stored in the other form.
//!
//! Writes that were in flight can land behind the walk, so a run repeats it until it neither rewrites nor defers
//! anything.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use node_backend::meter::housekeeping;
use node_common::{chain, names};
use raft_machine::queries::{
    self, UploadEntry, UploadStart, UploadsQuery, VersionListEntry, VersionStart, VersionsQuery,
};
use raft_machine::{Fault, history};
use raft_time::Age as _;
use raft_trace::Instrument;
use raft_types::commands::ClearBucketKey;
use raft_types::history::RemovedVersionKey;
use raft_types::records::{Content, ObjectRecord, VersionEntry};
use raft_types::{BucketId, BucketName, Command, ObjectKey};
use tokio::time::sleep;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, JobId, Pass, Progress, Shared, next_tick};
use crate::objects::{RewriteError, StoredBody};
use crate::rows::{self, RemovedObject};

const CONCURRENCY: usize = 4;
const PAGE: usize = 100;
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// How often a rewrite in progress checks for a pause or a new leader.
const POLL: Duration = Duration::from_millis(250);
/// The delay between checks for keys that can be deleted. A walk that has deferred objects is repeated after ten times
/// its duration, within these bounds.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const LONGEST_DELAY: Duration = Duration::from_secs(600);
/// How much of a key the saved position keeps.
const POSITION_BYTES: usize = 512;

#[derive(Default)]
pub(crate) struct Convert<const ENCRYPT: bool> {
    delay: Option<Duration>,
}

struct Run<'a> {
    shared: &'a Shared,
    job: JobId,
    encrypts: bool,
    pass: Pass,
}

impl<const ENCRYPT: bool> Convert<ENCRYPT> {
    const ID: JobId = if ENCRYPT {
        JobId::EncryptExisting
    } else {
        JobId::DecryptExisting
    };
}

impl<const ENCRYPT: bool> Job for Convert<ENCRYPT> {
    const SCOPE: Scope = Scope::Controlled(Self::ID);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;
    const TRACES_STEPS: bool = false;

    async fn wait(&mut self, shared: &Shared) {
        match self.delay {
            Some(delay) => sleep(delay).await,
            None => next_tick(shared.times.repair_tick).await,
        }
    }

    async fn step(&mut self, JobContext { shared, stopped, .. }: &mut JobContext) -> Result<(), JobError> {
        self.delay = Some(RETRY_AFTER);
        let job = Self::ID;
        let record = shared.job_record(Self::ID)?;
        let is_allowed = shared.keys.encrypts_all() == ENCRYPT;
        let Some(mut progress) = Progress::due(Self::ID, &record, None, shared.metadata.agreed_now())? else {
            let has_decrypted = !ENCRYPT && is_allowed && record.runs_requested > 0;
            return if has_decrypted {
                delete_unused_keys(shared).await
            } else {
                Ok(())
            };
        };
        let pass = shared.begin_pass(job, None);
        if !is_allowed {
            pass.hold(
                format!("waiting: the leader does not run with encryption.enabled: {ENCRYPT}"),
                0,
            );
            return Ok(());
        }
        if !std::mem::replace(&mut progress.running, true) {
            progress.walk = Default::default();
            tracing::info!(job = job.name(), "conversion started");
        }
        let run = Run {
            shared,
            job,
            encrypts: ENCRYPT,
            pass,
        };
        let interrupted = async {
            while !*stopped.borrow() && shared.may_run(job) {
                sleep(POLL).await;
            }
        };
        let began = raft_time::monotonic();
        let walked = tokio::select! {
            walked = Box::pin(run.walk(&mut progress)) => walked,
            () = interrupted => Ok(()),
        };
        self.delay = shared
            .may_run(job)
            .then_some((10 * began.age()).clamp(RETRY_AFTER, LONGEST_DELAY));
        progress.save(shared, job).await.and(walked)
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.delay = None;
        Ok(())
    }
}

impl Run<'_> {
    /// Returns when the run is finished or has to wait.
    async fn walk(&self, progress: &mut Progress) -> Result<(), JobError> {
        loop {
            let after = BucketName::new(progress.walk.after_bucket.as_str()).ok();
            let next = queries::buckets_after(&self.shared.metadata.local(), after.as_ref(), 1)?.pop();
            // At both ends, because a bucket can be restored or deleted during the walk.
            if after.is_none() || next.is_none() {
                progress.walk.failed = progress.walk.failed.max(self.count_in_deleted_buckets().await?);
            }
            let Some((bucket, record)) = next else {
                if progress.walk.has_deferred {
                    progress.walk = Default::default();
                    return Ok(());
                }
                if progress.walk.has_rewritten {
                    progress.walk = Default::default();
                    continue;
                }
                progress.finish(self.shared.metadata.agreed_now());
                let objects = progress.replicas;
                let failed = progress.walk.failed;
                tracing::info!(
                    job = self.job.name(),
                    objects,
                    bytes = progress.bytes,
                    failed,
                    "conversion finished{}",
                    if objects == 0 {
                        ""
                    } else {
                        "; take a metadata backup, because earlier ones refer to the replaced blobs"
                    }
                );
                return Ok(());
            };
            if !self.encrypts && record.key_version.is_some() {
                clear_key(self.shared, bucket).await?;
            }
            if std::mem::replace(&mut progress.walk.bucket, bucket.0) != bucket.0 {
                progress.walk.after_key.clear();
            }
            self.walk_bucket(bucket, &record.name, progress).await?;
            self.walk_history(bucket, &record.name, progress).await?;
            progress.walk.failed += self.count_open_uploads(bucket, &record.name).await?;
            progress.walk.after_bucket = record.name.to_string();
        }
    }

    async fn walk_bucket(
        &self,
        bucket: BucketId,
        name: &BucketName,
        progress: &mut Progress,
    ) -> Result<(), JobError> {
        let resumed = Some(progress.walk.after_key.clone()).filter(|key| !key.is_empty());
        let mut next = Some(resumed.map_or(VersionStart::Beginning, VersionStart::AfterKey));
        let mut saved = raft_time::monotonic();
        while let Some(start) = next {
            let query = VersionsQuery {
                bucket,
                prefix: Bytes::new(),
                delimiter: Bytes::new(),
                start,
                limit: PAGE,
            };
            let view = self.shared.metadata.local().for_scan();
            let page = raft_time::spawn_blocking(move || queries::list_versions(&view, &query)).await??;
            next = page.next;
            let objects = page.entries.into_iter().filter_map(|entry| match entry {
                VersionListEntry::Version {
                    key,
                    entry: VersionEntry::Object(object),
                    ..
                } => Some((key, object)),
                _ => None,
            });
            let converting: Vec<_> = objects
                .map(|(key, object)| async move { (self.convert(bucket, &key, &object).await, key, object) })
                .collect();
            let mut converted = stream::iter(converting).buffered(CONCURRENCY);
            while let Some((outcome, key, object)) = converted.next().await {
                self.count(outcome, (name, &key, object.as_ref()), progress);
                // A proper prefix sorts before the key, so a resumed walk sees the key's other versions too.
                let key = key.as_str().as_bytes();
                progress.walk.after_key = Bytes::copy_from_slice(&key[..POSITION_BYTES.min(key.len() - 1)]);
                if saved.age() >= SAVE_INTERVAL {
                    progress.save(self.shared, self.job).await?;
                    saved = raft_time::monotonic();
                }
            }
        }
        Ok(())
    }

    /// Follows the live versions, so that it sees those that were removed meanwhile. A resumed walk starts it again.
    async fn walk_history(
        &self,
        bucket: BucketId,
        name: &BucketName,
        progress: &mut Progress,
    ) -> Result<(), JobError> {
        let mut after: Option<RemovedVersionKey> = None;
        let mut saved = raft_time::monotonic();
        loop {
            let view = self.shared.metadata.local().for_scan();
            let range = RemovedVersionKey::with_prefix(bucket, b"");
            let read = move || history::removed_versions(&view, &range, after.as_ref(), PAGE);
            let page = raft_time::spawn_blocking(read).await??;
            after = page.last().map(|(key, _)| key.clone());
            if after.is_none() {
                return Ok(());
            }
            let converting: Vec<_> = page
                .into_iter()
                .filter_map(RemovedObject::of)
                .map(|row| async move { (self.convert(bucket, &row.key, &row.object).await, row) })
                .collect();
            let mut converted = stream::iter(converting).buffered(CONCURRENCY);
            while let Some((outcome, row)) = converted.next().await {
                self.count(outcome, (name, &row.key, row.object.as_ref()), progress);
                if saved.age() >= SAVE_INTERVAL {
                    progress.save(self.shared, self.job).await?;
                    saved = raft_time::monotonic();
                }
            }
        }
    }

    fn count(
        &self,
        outcome: Result<bool, RewriteError>,
        (name, key, object): (&BucketName, &ObjectKey, &ObjectRecord),
        progress: &mut Progress,
    ) {
        let metric = if self.encrypts {
            names::ENCRYPTED_EXISTING
        } else {
            names::DECRYPTED_EXISTING
        };
        progress.walk.checked += 1;
        match outcome {
            Ok(false) => {}
            Ok(true) => {
                metrics::counter!(metric, "status" => "success").increment(1);
                self.pass.advance(1, object.size);
                (progress.replicas, progress.bytes) = (progress.replicas + 1, progress.bytes + object.size);
                progress.walk.has_rewritten = true;
            }
            Err(wait @ RewriteError::Wait(_)) => {
                self.pass.hold(wait, 1);
                progress.walk.has_deferred = true;
            }
            Err(RewriteError::Store(error)) if error.is_over_budget() => {
                self.pass.hold("waiting: a monthly budget is spent", 1);
                progress.walk.has_deferred = true;
            }
            Err(error) => {
                metrics::counter!(metric, "status" => "error").increment(1);
                let key = self.shared.times.logs_object_keys.then_some(key.as_str());
                let version = object.version;
                let error = chain(&error);
                tracing::warn!(bucket = %name, key, %version, error, "cannot convert an object");
                self.pass
                    .hold("skipped: the object cannot be rewritten; see the leader's log", 1);
                progress.walk.failed += 1;
            }
        }
    }

    /// Counts the versions and uploads in the wrong form. A deleted bucket can neither get nor lose a key.
    async fn count_in_deleted_buckets(&self) -> Result<u64, JobError> {
        let view = self.shared.metadata.local();
        let encrypts = self.encrypts;
        let mut total = 0;
        for (bucket, record) in raft_time::spawn_blocking(move || history::deleted_buckets(&view)).await?? {
            let view = self.shared.metadata.local().for_scan();
            let versions =
                raft_time::spawn_blocking(move || count_unconverted(&view, bucket, encrypts)).await??;
            if versions > 0 {
                tracing::warn!(bucket = %record.name, versions, "cannot convert a deleted bucket; undelete it or let its history expire");
            }
            total += versions + self.count_open_uploads(bucket, &record.name).await?;
        }
        Ok(total)
    }

    /// Counts the open uploads that would become objects in the wrong form.
    async fn count_open_uploads(&self, bucket: BucketId, name: &BucketName) -> Result<u64, JobError> {
        let view = self.shared.metadata.local();
        let encrypts = self.encrypts;
        let name = name.clone();
        let count = move || {
            let mut next = Some(UploadStart::Beginning);
            let mut count = 0;
            while let Some(start) = next {
                let query = UploadsQuery {
                    bucket,
                    prefix: Bytes::new(),
                    delimiter: Bytes::new(),
                    start,
                    limit: PAGE,
                };
                let page = queries::list_uploads(&view, &query)?;
                next = page.next;
                for entry in page.entries {
                    let UploadEntry::Upload(_, upload, _) = entry else {
                        continue;
                    };
                    for part in StoredBody::of_upload(&view, upload)? {
                        if part.is_encrypted(&view)? == Some(!encrypts) {
                            tracing::warn!(bucket = %name, %upload, "cannot convert an open upload; complete or abort it");
                            count += 1;
                            break;
                        }
                    }
                }
            }
            Ok(count)
        };
        raft_time::spawn_blocking(count).await?
    }

    /// Returns whether anything was rewritten.
    async fn convert(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        object: &ObjectRecord,
    ) -> Result<bool, RewriteError> {
        let gateway = &self.shared.gateway;
        let pace = self.shared.backends.pace();
        if self.encrypts && matches!(object.content, Content::External(_)) {
            return housekeeping(pace.run(|throttle| gateway.copy_external((bucket, key, object), throttle)))
                .await;
        }
        let metadata = &self.shared.metadata;
        let mut has_rewritten = false;
        let mut bodies = StoredBody::all_of(&metadata.local(), object)?;
        // An object shows as encrypted if its first part is, so that part is encrypted last and decrypted first.
        if self.encrypts {
            bodies.reverse();
        }
        for body in bodies {
            if body.is_encrypted(&metadata.local())? == Some(!self.encrypts) {
                let rewriting = pace
                    .run(|throttle| gateway.rewrite((bucket, key, object), body, self.encrypts, throttle));
                let span = raft_trace::start(None, || {
                    raft_trace::root!("job", otel.name = format!("job.{}", self.job.name()))
                });
                has_rewritten |= housekeeping(Box::pin(rewriting)).instrument(span).await?;
            }
        }
        Ok(has_rewritten)
    }
}

/// Counts the removed versions that are stored in the wrong form.
fn count_unconverted(view: &raft::View, bucket: BucketId, encrypts: bool) -> Result<u64, Fault> {
    let mut count = 0;
    for row in rows::removed_objects(view, bucket) {
        for body in StoredBody::all_of(view, &row?.object)? {
            if body.is_encrypted(view)? == Some(!encrypts) {
                count += 1;
                break;
            }
        }
    }
    Ok(count)
}

async fn clear_key(shared: &Shared, bucket: BucketId) -> Result<(), JobError> {
    shared
        .compare_and_set(Command::ClearBucketKey(ClearBucketKey { bucket }))
        .await
        .map(drop)
}

/// Deletes the keys of decrypted buckets once garbage collection has deleted their encrypted blobs.
async fn delete_unused_keys(shared: &Shared) -> Result<(), JobError> {
    let mut buckets: Vec<_> = queries::bucket_keys(&shared.metadata.local(), None)?
        .iter()
        .map(|(key, _)| key.bucket)
        .collect();
    buckets.dedup();
    for bucket in buckets {
        let view = shared.metadata.local();
        let is_decrypted = queries::bucket(&view, bucket)?.is_some_and(|record| record.key_version.is_none());
        if is_decrypted && queries::unused_keys(&view, bucket)?.is_some() {
            clear_key(shared, bucket).await?;
        }
    }
    Ok(())
}
