//! `holdfast admin access explain`.

use std::net::IpAddr;
use std::process::ExitCode;

use api_admin::AdminConnection;
use api_admin::proto::explain_client::ExplainClient;
use api_admin::proto::{AccessDecision, AccessExplanation, ExplainAccessRequest};
use clap::Args;
use node_config::parse_size;

use crate::{AdminError, FAILED, OutputFormat};

#[derive(Args)]
pub(crate) struct ExplainArgs {
    /// A policy action, such as GetObject, PutObject, DeleteObject, ListBucket or CreateBucket.
    action: String,
    /// BUCKET, BUCKET/KEY, or BUCKET/PREFIX for a listing.
    resource: String,
    #[command(flatten)]
    caller: CallerArgs,
    /// S3 version id that the request names.
    #[arg(long, value_name = "ID")]
    version: Option<String>,
    /// Size of a write, for quotas. Defaults to one byte.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    size: Option<u64>,
    /// The client's address, for conditions on aws:SourceIp.
    #[arg(long, value_name = "IP")]
    source_ip: Option<IpAddr>,
    /// The client does not use TLS.
    #[arg(long)]
    plain_http: bool,
    /// The request asks to bypass governance retention.
    #[arg(long)]
    bypass_governance: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct CallerArgs {
    /// Decide for each access key of this user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Decide for this access key.
    #[arg(long, value_name = "ID")]
    access_key: Option<String>,
    /// Decide for a session of this single sign-on role.
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    /// Decide for an unsigned request.
    #[arg(long = "anonymous")]
    _anonymous: bool,
}

impl ExplainArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<ExitCode, AdminError> {
        let response = ExplainClient::new(node.channel())
            .explain_access(self.into_request())
            .await?;
        let explanation = response.into_inner();
        form.write(&explanation, show)?;
        Ok(ExitCode::from(if explanation.allowed { 0 } else { FAILED }))
    }

    fn into_request(self) -> ExplainAccessRequest {
        let resource = self.resource.strip_prefix("s3://").unwrap_or(&self.resource);
        let (bucket, key) = resource.split_once('/').unwrap_or((resource, ""));
        ExplainAccessRequest {
            user: self.caller.user,
            access_key: self.caller.access_key,
            role: self.caller.role,
            action: self.action,
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            version: self.version,
            size: self.size,
            source_ip: self.source_ip.map(|address| address.to_string()),
            plain_http: self.plain_http,
            bypass_governance: self.bypass_governance,
        }
    }
}

fn show(explanation: &AccessExplanation) -> String {
    let paragraphs: Vec<_> = explanation.decisions.iter().map(show_decision).collect();
    paragraphs.join("\n\n")
}

fn show_decision(decision: &AccessDecision) -> String {
    let verdict = if decision.allowed { "allowed" } else { "denied" };
    let title = format!("{verdict} for {}", decision.caller);
    let mut lines = vec![title.as_str(), decision.reason.as_str()];
    lines.extend(decision.statement.as_deref().unwrap_or_default().lines());
    lines.join("\n  ")
}
