//! Tests of the `transfer` job, with a directory as its store.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use node_backend::plain::{
    BucketDocument, Details, Directory, Head, History, ListQuery, Page, PlainStore, Retention, ScanPage,
    ScanQuery,
};
use node_backend::{ByteRange, Error, ErrorKind, Operation, ReadBody, Reply};
use parking_lot::Mutex;
use raft_machine::queries;
use raft_types::commands::{
    BucketTarget, ConfigureBucket, JobChange, MarkSuspect, SetVersioning, TransferChange,
};
use raft_types::keys::TransferKey;
use raft_types::records::{BucketLock, TransferPhase, TransferProgress, TransferSpec, Versioning};
use raft_types::{BackendName, Command, MillisUtc, TransferId};

use crate::jobs::{JobId, JobTimes, Jobs};
use crate::objects::{Source, Stores, Verifier};
use crate::testing::{World, until};

fn store_name() -> BackendName {
    BackendName::new("memory-1").unwrap()
}

/// Lists in reverse order, and throttles every tenth HEAD. Opening an object takes a HEAD too.
#[derive(Debug)]
struct TestStore {
    directory: Directory,
    heads: AtomicUsize,
    /// How long each HEAD takes.
    round_trip: Mutex<Duration>,
    running_heads: AtomicUsize,
    peak_heads: AtomicUsize,
    /// While set, PUTs are denied and logged, each with the number that were already running.
    denied_puts: Mutex<Option<Vec<usize>>>,
    running_puts: AtomicUsize,
    /// The tags, lock and user metadata of every object.
    details: Mutex<Details>,
    versioning: Mutex<Option<Bytes>>,
}

impl PlainStore for TestStore {
    fn list<'a>(&'a self, query: &'a ListQuery) -> Reply<'a, Page> {
        self.directory.list(query)
    }

    fn scan<'a>(&'a self, query: &'a ScanQuery) -> Reply<'a, ScanPage> {
        Box::pin(async move {
            let mut page = self.directory.scan(query).await?;
            page.entries.reverse();
            Ok(page)
        })
    }

    /// Each file has one version, whose id is its tag.
    fn scan_versions<'a>(&'a self, query: &'a ScanQuery) -> Reply<'a, ScanPage<History>> {
        Box::pin(async move {
            let mut page = self.directory.scan_versions(query).await?;
            for version in page.entries.iter_mut().flat_map(|history| &mut history.versions) {
                version.id.clone_from(&version.tag);
            }
            Ok(page)
        })
    }

    fn head<'a>(&'a self, key: &'a str) -> Reply<'a, Head> {
        Box::pin(async move {
            let round_trip = *self.round_trip.lock();
            if !round_trip.is_zero() {
                let running = self.running_heads.fetch_add(1, Ordering::Relaxed) + 1;
                self.peak_heads.fetch_max(running, Ordering::Relaxed);
                tokio::time::sleep(round_trip).await;
                self.running_heads.fetch_sub(1, Ordering::Relaxed);
            }
            if self.heads.fetch_add(1, Ordering::Relaxed) % 10 == 9 {
                let kind = ErrorKind::Throttled { retry_after: None };
                return Err(Error::new(kind, Operation::Head, &Arc::new(store_name())));
            }
            self.directory.head(key).await
        })
    }

    fn describe<'a>(&'a self, key: &'a str, _version: Option<&'a str>) -> Reply<'a, Details> {
        Box::pin(async move {
            let mut head = self.head(key).await?;
            let mut details = self.details.lock().clone();
            head.metadata.append(&mut details.head.metadata);
            details.head = head;
            Ok(details)
        })
    }

    fn get<'a>(&'a self, key: &'a str, tag: &'a str, range: ByteRange) -> Reply<'a, ReadBody> {
        self.directory.get(key, tag, range)
    }

    fn put<'a>(&'a self, key: &'a str, head: &'a Head, body: ReadBody) -> Reply<'a, ()> {
        if let Some(denied) = self.denied_puts.lock().as_mut() {
            denied.push(self.running_puts.fetch_add(1, Ordering::Relaxed));
            let error = Error::new(ErrorKind::Denied, Operation::Put, &Arc::new(store_name()));
            return Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(20)).await;
                self.running_puts.fetch_sub(1, Ordering::Relaxed);
                Err(error)
            });
        }
        self.directory.put(key, head, body)
    }

    fn delete<'a>(&'a self, key: &'a str, tag: &'a str) -> Reply<'a, ()> {
        self.directory.delete(key, tag)
    }

    fn bucket_name(&self) -> Option<&str> {
        Some("old")
    }

    fn buckets(&self) -> Reply<'_, Option<Vec<String>>> {
        Box::pin(async { Ok(Some(vec!["old".to_owned(), "other".to_owned()])) })
    }

    fn document(&self, document: BucketDocument) -> Reply<'_, Option<Bytes>> {
        let versioning = self.versioning.lock().clone();
        Box::pin(async move { Ok(versioning.filter(|_| document == BucketDocument::Versioning)) })
    }
}

