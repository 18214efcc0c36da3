//! Delivers alerts and heartbeats with the client of webhook targets. Its errors name no more of a URL than its origin.

mod message;

use bytes::Bytes;
use node_common::alerts::AlertSettings;
use node_common::human::printable;
use node_common::targets::Access;
use node_common::{Webhook, url_origin};
use tokio::sync::OnceCell;
use tokio::time::timeout;

pub use self::message::{AlertKind, AlertMessage, AlertSource};
use super::webhook::{self, Client};

const MAX_RESPONSE_CHARS: usize = 100;
/// Shorter parts of a URL are words such as `ping`, not tokens.
const MIN_TOKEN_BYTES: usize = 6;

/// Sends to the receivers of one version of the settings.
pub struct AlertSender {
    settings: AlertSettings,
    webhook: OnceCell<Client>,
    heartbeat: OnceCell<Client>,
}

impl AlertSender {
    pub fn new(settings: AlertSettings) -> Self {
        Self {
            settings,
            webhook: OnceCell::new(),
            heartbeat: OnceCell::new(),
        }
    }

    pub fn settings(&self) -> &AlertSettings {
        &self.settings
    }

    pub async fn send(&self, message: &AlertMessage, source: &AlertSource) -> Result<(), String> {
        let (content_type, body) = message.encode(self.settings.format, source);
        let receiver = &self.settings.webhook;
        let sent = request(&self.webhook, receiver, Some((content_type, body.into()))).await;
        sent.map(drop).map_err(|why| {
            let origin = url_origin(&receiver.name);
            format!("alerts cannot be delivered to {origin}: {why}")
        })
    }

    /// Calls the heartbeat URL, if there is one, and returns the start of the response. Some services report an
    /// unknown URL only there.
    pub async fn send_heartbeat(&self) -> Result<Option<String>, String> {
        let Some(receiver) = &self.settings.heartbeat else {
            return Ok(None);
        };
        let response = request(&self.heartbeat, receiver, None).await.map_err(|why| {
            let origin = url_origin(&receiver.name);
            format!("the heartbeat cannot be delivered to {origin}: {why}")
        })?;
        let text = without_tokens(&String::from_utf8_lossy(&response), receiver);
        let start: String = text.trim().chars().take(MAX_RESPONSE_CHARS).collect();
        Ok(Some(printable(&start)))
    }
}

async fn request(
    client: &OnceCell<Client>,
    receiver: &Webhook,
    content: Option<(&str, Bytes)>,
) -> Result<Bytes, String> {
    let client = client
        .get_or_try_init(|| webhook::client(receiver, Access::default()))
        .await?;
    if client.throttle.is_paused() {
        return Err("the endpoint has asked for a pause".to_owned());
    }
    let response = timeout(
        receiver.timeout,
        Box::pin(webhook::send(client, receiver, content)),
    )
    .await;
    let response = response.map_err(|_| format!("no response within {} s", receiver.timeout.as_secs()))?;
    response.map_err(|why| without_tokens(&why, receiver))
}

/// A server may echo the URL of the request.
fn without_tokens(text: &str, receiver: &Webhook) -> String {
    let path = receiver.url.path_and_query().map_or("", |path| path.as_str());
    let tokens = path
        .split(['/', '?', '&', '='])
        .filter(|part| part.len() >= MIN_TOKEN_BYTES);
    tokens.fold(text.to_owned(), |text, token| text.replace(token, "<secret>"))
}
