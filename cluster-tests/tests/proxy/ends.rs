//! Orderly closes and resets, by either endpoint or by the link.

use cluster_tests::port::Port;
use cluster_tests::proxy::{Direction, Flow, Link};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::bench::Bench;
use crate::{accept, connect, hears_nothing, is_reset, listen, pair, receive, reset, send, within};

/// A link and its target.
async fn line() -> (Link, TcpListener) {
    let target = listen().await;
    let link = Link::open(target.local_addr().expect("its address")).await;
    (link, target)
}

#[tokio::test]
async fn the_end_of_one_way_leaves_the_other_open() {
    let mut bench = Bench::start().await;
    bench.send("last words").await;
    bench.client.shutdown().await.expect("an open connection");
    let mut rest = String::new();
    let read = bench.client.read_to_string(&mut rest);
    within("the end", read).await.expect("an end in order");
    assert_eq!(rest, "last words");
    within(
        "the end of the connection",
        bench.link.until(|counters| counters.open == 0),
    )
    .await;
}

#[tokio::test]
async fn a_reset_ends_open_connections_on_both_sides_and_no_others() {
    let (link, listener) = line().await;
    let mut pairs = Vec::new();
    for _ in 0..3 {
        pairs.push(pair(&link, &listener).await);
    }
    // The link may not know yet that the target has taken the last one.
    link.reset();
    for (client, target) in &mut pairs {
        assert!(is_reset(client).await && is_reset(target).await);
    }
    let counters = within("the ends", link.until(|counters| counters.open == 0)).await;
    assert_eq!((counters.accepted, counters.reset, counters.torn), (3, 3, 0));
    let (mut client, mut target) = pair(&link, &listener).await;
    send(&mut client, "new").await;
    receive(&mut target, "new").await;
}

#[tokio::test]
async fn a_reset_ends_what_waits_behind_a_cut_and_the_target_never_hears_of_it() {
    let (link, listener) = line().await;
    link.cut();
    let mut early = connect(&link).await;
    within("a hold", link.until(|counters| counters.to_target.held == 1)).await;
    link.reset();
    assert!(is_reset(&mut early).await);
    link.heal();
    let (mut client, mut target) = pair(&link, &listener).await;
    send(&mut client, "late").await;
    receive(&mut target, "late").await;
    assert_eq!(link.counters().reset, 1);
}

#[tokio::test]
async fn an_end_that_is_lost_tears_the_connection_too() {
    let mut bench = Bench::start().await;
    bench.link.set(Direction::ToTarget, Flow::BlackHole);
    bench.send("more").await;
    within(
        "a loss",
        bench.link.until(|counters| counters.to_target.lost == 4),
    )
    .await;
    drop(bench.client);
    // The target hears nothing of the end as long as it is not healed.
    assert_eq!(bench.link.counters().open, 1);
    bench.link.heal();
    let counters = within("an end", bench.link.until(|counters| counters.open == 0)).await;
    assert_eq!(counters.torn, 1);
}

#[tokio::test]
async fn a_target_that_does_not_listen_resets_and_may_come_back() {
    let port = Port::reserve();
    let link = Link::open(port.address()).await;
    let mut early = connect(&link).await;
    assert!(is_reset(&mut early).await);
    assert_eq!(link.counters().refused, 1);
    let listener = TcpListener::bind(port.address()).await.expect("the same port");
    let _late = connect(&link).await;
    accept(&listener).await;
}

#[tokio::test]
async fn when_a_side_is_reset_so_is_the_other() {
    let (link, listener) = line().await;
    let (mut client, target) = pair(&link, &listener).await;
    reset(target);
    assert!(is_reset(&mut client).await);
    let (client, mut target) = pair(&link, &listener).await;
    reset(client);
    assert!(is_reset(&mut target).await);
}

#[tokio::test]
async fn a_reset_of_a_side_does_not_get_through_a_cut() {
    let (link, listener) = line().await;
    let (client, mut target) = pair(&link, &listener).await;
    // Both ends are served when something has passed.
    send(&mut target, "hello").await;
    let mut client = client;
    receive(&mut client, "hello").await;
    link.cut_one_way(Direction::ToTarget);
    reset(client);
    within("a hold", link.until(|counters| counters.to_target.held == 1)).await;
    assert!(hears_nothing(&target));
    // What the target sends gets through, and meets nobody; the answer to that does not come back.
    send(&mut target, "into nothing").await;
    within("a hold", link.until(|counters| counters.to_target.held == 2)).await;
    assert!(hears_nothing(&target));
    assert_eq!(link.counters().open, 1);
    link.heal();
    assert!(is_reset(&mut target).await);
}

#[tokio::test]
async fn a_reset_that_is_lost_tears_the_connection_too() {
    let (link, listener) = line().await;
    let (mut client, mut target) = pair(&link, &listener).await;
    send(&mut target, "hello").await;
    receive(&mut client, "hello").await;
    link.set(Direction::ToTarget, Flow::BlackHole);
    send(&mut client, "more").await;
    within("a loss", link.until(|counters| counters.to_target.lost == 4)).await;
    reset(client);
    assert!(hears_nothing(&target));
    link.heal();
    assert!(is_reset(&mut target).await);
}