#[derive(Debug)]
pub(super) struct OneStore(pub(super) Arc<dyn PlainStore>);

impl Stores for OneStore {
    fn open<'a>(&'a self, _name: &'a BackendName, _is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        Box::pin(async move { Ok(Arc::clone(&self.0)) })
    }
}

struct Fixture {
    folder: tempfile::TempDir,
    store: Arc<TestStore>,
    world: World,
    jobs: Jobs,
    source: Source,
}

impl Fixture {
    async fn migration() -> Self {
        Self::with_times(|times| times.min_age = Duration::ZERO).await
    }

    async fn import(min_age: Duration) -> Self {
        let mut fixture = Self::with_times(|times| times.min_age = min_age).await;
        fixture.source.spec.backend = Some(fixture.world.backends[0].id);
        fixture
    }

    async fn with_times(change: impl FnOnce(&mut JobTimes)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(TestStore {
            directory: Directory::new(store_name(), folder.path().to_owned()),
            heads: AtomicUsize::new(0),
            round_trip: Mutex::default(),
            running_heads: AtomicUsize::new(0),
            peak_heads: AtomicUsize::new(0),
            denied_puts: Mutex::default(),
            running_puts: AtomicUsize::new(0),
            details: Mutex::default(),
            versioning: Mutex::default(),
        });
        let mut world = World::new().await;
        let parts = Arc::get_mut(&mut world.jobs.shared.gateway.parts).unwrap();
        parts.stores = Arc::new(OneStore(Arc::<TestStore>::clone(&store)));
        let mut job_parts = world.take_jobs();
        change(&mut job_parts.times);
        let jobs = Jobs::start(job_parts);
        let found = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
        let source = Source {
            gateway: world.gateway.clone(),
            bucket: found.unwrap().unwrap().0,
            transfer: TransferId(1),
            spec: TransferSpec {
                copies_all: true,
                ..TransferSpec::new(store_name())
            },
        };
        Self {
            folder,
            store,
            world,
            jobs,
            source,
        }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.folder.path().join(key)
    }

