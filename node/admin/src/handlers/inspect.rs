//! Asks another node about its problems, disks, directories and requests. This bypasses the Raft thread, which a hung
//! disk can block.

use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::proto::RequestWatch;
use futures_util::future::join_all;
use node_cluster::attachment::write_probes::SPIN_UP;
use node_cluster::enrollment::channel::{receive, send};
use node_cluster::enrollment::directory;
use node_cluster::enrollment::directory::Directory;
use node_common::findings::{Code, Finding};
use node_config::tls::INSPECT_PROTOCOL;
use node_server::lifecycle::AssembleError;
use raft::PeerStream;
use raft_machine::queries;
use raft_types::NodeName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{AdminService, Administrator};

/// Short, because status waits this long for a machine that is off.
const PROBLEMS_LIMIT: Duration = Duration::from_millis(1500);
const DIRECTORY_LIMIT: Duration = Duration::from_secs(15);

/// The variant names are the protocol.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// The response has the code and text of each problem.
    CodedProblems,
    Directory(PathBuf),
    /// With the name of the admin.
    Watch(String, Box<RequestWatch>),
    Support,
    /// The response has the name and fault of each disk that fails a write probe.
    ProbeDisks,
}

impl Administrator {
    /// Serves one request of a cluster member. `own` is this node.
    pub async fn serve_inspection(self, own: NodeName, PeerStream { mut io, .. }: PeerStream) {
        let serve = async {
            match receive(&mut io).await? {
                Request::CodedProblems => send(&mut io, &self.problems_of(own.as_str())).await,
                Request::Directory(path) => send(&mut io, &directory::inspect(&path).await).await,
                Request::Watch(admin, watch) => send(&mut io, &self.watchers.poll(&admin, *watch)).await,
                Request::Support => send(&mut io, &self.support_report()).await,
                Request::ProbeDisks => {
                    let faults = match self.service() {
                        Ok(service) => service.probe_own_disks().await,
                        Err(_) => Vec::new(),
                    };
                    send(&mut io, &faults).await
                }
            }
        };
        if let Ok(Err(error)) = timeout(DIRECTORY_LIMIT, serve).await {
            tracing::debug!(%error, "an inspection has failed");
        }
    }

    fn problems_of(&self, own: &str) -> Vec<(String, String)> {
        let problems = self.service().map_or_else(
            |_| self.startup_problems.lock().clone(),
            AdminService::consensus_problems,
        );
        let own = problems
            .into_iter()
            .filter(|problem| problem.node.as_deref() == Some(own));
        own.map(|problem| (problem.code.name().to_owned(), problem.what))
            .collect()
    }
}

impl AdminService {
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        node: &NodeName,
        request: Request,
    ) -> Result<T, AssembleError> {
        let stream = Box::pin(self.access.dial(INSPECT_PROTOCOL, node)).await?;
        exchange(stream, request).await
    }

    pub(crate) fn consensus_problems(&self) -> Vec<Finding> {
        let findings = self.metadata.handle().findings().into_iter();
        findings
            .map(|found| Finding::new(found.code, found.what).on_node(&found.node))
            .collect()
    }

    /// Empty if the node does not respond.
    pub(crate) async fn problems_on(&self, node: &NodeName) -> Vec<Finding> {
        let asked = self.ask::<Vec<(String, String)>>(node, Request::CodedProblems);
        let Ok(Ok(problems)) = timeout(PROBLEMS_LIMIT, asked).await else {
            return Vec::new();
        };
        let findings = problems
            .into_iter()
            .map(|(code, what)| Finding::new(Code::of_problem(&code), what).on_node(node.as_str()));
        findings.collect()
    }

    /// Has every reachable node probe its disks, because an idle disk can die unnoticed. Each finding is about a backend.
    pub(crate) async fn probe_disks(&self) -> Vec<Finding> {
        let policy = self.backends.policy();
        let mut owners = queries::nodes(&self.metadata.local()).unwrap_or_default();
        owners.retain(|(id, node)| {
            let has_disk = policy
                .backends
                .iter()
                .any(|disk| disk.node.as_ref() == Some(&node.name));
            has_disk && self.metadata.handle().probe_error(*id).is_none()
        });
        let probes: Vec<_> = owners
            .iter()
            .map(|(_, node)| self.probe_disks_on(&node.name))
            .collect();
        let responses = join_all(probes).await;
        let mut found = Vec::new();
        for ((_, node), faults) in owners.iter().zip(responses) {
            for (backend, what) in faults.unwrap_or_default() {
                let finding = Finding::new(Code::DiskFaulty, what);
                found.push(finding.on_node(node.name.as_str()).about(&backend));
            }
        }
        found
    }

    /// `None` if the node does not respond.
    async fn probe_disks_on(&self, node: &NodeName) -> Option<Vec<(String, String)>> {
        if *node == self.access.own {
            return Some(self.probe_own_disks().await);
        }
        let dial = Box::pin(self.access.dial(INSPECT_PROTOCOL, node));
        let stream = timeout(PROBLEMS_LIMIT, dial).await.ok()?.ok()?;
        let response = timeout(SPIN_UP + PROBLEMS_LIMIT, exchange(stream, Request::ProbeDisks));
        response.await.ok()?.ok()
    }

    /// Skips the disks that are not attached, which have a problem of their own.
    async fn probe_own_disks(&self) -> Vec<(String, String)> {
        let policy = self.backends.policy();
        let mut probes = Vec::new();
        for listed in &policy.backends {
            if listed.node.as_ref() == Some(&self.access.own)
                && self.backends.takes_writes(&listed.name)
                && let Some(disk) = self.access.disks.get(&listed.name)
            {
                probes.push(async move {
                    let confirmed = self.access.write_probes.confirm(&disk, &self.backends).await;
                    confirmed.err().map(|fault| (listed.name.to_string(), fault))
                });
            }
        }
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// The outer error means that the node cannot be asked, and the inner one that it cannot use the directory.
    pub(crate) async fn directory_on(
        &self,
        node: &NodeName,
        path: &Path,
    ) -> Result<Result<Directory, String>, AssembleError> {
        if *node == self.access.own {
            return Ok(directory::inspect(path).await);
        }
        timeout(
            DIRECTORY_LIMIT,
            self.ask(node, Request::Directory(path.to_owned())),
        )
        .await?
    }
}

async fn exchange<T: DeserializeOwned>(mut stream: PeerStream, request: Request) -> Result<T, AssembleError> {
    send(&mut stream.io, &request).await?;
    receive(&mut stream.io).await
}
