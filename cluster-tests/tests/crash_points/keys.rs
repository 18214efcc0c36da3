//! Crash points in key rotation.

use cluster_tests::hooks::Held;
use serde_json::json;

use crate::request::Request;
use crate::rig::{BUCKET, Rig, SMALL, first_at};

/// The failpoint before a batch of rewrapped data keys or bucket keys commits.
const KEY_BATCH: &str = "key_batch";
const ENCRYPTION: &str = "encryption:\n";

/// The fault comes while both versions of the bucket key wrap data keys.
pub(crate) async fn in_mid_rewrap(rig: &mut Rig) {
    let old = rig.write(SMALL).await;
    let rewrap = hold_rewrap(rig).await;
    let newer = format!("{}-newer", rig.key);
    rig.write_to(&newer, SMALL).await;
    rig.assert_visible(&old).await;
    rig.strike_job(rewrap).await;
    until_rewrapped(rig).await;
}

/// The batch names one blob that is gone by its commit, and one that is not.
pub(crate) async fn overwritten_meanwhile(rig: &mut Rig) {
    let kept = format!("{}-kept", rig.key);
    rig.write_to(&kept, SMALL).await;
    rig.write(SMALL).await;
    let rewrap = hold_rewrap(rig).await;
    rig.write(SMALL).await;
    rig.until_state("the deletion of the old blob", |state| {
        state.releases + state.garbage == 0
    })
    .await;
    rig.strike_job(rewrap).await;
    until_rewrapped(rig).await;
}

/// A node refuses to drop the old master key until the bucket keys are rewrapped.
pub(crate) async fn master_key_dropped(rig: &mut Rig) {
    let body = rig.write(SMALL).await;
    let point = rig.arm_named(KEY_BATCH);
    let with_old_key = replace_master_key(rig).await;
    let rewrap = first_at(point).await;
    let keys = rig.list("keys").await;
    let old = keys["master_keys"].as_array().unwrap().len() - 2;
    assert_eq!(keys["master_keys"][old]["safe_to_drop"], false);

    let refusal = format!("does not match version {} ", keys["master_keys"][old]["version"]);
    reconfigure(rig, rig.witness, &with_old_key, ENCRYPTION).await;
    rig.cluster.node(rig.witness).until_logged(&refusal).await;
    rig.assert_visible(&body).await;
    reconfigure(rig, rig.witness, ENCRYPTION, &with_old_key).await;

    rig.strike_job(rewrap).await;
    rig.until_listed("keys", |list| list["master_keys"][old]["safe_to_drop"] == true)
        .await;
    for node in rig.serving() {
        // The read waits until this node has applied the rewrap.
        rig.ask_through(node, &Request::get("/")).await.expect(200);
        reconfigure(rig, node, &with_old_key, ENCRYPTION).await;
    }
    rig.until_listed("keys", |list| list["master_keys"][old]["held_by"] == json!([]))
        .await;
}

/// Gives every node a new master key. Returns the lines of their configuration that keep the old one.
async fn replace_master_key(rig: &mut Rig) -> String {
    let old = std::fs::read(rig.cluster.node(0).master_key()).unwrap();
    let with_old_key = format!("{ENCRYPTION}  previous_keys: ['{}']\n", hex::encode(old));
    let new = rig.body(32);
    for node in rig.serving() {
        std::fs::write(rig.cluster.node(node).master_key(), &new).unwrap();
        reconfigure(rig, node, ENCRYPTION, &with_old_key).await;
    }
    with_old_key
}

async fn reconfigure(rig: &Rig, number: usize, from: &str, to: &str) {
    let node = rig.cluster.node(number);
    node.configure(from, to);
    node.reread().await;
}

async fn hold_rewrap(rig: &Rig) -> Held {
    let point = rig.arm_named(KEY_BATCH);
    rig.admin(&["keys", "rotate", &BUCKET[1..], "--detach"]).await;
    first_at(point).await
}

async fn until_rewrapped(rig: &Rig) {
    rig.until_listed("keys", |list| {
        list["rewrapping"] == false && list["buckets"][0]["stale_data_keys"] == 0
    })
    .await;
}
