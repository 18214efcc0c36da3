//! Showing and replacing the cluster settings.

use api_admin::AdminCaller;
use api_admin::proto::{ApplyMode, ApplySettingsRequest};
use node_backend::identity::Identity;
use node_backend::{BackendKey, KeyPrefix};
use node_config::ClusterSettings;
use node_storage::testing::{Options, World, bytes};
use raft_types::{BackendId, BackendNonce, ClusterId};

use super::{admin_service, file};
use crate::AdminService;
use crate::base::error::Error;

const USED: &str = "{name: memory-1, type: memory}";

fn with_users(users: &str) -> ClusterSettings {
    file(&format!("backends: [{USED}]\nusers: [{users}]\n"))
}

fn ann() -> ClusterSettings {
    with_users("{access_key: ann, secret_key: canary-of-ann, allowed_buckets: ['*']}")
}

fn bob() -> ClusterSettings {
    with_users("{access_key: bob, secret_key: canary-of-bob, allowed_buckets: ['*']}")
}

async fn apply(
    admin_service: &AdminService,
    new: &ClusterSettings,
    seen: u64,
    mode: ApplyMode,
) -> Result<api_admin::proto::SettingsApplied, Error> {
    let request = ApplySettingsRequest {
        yaml: String::from_utf8(new.document().to_vec()).unwrap(),
        seen,
        mode: mode.into(),
        wait_ms: 0,
    };
    admin_service
        .apply_settings(&AdminCaller::local(None), request)
        .await
}

#[tokio::test]
async fn settings_are_replaced_where_they_are_those_that_the_admin_has_seen() {
    let world = World::new().await;
    let admin_service = admin_service(&world);
    admin_service.agreement.reach(&ann()).await.unwrap();
    let shown = admin_service.settings().await.unwrap();
    assert_eq!(shown.taken_by, "node-1");
    assert!(
        shown.yaml.contains("ann") && !shown.yaml.contains("canary"),
        "{}",
        shown.yaml
    );

    let looked = apply(&admin_service, &bob(), shown.revision, ApplyMode::Preview)
        .await
        .unwrap();
    let keys: Vec<_> = looked.changes.iter().map(|change| change.key.as_str()).collect();
    assert_eq!(keys, ["users[ann]", "users[bob]"]);
    assert!(!format!("{looked:?}").contains("canary"), "{looked:?}");
    assert_eq!(admin_service.settings().await.unwrap(), shown);

    let applied = apply(&admin_service, &bob(), shown.revision, ApplyMode::Replace)
        .await
        .unwrap();
    assert!(applied.revision > shown.revision);
    assert_eq!((applied.changes, applied.at_restart.len()), (looked.changes, 0));
    // No node reports having applied the settings.
    assert_eq!(applied.waiting_for, ["node-1"]);
    assert!(admin_service.settings().await.unwrap().yaml.contains("bob"));

    let repeated = apply(&admin_service, &bob(), shown.revision, ApplyMode::Replace).await;
    assert_eq!(repeated.unwrap().revision, applied.revision);
    let late = apply(&admin_service, &ann(), shown.revision, ApplyMode::Replace).await;
    assert!(matches!(late, Err(Error::Changed(_))), "{late:?}");
    // The node's file is unchanged, so it does not override the settings at the next start.
    admin_service.agreement.reach(&ann()).await.unwrap();
    assert!(admin_service.settings().await.unwrap().yaml.contains("bob"));
    // A file that matches the admin's settings has no drift.
    let own = admin_service.agreement.reach(&bob()).await.unwrap();
    assert!(
        matches!(own, node_cluster::settings::agreement::Agreed::Own),
        "{own:?}"
    );
    drop(admin_service);
    world.finish().await;
}

