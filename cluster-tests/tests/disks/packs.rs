//! Packed replicas on a node disk that loses power, fails or fills up.

use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use cluster_tests::{Cluster, Disk, Rng};
use cluster_tests_kit::wait;
use cluster_tests_powercut::{CutPolicy, Effect, Fault, FaultError, OpClass, Side, SyncKind};
use futures_util::future::join_all;
use http::Method;

const PACKS: &str = "**/*.pack";
const PATIENCE: Duration = Duration::from_secs(30);

/// One node whose node disk, and nothing else, is simulated. Objects are identified by a number.
struct Fixture {
    cluster: Cluster,
    disk: Disk,
}

fn path(object: u64) -> String {
    format!("/packs/{object}")
}

fn body(object: u64) -> Vec<u8> {
    Rng::new(2 * object + 1).bytes(3_000)
}

impl Fixture {
    /// Returns once the node has packed an object.
    async fn start(test: &str) -> Option<Self> {
        let disk = Disk::mount(test)?;
        let mut places = disk.places(1);
        places.data.clear();
        // Garbage is kept until its deletion is backed up, which a full disk would prevent.
        let mut cluster = Cluster::prepare_in(1, "backup: {enabled: false}\n", &places).await;
        // The tests expect a delete to reach its pack before the next audit ends.
        cluster.disable_history();
        cluster.run_all().await;
        cluster.client(0).put("/packs", "").await.expect(200);
        let fixture = Self { cluster, disk };
        fixture.until_packing().await;
        Some(fixture)
    }

    async fn until_packing(&self) {
        let since = self.disk.passed();
        wait::until("a packed replica", PATIENCE, || async {
            // A new key each time, because deletes sync packs too.
            let path = format!("/packs/probe-{}", self.disk.passed());
            self.cluster.client(0).put(&path, body(0)).await.expect(200);
            self.last_pack(since)
                .map(drop)
                .ok_or("no pack was synced".to_owned())
        })
        .await;
    }

    /// The last pack that was synced after the boundary `since`.
    fn last_pack(&self, since: u64) -> Option<PathBuf> {
        let syncs = self.disk.boundaries().unwrap();
        let last = syncs
            .iter()
            .rfind(|sync| sync.number > since && sync.path.ends_with(".pack"))?;
        Some(self.disk.path().join(&last.path))
    }

