//! Answers "is my data safe" in one sentence.

use api_admin::proto::{Assessment, Health, StatusFinding};
use node_common::findings::Code;
use node_common::human::span;

/// Younger knowledge is stated in the present tense.
const CURRENT_WITHIN_MS: u64 = 10_000;

pub(super) struct Verdict {
    /// `bad` only during an outage, and `good` only if the data could also be restored on new machines.
    pub(super) tone: &'static str,
    pub(super) sentence: String,
}

pub(super) fn verdict(health: &Health, assessment: &Assessment) -> Verdict {
    let codes: Vec<_> = assessment
        .findings
        .iter()
        .filter_map(|finding| Code::named(&finding.code))
        .collect();
    let (tone, sentence) = if assessment.leader.is_none() {
        (
            "bad",
            "reads and writes fail, because the cluster has no leader".to_owned(),
        )
    } else if let Some(outage) = outage(health, &codes) {
        ("bad", outage)
    } else if assessment.doubtful_blobs > 0 {
        (
            "warn",
            "some objects may be unreadable, because their backends are failing".to_owned(),
        )
    } else if is_unknown(health, &codes) {
        ("warn", "whether your data is safe is not known now".to_owned())
    } else if let Some(risk) = risk(health, assessment) {
        ("warn", format!("{}, but {risk}", claim("readable", assessment)))
    } else {
        ("good", claim("safe", assessment))
    };
    Verdict { tone, sentence }
}

/// Only a request shows that a provider has failed, so the claim is as old as the oldest response.
fn claim(state: &str, assessment: &Assessment) -> String {
    match assessment.provider_silence_ms {
        Some(age) if age >= CURRENT_WITHIN_MS => format!("your data was {state} {} ago", span(age)),
        _ => format!("your data is {state}"),
    }
}

fn outage(health: &Health, codes: &[Code]) -> Option<String> {
    let is_unreadable = health.unreadable_blobs > 0 || codes.contains(&Code::ObjectsUnreadable);
    let refuses_writes = codes
        .iter()
        .any(|code| code.is_outage() && !matches!(code, Code::ObjectsLost | Code::ObjectsUnreadable));
    let parts: Vec<_> = [
        (codes.contains(&Code::ObjectsLost), "some objects are lost"),
        (is_unreadable, "some objects cannot be read now"),
        (refuses_writes, "writes are refused"),
    ]
    .into_iter()
    .filter_map(|(applies, part)| applies.then_some(part))
    .collect();
    (!parts.is_empty()).then(|| parts.join(", and "))
}

/// The figures of a failed check read 0.
fn is_unknown(health: &Health, codes: &[Code]) -> bool {
    health.survivable_node_failures.is_none()
        || health.survivable_backend_failures.is_none()
        || codes.contains(&Code::CheckFailed)
}

/// The most urgent reason not to call the data safe.
fn risk(health: &Health, assessment: &Assessment) -> Option<&'static str> {
    let has_problems = assessment.findings.iter().any(StatusFinding::is_problem);
    [
        (
            health.under_replicated_blobs > 0,
            "some objects have too few replicas",
        ),
        (
            health.survivable_backend_failures == Some(0),
            "not if a backend fails",
        ),
        (
            health.recovery_kit == "outdated",
            "the recovery kit is out of date",
        ),
        (has_problems, "the cluster needs attention"),
        (
            health.recovery_kit != "current",
            "there is no recovery kit to restore it with",
        ),
        (
            health.restorable.is_none(),
            "its metadata has no automatic backup",
        ),
        (health.survivable_node_failures == Some(0), "not if a node fails"),
    ]
    .into_iter()
    .find_map(|(applies, risk)| applies.then_some(risk))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on a healthy cluster after `change`, with these problems.
    fn verdict_after(change: fn(&mut Health), problems: &[&str]) -> Verdict {
        let mut health = Health {
            survivable_node_failures: Some(1),
            survivable_backend_failures: Some(1),
            recovery_kit: "current".to_owned(),
            ..Health::default()
        };
        health.restorable.get_or_insert_default();
        change(&mut health);
        let mut assessment = Assessment {
            leader: Some("one".to_owned()),
            ..Assessment::default()
        };
        for code in problems {
            let finding = StatusFinding {
                code: (*code).to_owned(),
                severity: "problem".to_owned(),
                ..StatusFinding::default()
            };
            assessment.findings.push(finding);
        }
        verdict(&health, &assessment)
    }

    #[test]
    fn only_an_outage_is_red() {
        for (code, tone, words) in [
            ("objects-lost", "bad", "are lost"),
            ("objects-unreadable", "bad", "cannot be read"),
            ("writes-refused", "bad", "writes are refused"),
            ("spread-unmet", "bad", "writes are refused"),
            ("budget-spent", "warn", "needs attention"),
            ("code-of-a-later-release", "warn", "needs attention"),
            ("check-failed", "warn", "not known"),
        ] {
            let verdict = verdict_after(|_| {}, &[code]);
            assert_eq!(verdict.tone, tone, "{code}");
            assert!(verdict.sentence.contains(words), "{}", verdict.sentence);
        }
        assert_eq!(verdict(&Health::default(), &Assessment::default()).tone, "bad");
    }

    #[test]
    fn a_claim_is_only_as_new_and_certain_as_the_providers_responses() {
        let mut health = Health {
            survivable_node_failures: Some(1),
            survivable_backend_failures: Some(1),
            ..Health::default()
        };
        health.restorable.get_or_insert_default();
        for (kit, age_ms, doubtful_blobs, start) in [
            ("current", 2_000, 0, "your data is safe"),
            ("current", 40_000, 0, "your data was safe 40 s ago"),
            ("missing", 108_000, 0, "your data was readable 1 min ago, but"),
            ("current", 2_000, 1, "some objects may be unreadable"),
        ] {
            health.recovery_kit = kit.to_owned();
            let assessment = Assessment {
                leader: Some("one".to_owned()),
                provider_silence_ms: Some(age_ms),
                doubtful_blobs,
                ..Assessment::default()
            };
            let sentence = verdict(&health, &assessment).sentence;
            assert!(sentence.starts_with(start), "{sentence}");
        }
    }

    #[test]
    fn green_needs_redundancy_a_backup_and_a_current_kit() {
        assert_eq!(verdict_after(|_| {}, &[]).tone, "good");
        let changes: [fn(&mut Health); 7] = [
            |health| health.recovery_kit = "missing".to_owned(),
            |health| health.recovery_kit = "outdated".to_owned(),
            |health| health.restorable = None,
            |health| health.under_replicated_blobs = 1,
            |health| health.survivable_backend_failures = Some(0),
            |health| health.survivable_backend_failures = None,
            |health| health.survivable_node_failures = Some(0),
        ];
        for (index, change) in changes.into_iter().enumerate() {
            assert_eq!(verdict_after(change, &[]).tone, "warn", "{index}");
        }
    }
}
