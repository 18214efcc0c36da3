//! `holdfast admin buckets website`.

use api_admin::AdminConnection;
use api_admin::proto::websites_client::WebsitesClient;
use api_admin::proto::{BucketWebsite, PublishWebsiteRequest, WebsiteHost};
use clap::Subcommand;

use crate::{AdminError, OutputFormat};

#[derive(Subcommand)]
pub(crate) enum WebsiteCommand {
    /// Serve a bucket as a website whose objects everyone can read, or change the pages of an existing website.
    Publish {
        /// Name of the bucket.
        bucket: String,
        /// The page of each directory. If omitted, the current one stays; a new website gets `index.html`.
        #[arg(long, value_name = "NAME")]
        index: Option<String>,
        /// The page for missing and denied objects. If omitted, the current one stays; an empty value removes it.
        #[arg(long, value_name = "KEY")]
        error: Option<String>,
        /// Let everyone read all objects of an existing, undeleted or restored website. If omitted, its access stays as it is.
        #[arg(long)]
        public: bool,
    },
    /// Delete a bucket's website configuration, and the policy statement that `publish` has added.
    Unpublish {
        /// Name of the bucket.
        bucket: String,
    },
    /// Assign a custom host name to a bucket, or remove it.
    Host {
        /// The host name, such as `www.example.com`.
        host: String,
        /// Name of the bucket.
        #[arg(required_unless_present = "remove")]
        bucket: Option<String>,
        /// Remove the host name from its bucket.
        #[arg(long, conflicts_with = "bucket")]
        remove: bool,
    },
}

impl WebsiteCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = WebsitesClient::new(node.channel());
        let mut change = PublishWebsiteRequest::default();
        match self {
            Self::Host { host, bucket, remove } => {
                let request = WebsiteHost { host, bucket };
                let done = client.assign_website_host(request).await?;
                let verb = if remove { "removed" } else { "assigned" };
                return form.write(done.get_ref(), |done| format!("{verb} {}", done.host));
            }
            Self::Publish {
                bucket,
                index,
                error,
                public,
            } => {
                change.bucket = bucket;
                change.index = index.unwrap_or_default();
                change.error = error;
                change.make_public = public;
            }
            Self::Unpublish { bucket } => {
                change.bucket = bucket;
                change.unpublish = true;
            }
        }
        let done = client.publish_website(change).await?;
        form.write(&node_cluster::warnings::print(done), show)
    }
}

fn show(website: &BucketWebsite) -> String {
    let bucket = website.bucket.escape_debug();
    let mut lines = vec![match (website.is_configured, &website.url) {
        (true, Some(url)) => format!("{bucket}: {url}"),
        (true, None) => format!(
            "{bucket}: published; a URL needs website.listen_addr, website.domain and a free host name"
        ),
        _ if website.has_public_grant => format!("{bucket}: no website, but its policy or ACL is public"),
        _ => format!("{bucket}: no website"),
    }];
    lines.extend(website.hosts.iter().map(|host| format!("  host {host}")));
    if website.is_configured && !website.has_public_grant {
        lines.push(
            "  The bucket is not public. To let everyone read all its objects, add --public.".to_owned(),
        );
    }
    lines.join("\n")
}
