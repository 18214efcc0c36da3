//! Shows what the lifecycle rules would expire, with or without an unsaved rule.

use api_s3::documents::{DAY_MILLIS, Lifecycle};
use api_s3::port::BucketName;
use maud::{Html, html};
use node_common::human::bytes;
use node_storage::jobs::ExpiredItem;
use raft_time::{Clock, SystemClock};

use super::document::LIFECYCLE;
use super::fields::number;
use super::lifecycle::drafted;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{count, name, notice};
use crate::problem::Problem;
use crate::store::ExpiryPreview;

fn show(preview: &ExpiryPreview) -> Html {
    if preview.count == 0 && !preview.is_partial {
        return notice(
            "info",
            "Nothing would expire",
            "No enabled rule deletes anything by then.",
        );
    }
    let bound = if preview.is_partial { "at least " } else { "" };
    let title = format!(
        "Items that would expire: {bound}{} ({})",
        count(preview.count),
        bytes(preview.bytes)
    );
    let more = preview.count - preview.examples.len() as u64;
    let content = html! {
        @if preview.is_partial { p { "Only the first 100,000 entries were checked." } }
        ul {
            @for item in &preview.examples {
                li { (name(item.key.as_str())) " " small { (kind(&item.what)) ", by the rule " (name(&item.rule)) } }
            }
            @if more > 0 { li { "and " (count(more)) " more" } }
        }
        p { "This covers all enabled rules. A locked version stays until its lock ends." }
    };
    notice("warn", title, content)
}

fn kind(item: &ExpiredItem) -> &'static str {
    match item {
        ExpiredItem::Current(..) => "object",
        ExpiredItem::Noncurrent(..) => "old version",
        ExpiredItem::Marker(..) => "delete marker",
        ExpiredItem::Upload(_) => "incomplete upload",
    }
}

pub(super) async fn run(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let form = &context.params;
    let mut text = LIFECYCLE.load(context, bucket).await?;
    if form.has("draft") {
        text = drafted(&text, form)?;
    }
    let lifecycle = match text.as_str() {
        "" => None,
        text => Some(Lifecycle::parse(text).map_err(Problem::invalid)?),
    };
    let days = u64::from(number(form, "ahead")?.unwrap_or(0));
    let time = SystemClock.now().0.saturating_add(days * DAY_MILLIS);
    let preview = context.store.preview_expiry(bucket, lifecycle, time).await?;
    Ok(Done::details(show(&preview)))
}
