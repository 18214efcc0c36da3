//! The claims of the status while budgets are spent, and while providers are idle or removed.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{ApplyMode, ApplySettingsRequest, Health};
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_backend::{ErrorKind, Operation};
use node_cluster::attachment::open::enter_backend;
use node_cluster::backup::position::Position;
use node_common::findings::Code;
use node_common::{Budget, ClassDefinition, Shortage};
use node_storage::node_report::About;
use node_storage::replicas::{ListedBackend, was_removed};
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_time::{Clock, SystemClock};
use raft_types::commands::SetBackendState;
use raft_types::records::{BackendState, Limit, Resource, StorageClass};
use raft_types::{Command, NodeId, Outcome};

use super::findings::{finds, shows};
use super::status::received;
use super::{admin_service, file};
use crate::base::census::Caller;

pub(super) async fn health(world: &World) -> Health {
    Box::pin(admin_service(world).assess()).await.1
}

pub(super) fn message(health: &Health, code: Code) -> Option<&str> {
    let mut findings = health.assessment.as_ref()?.findings.iter();
    Some(&findings.find(|found| found.code == code.name())?.what)
}

fn limit_ingress(world: &World, backend: usize, bytes: u64) {
    world.change_policy(|policy| {
        let name = policy.backends[backend].name.clone();
        policy.budgets.entry(name).or_default().budgets = vec![Budget {
            name: "ingress".to_owned(),
            limit: Limit::new([Resource::Ingress], bytes),
        }];
    });
}

/// `STANDARD` names the first two of three backends, which have one object of 100,000 bytes.
async fn two_of_three() -> World {
    let options = Options {
        backends: 3,
        ..Options::two_copies()
    };
    let world = Box::pin(World::with(options)).await;
    world.change_policy(|policy| {
        let names = policy.backends[..2].iter().map(|listed| listed.name.clone());
        let class = ClassDefinition {
            backends: Some(names.collect()),
            ..ClassDefinition::default()
        };
        policy.classes.defined.insert(StorageClass::Standard, class);
    });
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    world
}

#[tokio::test]
async fn an_object_is_unreadable_once_all_its_budgets_are_spent() {
    let world = two_of_three().await;
    for (backend, unreadable) in [(0, 0), (1, 1)] {
        world.limit_egress(backend, 1);
        let health = health(&world).await;
        assert_eq!(health.survivable_backend_failures, Some(0));
        assert_eq!(health.unreadable_blobs, unreadable);
        assert_eq!(health.under_replicated_blobs, unreadable);
        assert_eq!(message(&health, Code::UnderReplicated), None);
        assert_eq!(message(&health, Code::RepairOverBudget), None);
    }
    world.attached.usage().flush().await.unwrap();
    let health = health(&world).await;
    let what = message(&health, Code::ObjectsUnreadable).unwrap();
    assert!(what.contains("budget is spent at memory-1, memory-2"), "{what}");
    let what = message(&health, Code::BudgetSpent).unwrap();
    assert!(what.contains("set memory-1 --egress-limit SIZE`"), "{what}");
    world.shutdown().await;
}

#[tokio::test]
async fn a_spent_budget_makes_no_blob_unreachable() {
    let world = two_of_three().await;
    world.take_down(0).await;
    world.limit_egress(1, 1);
    let spent = health(&world).await;
    assert_eq!(spent.unreadable_blobs, 1);
    assert!(!admin_service(&world).has_unreachable_blobs().await);

    world.limit_egress(1, 1 << 30);
    world.take_down(1).await;
    assert!(admin_service(&world).has_unreachable_blobs().await);
    world.shutdown().await;
}

