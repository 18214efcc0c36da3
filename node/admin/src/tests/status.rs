//! Cluster status derived from the reports of multiple nodes.

use std::time::Duration;

use api_admin::proto::{ClusterStatus, Role, Vote};
use node_common::findings::Finding;
use node_storage::node_report::{About, Drift, NodeReport};
use node_storage::testing::{Options, World};
use raft::{Leadership, Member, MemberRole, Overview, Role as RaftRole};
use raft_machine::queries;
use raft_types::records::{BackendRecord, BackendState, Identity, NodeRecord, VoteWish};
use raft_types::{
    BackendId, BackendName, BackendNonce, ClusterId, DiskId, EncryptionDomain, FeatureLevel, Incarnation,
    IncarnationCounter, MillisUtc, NodeId, NodeName,
};

use super::{admin_service, file};
use crate::base::service::ReceivedReport;
use crate::status::health::Findings;
use crate::status::{Facts, assessment};

const NOW: u64 = 1_800_000_000_000;

fn identity() -> Identity {
    Identity {
        cluster: ClusterId([1; 16]),
        incarnation: Incarnation {
            counter: IncarnationCounter::FIRST,
            tag: 1,
        },
        domain: EncryptionDomain([2; 16]),
        bound: MillisUtc(1),
        feature_level: FeatureLevel::OLDEST,
    }
}

fn about() -> About {
    About {
        applied: 100,
        clock_ms: NOW,
        disk_free: 50 << 30,
        disk_total: 100 << 30,
        ..About::default()
    }
}

pub(super) fn received(about: About) -> ReceivedReport {
    ReceivedReport {
        age: Duration::ZERO,
        report: NodeReport {
            identified: vec![BackendId(1)],
            about,
            ..NodeReport::default()
        },
        read_refusals: Vec::new(),
        leader_applied: 100,
    }
}

fn member(id: u64) -> Member {
    Member {
        node: NodeId(id),
        name: format!("n{id}"),
        address: format!("n{id}:9100"),
        role: MemberRole::Voter,
        matched: Some(100),
        heard: Some(Duration::ZERO),
    }
}

pub(super) fn node(id: u64) -> (NodeId, NodeRecord) {
    let record = NodeRecord {
        name: NodeName::new(format!("n{id}")).unwrap(),
        disk: DiskId([4; 16]),
        registered: MillisUtc(1),
        boot: 1,
        nonce: None,
        session: None,
        seen: None,
        address: String::new(),
        vote: VoteWish::Automatic,
        leaving: false,
        replaced_by: None,
    };
    (NodeId(id), record)
}

