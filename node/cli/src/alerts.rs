//! `holdfast admin cluster alerts`.

use std::path::Path;

use api_admin::AdminConnection;
use api_admin::proto::targets_client::TargetsClient;
use api_admin::proto::{
    AlertSetup, GetAlertsRequest, RemoveAlertsRequest, SetAlertsRequest, TestAlertsRequest,
};
use clap::{Args, Subcommand};
use node_common::alerts::AlertFormat;

use crate::targets::read_secret;
use crate::{AdminError, OutputFormat};

#[derive(Subcommand)]
pub(crate) enum AlertsCommand {
    /// Show where alerts and the heartbeat go.
    Show,
    /// Send a test message, and store the URLs if it is delivered. An omitted URL is kept.
    Set(SetArgs),
    /// Send a test message and a heartbeat.
    Test,
    /// Stop alerts and the heartbeat.
    Remove,
}

#[derive(Args)]
pub(crate) struct SetArgs {
    /// A webhook of Slack, Mattermost or Discord, an ntfy topic, or any receiver of JSON; `-` for standard input.
    #[arg(required_unless_present_any = ["heartbeat", "no_heartbeat", "format"])]
    url: Option<String>,
    /// Call this URL every minute, so that its service notices a dead cluster; `-` for standard input.
    #[arg(long, value_name = "URL")]
    heartbeat: Option<String>,
    /// Stop the heartbeat.
    #[arg(long, conflicts_with = "heartbeat")]
    no_heartbeat: bool,
    /// The body that the webhook expects. Guessed from its URL by default.
    #[arg(long, value_parser = AlertFormat::NAMES)]
    format: Option<String>,
}

impl AlertsCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = TargetsClient::new(node.channel());
        let response = match self {
            Self::Show => client.get_alerts(GetAlertsRequest {}).await?,
            Self::Set(arguments) => client.set_alerts(arguments.into_request()?).await?,
            Self::Test => client.test_alerts(TestAlertsRequest {}).await?,
            Self::Remove => client.remove_alerts(RemoveAlertsRequest {}).await?,
        };
        form.write(&node_cluster::warnings::print(response), show)
    }
}

impl SetArgs {
    fn into_request(self) -> Result<SetAlertsRequest, AdminError> {
        if self.url.as_deref() == Some("-") && self.heartbeat.as_deref() == Some("-") {
            let why = "standard input can hold only one URL; set the webhook first, and then the heartbeat";
            return Err(AdminError::Other(why.to_owned()));
        }
        let heartbeat = self.heartbeat.map(read_url).transpose()?;
        Ok(SetAlertsRequest {
            url: self.url.map(read_url).transpose()?,
            format: self.format,
            heartbeat_url: heartbeat.or_else(|| self.no_heartbeat.then(String::new)),
        })
    }
}

fn read_url(argument: String) -> Result<String, AdminError> {
    match argument.trim() {
        "-" => read_secret(Path::new("-")),
        // An unset shell variable must not remove the heartbeat.
        "" => Err(AdminError::Other(
            "a URL is empty; give an http or https URL".to_owned(),
        )),
        _ => Ok(argument),
    }
}

fn show(setup: &AlertSetup) -> String {
    let Some(address) = &setup.address else {
        return "alerts are off; `holdfast admin cluster alerts set URL` sets them up".to_owned();
    };
    let mut lines = vec![format!(
        "alerts go to {address}, in the format {}",
        setup.format()
    )];
    lines.push(match &setup.heartbeat_address {
        Some(address) => format!("the heartbeat goes to {address}"),
        None => "no heartbeat is set, so a dead cluster goes unnoticed; add one with `set --heartbeat URL`"
            .to_owned(),
    });
    if setup.test_sent {
        lines.push("sent a test message; check that it has arrived".to_owned());
    }
    if let Some(response) = &setup.heartbeat_response {
        lines.push(format!(
            "sent a heartbeat; its service responded with \"{response}\""
        ));
    }
    lines.join("\n")
}
