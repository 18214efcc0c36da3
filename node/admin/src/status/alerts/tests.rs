//! The tracker, with an assessment every 15 seconds.

use std::time::Duration;

use node_common::findings::{Code, Finding};
use node_storage::targets::alerts::{AlertKind, AlertMessage};
use raft_types::limits::JOB_FIELD;
use tokio::time::Instant;

use super::tracker::{AlertTracker, Observation};

const TICK: Duration = Duration::from_secs(15);
const PROVIDER_STARTED: AlertKind = AlertKind::Started(Code::ProviderFailing);
const PROVIDER_ENDED: AlertKind = AlertKind::Ended(Code::ProviderFailing);

struct Leader {
    tracker: AlertTracker,
    now: Instant,
    silent_nodes: Vec<String>,
    can_deliver: bool,
    delivered: Vec<AlertMessage>,
}

impl Leader {
    fn new() -> Self {
        Self {
            tracker: AlertTracker::default(),
            now: Instant::now(),
            silent_nodes: Vec::new(),
            can_deliver: true,
            delivered: Vec::new(),
        }
    }

    /// Returns what was delivered during these assessments.
    fn assess(&mut self, ticks: usize, findings: &[Finding]) -> Vec<AlertKind> {
        let observation = Observation {
            findings: findings.to_vec(),
            silent_nodes: self.silent_nodes.clone(),
        };
        self.delivered.clear();
        for _ in 0..ticks {
            self.now += TICK;
            self.tracker.observe(&observation, self.now);
            while self.can_deliver
                && let Some(next) = self.tracker.next_message(self.now)
            {
                self.tracker.mark_delivered(&next);
                self.delivered.push(next.message);
            }
        }
        self.delivered.iter().map(|message| message.kind).collect()
    }

    fn hand_over(&mut self) {
        self.tracker = AlertTracker::from_record(&self.tracker.record(), self.now).unwrap();
    }
}

fn provider(name: &str, node: &str) -> Finding {
    Finding::new(Code::ProviderFailing, format!("{name} fails"))
        .about(name)
        .on_node(node)
}

fn general(code: Code) -> Finding {
    Finding::new(code, format!("{}; advice", code.name()))
}

#[test]
fn starts_after_a_minute_and_ends_after_five_quiet_ones() {
    let mut leader = Leader::new();
    let mut failing = [provider("east", "a")];
    assert_eq!(leader.assess(4, &failing), []);
    assert_eq!(leader.assess(1, &failing), [PROVIDER_STARTED]);
    assert_eq!(leader.delivered[0].facts, ["node a: east fails"]);
    assert_eq!(leader.delivered[0].remedy, Some(Code::ProviderFailing.remedy()));
    failing[0].what = "another text".to_owned();
    assert_eq!(leader.assess(100, &failing), []);
    assert_eq!(leader.assess(19, &[]), []);
    assert_eq!(leader.assess(1, &[]), [PROVIDER_ENDED]);
    assert!(leader.delivered[0].facts[0].starts_with("No longer true of east: "));
    assert_eq!(leader.assess(100, &[]), []);
    assert!(leader.tracker.record().is_empty());
    assert_eq!(leader.assess(5, &failing), [PROVIDER_STARTED]);
}

#[test]
fn providers_in_one_finding_start_and_end_separately() {
    let failing = |names: &[&str], node: &str| {
        Finding::new(Code::ProviderFailing, format!("{} failing", names.join(" and ")))
            .about_backends(names.iter().map(ToString::to_string).collect())
            .on_node(node)
    };
    let mut leader = Leader::new();
    assert_eq!(leader.assess(5, &[failing(&["east"], "a")]), [PROVIDER_STARTED]);
    assert_eq!(
        leader.assess(5, &[failing(&["east"], "a"), failing(&["east"], "b")]),
        []
    );
    let both = [failing(&["east", "west"], "a")];
    assert_eq!(leader.assess(5, &both), [PROVIDER_STARTED]);
    assert_eq!(leader.assess(25, &[failing(&["west"], "a")]), [PROVIDER_ENDED]);
    assert!(leader.delivered[0].facts[0].starts_with("No longer true of east: "));
    assert_eq!(leader.assess(25, &[]), [PROVIDER_ENDED]);
    assert_eq!(leader.assess(5, &both), [PROVIDER_STARTED]);
    assert_eq!(leader.delivered[0].facts, ["node a: east and west failing"]);
}

#[test]
fn an_unattached_provider_hides_no_other_outage() {
    let unattached = Finding::new(Code::BackendNotAttached, "east denies access")
        .about("east")
        .on_node("a");
    let failing = |names: &[&str]| {
        Finding::new(Code::ProviderFailing, format!("{} failing", names.join(" and ")))
            .about_backends(names.iter().map(ToString::to_string).collect())
            .on_node("a")
    };
    let mut leader = Leader::new();
    assert_eq!(
        leader.assess(5, &[unattached.clone(), failing(&["east"])]),
        [AlertKind::Started(Code::BackendNotAttached)]
    );
    assert_eq!(
        leader.assess(5, &[unattached, failing(&["east", "west"])]),
        [PROVIDER_STARTED]
    );
}

