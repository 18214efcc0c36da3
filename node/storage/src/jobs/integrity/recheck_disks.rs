//! Finds the replicas that this node's disks have lost: on request, and after a rollback or a repair of the metadata.
//! Each disk has its own task, so an unusable one does not block the others. The leader checks `fs` backends.
//!
//! An old copy of a disk has a valid identity, so each node disk is also sampled once per start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use node_backend::Class;
use node_backend::identity::Verdict;
use node_common::findings::Code;
use parking_lot::Mutex;
use raft_machine::{Fault, queries};
use raft_types::records::{BackendRecord, BackendState, BlobRecord, Replica, ReplicaState};
use raft_types::{BackendId, BackendName, BlobId};
use tokio::time::{Instant, sleep};

use super::recheck_requests::{Requests, request};
use crate::jobs::repair::{expect_suspects, file_of};
use crate::jobs::scheduling::per_backend::PerBackend;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};
use crate::replicas::SuspectReport;

const PAGE: usize = 256;
const INTERVAL: Duration = Duration::from_secs(1);

/// How often a requested scan saves its position.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// The most pages of blobs that a sample is drawn from. Blob ids are random, so these hold blobs of all ages.
const SAMPLE_PAGES: usize = 256;
/// A sample has the last `SAMPLE_WRITES` replicas of each of the newest `SAMPLE_EPOCHS` epochs.
const SAMPLE_EPOCHS: usize = 64;
const SAMPLE_WRITES: usize = 8;
/// It also has this many replicas of any age, because the last ones may have been written since the start.
const SAMPLE_RANDOM: usize = 256;

#[derive(Default)]
pub(crate) struct RecheckDisks {
    tasks: PerBackend,
    /// The disks that were checked since the rollback. That check starts over after a restart.
    checked: Arc<Mutex<BTreeSet<BackendId>>>,
    /// The disks that were sampled since this node started.
    sampled: Arc<Mutex<BTreeSet<BackendId>>>,
}

impl Job for RecheckDisks {
    const SCOPE: Scope = Scope::EveryNode("recheck");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, _: &Shared) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        close_awaited_epoch(shared)?;
        if shared.metadata.handle().must_recheck_disks() {
            self.end_rollback_check(shared).await?;
        }
        let backends = queries::backends(&shared.metadata.local())?;
        for (disk, row) in backends {
            let check = DiskCheck {
                shared: shared.clone(),
                disk,
                name: row.name,
                checked: Arc::clone(&self.checked),
                sampled: Arc::clone(&self.sampled),
                after_rollback: None,
            };
            if check.due()?.is_some() {
                self.tasks.start(disk, check.run());
            }
        }
        Ok(())
    }
}

impl RecheckDisks {
    /// Waits for unusable disks too, because they may return with fewer replicas.
    async fn end_rollback_check(&mut self, shared: &Shared) -> Result<(), JobError> {
        let handle = shared.metadata.handle();
        handle.read().await?;
        let disks = own_disks(shared)?;
        let mut checked = self.checked.lock();
        if disks
            .iter()
            .all(|(disk, row)| row.state != BackendState::Active || checked.contains(disk))
        {
            handle.note_disks_rechecked();
            checked.clear();
        }
        Ok(())
    }
}

/// Closes this node's epoch if the check of any disk waits for it.
fn close_awaited_epoch(shared: &Shared) -> Result<(), Fault> {
    let Some(id) = shared.epochs.current_id() else {
        return Ok(());
    };
    let view = shared.metadata.local();
    let Some(epoch) = queries::epoch(&view, id)? else {
        return Ok(());
    };
    for (disk, _) in queries::backends(&view)? {
        if Requests::read(&view, disk)?.wait_for(&epoch) {
            shared.epochs.rotate();
            break;
        }
    }
    Ok(())
}

fn own_disks(shared: &Shared) -> Result<Vec<(BackendId, BackendRecord)>, Fault> {
    let policy = shared.backends.policy();
    let mut disks = queries::backends(&shared.metadata.local())?;
    disks.retain(|(_, row)| row.state.takes_replicas() && policy.is_local(&row.name));
    Ok(disks)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Rollback,
    Request,
    Start,
}

