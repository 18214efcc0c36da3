//! A bucket's history window and snapshots.

use api_s3::documents::Permission;
use maud::{Html, html};
use node_common::human::{bytes, moment, span};
use node_storage::objects::alias::snapshot_alias;
use raft_time::{Clock, SystemClock};
use raft_types::records::Action;

use crate::calls;
use crate::context::ConsoleContext;
use crate::history::{BucketHistory, earliest, time};
use crate::html::{
    Page, badge, card, card_with, count, dialog, empty, heading, hidden, input, notice, prose, table, tile,
    url,
};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let bucket = BucketHistory::open(context).await?;
    let record = &bucket.record;
    let name = bucket.name.as_str();
    let prefix = context.params.get("prefix");
    let sees_totals =
        context.may::<calls::ListHistory>() || context.can(Action::List, &context.params.bucket()?, "");
    let changes = Box::pin(super::changes::section(context)).await;
    let live = context.params.bucket()?;
    let rights = context.store.rights(&live).await?;
    let may_browse = super::properties::may_browse(context, &live, &rights);
    // An admin restores from the page of the past, even if a policy denies the listing.
    let may_open_past = rights.can(Permission::ReadHistory, "") || context.may::<calls::PlanRestore>();
    let snapshots = snapshots(context, &bucket, may_open_past)?;
    let (protection, when_full) = if record.is_protected {
        ("Protected", "A lack of space refuses writes")
    } else {
        ("Not protected", "A lack of space shortens the window")
    };
    let origin = if record.has_own_window {
        "Set for this bucket"
    } else {
        "The cluster's default"
    };
    let back = html! {
        @if may_browse { a.button href=(url("browse", &[("bucket", name), ("prefix", prefix)])) { "Browse the present" } }
        @else if context.may::<calls::ListAccess>() { a.button href=(url("properties", &[("bucket", name)])) { "Properties" } }
    };
    let title = format!("History of {name}");
    let content = html! {
        (heading(&title, "Deleted and overwritten objects can be restored within the window, or from a snapshot.", back))
        @if let Some(shortened) = record.shortened {
            (notice("warn", "The history was shortened", format!("Its oldest part was dropped at {} to free space for writes. Add capacity, or protect the window.", moment(shortened.0))))
        }
        div.tiles {
            @if record.window_millis > 0 {
                (tile("Window", span(record.window_millis), origin))
                (tile("Protection", protection, when_full))
            } @else { (tile("Window", "Off", origin)) }
            @if sees_totals { (tile("Space", bytes(record.bytes), format!("Versions kept: {}", count(record.versions)))) }
        }
        @if let Some(start) = earliest(context, record) {
            (card("Go back in time", html! {
                p { "The history reaches back to " strong { (moment(start)) } "." }
                @if may_open_past {
                    form.filters action="past" {
                        (hidden("bucket", name))
                        (hidden("prefix", prefix))
                        (time::field(&time::format(SystemClock.now().0.max(start))))
                        button.primary { "Browse" }
                    }
                } @else { p.hint { "The bucket's owner or an admin can browse it." } }
                @if context.may::<calls::PlanRestore>() {
                    p { "For an earlier mistake, " a href=(bucket.url("restore-past", &[("prefix", prefix), ("partial", "on")])) { "bring back what is left" } "." }
                }
            }))
            (changes)
        } @else {
            (notice("info", "History is off", prose(&format!("An admin can turn it on with `holdfast admin buckets history set {name} --window 24h`."))))
        }
        (snapshots)
    };
    Ok(Page::new(title, content))
}

fn snapshots(context: &ConsoleContext<'_>, bucket: &BucketHistory, may_open: bool) -> Result<Html, Problem> {
    let mut all = raft_machine::history::snapshots(&context.tables(), bucket.id)?;
    all.sort_by_key(|(_, snapshot)| snapshot.at.time);
    let rows = html! {
        @for (name, snapshot) in all.iter().rev() {
            @let link = bucket.url("past", &[("snapshot", name.as_str()), ("prefix", context.params.get("prefix"))]);
            tr {
                th scope="row" { @if may_open { a href=(link) { (name.as_str()) } } @else { (name.as_str()) } @if snapshot.is_scheduled { (badge("", "Scheduled")) } }
                td { (moment(snapshot.at.time.0)) }
                td { @if let Some(end) = snapshot.expires { (moment(end.0)) } @else if snapshot.is_scheduled { "By schedule" } @else { "Never" } }
                td.wrap { code { (snapshot_alias(bucket.id, &bucket.name, name)) } }
            }
        }
    };
    let fields = html! {
        (input("Name", "name", "", "Lowercase letters, digits and hyphens."))
        (input("Keep for", "lifetime", "", "Such as 30d. If empty, it stays until an admin deletes it."))
        p.hint { "The bucket cannot be deleted while it has a snapshot." }
    };
    let create = html! {
        @if context.may::<calls::CreateSnapshot>() { (dialog("Create snapshot", &bucket.url("create-snapshot", &[]), fields)) }
    };
    let content = if all.is_empty() {
        empty(
            "No snapshots",
            "A snapshot keeps the bucket as it is now, without copying it.",
        )
    } else {
        table(
            "Snapshots",
            &["Snapshot", "As of", "Expires", "Read-only S3 bucket"],
            rows,
        )
    };
    Ok(card_with("Snapshots", create, content))
}
