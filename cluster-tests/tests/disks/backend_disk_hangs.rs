//! A hung backend disk: requests that do not need the disk are served normally, and the others are rejected
//! immediately instead of queueing.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_tests::{Disk, Node, NodeConfig, Rng, wait};
use cluster_tests_powercut::{Effect, Fault, OpClass};
use http::Method;
use tokio::task::JoinSet;

/// More than a node has threads for any purpose.
const WRITERS: usize = 200;
/// How long each of their syncs hangs: less than `server.backend_timeout`, so that those which came to
/// the disk succeed in the end.
const HANG: Duration = Duration::from_secs(20);
/// What needs nothing of the disk takes no longer than this. Debug builds on a busy machine are slow.
const AT_ONCE: Duration = Duration::from_secs(4);
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_hangs_holds_up_nothing_that_does_not_need_it() {
    let test = "a_disk_that_hangs_holds_up_nothing_that_does_not_need_it";
    let mut rng = Rng::of_test(test);
    let Some(disk) = Disk::mount(test) else { return };
    let config = NodeConfig {
        backend: Some(disk.folder("backend")),
        ..NodeConfig::default()
    };
    let mut node = Node::start(&config).await;
    let s3 = node.client();
    s3.put("/hangs", "").await.expect(200);
    s3.put("/hangs/before", rng.bytes(2_000)).await.expect(200);

    let begun = Instant::now();
    let hangs = Effect::DelayMillis(HANG.as_millis() as u64);
    let hangs = Fault::new(OpClass::SyncFile, "backend/.holdfast/**", hangs).times(WRITERS as u64);
    let fault = disk.inject(hangs).expect("a disk that hangs");
    let mut writers = JoinSet::new();
    for n in 0..WRITERS {
        let (s3, body) = (s3.clone(), rng.bytes(2_000));
        writers.spawn(async move {
            let key = format!("{n:03}");
            (s3.put(&format!("/hangs/{key}"), body).await.status.as_u16(), key)
        });
    }
    // Whoever gets a thread hangs, and those that get none are on their way too.
    wait::until("writers that hang", PATIENCE, || async {
        let busy = node.metric("s3o_inflight_requests{method=\"PUT\"}").await;
        let hanging = disk.fault_count(fault).expect("its count").fired;
        if busy == Some(WRITERS as f64) && hanging >= 64 {
            Ok(())
        } else {
            Err(format!("{busy:?} under way, {hanging} of them hang"))
        }
    })
    .await;
    for _ in 0..10 {
        let looked = Instant::now();
        assert_eq!(s3.list("hangs").await, ["before"]);
        s3.head("/hangs/before").await.expect(200);
        s3.send(Method::GET, "/", &[], &[], "").await.expect(200);
        assert!(looked.elapsed() < AT_ONCE, "waited for {:?}", looked.elapsed());
    }
    // Soon it is known that nothing moves, and nobody joins the queue any more.
    wait::until_often("a write that is refused at once", HANG, || async {
        match tokio::time::timeout(AT_ONCE, s3.put("/hangs/late", "late")).await {
            Ok(answer) => {
                answer.expect(503);
                Ok(())
            }
            Err(_) => Err(format!("waits for more than {AT_ONCE:?}")),
        }
    })
    .await;
    assert!(begun.elapsed() < HANG, "the disk was well again meanwhile");
    assert_eq!(s3.list("hangs").await, ["before"]);

    disk.clear_faults().expect("a disk that is well");
    let mut stored = BTreeSet::from(["before".to_owned()]);
    let mut hung = 0;
    while let Some(writer) = writers.join_next().await {
        match writer.expect("a writer") {
            (200, key) => {
                stored.insert(key);
                hung += 1;
            }
            (status, _) => assert_eq!(status, 503),
        }
    }
    assert!(hung >= 64, "{hung} writes came through");
    s3.put("/hangs/after", rng.bytes(2_000)).await.expect(200);
    stored.insert("after".to_owned());
    assert_eq!(s3.list("hangs").await, Vec::from_iter(stored));
    node.assert_no_orphans().await;
    assert_eq!(node.ended(), None);
}
