//! Crash points in repair and drain.

use cluster_tests::hooks::Held;
use cluster_tests::wait;

use crate::providers::{ALL, Calls, Fault};
use crate::request::Request;
use crate::rig::{PATIENCE, Rig, SMALL, first_at};

/// The jobs that make copies.
const JOBS: [&str; 2] = ["repair", "replicate"];

pub(crate) async fn copied(rig: &mut Rig) {
    write_without(rig, &["b", "c"]).await;
    let repair = hold_repair(rig).await;
    rig.strike_job(repair).await;
}

pub(crate) async fn deleted_meanwhile(rig: &mut Rig) {
    write_without(rig, &["b", "c"]).await;
    let repair = hold_repair(rig).await;
    rig.delete().await;
    rig.strike_job(repair).await;
}

pub(crate) async fn source_rotten(rig: &mut Rig) {
    // A node that still takes a backend for down writes one copy only, and there would be no other source.
    let before = rig.inventory().await.references().count();
    while rig.inventory().await.references().count() < before + 2 {
        write_without(rig, &["c"]).await;
    }
    let rot = rig.providers.once(ALL, Calls::Gets, Fault::Rot);
    let repair = hold_repair(rig).await;
    assert_eq!(rot.fired(), 1);
    rig.strike_job(repair).await;
    rig.settle().await;
    // The suspicion may have died with its node. Then it takes a read to find the damage again.
    for others in [&["b", "c"], &["a", "c"]] {
        let _away = rig.providers.always(others, Calls::Gets, Fault::Error);
        let _ = Request::get(&rig.key).send(rig.cluster.client(rig.witness)).await;
    }
}

/// The old leader adds its copy after the new one has made another.
pub(crate) async fn leader_changes(rig: &mut Rig) {
    write_without(rig, &["b", "c"]).await;
    let repair = hold_repair(rig).await;
    rig.cluster.let_lead((repair.node + 1) % rig.cluster.size()).await;
    rig.until_state("repair by the new leader", |state| state.repairs == 0)
        .await;
    rig.strike_job(repair).await;
}

pub(crate) async fn target_slow(rig: &mut Rig) {
    write_without(rig, &["b", "c"]).await;
    let slow = rig.providers.once(ALL, Calls::Puts, Fault::Silence);
    let repair = hold_repair(rig).await;
    assert_eq!(slow.fired(), 1);
    rig.strike_job(repair).await;
}

pub(crate) async fn added_and_not_removed(rig: &mut Rig) {
    let (backend, drain) = hold_drain(rig).await;
    assert_eq!(rig.inventory().await.references().count(), 3);
    rig.strike_job(drain).await;
    until_removed(rig, &backend).await;
}

pub(crate) async fn removed_and_not_deleted(rig: &mut Rig) {
    let (backend, collector) = hold_drain(rig).await;
    let refusal = rig.providers.always(ALL, Calls::Deletes, Fault::Error);
    drop(collector);
    refusal.until_fired(1).await;
    let collector = first_at(rig.arm()).await;
    drop(refusal);
    rig.strike_job(collector).await;
    until_removed(rig, &backend).await;
}

/// All copies turn suspect between the decision to remove one and its command.
pub(crate) async fn copies_flap(rig: &mut Rig) {
    let (backend, drain) = hold_drain(rig).await;
    let copies: Vec<_> = rig
        .inventory()
        .await
        .references()
        .map(|copy| copy.key.clone())
        .collect();
    let flap = rig.providers.always(ALL, Calls::Gets, Fault::NotFound);
    wait::until("three suspects", PATIENCE, || async {
        let read = Request::get(&rig.key).send(rig.cluster.client(rig.witness)).await;
        let why = read.expect_err("no backend gives the bytes");
        rig.inventory()
            .await
            .references()
            .all(|copy| copy.suspect)
            .then_some(())
            .ok_or(why)
    })
    .await;
    rig.strike_job(drain).await;
    let state = rig.inventory().await;
    assert_eq!(
        state
            .references()
            .filter(|copy| copies.contains(&copy.key))
            .count(),
        3,
        "{state:?}"
    );
    drop(flap);
    until_removed(rig, &backend).await;
}

pub(crate) async fn left_out_of_the_settings(rig: &mut Rig) {
    let backend = write_and_name_a_holder(rig).await;
    let node = rig.cluster.node(rig.gateway);
    let own = std::fs::read_to_string(node.folder().join("holdfast.yaml")).unwrap();
    let mut others = rig.providers.stores();
    others.retain(|store| store.name() != backend);
    node.set_stores(&others);
    let file = node.folder().join("without.yaml").display().to_string();
    std::fs::copy(node.folder().join("holdfast.yaml"), &file).unwrap();
    std::fs::write(node.folder().join("holdfast.yaml"), own).unwrap();

    let (point, data_dir) = (rig.arm(), node.data_dir().to_owned());
    let apply = move || cluster_tests::admin::admin_at(&data_dir, &["settings", "apply", &file]);
    let struck = tokio::task::spawn_blocking(apply.clone());
    rig.strike_job(first_at(point).await).await;
    assert_ne!(struck.await.unwrap().code, 0);
    wait::until("a refusal that says why", PATIENCE, || async {
        let said = tokio::task::spawn_blocking(apply.clone()).await.unwrap();
        assert_ne!(said.code, 0);
        said.words
            .contains(&format!("backend {backend} holds"))
            .then_some(())
            .ok_or(said.words)
    })
    .await;
}

/// Writes while some backends refuse, and keeps the jobs from making up for it.
async fn write_without(rig: &mut Rig, backends: &'static [&str]) {
    for job in JOBS {
        rig.admin(&["jobs", "pause", job]).await;
    }
    let _refusal = rig.providers.always(backends, Calls::Puts, Fault::Error);
    rig.write(SMALL).await;
    rig.until_state("a shortage, and nothing else", |state| {
        state.repairs > 0 && state.epochs == 0
    })
    .await;
}

async fn hold_repair(rig: &Rig) -> Held {
    let point = rig.arm();
    for job in JOBS {
        rig.admin(&["jobs", "resume", job]).await;
    }
    first_at(point).await
}

async fn write_and_name_a_holder(rig: &mut Rig) -> String {
    rig.write(SMALL).await;
    rig.settle().await;
    let mut backends = rig.inventory().await.backends.into_iter();
    backends
        .find(|backend| !backend.references.is_empty())
        .unwrap()
        .name
}

/// Drains a backend that holds a copy, as far as the cell's point.
async fn hold_drain(rig: &mut Rig) -> (String, Held) {
    let backend = write_and_name_a_holder(rig).await;
    let point = rig.arm();
    rig.admin(&["backends", "drain", &backend, "--remove", "--detach"])
        .await;
    (backend, first_at(point).await)
}

async fn until_removed(rig: &Rig, name: &str) {
    rig.until_state("the end of the drain", |state| {
        state
            .backends
            .iter()
            .any(|backend| backend.name == name && backend.removed)
    })
    .await;
}
