//! Reconciling node configuration files with the cluster settings.

use std::sync::Arc;

use node_cluster::settings::agreement::{Agreed, Agreement, SettingsError};
use node_cluster::settings::standalone::check_root;
use node_cluster::settings::validator::{InvalidSettings, SettingsValidator, validate_level};
use node_config::{ClusterSettings, FileSource, Loader, SavedCluster};
use node_crypto::{ClusterSecret, SealError};
use node_storage::testing::{Fate, World, bytes};
use raft_machine::queries;
use raft_types::commands::RegisterNode;
use raft_types::records::SettingsRecord;
use raft_types::{Command, DiskId, FeatureLevel, NodeId, NodeName, Outcome};

fn file(users: &str) -> ClusterSettings {
    let yaml = format!("backends: [{{name: disk, path: /srv/holdfast, shared: true}}]\nusers: [{users}]\n");
    Loader::new().text("test", &yaml).load().unwrap().config.cluster
}

fn ann() -> ClusterSettings {
    file("{access_key: ann, secret_key: secret-of-ann, allowed_buckets: ['*']}")
}

fn bob() -> ClusterSettings {
    file("{access_key: bob, secret_key: secret-of-bob, allowed_buckets: [one, two]}")
}

fn eve() -> ClusterSettings {
    file("{access_key: eve, secret_key: secret-of-eve, create_buckets: true}")
}

fn secret(seed: u64) -> ClusterSecret {
    let bytes = bytes(seed, 32);
    ClusterSecret::new(bytes.as_ref().try_into().unwrap()).unwrap()
}

pub(super) fn agreement(world: &World, node: NodeId) -> Agreement {
    Agreement {
        metadata: world.metadata.clone(),
        node,
        secret: Arc::new(secret(1)),
        cache: Default::default(),
        rules: SettingsValidator::default(),
    }
}

pub(super) fn first(world: &World) -> NodeId {
    world.handle().identity().node
}

async fn second(world: &World) -> NodeId {
    let register = Command::RegisterNode(RegisterNode {
        name: NodeName::new("node-2").unwrap(),
        disk: DiskId([2; 16]),
        address: String::new(),
    });
    match world.metadata.execute(register).await.unwrap() {
        Outcome::NodeRegistered(node) => node,
        other => panic!("{other:?}"),
    }
}

fn kept(world: &World) -> SettingsRecord {
    queries::settings(&world.metadata.local()).unwrap().unwrap()
}

/// Whose settings hold: the first access key that they name.
fn users(agreed: &Agreed, own: &ClusterSettings) -> String {
    let settings = match agreed {
        Agreed::Own => own,
        Agreed::Others(others) => others,
    };
    settings.users[0].credential.access_key_id.clone()
}

/// What a node with this file goes by after a start.
async fn start(world: &World, node: NodeId, own: &ClusterSettings) -> (bool, String) {
    let agreed = agreement(world, node).reach(own).await.unwrap();
    (matches!(agreed, Agreed::Own), users(&agreed, own))
}

#[tokio::test]
async fn founder_config_is_stored_as_encrypted_settings() {
    let world = World::new().await;
    let node = first(&world);
    assert_eq!(start(&world, node, &ann()).await, (true, "ann".to_owned()));
    let kept = kept(&world);
    assert_eq!(kept.node, node);
    for word in ["secret-of-ann", "ann", "backends"] {
        let shows = kept
            .content
            .windows(word.len())
            .any(|part| part == word.as_bytes());
        assert!(!shows, "{word} stands in the state");
    }
    world.finish().await;
}

#[test]
fn a_missing_feature_level_names_the_key() {
    for (keys, level, expected) in [
        ("replication: {factor: 2}", 3, "replication.factor"),
        (
            "buckets: [{name: photos, quota_bytes: 1GiB}]",
            4,
            "buckets[0].quota_bytes",
        ),
        ("history: {window: 1h}", 5, "history.window"),
        ("alerts: {url: 'https://hook.invalid/x'}", 10, "alerts.url"),
        (
            "notifications: {max_backlog: 64MiB}",
            10,
            "notifications.max_backlog",
        ),
    ] {
        let settings = ClusterSettings::read(&format!("backends: [{{name: a, path: /a}}]\n{keys}")).unwrap();
        let refused = validate_level(&settings, FeatureLevel(level))
            .unwrap_err()
            .to_string();
        assert!(refused.contains(&format!("because of {expected}:")), "{refused}");
    }
}

