//! The admin Unix socket.

use std::os::unix::fs::PermissionsExt;

use api_admin::AdminCaller;
use futures_util::StreamExt;

use crate::admin_socket::{LocalSocket, connect};

#[tokio::test]
async fn only_the_owner_can_open_the_socket_and_a_stale_one_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    // Longer than the address of a socket may be.
    let data_dir = folder.path().join("d".repeat(200));
    std::fs::create_dir(&data_dir).unwrap();
    std::fs::write(data_dir.join("admin.sock"), "left behind").unwrap();
    std::fs::write(data_dir.join("admin.sock.new"), "left behind").unwrap();
    let (socket, streams) = LocalSocket::listen(&data_dir).unwrap();
    let mode = std::fs::metadata(data_dir.join("admin.sock"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o7777, 0o600);

    let _there = connect(&data_dir).await.unwrap();
    let here = Box::pin(streams).next().await.unwrap();
    let own = rustix::process::getuid().as_raw();
    assert_eq!(here.caller, AdminCaller::local(Some(own)));

    drop(socket);
    assert_eq!(std::fs::read_dir(&data_dir).unwrap().count(), 0);
    assert!(connect(&data_dir).await.is_err());
}
