//! The `Classes` service, and drains that a class forbids.

use api_admin::AdminCaller;
use api_admin::proto::classes_server::Classes;
use api_admin::proto::{
    BackendAction, ChangeBackendRequest, ClassChange, ClassList, ListClassesRequest, ListShardsRequest,
    PreviewTransitionsRequest,
};
use api_s3::documents::DAY_MILLIS;
use node_common::findings::Code;
use node_planner::repair::Hold;
use node_storage::jobs::JobId;
use node_storage::node_report::About;
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_types::Command;
use raft_types::commands::MarkSuspect;
use raft_types::records::{BackendState, StorageClass};

use super::findings::shows;
use super::status::received;
use super::users::request;
use super::{admin_service, file};
use crate::Administrator;
use crate::status::Facts;
use crate::status::health::Findings;

const BACKENDS: &str = "
replication: {factor: 1}
backends:
  - {name: memory-1, type: memory, price: {storage_gb: 1}}
  - {name: memory-2, type: memory}
  - {name: memory-3, type: memory}
";
const SIZE: u64 = 1 << 20;

/// Three backends, and one object on the first.
async fn cluster() -> (World, Administrator) {
    let world = Box::pin(World::with(Options {
        backends: 3,
        ..Options::default()
    }))
    .await;
    world.put("a", &bytes(1, SIZE as usize)).await.unwrap();
    let service = admin_service(&world);
    Box::pin(service.agreement.reach(&file(BACKENDS))).await.unwrap();
    let admin = Administrator::default();
    admin.open(service);
    (world, admin)
}

fn coded(name: &str, erasure: &str) -> ClassChange {
    ClassChange {
        name: name.to_owned(),
        erasure: Some(erasure.to_owned()),
        erasure_min_size: Some(4096),
        ..ClassChange::default()
    }
}

fn define(world: &World, class: &str) {
    let settings = file(&format!("{BACKENDS}storage_classes: [{class}]"));
    world.change_policy(|policy| policy.classes = settings.classes);
}

async fn list(admin: &Administrator) -> ClassList {
    let response = admin.list_classes(request(ListClassesRequest::default())).await;
    response.unwrap().into_inner()
}

