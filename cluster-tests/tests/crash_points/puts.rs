//! Crash points in PUT.

use bytes::Bytes;
use cluster_tests::held::HeldPut;
use cluster_tests::wait;

use crate::providers::{ALL, Calls, Fault};
use crate::request::Request;
use crate::rig::{LARGE, PATIENCE, Rig, SMALL, first_at};
use crate::strike::Fate;

pub(crate) async fn before_the_epoch(rig: &mut Rig) {
    let old = rig.write(SMALL).await;
    rig.settle().await;
    overwrite(rig, &old, SMALL).await;
}

pub(crate) async fn answer_of_the_epoch_lost(rig: &mut Rig) {
    let (old, new) = (rig.write(SMALL).await, rig.body(SMALL));
    rig.settle().await;
    let put = rig.hold(&Request::put(&rig.key, &new)).await;
    let fate = rig.strike_and_lose_answer(put).await;
    rig.expect(&fate.leaves(200, Some(&old), Some(&new)));
}

pub(crate) async fn in_mid_upload(rig: &mut Rig) {
    let old = rig.write(SMALL).await;
    overwrite(rig, &old, LARGE).await;
}

pub(crate) async fn second_target_fails(rig: &mut Rig) {
    overwrite_with_a_bad_target(rig, Fault::Error).await;
}

pub(crate) async fn before_the_commit(rig: &mut Rig) {
    let old = rig.write(SMALL).await;
    overwrite(rig, &old, SMALL).await;
}

/// Applied a second time, the commit would undo the write that has come between.
pub(crate) async fn answer_of_the_commit_lost(rig: &mut Rig) {
    let first = rig.body(SMALL);
    let put = rig.hold(&Request::put(&rig.key, &first)).await;
    rig.assert_visible(&first).await;
    rig.write(SMALL).await;
    rig.strike_and_lose_answer(put).await.expect_if_answered(200);
}

pub(crate) async fn committed(rig: &mut Rig) {
    rig.write(SMALL).await;
    let new = rig.body(SMALL);
    let put = rig.hold(&Request::put(&rig.key, &new)).await;
    rig.strike_request(put).await.expect_if_answered(200);
    rig.expect(&[Some(&new)]);
}

pub(crate) async fn overtaken(rig: &mut Rig) {
    let slow = rig.body(SMALL);
    let put = rig.hold(&Request::put(&rig.key, &slow)).await;
    let fast = rig.write(SMALL).await;
    let fate = rig.strike_request(put).await;
    rig.expect(&fate.leaves(200, Some(&fast), Some(&slow)));
}

pub(crate) async fn overwritten_under_a_read(rig: &mut Rig) {
    let old = rig.write(LARGE).await;
    let get = rig.hold(&Request::get(&rig.key)).await;
    rig.write(SMALL).await;
    // Two sweeps later the collector has had many turns.
    rig.until_state("two sweeps", |state| state.epochs == 0).await;
    assert!(rig.inventory().await.garbage > 0, "what a read needs was deleted");
    if let Fate::Answered(answer) = rig.strike_request(get).await {
        assert!(
            answer.expect(200).body == old,
            "the read has ended with other bytes"
        );
    }
}

pub(crate) async fn condition_turns_false(rig: &mut Rig) {
    let slow = rig.body(SMALL);
    let put = rig
        .hold(&Request::put(&rig.key, &slow).header("if-none-match", "*"))
        .await;
    rig.write(SMALL).await;
    rig.strike_request(put).await.expect_if_answered(412);
}

pub(crate) async fn epoch_sealed_under_it(rig: &mut Rig) {
    rig.write(SMALL).await;
    let slow = rig.body(SMALL);
    let put = rig.hold(&Request::put(&rig.key, &slow)).await;
    rig.settle().await;
    if let Fate::Answered(answer) = rig.strike_request(put).await {
        panic!("{} for a write whose bytes were swept", answer.status);
    }
}

/// The bytes arrive when their garbage row has gone and the first sweep has listed the epoch.
pub(crate) async fn lands_after_its_delete(rig: &mut Rig) {
    let late = rig.providers.once(ALL, Calls::Puts, Fault::Late);
    let point = rig.arm();
    rig.write(SMALL).await;
    rig.until_state("the delete", |state| state.garbage == 0).await;
    // Each backend has had an attempt, and is swept by a task of its own.
    let mut sweeps = Vec::new();
    for _ in ALL {
        sweeps.push(wait::within("a first sweep", PATIENCE, point.reached()).await);
    }
    late.land();
    drop(point);
    let blow = rig.strike(&sweeps[0]).await;
    drop(sweeps);
    rig.heal(blow).await;
}

pub(crate) async fn target_lies(rig: &mut Rig) {
    overwrite_with_a_bad_target(rig, Fault::Lie).await;
}

pub(crate) async fn target_truncates(rig: &mut Rig) {
    overwrite_with_a_bad_target(rig, Fault::Truncate).await;
}

/// One client sends other bytes than it has announced, another goes away.
pub(crate) async fn bad_body(rig: &mut Rig) {
    rig.write(SMALL).await;
    let (point, body) = (rig.arm(), rig.body(LARGE));
    let wrong = Request::put(&rig.key, &body).header("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==");
    rig.ask_through(rig.gateway, &wrong).await.expect(400);
    drop(HeldPut::begin(&rig.cluster.client(rig.gateway), &rig.key, &[], body).await);
    rig.strike_job(first_at(point).await).await;
}

/// The range crosses the end of the first frame, at 256 KiB.
pub(crate) async fn compressed(rig: &mut Rig) {
    let [old, new] = [(); 2].map(|()| Bytes::from(hex::encode(rig.body(50)).repeat(4_000)));
    rig.ask(&Request::put(&rig.key, &old)).await.expect(200);
    let put = rig.hold(&Request::put(&rig.key, &new)).await;
    rig.assert_visible(&old).await;
    let fate = rig.strike_request(put).await;
    rig.expect(&fate.leaves(200, Some(&old), Some(&new)));

    rig.settle().await;
    let whole = rig.ask(&Request::get(&rig.key)).await.expect(200).body;
    let range = Request::get(&rig.key).header("range", "bytes=262000-262999");
    assert!(rig.ask(&range).await.expect(206).body == whole[262_000..263_000]);
    let state = rig.inventory().await;
    let limit = whole.len() as u64 / 10;
    assert!(
        state.references().all(|replica| replica.size < limit),
        "{state:?}"
    );
}

async fn overwrite(rig: &mut Rig, old: &Bytes, length: usize) {
    let new = rig.body(length);
    let put = rig.hold(&Request::put(&rig.key, &new)).await;
    rig.assert_visible(old).await;
    let fate = rig.strike_request(put).await;
    rig.expect(&fate.leaves(200, Some(old), Some(&new)));
}

async fn overwrite_with_a_bad_target(rig: &mut Rig, fault: Fault) {
    let old = rig.write(SMALL).await;
    rig.settle().await;
    let bad = rig.providers.once(ALL, Calls::Puts, fault);
    overwrite(rig, &old, SMALL).await;
    assert_eq!(bad.fired(), 1);
}
