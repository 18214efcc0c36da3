//! Compares a suspected disk with others, by writing and reading the same file on each at the same time (ADR 62).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FusedFuture, FutureExt, join_all};
use node_backend::{
    Backend, BackendKey, Body, ErrorKind, GetOptions, KeyPrefix, ListRequest, Listing, PutMode, PutOptions,
    Target,
};
use node_common::findings::Code;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::jobs::scheduling::per_backend::PerBackend;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};
use crate::replicas::{AttachedBackend, DiskFault, ListedBackend};

/// Spaces the steps, because every waiting request repeats its suspicion.
const INTERVAL: Duration = Duration::from_millis(100);

/// The file has this many pieces of 64 KiB.
const PIECES: usize = 32;
static PIECE: [u8; 64 << 10] = [0; 64 << 10];

/// A disk is slow if it takes this long, and also [`SLOWER_BY`] times as long as the others.
const SLOW_AFTER: Duration = Duration::from_secs(1);
const SLOWER_BY: u32 = 4;

/// Distance is not slowness: TCP needs about this many round trips for the file, in both directions.
const ROUND_TRIPS: u32 = 20;

/// A disk hangs if an empty file takes this long.
const HUNG_AFTER: Duration = Duration::from_secs(4);

/// The pause between comparisons of a disk with a fault.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// A disk that has passed is left alone for this multiple of the time that it took, which bounds the added load.
const REST: u32 = 4;

#[derive(Default)]
pub(crate) struct CompareDisks(PerBackend);

impl Job for CompareDisks {
    const SCOPE: Scope = Scope::EveryNode("disks");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        shared.backends.disk_suspicions.notified().await;
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        for attached in shared.backends.all() {
            if attached.condition.take_suspicion() {
                self.0.start(attached.id, watch(shared.clone(), attached));
            }
        }
        Ok(())
    }
}

/// The backend's entry, if it is a disk in use whose requests are free.
fn listed_disk(shared: &Shared, attached: &Arc<AttachedBackend>) -> Option<ListedBackend> {
    let name = &**attached.backend.name();
    let policy = shared.backends.policy();
    let is_current = shared
        .backends
        .get(attached.id)
        .is_some_and(|current| Arc::ptr_eq(&current, attached));
    let is_free = policy
        .budgets
        .get(name)
        .is_none_or(|settings| settings.budgets.is_empty());
    let listed = policy.backends.iter().find(|listed| listed.name == *name)?;
    (is_current && is_free && attached.takes_writes() && !listed.is_provider).then(|| listed.clone())
}

/// Repeats the comparison until the disk passes.
async fn watch(shared: Shared, disk: Arc<AttachedBackend>) {
    let name = disk.backend.name();
    let mut rest = Duration::ZERO;
    while let Some(listed) = listed_disk(&shared, &disk) {
        let began = Instant::now();
        let had_fault = disk.condition.has_fault();
        let trial = Trial {
            shared: &shared,
            disk: &disk,
            listed,
        };
        let Some(fault) = trial.run().await else {
            rest = began.elapsed() * REST;
            break;
        };
        // One slow trial is enough to avoid a disk, but not to alarm an operator.
        let problem = describe(&trial.listed, &fault).filter(|_| had_fault || fault != DiskFault::Slow);
        shared
            .local_status
            .set_problem_of(Code::DiskFaulty, name.as_str(), problem);
        if !had_fault {
            tracing::warn!(backend = %name, ?fault, "avoiding a disk");
        }
        disk.condition.set_fault(Some(fault));
        sleep(RETRY_AFTER).await;
    }
    if disk.condition.has_fault() {
        tracing::info!(backend = %name, "no longer avoiding a disk");
    }
    disk.condition.set_fault(None);
    shared
        .local_status
        .set_problem_of(Code::DiskFaulty, name.as_str(), None);
    let mut disks = shared.backends.all();
    disks.retain(|other| listed_disk(&shared, other).is_some());
    let deletions = disks
        .iter()
        .map(async |other| clear(&*other.backend, folder(&shared, &disk, other)?).await);
    // What remains is deleted after the next comparison.
    drop(timeout(SLOW_AFTER, join_all(deletions)).await);
    sleep(rest).await;
}

/// Where this node's trials of `suspect` write on `disk`.
fn folder(shared: &Shared, suspect: &AttachedBackend, disk: &AttachedBackend) -> Result<KeyPrefix, JobError> {
    let node = shared.metadata.handle().identity().node;
    let key = BackendKey::system(&disk.prefix, &format!("probe/trial-{node}-{}", suspect.id))?;
    Ok(KeyPrefix::parse(&format!("{key}/"))?)
}

/// Deletes the files of trials that were abandoned, or interrupted by a crash.
async fn clear(backend: &dyn Backend, folder: KeyPrefix) -> Result<(), JobError> {
    for listing in [Listing::Objects, Listing::Incomplete] {
        let page = backend.list(&ListRequest::first(listing, folder.clone())).await?;
        let targets: Vec<_> = page
            .entries
            .iter()
            .filter_map(|entry| entry.target().ok())
            .collect();
        if !targets.is_empty() {
            backend.delete(&targets).await?;
        }
    }
    Ok(())
}

struct Trial<'a> {
    shared: &'a Shared,
    disk: &'a AttachedBackend,
    listed: ListedBackend,
}

