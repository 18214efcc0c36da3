//! One page of a bucket's objects at an earlier time or in a snapshot, read through its alias.

use api_s3::port::{BucketName, ListCursor, ListObjects, ListPage};
use http::StatusCode;
use maud::{Html, html};
use node_common::human::{bytes, moment};
use node_storage::objects::alias::{snapshot_alias, time_alias};
use raft_time::{Clock, SystemClock};
use raft_types::MillisUtc;
use raft_types::history::SnapshotName;

use super::browse::path_title;
use crate::calls;
use crate::context::ConsoleContext;
use crate::history::{BucketHistory, earliest, time};
use crate::html::{Page, empty, hidden, name, next_page, notice, prose, table, url};
use crate::objects::folder_of;
use crate::objects::selection::MAX_ROWS;
use crate::problem::Problem;

struct Past<'a> {
    context: &'a ConsoleContext<'a>,
    bucket: BucketHistory,
    alias: BucketName,
    /// The time or snapshot, in words.
    label: String,
}

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let past = Past::open(context).await?;
    let params = &context.params;
    let bucket = past.bucket.name.as_str();
    let prefix = params.get("prefix");
    let folder = folder_of(prefix);
    let request = ListObjects {
        bucket: past.alias.clone(),
        prefix: prefix.to_owned(),
        delimiter: Some("/".to_owned()),
        after: params.optional("after").map(ListCursor),
        limit: MAX_ROWS as u32,
    };
    let listed = context.store.list(request).await.map_err(Problem::from);
    let outside = past.outside_window();
    let listing = match &listed {
        Ok(page) => past.listing(page, prefix),
        // The form stays, so that the user can choose another time or prefix.
        Err(problem) => empty("No listing", prose(outside.as_ref().unwrap_or(&problem.message))),
    };
    // A policy can deny an admin the listing, but not the restore.
    let is_denied = listed
        .as_ref()
        .is_err_and(|problem| problem.status == StatusCode::FORBIDDEN);
    let can_restore = listed.is_ok() || (is_denied && outside.is_none());
    let restore = if folder.is_empty() {
        "Restore bucket"
    } else {
        "Restore folder"
    };
    let content = html! {
        header.heading {
            div {
                p { a href=(past.bucket.url("history", &[])) { "History" } }
                (path_title(bucket, folder, &|prefix| past.url("past", &[("prefix", prefix)])))
            }
            div.controls {
                @if can_restore { (past.restore(restore, &[("prefix", folder)])) }
                @if listed.is_ok() { a.button href=(url("zip", &[("bucket", past.alias.as_str()), ("prefix", folder)])) { "Download ZIP" } }
                a.button href=(url("browse", &[("bucket", bucket), ("prefix", folder)])) { "Browse the present" }
            }
        }
        (notice("warn", format!("You are viewing the past: {}", past.label), html! {
            @if listed.is_ok() { p { "This view is read-only. S3 clients can read it as the bucket " code { (past.alias.as_str()) } "." } }
            @if let Some(reason) = context.unavailable::<calls::PlanRestore>("Restore") {
                p { @if crate::html::is_blank(&reason) { "Restoring needs the admin role. Ask an admin, or download the objects and upload them again." } @else { (reason) } }
            }
        }))
        section.card {
            form.filters action="past" role="search" {
                (hidden("bucket", bucket))
                label.wide { "Path or prefix" input name="prefix" type="search" value=(prefix) autocomplete="off" autocapitalize="none"; }
                @if let Some(snapshot) = params.optional("snapshot") { (hidden("snapshot", &snapshot)) } @else { (time::field(params.get("time"))) }
                button { "Go" }
            }
            (listing)
        }
    };
    Ok(Page::new(
        format!("{bucket}/{prefix} as of {}", past.label),
        content,
    ))
}

impl<'a> Past<'a> {
    async fn open(context: &'a ConsoleContext<'a>) -> Result<Self, Problem> {
        let bucket = BucketHistory::open(context).await?;
        let snapshot = context.params.parsed("snapshot", str::parse::<SnapshotName>)?;
        let (alias, label) = match (context.params.parsed("time", time::parse)?, snapshot) {
            (Some(at), None) => (time_alias(bucket.id, &bucket.name, MillisUtc(at)), moment(at)),
            (None, Some(snapshot)) => (
                snapshot_alias(bucket.id, &bucket.name, &snapshot),
                format!("snapshot {snapshot}"),
            ),
            _ => {
                return Err(Problem::invalid(
                    "Choose either a time or a snapshot on the bucket's History page.",
                ));
            }
        };
        let alias = BucketName::or_alias(&alias).map_err(Problem::invalid)?;
        Ok(Self {
            context,
            bucket,
            alias,
            label,
        })
    }

    /// Replaces the gateway's refusal of a time, which spells times as in an alias.
    fn outside_window(&self) -> Option<String> {
        let at = time::parse(self.context.params.get("time")).ok()?;
        let start = earliest(self.context, &self.bucket.record)?;
        let now = SystemClock.now().0;
        if at > now {
            return Some(format!("This time is in the future. It is now {}.", moment(now)));
        }
        (at < start).then(|| format!("The history only reaches back to {}.", moment(start)))
    }

    /// A link with this bucket and its time or snapshot.
    fn url(&self, page: &str, fields: &[(&str, &str)]) -> String {
        let point = ["time", "snapshot"].map(|field| (field, self.context.params.get(field)));
        self.bucket.url(page, &[point.as_slice(), fields].concat())
    }

    fn restore(&self, label: &str, fields: &[(&str, &str)]) -> Html {
        html! { @if self.context.may::<calls::PlanRestore>() { a.button href=(self.url("restore-past", fields)) { (label) } } }
    }

    fn listing(&self, page: &ListPage, prefix: &str) -> Html {
        let folder = folder_of(prefix);
        let shown = |key: &str| {
            name(
                key.strip_prefix(folder)
                    .filter(|rest| !rest.is_empty())
                    .unwrap_or("(folder marker)"),
            )
        };
        let rows = html! {
            @for inner in &page.common_prefixes {
                tr { th.folder scope="row" colspan="4" { a href=(self.url("past", &[("prefix", inner)])) { (shown(inner)) } } }
            }
            @for entry in page.entries.iter().filter(|entry| entry.size > 0 || entry.key.as_str() != folder) {
                @let key = entry.key.as_str();
                tr {
                    th.file scope="row" { (shown(key)) }
                    td.number { (bytes(entry.size)) }
                    td { (moment(entry.last_modified.0)) }
                    td { div.controls {
                        a.button href=(url("data", &[("bucket", self.alias.as_str()), ("key", key)])) { "Download" }
                        (self.restore("Restore", &[("key", key), ("overwrites", "on")]))
                    } }
                }
            }
        };
        let next = page
            .next
            .as_ref()
            .map(|after| self.url("past", &[("prefix", prefix), ("after", &after.0)]));
        html! {
            @if !crate::html::is_blank(&rows) { (table("Objects in the past", &["Name", ">Size", "Modified", ""], rows)) }
            @else if next.is_some() || self.context.params.has("after") { (empty("No objects on this page", "Other pages may have some.")) }
            @else { (empty("Nothing here at that time", "Try another time or prefix.")) }
            (next_page(next))
        }
    }
}
