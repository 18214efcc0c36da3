//! Decides which findings to announce, and when. It reads no clock and sends nothing.
//!
//! ```text
//!  Waiting ──(lasts a minute, and no other finding explains it)──▶ Due ──(delivered)──▶ Sent
//!     └──(absent)──▶ forgotten              forgotten ◀──(absent for five minutes, and the end is delivered)──┘
//! ```
//!
//! A finding is identified by its code, node and subject, because its text changes. Unknown is not absent: a finding also
//! vanishes when its node is silent or a check fails. A due message stays due until it is delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node_common::findings::groups::{self, Line, Reported};
use node_common::findings::{Code, Finding};
use node_storage::targets::alerts::{AlertKind, AlertMessage};
use raft_types::limits::JOB_FIELD;
use tokio::time::Instant;

use crate::status::health::quotas;

/// How long a finding must last before it is announced.
const START_AFTER: Duration = Duration::from_mins(1);
/// How long it must be absent before its end is announced. A finding that returns sooner causes no message.
const END_AFTER: Duration = Duration::from_mins(5);

/// The result of one assessment.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    pub(super) findings: Vec<Finding>,
    /// The nodes whose findings are unknown.
    pub(super) silent_nodes: Vec<String>,
}

impl Observation {
    pub(super) fn has(&self, code: Code) -> bool {
        self.findings.iter().any(|finding| finding.code == code)
    }

    /// Whether the finding could exist without being listed.
    fn may_hide(&self, key: &AlertKey) -> bool {
        let blinding = [Code::CheckFailed, Code::ReplicasUncounted];
        blinding.into_iter().any(|code| self.has(code))
            || quotas::is_cut_short(key.code, &self.findings)
            || self.is_silent(key)
    }

