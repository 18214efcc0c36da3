//! Each cause makes its code appear in the status, and the code clears with it.

use std::time::Duration;

use futures_util::TryStreamExt;
use node_cluster::backup::SealedReader;
use node_common::ScrubMode;
use node_common::findings::{Code, Finding};
use node_planner::repair::{Hold, Obstacle};
use node_storage::jobs::{JobId, Progress};
use node_storage::node_report::{About, Drift, JobReport};
use node_storage::replicas::ListedBackend;
use node_storage::testing::{Options, TestBody, World, bytes};
use prost::Message;
use raft::View;
use raft_machine::{job_rows, queries};
use raft_types::commands::EndQuarantine;
use raft_types::records::BackendState;
use raft_types::rules::JobRow;
use raft_types::{Command, IncarnationCounter};

use super::admin_service;
use super::status::{assess, of, received, seat};
use crate::base::census::Caller;
use crate::base::error::Error;
use crate::handlers::cluster::kit::CLASSES;
use crate::status::health::Findings;
use crate::status::{Assessed, Facts, Tables};
use crate::{AdminService, Administrator};

type Cause = fn(&mut Facts<'_>);

fn first<'a>(facts: &'a mut Facts<'_>) -> &'a mut About {
    &mut of(facts, 1).report.about
}

fn failing(job: JobId) -> JobReport {
    JobReport {
        job: job.name().to_owned(),
        backend: Some(1),
        failing: Some("failed".to_owned()),
        ..JobReport::default()
    }
}

fn held_repair(reason: String) -> JobReport {
    JobReport {
        job: JobId::Replicate.name().to_owned(),
        held: [(reason, 1)].into(),
        ..JobReport::default()
    }
}

async fn facts_of<'a>(world: &'a World, service: &AdminService) -> Facts<'a> {
    let overview = service.settled_overview().await;
    let view = world.metadata.local();
    Facts {
        identity: &world.identity,
        leadership: world.metadata.leadership(),
        own: (service.agreement.node, About::default()),
        overview,
        received: [(service.agreement.node, received(About::default()))].into(),
        local_members: Vec::new(),
        cut_off: Vec::new(),
        failed_probes: Vec::new(),
        probe_errors: [].into(),
        abstaining: Vec::new(),
        nodes: queries::nodes(&view).unwrap(),
        backends: queries::backends(&view).unwrap(),
        incidents: 0,
        now_ms: 0,
    }
}

/// Whether the status has the code. Also checks that it counts as a problem only if it is one.
pub(super) async fn shows(world: &World, code: Code) -> bool {
    let (status, health) = admin_service(world).assess().await;
    let findings = health.assessment.unwrap().findings;
    let Some(found) = findings.iter().find(|found| found.code == code.name()) else {
        return false;
    };
    let is_counted = status.problems.iter().any(|problem| problem.what == found.what);
    assert_eq!(is_counted, code.is_problem(), "{found:?}");
    true
}