#[test]
fn flapping_causes_one_message_or_none() {
    for (present, absent, expected) in [(4, 1, 0), (5, 19, 1)] {
        let mut leader = Leader::new();
        let mut messages = 0;
        for _ in 0..20 {
            messages += leader.assess(present, &[provider("east", "a")]).len();
            messages += leader.assess(absent, &[]).len();
        }
        assert_eq!(messages, expected);
    }
}

#[test]
fn only_problems_and_marked_notes_are_sent() {
    let notes = [general(Code::SingleReplica), general(Code::KitMissing)];
    assert_eq!(
        Leader::new().assess(50, &notes),
        [AlertKind::Started(Code::KitMissing)]
    );
}

#[test]
fn consequences_share_the_message_of_their_cause() {
    let mut leader = Leader::new();
    let findings = [
        provider("east", "a"),
        general(Code::UnderReplicated),
        general(Code::WritesRefused),
    ];
    // The symptoms are seen first, and outlast the cause.
    assert_eq!(leader.assess(2, &findings[1..]), []);
    assert_eq!(leader.assess(50, &findings), [PROVIDER_STARTED]);
    let facts = [
        "node a: east fails",
        "As a result, writes-refused",
        "As a result, under-replicated",
    ];
    assert_eq!(leader.delivered[0].facts, facts);
    assert_eq!(leader.assess(10, &findings[1..]), []);
    assert_eq!(leader.assess(50, &[]), [PROVIDER_ENDED]);
}

#[test]
fn a_symptom_of_two_causes_gets_no_message_of_its_own() {
    let findings = [
        provider("east", "a"),
        general(Code::BudgetSpent).about("west"),
        general(Code::ObjectsUnreadable),
    ];
    let expected = [PROVIDER_STARTED, AlertKind::Started(Code::BudgetSpent)];
    assert_eq!(Leader::new().assess(50, &findings), expected);
}

#[test]
fn a_symptom_that_outlasts_the_end_of_its_cause_is_sent() {
    let mut leader = Leader::new();
    let findings = [provider("east", "a"), general(Code::UnderReplicated)];
    leader.assess(5, &findings);
    let expected = [PROVIDER_ENDED, AlertKind::Started(Code::UnderReplicated)];
    assert_eq!(leader.assess(50, &findings[1..]), expected);
}

#[test]
fn an_outage_after_the_message_about_its_cause_is_sent() {
    let mut leader = Leader::new();
    let findings = [
        provider("east", "a"),
        general(Code::UnderReplicated),
        general(Code::WritesRefused),
    ];
    leader.assess(5, &findings[..1]);
    assert_eq!(
        leader.assess(50, &findings),
        [AlertKind::Started(Code::WritesRefused)]
    );
}

#[test]
fn one_provider_is_one_cause_on_all_nodes() {
    let mut leader = Leader::new();
    assert_eq!(leader.assess(5, &[provider("east", "b")]), [PROVIDER_STARTED]);
    assert_eq!(leader.assess(50, &[provider("east", "a")]), []);
    let both = [
        provider("east", "a"),
        provider("east", "c"),
        provider("west", "a"),
    ];
    assert_eq!(leader.assess(50, &both), [PROVIDER_STARTED]);
    assert_eq!(leader.delivered[0].facts, ["node a: west fails"]);
    assert_eq!(leader.assess(50, &both[2..]), [PROVIDER_ENDED]);
    assert_eq!(leader.delivered[0].facts.len(), 1);
}

#[test]
fn each_unreachable_node_is_a_cause() {
    let mut leader = Leader::new();
    let down = ["b", "c"].map(|node| general(Code::PeerUnreachable).on_node(node));
    for findings in [&down[..1], &down[..]] {
        assert_eq!(
            leader.assess(50, findings),
            [AlertKind::Started(Code::PeerUnreachable)]
        );
    }
}

#[test]
fn unknown_is_not_ended() {
    let mut leader = Leader::new();
    leader.assess(5, &[provider("east", "a")]);
    leader.silent_nodes.push("a".to_owned());
    assert_eq!(leader.assess(50, &[]), []);
    leader.silent_nodes[0] = "b".to_owned();
    for code in [Code::CheckFailed, Code::ReplicasUncounted] {
        assert_eq!(leader.assess(50, &[general(code)]), [AlertKind::Started(code)]);
    }
    // The leader loses its majority for an hour.
    leader.now += Duration::from_hours(1);
    leader.tracker.observe_nothing(leader.now);
    assert_eq!(leader.assess(19, &[]), []);
    assert!(leader.assess(1, &[]).contains(&PROVIDER_ENDED));
}