    fn is_silent(&self, key: &AlertKey) -> bool {
        key.node
            .as_ref()
            .is_some_and(|node| self.silent_nodes.contains(node))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AlertKey {
    code: Code,
    node: Option<String>,
    subject: String,
}

impl AlertKey {
    /// Whether two nodes report the same fault, such as that of one provider. An outage is one fault, on any node.
    fn has_same_cause(&self, other: &Self) -> bool {
        let has_same_subject = !self.subject.is_empty() && self.subject == other.subject;
        self != other && self.code == other.code && (has_same_subject || self.code.is_outage())
    }

    /// Whether it names no node and no subject, like the keys that a full record shortens.
    fn is_general(&self) -> bool {
        self.node.is_none() && self.subject.is_empty()
    }

    /// Stands in for the observed facts, which are not recorded or no longer true.
    fn describe(&self) -> Finding {
        let meaning = self.code.meaning();
        let what = match self.subject.as_str() {
            "" => meaning.to_owned(),
            subject => format!("{subject}: {meaning}"),
        };
        Finding {
            node: self.node.clone(),
            ..Finding::new(self.code, what).about(&self.subject)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Waiting,
    Due,
    Sent,
}

#[derive(Debug)]
struct Alert {
    phase: Phase,
    /// As they were last seen. Never empty.
    findings: Vec<Finding>,
    first_seen: Instant,
    /// When it was last present or unknown.
    last_seen: Instant,
    last_present: Instant,
    is_present: bool,
    /// Whether a delivered message has listed it as a consequence.
    is_mentioned: bool,
}

impl Alert {
    fn new(phase: Phase, key: &AlertKey, now: Instant) -> Self {
        Self {
            phase,
            findings: vec![key.describe()],
            first_seen: now,
            last_seen: now,
            last_present: now,
            is_present: false,
            is_mentioned: false,
        }
    }

    fn has_lasted(&self, now: Instant) -> bool {
        self.is_present && now.duration_since(self.first_seen) >= START_AFTER
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.phase == Phase::Sent && now.duration_since(self.last_seen) >= END_AFTER
    }

    fn follows_from(&self, key: &AlertKey, causes: &[Reported<'_>]) -> bool {
        self.findings.iter().all(|finding| {
            let mut symptom = reported(finding);
            // The cause of one provider's failure does not explain the others in the same finding.
            if finding.code == Code::ProviderFailing {
                symptom.backends = std::slice::from_ref(&key.subject);
            }
            groups::follows_from(&symptom, causes)
        })
    }
}

/// A message, and the alerts that its delivery changes.
pub(super) struct PendingMessage {
    pub(super) message: AlertMessage,
    causes: Vec<AlertKey>,
    consequences: Vec<AlertKey>,
}

/// An entry of the record, as a JSON array: whether it was sent, its code, its node and its subject.
type RecordEntry = (bool, String, Option<String>, String);

#[derive(Debug, Default)]
pub(super) struct AlertTracker {
    alerts: BTreeMap<AlertKey, Alert>,
}

impl AlertTracker {
    /// Continues from the [`record`](Self::record) of an earlier leader.
    pub(super) fn from_record(record: &[u8], now: Instant) -> serde_json::Result<Self> {
        let mut alerts = BTreeMap::new();
        for (is_sent, code, node, subject) in serde_json::from_slice::<Vec<RecordEntry>>(record)? {
            let code = Code::named(&code).unwrap_or(Code::Other);
            let key = AlertKey { code, node, subject };
            let phase = if is_sent { Phase::Sent } else { Phase::Due };
            let alert = Alert::new(phase, &key, now);
            alerts.insert(key, alert);
        }
        Ok(Self { alerts })
    }

    /// The due and sent alerts, in at most [`JOB_FIELD`] bytes; empty if there are none. Those that do not fit are
    /// shortened to their code, so the next leader repeats them if they last, and otherwise ends the code.
    pub(super) fn record(&self) -> Vec<u8> {
        let open = self
            .alerts
            .iter()
            .filter(|(_, alert)| alert.phase != Phase::Waiting);
        let mut entries: Vec<RecordEntry> = open
            .map(|(key, alert)| {
                let code = key.code.name().to_owned();
                (
                    alert.phase == Phase::Sent,
                    code,
                    key.node.clone(),
                    key.subject.clone(),
                )
            })
            .collect();
        while !entries.is_empty() {
            let record = serde_json::to_vec(&BTreeSet::from_iter(&entries)).unwrap_or_default();
            if record.len() <= JOB_FIELD {
                return record;
            }
            let detailed = entries
                .iter()
                .rposition(|(_, _, node, subject)| node.is_some() || !subject.is_empty());
            match detailed {
                Some(index) => {
                    let (is_sent, code, ..) = entries.remove(index);
                    let general = (is_sent, code, None, String::new());
                    if !entries.contains(&general) {
                        entries.push(general);
                    }
                }
                None => drop(entries.pop()),
            }
        }
        Vec::new()
    }

    /// Announces the open alerts again, for a new receiver.
    pub(super) fn repeat(&mut self) {
        for alert in self.alerts.values_mut() {
            alert.phase = alert.phase.min(Phase::Due);
        }
    }

    pub(super) fn observe(&mut self, observation: &Observation, now: Instant) {
        // Step 1: update what is present, and forget what has vanished before it was due.
        self.alerts
            .values_mut()
            .for_each(|alert| alert.is_present = false);
        let alerting = observation
            .findings
            .iter()
            .filter(|finding| finding.code.alerts());
        let by_subject =
            alerting.flat_map(|finding| subjects(finding).iter().map(move |subject| (finding, subject)));
        for (finding, subject) in by_subject {
            let key = AlertKey {
                code: finding.code,
                node: finding.node.clone(),
                subject: subject.clone(),
            };
            let alert = self
                .alerts
                .entry(key)
                .or_insert_with_key(|key| Alert::new(Phase::Waiting, key, now));
            if !alert.is_present {
                alert.findings.clear();
            }
            alert.is_present = true;
            alert.last_present = now;
            alert.findings.push(finding.clone());
        }
        self.alerts.retain(|key, alert| {
            let may_exist = alert.is_present || observation.may_hide(key);
            if may_exist {
                alert.last_seen = now;
            }
            may_exist || alert.phase != Phase::Waiting
        });

        // Step 2: causes come first in this order. The second pass adds the other nodes of a cause that became due.
        let keys = Vec::from_iter(self.alerts.keys().cloned());
        for key in keys.iter().chain(&keys) {
            if let Some(phase) = self.promotion(key, now)
                && let Some(alert) = self.alerts.get_mut(key)
            {
                alert.phase = phase;
            }
        }

        // Step 3: only the last alert of a cause announces its end.
        for key in &keys {
            if self.is_superseded(key, observation, now) {
                self.alerts.remove(key);
            }
        }
    }

    /// Whether another alert continues this one, which then ends without a message.
    fn is_superseded(&self, key: &AlertKey, observation: &Observation, now: Instant) -> bool {
        let Some(alert) = self.alerts.get(key) else {
            return false;
        };
        let mut open = self
            .alerts
            .iter()
            .filter(|(other, alert)| *other != key && alert.phase != Phase::Waiting);
        if observation.is_silent(key) && !alert.is_present {
            // The nodes that still report decide the end. Otherwise a dead node would keep the cause open for good.
            return open.any(|(other, _)| key.has_same_cause(other) && !observation.is_silent(other));
        }
        // A warning vanishes when it comes true, which is no good news.
        let is_warning = !key.code.is_problem() || key.code == Code::BudgetTooLow;
        alert.has_ended(now)
            && open.any(|(other, successor)| {
                let is_detail = key.is_general() && other.code == key.code;
                let findings = Vec::from_iter(successor.findings.iter().map(reported));
                let has_come_true = is_warning && successor.is_present && alert.follows_from(key, &findings);
                is_detail || key.has_same_cause(other) || has_come_true
            })
    }

    /// Notes that every finding is unknown now.
    pub(super) fn observe_nothing(&mut self, now: Instant) {
        for alert in self.alerts.values_mut() {
            alert.is_present = false;
            alert.last_seen = now;
        }
    }

    /// The phase that a waiting alert moves to, if any.
    fn promotion(&self, key: &AlertKey, now: Instant) -> Option<Phase> {
        let alert = self.alerts.get(key)?;
        if alert.phase != Phase::Waiting || !alert.is_present {
            return None;
        }
        // If the last report of this cause is long unconfirmed, the fault may have ended and begun again.
        let same_cause = self.alerts.iter().filter(|(other, alert)| {
            key.has_same_cause(other) && now.duration_since(alert.last_present) <= END_AFTER
        });
        let joined = same_cause.map(|(_, other)| other.phase).max();
        if joined > Some(Phase::Waiting) {
            return joined;
        }
        // An outage that begins after the message about its cause is news, unless only one node has seen it.
        let is_news = key.code.is_outage() && key.node.is_none() && !alert.is_mentioned;
        let explaining = self.alerts.values().filter(|other| match other.phase {
            Phase::Waiting => other.is_present && !(is_news && other.has_lasted(now)),
            Phase::Due => true,
            Phase::Sent => !is_news,
        });
        let causes = Vec::from_iter(explaining.flat_map(|other| &other.findings).map(reported));
        (alert.has_lasted(now) && !alert.follows_from(key, &causes)).then_some(Phase::Due)
    }

    /// The next message to deliver. One message covers all due, or all ended, alerts of a code.
    pub(super) fn next_message(&self, now: Instant) -> Option<PendingMessage> {
        self.next_start().or_else(|| self.next_end(now))
    }

    pub(super) fn mark_delivered(&mut self, delivered: &PendingMessage) {
        if matches!(delivered.message.kind, AlertKind::Ended(_)) {
            self.alerts.retain(|key, _| !delivered.causes.contains(key));
            return;
        }
        for (key, alert) in &mut self.alerts {
            if delivered.causes.contains(key) {
                alert.phase = Phase::Sent;
            }
            alert.is_mentioned |= delivered.consequences.contains(key);
        }
    }

    /// The selected alerts that have the code of the first one.
    fn of_first_code(&self, select: impl Fn(&Alert) -> bool) -> Option<(Code, Vec<AlertKey>)> {
        let selected = self.alerts.iter().filter(|(_, alert)| select(alert));
        let mut keys = Vec::from_iter(selected.map(|(key, _)| key.clone()));
        let code = keys.first()?.code;
        keys.retain(|key| key.code == code);
        Some((code, keys))
    }

    fn findings_of(&self, keys: &[AlertKey]) -> Vec<Reported<'_>> {
        let alerts = keys.iter().filter_map(|key| self.alerts.get(key));
        alerts.flat_map(|alert| &alert.findings).map(reported).collect()
    }

    fn next_start(&self) -> Option<PendingMessage> {
        let (code, causes) = self.of_first_code(|alert| alert.phase == Phase::Due)?;
        let mut findings = self.findings_of(&causes);
        let following = self
            .alerts
            .iter()
            .filter(|(key, alert)| alert.is_present && alert.follows_from(key, &findings));
        let consequences = Vec::from_iter(following.map(|(key, _)| key.clone()));
        findings.extend(self.findings_of(&consequences));
        let mut facts = Vec::new();
        for group in groups::by_cause(findings) {
            facts.extend(group.causes.iter().map(describe));
            facts.extend(
                group
                    .consequences
                    .iter()
                    .map(|line| format!("As a result, {}", describe(line))),
            );
        }
        let message = AlertMessage {
            kind: AlertKind::Started(code),
            facts,
            remedy: Some(code.remedy()),
        };
        Some(PendingMessage {
            message,
            causes,
            consequences,
        })
    }

    fn next_end(&self, now: Instant) -> Option<PendingMessage> {
        let (code, causes) = self.of_first_code(|alert| alert.has_ended(now))?;
        let mut facts = Vec::new();
        for key in &causes {
            let what = key.describe().what;
            facts.push(match &key.node {
                Some(node) if key.subject.is_empty() => format!("No longer true of node {node}: {what}"),
                _ if key.subject.is_empty() => format!("No longer true: {what}"),
                _ => format!("No longer true of {what}"),
            });
        }
        let message = AlertMessage {
            kind: AlertKind::Ended(code),
            facts,
            remedy: None,
        };
        Some(PendingMessage {
            message,
            causes,
            consequences: Vec::new(),
        })
    }
}

/// A node reports all its failing providers in one finding, but each provider's outage starts and ends by itself.
fn subjects(finding: &Finding) -> &[String] {
    if finding.code == Code::ProviderFailing && !finding.backends.is_empty() {
        &finding.backends
    } else {
        std::slice::from_ref(&finding.subject)
    }
}

fn reported(finding: &Finding) -> Reported<'_> {
    Reported {
        code: finding.code.name(),
        is_problem: finding.code.is_problem(),
        node: finding.node.as_deref(),
        subject: &finding.subject,
        backends: &finding.backends,
        what: &finding.what,
        remedy: finding.code.remedy(),
    }
}

fn describe(line: &Line<'_>) -> String {
    match line.nodes.as_slice() {
        [] => line.what.to_owned(),
        [node] => format!("node {node}: {}", line.what),
        nodes => format!("nodes {}: {}", nodes.join(", "), line.what),
    }
}
