use std::io::Read;

use super::*;
use crate::NodeOptions;
use crate::error::CopyError;
use crate::testing::history::create_bucket;
use crate::testing::pristine;
use crate::{Session, SessionOptions};

/// The bytes of a copy of a cluster with some buckets.
async fn copied(buckets: u32) -> (CopyAbout, Vec<u8>) {
    let folder = tempfile::tempdir().unwrap();
    let node = pristine(folder.path())
        .bootstrap(NodeOptions::default())
        .await
        .unwrap();
    let handle = node.handle();
    let session = Session::open(&handle, SessionOptions::default()).await.unwrap();
    for bucket in 0..buckets {
        session
            .submit(create_bucket(&format!("bucket-{bucket}")))
            .await
            .unwrap();
    }
    let mut copy = handle.copy_state().await.unwrap();
    let snapshots = folder.path().join("data/snapshots");
    assert_eq!(crate::directory::files::names(&snapshots).unwrap().len(), 1);
    let mut bytes = Vec::new();
    copy.read_to_end(&mut bytes).unwrap();
    let about = copy.about().clone();
    assert!(about.index >= u64::from(buckets));
    drop(copy);
    assert!(
        crate::directory::files::names(&snapshots).unwrap().is_empty(),
        "nothing of a copy stays"
    );
    (about, bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_says_whose_it_is_and_is_whole() {
    let (about, bytes) = copied(20).await;
    assert_eq!(check_copy(&mut bytes.as_slice()).unwrap(), about);
    assert!(about.bytes < bytes.len() as u64);
    assert_eq!(about.members, [(crate::testing::name(), String::new())]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_was_cut_changed_or_lengthened_is_refused() {
    let (_, bytes) = copied(20).await;
    let check = |bytes: &[u8]| check_copy(&mut &*bytes);
    // Each byte of the header would do; there are too many of them for every test run.
    for at in (0..bytes.len()).step_by(97) {
        let mut changed = bytes.clone();
        changed[at] ^= 0x40;
        // The identity in the header is guarded by whoever seals the copy.
        if let Ok(other) = check(&changed) {
            assert_ne!(other, check(&bytes).unwrap(), "byte {at}");
        }
        assert!(check(&bytes[..at]).is_err(), "cut to {at} bytes");
    }
    let longer = [&bytes[..], b"x"].concat();
    assert!(matches!(check(&longer), Err(CopyError::Trailing)));
}

/// Creates a bucket, and returns a copy of the state and the log entries from `first` on.
async fn export_after_change(node: &crate::Node, bucket: &str, first: u64) -> (StateCopy, LogSegment) {
    let handle = node.handle();
    let session = Session::open(&handle, SessionOptions::default()).await.unwrap();
    session.submit(create_bucket(bucket)).await.unwrap();
    let copy = handle.copy_state().await.unwrap();
    let mut segment = LogSegment::new(copy.about().cluster, copy.about().incarnation, first);
    assert!(handle.read_log_into(&mut segment, |_| ()).unwrap());
    (copy, segment)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_refuses_a_segment_of_another_history() {
    let folder = tempfile::tempdir().unwrap();
    let node = pristine(folder.path())
        .bootstrap(NodeOptions::default())
        .await
        .unwrap();
    let (mut copy, _) = export_after_change(&node, "first", 1).await;
    let next = copy.about().index + 1;
    let (_, following) = export_after_change(&node, "second", next).await;
    let scratch = tempfile::tempdir().unwrap();
    let state = crate::RollForward::new(&mut copy, scratch.path()).unwrap();

    // The same indexes, terms and entries, after another predecessor.
    let mut foreign = following.clone();
    foreign.predecessor = state
        .fingerprints()
        .before(next)
        .map(|_| EntryFingerprint::default());
    assert!(foreign.predecessor.is_some());
    let until = raft_types::MillisUtc(u64::MAX);
    let refusal = state.apply(&foreign, until).unwrap_err();
    assert!(format!("{refusal:?}").contains("another history"), "{refusal}");
    assert_eq!(state.next(), next);

    assert!(following.predecessor.is_some());
    assert!(state.apply(&following, until).unwrap());
    assert_eq!(state.next(), following.end());
}
