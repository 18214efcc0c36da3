//! The CPU that many users and a caller's policies add to a small GET.

use serde_json::json;

use super::{READ_OBJECTS, ROUNDS_FACTOR, Subject};
use crate::report::{Figure, Goal, Report, median};
use crate::servers::{Holdfast, HoldfastSetup, directory};
use crate::suite::{BUCKET, Plan, SuiteError};

const USERS: usize = 5_000;
const POLICIES: usize = 10;

/// A node whose requests come from the managed user `caller`. The other users are in its file, which takes one commit
/// for all. A request finds its key in the same map for both kinds.
fn start<'a>(plan: &'a Plan, name: &str, others: usize) -> Result<Subject<'a>, SuiteError> {
    let folder = plan.disk.join(name);
    let storage = directory(&plan.memory.join(name))?;
    // Short values, because the stored settings are limited to 512 KiB.
    let user = |n| format!("  - {{access_key: u{n:04}, secret_key: pass{n:04}, create_buckets: true}}\n");
    let users: String = (0..others).map(user).collect();
    let node = Holdfast::start(&HoldfastSetup {
        extra: &users,
        ..HoldfastSetup::new(&plan.holdfast, &folder, &storage)
    })?;
    let mut subject = Subject::of(plan, node, folder);
    subject.fill(READ_OBJECTS)?;
    let key = subject.admin("access users create caller --with-key")?;
    subject.caller = ["access_key_id", "secret_access_key"]
        .map(|field| key[field].as_str().unwrap_or_default().to_owned());
    Ok(subject)
}

/// Every statement is about GETs in the bucket, and only the last policy allows those that are measured.
fn attach_policies(subject: &Subject<'_>) -> Result<(), SuiteError> {
    let file = subject.folder.join("policy.json");
    let statement = |effect: &str, prefix: &str| {
        let resource = format!("arn:aws:s3:::{BUCKET}/{prefix}*");
        json!({"Effect": effect, "Action": "s3:GetObject", "Resource": resource})
    };
    for n in 0..POLICIES {
        let prefix = if n + 1 == POLICIES { "s" } else { "other/" };
        let statements = [
            statement("Deny", &format!("private-{n}/")),
            statement("Allow", prefix),
        ];
        std::fs::write(&file, json!({"Statement": statements}).to_string())?;
        subject.admin(&format!("access policies put p{n} {}", file.display()))?;
        subject.admin(&format!("access policies attach p{n} --user caller"))?;
    }
    Ok(())
}

pub(super) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let plain = start(plan, "teams-plain", 0)?;
    plain.admin(&format!("access users update caller --buckets {BUCKET}"))?;
    let crowded = start(plan, "teams-crowded", USERS)?;
    attach_policies(&crowded)?;
    let subjects = [plain, crowded];
    let mut rounds = Vec::new();
    for round in 0..=plan.rounds * ROUNDS_FACTOR {
        let mut microseconds = [0.0; 2];
        for side in [round % 2, 1 - round % 2] {
            microseconds[side] = subjects[side].cpu_per_get()?;
        }
        rounds.push(microseconds);
    }
    // The first round fills the caches.
    rounds.remove(0);
    let added = rounds.iter().map(|round| 100.0 * (round[1] / round[0] - 1.0));
    report.add(Figure {
        name: format!("CPU added to a 4 KiB GET by {USERS} users and {POLICIES} policies"),
        value: median(added.collect()),
        unit: "%",
        goal: Goal::Under(5.0),
        detail: json!({"microseconds": rounds}),
    });
    Ok(())
}