#[test]
fn bucket_beyond_the_listed_ones_has_not_ended() {
    let code = Code::BucketQuotaNearlyFull;
    let buckets = Vec::from_iter((0..=20).map(|number| general(code).about(&format!("b{number}"))));
    let mut leader = Leader::new();
    leader.assess(5, &buckets[20..]);
    assert!(
        !leader
            .assess(50, &buckets[..20])
            .contains(&AlertKind::Ended(code))
    );
    assert_eq!(leader.assess(20, &buckets[..19]), [AlertKind::Ended(code)]);
}

#[test]
fn a_dead_node_hides_neither_the_end_nor_the_next_outage() {
    let mut leader = Leader::new();
    let failing = [provider("east", "a"), provider("east", "b")];
    assert_eq!(leader.assess(5, &failing), [PROVIDER_STARTED]);
    leader.silent_nodes.push("b".to_owned());
    assert_eq!(leader.assess(50, &[]), [PROVIDER_ENDED]);
    assert_eq!(leader.assess(50, &failing[..1]), [PROVIDER_STARTED]);
}

#[test]
fn a_fault_that_only_a_dead_node_has_seen_is_repeated_if_it_is_confirmed_late() {
    for (unconfirmed_ticks, expected) in [(15, &[][..]), (50, &[PROVIDER_STARTED][..])] {
        let mut leader = Leader::new();
        leader.assess(5, &[provider("east", "b")]);
        leader.silent_nodes.push("b".to_owned());
        assert_eq!(leader.assess(unconfirmed_ticks, &[]), []);
        assert_eq!(leader.assess(50, &[provider("east", "a")]), expected);
        assert_eq!(leader.assess(50, &[]), [PROVIDER_ENDED]);
    }
}

#[test]
fn an_outage_that_spreads_has_not_ended() {
    let mut leader = Leader::new();
    let code = Code::ObjectsUnreadable;
    assert_eq!(
        leader.assess(5, &[general(code).on_node("a")]),
        [AlertKind::Started(code)]
    );
    assert_eq!(leader.assess(50, &[general(code)]), []);
    assert_eq!(leader.assess(50, &[]), [AlertKind::Ended(code)]);
}

#[test]
fn a_spent_budget_ends_no_forecast_and_explains_refused_reads() {
    let mut leader = Leader::new();
    leader.assess(5, &[general(Code::BudgetForecast).about("east")]);
    let spent = [
        general(Code::BudgetSpent).about("east"),
        general(Code::ObjectsUnreadable).on_node("a"),
    ];
    assert_eq!(
        leader.assess(50, &spent[..1]),
        [AlertKind::Started(Code::BudgetSpent)]
    );
    assert_eq!(leader.assess(50, &spent), []);
    assert_eq!(leader.assess(50, &[]), [AlertKind::Ended(Code::BudgetSpent)]);
}

#[test]
fn a_new_leader_repeats_no_recorded_message_and_sends_the_end() {
    let mut leader = Leader::new();
    let failing = [provider("east", "a")];
    leader.assess(5, &failing);
    assert_eq!(
        leader.tracker.record(),
        br#"[[true,"provider-failing","a","east"]]"#
    );
    leader.hand_over();
    assert_eq!(leader.assess(50, &failing), []);
    leader.hand_over();
    assert_eq!(leader.assess(50, &[]), [PROVIDER_ENDED]);
}

#[test]
fn an_undelivered_message_survives_its_problem_and_an_election() {
    let mut leader = Leader::new();
    leader.can_deliver = false;
    leader.assess(5, &[provider("east", "a")]);
    leader.assess(50, &[]);
    leader.hand_over();
    leader.can_deliver = true;
    assert_eq!(leader.assess(50, &[]), [PROVIDER_STARTED, PROVIDER_ENDED]);
}

#[test]
fn a_new_receiver_is_told_of_open_problems() {
    let mut leader = Leader::new();
    let failing = [provider("east", "a")];
    leader.assess(5, &failing);
    leader.tracker.repeat();
    assert_eq!(leader.assess(50, &failing), [PROVIDER_STARTED]);
}

#[test]
fn alerts_beyond_the_record_are_repeated_or_ended() {
    let mut findings = Vec::from_iter((0..100).map(|number| provider(&format!("provider-{number}"), "a")));
    findings.push(general(Code::JobPaused).about("scrub"));
    let started = || {
        let mut leader = Leader::new();
        assert_eq!(leader.assess(5, &findings).len(), 2);
        assert!(leader.tracker.record().len() <= JOB_FIELD);
        leader.hand_over();
        leader
    };
    let repeated = [PROVIDER_STARTED, AlertKind::Started(Code::JobPaused)];
    assert_eq!(started().assess(25, &findings), repeated);
    assert_eq!(
        started().assess(25, &[]),
        [PROVIDER_ENDED, AlertKind::Ended(Code::JobPaused)]
    );
}