#[tokio::test]
async fn claims_about_writes_follow_the_budgets_of_the_class() {
    let world = two_of_three().await;
    let fits = |health: &Health| health.assessment.as_ref().unwrap().fits_bytes;
    let quotas = (1..=3).map(|number| (format!("memory-{number}").parse().unwrap(), 1 << 30));
    world.attached.quotas().adopt(10, quotas.collect());
    assert!(fits(&health(&world).await) > Some(1 << 29));

    limit_ingress(&world, 0, 1 << 20);
    let limited = health(&world).await;
    assert!(fits(&limited).is_some_and(|bytes| bytes < 1 << 20));
    assert_eq!(message(&limited, Code::WritesDegraded), None);

    limit_ingress(&world, 0, 1);
    let degraded = health(&world).await;
    assert_eq!(fits(&degraded), None);
    assert_eq!(
        message(&degraded, Code::WritesDegraded),
        Some("writes get 1 replica instead of 2, because a monthly budget is spent at memory-1")
    );

    world.attached.quotas().adopt(0, [].into());
    for (shortage, spent, is_refused) in [
        (Shortage::Refused, 0, true),
        (Shortage::Recorded, 0, false),
        (Shortage::Recorded, 1, true),
    ] {
        world.change_policy(|policy| policy.replication.shortage = shortage);
        limit_ingress(&world, spent, 1);
        assert_eq!(shows(&world, Code::WritesRefused).await, is_refused);
        assert_eq!(world.put("new", &bytes(2, 100_000)).await.is_err(), is_refused);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn claims_about_writes_follow_a_full_backend() {
    let world = two_of_three().await;
    let quota = [("memory-2".parse().unwrap(), 150_000)];
    world.attached.quotas().adopt(0, quota.into());
    let full = health(&world).await;
    let what = message(&full, Code::WritesRefused).unwrap();
    assert!(
        what.contains("space on 2 backends, and memory-2 is full"),
        "{what}"
    );
    for (shortage, is_refused) in [(Shortage::Unset, true), (Shortage::Recorded, false)] {
        world.change_policy(|policy| policy.replication.shortage = shortage);
        assert_eq!(shows(&world, Code::WritesRefused).await, is_refused);
        assert_eq!(world.put("new", &bytes(2, 100_000)).await.is_err(), is_refused);
    }

    world.change_policy(|policy| policy.replication.shortage = Shortage::Unset);
    limit_ingress(&world, 1, 1);
    assert!(!shows(&world, Code::WritesRefused).await);
    world.put("new", &bytes(2, 100_000)).await.unwrap();
    world.shutdown().await;
}

#[tokio::test]
async fn a_provider_that_is_full_below_its_quota_refuses_writes() {
    let world = two_of_three().await;
    world.change_policy(|policy| policy.backends[1].is_provider = true);
    let script = &world.backends[1].script;
    let rule = script.on(
        Operation::Put,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Full),
    );
    for _ in 0..3 {
        world.put("new", &bytes(2, 100)).await.unwrap_err();
    }
    assert!(shows(&world, Code::WritesRefused).await);
    script.end(rule);
    world.put("new", &bytes(2, 100)).await.unwrap();
    assert!(!shows(&world, Code::WritesRefused).await);

    let service = admin_service(&world);
    let about = About {
        full_backends: vec![world.backends[1].id.0],
        ..About::default()
    };
    let is_refused_elsewhere = finds(&world, &service, Code::WritesRefused, |facts| {
        facts.received.insert(NodeId(99), received(about));
    });
    assert!(is_refused_elsewhere.await);
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn a_repair_that_exceeds_a_budget_names_the_command() {
    let world = two_of_three().await;
    world.put("other", &bytes(2, 100_000)).await.unwrap();
    world.take_down(0).await;
    world.limit_egress(1, 1 << 20);
    assert!(!shows(&world, Code::RepairOverBudget).await);

    world.limit_egress(1, 150 << 10);
    let health = health(&world).await;
    let what = message(&health, Code::RepairOverBudget).unwrap();
    assert!(what.ends_with("set memory-2 --egress-limit 1MiB`"), "{what}");
    world.shutdown().await;
}

#[tokio::test]
async fn a_repair_that_stops_at_the_last_quarter_is_reported() {
    let world = World::with(Options {
        backends: 3,
        ..Options::two_copies()
    })
    .await;
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    world.change_policy(|policy| policy.replication.unhealthy_threshold = Some(Duration::ZERO));
    world.take_down(0).await;
    world.jobs.track_outages().await;
    world.limit_egress(1, 1 << 20);
    assert!(!shows(&world, Code::RepairHeld).await);

    world.limit_egress(1, 120 << 10);
    let health = health(&world).await;
    let what = message(&health, Code::RepairHeld).unwrap();
    for expected in [
        "egress budget of backend memory-2",
        "KiB of downloads",
        "3 requests",
    ] {
        assert!(what.contains(expected), "{what}");
    }

    let run = node_storage::jobs::JobId::Repair.control(raft_types::commands::JobChange::Run);
    world.metadata.execute(run).await.unwrap();
    assert!(!shows(&world, Code::RepairHeld).await);
    world.shutdown().await;
}

#[tokio::test]
async fn status_does_not_count_on_a_provider_that_died_while_idle() {
    let world = World::with(Options::two_copies()).await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.backends[0].script.add(Rule {
        operation: None,
        key: KeyFilter::Any,
        when: When::Always,
        fault: Fault::FailBefore(|| ErrorKind::Unavailable),
    });
    let service = admin_service(&world);
    for (caller, survivable) in [(Caller::Monitor, 1), (Caller::Operator, 0)] {
        service.check_providers(caller, Duration::ZERO).await;
        let (_, health) = service.assess_for(Caller::Monitor).await;
        assert_eq!(health.survivable_backend_failures, Some(survivable));
        assert_eq!(message(&health, Code::ProviderFailing).is_some(), survivable == 0);
    }
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn slow_status_does_not_count_on_a_hanging_provider() {
    let world = World::with(Options::two_copies()).await;
    world.change_policy(|policy| {
        policy.backends[0].is_provider = true;
        policy.backends[1].is_provider = true;
    });
    world.put("k", &bytes(1, 100)).await.unwrap();
    assert_eq!(health(&world).await.survivable_backend_failures, Some(1));

    // Both stall, because the read may start at either.
    let stalls = [0, 1].map(|index| {
        let script = &world.backends[index].script;
        (script, script.on(Operation::Get, When::Always, Fault::Stall))
    });
    let assess = async {
        let hang = async {
            while !world.backends.iter().any(|one| world.attached.hangs(one.id)) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), hang).await.unwrap();
        let service = admin_service(&world);
        let (_, health) = Box::pin(service.assess_for(Caller::Monitor)).await;
        for (script, rule) in stalls {
            script.end(rule);
            script.release().await;
        }
        health
    };
    let (read, hanging) = tokio::join!(Box::pin(world.get("k")), Box::pin(assess));
    read.unwrap();
    assert_eq!(hanging.survivable_backend_failures, Some(0));
    assert_eq!((hanging.under_replicated_blobs, hanging.unreadable_blobs), (0, 0));
    world.shutdown().await;
}

#[tokio::test]
async fn status_gives_the_age_of_what_it_knows_of_providers() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let disks_only = health(&world).await.assessment.unwrap();
    assert_eq!(disks_only.provider_silence_ms, None);

    world.change_policy(|policy| policy.backends[0].is_provider = true);
    tokio::time::sleep(Duration::from_millis(50)).await;
    let idle = health(&world).await.assessment.unwrap();
    assert!(idle.provider_silence_ms >= Some(50), "{idle:?}");
    assert!(idle.summary.concat().contains("last seen working"), "{idle:?}");
    world.shutdown().await;
}

#[tokio::test]
async fn blobs_are_doubtful_once_all_their_providers_fail_a_check() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.price_egress();
    let service = admin_service(&world);
    for (backend, doubtful) in [(0, 0), (1, 1)] {
        let down = Fault::FailBefore(|| ErrorKind::Unavailable);
        world.backends[backend]
            .script
            .on(Operation::Get, When::Always, down);
        let id = world.backends[backend].id;
        world.attached.check_if_idle(id, Duration::ZERO, 1).await;
        let (_, health) = service.assess_for(Caller::Monitor).await;
        // Without a circuit breaker both still count, as they do while another node has not noticed.
        assert_eq!(health.unreadable_blobs, 0);
        let assessment = health.assessment.unwrap();
        assert_eq!(assessment.doubtful_blobs, doubtful);
        assert_eq!(
            assessment.summary.concat().contains("may be unreadable"),
            doubtful > 0
        );
    }
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn refused_reads_are_shown_unless_the_figures_explain_them() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    let refusal = Some("clients get 429 for reads".to_owned());
    world.local_status.set_problem(Code::ObjectsUnreadable, refusal);
    for (egress, unreadable_blobs) in [(1 << 30, 0), (1, 1)] {
        world.limit_egress(0, egress);
        let health = health(&world).await;
        assert_eq!(health.unreadable_blobs, unreadable_blobs);
        assert!(health.has_unreadable_objects());
        let mut findings = health.assessment.unwrap().findings;
        findings.retain(|found| found.code == Code::ObjectsUnreadable.name());
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert_eq!(findings[0].node.is_some(), unreadable_blobs == 0);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn alerts_make_the_leader_check_idle_providers_within_their_budget() {
    let world = World::with(Options::two_copies()).await;
    let settings =
        super::file("backends: [{name: memory-1, type: memory}]\nalerts: {url: 'https://hooks.test/a'}");
    world.change_policy(|policy| {
        policy.alerts = settings.alerts;
        policy.backends[0].is_provider = true;
    });
    for backend in &world.backends {
        let unavailable = Fault::FailBefore(|| ErrorKind::Unavailable);
        backend.script.on(Operation::Get, When::Always, unavailable);
    }
    let service = admin_service(&world);
    // One check is more than 0.5 % of the first budget. The second backend is a disk.
    for (budget, failing) in [(100 << 10, ""), (1 << 30, "memory-1")] {
        world.limit_egress(0, budget);
        let found = service.check_providers(Caller::Monitor, Duration::ZERO).await;
        assert_eq!(
            String::from_iter(found.into_iter().map(|found| found.subject)),
            failing
        );
    }
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn writes_do_not_hide_that_a_provider_refuses_reads() {
    let world = World::new().await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    let script = &world.backends[0].script;
    let denied = Fault::FailBefore(|| ErrorKind::Denied);
    let rule = script.on(Operation::Get, When::Always, denied);
    let provider = world.attached.get(world.backends[0].id).unwrap();
    assert!(provider.check_identity().await.is_err());
    world.put("other", &bytes(2, 100_000)).await.unwrap();
    let capped = health(&world).await;
    assert!(capped.unreadable_blobs > 0);
    assert_eq!(message(&capped, Code::WritesRefused), None);

    script.end(rule);
    world.get("k").await.unwrap();
    assert_eq!(health(&world).await.unreadable_blobs, 0);
    world.shutdown().await;
}

#[tokio::test]
async fn a_provider_that_refuses_the_reads_of_another_node_is_not_counted() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let id = world.backends[0].id;
    let service = admin_service(&world);
    for (read_refusals, is_unreadable) in [(vec![id], true), (Vec::new(), false)] {
        let mut report = received(About::default());
        report.read_refusals = read_refusals;
        let is_found = finds(&world, &service, Code::ObjectsUnreadable, |facts| {
            facts.received.insert(NodeId(99), report);
        });
        assert_eq!(is_found.await, is_unreadable);
    }
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn a_provider_that_cannot_be_checked_gets_a_note() {
    let world = World::new().await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    world.limit_egress(0, 1);
    let found = admin_service(&world)
        .check_providers(Caller::Operator, Duration::ZERO)
        .await;
    assert_eq!(
        Vec::from_iter(found.iter().map(|note| note.code)),
        [Code::ProviderUnchecked]
    );
    world.shutdown().await;
}

#[tokio::test]
async fn a_delayed_backup_names_the_backend_with_the_budget() {
    let world = World::with(Options::two_copies()).await;
    world.change_policy(|policy| {
        let name = policy.backends[1].name.clone();
        policy.budgets.entry(name).or_default().budgets = vec![Budget {
            name: "puts".to_owned(),
            limit: Limit::new([Resource::Put], 1000),
        }];
    });
    let mut position = Position::default();
    position.incarnation = world.identity.incarnation.counter.0;
    position.since_ms = SystemClock.now().0;
    position.affordable_ms = position.since_ms + 3_600_000;
    position.holders = world.backends.iter().map(|backend| backend.id.0).collect();
    position.save(&world.metadata).await.unwrap();
    let service = admin_service(&world);
    service.config.lock().node.backup.enabled = true;
    let (_, health) = service.assess().await;
    drop(service);
    let what = message(&health, Code::BackupDelayed).unwrap();
    assert!(what.contains("backend memory-2 "), "{what}");
    world.shutdown().await;
}

#[tokio::test]
async fn a_removed_backend_in_the_settings_is_reported() {
    let world = World::with(Options::two_copies()).await;
    let service = admin_service(&world);
    for (domain, code) in [
        (None, Code::BackendRemoved),
        (Some(ListedBackend::OFFSITE), Code::OffsiteBlocked),
    ] {
        world.change_policy(|policy| policy.backends[1].domain = domain.map(str::to_owned));
        for state in [BackendState::Removed, BackendState::Active] {
            let is_found = finds(&world, &service, code, |facts| facts.backends[1].1.state = state).await;
            assert_eq!(is_found, state == BackendState::Removed);
        }
    }
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn a_removed_backend_is_attached_when_it_is_added_again() {
    let world = World::new().await;
    let service = admin_service(&world);
    let without = file("backends: [{name: memory-1, type: memory}]");
    let with = file("backends: [{name: memory-1, type: memory}, {name: again, type: memory}]");
    let name = &with.backends[1].name;
    Box::pin(service.agreement.reach(&with)).await.unwrap();
    enter_backend(&world.metadata, &with.backends[1]).await.unwrap();
    let (backend, _) = queries::backend_by_name(&world.metadata.local(), name)
        .unwrap()
        .unwrap();
    let remove = Command::SetBackendState(SetBackendState {
        backend,
        from: BackendState::Attaching,
        to: BackendState::Removed,
    });
    assert_eq!(world.metadata.execute(remove).await.unwrap(), Outcome::Done);

    // A change that merely keeps the entry must not bring the backend back.
    for (settings, is_removed) in [(&with, true), (&without, true), (&with, false)] {
        let request = ApplySettingsRequest {
            yaml: String::from_utf8(settings.document().to_vec()).unwrap(),
            seen: service.agreement.revision().unwrap(),
            mode: ApplyMode::Replace.into(),
            wait_ms: 0,
        };
        Box::pin(service.apply_settings(&AdminCaller::local(None), request))
            .await
            .unwrap();
        assert_eq!(was_removed(&world.metadata, name).unwrap(), is_removed);
    }
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn a_second_backend_is_advised_only_if_there_is_none() {
    for backends in [1, 2] {
        let options = Options {
            backends,
            ..Options::default()
        };
        let world = Box::pin(World::with(options)).await;
        let health = health(&world).await;
        let what = message(&health, Code::SingleReplica).unwrap();
        assert_eq!(what.contains("second backend"), backends == 1, "{what}");
        world.shutdown().await;
    }
}
