//! Counts the blobs by the set of backends that hold them.
//!
//! The count is independent of which backends are up, so a backend failure needs no new scan.

mod layout;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_admin::proto::ClassUsage;
pub(crate) use layout::{Layout, failures_below};
use node_storage::metadata::Metadata;
use raft_machine::{Fault, ReadTables, queries};
use raft_time::Age as _;
use raft_types::records::{
    BackendState, BlobRecord, ClassCount, ClassSet, ReplicaState, StorageClass, WorkKind,
};
use raft_types::{BackendId, BlobId, BucketId, UploadId};
use tokio::sync::Mutex;
use tokio::time::timeout;

const PAGE: usize = 1000;
/// An operator gets a new scan whenever the last one took less than this.
const QUICK: Duration = Duration::from_millis(500);
/// Otherwise a scan is repeated after this multiple of its duration, and so takes 1 % of a core at most.
const REST: u32 = 100;
/// How long a caller waits for a scan; the scan continues in the background.
const PATIENCE: Duration = Duration::from_secs(3);

/// The origin of a query, which decides how soon cached results are refreshed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    Operator,
    /// The periodic status check, which must be cheap.
    Monitor,
}

/// The number of live blobs with each placement.
pub(crate) type Placements = BTreeMap<Placement, u64>;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Placement {
    pub(crate) bucket: BucketId,
    pub(crate) classes: ClassSet,
    pub(crate) layout: Layout,
}

#[derive(Debug)]
pub(crate) struct Census {
    pub(crate) placements: Placements,
    pub(crate) usage: BTreeMap<StorageClass, ClassUsage>,
    basis: Basis,
    ended: Instant,
    took: Duration,
}

/// Cheap figures that change whenever the placements do.
#[derive(Debug, PartialEq, Eq)]
struct Basis {
    /// The backends that hold any replica. A census from before a drain would count on the emptied one.
    in_use: Vec<BackendId>,
    counters: Vec<[u64; 3]>,
    awaiting_repair: Placements,
    /// A change of class moves no replica at first, and sometimes none at all.
    class_counts: Vec<ClassCount>,
    next_relabel: Option<UploadId>,
}

#[derive(Debug, Default)]
pub struct CensusCache {
    latest: Arc<parking_lot::Mutex<Option<Arc<Census>>>>,
    scanning: Arc<Mutex<()>>,
    task: parking_lot::Mutex<tokio::task::JoinSet<()>>,
}

impl Census {
    /// The number of blobs that are unreadable without the backend.
    pub(crate) fn depending_on(&self, backend: BackendId) -> u64 {
        let depends = |layout: &Layout| {
            layout.fatal_failures(|other| other != backend, Some) == 0
                && layout.fatal_failures(|_| true, Some) > 0
        };
        self.placements
            .iter()
            .filter(|(placement, _)| depends(&placement.layout))
            .map(|(_, blobs)| blobs)
            .sum()
    }
}

impl CensusCache {
    /// `None` until a scan has finished since the node started or a backend was emptied.
    pub(crate) async fn get(
        &self,
        metadata: &Metadata,
        caller: Caller,
    ) -> Result<Option<Arc<Census>>, Fault> {
        let basis = Basis::of(&metadata.local())?;
        let valid = || {
            let latest = self.latest.lock().clone();
            latest.filter(|census| {
                census
                    .basis
                    .in_use
                    .iter()
                    .all(|backend| basis.in_use.contains(backend))
            })
        };
        let is_due = || {
            valid().is_none_or(|census| {
                let has_rested = census.ended.age() >= census.took * REST;
                census.basis != basis && (has_rested || (caller == Caller::Operator && census.took < QUICK))
            })
        };
        if is_due() {
            // After a timeout, fall back to the last census.
            let _ = timeout(PATIENCE, self.refresh(metadata, is_due)).await;
        }
        Ok(valid())
    }

