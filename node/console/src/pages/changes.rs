//! The recent deletions, overwrites and restores of a bucket, each with the link that undoes it.

use api_admin::proto::{ChangesPage, ListChangesRequest, PastRestore};
use maud::{Html, html};
use node_common::human::{moment, span};

use crate::calls;
use crate::context::ConsoleContext;
use crate::history::time;
use crate::html::{Page, card, count, empty, heading, name, notice, table, url};
use crate::problem::Problem;

/// The changes before a time, also of a deleted bucket.
pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.require::<calls::ListChanges>()?;
    let changes = Changes::read(context).await?;
    let title = format!("Changes to {}", changes.bucket);
    let content = html! {
        (heading(&title, "Restore returns to the time just before a row.", html! {}))
        (changes.cards())
    };
    Ok(Page::new(title, content))
}

/// The newest changes for the History page, whose other parts need neither the role nor a leader.
pub(super) async fn section(context: &ConsoleContext<'_>) -> Html {
    if !context.may::<calls::ListChanges>() {
        return html! { p.hint { "An admin can list recent deletions and restores here, and undo them." } };
    }
    match Changes::read(context).await {
        Ok(changes) => changes.cards(),
        Err(problem) => notice("warn", "Recent changes cannot be listed", &problem.message),
    }
}

pub(super) struct Changes {
    bucket: String,
    page: ChangesPage,
}

impl Changes {
    pub(super) async fn read(context: &ConsoleContext<'_>) -> Result<Self, Problem> {
        let params = &context.params;
        let bucket = params.bucket()?.to_string();
        let request = ListChangesRequest {
            bucket: bucket.clone(),
            bucket_id: params.parsed("id", str::parse::<u64>)?,
            before_ms: params.parsed("before", time::parse)?,
        };
        let page = context.call::<calls::ListChanges>(request).await?;
        Ok(Self { bucket, page })
    }

    /// The time just before the latest deletions or overwrites.
    pub(super) fn latest(&self) -> Option<u64> {
        self.page.removals.first().map(|group| group.at_ms)
    }

    pub(super) fn cards(&self) -> Html {
        html! {
            (card("Deletions and overwrites", self.removals()))
            @if !self.page.restores.is_empty() { (card("Restores", self.restores())) }
        }
    }

    fn link(&self, page: &str, fields: &[(&str, &str)]) -> String {
        let id = self.page.bucket_id.to_string();
        let bucket = [("bucket", self.bucket.as_str()), ("id", id.as_str())];
        url(page, &[bucket.as_slice(), fields].concat())
    }

    fn removals(&self) -> Html {
        let deleted = self.page.deleted_ms.map(time::format).unwrap_or_default();
        let rows = html! {
            @for group in &self.page.removals {
                @let more = if group.has_more { "+" } else { "" };
                @let at = time::format(group.at_ms);
                @let link = self.link("restore-past", &[("time", at.as_str()), ("deleted", deleted.as_str()), ("overwrites", flag(group.overwritten > 0))]);
                tr {
                    th scope="row" { (moment(group.at_ms)) }
                    td.number { (span(group.until_ms.saturating_sub(group.at_ms))) }
                    td.number { (count(group.deleted)) (more) }
                    td.number { (count(group.overwritten)) (more) }
                    td.wrap { (name(&group.first_key)) }
                    td { div.controls { a.button href=(link) { "Restore to before" } } }
                }
            }
        };
        let titles = ["From", ">Duration", ">Deleted", ">Overwritten", "First key", ""];
        let older = self
            .page
            .next
            .map(|next| self.link("changes", &[("before", time::format(next).as_str())]));
        html! {
            @if self.page.removals.is_empty() {
                (empty("None", "The history holds no deletions or overwrites for this time."))
            } @else {
                (table("Deletions and overwrites", &titles, rows))
            }
            @if let Some(link) = older { p { a.button href=(link) { "Older changes" } } }
            @if self.page.is_versioned && self.page.deleted_ms.is_none() {
                p.hint { "Only versions that were deleted for good are listed. For new versions and delete markers, show the versions when you " a href=(url("browse", &[("bucket", self.bucket.as_str())])) { "browse the bucket" } "." }
            }
        }
    }

    fn restores(&self) -> Html {
        let rows = html! {
            @for restore in &self.page.restores {
                tr {
                    th scope="row" { (moment(restore.at_ms)) }
                    td.wrap { @if let Some(path) = &restore.path { (name(&format!("{}/{path}", self.bucket))) } @else { "Too long to record" } }
                    td.number { (count(restore.objects)) }
                    td { div.controls { @if let Some(link) = self.undo_link(restore) { a.button href=(link) { "Undo" } } } }
                }
            }
        };
        table("Restores", &["Started", "Path", ">Objects", ""], rows)
    }

    fn undo_link(&self, restore: &PastRestore) -> Option<String> {
        let path = restore
            .path
            .as_deref()
            .filter(|_| self.page.deleted_ms.is_none())?;
        let at = time::format(restore.at_ms);
        let until = time::format(restore.until_ms);
        let fields = [
            (if restore.is_key { "key" } else { "prefix" }, path),
            ("time", at.as_str()),
            ("until", until.as_str()),
            ("overwrites", flag(restore.overwrites)),
            ("remove_new", flag(restore.remove_new)),
        ];
        Some(self.link("restore-past", &fields))
    }
}

fn flag(is_set: bool) -> &'static str {
    if is_set { "on" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::{Changes, ChangesPage, PastRestore};

    #[test]
    fn undo_covers_only_the_path_of_the_restore() {
        let changes = Changes {
            bucket: "photos".to_owned(),
            page: ChangesPage::default(),
        };
        let mut restore = PastRestore {
            at_ms: 1000,
            until_ms: 3000,
            is_key: true,
            remove_new: true,
            ..PastRestore::default()
        };
        assert_eq!(changes.undo_link(&restore), None);
        restore.path = Some("a&b".to_owned());
        let expected = "key=a%26b&time=1970-01-01T00%3A00%3A01&until=1970-01-01T00%3A00%3A03&remove_new=on";
        assert!(changes.undo_link(&restore).unwrap().ends_with(expected));
    }
}
