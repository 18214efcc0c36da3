//! Scripts depend on the `--json` output of `holdfast admin`: fields may be added, but never removed, renamed or
//! given another type.
//!
//! `cluster-tests/golden/admin-json.txt` has one `command .path: type` line per field. To rewrite it, run this test
//! with `UPDATE_ADMIN_JSON=1` and with `HOLDFAST_BINARY` set to the latest release.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests::admin::admin_at;
use cluster_tests::{Node, NodeConfig, wait};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The read-only commands, except those that fail on this node: `rebuild` needs a rebuilt cluster, and
/// `backends probe` an S3 backend.
const COMMANDS: &[&str] = &[
    "status",
    "nodes list",
    "nodes tokens",
    "backends list",
    "backends progress",
    "backends lost",
    "backends lost --without disk",
    "jobs",
    "garbage",
    "settings show",
    "quarantine",
    "upgrade",
    "incidents",
    "object stat bucket key",
];

/// Paths whose presence or type depends on timing. They are skipped with everything below them.
const TIMING_DEPENDENT: &[&str] = &[
    "backends list .[].usable_from[]",
    "backends list .[].unusable_from[]",
    "jobs .[].held[]",
    "jobs .[].last_pass_ms",
    "jobs .[].remaining",
    "garbage .backends[].oldest_ms",
    "garbage .held[]",
    "garbage .sessions[].horizon",
];

/// Adds a `path: type` line for `value` and for everything in it. The elements of an array share one path.
fn add_shape(path: &str, value: &Value, lines: &mut BTreeSet<String>) {
    if TIMING_DEPENDENT.contains(&path) {
        return;
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(elements) => {
            for element in elements {
                add_shape(&format!("{path}[]"), element, lines);
            }
            "array"
        }
        Value::Object(fields) => {
            let parent = path.trim_end_matches('.');
            for (name, field) in fields {
                add_shape(&format!("{parent}.{name}"), field, lines);
            }
            "object"
        }
    };
    lines.insert(format!("{path}: {kind}"));
}

/// Runs a command until it succeeds: `status` exits with 1 until the node has sent its first report.
async fn json_output(node: &Node, arguments: &[&str]) -> Value {
    wait::until(&arguments.join(" "), TIMEOUT, || async {
        let output = admin_at(node.data_dir(), &[arguments, &["--json"]].concat());
        if output.code == 0 {
            Ok(output.json())
        } else {
            Err(format!("{output:?}"))
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn json_output_keeps_its_fields() {
    let node = Node::start(&NodeConfig::default()).await;
    let s3 = node.client();
    s3.put("/bucket", "").await.expect(200);
    s3.put("/bucket/key", "some bytes").await.expect(200);
    // Gives `nodes tokens` an element to show.
    json_output(&node, &["nodes", "token"]).await;

    let mut lines = BTreeSet::new();
    for command in COMMANDS {
        let arguments: Vec<&str> = command.split(' ').collect();
        let output = json_output(&node, &arguments).await;
        add_shape(&format!("{command} ."), &output, &mut lines);
    }

    // An added user gives the dry run a change to show.
    let yaml = fs::read_to_string(node.folder().join("holdfast.yaml")).unwrap();
    let users = "users:\n  - access_key_id: ADDEDADDEDADDEDADDED\n    \
                 secret_access_key: secret-of-an-added-user\n    allowed_buckets: [\"*\"]\n";
    let changed = node.folder().join("changed.yaml");
    fs::write(&changed, yaml.replace("users:\n", users)).unwrap();
    let dry_run = ["settings", "apply", changed.to_str().unwrap(), "--dry-run"];
    let output = json_output(&node, &dry_run).await;
    add_shape("settings apply --dry-run .", &output, &mut lines);
    node.assert_no_orphans().await;

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/admin-json.txt");
    if std::env::var_os("UPDATE_ADMIN_JSON").is_some_and(|value| value == "1") {
        fs::write(&path, Vec::from_iter(lines).join("\n") + "\n").unwrap();
        return;
    }
    let golden = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        !golden.is_empty(),
        "{} is missing or empty; write it with UPDATE_ADMIN_JSON=1",
        path.display()
    );
    let missing: Vec<&str> = golden.lines().filter(|line| !lines.contains(*line)).collect();
    assert!(
        missing.is_empty(),
        "these fields were removed, renamed or given another type:\n{}",
        missing.join("\n")
    );
}
