//! Benchmark fixture: a cluster and its two providers.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests_kit::wait;
use cluster_tests_provider::{ACCESS_KEY, BUCKET, Provider, SECRET_KEY};
use serde_json::Value;

use super::gate::Gate;
use crate::cluster::nodes::{Nodes, data_in};
use crate::cluster::{HOST, head, send_all, signer};
use crate::presign::Presigner;
use crate::suite::{Plan, SuiteError, noise};

/// The backends; with one copy, objects go to the first.
pub(super) const NAMES: [&str; 2] = ["a", "b"];
/// How often a job is looked at: each look starts a process.
const POLL: Duration = Duration::from_millis(100);
/// How long a job may take before the benchmark fails.
pub(super) const JOB_LIMIT: Duration = Duration::from_secs(600);

/// Fields end in their order: the nodes, the providers, their folders.
pub(super) struct Rig<'a> {
    pub(super) nodes: Nodes<'a>,
    pub(super) providers: Vec<Provider>,
    pub(super) gates: [Arc<Gate>; 2],
    _folders: Folders,
}

struct Folders([PathBuf; 2]);

impl Drop for Folders {
    fn drop(&mut self) {
        for folder in &self.0 {
            // What stays goes with the folders of the run.
            let _ = std::fs::remove_dir_all(folder);
        }
    }
}

/// Who is asked: the leader or a provider. Both have a bucket of the same name.
pub(super) struct Side {
    pub(super) address: SocketAddr,
    pub(super) signer: Presigner,
}

impl Side {
    /// Requests for the first `count` objects of a folder.
    pub(super) fn heads(&self, method: &str, folder: &str, count: usize, length: usize) -> Vec<Vec<u8>> {
        (0..count)
            .map(|n| head(&self.signer, method, &format!("/{BUCKET}/{folder}/{n}"), length))
            .collect()
    }

    /// Writes them.
    pub(super) fn fill(&self, folder: &str, count: usize, length: usize) -> Result<(), SuiteError> {
        send_all(
            "write objects",
            self.address,
            self.heads("PUT", folder, count, length),
            noise(length),
        )
        .map(drop)
    }
}

impl<'a> Rig<'a> {
    pub(super) fn start(plan: &'a Plan, copies: usize) -> Result<Self, SuiteError> {
        Self::start_with(plan, copies, "")
    }

    /// `settings` are further lines for every node's configuration.
    pub(super) fn start_with(plan: &'a Plan, copies: usize, settings: &str) -> Result<Self, SuiteError> {
        let folders = Folders([&plan.memory, &plan.disk].map(|folder| folder.join("providers")));
        let [bytes, metadata] = &folders.0;
        let gates = NAMES.map(|_| Arc::<Gate>::default());
        let (mut providers, mut storage) = (Vec::new(), "backends:\n".to_owned());
        for (name, gate) in NAMES.iter().zip(&gates) {
            let provider = Provider::start_at(
                &bytes.join(name),
                (Ipv4Addr::LOCALHOST, 0).into(),
                Arc::<Gate>::clone(gate),
            )?;
            // Unsigned, as over TLS and as the generator sends them.
            storage += &format!(
                "  - {{name: {name}, endpoint: \"http://{}\", bucket: {BUCKET}, access_key_id: {ACCESS_KEY}, \
                 secret_access_key: {SECRET_KEY}, force_path_style: true, unsigned_payload: true}}\n",
                provider.address()
            );
            providers.push(provider);
        }
        storage += &format!(
            "routing_strategy: pack\nreplication: {{factor: {copies}}}\nbuckets: [{{name: {BUCKET}}}]\n\
             backend_circuit_breaker: {{open_timeout: 200ms}}\n{settings}"
        );
        let nodes = Nodes::start_over(plan, storage, data_in(metadata))?;
        let rig = Self {
            nodes,
            providers,
            gates,
            _folders: folders,
        };
        for name in NAMES {
            rig.until(name, |backend| backend["state"] == "active")?;
        }
        // The first write waits for the bucket's key and for the probes.
        rig.leader()?.fill("first", 1, 1)?;
        Ok(rig)
    }

    pub(super) fn leader(&self) -> Result<Side, SuiteError> {
        Ok(Side {
            address: self.nodes.address(self.nodes.leadership()?.leader),
            signer: signer(),
        })
    }

    pub(super) fn direct(&self, provider: usize) -> Side {
        let signer = Presigner::new(ACCESS_KEY, SECRET_KEY, HOST);
        Side {
            address: self.providers[provider].address(),
            signer,
        }
    }

    /// How many copies a backend holds.
    pub(super) fn replicas(&self, name: &str) -> Result<u64, SuiteError> {
        let rows = self.nodes.admin(&["backends", "list"])?;
        let row = rows
            .as_array()
            .into_iter()
            .flatten()
            .find(|row| row["name"] == name);
        row.and_then(|row| row["replicas"].as_u64())
            .ok_or_else(|| SuiteError::Stuck(rows.to_string()))
    }

    /// Waits until `holdfast admin backends list` shows this of a backend.
    pub(super) fn until(&self, name: &str, holds: impl Fn(&Value) -> bool) -> Result<(), SuiteError> {
        let mut rows = Value::Null;
        let outcome = wait::blocking(JOB_LIMIT, POLL, || {
            rows = match self.nodes.admin(&["backends", "list"]) {
                Ok(listed) => listed,
                Err(error) => return Some(Err(error)),
            };
            let found = rows
                .as_array()?
                .iter()
                .any(|row| row["name"] == name && holds(row));
            found.then_some(Ok(()))
        });
        outcome.unwrap_or_else(|| Err(SuiteError::Stuck(rows.to_string())))
    }
}