#[tokio::test]
async fn dry_run_shows_the_effect_and_changes_nothing() {
    let (world, admin) = cluster().await;
    let preview = admin.preview_class(request(coded("STANDARD", "2+1"))).await;
    let preview = preview.unwrap().into_inner();
    assert_eq!(
        (preview.survivable_before, preview.survivable_after),
        (Some(0), Some(1))
    );
    for backend in &preview.backends {
        assert!(
            (SIZE / 2..SIZE * 6 / 10).contains(&backend.bytes_after),
            "{backend:?}"
        );
    }
    let warnings = preview.warnings.concat();
    assert!(warnings.contains("MiB at the peak"), "{warnings}");
    assert!(warnings.contains("garbage.min_age (5"), "{warnings}");
    let priced = &preview.backends[0];
    assert!(priced.monthly_cost_after < priced.monthly_cost_before);
    assert!(priced.egress_bytes >= SIZE);
    assert!(list(&admin).await.classes.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn preview_says_what_encoding_costs_each_new_gib() {
    const GIB: u64 = 1 << 30;
    let (world, admin) = cluster().await;
    // No stored object is in this class.
    let preview = admin.preview_class(request(coded("GLACIER", "2+1"))).await;
    let preview = preview.unwrap().into_inner();
    assert_eq!(preview.encoding.len(), 1, "{preview:?}");
    let encoding = &preview.encoding[0];
    assert_eq!(encoding.storage_class, "GLACIER");
    // The replica is read, and then three shards of half its size.
    assert!(
        (GIB * 5 / 2..GIB * 13 / 5).contains(&encoding.egress_bytes),
        "{encoding:?}"
    );
    assert!(
        (GIB * 3 / 2..GIB * 8 / 5).contains(&encoding.ingress_bytes),
        "{encoding:?}"
    );
    // Each of 128 blobs takes five GETs, three PUTs and three HEADs. Each backend gets at most one batch of deletes.
    assert!((1409..=1411).contains(&encoding.requests), "{encoding:?}");
    assert_eq!(encoding.cost, Some(0.0));
    world.finish().await;
}

#[tokio::test]
async fn class_is_set_listed_and_removed() {
    let (world, admin) = cluster().await;
    let mut change = coded("GLACIER", "2+1");
    let preview = admin.change_class(request(change.clone())).await.unwrap();
    assert_eq!(preview.get_ref().moved_blobs, 0);
    let listed = list(&admin).await;
    assert_eq!(listed.logical_bytes, SIZE);
    assert_eq!(listed.classes[0].usage.unwrap().stored_bytes, listed.stored_bytes);
    assert_eq!(listed.classes[1].erasure.as_deref(), Some("2+1"));
    change.remove = true;
    admin.change_class(request(change.clone())).await.unwrap();
    assert!(list(&admin).await.classes.is_empty());
    assert!(admin.change_class(request(change)).await.is_err());
    world.finish().await;
}

#[tokio::test]
async fn a_copy_adds_no_distinct_bytes() {
    let (world, admin) = cluster().await;
    world.copy_object("a", "b").await;
    let listed = list(&admin).await;
    assert_eq!(
        (listed.logical_bytes, listed.distinct_bytes),
        (2 * SIZE, Some(SIZE))
    );
    world.finish().await;
}

#[tokio::test]
async fn status_estimates_what_fits_under_erasure_coding() {
    let (world, _admin) = cluster().await;
    define(&world, "{name: STANDARD, erasure: 2+1}");
    let quotas = (1..=3).map(|number| (format!("memory-{number}").parse().unwrap(), 10 << 30));
    world.attached.quotas().adopt(10, quotas.collect());
    let assessment = super::budgets::health(&world).await.assessment.unwrap();
    assert_eq!(
        assessment.summary[0],
        "about 20 GiB more fits, with erasure coding 2+1"
    );
    world.shutdown().await;
}

#[tokio::test]
async fn invalid_class_is_refused() {
    let (world, admin) = cluster().await;
    for (name, erasure) in [("COLD", "2+1"), ("STANDARD", "3+2"), ("STANDARD", "two")] {
        let result = admin.change_class(request(coded(name, erasure))).await;
        assert!(result.is_err(), "{name} {erasure}");
    }
    world.finish().await;
}

#[tokio::test]
async fn rule_preview_counts_due_objects() {
    let (world, admin) = cluster().await;
    let buckets = queries::buckets_after(&world.metadata.local(), None, 1).unwrap();
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Transition><Days>30</Days>\
                 <StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    let mut query = PreviewTransitionsRequest {
        bucket: buckets[0].1.name.to_string(),
        lifecycle: Some(rules.to_owned()),
        ..PreviewTransitionsRequest::default()
    };
    let undefined = admin.preview_transitions(request(query.clone())).await;
    assert!(undefined.unwrap_err().message().contains("GLACIER"));
    admin
        .change_class(request(coded("GLACIER", "2+1")))
        .await
        .unwrap();
    for (days, moves) in [(1, false), (32, true)] {
        query.ahead_ms = days * DAY_MILLIS;
        let preview = admin.preview_transitions(request(query.clone())).await.unwrap();
        assert_eq!(preview.get_ref().moved_blobs > 0, moves, "{days}");
    }
    world.finish().await;
}

#[tokio::test]
async fn drain_must_leave_enough_backends_for_the_coding() {
    let (world, _) = cluster().await;
    define(&world, "{name: GLACIER, erasure: '2+1'}");
    let drain = ChangeBackendRequest {
        backend: "memory-3".to_owned(),
        action: BackendAction::Drain.into(),
    };
    let result = admin_service(&world)
        .change_backend(&AdminCaller::local(None), drain)
        .await;
    assert!(result.unwrap_err().to_string().contains("storage class GLACIER"));
    world.finish().await;
}

#[tokio::test]
async fn drain_needs_space_within_the_class() {
    let (world, _) = cluster().await;
    define(&world, "{name: STANDARD, backends: [memory-1, memory-2]}");
    for (revision, quota, is_refused) in [(10, SIZE / 2, true), (11, 2 * SIZE, false)] {
        world
            .attached
            .quotas()
            .adopt(revision, [("memory-2".parse().unwrap(), quota)].into());
        let drain = ChangeBackendRequest {
            backend: "memory-1".to_owned(),
            action: BackendAction::Drain.into(),
        };
        let result = admin_service(&world)
            .change_backend(&AdminCaller::local(None), drain)
            .await;
        assert_eq!(result.is_err(), is_refused, "{result:?}");
    }
    world.finish().await;
}

#[tokio::test]
async fn health_judges_a_blob_by_its_class() {
    let (world, _) = cluster().await;
    define(&world, "{name: GLACIER, replication_factor: 2}");
    let service = admin_service(&world);
    assert_eq!(service.assess().await.1.under_replicated_blobs, 0);
    world.set_class("a", StorageClass::Glacier).await;
    assert_eq!(service.assess().await.1.under_replicated_blobs, 1);
    world.copy(world.blobs_of("a")[0], 1).await;
    assert_eq!(service.assess().await.1.under_replicated_blobs, 0);
    world.finish().await;
}

#[tokio::test]
async fn status_mentions_no_shards_without_erasure_coding() {
    let (world, _) = cluster().await;
    define(&world, "{name: GLACIER, replication_factor: 2}");
    world.set_class("a", StorageClass::Glacier).await;
    let (_, health) = admin_service(&world).assess().await;
    let what = super::budgets::message(&health, Code::UnderReplicated).unwrap();
    assert!(!what.contains("shards"), "{what}");
    world.finish().await;
}

#[tokio::test]
async fn status_reports_a_full_class() {
    let (world, _) = cluster().await;
    define(&world, "{name: STANDARD, backends: [memory-1]}");
    world
        .attached
        .quotas()
        .adopt(10, [("memory-1".parse().unwrap(), SIZE)].into());
    let (status, _) = admin_service(&world).assess().await;
    let problems = format!("{:?}", status.problems);
    assert!(problems.contains("storage class STANDARD"), "{problems}");
    assert!(problems.contains("unlike memory-1;"), "{problems}");
    assert!(shows(&world, Code::ClassFull).await);
    world.finish().await;
}

#[tokio::test]
async fn empty_cluster_is_judged_by_its_default_class() {
    let world = World::with(Options::two_copies()).await;
    define(&world, "{name: GLACIER, replication_factor: 1}");
    world.change_policy(|policy| policy.classes.default = StorageClass::Glacier);
    let (_, health) = admin_service(&world).assess().await;
    assert_eq!(health.survivable_backend_failures, Some(0));
    world.finish().await;
}

#[tokio::test]
async fn weaker_definition_gets_a_warning() {
    let (world, admin) = cluster().await;
    let stronger = admin.change_class(request(coded("GLACIER", "2+1"))).await;
    // This test's node does not follow the settings.
    let pending = format!(
        "not yet in effect on these nodes: {}",
        world.handle().identity().name
    );
    assert_eq!(stronger.unwrap().into_inner().warnings, [pending]);
    let change = ClassChange {
        name: "GLACIER".to_owned(),
        unset: vec!["erasure".to_owned()],
        ..ClassChange::default()
    };
    let weaker = admin.preview_class(request(change)).await.unwrap();
    assert!(weaker.get_ref().warnings[0].contains("from 1 to 0"));
    world.finish().await;
}

#[tokio::test]
async fn list_shards_checks_its_input() {
    let (world, admin) = cluster().await;
    let id = world.blobs_of("a")[0].to_string();
    for (blobs, expected) in [
        (vec![id.clone(); 500], Some(0)),
        (vec![id; 501], None),
        (vec!["a".to_owned()], None),
    ] {
        let query = ListShardsRequest { blobs };
        let result = admin.list_shards(request(query)).await;
        assert_eq!(result.ok().map(|list| list.get_ref().shards.len()), expected);
    }
    world.finish().await;
}

#[tokio::test]
async fn dry_run_does_not_move_lost_blobs() {
    let (world, admin) = cluster().await;
    let blob = world.blobs_of("a")[0];
    let address = world.blob(blob).replicas[0].address();
    world
        .metadata
        .execute(Command::MarkSuspect(MarkSuspect { blob, address }))
        .await
        .unwrap();
    let preview = admin.preview_class(request(coded("STANDARD", "2+1"))).await;
    let preview = preview.unwrap().into_inner();
    assert_eq!((preview.moved_blobs, preview.survivable_after), (0, None));
    assert!(preview.warnings[0].contains("backends lost"), "{preview:?}");
    world.shutdown().await;
}

#[tokio::test]
async fn weakening_rule_gets_a_warning() {
    let (world, admin) = cluster().await;
    world.copy(world.blobs_of("a")[0], 1).await;
    let change = ClassChange {
        name: "GLACIER".to_owned(),
        backends: vec!["memory-3".to_owned()],
        ..ClassChange::default()
    };
    admin.change_class(request(change)).await.unwrap();
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Transition><Days>1</Days>\
                 <StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    let query = PreviewTransitionsRequest {
        bucket: "bucket".to_owned(),
        lifecycle: Some(rules.to_owned()),
        ahead_ms: 3 * DAY_MILLIS,
    };
    let preview = admin.preview_transitions(request(query)).await.unwrap();
    let warnings = preview.get_ref().warnings.concat();
    assert!(warnings.contains("survive fewer failures"), "{warnings}");
    world.finish().await;
}

#[tokio::test]
async fn list_omits_removed_backends() {
    let (world, admin) = cluster().await;
    admin
        .change_class(request(coded("GLACIER", "2+1")))
        .await
        .unwrap();
    world.take_down(2).await;
    for action in [BackendAction::Fence, BackendAction::Abandon] {
        let change = ChangeBackendRequest {
            backend: "memory-3".to_owned(),
            action: action.into(),
        };
        admin_service(&world)
            .change_backend(&AdminCaller::local(None), change)
            .await
            .unwrap();
    }
    world.jobs.drain().await;
    assert_eq!(list(&admin).await.classes[1].backends, ["memory-1", "memory-2"]);
    world.shutdown().await;
}

#[tokio::test]
async fn status_shows_a_draining_disk_and_the_class_it_blocks() {
    let (world, _) = cluster().await;
    define(&world, "{name: GLACIER, erasure: '2+1'}");
    let service = admin_service(&world);
    let mut about = About::default();
    about.disks.entry("memory-3".to_owned()).or_default().usable = 1;
    about.jobs.resize_with(1, Default::default);
    about.jobs[0].job = JobId::Replicate.name().to_owned();
    about.jobs[0].held.insert(Hold::TooFewDomains.to_string(), 1);
    let overview = service.settled_overview().await;
    {
        let view = world.metadata.local();
        let mut facts = Facts {
            identity: &world.identity,
            leadership: world.metadata.leadership(),
            own: (service.agreement.node, about.clone()),
            overview,
            received: [(service.agreement.node, received(about))].into(),
            local_members: Vec::new(),
            cut_off: Vec::new(),
            failed_probes: Vec::new(),
            probe_errors: [].into(),
            abstaining: Vec::new(),
            nodes: queries::nodes(&view).unwrap(),
            backends: queries::backends(&view).unwrap(),
            incidents: 0,
            now_ms: 0,
        };
        facts.backends[2].1.state = BackendState::Draining;
        let findings = Findings::of(&service, &view, &facts, Ok(None), Ok(None));
        assert_eq!(findings.health.disks[0].backend, "memory-3");
        let problems = format!("{:?}", findings.list);
        assert!(
            problems.contains("GLACIER stores 2+1 on memory-1, memory-2, memory-3 (draining)"),
            "{problems}"
        );
        assert!(!problems.contains("nearly full"), "{problems}");
    }
    world.finish().await;
}
