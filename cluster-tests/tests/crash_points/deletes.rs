//! Crash points in DELETE and in garbage collection.

use crate::providers::{ALL, Calls, Fault};
use crate::request::Request;
use crate::rig::{Rig, SMALL, first_at};

pub(crate) async fn displaced(rig: &mut Rig) {
    rig.write(SMALL).await;
    let point = rig.arm();
    rig.write(SMALL).await;
    rig.strike_job(first_at(point).await).await;
}

pub(crate) async fn before_the_commit(rig: &mut Rig) {
    let old = rig.write(SMALL).await;
    let delete = rig.hold(&Request::delete(&rig.key)).await;
    let fate = rig.strike_request(delete).await;
    rig.expect(&fate.leaves(204, Some(&old), None));
}

/// Applied a second time, the delete would take the write that has come between.
pub(crate) async fn answer_lost(rig: &mut Rig) {
    rig.write(SMALL).await;
    let delete = rig.hold(&Request::delete(&rig.key)).await;
    rig.ask(&Request::get(&rig.key)).await.expect(404);
    rig.delete().await;
    rig.write(SMALL).await;
    rig.strike_and_lose_answer(delete).await.expect_if_answered(204);
}

pub(crate) async fn backend_refuses(rig: &mut Rig) {
    rig.write(SMALL).await;
    rig.settle().await;
    let before = counted_bytes(rig).await;
    let refusal = rig.providers.always(ALL, Calls::Deletes, Fault::Error);
    rig.delete().await;
    refusal.until_fired(10).await;
    assert_eq!(counted_bytes(rig).await, before);
    let collector = first_at(rig.arm()).await;
    drop(refusal);
    rig.strike_job(collector).await;
}

pub(crate) async fn overtaken(rig: &mut Rig) {
    rig.write(SMALL).await;
    let delete = rig.hold(&Request::delete(&rig.key)).await;
    let new = rig.write(SMALL).await;
    let fate = rig.strike_request(delete).await;
    rig.expect(&fate.leaves(204, Some(&new), None));
}

pub(crate) async fn deleted_and_not_confirmed(rig: &mut Rig) {
    rig.write(SMALL).await;
    let point = rig.arm();
    rig.delete().await;
    rig.strike_job(first_at(point).await).await;
}

/// The old leader goes on with its batch after the new one has done it, and the key was written again.
pub(crate) async fn two_collectors(rig: &mut Rig) {
    rig.write(SMALL).await;
    let point = rig.arm();
    rig.delete().await;
    let collector = first_at(point).await;
    rig.cluster
        .let_lead((collector.node + 1) % rig.cluster.size())
        .await;
    rig.until_state("collection by the new leader", |state| state.garbage == 0)
        .await;
    rig.write(SMALL).await;
    rig.strike_job(collector).await;
}

async fn counted_bytes(rig: &Rig) -> u64 {
    rig.inventory()
        .await
        .backends
        .iter()
        .map(|backend| backend.counted_bytes)
        .sum()
}
