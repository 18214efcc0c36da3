//! URLs are shown without their secret parts, and survive an edit.

use super::{load, problems_beside_minimal};
use crate::ClusterSettings;
use crate::load::revision::SettingsFile;

const SETTINGS: &str = "
backends:
  - {name: cloud, endpoint: 'https://s3.test/canary', bucket: b, access_key_id: ID, secret_access_key: provider-secret}
alerts: {url: 'https://hooks.test/canary-4', heartbeat_url: 'https://hooks.test/canary-5'}
notifications:
  endpoints:
    - {url: 'https://hooks.test/canary-1', events: ['*'], secret: first}
    - {url: 'https://hooks.test/canary-2?token=canary', events: ['*'], secret: second}
";

fn current() -> ClusterSettings {
    ClusterSettings::read(SETTINGS).unwrap()
}

#[test]
fn output_shows_only_origins() {
    let node_keys = "
telemetry: {tracing: {endpoint: 'https://canary:canary@otlp.test/canary'}}
encryption: {enabled: true, vault: {address: 'https://vault.test/canary', token: t, key_name: k}}
";
    let loaded = load(&format!("{SETTINGS}{node_keys}")).unwrap();
    let rotated = ClusterSettings::read(&SETTINGS.replace("canary-1", "canary-3")).unwrap();
    let removed = current()
        .edited(|json| json["notifications"]["endpoints"] = serde_json::json!([]))
        .unwrap();
    for text in [
        loaded.effective.to_string(),
        current().shown().unwrap(),
        format!("{:?}", current().changes_to(&rotated).unwrap()),
        format!("{:?}", current().changes_to(&removed).unwrap()),
        format!("{:?}", current().automation),
        format!("{:?}", current().alerts),
    ] {
        assert!(text.contains("https://hooks.test"), "{text}");
        assert!(!text.contains("canary"), "{text}");
    }
}

#[test]
fn problems_omit_the_url() {
    for url in ["https://h/canary\\n", "https://u:canary@h", "ftp://h/canary"] {
        let yaml = format!("notifications: {{endpoints: [{{url: \"{url}\", events: ['*']}}]}}");
        let found = problems_beside_minimal(&yaml).join("\n");
        assert!(found.contains("endpoints[0].url"), "{found}");
        assert!(!found.contains("canary"), "{found}");
    }
}

#[test]
fn shown_file_round_trips() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), current().shown().unwrap()).unwrap();
    let sent = SettingsFile::read(file.path()).unwrap().document;
    let revised = current().revised(&sent, true).unwrap();
    assert_eq!(revised.document(), current().document());
}

#[test]
fn moved_webhook_keeps_url_secret_and_cursor() {
    let mut json: serde_json::Value = yaml_serde::from_str(&current().shown().unwrap()).unwrap();
    json["notifications"]["endpoints"]
        .as_array_mut()
        .unwrap()
        .remove(0);
    let revised = current().revised(&json.to_string(), true).unwrap();
    let webhooks = &revised.automation.webhooks;
    assert_eq!(webhooks[..], current().automation.webhooks[1..]);
    assert_eq!(webhooks[0].name, "https://hooks.test/canary-2");
}

#[test]
fn token_does_not_follow_to_another_host() {
    let edited = current().shown().unwrap().replace("hooks.test", "other.test");
    let error = current().revised(&edited, true).unwrap_err().to_string();
    assert!(error.contains("matches no current URL"), "{error}");
}