#[test]
fn several_copies_wait_for_their_feature_level() {
    let copies = ClusterSettings::read("backends: [{name: a, path: /a}]\nreplication: {factor: 2}").unwrap();
    let refused = validate_level(&copies, FeatureLevel(3)).unwrap_err().to_string();
    assert!(
        refused.contains("level 4") && refused.contains("upgrade finalize"),
        "{refused}"
    );
    assert_eq!(validate_level(&copies, FeatureLevel(4)), Ok(()));
    assert_eq!(validate_level(&ann(), FeatureLevel::OLDEST), Ok(()));
}

#[tokio::test]
async fn a_mere_restart_offers_nothing() {
    let world = World::new().await;
    let node = first(&world);
    start(&world, node, &ann()).await;
    let before = kept(&world);
    // Whatever would be sent would fail.
    world.wire.next("ChangeSecrets", Fate::NotTaken);
    assert_eq!(start(&world, node, &ann()).await, (true, "ann".to_owned()));
    assert_eq!(kept(&world), before);
    let failed = agreement(&world, node).reach(&bob()).await;
    assert!(matches!(failed, Err(SettingsError::Execute(_))), "{failed:?}");
    world.finish().await;
}

#[tokio::test]
async fn a_file_that_was_changed_changes_the_settings() {
    let world = World::new().await;
    let node = first(&world);
    for own in [ann(), bob(), ann(), eve()] {
        let name = own.users[0].credential.access_key_id.clone();
        assert_eq!(start(&world, node, &own).await, (true, name));
    }
    world.finish().await;
}

#[tokio::test]
async fn an_offer_whose_answer_was_lost_is_found_at_the_next_start() {
    let world = World::new().await;
    let node = first(&world);
    start(&world, node, &ann()).await;
    world.wire.next("ChangeSecrets", Fate::AnswerLost);
    agreement(&world, node).reach(&bob()).await.unwrap_err();
    assert_eq!(start(&world, node, &bob()).await, (true, "bob".to_owned()));
    world.finish().await;
}

#[tokio::test]
async fn an_old_file_never_wins() {
    let world = World::new().await;
    let (one, two) = (first(&world), second(&world).await);
    start(&world, one, &ann()).await;
    assert_eq!(start(&world, two, &ann()).await, (true, "ann".to_owned()));
    // A rolling change: node 1 has the new file, node 2 restarts with the old one.
    assert_eq!(start(&world, one, &bob()).await, (true, "bob".to_owned()));
    for _ in 0..2 {
        assert_eq!(start(&world, two, &ann()).await, (false, "bob".to_owned()));
    }
    // Its turn comes: nothing is left to do.
    assert_eq!(start(&world, two, &bob()).await, (true, "bob".to_owned()));
    world.finish().await;
}

#[tokio::test]
async fn a_node_that_joins_with_another_file_goes_by_the_settings() {
    let world = World::new().await;
    let (one, two) = (first(&world), second(&world).await);
    start(&world, one, &ann()).await;
    assert_eq!(start(&world, two, &bob()).await, (false, "ann".to_owned()));
    // Another change of a file that never was the settings is for an operator to decide.
    assert_eq!(start(&world, two, &eve()).await, (false, "ann".to_owned()));
    assert_eq!(start(&world, one, &ann()).await, (true, "ann".to_owned()));
    world.finish().await;
}

/// The settings of a file that names these backends.
fn naming(backends: &str) -> ClusterSettings {
    let yaml = format!("backends: [{backends}]\nusers: []\n");
    Loader::new().text("test", &yaml).load().unwrap().config.cluster
}

const USED: &str = "{name: memory-1, path: /srv/used, shared: true}";
const OTHER: &str = "{name: other, path: /srv/other, shared: true}";