struct DiskCheck {
    shared: Shared,
    disk: BackendId,
    name: BackendName,
    checked: Arc<Mutex<BTreeSet<BackendId>>>,
    sampled: Arc<Mutex<BTreeSet<BackendId>>>,
    /// The position of the scan after a rollback.
    after_rollback: Option<BlobId>,
}

impl DiskCheck {
    /// `None` also while the disk is unusable, which status reports by itself.
    fn due(&self) -> Result<Option<Cause>, Fault> {
        let Shared {
            backends, metadata, ..
        } = &self.shared;
        let view = metadata.local();
        let Some(row) = queries::backend(&view, self.disk)? else {
            return Ok(None);
        };
        let policy = backends.policy();
        let is_local = policy.is_local(&self.name);
        let is_shared = policy.is_directory(&row) && !policy.is_node_disk(&self.name);
        let is_responsible = is_local || (is_shared && metadata.leads());
        if !is_responsible || !row.state.takes_replicas() || !backends.is_usable(self.disk) {
            return Ok(None);
        }
        let is_checked = self.checked.lock().contains(&self.disk);
        if is_local
            && !is_checked
            && metadata.handle().must_recheck_disks()
            && row.state == BackendState::Active
        {
            return Ok(Some(Cause::Rollback));
        }
        let requests = Requests::read(&view, self.disk)?;
        if requests.are_open() {
            return Ok(requests.are_due(&view)?.then_some(Cause::Request));
        }
        let is_sampled = self.sampled.lock().contains(&self.disk);
        Ok((is_local && !is_sampled).then_some(Cause::Start))
    }

    /// Scans while a scan is due, and rests for as long as each one took.
    async fn run(mut self) {
        // The job's step reports a fault of the store.
        while let Ok(Some(cause)) = self.due() {
            let began = Instant::now();
            let outcome = match cause {
                Cause::Rollback => Box::pin(self.scan_after_rollback()).await,
                Cause::Request => Box::pin(self.scan_on_request()).await,
                Cause::Start => Box::pin(self.sample()).await,
            };
            let rest = if outcome.is_ok() {
                began.elapsed()
            } else {
                INTERVAL
            };
            let problem = outcome.err().map(|error| {
                error.report("recheck");
                format!(
                    "job recheck keeps failing on backend {}: {}",
                    self.name,
                    node_common::chain(&error)
                )
            });
            self.shared
                .local_status
                .set_problem_of(Code::RecheckFailing, self.name.as_str(), problem);
            sleep(rest).await;
        }
        self.shared
            .local_status
            .set_problem_of(Code::RecheckFailing, self.name.as_str(), None);
    }

    async fn sample(&self) -> Result<(), JobError> {
        if lacks_sampled_replica(&self.shared, self.disk).await? {
            request(&self.shared.metadata, &self.name).await?;
            tracing::warn!(
                backend = %self.name,
                "a disk lacks a sampled replica and may be an old copy; checking all its replicas"
            );
        }
        self.sampled.lock().insert(self.disk);
        Ok(())
    }

    async fn scan_after_rollback(&mut self) -> Result<(), JobError> {
        self.shared.metadata.handle().read().await?;
        loop {
            self.after_rollback = self.check_page(self.after_rollback, Cause::Rollback).await?;
            if self.after_rollback.is_none() {
                self.checked.lock().insert(self.disk);
                return Ok(());
            }
        }
    }

    async fn scan_on_request(&self) -> Result<(), JobError> {
        let shared = &self.shared;
        shared.metadata.handle().read().await?;
        let mut requests = Requests::read(&shared.metadata.local(), self.disk)?;
        if !requests.are_due(&shared.metadata.local())? {
            return Ok(());
        }
        let mut after = requests.begin(shared).await?;
        let mut saved = Instant::now();
        let worker = shared.backends.pace().worker();
        while let Some(last) = self.check_page(after, Cause::Request).await? {
            after = Some(last);
            if saved.elapsed() >= SAVE_INTERVAL {
                requests.advance(shared, last).await?;
                saved = Instant::now();
            }
            worker.admit(0).await;
        }
        requests.finish(shared).await?;
        tracing::info!(backend = %self.name, "finished checking a disk for lost replicas");
        Ok(())
    }