/// Whether the cluster's checks give the code, once `change` has modified the facts.
pub(super) async fn finds(
    world: &World,
    service: &AdminService,
    code: Code,
    change: impl FnOnce(&mut Facts<'_>),
) -> bool {
    let census = service.census.get(&world.metadata).await.unwrap();
    let mut facts = facts_of(world, service).await;
    change(&mut facts);
    let view = world.metadata.local();
    let list = Findings::of(service, &view, &facts, Ok(census.as_ref()), Ok(None)).list;
    list.iter().any(|found| found.code == code)
}

#[test]
fn each_fault_of_a_node_gives_only_its_code() {
    let table: &[(Code, Cause)] = &[
        (Code::NoLeader, |facts| facts.overview = None),
        (Code::InvariantViolated, |facts| facts.incidents = 1),
        (Code::PeerUnreachable, |facts| seat(facts, 3).heard = None),
        (Code::NodeSilent, |facts| {
            of(facts, 3).age = Duration::from_secs(9);
        }),
        (Code::NodeLeaving, |facts| facts.nodes[0].1.leaving = true),
        (Code::ClockSkew, |facts| first(facts).clock_ms += 60_000),
        (Code::DataDirFull, |facts| first(facts).disk_free = 1),
        (Code::DataDirFull, |facts| first(facts).lacks_inodes = true),
        (Code::MasterKeyMissing, |facts| first(facts).keys_locked = 1),
        (Code::ConfigDrift, |facts| {
            first(facts).drift.push(Drift::default());
        }),
        (Code::RestartNeeded, |facts| {
            first(facts).awaiting_restart.push("a".into());
        }),
        (Code::BackendUnusable, |facts| {
            of(facts, 1).report.identified.clear();
        }),
        (Code::GarbageStuck, |facts| {
            first(facts).jobs.push(failing(JobId::Collect));
        }),
        (Code::Other, |facts| {
            first(facts).problems.push("from an earlier release".into());
        }),
    ];
    assert!(assess(|_| {}).1.is_empty());
    for &(code, cause) in table {
        let codes: Vec<_> = assess(cause).1.iter().map(|found| found.code).collect();
        assert_eq!(codes, [code]);
    }
}

#[tokio::test]
async fn cluster_checks_follow_the_reports() {
    let table: &[(Code, Cause)] = &[
        (Code::JobFailing, |facts| {
            facts.own.1.jobs.push(failing(JobId::Scrub));
        }),
        (Code::DrainStalled, |facts| {
            facts.backends[0].1.state = BackendState::Draining;
            facts.own.1.jobs.push(held_repair(Obstacle::NoTarget.to_string()));
        }),
        (Code::CodingBlocked, |facts| {
            facts
                .own
                .1
                .jobs
                .push(held_repair(Hold::TooFewDomains.to_string()));
        }),
        (Code::UpgradeUnfinalized, |facts| {
            facts.own.1.newest_level = facts.identity.feature_level.0 + 1;
        }),
        (Code::DiskFull, |facts| {
            let own = facts.own.0;
            let disks = &mut of(facts, own.0).report.about.disks;
            disks.entry("memory-1".to_owned()).or_default().usable = 0;
        }),
    ];
    let world = World::new().await;
    let service = admin_service(&world);
    for &(code, cause) in table {
        for has_cause in [true, false] {
            let mut facts = facts_of(&world, &service).await;
            if has_cause {
                cause(&mut facts);
            }
            let view = world.metadata.local();
            let list = Findings::of(&service, &view, &facts, Ok(None), Ok(None)).list;
            assert_eq!(list.iter().any(|found| found.code == code), has_cause, "{code:?}");
            assert!(list.iter().any(|found| found.code == Code::ReplicasUncounted));
        }
    }
    assert!(!shows(&world, Code::ReplicasUncounted).await);
    world.finish().await;
}

#[tokio::test]
async fn a_failed_check_hides_no_other() {
    let world = World::new().await;
    let service = admin_service(&world);
    {
        let facts = facts_of(&world, &service).await;
        let view = world.metadata.local();
        let census = Err(Error::Internal("a bad block".to_owned()));
        let findings = Findings::of(&service, &view, &facts, census, Ok(Some(vec!["keys"])));
        let find = |code| findings.list.iter().find(|found| found.code == code);
        assert!(find(Code::CheckFailed).unwrap().what.contains("a bad block"));
        assert!(find(Code::KitOutdated).is_some());
        assert_eq!(findings.health.survivable_node_failures, None);
    }
    assert!(!shows(&world, Code::CheckFailed).await);
    world.finish().await;
}

#[tokio::test]
async fn changed_classes_alone_are_a_note() {
    let world = World::new().await;
    let service = admin_service(&world);
    {
        let facts = facts_of(&world, &service).await;
        let view = world.metadata.local();
        for (changed, is_problem) in [(vec![CLASSES], false), (vec![CLASSES, "the nodes"], true)] {
            let list = Findings::of(&service, &view, &facts, Ok(None), Ok(Some(changed))).list;
            let has = |code| list.iter().any(|found| found.code == code);
            assert_eq!(has(Code::KitOutdated), is_problem);
            assert_eq!(has(Code::KitClassesOutdated), !is_problem);
        }
    }
    world.finish().await;
}

#[tokio::test]
async fn under_replication_follows_the_factor() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    for factor in [3, 2] {
        world.change_policy(|policy| policy.replication.factor = factor);
        assert_eq!(shows(&world, Code::UnderReplicated).await, factor == 3);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_lifecycle_prefix_without_a_slash_is_a_problem() {
    let world = World::new().await;
    for (prefix, is_reported) in [("logs", true), ("logs/", false)] {
        world.change_policy(|policy| policy.automation.rules = vec![(prefix.to_owned(), 1)]);
        assert_eq!(shows(&world, Code::LifecyclePrefixOpen).await, is_reported);
    }
    world.finish().await;
}

#[tokio::test]
async fn notes_follow_the_settings() {
    let world = World::new().await;
    assert!(shows(&world, Code::ProtectionOff).await);
    assert!(shows(&world, Code::KitMissing).await);
    for (may_bill, mode, is_noted) in [
        (true, ScrubMode::Full, true),
        (true, ScrubMode::Auto, false),
        (true, ScrubMode::Sample, false),
        (false, ScrubMode::Full, false),
    ] {
        world.change_policy(|policy| {
            let name = policy.backends[0].name.clone();
            policy.billed_egress = may_bill.then_some(name).into_iter().collect();
            policy.maintenance.scrub.interval = Some(Duration::from_mins(10));
            policy.maintenance.scrub.mode = mode;
        });
        assert_eq!(shows(&world, Code::ProviderScrubbedInFull).await, is_noted);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_disk_behind_a_failed_link_is_neither_counted_nor_lost() {
    let world = World::with(Options::two_copies()).await;
    let (id, owner) = super::status::node(9);
    world.change_policy(|policy| policy.backends[0].node = Some(owner.name.clone()));
    world.put("k", &bytes(1, 100)).await.unwrap();
    let service = admin_service(&world);
    let census = service.census.get(&world.metadata).await.unwrap();
    for (cut_off, survivable) in [(vec![id], 0), (Vec::new(), 1)] {
        let mut facts = facts_of(&world, &service).await;
        facts.nodes.push((id, owner.clone()));
        facts.cut_off = cut_off;
        let view = world.metadata.local();
        let health = Findings::of(&service, &view, &facts, Ok(census.as_ref()), Ok(None)).health;
        assert_eq!(health.survivable_backend_failures, Some(survivable));
        assert_eq!(health.under_replicated_blobs, 0);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_full_disk_names_its_largest_consumer() {
    let world = World::new().await;
    world.put("small", &bytes(1, 100)).await.unwrap();
    let upload = world.create_upload("large", None).await;
    world
        .part("large", &upload, 1, TestBody::of(&bytes(2, 5000)))
        .await
        .unwrap();
    let service = admin_service(&world);
    for (total, reserve, lacks_inodes, expected) in [
        (
            8000,
            1000,
            false,
            "add storage. The cluster's incomplete multipart uploads",
        ),
        (90_000, 1000, false, "other files on its file system use"),
        (90_000, 80_000, false, "lower disk_reserve"),
        (90_000, 1000, true, "no inodes left"),
    ] {
        let mut facts = facts_of(&world, &service).await;
        let about = &mut of(&mut facts, service.agreement.node.0).report.about;
        let disk = about.disks.entry("memory-1".to_owned()).or_default();
        disk.total = total;
        disk.reserve = reserve;
        disk.lacks_inodes = lacks_inodes;
        let view = world.metadata.local();
        let list = Findings::of(&service, &view, &facts, Ok(None), Ok(None)).list;
        let full = list.iter().find(|found| found.code == Code::DiskFull).unwrap();
        assert!(full.what.contains(expected), "{full:?}");
        assert_eq!(full.what.contains("delete objects"), total == 8000, "{full:?}");
    }
    world.finish().await;
}

#[tokio::test]
async fn an_unreadable_table_neither_hides_nor_invents_problems() {
    type Read = fn(&View) -> Tables;
    let reads: [Read; 2] = [
        |view| Tables {
            nodes: Err(Error::Internal("a bad block".to_owned())),
            ..Tables::read(view)
        },
        |view| Tables {
            backends: Err(Error::Internal("a bad block".to_owned())),
            ..Tables::read(view)
        },
    ];
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world
        .local_status
        .set_problem(Code::MemoryShort, Some("short".to_owned()));
    let service = admin_service(&world);
    for read in reads {
        let Assessed { status, health, .. } = Box::pin(service.assess_with(Caller::Operator, read)).await;
        assert!(status.leader.is_some());
        assert_eq!(health.survivable_backend_failures, None);
        let findings = health.assessment.unwrap().findings;
        let has = |code: Code| findings.iter().any(|found| found.code == code.name());
        for code in [Code::CheckFailed, Code::MemoryShort, Code::KitMissing] {
            assert!(has(code), "{code:?}: {findings:?}");
        }
        assert!(!has(Code::ObjectsUnreadable), "{findings:?}");
    }
    world.finish().await;
}

#[test]
fn a_starting_node_names_its_codes() {
    let admin = Administrator::default();
    admin.set_startup_problems([Finding::new(Code::LinkDown, "no route").on_node("a")]);
    let why = admin.service().unwrap_err().to_string();
    assert!(why.contains("[node-starting]\na: no route [link-down]"), "{why}");
}

#[tokio::test]
async fn a_full_quota_clears_when_it_is_raised() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    for (version, quota) in [(10, 100), (11, 1 << 30)] {
        world
            .attached
            .quotas()
            .adopt(version, [("memory-1".parse().unwrap(), quota)].into());
        assert_eq!(shows(&world, Code::QuotaFull).await, quota == 100);
    }
    world.finish().await;
}

#[tokio::test]
async fn skipped_objects_are_reported_until_a_clean_conversion() {
    let world = World::new().await;
    for failed in [1, 0] {
        let mut progress = Progress::default();
        progress.walk.failed = failed;
        for job in [JobId::EncryptExisting, JobId::DecryptExisting] {
            let row = JobRow::Job(job.name());
            let save = job_rows::replace(&world.metadata.local(), row, progress.encode_to_vec()).unwrap();
            world.metadata.execute(save).await.unwrap();
        }
        assert_eq!(shows(&world, Code::ConversionIncomplete).await, failed > 0);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn the_summary_names_objects_from_before_encryption() {
    let world_with = |encrypted| {
        Box::pin(World::with(Options {
            encrypted,
            ..Options::default()
        }))
    };
    let plain = world_with(false).await;
    let sealed = world_with(true).await;
    for world in [&plain, &sealed] {
        world.put("k", &bytes(1, 100)).await.unwrap();
    }
    for (objects, keys, is_named) in [
        (&plain, &plain, false),
        (&sealed, &sealed, false),
        (&plain, &sealed, true),
    ] {
        let mut service = admin_service(objects);
        service.keys = std::sync::Arc::clone(&keys.keys);
        let summary = Box::pin(service.assess())
            .await
            .1
            .assessment
            .unwrap()
            .summary
            .concat();
        assert_eq!(summary.contains("keys encrypt-existing"), is_named, "{summary}");
    }
    plain.shutdown().await;
    sealed.shutdown().await;
}

#[tokio::test]
async fn a_missing_offsite_copy_is_reported_while_repair_is_held() {
    let world = World::with(Options::two_copies()).await;
    world.change_policy(|policy| {
        policy.replication.factor = 1;
        policy.backends[1].domain = Some(ListedBackend::OFFSITE.to_owned());
    });
    world.put("k", &bytes(1, 100)).await.unwrap();
    let service = admin_service(&world);
    let hold: Cause = |facts| facts.own.1.jobs.push(held_repair(Hold::Offsite.to_string()));
    assert!(finds(&world, &service, Code::OffsiteBlocked, hold).await);
    assert!(!finds(&world, &service, Code::OffsiteBlocked, |_| {}).await);
    world.shutdown().await;
}

#[tokio::test]
async fn cluster_time_is_reported_while_it_leads_the_clocks() {
    let options = Options {
        bounded_expiry: true,
        ..Options::default()
    };
    let world = World::with(options).await;
    world.clock.set_ahead(Duration::from_hours(2));
    world.put("k", &bytes(1, 100)).await.unwrap();
    for hours in [0, 2] {
        world.clock.set_ahead(Duration::from_hours(hours));
        assert_eq!(shows(&world, Code::ClusterTimeAhead).await, hours == 0);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn an_old_quarantine_is_reported_until_it_ends() {
    let old = World::new().await;
    let service = admin_service(&old);
    let pieces: Vec<_> = service
        .backup
        .stream()
        .await
        .unwrap()
        .try_collect()
        .await
        .unwrap();
    let backup = pieces.concat();
    let mut copy = SealedReader::new(&backup[..], &service.agreement.secret).unwrap();
    let world = Box::pin(old.next_life(&mut copy, 0, Options::default())).await;
    old.shutdown().await;

    let service = admin_service(&world);
    let now_ms = world.metadata.agreed_now().0;
    let is_reported_after = |days: u64| {
        finds(&world, &service, Code::QuarantineOverdue, move |facts| {
            facts.now_ms = now_ms + days * 86_400_000;
        })
    };
    assert!(!is_reported_after(13).await);
    assert!(is_reported_after(15).await);
    let end = EndQuarantine {
        incarnation: IncarnationCounter(1),
    };
    world.metadata.execute(Command::EndQuarantine(end)).await.unwrap();
    assert!(!is_reported_after(15).await);
    world.shutdown().await;
}

#[tokio::test]
async fn a_listed_disk_needs_its_node_and_a_finished_removal() {
    let world = World::new().await;
    let service = admin_service(&world);
    let settings =
        super::file("backends: [{name: memory-1, type: memory}, {name: d, type: node, node: n9, path: /d}]");
    Box::pin(service.agreement.reach(&settings)).await.unwrap();
    let join: Cause = |facts| facts.nodes.push(super::status::node(9));
    assert!(finds(&world, &service, Code::NodeNotMember, |_| {}).await);
    assert!(!finds(&world, &service, Code::NodeNotMember, join).await);
    for state in [BackendState::Removed, BackendState::Active] {
        let found = finds(&world, &service, Code::DiskRemovalUnfinished, |facts| {
            facts.own.1.is_managed = true;
            facts.backends[0].1.name = "d".parse().unwrap();
            facts.backends[0].1.state = state;
        });
        assert_eq!(found.await, state == BackendState::Removed);
    }
    world.shutdown().await;
}
