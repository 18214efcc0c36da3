//! `holdfast admin buckets`.

use api::admin::AdminClient;
use api::admin::proto::buckets_client::BucketsClient;
use api::admin::proto::{Bucket, ListBucketsRequest};
use clap::Subcommand;
use tonic::Status;
use tonic::transport::Channel;

use super::table::{bytes, moment, table, text};
use super::{AdminError, OutputFormat};

#[derive(Subcommand)]
pub(super) enum BucketsCommand {
    /// List buckets with their owner, usage and versioning state.
    List,
}

impl BucketsCommand {
    pub(super) async fn at(self, node: &AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = BucketsClient::new(node.channel());
        match self {
            Self::List => form.write(&list(&mut client).await?, |buckets| show(buckets)),
        }
    }
}

/// Fetches all pages.
async fn list(client: &mut BucketsClient<Channel>) -> Result<Vec<Bucket>, Status> {
    let mut buckets = Vec::new();
    let mut after = None;
    loop {
        let request = ListBucketsRequest { after, limit: 0 };
        let page = client.list_buckets(request).await?.into_inner();
        buckets.extend(page.buckets);
        after = page.next;
        if after.is_none() {
            return Ok(buckets);
        }
    }
}

fn show(buckets: &[Bucket]) -> String {
    if buckets.is_empty() {
        return "there are no buckets".to_owned();
    }
    let mut table = table(&[
        "BUCKET",
        "OWNER",
        ">OBJECTS",
        ">VERSIONS",
        ">BYTES",
        "VERSIONING",
        "CREATED",
    ]);
    for bucket in buckets {
        table.add_row([
            // Users choose these names, so escape terminal control sequences.
            bucket.name.escape_debug().to_string(),
            bucket.owner.escape_debug().to_string(),
            bucket.objects.to_string(),
            bucket.versions.to_string(),
            bytes(bucket.bytes),
            bucket.versioning.clone(),
            moment(bucket.created_ms),
        ]);
    }
    text(&table)
}
