//! Lifecycle rules.

use api_s3::documents::{Lifecycle, LifecycleFields, Permission, Rule, RuleEdit};
use api_s3::port::{BucketName, BucketSettings};
use maud::{Html, html};

use super::document::LIFECYCLE;
use super::fields::{
    add_or_replace, amount, is_plain, number, number_input, path_input, plain, position, prefix,
};
use super::transitions::{CURRENT, NONCURRENT};
use super::{BucketView, Editor, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{
    badge, card_with, checkbox, destructive, dialog, input, name, preview, select, table, typed_input,
};
use crate::params::Params;
use crate::problem::Problem;

const HORIZONS: [(&str, &str); 4] = [
    ("0", "Now"),
    ("7", "Within 7 days"),
    ("30", "Within 30 days"),
    ("365", "Within a year"),
];

pub(crate) fn card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let editor = view.editor(&LIFECYCLE, settings);
    let rules = settings
        .documents
        .lifecycle
        .as_ref()
        .map(Lifecycle::rules)
        .unwrap_or_default();
    let content = if rules.is_empty() {
        not_set("A rule deletes objects, old versions or incomplete uploads when they reach an age.")
    } else {
        let rows =
            html! { @for (index, rule) in rules.iter().enumerate() { (row(view, &editor, index, rule)) } };
        table("Rules", &["Rule", "Applies to", "Effect", ""], rows)
    };
    let new = LifecycleFields {
        is_enabled: true,
        transitions: Some(Vec::new()),
        noncurrent_transitions: Some(Vec::new()),
        ..LifecycleFields::default()
    };
    let preview_target = editor.target("preview-lifecycle");
    let form = html! { (fields(&new)) (draft_preview(view, &preview_target)) };
    let controls = html! {
        @if !rules.is_empty() && view.can(Permission::ListBucketVersions) {
            (dialog("Preview expiry", &preview_target, horizon()))
        }
        (editor.offer(dialog("Add lifecycle rule", &editor.target("lifecycle-rule"), form)))
    };
    card_with("Lifecycle rules", controls, content)
}

fn row(view: &BucketView<'_>, editor: &Editor, index: usize, stored: &Rule) -> Html {
    let rule = stored.fields();
    let filters = stored.other_filters().join(", ");
    let form = html! {
        @if !filters.is_empty() { p.hint { "This rule stays limited to objects " (name(&filters)) "." } }
        (fields(&rule))
        (draft_preview(view, &editor.rule_target("preview-lifecycle", index)))
    };
    html! {
        tr {
            th scope="row" { (name(&rule.id)) @if !rule.is_enabled { " " (badge("", "Disabled")) } }
            td.wrap { div {
                @if rule.prefix.is_empty() { "The whole bucket" } @else { (name(&rule.prefix)) }
                @if !filters.is_empty() { div { small { "if " (name(&filters)) } } }
            } }
            td.wrap { (effects(&rule)) }
            td { div.controls { @if editor.is_allowed {
                @if is_plain(&rule.id) && is_plain(&rule.prefix) {
                    (dialog("Change rule", &editor.rule_target("lifecycle-rule", index), form))
                }
                (destructive("Remove", &editor.rule_target("remove-lifecycle-rule", index), &format!("The rule “{}” then expires nothing more.", rule.id)))
            } } }
        }
    }
}

fn effects(rule: &LifecycleFields) -> Html {
    html! {
        div {
            (CURRENT.effects(rule.transitions.as_deref()))
            (NONCURRENT.effects(rule.noncurrent_transitions.as_deref()))
            @if let Some(days) = rule.days { div { "Expires objects after " (amount(days, "day")) } }
            @if let Some(date) = &rule.date { div { "Expires objects from " (date) } }
            @if let Some(days) = rule.noncurrent_days { div {
                "Deletes old versions after " (amount(days, "day"))
                @if let Some(kept) = rule.kept_versions { ", except the newest " (kept) }
            } }
            @if rule.removes_markers { div { "Removes delete markers that hide nothing" } }
            @if let Some(days) = rule.upload_days { div { "Aborts uploads after " (amount(days, "day")) } }
        }
    }
}

fn fields(rule: &LifecycleFields) -> Html {
    html! {
        div.row {
            (input("Rule name", "id", &rule.id, "Unique in this bucket."))
            (path_input("Prefix", "prefix", &rule.prefix, "Empty means the whole bucket."))
        }
        div.row {
            (number_input("Expire objects after", "days", rule.days, "Days since they were written."))
            (typed_input("date", "Or from this date", "date", rule.date.as_deref().unwrap_or_default(), "Whatever their age."))
        }
        div.row {
            (number_input("Delete old versions after", "age", rule.noncurrent_days, "Days since they were replaced."))
            (number_input("Old versions to keep", "count", rule.kept_versions, "The newest of each object."))
        }
        (CURRENT.inputs(rule.transitions.as_deref()))
        (NONCURRENT.inputs(rule.noncurrent_transitions.as_deref()))
        (number_input("Abort incomplete uploads after", "uploads", rule.upload_days, "Days since they were started."))
        fieldset {
            legend { "Options" }
            (checkbox("Enabled", "enabled", rule.is_enabled))
            (checkbox("Remove delete markers that hide nothing", "markers", rule.removes_markers))
        }
    }
}

fn horizon() -> Html {
    select("Show what expires", "ahead", "0", &HORIZONS)
}

fn draft_preview(view: &BucketView<'_>, target: &str) -> Html {
    html! { @if view.can(Permission::ListBucketVersions) { (horizon()) (preview("Preview", &format!("{target}&draft=1"))) } }
}

/// The document with the form's rule in it.
pub(super) fn drafted(stored: &str, form: &Params) -> Result<String, Problem> {
    let rule = LifecycleFields {
        id: plain("id", form.get("id"))?,
        is_enabled: form.has("enabled"),
        prefix: prefix(form)?,
        days: number(form, "days")?,
        date: form.optional("date"),
        removes_markers: form.has("markers"),
        noncurrent_days: number(form, "age")?,
        kept_versions: number(form, "count")?,
        upload_days: number(form, "uploads")?,
        transitions: CURRENT.read(form)?,
        noncurrent_transitions: NONCURRENT.read(form)?,
    };
    if rule.kept_versions.is_some() && rule.noncurrent_days.is_none() {
        return Err(Problem::field(
            "age",
            "enter after how many days the other old versions are deleted.",
        ));
    }
    if rule.days.is_some() && rule.date.is_some() {
        return Err(Problem::field("date", "enter either days or a date."));
    }
    if rule.removes_markers && (rule.days.is_some() || rule.date.is_some()) {
        return Err(Problem::field(
            "markers",
            "a rule that expires objects cannot have this option. Add another rule for it.",
        ));
    }
    Lifecycle::edited(stored, &add_or_replace(form, rule)?).map_err(Problem::invalid)
}

pub(super) async fn save(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let stored = LIFECYCLE.load(context, bucket).await?;
    let text = drafted(&stored, &context.params)?;
    LIFECYCLE.save(context, bucket, &stored, text).await?;
    Ok(Done::message("Lifecycle rule saved."))
}

pub(super) async fn remove(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let stored = LIFECYCLE.load(context, bucket).await?;
    let edit = RuleEdit::Remove(position(&context.params)?);
    let text = Lifecycle::edited(&stored, &edit).map_err(Problem::invalid)?;
    LIFECYCLE.save(context, bucket, &stored, text).await?;
    Ok(Done::message("Lifecycle rule removed."))
}
