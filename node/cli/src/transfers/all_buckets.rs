//! `holdfast admin transfers migrate --all-buckets`.

use std::io::{self, IsTerminal};

use api_admin::AdminConnection;
use api_admin::proto::accounts_client::AccountsClient;
use api_admin::proto::{CopiedBucket, CopyBucketRequest, ListRemoteBucketsRequest};
use node_cluster::warnings;
use node_common::human::list_or;
use serde::Serialize;

use crate::table::{table, text};
use crate::transfers::{Report, Runs};
use crate::{AdminError, OutputFormat, consent, left_out, transfers};

/// What MinIO tolerates, and no stored data shows.
const DIFFERENCES: &str = "\
if the source is MinIO, check your applications for these differences:
  web pages of another origin need CORS rules on the bucket; MinIO allows every origin
  a key keeps its leading slash; MinIO stored /a/b as a/b, so request it without the slash
  links with Signature Version 2 last at most a week; issue shorter ones
  an empty PUT needs Content-Length: 0
  a + in the source of a copy must be sent as %2B";

#[derive(Default, Serialize)]
struct Migration {
    buckets: Vec<CopiedBucket>,
    transfers: Vec<Report>,
}

pub(crate) async fn migrate(
    node: &AdminConnection,
    remote: &str,
    runs: &Runs,
    allow_public: bool,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let mut migration = Migration::default();
    for name in list(node, remote).await? {
        let mut request = CopyBucketRequest {
            remote: remote.to_owned(),
            bucket: name,
            allow_public,
            dry_run: runs.dry_run,
        };
        let mut bucket = copy(node, &request).await?;
        if bucket.needs_confirmation && !runs.dry_run && confirms_public(&bucket.name).await? {
            request.allow_public = true;
            let confirmed = copy(node, &request).await?;
            bucket.settings = confirmed.settings;
            bucket.left_out = confirmed.left_out;
            bucket.needs_confirmation = confirmed.needs_confirmation;
        }
        check_versions(&mut bucket, runs);
        migration.buckets.push(bucket);
    }
    if !runs.dry_run {
        let ready = migration
            .buckets
            .iter()
            .filter(|bucket| bucket.state != left_out::REFUSED);
        let ready: Vec<_> = ready
            .map(|bucket| (bucket.name.clone(), bucket.versioned))
            .collect();
        migration.transfers = runs.migrate_buckets(node, remote, &ready).await?;
    }
    let mut omissions = Vec::new();
    for bucket in &migration.buckets {
        if runs.dry_run && !bucket.locks.is_empty() {
            eprintln!("holdfast: {}: {}", bucket.name, bucket.locks);
        }
        omissions.extend(left_out::lines(&bucket.name, &bucket.left_out));
    }
    eprintln!("holdfast: S3 does not show bucket quotas, so none is copied; in MinIO, see `mc quota info`");
    eprintln!("holdfast: {DIFFERENCES}");
    omissions.extend(
        migration
            .transfers
            .iter()
            .filter_map(|report| report.check().err())
            .map(|error| error.to_string()),
    );
    form.write(&migration, |migration| {
        show(migration) + &left_out::show(&omissions)
    })?;
    left_out::check(&omissions, runs.dry_run)
}

async fn list(node: &AdminConnection, remote: &str) -> Result<Vec<String>, AdminError> {
    let request = ListRemoteBucketsRequest {
        remote: remote.to_owned(),
        ..ListRemoteBucketsRequest::default()
    };
    let response = AccountsClient::new(node.channel())
        .list_remote_buckets(request)
        .await?;
    let names = response.into_inner().names;
    if names.is_empty() {
        return Err(AdminError::Other(format!(
            "remote {remote} lists no buckets; check its endpoint and access key"
        )));
    }
    Ok(names)
}

async fn copy(node: &AdminConnection, request: &CopyBucketRequest) -> Result<CopiedBucket, AdminError> {
    let mut client = AccountsClient::new(node.channel());
    match client.copy_bucket(request.clone()).await {
        Ok(response) => Ok(warnings::print(response)),
        Err(status) => {
            let mut bucket = CopiedBucket::default();
            bucket.name.clone_from(&request.bucket);
            bucket.state = left_out::REFUSED.to_owned();
            bucket.left_out.push(left_out::reason(status)?);
            Ok(bucket)
        }
    }
}

async fn confirms_public(bucket: &str) -> Result<bool, AdminError> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    eprintln!("The policy of bucket {bucket} admits anonymous clients.");
    match consent::obtain("copy this policy").await {
        Err(AdminError::Declined) => Ok(false),
        result => result.map(|()| true),
    }
}

/// History cannot be added below objects that are already copied, so a bucket that cannot take it is held back.
fn check_versions(bucket: &mut CopiedBucket, runs: &Runs) {
    if bucket.source_has_versions && !runs.options.versions {
        eprintln!(
            "holdfast: warning: bucket {} may have old versions, which are copied only if its first run has --versions",
            bucket.name
        );
    } else if bucket.source_has_versions && !bucket.versioned {
        bucket.state = left_out::REFUSED.to_owned();
        bucket.left_out.push(
            "all objects: versioning is suspended; enable it here and at the source, or omit --versions"
                .to_owned(),
        );
    }
}

fn show(migration: &Migration) -> String {
    let mut table = table(&["BUCKET", "STATE", "CONFIGURATION"]);
    for bucket in &migration.buckets {
        table.add_row([
            bucket.name.escape_debug().to_string(),
            bucket.state.clone(),
            list_or(&bucket.settings, "-"),
        ]);
    }
    if migration.transfers.is_empty() {
        return text(&table);
    }
    format!("{}\n\n{}", text(&table), transfers::show(&migration.transfers))
}