#[tokio::test]
async fn settings_that_would_do_harm_are_refused_and_change_nothing() {
    let world = World::new().await;
    let admin_service = admin_service(&world);
    admin_service.agreement.reach(&ann()).await.unwrap();
    world.put("k", &bytes(1, 100)).await.unwrap();
    let before = admin_service.settings().await.unwrap();
    let other = file("backends: [{name: other, type: memory}]\n");
    let reserved = file(&format!("backends: [{USED}]\n")).document().to_vec();
    let reserved = format!(
        "{}buckets:\n  - name: metrics\n",
        String::from_utf8(reserved).unwrap()
    );
    let reserved = ClusterSettings::read(&reserved).unwrap();
    let sealed = format!("backends: [{USED}]\nencryption: {{enabled: true}}\n");
    let sealed = ClusterSettings::read(&sealed).unwrap();
    for (new, expected) in [
        (other, "backend memory-1 holds 1 replicas"),
        (reserved, "the bucket name metrics is reserved"),
        (sealed, "this node has no master key"),
    ] {
        let refused = apply(&admin_service, &new, before.revision, ApplyMode::Replace)
            .await
            .unwrap_err();
        assert!(refused.to_string().contains(expected), "{refused:?}");
    }
    let nonsense = ApplySettingsRequest {
        yaml: "backends: nonsense".to_owned(),
        seen: before.revision,
        mode: ApplyMode::Replace.into(),
        wait_ms: 0,
    };
    let invalid = admin_service
        .apply_settings(&AdminCaller::local(None), nonsense)
        .await;
    assert!(matches!(invalid, Err(Error::Invalid(_))), "{invalid:?}");
    assert_eq!(admin_service.settings().await.unwrap(), before);
    drop(admin_service);
    world.finish().await;
}

#[tokio::test]
async fn an_empty_backend_stays_in_the_settings_unless_it_never_became_active() {
    let world = World::with(Options::two_copies()).await;
    let admin_service = admin_service(&world);
    let both = format!("{USED}, {{name: memory-2, type: memory}}");
    let all = file(&format!("backends: [{both}, {{name: mistyped, type: memory}}]\n"));
    // An omission that the current settings already have does not block a change.
    admin_service.agreement.reach(&ann()).await.unwrap();
    admin_service.agreement.validate(&bob()).unwrap();

    admin_service.agreement.reach(&all).await.unwrap();
    node_cluster::attachment::open::enter_backend(&world.metadata, &all.backends[2])
        .await
        .unwrap();
    admin_service
        .agreement
        .validate(&file(&format!("backends: [{both}]\n")))
        .unwrap();
    let seen = admin_service.agreement.revision().unwrap();
    let refused = apply(&admin_service, &ann(), seen, ApplyMode::Replace).await;
    assert!(
        matches!(&refused, Err(Error::Refused(why)) if why.contains("backends remove memory-2")),
        "{refused:?}"
    );
    drop(admin_service);
    world.shutdown().await;
}

#[tokio::test]
async fn plaintext_and_orphaned_buckets_need_consent() {
    let world = World::new().await;
    let service = admin_service(&world);
    let buckets = raft_machine::queries::buckets_after(&world.metadata.local(), None, 1).unwrap();
    let mut owning = ann();
    owning.users[0].name = buckets[0].1.owner.clone();
    let encrypted =
        ClusterSettings::read(&format!("backends: [{USED}]\nencryption: {{enabled: true}}\n")).unwrap();
    for (old, expected) in [(owning, "lose their owner"), (encrypted, "turns encryption off")] {
        let effect = service.redundancy_effect(&old, &bob(), None).await.unwrap();
        assert!(effect.lowers);
        assert!(effect.moves.unwrap().warnings.concat().contains(expected));
    }
}

#[tokio::test]
async fn dropping_the_choice_of_providers_lowers_protection() {
    let world = World::new().await;
    let backends = format!("backends: [{USED}, {{name: east, path: /mnt/east, shared: true}}]\n");
    let old = format!("{backends}storage_classes: [{{name: STANDARD, backends: [east]}}]");
    let old = ClusterSettings::read(&old).unwrap();
    let new = ClusterSettings::read(&backends).unwrap();
    let service = admin_service(&world);
    let effect = service.redundancy_effect(&old, &new, None).await.unwrap();
    assert!(effect.lowers);
    assert!(
        effect
            .moves
            .unwrap()
            .warnings
            .concat()
            .contains("no longer limited to providers")
    );
}

