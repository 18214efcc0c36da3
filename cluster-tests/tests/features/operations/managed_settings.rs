//! With `cluster.settings_file`, a setting is changed once, on any node.

use cluster_tests::machine::{PATIENCE, grown, refusal};
use cluster_tests::{tools, wait};
use cluster_tests_provider::{ACCESS_KEY, BUCKET, Provider, SECRET_KEY};
use serde_json::{Value, json};

use crate::operations::machines::{fill, read_all};

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_is_added_once_and_its_secret_is_never_shown() {
    let ([first, mut second], key) = grown().await;
    let provider = Provider::start(&first.path("provider")).unwrap();
    let endpoint = format!("http://{}", provider.address());
    let mut cloud = json!({"name": "cloud", "endpoint": endpoint, "bucket": BUCKET, "force_path_style": true, "quota_bytes": "100TiB"});
    let add = |cloud: &Value| {
        first.change_settings(|settings| settings["backends"].as_array_mut().unwrap().push(cloud.clone()))
    };
    assert!(add(&cloud).expect(1).words.contains("needs access_key_id"));
    cloud["access_key_id"] = json!(ACCESS_KEY);
    cloud["secret_access_key"] = json!(SECRET_KEY);
    // A node that was down starts with an old copy of the settings.
    second.process = None;
    let diff = add(&cloud).expect(0).out;
    second.serve();
    second.until_admin("backends attach cloud").await;

    let edit = |editor: &str| {
        let mut command = second.command("admin --data-dir var/metadata settings edit");
        command.env("VISUAL", editor).env("TMPDIR", second.path("var"));
        command
    };
    let stale = first.path("stale.yaml");
    std::fs::write(&stale, second.admin("settings show").out).unwrap();
    tools::succeed(&mut edit("sed -i s/100TiB/200TiB/"));
    assert!(
        first
            .admin(&format!("settings apply {}", stale.display()))
            .expect(1)
            .words
            .contains("no longer at revision")
    );
    for (backend, key, value) in [
        (2, "secret_access_key", "mistyped"),
        (0, "path", "/mistyped"),
        (1, "path", "/mistyped"),
    ] {
        first
            .change_settings(|settings| settings["backends"][backend][key] = json!(value))
            .expect(1);
    }
    assert!(refusal(edit("sed -i '$ a node_name: x'").output()).contains("is a node key"));
    fill(&second.client(&key)).await;
    read_all(&first.client(&key)).await;
    assert!(
        first.admin("backends list --json").json()[2]["replicas"]
            .as_u64()
            .unwrap()
            > 10
    );
    wait::until_true("a backup at the provider", PATIENCE, || {
        provider.folder().join(".holdfast/backups").exists()
    })
    .await;

    let shown = first.admin("settings show").out;
    assert!(shown.contains("200TiB"), "{shown}");
    assert!(
        [diff, shown, first.log(), second.log()]
            .iter()
            .all(|text| !text.contains(SECRET_KEY))
    );
    let mut grep = std::process::Command::new("grep");
    grep.args(["-rqF", SECRET_KEY])
        .args([second.path("etc"), second.path("var")]);
    assert!(!grep.status().unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_key_in_a_file_applies_unless_the_file_is_stale() {
    let ([mut machine], _) = grown().await;
    machine.configure("backup:\n", "background: {share: 0.7}\nbackup:\n");
    machine.process.as_ref().unwrap().signal("HUP");
    wait::until_true("the edit", PATIENCE, || {
        machine.admin("settings show").out.contains("share: 0.7")
    })
    .await;
    machine.until_healthy().await;

    machine
        .change_settings(|settings| settings["background"]["share"] = json!(0.9))
        .expect(0);
    machine.process = None;
    machine.configure("backup:\n", "block_public_access: true\nbackup:\n");
    machine.serve();
    machine
        .until_status("background.share is 0.7 in its configuration file but 0.9")
        .await;
}
