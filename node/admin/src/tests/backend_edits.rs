//! The `Backends` service.

use std::path::Path;
use std::sync::Arc;

use api_admin::proto::backends_server::Backends;
use api_admin::proto::{BackendEdit, BackendSelection};
use node_config::FileSource;
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_types::Command;
use raft_types::commands::DrainBackend;
use raft_types::records::DrainGoal;
use serde_json::json;

use super::users::request;
use super::{admin_service, file};
use crate::Administrator;
use crate::base::service::Seen;
use crate::handlers::backend_edits::shown_entry;

const BACKENDS: &str = "
backends:
  - {name: memory-1, type: memory}
  - {name: memory-2, type: memory, quota_bytes: 100KiB}
";

/// Two backends, and 1 MiB on the first.
async fn cluster(is_managed: bool) -> (World, Administrator) {
    Box::pin(cluster_of(BACKENDS, is_managed)).await
}

async fn cluster_of(settings: &str, is_managed: bool) -> (World, Administrator) {
    let world = Box::pin(World::with(Options {
        backends: 2,
        ..Options::default()
    }))
    .await;
    world.put("a", &bytes(1, 1 << 20)).await.unwrap();
    let service = admin_service(&world);
    service.config.lock().cluster.file = Arc::new(FileSource {
        settings_file: is_managed.then(|| "/unused".into()),
        ..FileSource::default()
    });
    Box::pin(service.agreement.reach(&file(settings))).await.unwrap();
    let admin = Administrator::default();
    admin.open(service);
    (world, admin)
}

fn edit(name: &str, items: &str) -> BackendEdit {
    BackendEdit {
        name: name.to_owned(),
        set: items.split(' ').map(str::to_owned).collect(),
        ..BackendEdit::default()
    }
}

fn directory(path: &Path) -> BackendEdit {
    edit("nas", &format!("path={} quota_bytes=1GiB", path.display()))
}

async fn revision(admin: &Administrator) -> u64 {
    admin.service().unwrap().settings().await.unwrap().revision
}

#[tokio::test]
async fn add_tries_the_location_and_creates_the_record() {
    let (world, admin) = cluster(true).await;
    let folder = tempfile::tempdir().unwrap();
    let before = revision(&admin).await;
    let missing = directory(&folder.path().join("missing"));
    let refused = admin.add_backend(request(missing)).await.unwrap_err();
    assert!(refused.message().starts_with("nothing was changed"), "{refused}");

    let mut dry_run = directory(folder.path());
    dry_run.dry_run = true;
    assert!(
        !admin
            .add_backend(request(dry_run))
            .await
            .unwrap()
            .get_ref()
            .applied
    );
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
    assert_eq!(revision(&admin).await, before);

    let added = admin
        .add_backend(request(directory(folder.path())))
        .await
        .unwrap();
    assert!(added.get_ref().applied);
    assert_eq!(added.get_ref().limits[0].amount, 1 << 30);
    let row = queries::backend_by_name(&world.metadata.local(), &"nas".parse().unwrap());
    assert!(row.unwrap().is_some());
    let again = admin
        .add_backend(request(directory(folder.path())))
        .await
        .unwrap_err();
    assert!(again.message().contains("backends set nas"), "{again}");
    world.shutdown().await;
}

#[tokio::test]
async fn drained_backend_is_not_named_as_a_target() {
    let (world, admin) = cluster(true).await;
    let drain = Command::DrainBackend(DrainBackend {
        backend: world.backends[1].id,
        goal: DrainGoal::Empty,
        keep: 1,
    });
    world.metadata.execute(drain).await.unwrap();
    let all = BackendSelection {
        all: true,
        dry_run: true,
        ..BackendSelection::default()
    };
    let selected = admin.use_backends(request(all)).await.unwrap().into_inner();
    assert_eq!(selected.backends, ["memory-1"]);

    let folder = tempfile::tempdir().unwrap();
    let added = admin
        .add_backend(request(directory(folder.path())))
        .await
        .unwrap();
    let purpose = added.into_inner().purpose;
    assert!(purpose.contains("backends: memory-1, nas."), "{purpose}");
    world.shutdown().await;
}