/// The status of three healthy nodes, modified by `change`. The first is the leader and the second is queried.
pub(super) fn assess(change: impl FnOnce(&mut Facts<'_>)) -> (ClusterStatus, Vec<Finding>) {
    let identity = identity();
    let backend = BackendRecord {
        name: BackendName::new("disk").unwrap(),
        kind: "fs".to_owned(),
        spec: bytes::Bytes::new(),
        prefix: String::new(),
        nonce: BackendNonce([3; 16]),
        state: BackendState::Active,
        attached_index: 1,
        attached: MillisUtc(1),
        state_index: 1,
        drain: None,
        cordoned: false,
    };
    let mut facts = Facts {
        identity: &identity,
        leadership: Leadership {
            term: 7,
            leader: Some(NodeId(1)),
            role: RaftRole::Follower,
        },
        own: (NodeId(2), about()),
        overview: Some(Overview {
            leader: NodeId(1),
            term: 7,
            last_log: 100,
            committed: 100,
            members: (1..=3).map(member).collect(),
            reports: Vec::new(),
        }),
        received: (1..=3).map(|id| (NodeId(id), received(about()))).collect(),
        local_members: Vec::new(),
        cut_off: Vec::new(),
        failed_probes: Vec::new(),
        probe_errors: [].into(),
        abstaining: Vec::new(),
        nodes: (1..=3).map(node).collect(),
        backends: vec![(BackendId(1), backend)],
        incidents: 0,
        now_ms: NOW,
    };
    change(&mut facts);
    let status = facts.status();
    let findings = facts.findings(&status.nodes);
    (status, findings)
}

fn status(change: impl FnOnce(&mut Facts<'_>)) -> ClusterStatus {
    let (mut status, findings) = assess(change);
    status.problems = assessment(findings).problems();
    status
}

pub(super) fn of<'a>(facts: &'a mut Facts<'_>, id: u64) -> &'a mut ReceivedReport {
    facts.received.get_mut(&NodeId(id)).unwrap()
}

pub(super) fn seat<'a>(facts: &'a mut Facts<'_>, id: usize) -> &'a mut Member {
    &mut facts.overview.as_mut().unwrap().members[id - 1]
}

/// All problems, each with its node and description.
fn problems(change: impl FnOnce(&mut Facts<'_>)) -> Vec<String> {
    let problems = status(change).problems.into_iter();
    problems
        .map(|problem| format!("{}: {}", problem.node.unwrap_or_default(), problem.what))
        .collect()
}

#[test]
fn a_cluster_whose_nodes_are_all_heard_of_is_well() {
    let status = status(|_| {});
    assert_eq!(status.problems, []);
    assert_eq!(
        (status.leader.as_deref(), status.answered_by.as_str()),
        (Some("n1"), "n2")
    );
    let roles: Vec<_> = status.nodes.iter().map(|node| node.role()).collect();
    assert_eq!(roles, [Role::Leader, Role::Follower, Role::Follower]);
    assert!(status.nodes.iter().all(|node| node.reachable));
}

#[test]
fn each_trouble_is_told_once_and_by_the_node_that_has_it() {
    let told = problems(|facts| {
        facts.incidents = 2;
        of(facts, 1).report.about.disk_free = 5 << 20;
        let two = of(facts, 2);
        two.report.identified.clear();
        two.report.about.keys_locked = 3;
        two.report.about.awaiting_restart = vec!["backends".to_owned()];
        two.report.about.drift = vec![Drift {
            key: "server.region".to_owned(),
            cluster: None,
            file: Some("here".to_owned()),
        }];
        seat(facts, 3).heard = Some(Duration::from_secs(12));
    });
    assert_eq!(
        told,
        [
            ": 2 invariant violations were recorded, which indicates a bug in Holdfast; see `holdfast admin cluster incidents`",
            "n1: its data directory has 5 MiB left",
            "n2: it lacks the master key of 3 buckets",
            "n2: its configuration file differs from the cluster settings: server.region; update the file and reload, \
             or if the file is right, run `holdfast admin cluster settings edit`",
            "n2: it needs a restart to apply these settings: backends",
            "n2: it cannot use these backends: disk",
            "n3: unreachable from the leader for 12 s; check that it runs and that its peer port n3:9100 is open. \
             If it has lost its metadata, rejoin it under a new name",
        ]
    );
}

#[test]
fn status_reports_unreachable_and_non_reporting_nodes() {
    let told = problems(|facts| {
        seat(facts, 3).heard = None;
        facts.probe_errors.insert(NodeId(3), "refused".to_owned());
        facts.own.1.is_managed = true;
        facts.received.remove(&NodeId(1));
    });
    assert_eq!(
        told,
        [
            "n1: reachable but not reporting its status: it is starting, or its jobs are stuck",
            "n3: unreachable from the leader (from the queried node: refused); check that it runs and that its peer \
             port n3:9100 is open. If it has lost its metadata, rejoin it with `holdfast admin cluster nodes invite \
             --replace n3`"
        ]
    );
}

#[test]
fn learners_and_those_who_leave_are_told_apart() {
    let status = status(|facts| {
        seat(facts, 3).role = MemberRole::Learner;
        facts.nodes[2].1.vote = VoteWish::Learner;
        facts.nodes[1].1.leaving = true;
    });
    let nodes: Vec<_> = status
        .nodes
        .iter()
        .map(|node| (node.role(), node.vote(), node.leaving))
        .collect();
    assert_eq!(
        nodes,
        [
            (Role::Leader, Vote::Automatic, false),
            (Role::Follower, Vote::Automatic, true),
            (Role::Learner, Vote::Learner, false)
        ]
    );
}

#[test]
fn promoting_nodes_are_shown_and_count_toward_quorum() {
    let growing = |heard| {
        status(|facts| {
            for id in [2, 3] {
                seat(facts, id).role = MemberRole::Promoting;
                seat(facts, id).heard = heard;
            }
        })
    };
    let roles: Vec<_> = growing(Some(Duration::ZERO))
        .nodes
        .iter()
        .map(|node| node.role())
        .collect();
    assert_eq!(roles, [Role::Leader, Role::Promoting, Role::Promoting]);
    assert_eq!(growing(None).leader, None);
}

#[test]
fn leaderless_status_shows_one_problem_and_local_report() {
    let alone = |facts: &mut Facts<'_>| {
        // The view of a follower whose leader has died.
        facts.overview = None;
        facts.received.clear();
    };
    assert_eq!(
        problems(alone),
        [
            ": no leader with a majority: writes are unavailable and reads are blocked on this node; ask another node \
             too. Start or reconnect a majority of the voters; only if they are lost for good, stop this node and run \
             `holdfast recover`"
        ]
    );
    let status = status(alone);
    let told: Vec<_> = status.nodes.iter().map(|node| node.report.is_some()).collect();
    assert_eq!(
        (told.as_slice(), status.leader),
        ([false, true, false].as_slice(), None)
    );
    let cut_off = self::status(|facts| {
        seat(facts, 2).heard = Some(Duration::from_secs(9));
        seat(facts, 3).heard = None;
    });
    assert_eq!((cut_off.leader, cut_off.problems.len()), (None, 3));
}

#[test]
fn the_age_of_a_report_is_not_taken_for_a_clock_that_is_off() {
    let offsets = |status: ClusterStatus| -> Vec<i64> {
        let nodes = status.nodes.into_iter();
        nodes.map(|node| node.report.unwrap().clock_offset_ms).collect()
    };
    let two_seconds = Duration::from_secs(2);
    let aged = status(|facts| {
        of(facts, 1).age = two_seconds;
        of(facts, 1).report.about.clock_ms = NOW - 2000;
        of(facts, 2).report.about.clock_ms = NOW + 3500;
        of(facts, 3).report.about.clock_ms = NOW - 1500;
    });
    let told = aged.problems.clone();
    assert_eq!(offsets(aged), [0, 3500, -1500]);
    assert_eq!(told.len(), 1, "{told:?}");
    assert_eq!(told[0].what, "its clock differs from the other nodes' by 3.5 s");
}

#[test]
fn lag_is_what_a_node_does_not_have_or_has_not_applied() {
    let lags = |change: fn(&mut Facts<'_>)| {
        let status = status(change);
        let reports = status.nodes.iter().map(|node| node.report.as_ref().unwrap().lag);
        reports.collect::<Vec<_>>()
    };
    assert_eq!(lags(|facts| seat(facts, 3).matched = Some(40)), [0, 0, 60]);
    // It has the whole log, and its disk hangs.
    assert_eq!(lags(|facts| of(facts, 3).report.about.applied = 30), [0, 0, 70]);
    // Entries written since the node's last report do not count as lag.
    let since = |facts: &mut Facts<'_>| {
        facts.overview.as_mut().unwrap().committed = 500;
        (1..=3).for_each(|id| seat(facts, id).matched = Some(500));
    };
    assert_eq!(lags(since), [0, 0, 0]);
}

#[tokio::test]
async fn an_abstaining_voter_does_not_count_towards_survivable_failures() {
    let options = Options {
        backends: 2,
        copies: 2,
        ..Options::default()
    };
    let world = Box::pin(World::with(options)).await;
    let service = admin_service(&world);
    let census = service.census.get(&service.metadata).await.unwrap();
    let mut overview = service.settled_overview().await.unwrap();
    overview.members.extend([8, 9].map(member));
    let mut settings =
        "backends:\n- {name: memory-1, type: memory}\n- {name: memory-2, type: memory}\n".to_owned();
    for Member { name, .. } in &overview.members {
        settings += &format!("- {{name: {name}, type: node, node: {name}, path: /disk, domain: {name}}}\n");
    }
    Box::pin(service.agreement.reach(&file(&settings))).await.unwrap();
    for (abstaining, survivable) in [(vec![], 1), (vec![NodeId(9)], 0)] {
        let view = world.metadata.local();
        let facts = Facts {
            identity: &world.identity,
            leadership: world.metadata.leadership(),
            own: (overview.leader, about()),
            overview: Some(overview.clone()),
            received: [(overview.leader, received(about()))].into(),
            local_members: Vec::new(),
            cut_off: Vec::new(),
            failed_probes: Vec::new(),
            probe_errors: [].into(),
            abstaining,
            nodes: queries::nodes(&view).unwrap(),
            backends: queries::backends(&view).unwrap(),
            incidents: 0,
            now_ms: NOW,
        };
        let findings = Findings::of(&service, &view, &facts, Ok(census.as_ref()), Ok(None));
        assert_eq!(findings.health.survivable_node_failures, Some(survivable));
        assert_eq!(findings.health.survivable_zone_failures, Some(survivable));
    }
    world.finish().await;
}
