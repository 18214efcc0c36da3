//! `holdfast admin transfers verify`.

use api_admin::proto::accounts_client::AccountsClient;
use api_admin::proto::transfer_runs_client::TransferRunsClient;
use api_admin::proto::{ListRemoteBucketsRequest, SkippedObject, TransferComparison, VerifyTransferRequest};
use api_admin::{AdminConnection, CallError, Error};
use serde::Serialize;

use super::report::Report;
use crate::follow::Follower;
use crate::table::bytes;
use crate::{AdminError, OutputFormat};

/// Further differences are only counted.
const MOST_LISTED: usize = 10_000;
const HIDDEN_PER_REQUEST: usize = 100;

const NOT_MIGRATED: &str = "no migration covers the whole bucket; run `holdfast admin transfers migrate` with --all-buckets or \
    --source-bucket, or verify the transfers one by one";

const HIDDEN_KEYS: &str = "MinIO does not list `a/b` while it has an object `a`; search its drives as in \
    \"Find hidden keys\" in docs/guides/switching.md, and pass the result with --hidden-keys";

const ONLY_LISTED: &str =
    "compared the objects that the source lists; a key that it does not list was not checked";

/// The sum of all pages of one transfer.
#[derive(Default, Serialize)]
struct Verification {
    bucket: String,
    /// 0 for a bucket of the source that has no migration.
    id: u32,
    source: String,
    /// Whether noncurrent versions were compared.
    versions: bool,
    matching_objects: u64,
    matching_bytes: u64,
    unproven: u64,
    superseded: u64,
    different: u64,
    differences: Vec<SkippedObject>,
    obstacles: Vec<String>,
    /// Whether the verdict omits keys that the source does not list.
    may_hide_keys: bool,
    /// How many such keys a search of the drives has found, in all buckets.
    hidden_keys: Option<usize>,
    can_drop_source: bool,
}

impl Verification {
    /// Returns the cursor of the next page.
    fn add_page(&mut self, page: TransferComparison) -> Option<String> {
        self.matching_objects += page.matching_objects;
        self.matching_bytes += page.matching_bytes;
        self.unproven += page.unproven;
        self.superseded += page.superseded;
        self.different += page.differences.len() as u64;
        self.differences.extend(page.differences);
        self.differences.truncate(MOST_LISTED);
        if page.may_hide_keys && self.hidden_keys.is_none() {
            self.may_hide_keys = true;
            self.obstacles.push(HIDDEN_KEYS.to_owned());
        }
        self.obstacles.extend(page.obstacles);
        self.can_drop_source =
            page.next.is_none() && self.different + self.unproven == 0 && self.obstacles.is_empty();
        page.next
    }

    fn counts(&self) -> String {
        if self.id == 0 {
            return format!("source bucket {:?}: not compared", self.bucket);
        }
        format!(
            "transfer {} of bucket {}: {} objects ({}) match, {} overwritten or deleted in the bucket, {} differ",
            self.id,
            self.bucket,
            self.matching_objects,
            bytes(self.matching_bytes),
            self.superseded,
            self.different
        )
    }

    fn text(&self) -> String {
        let mut lines = vec![self.counts()];
        lines.extend(
            self.differences
                .iter()
                .map(|object| format!("{:?}: {}", object.key, object.reason)),
        );
        lines.extend_from_slice(&self.obstacles);
        if self.unproven > 0 {
            lines.push(format!(
                "{} objects match only by size and time; pass --bytes",
                self.unproven
            ));
        }
        if self.can_drop_source && self.hidden_keys.is_none() {
            lines.push(ONLY_LISTED.to_owned());
        }
        let verdict = if self.can_drop_source {
            "can be dropped"
        } else {
            "must be kept"
        };
        lines.push(format!("the source {:?} {verdict}", self.source));
        lines.join("\n  ")
    }
}

pub(super) async fn verify(
    node: &AdminConnection,
    transfers: &[Report],
    remote: Option<&str>,
    reads_bytes: bool,
    hidden: Option<&[String]>,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let mut all = Vec::new();
    for report in transfers {
        all.push(compare(node, report, reads_bytes, hidden).await?);
    }
    if let Some(remote) = remote {
        let mut request = ListRemoteBucketsRequest::default();
        remote.clone_into(&mut request.remote);
        request.only_if_account = true;
        let buckets = AccountsClient::new(node.channel())
            .list_remote_buckets(request)
            .await?;
        all.extend(unmigrated(remote, buckets.into_inner().names, transfers));
    }
    form.write(&all, |all| {
        all.iter().map(Verification::text).collect::<Vec<_>>().join("\n")
    })?;
    if all.iter().all(|one| one.can_drop_source) {
        return Ok(());
    }
    Err(AdminError::other(
        "do not drop the source yet; the output lists the reasons",
    ))
}