#[tokio::test]
async fn form_is_outdated_only_by_a_change_to_its_backend() {
    let (world, admin) = cluster(true).await;
    let shown = admin.service().unwrap().settings().await.unwrap().yaml;
    let entry = shown_entry(&shown, "memory-1").unwrap();
    let seen = Seen(Some(queries::revision_of(entry.to_string())));
    let from_form = |items: &str| {
        let mut request = request(edit("memory-1", items));
        request.extensions_mut().insert(seen);
        request
    };
    let other = edit("memory-2", "quota_bytes=1GiB");
    admin.update_backend(request(other)).await.unwrap();
    admin.update_backend(from_form("quota_bytes=2GiB")).await.unwrap();
    let refused = admin
        .update_backend(from_form("quota_bytes=3GiB"))
        .await
        .unwrap_err();
    assert!(refused.message().contains(Seen::STALE), "{refused}");
    world.shutdown().await;
}

/// The settings that `init` writes for one disk.
const ONE_DISK: &str = "backends:\n  - {name: memory-1, type: node, node: one, path: /srv/disk}\n";

/// The bytes that adding a directory would copy, and the warnings.
async fn planned_copy(admin: &Administrator, items: &str, keep_factor: bool) -> (Option<u64>, String) {
    let folder = tempfile::tempdir().unwrap();
    let mut edit = edit("nas", &format!("path={} {items}", folder.path().display()));
    edit.dry_run = true;
    edit.keep_factor = keep_factor;
    let (added, warnings) = node_cluster::warnings::collect(admin.add_backend(request(edit))).await;
    let added = added.unwrap().into_inner();
    let is_raised = added
        .changes
        .iter()
        .any(|change| change.key == "replication.factor");
    assert_eq!(is_raised, added.second_replica_bytes.is_some());
    (added.second_replica_bytes, warnings.concat())
}

#[tokio::test]
async fn add_raises_the_initial_factor_if_the_data_fits() {
    let (world, admin) = Box::pin(cluster_of(&format!("disk_reserve: 1MiB\n{ONE_DISK}"), true)).await;
    for (items, limit) in [
        ("quota_bytes=1100KiB", "the quota"),
        ("ingress_byte_limit=1MiB", "ingress limit"),
    ] {
        let (copied, warnings) = planned_copy(&admin, items, false).await;
        assert_eq!(copied, None);
        assert!(
            warnings.contains("keep one replica") && warnings.contains(limit),
            "{warnings}"
        );
    }
    let (copied, warnings) = planned_copy(&admin, "quota_bytes=1GiB", false).await;
    assert!(copied.is_some() && !warnings.contains("replica"), "{warnings}");
    assert_eq!(planned_copy(&admin, "quota_bytes=1GiB", true).await.0, None);
    assert_eq!(planned_copy(&admin, "offsite=true", false).await.0, None);

    let folder = tempfile::tempdir().unwrap();
    let added = admin
        .add_backend(request(directory(folder.path())))
        .await
        .unwrap();
    let stored = queries::backend_counters(&world.metadata.local(), world.backends[0].id).unwrap();
    assert_eq!(added.get_ref().second_replica_bytes, Some(stored.stored_bytes));
    let shown = admin.service().unwrap().settings().await.unwrap().yaml;
    assert!(shown.contains("factor: 2"), "{shown}");
    world.shutdown().await;
}

