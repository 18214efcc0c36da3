//! A rotation in a node's file, after an admin's change or a restore.

use std::sync::Arc;

use node_cluster::settings::agreement::Agreement;
use node_config::{ClusterSettings, FileSource, SavedCluster};
use node_storage::testing::World;
use raft_types::Digest;
use raft_types::secrets::{ChangeSecrets, ReportFile};
use serde_json::{Value as Json, json};

use super::settings::{agreement, first};

fn file(key: &str) -> ClusterSettings {
    let document = json!({
        "backends": [{"name": "disk", "path": "/srv/holdfast"}],
        "buckets": [{"name": "data", "credentials": [{"access_key_id": key, "secret_access_key": "secret-of-the-key"}]}],
    });
    ClusterSettings::read(&document.to_string()).unwrap()
}

fn managed(old: Json, new: Json) -> ClusterSettings {
    let mut own = file("first");
    own.file = Arc::new(FileSource {
        cluster_keys: new,
        settings_file: Some("settings".into()),
        saved: SavedCluster {
            file_keys: Some(old),
            ..SavedCluster::default()
        },
        ..FileSource::default()
    });
    own
}

/// A node whose file has the key `first`, which an admin has made read-only.
async fn limited(world: &World) -> Agreement {
    let node = agreement(world, first(world));
    Box::pin(node.reach(&file("first"))).await.unwrap();
    let limit = node.edit(|json| json["buckets"][0]["credentials"][0]["actions"] = json!(["read"]));
    Box::pin(limit).await.unwrap();
    node
}

async fn expect_only_key(node: &Agreement, own: &ClusterSettings, id: &str) {
    Box::pin(node.reach(own)).await.unwrap();
    Box::pin(node.seed(own)).await.unwrap();
    let settings = node.present().unwrap().1.to_json().unwrap();
    let key = json!({"access_key_id": id, "secret_access_key": "secret-of-the-key", "actions": ["read"]});
    assert_eq!(settings["buckets"][0]["credentials"], json!([key]));
}

#[tokio::test]
async fn a_new_key_keeps_the_limits_in_both_modes() {
    let [old, new] = ["first", "second"].map(|key| file(key).to_json().unwrap());
    for own in [file("second"), managed(old, new)] {
        let world = World::new().await;
        let node = Box::pin(limited(&world)).await;
        expect_only_key(&node, &own, "second").await;
    }
}

#[tokio::test]
async fn a_new_list_in_a_managed_file_keeps_other_entries() {
    let world = World::new().await;
    let node = Box::pin(limited(&world)).await;
    let own = managed(json!({}), json!({"buckets": [{"name": "more"}]}));
    Box::pin(node.reach(&own)).await.unwrap();
    assert_eq!(node.present().unwrap().1.buckets.len(), 2);
}

#[tokio::test]
async fn only_a_rotation_replaces_the_key_of_a_restored_file() {
    let world = World::new().await;
    let node = Box::pin(limited(&world)).await;
    // As after a restore, no node has the accepted file.
    let report = ReportFile {
        node: node.node,
        fingerprint: Digest([1; 32]),
        content: None,
        settings: None,
    };
    let command = ChangeSecrets::ReportFile(Box::new(report)).command();
    world.metadata.execute(command).await.unwrap();

    let own = file("perhaps-revoked");
    expect_only_key(&node, &own, "first").await;
    let own = own.with_keys(&json!({"background": {"share": 0.7}})).unwrap();
    expect_only_key(&node, &own, "first").await;
    expect_only_key(&node, &file("third"), "third").await;
}

#[tokio::test]
async fn the_first_users_of_a_managed_file_end_the_key_from_init() {
    let users = |key: &str| {
        let user =
            json!({"access_key_id": key, "secret_access_key": "secret-of-the-key", "allowed_buckets": ["*"]});
        json!({"users": [user]})
    };
    let world = World::new().await;
    let node = agreement(&world, first(&world));
    let founded = file("first").with_keys(&users("from-init")).unwrap();
    Box::pin(node.reach(&founded)).await.unwrap();

    let own = managed(json!({}), users("own"));
    Box::pin(node.reach(&own)).await.unwrap();
    let (_, settings) = node.present().unwrap();
    assert_eq!(settings.users.len(), 1);
    assert_eq!(settings.users[0].credential.access_key_id, "own");
}
