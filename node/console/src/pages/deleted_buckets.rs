//! The deleted buckets that history can bring back.

use maud::{Html, html};
use node_common::human::{bytes, moment};
use raft_machine::history::{records_after, retained_bytes};

use crate::calls;
use crate::context::ConsoleContext;
use crate::history::{earliest, time};
use crate::html::{card, table, url};
use crate::problem::Problem;

const MAX_ROWS: usize = 100;

/// Empty without an admin role, or if no name contains `search`.
pub(super) async fn list(context: &ConsoleContext<'_>, search: &str) -> Result<Html, Problem> {
    if !context.may::<calls::ListHistory>() {
        return Ok(html! {});
    }
    let view = context.tables();
    let records = raft_time::spawn_blocking(move || records_after(&view, None, usize::MAX)).await;
    let mut rows = Vec::new();
    for (id, record) in records.map_err(Problem::internal)?? {
        if let Some(deleted) = &record.deleted
            && let Some(start) = earliest(context, &record)
            && record.expires_before(context.expiry_now()) <= deleted.time
            && deleted.record.name.as_str().contains(search)
        {
            let name = deleted.record.name.as_str();
            let retained = retained_bytes(&context.tables(), id, &record)?;
            let link = url(
                "restore-past",
                &[
                    ("bucket", name),
                    ("id", &id.0.to_string()),
                    ("deleted", &time::format(deleted.time.0)),
                ],
            );
            let row = html! {
                tr {
                    th scope="row" { (name) }
                    td { (moment(deleted.time.0)) }
                    td { (moment(start)) }
                    td.number { (bytes(retained)) }
                    td { div.controls { @if context.may::<calls::PlanRestore>() { a.button href=(link) { "Restore" } } } }
                }
            };
            rows.push((deleted.time, row));
        }
    }
    rows.sort_by_key(|(deleted, _)| *deleted);
    let newest = html! { @for (_, row) in rows.iter().rev().take(MAX_ROWS) { (row) } };
    let content = html! {
        @if rows.len() > MAX_ROWS { p.hint { "These are the latest " (MAX_ROWS) ". Search by name for the others." } }
        (table("Deleted buckets", &["Bucket", "Deleted", "History from", ">Space", ""], newest))
    };
    Ok(html! { @if !rows.is_empty() { (card("Deleted buckets", content)) } })
}