#[tokio::test]
async fn a_new_backend_of_another_cluster_is_refused() {
    let world = World::new().await;
    let service = admin_service(&world);
    let folder = tempfile::tempdir().unwrap();
    let old = file(&format!("backends: [{USED}]"));
    let path = folder.path().display();
    let new = file(&format!(
        "backends: [{USED}, {{name: added, path: '{path}', shared: true}}]"
    ));
    service
        .try_backends(&old, &new, &[], ApplyMode::Replace)
        .await
        .unwrap();

    let foreign = Identity {
        cluster: ClusterId([9; 16]),
        incarnation: world.identity.incarnation,
        backend: BackendId(1),
        nonce: BackendNonce([9; 16]),
    };
    let key = BackendKey::identity(&KeyPrefix::root()).unwrap();
    let identity_file = folder.path().join(key.as_str());
    std::fs::create_dir_all(identity_file.parent().unwrap()).unwrap();
    std::fs::write(identity_file, foreign.to_string()).unwrap();
    let refused = service
        .try_backends(&old, &new, &[], ApplyMode::Replace)
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("another `prefix`"), "{refused}");
    world.finish().await;
}

#[tokio::test]
async fn editing_a_quota_of_another_bucket_id_warns() {
    let world = Box::pin(World::new()).await;
    let service = admin_service(&world);
    let with_quota = |keys: &str| {
        file(&format!(
            "backends: [{USED}]\nbuckets: [{{name: bucket, limits_only: true, {keys}}}]\n"
        ))
    };
    let stale = with_quota("quota_bytes: 10, quota_bucket_id: 99");
    Box::pin(service.agreement.reach(&stale)).await.unwrap();
    let seen = service.settings().await.unwrap().revision;
    for (keys, warns) in [
        ("quota_bytes: 10, quota_bucket_id: 99", false),
        ("quota_bytes: 20, quota_bucket_id: 99", true),
        ("quota_bytes: 20", false),
    ] {
        let new = with_quota(keys);
        let preview = Box::pin(apply(&service, &new, seen, ApplyMode::Preview));
        let (result, warnings) = node_cluster::warnings::collect(preview).await;
        result.unwrap();
        assert_eq!(
            warnings.concat().contains("does not limit bucket bucket"),
            warns,
            "{keys}"
        );
    }
    world.shutdown().await;
}

#[tokio::test]
async fn only_a_new_webhook_is_refused_for_its_port() {
    let world = Box::pin(World::new()).await;
    let service = admin_service(&world);
    let with_ports = |endpoint: u32, target: u32| {
        file(&format!(
            "backends: [{USED}]\n\
             notifications: {{endpoints: [{{url: 'https://a.test:{endpoint}/canary', events: ['*']}}]}}\n\
             targets: [{{name: hook, type: webhook, endpoint: 'https://b.test:{target}/canary'}}]\n"
        ))
    };
    let stored = with_ports(70_000, 443);
    let reread = ClusterSettings::read(str::from_utf8(stored.document()).unwrap()).unwrap();
    assert!(reread.warnings.concat().contains("invalid port"));
    Box::pin(service.agreement.reach(&stored)).await.unwrap();
    service.agreement.validate(&with_ports(70_000, 65_535)).unwrap();
    for (new, host) in [
        (with_ports(65_536, 443), "a.test"),
        (with_ports(443, 65_536), "b.test"),
    ] {
        let refusal = service.agreement.validate(&new).unwrap_err().to_string();
        assert!(
            refusal.contains(&format!("{host} has an invalid port")),
            "{refusal}"
        );
        assert!(!refusal.contains("canary"), "{refusal}");
    }
    world.shutdown().await;
}
