//! The options of a restore. Its preview, progress and result then take their place.

use maud::html;
use node_common::human::moment;

use super::changes::Changes;
use crate::calls;
use crate::context::ConsoleContext;
use crate::history::time;
use crate::html::{Page, checkbox, form, heading, hidden, input, name, notice, url};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.require::<calls::PlanRestore>()?;
    let params = &context.params;
    let path = format!(
        "{}/{}{}",
        params.bucket()?,
        params.get("prefix"),
        params.get("key")
    );
    let undone = params
        .parsed("time", time::parse)?
        .zip(params.parsed("until", time::parse)?);
    let deleted = params.parsed("deleted", time::parse)?;
    let changes = match deleted {
        Some(_) => Some(Box::pin(Changes::read(context)).await?),
        None => None,
    };
    let emptied = changes.as_ref().and_then(Changes::latest);
    let start = params
        .optional("time")
        .or_else(|| emptied.map(time::format))
        .unwrap_or_default();
    let title = if undone.is_some() {
        "Undo a restore"
    } else {
        "Restore"
    };
    // In the query, because browsers normalize line breaks in fields.
    let scope =
        ["bucket", "id", "prefix", "key", "snapshot", "until"].map(|field| (field, params.get(field)));
    let fields = html! {
        @if undone.is_some() { (hidden("time", params.get("time"))) }
        @else if params.get("snapshot").is_empty() { (time::field(&start)) }
        @if let Some(deleted) = deleted {
            p { "The bucket was deleted at " (moment(deleted)) ". "
                @if let Some(emptied) = emptied { "Its last deletions began at " (moment(emptied)) ". If it was emptied in several steps, choose an earlier row below." }
                @else { "Its history holds no deletions." }
            }
            (input("New name", "new_name", "", "Needed only if another bucket has its name now."))
            (checkbox("Only the empty bucket, to correct its policy, ACL and lifecycle rules first", "bucket_only", false))
        } @else {
            p { "Objects that existed then and are missing now are brought back." }
            (checkbox("Also roll back objects that were overwritten", "overwrites", params.has("overwrites")))
            (checkbox("Also delete objects that did not exist then", "remove_new", params.has("remove_new")))
        }
        @if undone.is_none() && params.get("snapshot").is_empty() {
            (checkbox("Accept a partial result if the history does not reach back that far", "partial", params.has("partial")))
        }
    };
    let subtitle = html! { (name(&path)) @if let Some(snapshot) = params.optional("snapshot") { " from snapshot " (name(&snapshot)) } };
    let controls = html! {
        button type="button" data-stops hidden { "Stop" }
        a.button href="" { "Start again" }
    };
    let content = html! {
        (heading(title, subtitle, controls))
        @if let Some((start, end)) = undone {
            (notice("info", "Check the preview", format!("This covers the changes to this path from {} to {}, including those of other clients.", moment(start), moment(end))))
        }
        section.card data-steps tabindex="-1" aria-label="Restore" { (form("Preview", &url("plan-restore", &scope), fields)) }
        @if let Some(changes) = &changes { (changes.cards()) }
    };
    Ok(Page::new(title, content))
}
