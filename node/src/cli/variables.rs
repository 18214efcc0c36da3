//! Finds the environment variables that look like settings but have no effect on a node.

use node_config::{FileSource, Warning};

use super::standalone::DOMAIN;

const PREFIXES: [&str; 2] = ["HOLDFAST_", "MINIO_"];
/// Read elsewhere in this program. A container sets those of `holdfast admin` for the node too.
const USED_ELSEWHERE: [&str; 6] = [
    "HOLDFAST_ADMIN_ADDR",
    "HOLDFAST_ADMIN_CA",
    "HOLDFAST_ADMIN_CERT",
    "HOLDFAST_ADMIN_KEY",
    "HOLDFAST_CONTEXT",
    "HOLDFAST_TEST_HOOKS",
];

/// Names the variables that are neither referred to by `file` nor in `also_used`. Their values may be secret.
///
/// They are never refused, because Kubernetes sets variables that are named after services.
pub(super) fn unused(file: &FileSource, also_used: &[&str]) -> Option<Warning> {
    let is_used = |name: &str| {
        file.variables.contains(name) || also_used.contains(&name) || USED_ELSEWHERE.contains(&name)
    };
    let mut names: Vec<_> = std::env::vars_os()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, _)| name.to_string_lossy().into_owned())
        .filter(|name| PREFIXES.into_iter().any(|prefix| name.starts_with(prefix)) && !is_used(name.as_str()))
        .collect();
    names.sort();
    let hint = if names.iter().any(|name| name == DOMAIN) {
        format!(
            ". Only `serve DIR` reads {DOMAIN}, as one host name without a port; a file sets server.domain"
        )
    } else {
        String::new()
    };
    (!names.is_empty()).then(|| Warning {
        path: String::new(),
        message: format!(
            "these variables have no effect: {}; see docs/reference/deployment.md for those that do{hint}",
            names.join(", ")
        ),
    })
}