    /// Returns the page's last blob, or `None` at the end of the table.
    async fn check_page(&self, after: Option<BlobId>, cause: Cause) -> Result<Option<BlobId>, JobError> {
        let shared = &self.shared;
        let blobs = shared.blobs_after(after, PAGE).await?;
        let mut lost = Vec::new();
        for (blob, record) in &blobs {
            for replica in &record.replicas {
                if replica.backend == self.disk && is_lost(shared, *blob, record, replica).await? {
                    lost.push(SuspectReport {
                        blob: *blob,
                        address: replica.address(),
                    });
                }
            }
        }
        if !lost.is_empty() {
            // A disk that was unmounted meanwhile has lost nothing, but this page must be checked again.
            let attached = shared
                .backends
                .get(self.disk)
                .ok_or(JobError::NotAttached(self.disk))?;
            if attached.check_identity().await? != Verdict::Ours {
                return Err(JobError::NotAttached(self.disk));
            }
            // This suspends the safety stop for all backends, so the cause of the loss must be known.
            if cause == Cause::Rollback {
                expect_suspects(shared).await?;
            }
            try_join_all(lost.into_iter().map(|suspicion| shared.mark_suspect(suspicion))).await?;
        }
        Ok(blobs.last().map(|(blob, _)| *blob))
    }
}

/// Whether the disk has lost one of a bounded sample of its replicas.
pub(crate) async fn lacks_sampled_replica(shared: &Shared, disk: BackendId) -> Result<bool, JobError> {
    shared.metadata.handle().read().await?;
    for blob in draw_sample(shared, disk).await? {
        if lacks_blob(shared, disk, blob).await? {
            // The replica may have been deleted meanwhile.
            shared.metadata.handle().read().await?;
            if lacks_blob(shared, disk, blob).await? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Draws blobs that have a replica on the disk. Epochs overlap in time, so any of them may have the latest write.
async fn draw_sample(shared: &Shared, disk: BackendId) -> Result<BTreeSet<BlobId>, JobError> {
    let mut sample = BTreeSet::new();
    let mut epochs: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    let mut after = None;
    for _ in 0..SAMPLE_PAGES {
        let page = shared.blobs_after(after, PAGE).await?;
        for (blob, record) in &page {
            for replica in &record.replicas {
                if record.is_live() && replica.backend == disk && replica.state == ReplicaState::Present {
                    if sample.len() < SAMPLE_RANDOM {
                        sample.insert(*blob);
                    }
                    let writes = epochs.entry((replica.incarnation, replica.epoch)).or_default();
                    writes.insert((replica.attempt, *blob));
                }
            }
        }
        if page.len() < PAGE {
            break;
        }
        after = page.last().map(|(blob, _)| *blob);
    }
    for writes in epochs.values().rev().take(SAMPLE_EPOCHS) {
        sample.extend(writes.iter().rev().take(SAMPLE_WRITES).map(|(_, blob)| *blob));
    }
    Ok(sample)
}

async fn lacks_blob(shared: &Shared, disk: BackendId, blob: BlobId) -> Result<bool, JobError> {
    let Some(record) = queries::blob(&shared.metadata.local(), blob)? else {
        return Ok(false);
    };
    for replica in &record.replicas {
        if replica.backend == disk && is_lost(shared, blob, &record, replica).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn is_lost(
    shared: &Shared,
    blob: BlobId,
    record: &BlobRecord,
    replica: &Replica,
) -> Result<bool, JobError> {
    let Some(content) = record
        .content
        .as_ref()
        .filter(|_| record.is_live() && replica.state == ReplicaState::Present)
    else {
        return Ok(false);
    };
    let located = shared.reader.locate(blob, &replica.address());
    let (disk, key) = located.map_err(|_| JobError::NotAttached(replica.backend))?;
    match disk.backend.head(&key).await {
        Ok(head) => Ok(head.size != file_of(content, replica).stored),
        Err(error) if error.class() == Class::Suspect => Ok(true),
        Err(error) => Err(error.into()),
    }
}
