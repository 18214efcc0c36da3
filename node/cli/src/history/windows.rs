//! `holdfast admin buckets history`.

use api_admin::AdminConnection;
use api_admin::proto::{
    HistoryPage, ListHistoryRequest, PurgeKeyRequest, PurgeReport, SetHistoryWindowRequest,
};
use clap::{Args, Subcommand};

use super::Client;
use super::changes::ChangesArgs;
use super::time::parse_millis;
use crate::show::UNKNOWN;
use crate::table::{bytes, counted, moment, span, table, text};
use crate::{AdminError, OutputFormat, consent};

#[derive(Subcommand)]
pub(crate) enum HistoryCommand {
    /// Show how far back buckets can be restored, deleted ones too, and the space that takes.
    Show {
        /// Defaults to all buckets that have had a window or a snapshot.
        bucket: Option<String>,
    },
    /// List a bucket's recent deletions, overwrites and restores, with the times that undo them.
    Changes(ChangesArgs),
    /// Set how long a bucket keeps deleted and overwritten objects. Asks before it shortens or unprotects the window.
    Set(SetArgs),
    /// Erase every version of a key, including the current one. Covers deleted buckets of that name, and cannot be
    /// undone.
    Purge(PurgeArgs),
}

#[derive(Args)]
pub(crate) struct SetArgs {
    /// Name of the bucket.
    bucket: String,
    /// A length of up to 366d, `off`, or `default` for the setting `history.window`.
    #[arg(long, value_parser = parse_window)]
    window: Length,
    /// When space runs out, refuse writes instead of shortening the window.
    #[arg(long)]
    protected: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// Milliseconds; `None` for the default.
#[derive(Clone, Copy)]
struct Length(Option<u64>);

fn parse_window(text: &str) -> Result<Length, &'static str> {
    Ok(Length(match text {
        "default" => None,
        "off" => Some(0),
        _ => Some(parse_millis(text).map_err(|_| "expected a length such as 7d, `off` or `default`")?),
    }))
}

#[derive(Args)]
pub(crate) struct PurgeArgs {
    /// Name of the bucket.
    bucket: String,
    /// Key of the object.
    key: String,
    /// Erase only this deleted or overwritten version, such as one that `backends lost` lists.
    #[arg(long, value_name = "ID")]
    version_id: Option<String>,
    /// Also erase it from the snapshots that hold it.
    #[arg(long)]
    from_snapshots: bool,
    /// Show what would be erased and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl HistoryCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let client = Client::new(node.channel());
        match self {
            Self::Show { bucket } => form.write(&list(client, bucket).await?, show),
            Self::Changes(arguments) => arguments.run(client, form).await,
            Self::Set(arguments) => arguments.run(client, form).await,
            Self::Purge(arguments) => arguments.run(client, form).await,
        }
    }
}

/// Fetches all pages.
pub(super) async fn list(mut client: Client, bucket: Option<String>) -> Result<HistoryPage, AdminError> {
    let mut request = ListHistoryRequest {
        bucket,
        ..ListHistoryRequest::default()
    };
    let mut all = client.list_history(request.clone()).await?.into_inner();
    while all.next.is_some() {
        request.after = all.next;
        let page = client.list_history(request.clone()).await?.into_inner();
        all.buckets.extend(page.buckets);
        all.next = page.next;
    }
    all.buckets.sort_by(|one, other| one.bucket.cmp(&other.bucket));
    Ok(all)
}

fn window(millis: u64, is_protected: bool) -> String {
    match millis {
        0 => "off".to_owned(),
        _ if is_protected => format!("{}, protected", span(millis)),
        _ => span(millis),
    }
}

