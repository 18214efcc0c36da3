//! The settings of alerts and of the heartbeat.

use crate::Webhook;

/// The `alerts` section.
#[derive(Clone, Debug, PartialEq)]
pub struct AlertSettings {
    /// Receives the messages.
    pub webhook: Webhook,
    /// The configured format, or else the one that the URL suggests.
    pub format: AlertFormat,
    /// Receives a GET request every minute.
    pub heartbeat: Option<Webhook>,
}

/// The request body that a receiver expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertFormat {
    /// An incoming webhook of Slack.
    Slack,
    /// An incoming webhook of Mattermost.
    Mattermost,
    /// A webhook of a Discord channel.
    Discord,
    /// Plain text, for an ntfy topic.
    Ntfy,
    /// A JSON object for any other receiver.
    Json,
}

impl AlertFormat {
    /// The name of every format.
    pub const NAMES: [&'static str; 5] = ["slack", "mattermost", "discord", "ntfy", "json"];

    /// Its value of `alerts.format`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Mattermost => "mattermost",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
            Self::Json => "json",
        }
    }

    /// Recognizes a service by its host, and Mattermost by its path: `hooks/` and an id of 26 characters.
    pub fn guess(url: &http::Uri) -> Self {
        let host = url.host().unwrap_or_default().to_ascii_lowercase();
        let is_in = |domain: &str| host == domain || host.ends_with(&format!(".{domain}"));
        let hook_id = url.path().rsplit_once("/hooks/").map(|(_, id)| id);
        if is_in("slack.com") || is_in("slack-gov.com") {
            Self::Slack
        } else if is_in("discord.com") || is_in("discordapp.com") {
            Self::Discord
        } else if host.split('.').any(|label| label == "ntfy") {
            Self::Ntfy
        } else if hook_id.is_some_and(|id| id.len() == 26 && !id.contains('/')) {
            Self::Mattermost
        } else {
            Self::Json
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_guessed_from_the_url() {
        for (url, format) in [
            ("https://hooks.slack.com/services/T0/B0/x", "slack"),
            ("https://DISCORD.com/api/webhooks/1/x", "discord"),
            ("https://ptb.discordapp.com/api/webhooks/1/x", "discord"),
            ("https://ntfy.sh/topic", "ntfy"),
            ("http://ntfy.example.com:8080/topic?auth=x", "ntfy"),
            (
                "https://chat.example.com/mm/hooks/abcdefghijklmnopqrstuvwxyz",
                "mattermost",
            ),
            ("https://example.com/hooks/deploy", "json"),
            ("https://notslack.com/ntfy", "json"),
        ] {
            assert_eq!(AlertFormat::guess(&url.parse().unwrap()).name(), format, "{url}");
            assert!(AlertFormat::NAMES.contains(&format));
        }
    }
}