    /// Writes a file, always with the same old time.
    fn write(&self, key: &str, text: &str) {
        fs::write(self.path(key), text).unwrap();
        let file = fs::File::open(self.path(key)).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1_000_000_000))
            .unwrap();
    }

    /// Makes the store a distant one with this many files.
    fn fill_distant(&self, files: u64, size: usize) {
        *self.store.round_trip.lock() = Duration::from_millis(50);
        for number in 0..files {
            self.write(&number.to_string(), &"x".repeat(size));
        }
    }

    /// The most HEADs that have run at once since the last call. The next nine are not throttled.
    fn take_peak(&self) -> usize {
        self.store.heads.store(0, Ordering::Relaxed);
        self.store.peak_heads.swap(0, Ordering::Relaxed)
    }

    async fn start(&self) -> TransferProgress {
        self.run(TransferChange::Start(self.source.spec.clone())).await
    }

    /// Changes the transfer and waits for the run that this starts.
    async fn run(&self, change: TransferChange) -> TransferProgress {
        assert!(self.source.change(None, change).await.unwrap());
        until("the end of the run", || async {
            let progress = self.progress().await;
            let is_done = progress.phase == TransferPhase::Done;
            is_done.then_some(()).ok_or(progress.waits_for)
        })
        .await;
        self.progress().await
    }

    async fn progress(&self) -> TransferProgress {
        let view = self.world.view().await;
        let row = queries::transfer(view.tables(), self.source.bucket, self.source.transfer);
        row.unwrap().unwrap().progress
    }

    fn skipped(&self) -> Vec<String> {
        let view = self.world.metadata.local();
        let rows = queries::skipped(&view, self.source.bucket, self.source.transfer, 0, 1000);
        rows.unwrap().into_iter().map(|row| row.key).collect()
    }

    /// Marks every replica of the key's current version as suspect.
    async fn lose(&self, key: &str) {
        let pause = JobId::Repair.control(JobChange::Pause("it would clear the suspects".to_owned()));
        self.world.metadata.execute(pause).await.unwrap();
        let blob = self.world.blobs_of(key)[0];
        for replica in self.world.blob(blob).replicas {
            let address = replica.address();
            let command = Command::MarkSuspect(MarkSuspect { blob, address });
            self.world.metadata.execute(command).await.unwrap();
        }
    }

    async fn enable_versioning(&self) {
        let command = Command::SetVersioning(SetVersioning {
            bucket: self.source.bucket,
            versioning: Versioning::Enabled,
        });
        self.world.metadata.execute(command).await.unwrap();
    }

    async fn enable_lock(&self, lock: BucketLock) {
        self.enable_versioning().await;
        let command = Command::ConfigureBucket(Box::new(ConfigureBucket {
            bucket: BucketTarget::Existing(self.source.bucket),
            documents: Vec::new(),
            lock: Some(lock),
        }));
        self.world.metadata.execute(command).await.unwrap();
    }

    fn verifier(&self, reads_bytes: bool) -> Verifier {
        Verifier {
            gateway: self.world.gateway.clone(),
            store: Arc::<TestStore>::clone(&self.store),
            transfer: TransferKey {
                bucket: self.source.bucket,
                transfer: self.source.transfer,
            },
            spec: self.source.spec.clone(),
            reads_bytes,
        }
    }

    /// Why one line of the hidden keys is a difference; empty if it is none.
    async fn hidden(&self, line: &str) -> String {
        let page = Box::pin(self.verifier(false).hidden(&[line.to_owned()])).await;
        page.differences.into_iter().map(|row| row.reason).collect()
    }

    /// The reasons of all differences that a verification finds without reading bytes.
    async fn differences(&self) -> String {
        let page = Box::pin(self.verifier(false).page("")).await.unwrap();
        page.differences.into_iter().map(|row| row.reason).collect()
    }

    async fn finish(self) {
        self.jobs.stop().await;
        Box::pin(self.world.finish()).await;
    }
}

#[tokio::test]
async fn originals_stay_until_the_commit() {
    let fixture = Fixture::import(Duration::ZERO).await;
    fixture.write("k", "text");
    fixture.start().await;
    assert_eq!(fixture.world.rows().blobs.len(), 1);
    assert!(fixture.path("k").exists());

    fixture.run(TransferChange::Commit).await;
    assert!(!fixture.path("k").exists());
    assert_eq!(fixture.world.get("k").await.unwrap(), "text");
    fixture.finish().await;
}

#[tokio::test]
async fn commit_keeps_recent_and_altered_files() {
    let fixture = Fixture::import(Duration::from_secs(3600)).await;
    fixture.write("altered", "AAAA");
    fs::write(fixture.path("recent"), "text").unwrap();
    fixture.start().await;
    fixture.write("altered", "BBBB");
    fixture.run(TransferChange::Commit).await;
    assert_eq!(fixture.skipped(), ["altered", "recent"]);
    assert!(fixture.path("altered").exists() && fixture.path("recent").exists());
    fixture.finish().await;
}

#[tokio::test]
async fn every_run_reports_a_changed_object() {
    let mut fixture = Fixture::migration().await;
    fixture.write("k", "old");
    let first = fixture.start().await;
    fixture.write("k", "newer");
    for _ in 0..2 {
        assert_eq!(fixture.start().await.current_as_of, first.run_began);
        assert_eq!(fixture.skipped(), ["k"]);
    }
    fixture.source.spec.updates = true;
    assert_eq!(fixture.start().await.skipped, 0);
    assert_eq!(fixture.world.get("k").await.unwrap(), "newer");
    fixture.finish().await;
}

