//! The replicated buckets on the list of buckets.

use api_admin::proto::ListReplicationRequest;
use maud::{Html, html};
use node_common::human::span;

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{badge, card, count, name, table};
use crate::problem::Problem;

/// Only for admins, because a problem can quote the destination.
pub(super) async fn section(context: &ConsoleContext<'_>, search: &str) -> Result<Html, Problem> {
    if !context.may::<calls::ListReplication>() {
        return Ok(html! {});
    }
    let request = ListReplicationRequest::default();
    let mut buckets = context.call::<calls::ListReplication>(request).await?.buckets;
    buckets.retain(|bucket| bucket.bucket.contains(search));
    let titles = ["Bucket", "Role", "Destination", ">Pending", ">Failed", ">Lag"];
    let rows = html! {
        @for bucket in &buckets {
            tr {
                th.wrap scope="row" {
                    (bucket.bucket)
                    @for problem in &bucket.problems { br; (badge("warn", "Problem")) " " small { (name(problem)) } }
                }
                td { (bucket.role) }
                td { (bucket.destination.as_deref().unwrap_or("–")) }
                td.number { (count(bucket.pending)) @if bucket.is_comparing { br; small { "Not compared" } } }
                td.number { (count(bucket.failed)) }
                td.number { (span(bucket.lag_ms)) }
            }
        }
    };
    Ok(html! { @if !buckets.is_empty() { (card("Replication", table("Replication", &titles, rows))) } })
}