    /// Sends one request per object, all at once, and returns the objects whose request succeeded.
    async fn try_all(&self, method: &Method, objects: Range<u64>) -> Vec<u64> {
        let requests = objects.map(|object| async move {
            let s3 = self.cluster.client(0).without_retries();
            let bytes = if *method == Method::PUT {
                body(object)
            } else {
                Vec::new()
            };
            let response = s3.try_send(method.clone(), &path(object), &[], &[], bytes).await;
            response.ok()?.status.is_success().then_some(object)
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn put(&self, objects: Range<u64>) {
        let s3 = &self.cluster.client(0);
        join_all(objects.map(|object| async move {
            s3.put(&path(object), body(object)).await.expect(200);
        }))
        .await;
    }

    /// Returns once the replicas are deleted too.
    async fn delete(&self, objects: Range<u64>) {
        for object in objects {
            self.cluster.client(0).delete(&path(object)).await.expect(204);
        }
        self.cluster.assert_no_orphans().await;
    }

    fn fail_once(&self, operation: OpClass) -> u64 {
        let fault = Fault::new(operation, PACKS, Effect::Fail(FaultError::Io));
        self.disk.inject(fault.times(1)).unwrap()
    }

    fn fired(&self, fault: u64) -> u64 {
        self.disk.fault_count(fault).unwrap().fired
    }

    async fn lose_power(&mut self, policy: CutPolicy) {
        let report = self.disk.lose_power(self.cluster.node_mut(0), policy);
        eprintln!("{report}");
        self.cluster.run_all().await;
    }

    /// Reads after the sweep, whose deletes could damage neighbouring records.
    async fn assert_intact(&self, objects: impl IntoIterator<Item = u64>) {
        self.cluster.assert_no_orphans().await;
        let s3 = self.cluster.client(0);
        for object in objects {
            assert!(
                s3.get(&path(object)).await.expect(200).body == body(object),
                "{object}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn packs_survive_power_cuts_during_puts_and_deletes() {
    let test = "packs_survive_power_cuts_during_puts_and_deletes";
    let Some(mut fixture) = Fixture::start(test).await else {
        return;
    };
    let mut rng = Rng::of_test(test);
    let policies = [
        CutPolicy::nothing(rng.draw()),
        CutPolicy::torn(rng.draw()),
        CutPolicy::random(rng.draw()),
        CutPolicy::holes(rng.draw()),
        CutPolicy::everything(),
    ];
    let mut kept: Vec<u64> = Vec::new();
    let mut first = 0;
    for policy in policies {
        // A put usually reaches its sync before the collector does, so every second cut has only deletes.
        for puts in [8, 0] {
            fixture.until_packing().await;
            fixture.put(first..first + 12).await;
            kept.extend(first..first + 4);
            fixture
                .disk
                .freeze_at_next(SyncKind::Fdatasync, PACKS, Side::Before)
                .unwrap();
            let (_, stored) = tokio::join!(
                fixture.try_all(&Method::DELETE, first + 4..first + 12),
                fixture.try_all(&Method::PUT, first + 12..first + 12 + puts),
            );
            kept.extend(stored);
            fixture.disk.wait_off(PATIENCE).unwrap();
            fixture.lose_power(policy).await;
            fixture.assert_intact(kept.iter().copied()).await;
            first += 20;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_packed_delete_leaves_nothing_unsynced() {
    let Some(fixture) = Fixture::start("a_packed_delete_leaves_nothing_unsynced").await else {
        return;
    };
    fixture.put(0..8).await;
    fixture.delete(4..8).await;
    let pack = fixture.last_pack(0).unwrap();
    let durable = tempfile::tempdir().unwrap();
    fixture
        .disk
        .materialize(durable.path(), CutPolicy::nothing(1))
        .unwrap();
    let survivor = durable
        .path()
        .join(pack.strip_prefix(fixture.disk.path()).unwrap());
    assert!(std::fs::read(survivor).unwrap() == std::fs::read(pack).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn puts_after_a_failed_pack_sync_are_durable() {
    let Some(mut fixture) = Fixture::start("puts_after_a_failed_pack_sync_are_durable").await else {
        return;
    };
    fixture.put(0..4).await;
    let fault = fixture.fail_once(OpClass::SyncFile);
    let retried = fixture.try_all(&Method::PUT, 8..9).await;
    assert_eq!(fixture.fired(fault), 1);
    fixture.put(4..8).await;
    fixture.lose_power(CutPolicy::nothing(1)).await;
    fixture.assert_intact((0..8).chain(retried)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_packed_delete_is_retried_after_an_error() {
    let Some(fixture) = Fixture::start("a_packed_delete_is_retried_after_an_error").await else {
        return;
    };
    fixture.put(0..4).await;
    for (object, operation) in [(0, OpClass::Write), (1, OpClass::SyncFile)] {
        let fault = fixture.fail_once(operation);
        fixture.delete(object..object + 1).await;
        assert_eq!(fixture.fired(fault), 1);
    }
    fixture.assert_intact(2..4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_pack_is_not_taken_for_empty() {
    let Some(fixture) = Fixture::start("an_unreadable_pack_is_not_taken_for_empty").await else {
        return;
    };
    fixture.put(0..4).await;
    let fault = Fault::new(OpClass::Read, PACKS, Effect::Fail(FaultError::Io));
    let fault = fixture.disk.inject(fault).unwrap();
    assert_eq!(fixture.try_all(&Method::DELETE, 0..1).await, [0]);
    wait::until_often("a delete that reads the pack", PATIENCE, || async {
        // The table has 32 blocks, so further reads are of records.
        let reads = fixture.fired(fault);
        (reads > 34).then_some(()).ok_or(format!("{reads} reads"))
    })
    .await;
    assert!(fixture.try_all(&Method::GET, 1..2).await.is_empty());
    fixture.disk.clear_faults().unwrap();
    fixture.assert_intact(1..4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_clears_a_slot_that_was_briefly_unreadable() {
    let Some(fixture) = Fixture::start("a_delete_clears_a_slot_that_was_briefly_unreadable").await else {
        return;
    };
    fixture.put(0..4).await;
    // The first blocks of the table fail, and the records do not.
    let fault = Fault::new(OpClass::Read, PACKS, Effect::Fail(FaultError::Io));
    let fault = fixture.disk.inject(fault.times(8)).unwrap();
    assert_eq!(fixture.try_all(&Method::DELETE, 0..1).await, [0]);
    wait::until_true("a delete that reads the table", PATIENCE, || {
        fixture.fired(fault) == 8
    })
    .await;
    fixture.assert_intact(1..4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn packed_deletes_free_space_on_a_full_disk() {
    let Some(fixture) = Fixture::start("packed_deletes_free_space_on_a_full_disk").await else {
        return;
    };
    fixture.put(0..2).await;
    fixture.put(2..24).await;
    let pack = fixture.last_pack(0).unwrap();
    let blocks = || pack.metadata().unwrap().blocks();
    let before = blocks();
    fixture.disk.set_space_budget(Some(4_096)).unwrap();
    fixture
        .cluster
        .client(0)
        .put(&path(24), body(24))
        .await
        .expect(507);
    fixture.delete(2..24).await;
    assert!(blocks() < before / 2, "{} of {before} blocks", blocks());
    fixture.assert_intact(0..2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_small_puts_share_syncs() {
    let Some(fixture) = Fixture::start("concurrent_small_puts_share_syncs").await else {
        return;
    };
    let slow = Fault::new(OpClass::SyncFile, PACKS, Effect::DelayMillis(200));
    let slow = fixture.disk.inject(slow).unwrap();
    fixture.put(0..32).await;
    let syncs = fixture.fired(slow);
    assert!((1..=16).contains(&syncs), "{syncs} syncs");
    fixture.assert_intact(0..32).await;
}
