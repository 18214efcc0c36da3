//! `holdfast admin backends cache`.

use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::usage_client::UsageClient;
use api_admin::proto::{
    ApplyMode, ApplySettingsRequest, CacheUsage, GetBackendUsageRequest, GetSettingsRequest,
    GetStatusRequest, NodeStatus,
};
use clap::Args;
use node_common::CacheSize;
use node_common::human::money;
use node_config::{parse_cache_size, set_cache_size};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::show::UNKNOWN;
use crate::table::{bytes, table, text};
use crate::terminal::prose;
use crate::{AdminError, OutputFormat};

/// How long to wait for the nodes to resize their caches.
const MAX_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args)]
pub(crate) struct CacheArgs {
    /// The disk space on each node, from 128MiB to 4TiB, or `auto`, or `off` (also 0). A new size empties the cache.
    #[arg(value_parser = parse_cache_size)]
    size: Option<CacheSize>,
}

/// The output of the command.
#[derive(Serialize)]
struct CacheStatus {
    #[serde(flatten)]
    usage: CacheUsage,
    currency: String,
    nodes: Vec<NodeCapacity>,
}

/// The sizes are `None` without a recent report.
#[derive(Serialize)]
struct NodeCapacity {
    name: String,
    memory_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    /// Whether the node is reachable, and has yet to apply the setting.
    pending: bool,
}

impl NodeCapacity {
    fn of(node: &NodeStatus, size: &str) -> Self {
        let report = node.report.as_ref().filter(|_| node.reachable);
        let cache = report.and_then(|report| report.cache.as_ref());
        Self {
            name: node.name.clone(),
            memory_bytes: cache.map(|cache| cache.memory_bytes),
            disk_bytes: cache.map(|cache| cache.disk_bytes),
            pending: cache.is_some_and(|cache| cache.setting != size),
        }
    }
}

impl CacheArgs {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        timeout: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let mut wait = Duration::ZERO;
        if let Some(size) = self.size {
            wait = MAX_WAIT.min(timeout / 2);
            set_size(node, size, wait).await?;
        }
        let response = UsageClient::new(node.channel())
            .get_backend_usage(GetBackendUsageRequest::default())
            .await?
            .into_inner();
        let usage = response.cache.ok_or_else(|| {
            AdminError::other("this node's release has no cache.size; upgrade it, or connect to another node")
        })?;
        let has_provider = response
            .backends
            .iter()
            .any(|backend| backend.provider && !backend.removed);
        let nodes = capacities(node, &usage.size, wait).await?;
        let status = CacheStatus {
            usage,
            currency: response.currency,
            nodes,
        };
        form.write(&status, |status| show(status, has_provider))
    }
}

async fn set_size(node: &AdminConnection, size: CacheSize, wait: Duration) -> Result<(), AdminError> {
    let shown = node
        .admin()
        .get_settings(GetSettingsRequest {})
        .await?
        .into_inner();
    let mut settings: serde_json::Value = yaml_serde::from_str(&shown.yaml).map_err(AdminError::other)?;
    set_cache_size(&mut settings, size);
    let request = ApplySettingsRequest {
        yaml: settings.to_string(),
        seen: shown.revision,
        mode: ApplyMode::Replace.into(),
        wait_ms: wait.as_millis() as u64,
    };
    node.admin().apply_settings(request).await?;
    Ok(())
}

