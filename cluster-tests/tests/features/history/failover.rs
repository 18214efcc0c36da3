//! An undelete outlives the node on which it began.

use std::fs::{self, File};
use std::io::Write;
use std::process::Stdio;

use cluster_tests::machine::{PATIENCE, grown};
use cluster_tests::proxy::Link;
use cluster_tests::wait;

use super::{assert_filled, delete_all, next_second};
use crate::operations::machines::fill;

#[tokio::test(flavor = "multi_thread")]
async fn undelete_continues_when_its_node_is_paused() {
    let (machines, key) = grown::<3>().await;
    let [first, second, third] = &machines;
    let s3 = second.client(&key);
    fill(&s3).await;
    let before = next_second().await;
    delete_all(&s3).await;

    // The command passes over a node that responds slowly. The cut makes it begin on the first node even then.
    let links = [
        Link::open(second.ports[2].address()).await,
        Link::open(third.ports[2].address()).await,
    ];
    links.iter().for_each(Link::cut);
    let addresses = [first.ports[2].address(), links[0].address(), links[1].address()]
        .map(|address| address.to_string())
        .join(",");
    let files = "--ca etc/keys/ca.crt --cert etc/keys/admin.crt --key etc/keys/admin.key";
    let mut undelete = first
        .command(&format!(
            "admin --addr {addresses} {files} undelete bucket --at {before}"
        ))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(File::create(first.path("messages")).unwrap())
        .spawn()
        .unwrap();
    let messages = || fs::read_to_string(first.path("messages")).unwrap();
    wait::until_true("the prompt", PATIENCE, || messages().contains("Type `yes`")).await;
    links.iter().for_each(Link::heal);
    let node = first.process.as_ref().unwrap();
    node.signal("STOP");
    undelete.stdin.take().unwrap().write_all(b"yes\n").unwrap();
    let status = undelete.wait().unwrap();
    node.signal("CONT");

    assert!(
        status.success() && messages().contains("reconnecting"),
        "{}",
        messages()
    );
    second.until_healthy().await;
    assert_filled(&s3, "bucket").await;
}
