//! Notification rules, and the backlog of their targets.

use api_s3::documents::notification::{EventName, NotificationRule, NotificationRules};
use api_s3::documents::{Permission, RuleEdit};
use api_s3::port::{BucketName, Error};
use maud::{Html, html};
use node_common::human::{moment, span};
use node_storage::objects::DeliveryStatus;
use raft_time::{Clock, SystemClock};

use super::fields::{add_or_replace, is_plain, path_input, plain, position, prefix};
use super::{BucketView, Editor, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{badge, card_with, checkbox, count, destructive, dialog, input, name, select, table};
use crate::params::digest;
use crate::problem::Problem;

/// Patterns and their labels. A pattern is also the name of its checkbox.
const EVENTS: &[(&str, &str)] = &[
    ("s3:ObjectCreated:*", "Created"),
    ("s3:ObjectRemoved:*", "Deleted"),
    ("s3:LifecycleExpiration:*", "Expired"),
    ("s3:ObjectTagging:*", "Tags changed"),
    ("s3:ObjectAcl:Put", "ACL changed"),
    ("s3:ObjectRetention:Put", "Retention changed"),
    ("s3:ObjectLegalHold:Put", "Legal hold changed"),
];
const LATE_MILLIS: u64 = 60_000;

/// Empty without the permission to read the rules.
pub(crate) async fn card(view: &BucketView<'_>) -> Result<Html, Problem> {
    let stored = match view.context.store.notifications(view.bucket).await {
        Err(Error::AccessDenied) => return Ok(html! {}),
        stored => stored?,
    };
    let rules = NotificationRules::stored(&stored.text)
        .map_err(Problem::internal)?
        .rules;
    let editor = Editor {
        bucket: view.bucket.to_string(),
        seen: digest(&stored.text),
        is_declared: false,
        is_allowed: view.can(Permission::PutBucketNotification),
    };
    let granted = &stored.granted;
    let content = if !rules.is_empty() {
        let rows =
            html! { @for (index, rule) in rules.iter().enumerate() { (row(&editor, index, rule, granted)) } };
        let targets = html! { @for status in &stored.deliveries { (delivery(status, granted)) } };
        html! {
            (table("Notification rules", &["Target", "Events", "Keys", ""], rows))
            (table("Delivery", &["Target", "Delivery", ">Waiting changes"], targets))
        }
    } else if granted.is_empty() {
        not_set("To send events, ask an operator to grant this bucket a target.")
    } else {
        not_set("A rule sends this bucket's events to a webhook or a queue.")
    };
    let new = NotificationRule {
        events: vec![EVENTS[0].0.to_owned()],
        ..NotificationRule::default()
    };
    let controls = html! { @if !granted.is_empty() {
        (dialog("Add notification rule", &editor.target("notification-rule"), fields(&new, granted)))
    } };
    Ok(card_with("Notifications", editor.offer(controls), content))
}

fn label(pattern: &str) -> &str {
    let known = EVENTS.iter().find(|event| event.0 == pattern);
    known.map_or(pattern, |event| event.1)
}

/// The rule's patterns, without mc's pattern for reads, which selects nothing.
fn patterns(rule: &NotificationRule) -> Vec<&str> {
    let all = rule.events.iter().map(String::as_str);
    all.filter(|pattern| EventName::ALL.iter().any(|event| event.is_selected_by(pattern)))
        .collect()
}

fn row(editor: &Editor, index: usize, rule: &NotificationRule, granted: &[String]) -> Html {
    let is_granted = granted.iter().any(|target| target == rule.target());
    let fits_form = is_granted && is_plain(&rule.prefix) && is_plain(&rule.suffix);
    let events: Vec<_> = patterns(rule).into_iter().map(label).collect();
    html! {
        tr {
            th.wrap scope="row" { (name(rule.target())) }
            td.wrap { (events.join(", ")) }
            td.wrap { div {
                @if rule.prefix.is_empty() && rule.suffix.is_empty() { "All" }
                @if !rule.prefix.is_empty() { div { "Start with " (name(&rule.prefix)) } }
                @if !rule.suffix.is_empty() { div { "End with " (name(&rule.suffix)) } }
            } }
            td { div.controls { @if editor.is_allowed {
                @if fits_form { (dialog("Change rule", &editor.rule_target("notification-rule", index), fields(rule, granted))) }
                (destructive("Remove", &editor.rule_target("remove-notification-rule", index), &format!("The rule that sends events to {} is removed. If this is the target's last rule, the events that wait for it are discarded.", rule.target())))
            } } }
        }
    }
}

/// Shows no error text, because that can name the operator's servers.
fn delivery(status: &DeliveryStatus, granted: &[String]) -> Html {
    let lag = status
        .oldest
        .map_or(0, |oldest| SystemClock.now().0.saturating_sub(oldest.0));
    html! {
        tr {
            th.wrap scope="row" { (name(&status.target)) }
            td.wrap { div {
                @if !granted.contains(&status.target) {
                    (badge("bad", "Not granted")) " Events wait until an operator grants this target again."
                } @else if lag >= LATE_MILLIS {
                    (badge("warn", "Late")) " " (span(lag)) " behind. The target is failing or slow, or delivery is paused. Ask an operator."
                } @else if status.pending > 0 {
                    (badge("info", "Pending"))
                } @else {
                    (badge("good", "Up to date"))
                }
                @if let Some(time) = status.dropped_at {
                    div { (badge("bad", "Backlog overflowed")) " " (count(status.dropped)) " dropped, last at " (moment(time.0)) }
                }
            } }
            td.number { (count(status.pending)) }
        }
    }
}

fn fields(rule: &NotificationRule, granted: &[String]) -> Html {
    // Changing the target could discard the former one's backlog without a warning.
    let offered = granted
        .iter()
        .filter(|target| rule.arn.is_empty() || target.as_str() == rule.target());
    let targets: Vec<_> = offered.map(|target| (target.as_str(), target.as_str())).collect();
    let selected = patterns(rule);
    let mut events: Vec<&str> = EVENTS.iter().map(|event| event.0).collect();
    for &pattern in &selected {
        if !events.contains(&pattern) {
            events.push(pattern);
        }
    }
    html! {
        (select("Target", "destination", rule.target(), &targets))
        fieldset name="events" {
            legend { "Events" }
            @for pattern in events { (checkbox(label(pattern), pattern, selected.contains(&pattern))) }
        }
        div.row {
            (path_input("Prefix", "prefix", &rule.prefix, "Optional, such as uploads/. No wildcards."))
            (input("Suffix", "suffix", &rule.suffix, "Optional, such as .jpg."))
        }
    }
}

pub(super) async fn save(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let form = &context.params;
    let ticked = form.names().filter(|field| field.starts_with("s3:"));
    let mut events = ticked
        .map(|pattern| plain("event", pattern))
        .collect::<Result<Vec<_>, _>>()?;
    if events.is_empty() {
        return Err(Problem::field("events", "choose at least one event."));
    }
    events.sort();
    let mut rule = NotificationRule {
        arn: format!("arn:aws:sqs:::{}", plain("target", form.get("destination"))?),
        events,
        prefix: prefix(form)?,
        suffix: plain("suffix", form.get("suffix"))?,
        ..NotificationRule::default()
    };
    // The form's filters are literal, and only MinIO's spelling takes `+` and `%` that way.
    if rule.check_new_filter().is_err() {
        rule.arn = format!("arn:minio:sqs::{}:webhook", rule.target());
    }
    apply(context, bucket, &add_or_replace(form, rule)?).await?;
    Ok(Done::message("Notification rule saved."))
}

pub(super) async fn remove(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let edit = RuleEdit::Remove(position(&context.params)?);
    apply(context, bucket, &edit).await?;
    Ok(Done::message("Notification rule removed."))
}

async fn apply(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    edit: &RuleEdit<NotificationRule>,
) -> Result<(), Problem> {
    let old = Box::pin(context.store.notifications(bucket)).await?.text;
    context.params.seen().check(old.as_str())?;
    let text = NotificationRules::edited(&old, edit).map_err(Problem::invalid)?;
    Ok(Box::pin(context.store.set_notifications(bucket, &old, text)).await?)
}