impl Trial<'_> {
    async fn run(&self) -> Option<DiskFault> {
        let began = Instant::now();
        let references = self.references();
        let mut others = pin!(join_all(references.iter().map(|other| self.exercise(other, PIECES))).fuse());
        let deadline = async {
            if !(&mut others).await.iter().any(Result::is_ok) {
                return std::future::pending().await;
            }
            let least = SLOW_AFTER + self.round_trip() * ROUND_TRIPS;
            sleep_until(began + (began.elapsed() * SLOWER_BY).max(least)).await;
        };
        let finished = tokio::select! {
            biased;
            result = self.exercise(self.disk, PIECES) => Some(result),
            () = deadline => None,
        };
        if let Some(result) = finished {
            if !others.is_terminated() {
                // Lets them delete their files. `watch` deletes what a slow one leaves.
                drop(timeout(SLOW_AFTER, others).await);
            }
            return fault_of(&result.err()?);
        }
        self.disk.condition.set_fault(Some(DiskFault::Slow));
        match timeout(HUNG_AFTER, self.exercise(self.disk, 0)).await {
            Ok(Ok(())) => Some(DiskFault::Slow),
            Ok(Err(error)) => fault_of(&error),
            Err(_) => Some(DiskFault::Hung),
        }
    }

    /// Two other disks, if possible on two other machines.
    fn references(&self) -> Vec<Arc<AttachedBackend>> {
        let backends = &self.shared.backends;
        let all = backends.all().into_iter();
        let healthy = all.filter(|other| {
            other.id != self.disk.id && backends.is_usable(other.id) && !backends.is_avoided(other.id)
        });
        let mut disks: Vec<_> = healthy
            .filter_map(|other| Some((listed_disk(self.shared, &other)?.node, other)))
            .collect();
        if disks.iter().any(|(node, _)| *node != self.listed.node) {
            disks.retain(|(node, _)| *node != self.listed.node);
            disks.sort_by(|one, other| one.0.cmp(&other.0));
            disks.dedup_by(|one, other| one.0 == other.0);
        }
        disks.into_iter().take(2).map(|(_, disk)| disk).collect()
    }

    fn round_trip(&self) -> Duration {
        let handle = self.shared.metadata.handle();
        let Some(owner) = &self.listed.node else {
            return Duration::ZERO;
        };
        let mut links = handle.links().into_iter();
        let link =
            links.find(|link| link.from == handle.identity().name.as_str() && link.to == owner.as_str());
        link.and_then(|link| link.round_trip).unwrap_or_default()
    }

    async fn exercise(&self, disk: &AttachedBackend, pieces: usize) -> Result<(), JobError> {
        let key = BackendKey::parse(&format!("{}file", folder(self.shared, self.disk, disk)?))?;
        let content = std::iter::repeat_n(Bytes::from_static(&PIECE), pieces).map(Ok);
        let body = Body::from_stream((pieces * PIECE.len()) as u64, futures_util::stream::iter(content));
        let options = PutOptions {
            mode: PutMode::Replace,
            checksum: None,
        };
        disk.backend.put(&key, body, options).await?;
        let mut body = disk.backend.get(&key, GetOptions::default()).await?.body;
        while body.next().await.transpose()?.is_some() {}
        disk.backend.delete(&[Target::current(key)]).await?;
        Ok(())
    }
}

fn fault_of(error: &JobError) -> Option<DiskFault> {
    let JobError::Backend(error) = error else {
        return None;
    };
    match error.kind() {
        // These are reported elsewhere, or come from an abandoned trial that has ended late.
        ErrorKind::Full | ErrorKind::NotOurs { .. } | ErrorKind::NotFound => None,
        // All of its threads are blocked.
        ErrorKind::Throttled { .. } => Some(DiskFault::Hung),
        _ if error.is_unsent() => Some(DiskFault::Unreachable),
        _ => Some(DiskFault::Failing(node_common::chain(error))),
    }
}

/// Only the owner can tell a fault of the disk from one of the link.
fn describe(disk: &ListedBackend, fault: &DiskFault) -> Option<String> {
    let name = &disk.name;
    if let Some(owner) = disk.node.as_ref().filter(|_| !disk.is_local) {
        return matches!(fault, DiskFault::Slow | DiskFault::Hung).then(|| {
            format!("it avoids backend {name}, which is slow from here; unless {owner} reports that disk, its link to {owner} is slow")
        });
    }
    let what = match fault {
        DiskFault::Slow => "is slow".to_owned(),
        DiskFault::Hung => "hangs".to_owned(),
        DiskFault::Failing(why) if why.contains("Read-only file system") => "is read-only".to_owned(),
        DiskFault::Failing(why) => format!("is failing ({why})"),
        DiskFault::Unreachable => return None,
    };
    Some(format!(
        "the disk of backend {name} {what}, and is avoided; check the kernel log, then repair or replace the disk"
    ))
}

#[cfg(test)]
mod tests {
    use node_backend::fs::{FsBackend, FsOptions, RootPolicy};

    use super::*;

    #[tokio::test]
    async fn interrupted_trials_are_cleared() {
        let root = tempfile::tempdir().unwrap();
        let options = FsOptions {
            path: root.path().to_owned(),
            root: RootPolicy::MustExist,
        };
        let backend = FsBackend::open("disk".parse().unwrap(), options).await.unwrap();
        let partial = format!("trial-1-1/.file.{}.tmp", "0".repeat(32));
        let files = ["trial-1-1/file", &partial, "trial-1-10/file"]
            .map(|name| root.path().join(".holdfast/probe").join(name));
        for file in &files {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "left").unwrap();
        }
        clear(&backend, KeyPrefix::parse(".holdfast/probe/trial-1-1/").unwrap())
            .await
            .unwrap();
        assert_eq!(files.map(|file| file.exists()), [false, false, true]);
    }
}
