//! Runs the browser walks of `tests/clients/console.py`.

use std::time::Duration;

use crate::Node;
use crate::tools::{command, find_or_skip, succeed_within};

/// Enables the console. The hash is that of the walks' password.
pub const CONFIG: &str = "ui: {enabled: true, admin_key: root, admin_secret: '$2b$04$ddeEWUlFm3jTiJQ.jAuxIunY.dXFcFv4Tpg5QreP1sLr6J/dCesZ2'}\n";

/// The console's address on a node.
pub fn url(node: &Node) -> String {
    format!("http://{}/ui/", node.address())
}

/// Runs the walk `smoke` or `all`. Returns false if it is skipped.
pub fn walk(test: &str, mode: &str, node: &Node, arguments: &[String]) -> bool {
    let Some(python) = find_or_skip(test, "chromium")
        .and(find_or_skip(test, "playwright"))
        .map(|tool| tool.with_file_name("python"))
    else {
        return false;
    };
    let mut run = command(&python, node.folder());
    run.args([
        "-B",
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/console.py"),
        mode,
        "root",
        "correct horse",
        &url(node),
    ]);
    succeed_within(run.args(arguments), Duration::from_secs(900));
    true
}