    async fn refresh(&self, metadata: &Metadata, is_due: impl Fn() -> bool) {
        let guard = Arc::clone(&self.scanning).lock_owned().await;
        if !is_due() {
            return;
        }
        let latest = Arc::clone(&self.latest);
        let metadata = metadata.clone();
        let mut task = tokio::task::JoinSet::new();
        task.spawn(async move {
            match scan(&metadata).await {
                Ok(census) => *latest.lock() = Some(Arc::new(census)),
                Err(error) => tracing::warn!(%error, "cannot count the replicas"),
            }
            drop(guard);
        });
        *self.task.lock() = task;
        drop(self.scanning.lock().await);
    }
}

impl Basis {
    fn of(tables: &impl ReadTables) -> Result<Self, Fault> {
        let mut basis = Self {
            in_use: Vec::new(),
            counters: Vec::new(),
            awaiting_repair: awaiting_repair(tables)?,
            class_counts: Vec::new(),
            next_relabel: queries::next_relabel(tables, None)?,
        };
        for (id, _) in queries::live_and_deleted_buckets(tables)? {
            let counters = queries::bucket_counters(tables, id)?;
            basis.class_counts.extend(counters.class_counts);
        }
        for (id, row) in queries::backends(tables)? {
            let counters = queries::backend_counters(tables, id)?;
            basis
                .in_use
                .extend((counters.replicas > 0 && row.state != BackendState::Removed).then_some(id));
            basis
                .counters
                .push([counters.replicas, counters.stored_bytes, counters.garbage]);
        }
        Ok(basis)
    }
}

/// The first page of the blobs that are known to need repair. It is current even while the census is not.
pub(crate) fn awaiting_repair(tables: &impl ReadTables) -> Result<Placements, Fault> {
    let mut placements = Placements::new();
    for &kind in WorkKind::ALL {
        for (blob, _) in queries::work(tables, kind, None, PAGE)? {
            if let Some(record) = queries::blob(tables, blob)? {
                count(tables, blob, &record, &mut placements)?;
            }
        }
    }
    Ok(placements)
}

async fn scan(metadata: &Metadata) -> Result<Census, node_server::lifecycle::AssembleError> {
    let began = raft_time::monotonic();
    let basis = Basis::of(&metadata.local())?;
    let mut placements = Placements::new();
    let mut usage = BTreeMap::new();
    let mut after = None;
    loop {
        let view = metadata.local();
        let page = raft_time::spawn_blocking(move || {
            let blobs = queries::blobs_after(&view, after, PAGE)?;
            for (blob, record) in &blobs {
                count(&view, *blob, record, &mut placements)?;
                add_usage(record, &mut usage);
            }
            Ok::<_, Fault>((placements, usage, blobs.last().map(|(blob, _)| *blob)))
        });
        (placements, usage, after) = page.await??;
        if after.is_none() {
            return Ok(Census {
                placements,
                usage,
                basis,
                ended: raft_time::monotonic(),
                took: began.age(),
            });
        }
    }
}

fn add_usage(record: &BlobRecord, usage: &mut BTreeMap<StorageClass, ClassUsage>) {
    let Some(content) = record.content.as_ref().filter(|_| record.is_live()) else {
        return;
    };
    let kept = || {
        record
            .replicas
            .iter()
            .filter(|replica| replica.state != ReplicaState::Removing)
    };
    let warmest = record.classes().iter().next().unwrap_or_default();
    let usage = usage.entry(warmest).or_default();
    usage.blobs += 1;
    usage.coded_blobs += u64::from(record.present() == 0 && kept().any(|replica| replica.shard.is_some()));
    usage.logical_bytes += content.size;
    usage.stored_bytes += kept().map(|replica| replica.stored(content)).sum::<u64>();
}

fn count(
    tables: &impl ReadTables,
    blob: BlobId,
    record: &BlobRecord,
    placements: &mut Placements,
) -> Result<(), Fault> {
    let Some(content) = record.content.as_ref().filter(|_| record.is_live()) else {
        return Ok(());
    };
    // An upload that is still writing its last replicas does not count as under-replicated.
    if node_planner::repair::pending_backends(tables, blob, record)?.is_empty() {
        let placement = Placement {
            bucket: content.bucket,
            classes: record.classes(),
            layout: Layout::of(record),
        };
        *placements.entry(placement).or_default() += 1;
    }
    Ok(())
}
