use std::io::Read;
use std::path::Path;
use std::time::Duration;

use cluster_tests_kit::data::scratch_folder;
use raft_machine::queries;
use raft_types::keys::Table;
use raft_types::{BucketName, NodeName};

use super::*;
use crate::directory::STAGING;
use crate::testing::history::create_bucket;
use crate::testing::{open, pristine, rows};
use crate::{MetadataHandle, Node, NodeOptions, Session, SessionOptions};

const LIMIT: Duration = Duration::from_secs(30);

const STEPS: [Step; 7] = [
    Step::StateCopied,
    Step::LogApplied,
    Step::LifeBegun,
    Step::StagePrepared,
    Step::Committed,
    Step::FolderMoved,
    Step::MemberWritten,
];

fn crash() -> Error {
    Error::Core("the process dies here".into())
}

async fn start(folder: &Path) -> Node {
    let node = open(folder).start(NodeOptions::default()).await.unwrap();
    node.wait_until_recovered(LIMIT).await.unwrap();
    node
}

/// Creates a bucket in a session of its own.
async fn create(handle: &MetadataHandle, bucket: &str) {
    let session = Session::open(handle, SessionOptions::default()).await.unwrap();
    session.submit(create_bucket(bucket)).await.unwrap();
}

async fn has(handle: &MetadataHandle, bucket: &str) -> bool {
    let view = handle.read().await.unwrap();
    let name = BucketName::new(bucket).unwrap();
    queries::bucket_by_name(&view, &name).unwrap().is_some()
}

async fn life(handle: &MetadataHandle) -> u32 {
    let view = handle.read().await.unwrap();
    queries::identity(&view).unwrap().unwrap().incarnation.counter.0
}