#[tokio::test]
async fn settings_omitting_a_nonempty_backend_are_rejected() {
    let world = World::new().await;
    let one = agreement(&world, first(&world));
    // Nothing lies there yet.
    one.reach(&naming(OTHER)).await.unwrap();
    one.reach(&naming(USED)).await.unwrap();
    let before = kept(&world);
    world.put("k", &bytes(1, 100)).await.unwrap();
    let refused = one.reach(&naming(OTHER)).await.unwrap_err();
    let words = refused.to_string();
    assert!(
        matches!(refused, SettingsError::Backends(_)) && words.contains("memory-1 holds 1 replicas"),
        "{words}"
    );
    assert_eq!(kept(&world), before);
    one.reach(&naming(&format!("{OTHER}, {USED}"))).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn stale_config_missing_a_new_backend_does_not_block_start() {
    let world = World::new().await;
    let one = agreement(&world, first(&world));
    let two = agreement(&world, second(&world).await);
    let (old, new) = (naming(OTHER), naming(&format!("{OTHER}, {USED}")));
    one.reach(&old).await.unwrap();
    two.reach(&old).await.unwrap();
    one.reach(&new).await.unwrap();
    world.put("k", &bytes(1, 100)).await.unwrap();
    // It goes by the settings of the cluster; and so does one that joins with such a file.
    assert!(matches!(two.reach(&old).await, Ok(Agreed::Others(_))));
    let users = "{access_key: ann, secret_key: secret-of-ann, allowed_buckets: ['*']}";
    assert!(matches!(two.reach(&file(users)).await, Ok(Agreed::Others(_))));
    world.finish().await;
}

#[tokio::test]
async fn unchanged_settings_must_also_list_nonempty_backends() {
    let world = World::new().await;
    let node = first(&world);
    start(&world, node, &ann()).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let refused = agreement(&world, node).reach(&ann()).await;
    assert!(matches!(refused, Err(SettingsError::Backends(_))), "{refused:?}");
    world.finish().await;
}

#[tokio::test]
async fn a_file_that_several_nodes_cannot_go_by_is_refused_and_changes_nothing() {
    let world = World::new().await;
    let one = agreement(&world, first(&world));
    one.reach(&naming(USED)).await.unwrap();
    let alone = naming(&format!("{USED}, {{name: own, path: /srv/own}}"));
    one.reach(&alone).await.unwrap();
    one.reach(&naming(USED)).await.unwrap();
    second(&world).await;
    let before = kept(&world);
    let refused = one.reach(&alone).await;
    assert!(
        matches!(
            refused,
            Err(SettingsError::Unfit(InvalidSettings::Unshared { nodes: 2, .. }))
        ),
        "{refused:?}"
    );
    assert_eq!(kept(&world), before);
    world.finish().await;
}

/// A file of so many users, whose last name has so many letters.
fn of_users(count: usize, letters: usize) -> Result<ClusterSettings, String> {
    let name = |n: usize| match n + 1 == count {
        true => "z".repeat(letters),
        false => format!("user-{n:05}"),
    };
    let users: Vec<_> = (0..count)
        .map(|n| {
            format!(
                "{{access_key: {name}, secret_key: secret-of-the-user, create_buckets: true}}",
                name = name(n)
            )
        })
        .collect();
    let yaml = format!(
        "backends: [{{name: disk, path: /srv}}]\nusers: [{}]\n",
        users.join(", ")
    );
    let loaded = Loader::new().text("test", &yaml).load();
    loaded
        .map(|loaded| loaded.config.cluster)
        .map_err(|problems| problems.to_string())
}

#[tokio::test]
async fn settings_size_limit_is_exact() {
    let limit = raft_types::limits::SETTINGS_SIZE - node_crypto::SEALED_OVERHEAD;
    let length = |count| of_users(count, 1).map(|settings| settings.document().len());
    let (few, more) = (length(100).unwrap(), length(101).unwrap());
    let count = 100 + (limit - few) / (more - few);
    let letters = 1 + limit - length(count).unwrap();
    let longest = of_users(count, letters).unwrap();
    assert_eq!(longest.document().len(), limit);
    let world = World::new().await;
    assert!(matches!(
        agreement(&world, first(&world)).reach(&longest).await,
        Ok(Agreed::Own)
    ));
    let refused = of_users(count, letters + 1).unwrap_err();
    assert!(
        refused.starts_with(&format!("the cluster-wide settings take {} bytes", limit + 1)),
        "{refused}"
    );
    world.finish().await;
}

#[tokio::test]
async fn settings_under_another_secret_are_not_taken_for_ours() {
    let world = World::new().await;
    let node = first(&world);
    start(&world, node, &ann()).await;
    let two = Agreement {
        secret: Arc::new(secret(2)),
        ..agreement(&world, second(&world).await)
    };
    let refused = two.reach(&ann()).await;
    assert!(
        matches!(refused, Err(SettingsError::Secret(SealError::NotAuthentic))),
        "{refused:?}"
    );
    world.finish().await;
}

#[tokio::test]
async fn only_a_single_node_reseals_settings_with_a_new_secret() {
    let world = World::new().await;
    let under = |seed| Agreement {
        secret: Arc::new(secret(seed)),
        ..agreement(&world, first(&world))
    };
    for seed in [1, 2] {
        assert!(matches!(under(seed).reach(&ann()).await, Ok(Agreed::Own)));
    }
    second(&world).await;
    let before = kept(&world);
    let refused = under(3).reach(&ann()).await;
    assert!(matches!(refused, Err(SettingsError::Secret(_))), "{refused:?}");
    assert_eq!(kept(&world), before);
    world.finish().await;
}

fn environment(key: &str, secret: &str, bucket: &str) -> ClusterSettings {
    let config = serde_json::json!({
        "backends": [{"name": "disk", "path": "/srv/holdfast"}],
        "users": [{"name": "root", "access_key": key, "secret_key": secret, "allowed_buckets": ["*"]}],
        "buckets": [{"name": bucket}],
    });
    let loader = Loader::new().text("test", &config.to_string()).standalone();
    loader.load().unwrap().config.cluster
}

#[tokio::test]
async fn standalone_rotates_after_an_apply() {
    let world = World::new().await;
    let node = agreement(&world, first(&world));
    node.reach(&environment("ann", "old-secret", "one"))
        .await
        .unwrap();
    let apply = node.edit(|json| json["buckets"][0]["versioning"] = "enabled".into());
    Box::pin(apply).await.unwrap();
    for key in ["ann", "bob"] {
        let own = environment(key, "new-$${secret}", "two");
        node.reach(&own).await.unwrap();
        let (revision, present) = node.present().unwrap();
        assert_eq!(present.users.len(), 1);
        let root = &present.users[0].credential;
        assert_eq!(root.access_key_id, key);
        assert_eq!(root.secret_access_key.expose(), "new-${secret}");
        assert_eq!(present.buckets.len(), 2);
        assert_eq!(present.declared_buckets.len(), 1);
        node.reach(&own).await.unwrap();
        assert_eq!(node.revision().unwrap(), revision);
    }
}

#[tokio::test]
async fn a_file_replaces_standalone_after_an_apply() {
    let world = World::new().await;
    let node = agreement(&world, first(&world));
    node.reach(&environment("eve", "old-secret", "one"))
        .await
        .unwrap();
    let apply = node.edit(|json| json["garbage"]["min_age"] = "7s".into());
    Box::pin(apply).await.unwrap();
    node.reach(&environment("eve", "new-secret", "one"))
        .await
        .unwrap();
    node.reach(&ann()).await.unwrap();
    let (_, present) = node.present().unwrap();
    assert_eq!(present.users.len(), 1);
    assert_eq!(present.users[0].credential.access_key_id, "ann");
    assert_eq!(present.garbage.min_age.as_secs(), 7);
}

#[test]
fn standalone_keeps_its_root_user() {
    let own = environment("ann", "secret-of-ann", "one");
    assert!(check_root(&own, &environment("ann", "secret-of-ann", "two")).is_ok());
    assert!(check_root(&own, &environment("ann", "other-secret", "one")).is_err());
    assert!(check_root(&own, &ann()).is_err());
    assert!(check_root(&ann(), &bob()).is_ok());
}

#[tokio::test]
async fn a_rotated_secret_takes_effect_after_an_admins_change() {
    let world = World::new().await;
    let one = agreement(&world, first(&world));
    let two = agreement(&world, second(&world).await);
    let version = |n: u8| {
        file(&format!(
            "{{access_key: ann, secret_key: secret-number-{n}, allowed_buckets: ['*']}}"
        ))
    };
    one.reach(&version(1)).await.unwrap();
    two.reach(&version(1)).await.unwrap();
    Box::pin(one.edit(|json| json["buckets"] = serde_json::json!([{"name": "added"}])))
        .await
        .unwrap();
    // The third file is stale.
    for (node, own, expected) in [
        (&one, 2, 2),
        (&one, 3, 3),
        (&two, 2, 3),
        (&two, 3, 3),
        (&two, 4, 4),
    ] {
        node.reach(&version(own)).await.unwrap();
        let (_, present) = node.present().unwrap();
        let secret = present.users[0].credential.secret_access_key.expose();
        assert_eq!(secret, format!("secret-number-{expected}"));
        assert_eq!(present.buckets.len(), 1);
    }
}

#[tokio::test]
async fn a_conflict_fails_a_reload_but_not_a_start() {
    let world = World::new().await;
    let node = agreement(&world, first(&world));
    node.reach(&ann()).await.unwrap();
    // Two users cannot have the same key id.
    let add = |json: &mut serde_json::Value, name: &str| {
        let mut user = bob().to_json().unwrap()["users"][0].take();
        user["name"] = name.into();
        json["users"].as_array_mut().unwrap().push(user);
    };
    Box::pin(node.edit(|json| add(json, "of-admin"))).await.unwrap();
    let before = kept(&world);
    let own = ann().edited(|json| add(json, "of-file")).unwrap();
    assert!(matches!(node.reach(&own).await, Err(SettingsError::Conflict(_))));
    assert!(matches!(node.reach_at_start(&own).await, Ok(Agreed::Others(_))));
    assert_eq!(kept(&world), before);
    // A corrected file is not stale.
    let agreed = node.reach(&eve()).await.unwrap();
    assert_eq!(users(&agreed, &eve()), "eve");
}

#[tokio::test]
async fn a_managed_file_rotates_a_secret_and_keeps_an_admins_user() {
    let world = World::new().await;
    let node = agreement(&world, first(&world));
    let version = |n: u8| {
        file(&format!(
            "{{access_key: ann, secret_key: secret-number-{n}, allowed_buckets: ['*']}}"
        ))
    };
    node.reach(&version(1)).await.unwrap();
    let added = bob().to_json().unwrap()["users"][0].take();
    Box::pin(node.edit(|json| json["users"].as_array_mut().unwrap().push(added.clone())))
        .await
        .unwrap();
    // The third edit is stale.
    for (old, new, expected) in [(1, 2, 2), (2, 3, 3), (1, 2, 3)] {
        let mut own = version(new);
        own.file = Arc::new(FileSource {
            cluster_keys: own.to_json().unwrap(),
            settings_file: Some("settings".into()),
            saved: SavedCluster {
                file_keys: Some(version(old).to_json().unwrap()),
                ..SavedCluster::default()
            },
            ..FileSource::default()
        });
        node.reach(&own).await.unwrap();
        let (_, present) = node.present().unwrap();
        let secret = present.users[0].credential.secret_access_key.expose();
        assert_eq!(secret, format!("secret-number-{expected}"));
        assert_eq!(present.users.len(), 2);
    }
}

#[tokio::test]
async fn settings_are_parsed_once_per_change() {
    let world = World::new().await;
    let node = agreement(&world, first(&world));
    node.reach(&ann()).await.unwrap();
    let read = || node.shared_in(&world.metadata.local()).unwrap().1;
    assert!(Arc::ptr_eq(&read(), &read()));

    let earlier = world.metadata.local();
    node.reach(&bob()).await.unwrap();
    assert_eq!(read().users[0].credential.access_key_id, "bob");
    let (_, old) = node.shared_in(&earlier).unwrap();
    assert_eq!(old.users[0].credential.access_key_id, "ann");
}
