//! Lists the passwords, tokens and secret keys of a configuration.

use serde_json::Value as Json;

use crate::schema::tree::join;
use crate::schema::{Form, Key, ROOT};
use crate::{ClusterSettings, FileSource, Secret};

/// Redacted, but useless on their own.
const HARMLESS: [&str; 3] = ["access_key_id", "admin_key", "session_secret"];

impl ClusterSettings {
    /// The cluster-wide secrets, by path.
    pub fn credentials(&self) -> Vec<(String, Secret)> {
        let json: Json = yaml_serde::from_slice(self.document()).unwrap_or_default();
        find(ROOT, &json, "")
    }
}

impl FileSource {
    /// The node's own secrets, by path.
    pub fn credentials(&self) -> Vec<(String, Secret)> {
        find(ROOT, &self.node_keys, "")
    }
}

fn find(keys: &[Key], section: &Json, path: &str) -> Vec<(String, Secret)> {
    let mut found = Vec::new();
    for key in keys {
        let path = join(path, key.name);
        match &section[key.name] {
            Json::String(text) if is_credential(key, &path, text) => {
                found.push((path, Secret::new(text.replace("$$", "$"))));
            }
            Json::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    found.extend(find(key.children(), item, &format!("{path}[{index}]")));
                }
            }
            below => found.extend(find(key.children(), below, &path)),
        }
    }
    found
}

fn is_credential(key: &Key, path: &str, text: &str) -> bool {
    match key.form {
        Form::Secret => !HARMLESS.contains(&key.name),
        // Chat and heartbeat services keep the token in the path.
        Form::Url if path.starts_with("alerts.") => true,
        // A key set is public, and its query often names an application, which an operator cannot replace.
        Form::Url => key.name != "jwks_url" && text.contains(['@', '?']),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_a_key_set_does_not_count() {
        let settings = serde_json::json!({"oidc": {"issuers": [{"jwks_url": "https://a/keys?appid=1"}]}});
        assert!(find(ROOT, &settings, "").is_empty());
    }

    #[test]
    fn the_urls_of_alerts_always_count() {
        let settings =
            serde_json::json!({"alerts": {"url": "https://a/token", "heartbeat_url": "https://b/token"}});
        assert_eq!(find(ROOT, &settings, "").len(), 2);
    }

    #[test]
    fn a_url_counts_if_it_has_a_login_or_a_query() {
        for (url, count) in [("https://a", 0), ("https://u:p@a", 1), ("https://a?token=t", 1)] {
            let settings = serde_json::json!({"backends": [{"endpoint": url}]});
            assert_eq!(find(ROOT, &settings, "").len(), count, "{url}");
        }
    }
}
