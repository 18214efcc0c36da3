//! `holdfast admin buckets`.

use api_admin::AdminConnection;
use api_admin::proto::buckets_client::BucketsClient;
use api_admin::proto::tenants_client::TenantsClient;
use api_admin::proto::{
    BlockedBucket, Bucket, BucketOwner, LifecyclePreview, ListBucketsRequest, PreviewLifecycleRequest,
};
use clap::Subcommand;
use tonic::Status;
use tonic::transport::Channel;

use crate::table::{bytes, moment, table, text, text_with_optional};
use crate::websites::WebsiteCommand;
use crate::{AdminError, OutputFormat, reach};

#[derive(Subcommand)]
pub(crate) enum BucketsCommand {
    /// List buckets with their owner, usage and versioning state.
    List,
    /// Show who can reach a bucket, and why.
    Show {
        /// Name of the bucket.
        bucket: String,
    },
    /// Show what the lifecycle rules would delete in a bucket. Deletes nothing.
    Expiring {
        /// Name of the bucket.
        bucket: String,
        /// Evaluate the rules this many days from now.
        #[arg(long, value_name = "DAYS", default_value_t = 0)]
        in_days: u16,
    },
    /// Publish buckets as static websites, and assign their host names.
    #[command(subcommand)]
    Website(WebsiteCommand),
    /// Give a bucket to another user. Its policy and its grants to others stay; rules that send data are removed.
    /// The new owner can also read its deleted objects and snapshots.
    SetOwner {
        /// Name of the bucket.
        bucket: String,
        /// Name of the user, or `operator` for none.
        owner: String,
    },
    /// Turn on all four flags of a bucket's public access block, which its owner then cannot turn off.
    BlockPublicAccess {
        /// Name of the bucket.
        bucket: String,
        /// Delete the block instead. The bucket's public policy and ACLs then work again.
        #[arg(long)]
        lift: bool,
    },
}

impl BucketsCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = BucketsClient::new(node.channel());
        match self {
            Self::List => form.write(&list(&mut client).await?, |buckets| show(buckets)),
            Self::Show { bucket } => Box::pin(reach::show_bucket(node, bucket, form)).await,
            Self::Website(command) => Box::pin(command.at(node, form)).await,
            Self::SetOwner { bucket, owner } => {
                let request = BucketOwner { bucket, owner };
                let done = TenantsClient::new(node.channel())
                    .set_bucket_owner(request)
                    .await?;
                form.write(&node_cluster::warnings::print(done), |done| {
                    format!("bucket {} belongs to {}", done.bucket, done.owner)
                })
            }
            Self::BlockPublicAccess { bucket, lift } => {
                let request = BlockedBucket { lift, bucket };
                let done = TenantsClient::new(node.channel())
                    .block_public_access(request)
                    .await?;
                form.write(done.get_ref(), |done| {
                    let state = if done.lift {
                        "is not blocked"
                    } else {
                        "is blocked; share links work until you disable their user"
                    };
                    format!("public access to bucket {} {state}", done.bucket)
                })
            }
            Self::Expiring { bucket, in_days } => {
                let request = PreviewLifecycleRequest {
                    bucket,
                    ahead_ms: u64::from(in_days) * api_s3::documents::DAY_MILLIS,
                };
                form.write(client.preview_lifecycle(request).await?.get_ref(), show_preview)
            }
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
    text_with_optional(&table, &["CREATED", "OWNER"])
}

fn show_preview(preview: &LifecyclePreview) -> String {
    if !preview.has_rules {
        return "no enabled lifecycle rule applies to this bucket".to_owned();
    }
    if preview.count == 0 {
        return "nothing would expire".to_owned();
    }
    let mut table = table(&["KEY", "KIND", "ID", ">SIZE", "RULE"]);
    for item in &preview.items {
        table.add_row([
            item.key.escape_debug().to_string(),
            item.kind.clone(),
            item.id.clone(),
            bytes(item.size),
            item.rule.escape_debug().to_string(),
        ]);
    }
    format!(
        "{}\nwould expire: {} ({}); shown: {}",
        text(&table),
        preview.count,
        bytes(preview.bytes),
        preview.items.len()
    )
}