#[tokio::test]
async fn throttled_objects_are_copied_once() {
    let fixture = Fixture::migration().await;
    for number in 0..20 {
        fixture.write(&number.to_string(), "text");
    }
    assert_eq!(fixture.start().await.copied.objects, 20);
    fixture.store.heads.store(0, Ordering::Relaxed);
    assert_eq!(fixture.start().await.listed.objects, 20);
    assert_eq!(fixture.store.heads.load(Ordering::Relaxed), 0);
    fixture.finish().await;
}

#[tokio::test]
async fn small_objects_are_migrated_in_extra_slots() {
    let fixture = Fixture::migration().await;
    fixture.fill_distant(40, 100);
    let progress = fixture.start().await;
    assert_eq!((progress.copied.objects, progress.skipped), (40, 0));
    assert!(fixture.take_peak() > 8);
    fixture.finish().await;
}

#[tokio::test]
async fn small_objects_are_exported_in_extra_slots() {
    let mut fixture = Fixture::migration().await;
    fixture.source.spec.is_export = true;
    fixture.fill_distant(0, 0);
    for key in 0..40 {
        fixture.world.put(&key.to_string(), &"text".into()).await.unwrap();
    }
    let progress = fixture.start().await;
    assert_eq!((progress.copied.objects, progress.skipped), (40, 0));
    assert!(fixture.take_peak() > 8);
    fixture.finish().await;
}

#[tokio::test]
async fn extra_slots_need_small_objects_and_extra_requests() {
    for (size, has_extra_requests) in [(300_000, true), (100, false)] {
        let fixture = Fixture::migration().await;
        let backends = &fixture.world.gateway.parts.backends;
        backends.set_extra_requests(has_extra_requests);
        fixture.fill_distant(20, size);
        assert_eq!(fixture.start().await.copied.objects, 20);
        assert!(fixture.take_peak() <= 8, "{size} bytes");
        fixture.finish().await;
    }
}

#[tokio::test]
async fn small_objects_are_verified_in_extra_slots() {
    let fixture = Fixture::migration().await;
    fixture.fill_distant(40, 100);
    fixture.start().await;
    fixture.take_peak();
    assert_eq!(fixture.differences().await, "");
    assert!(fixture.take_peak() > 8);
    fixture.finish().await;
}

#[tokio::test]
async fn all_symlinks_of_a_page_are_reported() {
    let fixture = Fixture::migration().await;
    let names: Vec<_> = (0..250).map(|number| format!("{number:03}")).collect();
    for name in &names {
        std::os::unix::fs::symlink("elsewhere", fixture.path(name)).unwrap();
    }
    fixture.start().await;
    assert_eq!(fixture.skipped(), names);
    fixture.finish().await;
}

#[tokio::test]
async fn deletes_need_a_recognized_source() {
    let mut fixture = Fixture::migration().await;
    fixture.source.spec.deletes = true;
    fixture.write("a", "text");
    fixture.write("b", "text");
    fixture.start().await;
    fs::remove_file(fixture.path("a")).unwrap();
    fs::remove_file(fixture.path("b")).unwrap();
    assert_eq!(fixture.start().await.deleted, 0);
    assert_eq!(fixture.skipped(), ["a", "b"]);

    fixture.write("a", "text");
    assert_eq!(fixture.start().await.deleted, 1);
    assert_eq!(fixture.world.get("a").await.unwrap(), "text");
    fixture.world.get("b").await.unwrap_err();
    fixture.finish().await;
}

#[tokio::test]
async fn export_retries_leave_the_last_quarter() {
    let mut fixture = Fixture::migration().await;
    fixture.source.spec.is_export = true;
    fixture.source.spec.follow_ms = 3_600_000;
    fixture
        .world
        .put("k", &crate::testing::bytes(1, 100_000))
        .await
        .unwrap();
    fixture.world.limit_egress(0, 130_000);
    *fixture.store.denied_puts.lock() = Some(Vec::new());
    assert_eq!(fixture.start().await.skipped, 1);
    assert_eq!(fixture.store.denied_puts.lock().take(), Some(vec![0]));

    fixture.world.limit_egress(0, 10_000_000);
    let run = JobId::Transfer.control(JobChange::Run);
    fixture.world.metadata.execute(run).await.unwrap();
    until("the requested run", || async {
        fixture.path("k").exists().then_some(()).ok_or_else(String::new)
    })
    .await;
    fixture.finish().await;
}