/// The nodes' caches, once all have applied `size` or `wait` has passed.
async fn capacities(
    node: &AdminConnection,
    size: &str,
    wait: Duration,
) -> Result<Vec<NodeCapacity>, AdminError> {
    let deadline = Instant::now() + wait;
    loop {
        let status = node.admin().get_status(GetStatusRequest {}).await?.into_inner();
        let nodes: Vec<_> = status
            .nodes
            .iter()
            .map(|node| NodeCapacity::of(node, size))
            .collect();
        if nodes.iter().all(|node| !node.pending) || Instant::now() >= deadline {
            return Ok(nodes);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The hit rate and the savings, if clients have read anything that could be cached.
pub(crate) fn savings(usage: &CacheUsage, currency: &str) -> Option<String> {
    let mut line = format!(
        "cache hit rate: {:.0}% of the bytes read; saved {} and {} requests",
        usage.hit_rate? * 100.0,
        bytes(usage.saved_bytes),
        usage.saved_requests
    );
    if let Some(cost) = usage.cost_saved {
        line.push_str(&format!(", worth {}", money(cost, currency)));
    }
    Some(line)
}

fn show(status: &CacheStatus, has_provider: bool) -> String {
    let size = &status.usage.size;
    let remark = if *size == CacheSize::Off.to_string() {
        "; turn it on with `holdfast admin backends cache auto`"
    } else if has_provider {
        ""
    } else {
        "; the cache starts once the cluster has a provider"
    };
    let mut lines = vec![prose(format!("cache size: {size}{remark}"))];
    lines.extend(savings(&status.usage, &status.currency).map(prose));

    let capacity = |amount: Option<u64>| match amount {
        None => UNKNOWN.to_owned(),
        Some(0) => "off".to_owned(),
        Some(amount) => bytes(amount),
    };
    let mut table = table(&["NODE", ">MEMORY", ">DISK"]);
    for node in &status.nodes {
        let note = if node.pending { " (not yet applied)" } else { "" };
        table.add_row([
            format!("{}{note}", node.name),
            capacity(node.memory_bytes),
            capacity(node.disk_bytes),
        ]);
    }
    lines.extend(
        status
            .nodes
            .iter()
            .filter_map(|node| deviation(node, size, has_provider))
            .map(prose),
    );
    format!("{}\n\n{}", lines.join("\n"), text(&table))
}

/// Explains why a node that has applied `size` has another cache than that.
fn deviation(node: &NodeCapacity, size: &str, has_provider: bool) -> Option<String> {
    if node.pending {
        return None;
    }
    let name = &node.name;
    let memory = node.memory_bytes?;
    let disk = node.disk_bytes?;
    let is_overridden = match parse_cache_size(size).ok()? {
        CacheSize::Off => memory > 0 || disk > 0,
        _ if has_provider && disk == 0 => {
            return Some(format!(
                "{name} has no cache on disk; `holdfast admin status` says why, unless it is a gateway or its \
                 configuration file turns the cache off"
            ));
        }
        CacheSize::Bytes(wanted) if (1..wanted).contains(&disk) => {
            return Some(format!(
                "{name} has a smaller cache; its memory or the `cache` keys of its configuration file limit it"
            ));
        }
        CacheSize::Bytes(wanted) => disk > wanted,
        CacheSize::Auto => false,
    };
    is_overridden.then(|| format!("{name} follows the `cache` keys of its configuration file instead"))
}

#[cfg(test)]
mod tests {
    use api_admin::proto::{NodeCache, NodeReport};

    use super::*;

    fn node(name: &str, reachable: bool, setting: &str) -> NodeCapacity {
        let cache = NodeCache {
            setting: setting.to_owned(),
            memory_bytes: 64 << 20,
            disk_bytes: 0,
        };
        let status = NodeStatus {
            name: name.to_owned(),
            reachable,
            report: Some(NodeReport {
                cache: Some(cache),
                ..NodeReport::default()
            }),
            ..NodeStatus::default()
        };
        NodeCapacity::of(&status, "auto")
    }

    #[test]
    fn a_cache_that_differs_from_the_setting_is_explained() {
        let explain = |size: &str, disk: u64, has_provider: bool| {
            let node = NodeCapacity {
                disk_bytes: Some(disk),
                ..node("a", true, "auto")
            };
            deviation(&node, size, has_provider).unwrap_or_default()
        };
        assert!(explain("off", 0, true).contains("follows the `cache` keys"));
        assert!(explain("128MiB", 256 << 20, true).contains("follows the `cache` keys"));
        assert!(explain("512MiB", 256 << 20, true).contains("has a smaller cache"));
        assert!(explain("3072GiB", 0, true).contains("has no cache on disk"));
        assert_eq!(explain("3072GiB", 0, false), "");
        assert_eq!(explain("200MiB", 200 << 20, true), "");
        assert_eq!(explain("auto", 1 << 30, true), "");
    }

    #[test]
    fn output_marks_late_and_unreachable_nodes() {
        let status = CacheStatus {
            usage: CacheUsage {
                size: "auto".to_owned(),
                hit_rate: Some(0.75),
                saved_requests: 6,
                saved_bytes: 3 << 20,
                cost_saved: Some(1.5),
            },
            currency: "EUR".to_owned(),
            nodes: vec![
                node("a", true, "auto"),
                node("b", true, "off"),
                node("c", false, "off"),
            ],
        };
        let shown = show(&status, true)
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        let expected = format!(
            "cache size: auto cache hit rate: 75% of the bytes read; saved {} and 6 requests, worth 1.50 EUR \
             a has no cache on disk; `holdfast admin status` says why, unless it is a gateway or its configuration \
             file turns the cache off \
             NODE MEMORY DISK a 64 MiB off b (not yet applied) 64 MiB off c {UNKNOWN} {UNKNOWN}",
            bytes(3 << 20)
        );
        assert_eq!(shown, expected);
        assert!(show(&status, false).contains("provider"));
    }
}
