//! `holdfast admin cluster settings targets`.

use std::path::{Path, PathBuf};

use api_admin::AdminConnection;
use api_admin::proto::targets_client::TargetsClient;
use api_admin::proto::{
    AddTargetRequest, ListTargetsRequest, SkipEventRequest, TargetGrant, TargetList, TargetName,
};
use clap::{ArgGroup, Args, Subcommand};

use crate::table::{table, text};
use crate::{AdminError, OutputFormat, consent};

const MAX_SECRET_BYTES: u64 = 4096;

#[derive(Subcommand)]
pub(crate) enum TargetsCommand {
    /// List the targets with their ARNs and grants.
    List,
    /// Add a target and grant it to buckets. `settings edit` changes single keys later.
    Add(Box<AddArgs>),
    /// Send a test event, or read a listing of an S3 target.
    Test {
        /// Name of the target.
        name: String,
    },
    /// Discard an event that a target keeps rejecting. `holdfast admin status` prints this command.
    Skip {
        /// Name of the target.
        name: String,
        /// The bucket of the event.
        bucket: String,
        /// The number of the event.
        number: u64,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Remove a target, and list the buckets whose rules stop. The rules are kept.
    Remove {
        /// Name of the target.
        name: String,
    },
}

#[derive(Args)]
#[command(group(ArgGroup::new("secrets").args(["secret_file", "password_file"]).multiple(true)))]
pub(crate) struct AddArgs {
    /// The name in the ARNs of rules.
    name: String,
    /// An s3 target receives replicated objects. The others receive events.
    #[arg(long = "type", value_name = "TYPE", value_parser = ["s3", "webhook", "nats", "kafka"])]
    kind: String,
    /// The S3 endpoint or the webhook.
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// The S3 signing region. Defaults to us-east-1.
    #[arg(long)]
    region: Option<String>,
    /// The S3 access key.
    #[arg(long, value_name = "ID", requires = "secret_file")]
    access_key_id: Option<String>,
    /// A file with the secret access key, the webhook's signing key or the password; `-` for standard input.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// A NATS or Kafka server. Can be repeated.
    #[arg(long = "server", value_name = "HOST:PORT")]
    servers: Vec<String>,
    /// The NATS subject, or an existing Kafka topic.
    #[arg(long)]
    topic: Option<String>,
    /// Wait until a NATS stream has stored each event.
    #[arg(long)]
    jetstream: bool,
    /// Require TLS for NATS or Kafka.
    #[arg(long)]
    tls: bool,
    /// The user at NATS, Kafka or a webhook.
    #[arg(long, requires = "secrets")]
    username: Option<String>,
    /// A file with the password for a webhook's basic authentication.
    #[arg(long, value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// A file with a webhook's bearer token or a NATS token; `-` for standard input.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// The CA certificates of a webhook or broker: the absolute path of a PEM file on every node.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// Kafka's SASL mechanism: plain (the default), scram-sha-256 or scram-sha-512.
    #[arg(long, value_name = "MECHANISM")]
    sasl: Option<String>,
    /// Grant it to a bucket, or to `PREFIX*`. `BUCKET=DESTINATION` replicates under another name. Can be repeated.
    #[arg(long = "bucket", value_name = "PATTERN", required_unless_present = "user")]
    buckets: Vec<String>,
    /// Grant it only to buckets that this user owns.
    #[arg(long, value_name = "OWNER")]
    user: Option<String>,
    /// Replace the whole definition if the target exists.
    #[arg(long)]
    replace: bool,
}

impl TargetsCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = TargetsClient::new(node.channel());
        let response = match self {
            Self::List => client.list_targets(ListTargetsRequest::default()).await?,
            Self::Add(arguments) => client.add_target(arguments.into_request()?).await?,
            Self::Remove { name } => client.remove_target(named(name)).await?,
            Self::Skip {
                name,
                bucket,
                number,
                yes,
            } => {
                if !yes {
                    consent::obtain("discard the event for this target").await?;
                }
                let request = SkipEventRequest {
                    target: name,
                    bucket,
                    number,
                };
                let event = client.skip_event(request).await?.into_inner();
                return form.write(&event, |event| format!("skipped the event for {:?}", event.key));
            }
            Self::Test { name } => {
                let test = client.test_target(named(name)).await?;
                return form.write(test.get_ref(), |test| test.result.clone());
            }
        };
        form.write(&node_cluster::warnings::print(response), show)
    }
}

impl AddArgs {
    fn into_request(self) -> Result<AddTargetRequest, AdminError> {
        let mut request = AddTargetRequest {
            name: self.name,
            r#type: self.kind,
            endpoint: self.endpoint,
            region: self.region,
            access_key_id: self.access_key_id,
            secret: self.secret_file.as_deref().map(read_secret).transpose()?,
            servers: self.servers,
            topic: self.topic,
            jetstream: self.jetstream,
            tls: self.tls,
            username: self.username,
            password: self.password_file.as_deref().map(read_secret).transpose()?,
            token: self.token_file.as_deref().map(read_secret).transpose()?,
            ca_file: self.ca_file,
            sasl: self.sasl,
            replace: self.replace,
            ..AddTargetRequest::default()
        };
        let mut grant = TargetGrant {
            user: self.user,
            ..TargetGrant::default()
        };
        for bucket in &self.buckets {
            let mut names = bucket.splitn(2, '=').map(str::to_owned);
            grant.bucket = names.next();
            grant.destination = names.next();
            request.grants.push(grant.clone());
        }
        if self.buckets.is_empty() {
            request.grants.push(grant);
        }
        Ok(request)
    }
}

fn named(name: String) -> TargetName {
    TargetName { name }
}

pub(crate) fn read_secret(path: &Path) -> Result<String, AdminError> {
    let why = match read_input(path, MAX_SECRET_BYTES) {
        Ok(secret) if !secret.trim().is_empty() => return Ok(secret.trim().to_owned()),
        Ok(_) => "it is empty".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(AdminError::Other(format!(
        "cannot read the secret from {}: {why}",
        path.display()
    )))
}

/// Reads a file, or standard input for `-`.
pub(crate) fn read_input(path: &Path, limit: u64) -> std::io::Result<String> {
    if path == Path::new("-") {
        return node_config::decode_text(std::io::stdin(), limit);
    }
    node_config::read_text(path, limit)
}

fn show(list: &TargetList) -> String {
    let mut table = table(&["NAME", "TYPE", "ADDRESS", "ARN", "BUCKETS"]);
    for target in &list.targets {
        let grants = Vec::from_iter(target.grants.iter().map(show_grant)).join(", ");
        table.add_row([
            &target.name,
            &target.r#type,
            &target.address,
            &target.arn,
            &grants,
        ]);
    }
    text(&table)
}

fn show_grant(grant: &TargetGrant) -> String {
    let mut text = grant.bucket.as_deref().unwrap_or("*").to_owned();
    text.extend(
        grant
            .destination
            .iter()
            .map(|destination| format!("={destination}")),
    );
    text.extend(grant.user.iter().map(|user| format!(" of {user}")));
    text
}