#[tokio::test]
async fn refused_export_backs_off_then_tries_single_objects() {
    let mut fixture = Fixture::migration().await;
    fixture.source.spec.is_export = true;
    fixture.source.spec.follow_ms = 3_600_000;
    let body = crate::testing::bytes(1, 10);
    for key in 0..44 {
        fixture.world.put(&key.to_string(), &body).await.unwrap();
    }
    *fixture.store.denied_puts.lock() = Some(Vec::new());
    assert_eq!(fixture.start().await.skipped, 44);
    let overlaps = fixture.store.denied_puts.lock().take().unwrap();
    assert!(overlaps.len() < 2 * 44, "{overlaps:?}");
    // The backoff begins after 32 objects, with at most seven more in flight.
    assert!(overlaps.ends_with(&[0; 5]), "{overlaps:?}");
    fixture.finish().await;
}

#[tokio::test]
async fn export_follows_the_bucket() {
    let mut fixture = Fixture::migration().await;
    fixture.source.spec.is_export = true;
    fixture.source.spec.follow_ms = 1;
    assert!(fixture.start().await.current_as_of.0 > 0);
    fixture.world.put("k", &"text".into()).await.unwrap();
    until("the next run", || async {
        fixture.path("k").exists().then_some(()).ok_or(String::new())
    })
    .await;
    assert_eq!(fs::read_to_string(fixture.path("k")).unwrap(), "text");
    fixture.finish().await;
}

#[tokio::test]
async fn an_interrupted_history_is_reported() {
    let mut fixture = Fixture::migration().await;
    fixture.enable_versioning().await;
    fixture.source.spec.copies_versions = true;
    fixture.write("k", "old");
    fixture.start().await;
    fixture.world.put("k", &"client".into()).await.unwrap();
    assert_eq!(fixture.start().await.skipped, 0);
    assert_eq!(fixture.differences().await, "");

    fixture.write("k", "newer");
    assert!(fixture.differences().await.contains("lacks one of its versions"));
    assert_eq!(fixture.start().await.skipped, 1);
    fixture.finish().await;
}

#[tokio::test]
async fn cutover_brings_tags_and_locks() {
    const fn retention(is_compliance: bool) -> Retention {
        Retention {
            is_compliance,
            until_ms: 4_000_000_000_000,
        }
    }
    let mut fixture = Fixture::migration().await;
    fixture.enable_lock(BucketLock { default: None }).await;
    fixture.write("k", "text");
    fixture.start().await;
    fixture.source.spec.refreshes_attributes = true;
    let changes: [fn(&mut Details); 5] = [
        |details| details.tags = vec![("state".into(), "draft".into())],
        |details| details.tags = vec![("state".into(), "final".into())],
        |details| details.legal_hold = true,
        |details| details.retention = Some(retention(false)),
        |details| details.retention = Some(retention(true)),
    ];
    for change in changes {
        change(&mut fixture.store.details.lock());
        assert!(fixture.differences().await.contains("the copy lacks"));
        assert_eq!(fixture.start().await.skipped, 0);
        assert_eq!(fixture.differences().await, "");
    }
    fixture.store.details.lock().legal_hold = false;
    assert_eq!(fixture.start().await.skipped, 1);
    assert!(fixture.differences().await.contains("the source lacks"));
    fixture.finish().await;
}

#[tokio::test]
async fn verify_compares_user_metadata() {
    let fixture = Fixture::migration().await;
    fixture.write("k", "text");
    fixture.start().await;
    fixture.store.details.lock().head.metadata = [("a".to_owned(), "b".to_owned())].into();
    assert!(fixture.differences().await.contains("user metadata"));
    fixture.finish().await;
}

#[tokio::test]
async fn a_run_starts_without_a_tick() {
    let fixture = Fixture::with_times(|times| times.repair_tick = Duration::from_secs(3600)).await;
    fixture.write("k", "text");
    // Lets the job take its first step.
    fixture.enable_versioning().await;
    assert_eq!(fixture.start().await.copied.objects, 1);
    fixture.finish().await;
}

