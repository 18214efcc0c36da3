//! Prints transfers, and decides whether they have succeeded.

use api_admin::proto::{Transfer, TransferName, TransferOptions, TransferRequest, TransferStatus};
use serde::Serialize;

use crate::AdminError;
use crate::table::{bytes, span, table, text_with_optional};

/// A `TransferStatus` in the flat form of `--json`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    pub(super) transfer: Transfer,
    #[serde(flatten)]
    pub(super) options: TransferOptions,
    lag_ms: Option<u64>,
    deleted: u64,
}

impl From<TransferStatus> for Report {
    fn from(status: TransferStatus) -> Self {
        Self {
            transfer: status.transfer.unwrap_or_default(),
            options: status.options.unwrap_or_default(),
            lag_ms: status.lag_ms,
            deleted: status.deleted,
        }
    }
}

impl From<Transfer> for Report {
    fn from(transfer: Transfer) -> Self {
        Self {
            transfer,
            ..Self::default()
        }
    }
}

impl Report {
    /// A transfer that could not start.
    pub(super) fn refused(request: TransferRequest, why: String) -> Self {
        Self::from(Transfer {
            bucket: request.bucket,
            kind: request.kind,
            store: request.store,
            state: "refused".to_owned(),
            waits_for: Some(why),
            ..Transfer::default()
        })
    }

    pub(super) fn name(&self) -> TransferName {
        TransferName {
            bucket: self.transfer.bucket.clone(),
            id: self.transfer.id,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        !matches!(self.transfer.state.as_str(), "done" | "cancelled" | "refused")
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.transfer.state.starts_with("cancel")
    }

    /// Fails if the run has left anything behind.
    pub(crate) fn check(&self) -> Result<(), AdminError> {
        let transfer = &self.transfer;
        let Transfer { bucket, id, .. } = transfer;
        let why = if self.is_cancelled() {
            format!("transfer {id} of bucket {bucket} was cancelled")
        } else if transfer.state == "refused" {
            format!("bucket {bucket} was not migrated: {}", self.notes().join(", "))
        } else if transfer.skipped > 0 {
            format!(
                "`holdfast admin transfers skipped {bucket} {id}` lists the skipped objects; run this again to retry them"
            )
        } else if transfer.kind == "migrate" && !self.is_running() && transfer.left_objects > 0 {
            format!(
                "{} objects of bucket {bucket} are still only at {}; run this again to copy them",
                transfer.left_objects, transfer.store
            )
        } else {
            return Ok(());
        };
        Err(AdminError::Other(why))
    }

    pub(super) fn summary(&self) -> String {
        let transfer = &self.transfer;
        let left = if transfer.kind == "export" {
            "left".to_owned()
        } else {
            format!("only at {}", transfer.store)
        };
        let mut parts = vec![
            format!(
                "{} {}: {} objects ({}) listed",
                transfer.kind,
                transfer.state,
                transfer.listed_objects,
                bytes(transfer.listed_bytes)
            ),
            format!(
                "{} ({}) copied",
                transfer.copied_objects,
                bytes(transfer.copied_bytes)
            ),
        ];
        let counts = [
            (transfer.left_objects, left.as_str()),
            (transfer.superseded, "superseded in the bucket"),
            (self.deleted, "deleted"),
            (transfer.skipped, "skipped"),
        ];
        parts.extend(
            counts
                .iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, what)| format!("{count} {what}")),
        );
        parts.extend(self.notes());
        parts.join(", ")
    }

    fn notes(&self) -> Vec<String> {
        let following = self.options.follow_ms.map(|_| match self.lag_ms {
            Some(lag) => format!("following, lag {}", span(lag)),
            None => "following, no complete run yet".to_owned(),
        });
        let remaining = self.transfer.remaining_ms.filter(|left| *left > 0);
        let remaining = remaining.map(|left| format!("about {} left", span(left)));
        following
            .into_iter()
            .chain(self.transfer.waits_for.clone().or(remaining))
            .collect()
    }

    /// The store, with the bucket if that is not the configured one.
    pub(super) fn store(&self) -> String {
        match &self.options.source_bucket {
            Some(bucket) => format!("{}/{bucket}", self.transfer.store),
            None => self.transfer.store.clone(),
        }
    }
}

pub(crate) fn show(reports: &[Report]) -> String {
    let mut table = table(&[
        "BUCKET",
        ">ID",
        "KIND",
        "STORE",
        "PREFIX",
        "STATE",
        ">LISTED",
        ">COPIED",
        ">NOT COPIED",
        ">ORIGINALS",
        ">SKIPPED",
        "NOTE",
    ]);
    for report in reports {
        let transfer = &report.transfer;
        let state = format!(
            "{}{}",
            transfer.state,
            if transfer.committed { ", committed" } else { "" }
        );
        let names = [
            transfer.bucket.clone(),
            transfer.id.to_string(),
            transfer.kind.clone(),
            report.store(),
            transfer.prefix.escape_debug().to_string(),
            state,
        ];
        let counts = [
            transfer.listed_objects,
            transfer.copied_objects,
            transfer.left_objects,
            transfer.original_objects,
            transfer.skipped,
        ];
        table.add_row(
            names
                .into_iter()
                .chain(counts.map(|count| count.to_string()))
                .chain([report.notes().join(", ")]),
        );
    }
    text_with_optional(&table, &["KIND", "STORE"])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_one_left(kind: &str, state: &str) -> Report {
        Report::from(Transfer {
            kind: kind.to_owned(),
            state: state.to_owned(),
            left_objects: 1,
            ..Transfer::default()
        })
    }

    #[test]
    fn uncopied_objects_fail_a_migration() {
        assert!(with_one_left("migrate", "done").check().is_err());
        assert!(with_one_left("migrate", "listing").check().is_ok());
        assert!(with_one_left("import", "done").check().is_ok());
    }

    #[test]
    fn json_is_flat() {
        let json = serde_json::to_value(with_one_left("migrate", "done")).unwrap();
        assert_eq!(json["left_objects"], 1);
        assert_eq!(json["update"], false);
    }
}
