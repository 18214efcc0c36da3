//! The storage classes on the page of the backends.

use api_admin::proto::{ClassSummary, ListClassesRequest};
use maud::{Html, html};
use node_common::human::bytes;

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{count, table};
use crate::problem::Problem;

/// Empty if no class is defined.
pub(super) async fn section(context: &ConsoleContext<'_>) -> Result<Html, Problem> {
    let list = context
        .call::<calls::ListClasses>(ListClassesRequest::default())
        .await?;
    if list.classes.is_empty() {
        return Ok(html! {});
    }
    let titles = [
        "Class",
        "Stored as",
        "Backends",
        ">Logical",
        ">Stored",
        ">Encoded blobs",
    ];
    let rows = html! { @for class in &list.classes { (row(class)) } };
    Ok(
        html! { section.card id="classes" { h2 { "Storage classes" } (table("Storage classes", &titles, rows)) } },
    )
}

fn row(class: &ClassSummary) -> Html {
    html! {
        tr {
            th scope="row" { (class.name) }
            td {
                @if let Some(erasure) = &class.erasure { "Erasure coding " (erasure) }
                @else { "Replication factor " (class.replication_factor) }
            }
            td.wrap { (class.backends.join(", ")) }
            @if let Some(usage) = &class.usage {
                td.number { (bytes(usage.logical_bytes)) }
                td.number { (bytes(usage.stored_bytes)) }
                td.number { (count(usage.coded_blobs)) " of " (count(usage.blobs)) }
            } @else {
                td.number colspan="3" { "Still counting" }
            }
        }
    }
}
