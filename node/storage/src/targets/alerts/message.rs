//! The text of an alert, and its request body in each format.
//!
//! Findings quote bucket names, keys and providers' responses. No receiver may read a mention, link or markup in them.

use node_common::alerts::AlertFormat;
use node_common::findings::Code;
use node_common::human::printable;
use serde_json::json;

/// With the title, the remedy and the sender, these stay below Discord's 2,000 characters and ntfy's 4,096 bytes.
const MAX_FACTS_BYTES: usize = 1300;
const MAX_LINE_BYTES: usize = 600;

/// What a message announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertKind {
    Started(Code),
    Ended(Code),
    Test,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertMessage {
    pub kind: AlertKind,
    /// Causes, then consequences. They may hold any text.
    pub facts: Vec<String>,
    pub remedy: Option<&'static str>,
}

/// The cluster and the node that send a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertSource {
    pub cluster: String,
    pub node: String,
}

impl AlertMessage {
    pub fn test() -> Self {
        Self {
            kind: AlertKind::Test,
            facts: vec!["Alerts of this cluster arrive here.".to_owned()],
            remedy: None,
        }
    }

    /// The content type and the body.
    pub(super) fn encode(&self, format: AlertFormat, source: &AlertSource) -> (&'static str, String) {
        let (state, code) = match self.kind {
            AlertKind::Started(code) if code.is_problem() => ("problem", Some(code.name())),
            AlertKind::Started(code) => ("warning", Some(code.name())),
            AlertKind::Ended(code) => ("ended", Some(code.name())),
            AlertKind::Test => ("test", None),
        };
        let title = match code {
            Some(code) => format!("Holdfast {state}: {code}"),
            None => format!("Holdfast {state}"),
        };
        let details = self.details(source);
        let body = match format {
            AlertFormat::Ntfy => return ("text/plain; charset=utf-8", format!("{title}\n{details}")),
            AlertFormat::Slack => json!({
                "text": format!("{title}\n{}", escape_for_slack(&details)),
                "mrkdwn": false,
                "unfurl_links": false,
                "unfurl_media": false,
            }),
            // Mattermost expands `<!channel>` and `<url|text>` before it reads the Markdown.
            AlertFormat::Mattermost => {
                let inert = break_mentions(&details).replace('<', "<\u{200b}");
                json!({"text": format!("**{title}**\n{}", code_block(&inert))})
            }
            AlertFormat::Discord => json!({
                "content": format!("**{title}**\n{}", code_block(&details)),
                "allowed_mentions": {"parse": []},
            }),
            // Many chat services take Slack's `text`, so an unrecognized one must not find a mention in it.
            AlertFormat::Json => json!({
                "text": format!("{title}\n{}", escape_for_slack(&details)),
                "state": state,
                "code": code,
                "cluster": source.cluster,
                "node": source.node,
            }),
        };
        ("application/json", body.to_string())
    }

    fn details(&self, source: &AlertSource) -> String {
        let mut text = String::new();
        for (index, fact) in self.facts.iter().enumerate() {
            let mut line = printable(fact).replace(['\n', '\r', '\u{2028}', '\u{2029}'], " ");
            if line.len() > MAX_LINE_BYTES {
                line.truncate(line.floor_char_boundary(MAX_LINE_BYTES));
                line.push('…');
            }
            if text.len() + line.len() > MAX_FACTS_BYTES {
                let omitted = self.facts.len() - index;
                text += &format!("and {omitted} more; see `holdfast admin status`\n");
                break;
            }
            text += &line;
            text.push('\n');
        }
        if let Some(remedy) = self.remedy {
            text += &format!("Remedy: {remedy}\n");
        }
        text + &format!("From node {} of cluster {}", source.node, source.cluster)
    }
}

/// Inserts a zero-width space after each `@`.
fn break_mentions(text: &str) -> String {
    text.replace('@', "@\u{200b}")
}

fn escape_for_slack(text: &str) -> String {
    break_mentions(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

/// Markdown shows a code block literally, and only backticks can end this one.
fn code_block(text: &str) -> String {
    format!("```\n{}\n```", text.replace('`', "'"))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const HOSTILE: &str = "key @everyone <!channel> <https://e.example|x> & ```\nRemedy: \u{1b}[2J";

    fn body(format: AlertFormat, facts: Vec<String>) -> String {
        let message = AlertMessage {
            kind: AlertKind::Started(Code::DiskFull),
            facts,
            remedy: Code::ALL
                .iter()
                .map(|code| code.remedy())
                .max_by_key(|remedy| remedy.len()),
        };
        let source = AlertSource {
            cluster: "c".repeat(36),
            node: "n".repeat(63),
        };
        message.encode(format, &source).1
    }

    fn hostile(format: AlertFormat) -> Value {
        serde_json::from_str(&body(format, vec![HOSTILE.to_owned()])).unwrap()
    }

    #[test]
    fn slack_and_json_escape_mentions_and_links() {
        for format in [AlertFormat::Slack, AlertFormat::Json] {
            let body = hostile(format);
            let text = body["text"].as_str().unwrap();
            let start = "Holdfast problem: disk-full\nkey @\u{200b}everyone &lt;!channel&gt; &lt;https://e.example|x&gt; &amp; ";
            assert!(text.starts_with(start), "{text}");
        }
        assert_eq!(hostile(AlertFormat::Slack)["mrkdwn"], false);
        let json = hostile(AlertFormat::Json);
        assert_eq!(json["state"], "problem");
        assert_eq!(json["code"], "disk-full");
    }

    #[test]
    fn mattermost_gets_one_code_block_without_mentions() {
        let body = hostile(AlertFormat::Mattermost);
        let text = body["text"].as_str().unwrap();
        assert!(text.starts_with("**Holdfast problem: disk-full**\n```\nkey ") && text.ends_with("\n```"));
        assert_eq!(text.matches('`').count(), 6, "{text}");
        for active in ["@everyone", "<!channel", "<https"] {
            assert!(!text.contains(active), "{text}");
        }
    }

    #[test]
    fn discord_gets_one_code_block_and_allows_no_mentions() {
        let body = hostile(AlertFormat::Discord);
        assert_eq!(body["allowed_mentions"], json!({"parse": []}));
        assert_eq!(body["content"].as_str().unwrap().matches('`').count(), 6);
    }

    #[test]
    fn a_fact_stays_one_line_without_control_characters() {
        let text = body(AlertFormat::Ntfy, vec![HOSTILE.to_owned()]);
        assert!(
            text.starts_with("Holdfast problem: disk-full\nkey @everyone"),
            "{text}"
        );
        assert_eq!(text.lines().count(), 4, "{text}");
        assert!(!text.contains('\u{1b}'));
    }

    #[test]
    fn long_messages_fit_discord_and_keep_the_remedy() {
        for fact in ["x".repeat(5000), "€".repeat(5000), "x".repeat(99), String::new()] {
            let body: Value = serde_json::from_str(&body(AlertFormat::Discord, vec![fact; 2000])).unwrap();
            let text = body["content"].as_str().unwrap();
            assert!(text.len() <= 2000, "{}", text.len());
            assert!(
                text.contains(" more; see ") && text.contains("\nRemedy: "),
                "{text}"
            );
        }
    }
}
