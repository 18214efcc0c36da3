//! Crash points in a node's startup, log, snapshots and membership changes.

use std::convert::Infallible;

use cluster_tests::trial::APPLIED;
use cluster_tests::wait;

use crate::request::Request;
use crate::rig::{BUCKET, PATIENCE, Rig, SMALL, first_at};
use crate::strike::Fate;

pub(crate) async fn wrong_master_key(rig: &mut Rig) {
    rig.write(SMALL).await;
    let number = rig.gateway;
    rig.excused = Some(number);
    let point = rig.arm();
    let node = rig.cluster.node_mut(number);
    node.kill();
    let right = node.master_key().display().to_string();
    let wrong = node.folder().join("wrong.key").display().to_string();
    node.configure(&right, &wrong);
    // Missing, short, zero: it does not start at all.
    for key in [None, Some(&[7; 31][..]), Some(&[0; 32][..])] {
        if let Some(key) = key {
            std::fs::copy(&right, &wrong).unwrap();
            std::fs::write(&wrong, key).unwrap();
        }
        node.run();
        assert!(!node.end().await.success(), "{}", node.last_words());
    }
    std::fs::write(&wrong, rig.body(32)).unwrap();
    rig.cluster.node_mut(number).run();
    rig.strike_job(first_at(point).await).await;

    let body = rig.body(SMALL);
    for request in [Request::put(&rig.key, &body), Request::get(&rig.key)] {
        request
            .send(rig.cluster.client(number))
            .await
            .expect_err("it has not the key");
    }
    let node = rig.cluster.node_mut(number);
    assert_ne!(node.status_of("/health/ready").await, Some(200));
    node.kill();
    node.configure(&wrong, &right);
    std::fs::remove_file(wrong).unwrap();
    rig.excused = None;
    rig.revive().await;
}

/// Strikes twice: before a snapshot is published, and before one that came from the leader becomes the state.
pub(crate) async fn snapshot(rig: &mut Rig) {
    rig.write(SMALL).await;
    let builder = while_the_log_grows(rig, first_at(rig.arm())).await;
    rig.strike_job(builder).await;

    let away = rig.gateway;
    rig.cluster.node_mut(away).kill();
    rig.write(SMALL).await;
    let missed = rig.cluster.node(rig.witness).metric(APPLIED).await.unwrap();
    while_the_log_grows(rig, until_purged(rig, missed)).await;
    let point = rig.arm_named("cp_s1_install");
    rig.cluster.node_mut(away).run();
    let installer = first_at(point).await;
    // It is not ready, so no other client can write through it.
    rig.excused = Some(away);
    rig.strike_job(installer).await;
    rig.excused = None;
    rig.revive().await;
}

pub(crate) async fn sync_fails(rig: &mut Rig) {
    let (old, new) = (rig.write(SMALL).await, rig.body(SMALL));
    let (commit, put) = rig
        .hold_at(rig.arm_named("cp_p5"), &Request::put(&rig.key, &new))
        .await;
    let point = rig.arm();
    drop(commit);
    let sync = wait::within("a sync", PATIENCE, point.reached()).await;
    let (node, blow) = (sync.node, rig.strike(&sync).await);
    drop(point);
    sync.fail().await;
    if rig.cluster.node(node).is_started() {
        assert!(!rig.cluster.node_mut(node).end().await.success());
    }
    rig.heal(blow).await;
    let fate = put.await.unwrap().map_or(Fate::Unknown, Fate::Answered);
    rig.expect(&fate.leaves(200, Some(&old), Some(&new)));
}

/// A node is removed between writes, and comes back under its name with an empty disk.
pub(crate) async fn member_removed(rig: &mut Rig) {
    rig.write(SMALL).await;
    let leaving = (rig.witness + 1) % rig.cluster.size();
    rig.excused = Some(leaving);
    let (point, name) = (rig.arm(), rig.cluster.name(leaving));
    let data_dir = rig.cluster.node(rig.gateway).data_dir().to_owned();
    let remove = move || cluster_tests::admin::admin_at(&data_dir, &["nodes", "remove", &name]);
    let removal = tokio::task::spawn_blocking(remove);
    rig.strike_job(first_at(point).await).await;
    // Whatever the admin was told, the command was applied.
    removal.await.unwrap();
    let node = rig.cluster.node_mut(leaving);
    assert!(!node.end().await.success());
    std::fs::remove_dir_all(node.data_dir()).unwrap();
    node.run();
    assert!(
        node.ready_or_ended().await.is_some(),
        "an empty disk has become a member without a token"
    );
}

async fn while_the_log_grows<T>(rig: &Rig, step: impl Future<Output = T>) -> T {
    let entry = Request::delete(&format!("{BUCKET}/nothing"));
    let entries = wait::until_often("the step that needs a growing log", 2 * PATIENCE, || async {
        Err::<Infallible, _>(rig.ask(&entry).await.status.to_string())
    });
    tokio::select! {
        done = step => done,
        never = entries => match never {},
    }
}

/// Waits until no running node has this entry in its log.
async fn until_purged(rig: &Rig, index: f64) {
    for number in rig.serving() {
        let node = rig.cluster.node(number);
        wait::until("a log that begins later", PATIENCE, || async {
            let applied = node.metric(APPLIED).await.ok_or("no metrics")?;
            let kept = node
                .metric("holdfast_raft_log_entries")
                .await
                .ok_or("no metrics")?;
            (applied - kept > index)
                .then_some(())
                .ok_or(format!("{kept} of {applied} entries are kept"))
        })
        .await;
    }
}