/// A failed verification for each of the remote's buckets that no migration covers as a whole.
fn unmigrated(remote: &str, mut buckets: Vec<String>, transfers: &[Report]) -> Vec<Verification> {
    for report in transfers
        .iter()
        .filter(|report| report.transfer.prefix.is_empty())
    {
        buckets.retain(|bucket| report.options.source_bucket.as_ref() != Some(bucket));
    }
    let failed = buckets.into_iter().map(|bucket| Verification {
        source: format!("{remote}/{bucket}/"),
        bucket,
        obstacles: vec![NOT_MIGRATED.to_owned()],
        ..Verification::default()
    });
    failed.collect()
}

async fn compare(
    node: &AdminConnection,
    report: &Report,
    reads_bytes: bool,
    hidden: Option<&[String]>,
) -> Result<Verification, CallError> {
    let transfer = &report.transfer;
    let mut sum = Verification {
        bucket: transfer.bucket.clone(),
        id: transfer.id,
        source: format!("{}/{}", report.store(), transfer.prefix),
        versions: report.options.versions,
        hidden_keys: hidden.map(<[String]>::len),
        ..Verification::default()
    };
    let mut request = VerifyTransferRequest::default();
    request.bucket.clone_from(&transfer.bucket);
    request.id = transfer.id;
    request.bytes = reads_bytes;
    for names in hidden.unwrap_or_default().chunks(HIDDEN_PER_REQUEST) {
        let mut by_name = request.clone();
        by_name.hidden_keys.extend_from_slice(names);
        sum.add_page(next_page(node, &by_name).await?);
    }
    let mut follower = Follower::new();
    loop {
        let page = match next_page(node, &request).await {
            Err(CallError::Said(Error::Unavailable(_))) => {
                follower.poll(async || next_page(node, &request).await).await?
            }
            page => page?,
        };
        request.after = sum.add_page(page);
        if request.after.is_none() {
            return Ok(sum);
        }
        let left = transfer.listed_bytes.saturating_sub(sum.matching_bytes);
        follower.show(transfer.listed_bytes, left, sum.counts());
    }
}

async fn next_page(
    node: &AdminConnection,
    request: &VerifyTransferRequest,
) -> Result<TransferComparison, CallError> {
    let mut client = TransferRunsClient::new(node.channel());
    Ok(client.verify_transfer(request.clone()).await?.into_inner())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unmigrated_bucket_keeps_the_source() {
        let transfers = [("whole", ""), ("partial", "a/")].map(|(bucket, prefix)| {
            let mut report = Report::default();
            report.options.source_bucket = Some(bucket.to_owned());
            report.transfer.prefix.push_str(prefix);
            report
        });
        let buckets = ["new", "partial", "whole"].map(str::to_owned).to_vec();
        let failed = unmigrated("old", buckets, &transfers);
        let verdicts: Vec<_> = failed
            .iter()
            .map(|one| (one.bucket.as_str(), one.can_drop_source))
            .collect();
        assert_eq!(verdicts, [("new", false), ("partial", false)]);
    }

    #[test]
    fn minio_needs_a_search_for_hidden_keys() {
        for (hidden_keys, can_drop) in [(None, false), (Some(0), true)] {
            let mut sum = Verification {
                hidden_keys,
                ..Verification::default()
            };
            sum.add_page(serde_json::from_value(json!({"may_hide_keys": true})).unwrap());
            assert_eq!(sum.can_drop_source, can_drop);
            assert_eq!(sum.text().contains(HIDDEN_KEYS), !can_drop);
        }
    }

    #[test]
    fn any_doubt_keeps_the_source() {
        for (first_page, can_drop) in [
            (json!({"matching_objects": 1, "superseded": 1}), true),
            (json!({"matching_objects": 1, "unproven": 1}), false),
            (json!({"differences": [{"key": "k"}]}), false),
            (json!({"obstacles": ["it still runs"]}), false),
        ] {
            let mut sum = Verification::default();
            sum.add_page(serde_json::from_value(first_page).unwrap());
            sum.add_page(TransferComparison::default());
            assert_eq!(sum.can_drop_source, can_drop, "{}", sum.text());
            assert_eq!(sum.text().contains(ONLY_LISTED), can_drop);
        }
    }
}
