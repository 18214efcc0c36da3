//! The time to evaluate the costliest policies that are accepted, on the longest inputs.

use std::hint::black_box;
use std::time::Instant;

use api_s3::documents::{Facts, Permission, Policy};
use api_s3::port::RequestContext;
use serde_json::{Value, json};

use crate::report::{Figure, Goal, Report};
use crate::suite::{SuiteError, noise};

const MAX_POLICY: usize = 20 << 10;
const ROUNDS: usize = 9;

/// Patterns that nearly match at every position of one of the [`texts`].
fn patterns() -> Vec<String> {
    let mut patterns = [
        "c",
        "*?c*",
        "*a?c*",
        "*aaaa?aaa?c*",
        "*${aws:username}c*",
        "*abbabaaabbbbabaabbab*",
    ]
    .map(str::to_owned)
    .to_vec();
    for length in [3, 30, 900] {
        patterns.push(format!("*{}e*", "a".repeat(length)));
        patterns.push(format!("*{}ba*", "ab".repeat(length / 2)));
        patterns.push(format!("{}c", "a?".repeat(length / 2)));
    }
    patterns
}

fn texts(length: usize) -> [String; 3] {
    let random = noise(length)
        .into_iter()
        .map(|byte| if byte & 1 == 0 { 'a' } else { 'b' });
    ["a".repeat(length), "ab".repeat(length / 2), random.collect()]
}

/// A Deny with as many copies of `pattern` as are accepted, and then as many cheap patterns.
fn largest(place: &str, pattern: &str) -> Option<Policy> {
    let accepted = |values: &[&str]| {
        let mut statement = json!({"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*"});
        if place == "Resource" {
            statement[place] = values
                .iter()
                .map(|value| format!("arn:aws:s3:::b/{value}"))
                .collect();
        } else {
            statement["Condition"] = json!({"StringLike": {place: values}});
        }
        let text = json!({"Statement": statement}).to_string();
        let policy = Policy::parse(&text, "b").ok()?;
        (text.len() <= MAX_POLICY && policy.review(|_| true).is_ok()).then_some(policy)
    };
    let mut values = Vec::new();
    let counts = Vec::from_iter(1..=MAX_POLICY / 4);
    for value in [pattern, "a?a?c"] {
        let with = |count: usize| [&values[..], &vec![value; count]].concat();
        values = with(counts.partition_point(|count| accepted(&with(*count)).is_some()));
    }
    accepted(&values)
}

fn median_millis(work: impl Fn()) -> f64 {
    let mut times = [(); ROUNDS].map(|()| {
        let begun = Instant::now();
        work();
        begun.elapsed()
    });
    times.sort_unstable();
    times[ROUNDS / 2].as_secs_f64() * 1e3
}

/// The time of the costliest single request, and of a batch.
fn time(policy: &Policy, text: &str) -> [f64; 2] {
    let mut request = RequestContext::default();
    request.client.user_agent = text[..8 << 10].parse().ok();
    let object = format!("b/{}", &text[..1024]);
    let decide = |permission: Permission, times: usize| {
        let is_listing = permission.is_listing();
        let facts = Facts {
            user: Some("aaaaaaaa"),
            request: &request,
            prefix: is_listing.then_some(text),
            existing_tags: &[],
        };
        let statements = policy.for_client(&facts);
        for _ in 0..times {
            black_box(policy.evaluate_for(
                &statements,
                permission,
                black_box(if is_listing { "b" } else { &object }),
                &facts,
            ));
        }
    };
    let listing = median_millis(|| decide(Permission::ListBucket, 1));
    // A streamed copy with tags, an ACL and a lock opens a bucket three times, for up to five permissions.
    let copy = median_millis(|| (0..3).for_each(|_| decide(Permission::PutObject, 5)));
    // With a governance bypass, each key needs two permissions.
    let batch = median_millis(|| decide(Permission::DeleteObject, 2000));
    [listing.max(copy), batch]
}

pub(crate) fn measure(report: &mut Report) -> Result<(), SuiteError> {
    let mut figures = [("request", 2.0), ("1,000 keys", 100.0)].map(|(per, goal)| Figure {
        name: format!("costliest policy, per {per}"),
        value: 0.0,
        unit: "ms",
        goal: Goal::Under(goal),
        detail: Value::Null,
    });
    for place in ["Resource", "aws:UserAgent", "s3:prefix"] {
        for pattern in patterns() {
            let policy = largest(place, &pattern)
                .ok_or_else(|| SuiteError::Stuck(format!("no policy on {place} is accepted")))?;
            for text in texts(16 << 10) {
                for (figure, millis) in figures.iter_mut().zip(time(&policy, &text)) {
                    if millis > figure.value {
                        figure.value = millis;
                        figure.detail =
                            json!({"place": place, "pattern": format!("{pattern:.40}"), "text": text[..8]});
                    }
                }
            }
        }
    }
    figures.into_iter().for_each(|figure| report.add(figure));
    Ok(())
}
