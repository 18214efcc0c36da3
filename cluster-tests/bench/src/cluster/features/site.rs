//! An `init` cluster with the console, websites and remotes, whose objects are on its disks or at distant providers.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use cluster_tests_kit::wait;
use cluster_tests_provider::{REGION, RealServer};
use serde_json::{Value, json};

use super::s3::S3Server;
use super::timings::Timed;
use crate::cluster::Profile;
use crate::cluster::client::Client;
use crate::cluster::distant::ProviderHost;
use crate::cluster::init_cluster::{InitCluster, InitOptions};
use crate::cluster::nodes::free_addresses;
use crate::servers::output;
use crate::suite::{Plan, SuiteError};

/// The bucket that has compression.
pub(super) const COMPRESSED: &str = "compressed";
pub(super) const WEBSITE_DOMAIN: &str = "pages.test";
/// The remotes, which are named after their buckets.
pub(super) const SOURCE: &str = "source";
pub(super) const EXPORT: &str = "export";
/// Has the secret key of all providers.
pub(super) const SECRET_FILE: &str = "secret";
/// Objects go to the first two. The third one holds a shard of erasure-coded objects.
const PROVIDERS: [&str; 3] = ["provider-1", "provider-2", "provider-3"];
/// For a command, and for background work.
const LIMIT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Disks,
    Providers,
}

impl Placement {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Disks => "disks",
            Self::Providers => "providers",
        }
    }
}

/// All requests and commands go to the node that was a follower after the start.
pub(super) struct Site {
    pub(super) cluster: InitCluster,
    /// The names of three backends of its placement.
    pub(super) backends: Vec<String>,
    pub(super) website: SocketAddr,
    /// The bucket of the remote [`SOURCE`].
    pub(super) source: Client,
    host: ProviderHost,
    profile: Profile,
    binary: PathBuf,
    /// The working directory of commands.
    folder: PathBuf,
    follower: usize,
}

impl Site {
    pub(super) fn start(
        plan: &Plan,
        binary: &Path,
        folder: &Path,
        placement: Placement,
    ) -> Result<Self, SuiteError> {
        let host = ProviderHost::start(plan)?;
        let source = host.create_one(SOURCE, plan.profile)?.client();
        let export = host.create_one(EXPORT, plan.profile)?.client();
        let remotes = json!([remote_settings(&source), remote_settings(&export)]);
        let websites: [SocketAddr; 3] = free_addresses()?;
        // JSON is valid YAML.
        let node_settings = websites.map(|address| {
            let website = json!({ "listen_addr": address.to_string(), "domain": WEBSITE_DOMAIN });
            format!("\nwebsite: {website}\nremotes: {remotes}\n")
        });
        let options = InitOptions {
            tls: false,
            console: true,
            node_settings,
        };
        let cluster = InitCluster::start_with_options(binary, folder, options)?;
        let leader = cluster.leader()?.address;
        let follower = cluster.nodes.iter().position(|node| node.address != leader);
        let follower = follower.ok_or(SuiteError::NoLeader)?;
        let mut site = Self {
            backends: cluster
                .machines
                .iter()
                .map(|machine| machine.name.clone())
                .collect(),
            cluster,
            website: websites[follower],
            source,
            host,
            profile: plan.profile,
            binary: std::path::absolute(binary)?,
            folder: folder.to_owned(),
            follower,
        };
        site.write_file(SECRET_FILE, RealServer::SECRET_KEY)?;
        site.apply_settings(placement)?;
        Ok(site)
    }

    fn apply_settings(&mut self, placement: Placement) -> Result<(), SuiteError> {
        let mut settings = self.admin("settings show")?["settings"].take();
        settings["buckets"] = json!([{ "name": COMPRESSED, "limits_only": true, "compression": true }]);
        let mut backends = settings["backends"].as_array().cloned().unwrap_or_default();
        if placement == Placement::Providers {
            backends.extend(self.host.create_backends(&PROVIDERS, self.profile)?);
            self.backends = PROVIDERS.map(str::to_owned).to_vec();
            let used = &PROVIDERS[..2];
            settings["storage_classes"] = json!([{ "name": "STANDARD", "backends": used }]);
        }
        settings["backends"] = json!(backends);
        self.write_file("settings.yaml", &settings.to_string())?;
        self.admin("settings apply settings.yaml")?;
        let is_usable = |row: &&Value| row["state"] == "active" && row["unusable_from"] == json!([]);
        wait_until("all backends are usable", Duration::from_millis(250), || {
            let listed = self.admin("backends list")?;
            Ok(listed.as_array().into_iter().flatten().filter(is_usable).count() == backends.len())
        })
    }

    pub(super) fn s3(&self) -> S3Server {
        S3Server {
            address: self.cluster.nodes[self.follower].address,
            signer: self.cluster.signer.renewed(),
        }
    }

    /// A new bucket at a distant provider, which the cluster does not know.
    pub(super) fn distant_bucket(&self, name: &str) -> Result<Client, SuiteError> {
        Ok(self.host.create_one(name, self.profile)?.client())
    }

    pub(super) fn write_file(&self, name: &str, text: &str) -> Result<(), SuiteError> {
        Ok(fs::write(self.folder.join(name), text)?)
    }

    /// `holdfast` with these words and the node's configuration file.
    pub(super) fn command(&self, words: &str) -> Command {
        let mut command = Command::new("timeout");
        command.arg("--verbose").arg(LIMIT.as_secs().to_string());
        command.arg(&self.binary).args(words.split_whitespace());
        command
            .arg("--config")
            .arg(self.cluster.machines[self.follower].config());
        command.current_dir(&self.folder);
        command
    }

    /// Runs `holdfast admin --json`, which must succeed. Returns its output and its duration.
    pub(super) fn run(&self, words: &str) -> Result<(Value, Duration), SuiteError> {
        let begun = Instant::now();
        let printed = output(&mut self.command(&format!("admin --json {words}")))?;
        let took = begun.elapsed();
        Ok((serde_json::from_slice(&printed).unwrap_or_default(), took))
    }

    pub(super) fn admin(&self, words: &str) -> Result<Value, SuiteError> {
        Ok(self.run(words)?.0)
    }

    pub(super) fn time(&self, words: &str) -> Timed {
        Ok(self.run(words)?.1)
    }

    pub(super) fn remove(self) -> Result<(), SuiteError> {
        Ok(self.cluster.remove()?)
    }
}

fn remote_settings(bucket: &Client) -> Value {
    json!({
        "name": bucket.bucket,
        "endpoint": format!("http://{}", bucket.address),
        "region": REGION,
        "bucket": bucket.bucket,
        "access_key_id": RealServer::ACCESS_KEY,
        "secret_access_key": RealServer::SECRET_KEY,
    })
}

pub(super) fn wait_until(
    condition: &str,
    poll: Duration,
    mut holds: impl FnMut() -> Result<bool, SuiteError>,
) -> Result<(), SuiteError> {
    let outcome = wait::blocking(LIMIT, poll, || holds().map(|held| held.then_some(())).transpose());
    outcome.unwrap_or_else(|| {
        Err(SuiteError::Invalid(format!(
            "timed out waiting until {condition}"
        )))
    })
}
