//! The cluster of `holdfast init` with two buckets: one only at providers, and one on its disks with an off-site copy.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests_kit::wait;
use serde_json::{Value, json};

use super::client::Client;
use super::providers::{Provider, Providers};
use crate::cluster::init_cluster::InitCluster;
use crate::servers::output;
use crate::suite::{Plan, SuiteError};

const AT_PROVIDERS: &str = "at-providers";
const ON_DISKS: &str = "on-disks";
/// Replicas of each object, as `holdfast init` sets them.
const FACTOR: u64 = 2;
const WAIT_LIMIT: Duration = Duration::from_secs(300);
const CACHE_LIMIT: Duration = Duration::from_secs(60);
const CACHE_OFF: &str = "off";
/// Each poll starts a process.
const POLL: Duration = Duration::from_millis(250);

pub(super) struct Deployment<'a> {
    binary: &'a Path,
    cluster: InitCluster,
    disks: Vec<String>,
    offsite: String,
}

impl<'a> Deployment<'a> {
    /// Like [`start_with_cache`](Self::start_with_cache), but turns the read cache off, so that every read is cold.
    pub(super) fn start(
        plan: &'a Plan,
        name: &str,
        providers: &Providers,
        offsite: &Providers,
    ) -> Result<Self, SuiteError> {
        let deployment = Self::start_with_cache(plan, name, providers, offsite)?;
        deployment.set_cache(CACHE_OFF)?;
        Ok(deployment)
    }

    /// Keeps the nodes' files in the subdirectory `name`. `offsite` has one provider.
    pub(super) fn start_with_cache(
        plan: &'a Plan,
        name: &str,
        providers: &Providers,
        offsite: &Providers,
    ) -> Result<Self, SuiteError> {
        let folder = plan.disk.join(name);
        let mut deployment = Self {
            binary: &plan.holdfast,
            cluster: InitCluster::start(&plan.holdfast, &folder)?,
            disks: Vec::new(),
            offsite: offsite.all[0].name.clone(),
        };
        let mut settings = deployment.admin(&["settings", "show"])?["settings"].take();
        let mut backends = settings["backends"].as_array().cloned().unwrap_or_default();
        let disks = backends.iter().filter_map(|disk| disk["name"].as_str());
        deployment.disks = disks.map(str::to_owned).collect();
        backends.extend(
            providers
                .all
                .iter()
                .chain(&offsite.all)
                .map(Provider::backend_settings),
        );

        let provider_names: Vec<_> = providers.all.iter().map(|provider| &provider.name).collect();
        let disks_and_offsite: Vec<_> = deployment.disks.iter().chain([&deployment.offsite]).collect();
        settings["backends"] = json!(backends);
        settings["replication"]["offsite"] = json!(deployment.offsite);
        settings["buckets"] = json!([
            { "name": AT_PROVIDERS, "limits_only": true, "backends": provider_names },
            { "name": ON_DISKS, "limits_only": true, "backends": disks_and_offsite },
        ]);
        // JSON is valid YAML.
        let file = folder.join("settings.yaml");
        fs::write(&file, settings.to_string())?;
        deployment.admin(&["settings", "apply", &file.to_string_lossy()])?;
        deployment.wait_until(|listed| listed.usable() == backends.len())?;
        deployment.at_providers()?.create_bucket()?;
        deployment.on_disks()?.create_bucket()?;
        deployment.wait_for_disk_tiers(true)?;
        Ok(deployment)
    }

    /// Sets `cache.size`, and waits until every node has applied it.
    pub(super) fn set_cache(&self, size: &str) -> Result<(), SuiteError> {
        self.admin(&["backends", "cache", size])?;
        self.wait_for_disk_tiers(size != CACHE_OFF)
    }

    /// Restarts all nodes cleanly, and waits until they can use their backends and caches.
    pub(super) fn restart(&mut self) -> Result<(), SuiteError> {
        self.cluster.restart_all(self.binary)?;
        self.wait_until(|listed| listed.rows().all(is_usable))?;
        self.wait_for_disk_tiers(true)
    }

