//! `holdfast admin buckets replication setup`.

use std::path::PathBuf;

use api_admin::proto::{NewAccessKey, ReplicationSetup};
use clap::Args;

use super::{Operator, show};
use crate::AdminError;
use crate::targets::read_secret;

#[derive(Args)]
pub(crate) struct SetupArgs {
    /// Name of the bucket at this site.
    bucket: String,
    /// Create the bucket as a standby, and print its key. Running it again replaces the key.
    #[arg(long, conflicts_with_all = ["access_key_id", "target"])]
    standby: bool,
    /// Enable Object Lock on the standby.
    #[arg(long, conflicts_with_all = ["access_key_id", "target"])]
    object_lock: bool,
    /// Turn an existing bucket into the standby.
    #[arg(long, conflicts_with_all = ["access_key_id", "target"])]
    force: bool,
    /// The other site's S3 endpoint. A standby needs it only to send back after a fail-over.
    #[arg(long, value_name = "URL", required_unless_present_any = ["standby", "target"])]
    endpoint: Option<String>,
    /// The other site's signing region. Defaults to us-east-1.
    #[arg(long, requires = "endpoint")]
    region: Option<String>,
    /// The bucket's name at the other site, if it differs.
    #[arg(long, value_name = "BUCKET", requires = "endpoint")]
    destination: Option<String>,
    /// The other site's access key.
    #[arg(long, value_name = "ID", requires = "secret_file")]
    access_key_id: Option<String>,
    /// A file with its secret; `-` for standard input.
    #[arg(long, value_name = "FILE", requires = "access_key_id")]
    secret_file: Option<PathBuf>,
    /// Use an s3 target that is granted to the bucket already.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["endpoint", "region", "destination", "access_key_id"])]
    target: Option<String>,
}

impl Operator {
    pub(super) async fn setup(&mut self, arguments: SetupArgs) -> Result<(), AdminError> {
        let bucket = arguments.bucket;
        let mut request = ReplicationSetup::default();
        request.bucket.clone_from(&bucket);
        request.standby = arguments.standby;
        request.object_lock = arguments.object_lock;
        request.force = arguments.force;
        request.endpoint = arguments.endpoint;
        request.region = arguments.region;
        request.destination.clone_from(&arguments.destination);
        request.target = arguments.target;
        if let Some((access_key_id, file)) = arguments.access_key_id.zip(arguments.secret_file) {
            request.key = Some(NewAccessKey {
                access_key_id,
                secret_access_key: read_secret(&file)?,
            });
        }
        let result = node_cluster::warnings::print(self.client.setup_replication(request).await?);
        if let Some(key) = &result.key {
            let source = arguments.destination.as_ref().unwrap_or(&bucket);
            let text = format!(
                "Bucket {bucket} is a standby. Its secret is shown only once:\n  {}\n\
                 Next, save it in a file at the primary, and run there:\n  holdfast admin buckets replication setup \
                 {source} --destination {bucket} --access-key-id {} --secret-file FILE --endpoint STANDBY_URL",
                key.secret_access_key, key.access_key_id
            );
            return self.form.write(&result, |_| text);
        }
        let detail = result.detail.clone().unwrap_or_default();
        self.form.write(&result, |_| show::detail(&detail))?;
        eprintln!("holdfast: next, run `holdfast admin buckets replication verify {bucket}`");
        Ok(())
    }
}