#[tokio::test]
async fn add_keeps_a_factor_that_init_has_not_chosen() {
    for (settings, file_keys) in [
        (
            format!("{ONE_DISK}  - {{name: pooled, path: /mnt/pooled, shared: true}}"),
            json!(null),
        ),
        (
            format!("{ONE_DISK}storage_classes: [{{name: STANDARD, replication_factor: 1}}]"),
            json!(null),
        ),
        (
            "backends: [{name: memory-1, path: /srv/disk}]".to_owned(),
            json!(null),
        ),
        (ONE_DISK.to_owned(), json!({"replication": {"factor": 1}})),
    ] {
        let (world, admin) = Box::pin(cluster_of(&settings, true)).await;
        admin.service().unwrap().config.lock().cluster.file = Arc::new(FileSource {
            settings_file: Some("/unused".into()),
            cluster_keys: file_keys,
            ..FileSource::default()
        });
        let (copied, _) = planned_copy(&admin, "quota_bytes=1GiB", false).await;
        assert_eq!(copied, None, "{settings}");
        world.shutdown().await;
    }
}

#[tokio::test]
async fn unmanaged_settings_yield_yaml_without_the_secret() {
    let (world, admin) = cluster(false).await;
    let before = revision(&admin).await;
    let items =
        "endpoint=http://127.0.0.1:1 bucket=b access_key_id=key secret_access_key=canary offsite=true";
    let added = admin.add_backend(request(edit("cloud", items))).await.unwrap();
    let yaml = added.into_inner().yaml;
    for (part, is_expected) in [
        ("name: cloud", true),
        ("offsite: cloud", true),
        ("canary", false),
        ("memory", false),
    ] {
        assert_eq!(yaml.contains(part), is_expected, "{part}: {yaml}");
    }
    assert_eq!(revision(&admin).await, before);
    world.shutdown().await;
}

#[tokio::test]
async fn reset_of_the_usage_needs_consent() {
    let (world, admin) = cluster(true).await;
    // On the last day of a month, every billing day is in the same billing month.
    let now = world.metadata.agreed_now().0;
    let late = file("backends: [{name: a, type: memory, billing_day: 31}]");
    let billing = &late.budgets.values().next().unwrap().billing;
    let resets = billing.month_at(now) != node_common::Billing::default().month_at(now);

    let before = revision(&admin).await;
    let mut change = edit("memory-1", "billing_day=31");
    let asked = admin
        .update_backend(request(change.clone()))
        .await
        .unwrap()
        .into_inner();
    assert_eq!((asked.resets_usage, asked.applied), (resets, !resets));
    assert_eq!(revision(&admin).await == before, resets);
    change.accept_usage_reset = true;
    assert!(
        admin
            .update_backend(request(change))
            .await
            .unwrap()
            .get_ref()
            .applied
    );
    world.shutdown().await;
}

#[tokio::test]
async fn use_warns_that_it_edits_no_config_file() {
    for is_managed in [true, false] {
        let (world, admin) = cluster(is_managed).await;
        let mut selection = BackendSelection::default();
        selection.backends.push("memory-1".to_owned());
        let (selected, warnings) =
            node_cluster::warnings::collect(admin.use_backends(request(selection))).await;
        selected.unwrap();
        let is_warned = warnings.iter().any(|line| line.contains("every node's file"));
        assert_eq!(is_warned, !is_managed, "{warnings:?}");
        world.shutdown().await;
    }
}

#[tokio::test]
async fn use_needs_enough_quota() {
    let (world, admin) = cluster(true).await;
    let mut selection = BackendSelection::default();
    selection.backends.push("memory-2".to_owned());
    let refused = admin.use_backends(request(selection.clone())).await.unwrap_err();
    assert!(refused.message().contains("allow 100 KiB"), "{refused}");

    let raise = edit("memory-2", "quota_bytes=10MiB");
    admin.update_backend(request(raise)).await.unwrap();
    let selected = admin.use_backends(request(selection)).await.unwrap().into_inner();
    assert_eq!(selected.backends, ["memory-2"]);
    assert_eq!(selected.preview.unwrap().moved_blobs, 1);
    let shown = admin.service().unwrap().settings().await.unwrap().yaml;
    assert!(shown.contains("STANDARD"), "{shown}");
    world.shutdown().await;
}
