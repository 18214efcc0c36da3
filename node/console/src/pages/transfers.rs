//! The progress of migrations, imports and exports.

use api_admin::proto::{ListRunsRequest, ListSkippedRequest, Transfer, TransferStatus};
use maud::{Html, html};
use node_common::human::{bytes, span};

use crate::bucket_settings::PublicBuckets;
use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, badge, count, empty, facts, heading, name, next_page, notice, prose, table, url};
use crate::problem::Problem;

/// The size of a full response of `ListSkipped`.
const SKIPPED_PAGE: usize = 1_000;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let mut runs = context
        .call::<calls::ListRuns>(ListRunsRequest::default())
        .await?
        .transfers;
    runs.sort_by_key(|run| !run.transfer.as_ref().is_some_and(is_running));
    let names = runs
        .iter()
        .filter_map(|run| Some(run.transfer.as_ref()?.bucket.clone()))
        .collect();
    let public = PublicBuckets::named(context, names).await;
    let hint = "Add the source under `remotes` on every node, and run `holdfast admin transfers migrate`. Its progress appears here.";
    let content = html! {
        (heading("Migrations", "The current or last run of each migration, import and export.", html! {}))
        @if runs.is_empty() { section.card { (empty("No migrations yet", prose(hint))) } }
        @for run in &runs { @if let Some(transfer) = &run.transfer {
            section.card.counts { (summary(context, run, transfer, &public)) (progress(run, transfer)) }
        } }
    };
    Ok(Page::new("Migrations", content).live())
}

pub(super) async fn skipped(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let params = &context.params;
    let bucket = params.get("bucket");
    let id = params.parsed("id", str::parse::<u32>)?.unwrap_or_default();
    let from = u64::from(params.parsed("from", str::parse::<u32>)?.unwrap_or_default());
    let request = ListSkippedRequest {
        bucket: bucket.to_owned(),
        id,
        from,
    };
    let objects = context.call::<calls::ListSkipped>(request).await?.objects;
    let next = (objects.len() >= SKIPPED_PAGE).then(|| skipped_url(bucket, id, from + objects.len() as u64));
    let public = PublicBuckets::named(context, [bucket.to_owned()].into()).await;
    let subtitle = html! { "Transfer " (id) " of " (name(bucket)) (public.badge(bucket)) ". Run its command again to retry them." };
    let content = html! {
        (heading("Skipped objects", subtitle, html! { a.button href="transfers" { "All migrations" } }))
        section.card {
            @if objects.is_empty() { (empty("No more skipped objects", "The first 10,000 of a run are kept.")) } @else {
                (table("Skipped objects", &["Key", "Reason"], html! {
                    @for object in &objects { tr { th.wrap scope="row" { (name(&object.key)) } td.wrap { (prose(&object.reason)) } } }
                }))
            }
            (next_page(next))
        }
    };
    Ok(Page::new("Skipped objects", content))
}

fn skipped_url(bucket: &str, id: u32, from: u64) -> String {
    url(
        "skipped",
        &[
            ("bucket", bucket),
            ("id", &id.to_string()),
            ("from", &from.to_string()),
        ],
    )
}

fn is_running(transfer: &Transfer) -> bool {
    !matches!(transfer.state.as_str(), "done" | "cancelled")
}

fn state(transfer: &Transfer) -> Html {
    // An import may leave its objects at the store.
    let is_incomplete = transfer.skipped > 0 || transfer.kind == "migrate" && transfer.left_objects > 0;
    match transfer.state.as_str() {
        "listing" => badge("info", "Listing"),
        "copying" => badge("info", "Copying"),
        "cancelling" => badge("warn", "Cancelling"),
        "cancelled" => badge("", "Cancelled"),
        "done" if is_incomplete => badge("warn", "Incomplete"),
        "done" => badge("good", "Done"),
        other => badge("", other),
    }
}

fn summary(
    context: &ConsoleContext<'_>,
    run: &TransferStatus,
    transfer: &Transfer,
    public: &PublicBuckets,
) -> Html {
    let options = run.options.clone().unwrap_or_default();
    let direction = match transfer.kind.as_str() {
        "export" => "Export to ",
        "import" => "Import from ",
        _ => "Migration from ",
    };
    html! {
        header.heading {
            div {
                h2 { (name(&transfer.bucket)) (public.badge(&transfer.bucket)) " " (state(transfer)) @if options.follow_ms.is_some() { " " (badge("info", "Following")) } }
                p {
                    (direction) (name(&transfer.store))
                    @if let Some(bucket) = &options.source_bucket { "/" (name(bucket)) }
                    @if !transfer.prefix.is_empty() { " · prefix " (name(&transfer.prefix)) }
                    " · transfer " (transfer.id)
                    @if let Some(lag) = run.lag_ms { " · " (span(lag)) " behind" }
                }
            }
            @if transfer.skipped > 0 && context.may::<calls::ListSkipped>() {
                div.controls { a.button href=(skipped_url(&transfer.bucket, transfer.id, 0)) { "Skipped objects" } }
            }
        }
    }
}

fn progress(run: &TransferStatus, transfer: &Transfer) -> Html {
    let amount = |objects: u64, size: u64| format!("{} ({})", count(objects), bytes(size));
    let total = transfer.copied_bytes.saturating_add(transfer.left_bytes);
    let verify = format!(
        "Before you remove the source, run `holdfast admin transfers verify {} {}`.",
        transfer.bucket, transfer.id
    );
    html! {
        @if is_running(transfer) {
            div.meter {
                progress aria-label="Bytes copied" value=(transfer.copied_bytes) max=(total.max(1)) {}
                span {
                    (bytes(transfer.copied_bytes)) " of " (bytes(total))
                    @if let Some(left) = transfer.remaining_ms { ", about " (span(left)) " left" }
                }
            }
        }
        @if let Some(reason) = &transfer.waits_for { (notice("warn", "Waiting", prose(reason))) }
        (facts(&[
            ("Listed", &amount(transfer.listed_objects, transfer.listed_bytes)),
            ("Copied", &amount(transfer.copied_objects, transfer.copied_bytes)),
            ("Not copied", &amount(transfer.left_objects, transfer.left_bytes)),
            ("Superseded", &count(transfer.superseded)),
            ("Deleted", &count(run.deleted)),
            ("Skipped", &count(transfer.skipped)),
        ]))
        @if transfer.kind == "migrate" && transfer.state == "done" { p.hint { (prose(&verify)) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leftovers_are_not_shown_as_done() {
        for (kind, left_objects, skipped, expected) in [
            ("migrate", 0, 0, "Done"),
            ("migrate", 1, 0, "Incomplete"),
            ("import", 1, 0, "Done"),
            ("export", 0, 1, "Incomplete"),
        ] {
            let transfer = Transfer {
                kind: kind.to_owned(),
                state: "done".to_owned(),
                left_objects,
                skipped,
                ..Transfer::default()
            };
            assert!(state(&transfer).into_string().contains(expected), "{transfer:?}");
        }
    }
}
