//! The cluster of `holdfast init` with two buckets: one only at providers, and one on its disks with an off-site copy.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests_kit::wait;
use cluster_tests_provider::{REGION, RealServer};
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
/// Each poll starts a process.
const POLL: Duration = Duration::from_millis(250);

pub(super) struct Deployment<'a> {
    binary: &'a Path,
    cluster: InitCluster,
    disks: Vec<String>,
    offsite: String,
}

impl<'a> Deployment<'a> {
    /// Keeps the nodes' files in the subdirectory `name`. `offsite` has one provider.
    pub(super) fn start(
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
        backends.extend(providers.all.iter().chain(&offsite.all).map(backend_settings));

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
        Ok(deployment)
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

fn backend_settings(provider: &Provider) -> Value {
    json!({
        "name": provider.name,
        "endpoint": format!("http://{}", provider.relay.address),
        "region": REGION,
        "bucket": provider.name,
        "access_key_id": RealServer::ACCESS_KEY,
        "secret_access_key": RealServer::SECRET_KEY,
        "force_path_style": true,
        // The default over TLS, and what the direct client sends.
        "unsigned_payload": true,
    })
}