fn show(all: &HistoryPage) -> String {
    let mut rows = table(&[
        "BUCKET",
        "WINDOW",
        "REACHES BACK TO",
        ">VERSIONS",
        ">SIZE",
        ">SNAPSHOTS",
        "NOTES",
    ]);
    for history in &all.buckets {
        let mut notes = Vec::new();
        notes.extend(
            history
                .deleted_ms
                .map(|time| format!("deleted at {}", moment(time))),
        );
        notes.extend(
            history
                .shortened_ms
                .map(|time| format!("shortened for space at {}", moment(time))),
        );
        if history.upload_bytes > 0 {
            notes.push(format!("{} in open uploads", bytes(history.upload_bytes)));
        }
        let origin = if history.follows_default { " (default)" } else { "" };
        rows.add_row([
            history.bucket.clone(),
            window(history.window_ms, history.is_protected) + origin,
            history.earliest_ms.map_or_else(|| UNKNOWN.to_owned(), moment),
            history.versions.to_string(),
            bytes(history.bytes),
            history.snapshots.len().to_string(),
            notes.join("; "),
        ]);
    }
    let default = window(all.default_window_ms, false);
    format!(
        "{}\n\ndefault window (history.window): {default}",
        text(&rows).trim_end()
    )
}

impl SetArgs {
    async fn run(self, mut client: Client, form: OutputFormat) -> Result<(), AdminError> {
        let mut request = SetHistoryWindowRequest::default();
        request.bucket.clone_from(&self.bucket);
        request.window_ms = self.window.0;
        request.follows_default = self.window.0.is_none();
        request.is_protected = self.protected;
        request.dry_run = true;
        let change = client.set_history_window(request.clone()).await?.into_inner();
        let weakens =
            change.window_ms < change.previous_window_ms || change.was_protected && !change.is_protected;
        if weakens && !self.yes {
            let effect = if change.window_ms < change.previous_window_ms {
                "Versions that leave it are deleted unless a snapshot holds them, and so is the bucket if it was deleted earlier"
            } else {
                "A lack of space can then shorten it; add --protected to prevent that"
            };
            eprintln!(
                "holdfast: the window changes from {} to {}. {effect}",
                window(change.previous_window_ms, change.was_protected),
                window(change.window_ms, change.is_protected)
            );
            consent::obtain("change the window").await?;
        }
        request.dry_run = false;
        form.write(client.set_history_window(request).await?.get_ref(), |change| {
            format!(
                "history window of bucket {}: {}",
                self.bucket,
                window(change.window_ms, change.is_protected)
            )
        })
    }
}

impl PurgeArgs {
    async fn run(self, mut client: Client, form: OutputFormat) -> Result<(), AdminError> {
        let mut request = PurgeKeyRequest {
            bucket: self.bucket,
            key: self.key,
            version_id: self.version_id,
            from_snapshots: self.from_snapshots,
            dry_run: true,
        };
        let found = client.purge_key(request.clone()).await?.into_inner();
        if self.dry_run {
            return form.write(&found, |found| show_purge("found", found));
        }
        if found.versions == 0 {
            return Err(AdminError::Other(format!(
                "nothing was erased, because the key {:?} has no live or removed version; give a whole key, not a prefix",
                request.key
            )));
        }
        if !found.snapshots.is_empty() && !self.from_snapshots {
            return Err(AdminError::Other(format!(
                "nothing was erased, because snapshots hold this key: {}; add --from-snapshots to erase it there too",
                found.snapshots.join(", ")
            )));
        }
        if !self.yes {
            eprintln!("{}", show_purge("found", &found));
            consent::obtain("erase them permanently").await?;
        }
        request.dry_run = false;
        form.write(client.purge_key(request).await?.get_ref(), |done| {
            show_purge("erased", done)
        })
    }
}

fn show_purge(verb: &str, report: &PurgeReport) -> String {
    let mut lines = vec![format!(
        "{verb} {} ({})",
        counted(report.versions, "version"),
        bytes(report.bytes)
    )];
    if !report.snapshots.is_empty() {
        lines.push(format!("also in snapshots: {}", report.snapshots.join(", ")));
    }
    lines.extend_from_slice(&report.remains);
    lines.join("\n")
}
