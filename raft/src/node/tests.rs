use std::path::Path;
use std::sync::mpsc;

use bytes::Bytes;

use super::*;
use crate::consensus::Proposal;
use crate::handle::{ProposeError, Role};
use crate::log::batch::CommandBatch;
use crate::testing::{history, open, options, pristine};
use crate::{ExecuteError, Session, SessionOptions};

/// Far longer than a node takes to detect a fatal error.
const LIMIT: Duration = Duration::from_secs(30);

/// Starts a node that reports fatal errors to a channel instead of exiting.
async fn reporting(folder: &Path) -> (Node, mpsc::Receiver<FatalCause>) {
    let (causes, reported) = mpsc::channel();
    let mut options = options(&folder.join("data"));
    options.fatal = Fatal::with(move |cause| causes.send(cause.clone()).unwrap());
    let store = Store::open(options).unwrap();
    let node = store.bootstrap(NodeOptions::default()).await.unwrap();
    (node, reported)
}

async fn impatient_session(handle: &MetadataHandle) -> Session {
    let options = SessionOptions {
        deadline: Duration::from_millis(100),
    };
    Session::open(handle, options).await.unwrap()
}

/// Between a fatal error and the process exit, no call may report the node as healthy.
async fn assert_nothing_looks_alive(handle: &MetadataHandle, session: &Session) {
    let mut leadership = handle.leadership();
    let stopped = leadership.wait_for(|leadership| leadership.role == Role::Stopped);
    tokio::time::timeout(LIMIT, stopped).await.unwrap().unwrap();
    assert!(handle.barrier().await.is_err());
    let executed = session.submit(history::create_bucket("bucket")).await;
    let error = executed.unwrap_err();
    assert!(!matches!(error, ExecuteError::SessionSealed), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_that_cannot_be_applied_ends_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let (node, reported) = reporting(folder.path()).await;
    let handle = node.handle();
    let session = impatient_session(&handle).await;

    // Append an entry as a later release might write it, bypassing the handle's checks.
    let poison = CommandBatch {
        now: 0,
        commands: vec![Bytes::from_static(b"\xff\xff")],
    };
    let raft = handle.shared().raft.clone();
    raft.client_write(Proposal(poison.to_bytes())).await.unwrap_err();

    let cause = reported.recv_timeout(LIMIT).unwrap();
    assert!(matches!(cause, FatalCause::Apply(_)), "{cause}");
    assert_nothing_looks_alive(&handle, &session).await;
}

/// No storage call fails when openraft's core panics, so nothing else reports the failure.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_core_that_panics_ends_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let (node, reported) = reporting(folder.path()).await;
    let handle = node.handle();
    let session = impatient_session(&handle).await;

    let raft = handle.shared().raft.clone();
    let asked = raft.external_request(|_| panic!("as in the core's own code"));
    asked.await.unwrap();

    let cause = reported.recv_timeout(LIMIT).unwrap();
    assert_eq!(cause, FatalCause::CoreStopped("it panicked".to_owned()));
    assert_nothing_looks_alive(&handle, &session).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_this_release_cannot_read_is_not_let_into_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let node = pristine(folder.path())
        .bootstrap(NodeOptions::default())
        .await
        .unwrap();
    let handle = node.handle();
    let future_version = Bytes::from_static(&[0x08, 0x63, 0x12, 0x00]);
    for unreadable in [Bytes::from_static(b"\xff\xff"), Bytes::new(), future_version] {
        let refused = handle.submit(unreadable).await;
        assert!(matches!(refused, Err(ProposeError::Unreadable(_))), "{refused:?}");
    }
    let session = Session::open(&handle, SessionOptions::default()).await.unwrap();
    session.submit(history::create_bucket("bucket")).await.unwrap();
    drop((session, handle));
    node.shutdown().await.unwrap();
    let node = open(folder.path()).start(NodeOptions::default()).await.unwrap();
    node.wait_until_recovered(Duration::from_secs(30)).await.unwrap();
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_in_order_is_not_fatal() {
    let folder = tempfile::tempdir().unwrap();
    // The fatal action of these options fails the test.
    let node = pristine(folder.path())
        .bootstrap(NodeOptions::default())
        .await
        .unwrap();
    let handle = node.handle();
    node.shutdown().await.unwrap();
    assert!(handle.barrier().await.is_err());
}
