//! Crash points in erasure coding and reconstruction.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use cluster_tests::audit::Layout;
use cluster_tests::hooks::Held;

use crate::providers::{ALL, Calls, Fault};
use crate::rig::{MEDIUM, Rig, SHARDS, first_at, until};

const FIRST_DATA: u8 = 0;
const PARITY: u8 = 2;

/// The object of a cell.
struct Object {
    blob: String,
    body: Bytes,
}

pub(crate) async fn encoded(rig: &mut Rig) {
    let (object, encoding) = hold_encoding(rig, 0).await;
    rig.strike_job(encoding).await;
    expect_coded(rig, &object).await;
}

pub(crate) async fn deleted_meanwhile(rig: &mut Rig) {
    let (_, encoding) = hold_encoding(rig, 0).await;
    rig.delete().await;
    rig.strike_job(encoding).await;
}

pub(crate) async fn before_the_removal(rig: &mut Rig) {
    let (object, removal) = hold_encoding(rig, SHARDS).await;
    rig.strike_job(removal).await;
    expect_coded(rig, &object).await;
}

/// No client reads the parity shard, so only another trial decode finds the loss.
pub(crate) async fn parity_lost_and_leader_changes(rig: &mut Rig) {
    let (object, removal) = hold_encoding(rig, SHARDS).await;
    let lost = destroy_shard(rig, &object, PARITY).await;
    rig.cluster
        .let_lead((removal.node + 1) % rig.cluster.size())
        .await;
    until_coded(rig, &object).await;
    assert!(fs::read(shard_file(rig, &object, PARITY).await).unwrap() == lost);
    rig.strike_job(removal).await;
    expect_coded(rig, &object).await;
}

pub(crate) async fn reconstructed(rig: &mut Rig) {
    let object = write(rig).await;
    until_coded(rig, &object).await;
    let point = rig.arm();
    let lost = destroy_shard(rig, &object, FIRST_DATA).await;
    // A read skips a backend whose circuit breaker is still open from the previous cell.
    until("a suspect shard", || async {
        rig.assert_visible(&object.body).await;
        let state = rig.inventory().await;
        let is_reported = state.references().any(|shard| shard.suspect);
        is_reported.then_some(()).ok_or_else(|| format!("{state:?}"))
    })
    .await;
    rig.strike_job(first_at(point).await).await;
    expect_coded(rig, &object).await;
    assert!(fs::read(shard_file(rig, &object, FIRST_DATA).await).unwrap() == lost);
}

async fn write(rig: &mut Rig) -> Object {
    let before = rig.inventory().await.layouts();
    let body = rig.write(MEDIUM).await;
    let mut blobs = rig.inventory().await.layouts().into_keys();
    let blob = blobs.find(|blob| !before.contains_key(blob)).unwrap();
    Object { blob, body }
}

/// Writes an object and pauses its encoding at the cell's point, where it must have both replicas and `shards` shards.
async fn hold_encoding(rig: &mut Rig, shards: u8) -> (Object, Held) {
    let point = rig.arm();
    let object = write(rig).await;
    let held = first_at(point).await;
    assert_eq!(
        rig.inventory().await.layouts()[&object.blob],
        Layout::new(2, shards)
    );
    rig.assert_visible(&object.body).await;
    (object, held)
}

async fn until_coded(rig: &Rig, object: &Object) {
    rig.until_state("all shards and no replica", |state| {
        state.repairs == 0 && state.layouts().get(&object.blob) == Some(&Layout::new(0, SHARDS))
    })
    .await;
}

/// Waits until only the shards are left, and reads the object without each provider in turn.
async fn expect_coded(rig: &mut Rig, object: &Object) {
    until_coded(rig, object).await;
    rig.coded += 1;
    rig.settle().await;
    for provider in ALL.chunks(1) {
        let _outage = rig.providers.always(provider, Calls::Gets, Fault::Error);
        rig.assert_visible(&object.body).await;
    }
}

/// Deletes a shard at its provider, and returns its bytes.
async fn destroy_shard(rig: &Rig, object: &Object, index: u8) -> Vec<u8> {
    let file = shard_file(rig, object, index).await;
    let bytes = fs::read(&file).unwrap();
    fs::remove_file(file).unwrap();
    bytes
}

async fn shard_file(rig: &Rig, object: &Object, index: u8) -> PathBuf {
    let state = rig.inventory().await;
    for backend in &state.backends {
        let mut references = backend.references.iter();
        if let Some(shard) = references.find(|found| found.blob == object.blob && found.shard == Some(index))
        {
            let mut stores = rig.providers.stores().into_iter();
            let store = stores.find(|store| store.name() == backend.name).unwrap();
            return store.folder().join(&shard.key);
        }
    }
    panic!("{} has no shard {index}: {state:?}", object.blob);
}
