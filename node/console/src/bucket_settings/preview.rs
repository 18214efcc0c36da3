//! Shows what the lifecycle rules would expire, with or without an unsaved rule.

use api_s3::documents::{DAY_MILLIS, Lifecycle};
use api_s3::port::BucketName;
use maud::{Markup, html};
use node_common::human::bytes;
use node_storage::jobs::{Expired, ExpiredItem};
use raft::{Clock, SystemClock};

use super::document::LIFECYCLE;
use super::fields::number;
use super::lifecycle::drafted;
use crate::actions::Done;
use crate::context::{ConsoleContext, Problem};
use crate::html::{count, name, notice};

const EXAMPLES: usize = 10;

#[derive(Default)]
pub(crate) struct ExpiryPreview {
    count: u64,
    bytes: u64,
    examples: Vec<Expired>,
    /// Whether the scan stopped at its limit.
    pub(crate) is_partial: bool,
}

impl ExpiryPreview {
    pub(crate) fn add(&mut self, expired: Expired) {
        self.count += 1;
        self.bytes = self.bytes.saturating_add(expired.size);
        if self.examples.len() < EXAMPLES {
            self.examples.push(expired);
        }
    }

    fn show(&self) -> Markup {
        if self.count == 0 && !self.is_partial {
            return notice(
                "info",
                "Nothing would expire",
                "No enabled rule deletes anything by then.",
            );
        }
        let bound = if self.is_partial { "at least " } else { "" };
        let title = format!(
            "Items that would expire: {bound}{} ({})",
            count(self.count),
            bytes(self.bytes)
        );
        let more = self.count - self.examples.len() as u64;
        let content = html! {
            @if self.is_partial { p { "Only the first 100,000 entries were checked." } }
            ul {
                @for item in &self.examples {
                    li { (name(item.key.as_str())) " " small { (kind(&item.what)) ", by the rule " (name(&item.rule)) } }
                }
                @if more > 0 { li { "and " (count(more)) " more" } }
            }
            p { "This covers all enabled rules. A locked version stays until its lock ends." }
        };
        notice("warn", title, content)
    }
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
    Ok(Done::details(preview.show()))
}