#[tokio::test]
async fn update_replaces_a_lost_copy() {
    let mut fixture = Fixture::migration().await;
    fixture.write("k", "text");
    fixture.start().await;
    fixture.lose("k").await;
    assert_eq!(fixture.start().await.skipped, 1);

    fixture.source.spec.updates = true;
    assert_eq!(fixture.start().await.copied.objects, 1);
    assert!(fixture.skipped().is_empty());
    assert_eq!(fixture.world.get("k").await.unwrap(), "text");
    fixture.finish().await;
}

#[tokio::test]
async fn a_lost_noncurrent_copy_is_reported() {
    let mut fixture = Fixture::migration().await;
    fixture.enable_versioning().await;
    fixture.source.spec.copies_versions = true;
    fixture.source.spec.updates = true;
    fixture.write("k", "text");
    fixture.start().await;
    fixture.lose("k").await;
    fixture.world.put("k", &"client".into()).await.unwrap();
    assert_eq!(fixture.start().await.skipped, 1);
    fixture.finish().await;
}

#[tokio::test]
async fn a_repair_keeps_the_tags() {
    let mut fixture = Fixture::migration().await;
    fixture.source.spec.updates = true;
    fixture.store.details.lock().tags = vec![("mine".to_owned(), "1".to_owned())];
    fixture.write("k", "text");
    fixture.start().await;
    fixture.store.details.lock().tags.clear();
    fixture.lose("k").await;
    assert_eq!(fixture.start().await.copied.objects, 1);
    assert!(fixture.differences().await.contains("the copy has a tag"));
    fixture.finish().await;
}

#[tokio::test]
async fn tags_do_not_mask_wrong_bytes() {
    let fixture = Fixture::migration().await;
    fixture.write("k", "AAAA");
    fixture.start().await;
    fixture.write("k", "AAAB");
    fixture.store.details.lock().tags = vec![("new".to_owned(), "1".to_owned())];
    let page = Box::pin(fixture.verifier(true).page("")).await.unwrap();
    assert!(page.differences[0].reason.contains("bytes differ"), "{page:?}");
    fixture.finish().await;
}

#[tokio::test]
async fn hidden_keys_are_compared() {
    let fixture = Fixture::migration().await;
    fixture.start().await;
    fixture.write("k", "text");
    assert!(fixture.hidden("old/k").await.contains("was not copied"));
    for wrong in ["", "test"] {
        fixture.world.put("k", &wrong.into()).await.unwrap();
        assert!(fixture.hidden("old/k").await.contains("other content"));
    }
    fixture.world.put("k", &"text".into()).await.unwrap();
    assert_eq!(fixture.hidden("old/k").await, "");

    for status in ["<Status>Enabled</Status>", "<Status>Suspended</Status>"] {
        *fixture.store.versioning.lock() = Some(status.into());
        assert!(fixture.hidden("old/k").await.contains("noncurrent versions"));
    }
    fixture.finish().await;
}

#[tokio::test]
async fn hidden_keys_name_a_bucket() {
    let fixture = Fixture::migration().await;
    assert_eq!(fixture.hidden("other/dir/f").await, "");
    assert!(fixture.hidden("dir/f").await.contains("names no bucket"));
    fixture.finish().await;
}

#[tokio::test]
async fn a_lock_clock_ahead_lets_no_transfer_weaken_a_retention() {
    let until = MillisUtc(4_000_000_000_000);
    let mut fixture = Fixture::migration().await;
    fixture.world.clock.set(MillisUtc(4_200_000_000_000));
    fixture.enable_lock(BucketLock::default()).await;
    fixture.store.details.lock().retention = Some(Retention {
        is_compliance: true,
        until_ms: until.0,
    });
    fixture.write("k", "text");
    fixture.start().await;

    fixture.store.details.lock().retention = Some(Retention {
        is_compliance: false,
        until_ms: until.0 + 5000,
    });
    fixture.source.spec.refreshes_attributes = true;
    assert_eq!(fixture.start().await.skipped, 1);

    fixture.store.details.lock().retention = None;
    fixture.source.spec.updates = true;
    fixture.lose("k").await;
    assert_eq!(fixture.start().await.copied.objects, 1);
    let copy = fixture.world.rows().current.into_values().next().unwrap();
    assert_eq!(copy.attributes().unwrap().retention.unwrap().until, until);
    assert!(queries::lock_clock(&fixture.world.metadata.local()).unwrap() > Some(until));
    fixture.finish().await;
}
