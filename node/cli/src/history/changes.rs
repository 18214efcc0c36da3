//! `holdfast admin buckets history changes`.

use api_admin::proto::{ChangesPage, ListChangesRequest, PastRestore, RestoreRequest};
use clap::Args;

use super::Client;
use super::time::{argument, parse_time};
use super::undelete::command_line;
use crate::table::{counted, full_text, moment, span, table};
use crate::{AdminError, OutputFormat};

#[derive(Args)]
pub(crate) struct ChangesArgs {
    /// Name of the bucket, which may be deleted.
    bucket: String,
    /// List the deletions and overwrites before this time: an age such as 1h, or a date.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    before: Option<u64>,
    /// Choose among buckets that have had this name, by the `bucket_id` in `buckets history show --json`.
    #[arg(long, value_name = "ID")]
    bucket_id: Option<u64>,
}

impl ChangesArgs {
    pub(super) async fn run(self, mut client: Client, form: OutputFormat) -> Result<(), AdminError> {
        let request = ListChangesRequest {
            bucket: self.bucket.clone(),
            bucket_id: self.bucket_id,
            before_ms: self.before,
        };
        let page = client.list_changes(request).await?.into_inner();
        form.write(&page, |page| self.show(page))
    }

    fn show(&self, page: &ChangesPage) -> String {
        let bucket = &self.bucket;
        let Some(earliest) = page.earliest_ms else {
            return format!(
                "bucket {bucket} keeps no history; turn it on with `holdfast admin buckets history set {bucket} --window 24h`"
            );
        };
        let id = self
            .bucket_id
            .map_or_else(String::new, |id| format!(" --bucket-id {id}"));
        let mut lines = vec![format!(
            "the history of bucket {bucket} reaches back to {}",
            moment(earliest)
        )];
        lines.extend(
            page.deleted_ms
                .map(|time| format!("the bucket was deleted at {}", moment(time))),
        );
        if page.removals.is_empty() {
            lines.push("no deletions or overwrites".to_owned());
        } else {
            lines.push(format!("\n{}\n", removals(page).trim_end()));
            lines.push(format!(
                "to undo a row and all later ones: holdfast admin undelete {bucket}{id} --at TIME [--overwrites]"
            ));
        }
        lines.extend(page.next.map(|time| {
            format!(
                "older changes: holdfast admin buckets history changes {bucket}{id} --before {}",
                argument(time)
            )
        }));
        if page.is_versioned {
            lines.push(
                "new versions and delete markers are not listed; see `aws s3api list-object-versions`"
                    .to_owned(),
            );
        }
        for restore in &page.restores {
            lines.push(format!(
                "\na restore changed {} at {}; to undo it, along with clients' changes in the same seconds:\n  {}",
                counted(restore.objects, "object"),
                moment(restore.at_ms),
                self.undo(restore)
            ));
        }
        lines.join("\n")
    }

    fn undo(&self, restore: &PastRestore) -> String {
        match &restore.path {
            None => "its path was too long to record; use the command or link that it showed".to_owned(),
            // `--prefix` would also match longer keys.
            Some(key) if restore.is_key => format!("it covered only {key:?}; use the console's History page"),
            Some(prefix) => {
                let request = RestoreRequest {
                    at_ms: Some(restore.at_ms),
                    until_ms: Some(restore.until_ms),
                    prefix: prefix.clone(),
                    overwrites: restore.overwrites,
                    remove_new: restore.remove_new,
                    preferred_bucket_id: self.bucket_id,
                    ..RestoreRequest::default()
                };
                command_line(&self.bucket, &request)
            }
        }
    }
}

fn removals(page: &ChangesPage) -> String {
    let mut rows = table(&["TIME", ">DURATION", ">DELETED", ">OVERWRITTEN", "FIRST KEY"]);
    for group in &page.removals {
        let more = if group.has_more { "+" } else { "" };
        rows.add_row([
            argument(group.at_ms),
            span(group.until_ms.saturating_sub(group.at_ms)),
            format!("{}{more}", group.deleted),
            format!("{}{more}", group.overwritten),
            format!("{:?}", group.first_key),
        ]);
    }
    full_text(&rows)
}

#[cfg(test)]
mod tests {
    use api_admin::proto::RemovalGroup;

    use super::*;

    #[test]
    fn shows_the_times_that_undo_changes() {
        let arguments = ChangesArgs {
            bucket: "photos".to_owned(),
            before: None,
            bucket_id: None,
        };
        let mut page = ChangesPage::default();
        assert!(arguments.show(&page).contains("keeps no history"));
        page.earliest_ms = Some(0);
        page.next = Some(5000);
        page.removals.push(RemovalGroup {
            at_ms: 6000,
            until_ms: 7000,
            deleted: 5000,
            has_more: true,
            ..RemovalGroup::default()
        });
        for is_key in [false, true] {
            page.restores.push(PastRestore {
                at_ms: 8000,
                until_ms: 9000,
                path: Some("a".to_owned()),
                is_key,
                remove_new: true,
                ..PastRestore::default()
            });
        }
        let shown = arguments.show(&page);
        for expected in [
            "1970-01-01T00:00:06Z",
            "5000+",
            "changes photos --before 1970-01-01T00:00:05Z",
            "undelete photos --at 1970-01-01T00:00:08Z --until 1970-01-01T00:00:09Z --prefix=",
        ] {
            assert_eq!(shown.matches(expected).count(), 1, "{expected}: {shown}");
        }
    }
}