/// A stopped cluster of one with the bucket `kept`.
async fn stopped(folder: &Path) {
    let node = pristine(folder).bootstrap(NodeOptions::default()).await.unwrap();
    create(&node.handle(), "kept").await;
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_recovery_is_atomic_across_crashes() {
    for dies_after in STEPS {
        let folder = scratch_folder();
        stopped(folder.path()).await;
        let mut reached = false;
        let died = open(folder.path()).recover_with(&Beginning::default(), &mut |step| {
            if step == dies_after {
                reached = true;
                return Err(crash());
            }
            Ok(())
        });
        assert!(died.is_err() && reached, "{dies_after:?}");

        let node = start(folder.path()).await;
        let expected = if STEPS.iter().position(|step| *step == dies_after) < Some(4) {
            1
        } else {
            2
        };
        assert_eq!(life(&node.handle()).await, expected, "{dies_after:?}");
        assert!(has(&node.handle(), "kept").await, "{dies_after:?}");
        create(&node.handle(), "after").await;
        node.shutdown().await.unwrap();

        let begun = open(folder.path()).recover(&Beginning::default()).unwrap();
        assert_eq!(begun.incarnation.counter, IncarnationCounter(expected + 1));
        let node = start(folder.path()).await;
        assert!(has(&node.handle(), "kept").await && has(&node.handle(), "after").await);
        assert_eq!(node.handle().identity().node, begun.node);
        create(&node.handle(), "later").await;
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_brings_back_what_stands_in_the_log_and_was_not_applied() {
    use openraft::storage::{IOFlushed, RaftLogStorage};
    let folder = scratch_folder();
    stopped(folder.path()).await;
    let store = open(folder.path());
    let last = store.survey().unwrap();
    let session = queries::sessions(&store.state.view()).unwrap()[0].0;
    let command = crate::testing::history::numbered(session.0, 2, 2, create_bucket("late"));
    let entry = crate::testing::entry(last.last_term, last.last_index + 1, 0, vec![command]);
    store
        .log
        .clone()
        .append([entry], IOFlushed::noop())
        .await
        .unwrap();
    let known = store.survey().unwrap();
    assert_eq!(
        (known.last_index, known.committed, known.applied),
        (last.last_index + 1, last.committed, last.applied)
    );
    store.recover(&Beginning::default()).unwrap();
    let node = start(folder.path()).await;
    assert!(has(&node.handle(), "late").await);
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_whom_only_the_end_of_the_log_tells_are_known() {
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::EntryPayload;
    use openraft::storage::{IOFlushed, RaftLogStorage};

    use crate::consensus::{Entry, Membership, Peer, log_id};

    let folder = scratch_folder();
    stopped(folder.path()).await;
    let store = open(folder.path());
    assert!(store.other_members().is_empty());
    let peers = [(1_u64, "node-1"), (2, "node-2")].map(|(id, name)| {
        let peer = Peer {
            name: name.into(),
            address: format!("{name}:9100"),
        };
        (id, peer)
    });
    let grown = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from(peers)).unwrap();
    let last = store.survey().unwrap();
    let entry = Entry {
        log_id: log_id(last.last_term, last.last_index + 1),
        payload: EntryPayload::Membership(grown),
    };
    store
        .log
        .clone()
        .append([entry], IOFlushed::noop())
        .await
        .unwrap();
    let known = BTreeMap::from([(NodeName::new("node-2").unwrap(), "node-2:9100".to_owned())]);
    assert_eq!(store.other_members(), known);
}

/// Rows that a new life leaves as they are.
fn kept(rows: Vec<(Vec<u8>, Vec<u8>)>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let changed = [
        Table::Cluster,
        Table::Revisions,
        Table::Release,
        Table::Sessions,
        Table::Incarnations,
        Table::Nodes,
        Table::NodeNames,
        Table::Jobs,
    ];
    let changed = changed.map(Table::number);
    rows.into_iter()
        .filter(|(key, _)| !changed.contains(&key[0]))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_restore_survives_a_crash_at_any_step() {
    let source = scratch_folder();
    let node = pristine(source.path())
        .bootstrap(NodeOptions::default())
        .await
        .unwrap();
    create(&node.handle(), "kept").await;
    let mut copy = node.handle().copy_state().await.unwrap();
    let mut bytes = Vec::new();
    copy.read_to_end(&mut bytes).unwrap();
    let then = kept(rows(&node.handle().local_view()));
    create(&node.handle(), "lost").await;
    node.shutdown().await.unwrap();

    for dies_after in STEPS.into_iter().filter(|step| *step != Step::LogApplied) {
        let folder = scratch_folder();
        let died =
            pristine(folder.path()).restore_with(&mut &bytes[..], &Beginning::default(), &mut |step| {
                match step {
                    step if step == dies_after => Err(crash()),
                    _ => Ok(()),
                }
            });
        assert!(died.is_err(), "{dies_after:?}");
        let store = open(folder.path());
        match store.condition() {
            Condition::Pristine => {
                let begun = store.restore(&mut &bytes[..], &Beginning::default()).unwrap();
                assert_eq!(begun.cluster, copy.about().cluster);
                assert_eq!(begun.incarnation.counter, IncarnationCounter(2));
            }
            Condition::Member(cluster) => {
                assert_eq!(cluster, copy.about().cluster);
                let again = store.restore(&mut &bytes[..], &Beginning::default());
                if dies_after == Step::MemberWritten {
                    assert!(matches!(again, Err(Error::NotEmpty { .. })), "{again:?}");
                } else {
                    assert_eq!(again.unwrap().incarnation.counter, IncarnationCounter(2));
                }
            }
            other => panic!("{other:?}"),
        }
        let store = open(folder.path());
        assert_eq!(kept(rows(&store.state.view())), then, "{dies_after:?}");
        let broken = raft_machine::invariants::violations(&store.state.view()).unwrap();
        assert!(broken.is_empty(), "{broken:?}");
        drop(store);
        let node = start(folder.path()).await;
        assert!(has(&node.handle(), "kept").await && !has(&node.handle(), "lost").await);
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_is_not_whole_leaves_the_directory_empty() {
    let source = scratch_folder();
    let node = pristine(source.path())
        .bootstrap(NodeOptions::default())
        .await
        .unwrap();
    let mut bytes = Vec::new();
    let mut copy = node.handle().copy_state().await.unwrap();
    copy.read_to_end(&mut bytes).unwrap();
    bytes.pop();
    let folder = scratch_folder();
    let refused = pristine(folder.path()).restore(&mut &bytes[..], &Beginning::default());
    assert!(matches!(refused, Err(Error::Copy(_))), "{refused:?}");
    assert_eq!(open(folder.path()).condition(), Condition::Pristine);
    assert!(!folder.path().join("data").join(STAGING).exists());
    drop(copy);
    node.shutdown().await.unwrap();
}