    /// Nodes open and close their disk tiers in the background.
    fn wait_for_disk_tiers(&self, are_open: bool) -> Result<(), SuiteError> {
        let is_ready = |node: &Value| {
            let is_open = node["disk_bytes"].as_u64().is_some_and(|bytes| bytes > 0);
            node["pending"] != true && is_open == are_open
        };
        let mut shown = Value::Null;
        let outcome = wait::blocking(CACHE_LIMIT, POLL, || {
            shown = self.admin(&["backends", "cache"]).ok()?;
            let ready = shown["nodes"].as_array()?.iter().filter(|node| is_ready(node));
            (ready.count() == self.cluster.nodes.len()).then_some(())
        });
        outcome.ok_or_else(|| SuiteError::Stuck(shown.to_string()))
    }

    /// A client of each node, with the leader's first.
    pub(super) fn each_node_at_providers(&self) -> Result<Vec<Client>, SuiteError> {
        let leader = self.cluster.leader()?.address;
        let mut addresses: Vec<_> = self.cluster.nodes.iter().map(|node| node.address).collect();
        addresses.sort_by_key(|address| *address != leader);
        let client = |address| Client::new(address, self.cluster.signer.renewed(), AT_PROVIDERS);
        Ok(addresses.into_iter().map(client).collect())
    }

    pub(super) fn at_providers(&self) -> Result<Client, SuiteError> {
        self.client(AT_PROVIDERS)
    }

    pub(super) fn on_disks(&self) -> Result<Client, SuiteError> {
        self.client(ON_DISKS)
    }

    /// Uses a follower, because the leader's backups and jobs keep its connections to the providers open.
    fn client(&self, bucket: &str) -> Result<Client, SuiteError> {
        let leader = self.cluster.leader()?.address;
        let mut addresses = self.cluster.nodes.iter().map(|node| node.address);
        let follower = addresses.find(|address| *address != leader);
        let follower = follower.ok_or(SuiteError::NoLeader)?;
        Ok(Client::new(follower, self.cluster.signer.renewed(), bucket))
    }

    pub(super) fn admin(&self, arguments: &[&str]) -> Result<Value, SuiteError> {
        let mut command = self.cluster.machines[0].admin_command(self.binary);
        let printed = output(command.args(arguments))?;
        Ok(serde_json::from_slice(&printed).unwrap_or_default())
    }

    pub(super) fn backends(&self) -> Result<BackendList, SuiteError> {
        Ok(BackendList(self.admin(&["backends", "list"])?))
    }

    pub(super) fn wait_until(&self, holds: impl Fn(&BackendList) -> bool) -> Result<(), SuiteError> {
        let outcome = wait::blocking(WAIT_LIMIT, POLL, || match self.backends() {
            Ok(listed) => holds(&listed).then_some(Ok(())),
            Err(error) => Some(Err(error)),
        });
        outcome.unwrap_or_else(|| Err(SuiteError::Stuck(self.backends()?.0.to_string())))
    }

    /// The number of blobs on the disks that have no off-site copy yet.
    pub(super) fn offsite_backlog(&self, listed: &BackendList) -> u64 {
        let on_disks: u64 = self.disks.iter().map(|disk| listed.replicas(disk)).sum();
        (on_disks / FACTOR).saturating_sub(listed.replicas(&self.offsite))
    }

    pub(super) fn wait_for_offsite_copies(&self) -> Result<(), SuiteError> {
        self.wait_until(|listed| self.offsite_backlog(listed) == 0)
    }
}

/// The output of `holdfast admin backends list`.
pub(super) struct BackendList(Value);

impl BackendList {
    pub(super) fn replicas(&self, name: &str) -> u64 {
        let row = self.rows().find(|row| row["name"] == name);
        row.and_then(|row| row["replicas"].as_u64()).unwrap_or(0)
    }

    pub(super) fn is_usable(&self, name: &str) -> bool {
        self.rows().any(|row| row["name"] == name && is_usable(row))
    }

    fn usable(&self) -> usize {
        self.rows().filter(|row| is_usable(row)).count()
    }

    fn rows(&self) -> impl Iterator<Item = &Value> {
        self.0.as_array().into_iter().flatten()
    }
}

fn is_usable(row: &Value) -> bool {
    row["state"] == "active" && row["unusable_from"] == json!([])
}
