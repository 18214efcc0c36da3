//! Asks another node about its problems, directories and requests. This bypasses the Raft thread, which a hung disk
//! can block.

use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::port::Problem;
use api_admin::proto::RequestWatch;
use node_cluster::enrollment::channel::{receive, send};
use node_cluster::enrollment::directory;
use node_cluster::enrollment::directory::Directory;
use node_config::tls::INSPECT_PROTOCOL;
use node_server::lifecycle::AssembleError;
use raft::PeerStream;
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
    Problems,
    Directory(PathBuf),
    /// With the name of the admin.
    Watch(String, Box<RequestWatch>),
    Support,
}

impl Administrator {
    /// Serves one request of a cluster member. `own` is this node.
    pub async fn serve_inspection(self, own: NodeName, PeerStream { mut io, .. }: PeerStream) {
        let serve = async {
            match receive(&mut io).await? {
                Request::Problems => send(&mut io, &self.problems_of(own.as_str())).await,
                Request::Directory(path) => send(&mut io, &directory::inspect(&path).await).await,
                Request::Watch(admin, watch) => send(&mut io, &self.watchers.poll(&admin, *watch)).await,
                Request::Support => send(&mut io, &self.support_report()).await,
            }
        };
        if let Ok(Err(error)) = timeout(DIRECTORY_LIMIT, serve).await {
            tracing::debug!(%error, "an inspection has failed");
        }
    }

    fn problems_of(&self, own: &str) -> Vec<String> {
        let problems = self.service().map_or_else(
            |_| self.startup_problems.lock().clone(),
            AdminService::consensus_problems,
        );
        let own = problems
            .into_iter()
            .filter(|problem| problem.node.as_deref() == Some(own));
        own.map(|problem| problem.what).collect()
    }
}

impl AdminService {
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        node: &NodeName,
        request: Request,
    ) -> Result<T, AssembleError> {
        let mut io = Box::pin(self.access.dial(INSPECT_PROTOCOL, node)).await?.io;
        send(&mut io, &request).await?;
        receive(&mut io).await
    }

    pub(crate) fn consensus_problems(&self) -> Vec<Problem> {
        let findings = self.metadata.handle().findings().into_iter();
        findings
            .map(|found| Problem {
                node: Some(found.node),
                what: found.what,
            })
            .collect()
    }

    /// Empty if the node does not respond.
    pub(crate) async fn problems_on(&self, node: &NodeName) -> Vec<Problem> {
        let response = timeout(PROBLEMS_LIMIT, self.ask::<Vec<String>>(node, Request::Problems)).await;
        let problems = response.into_iter().flatten().flatten();
        problems
            .map(|what| Problem {
                node: Some(node.to_string()),
                what,
            })
            .collect()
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
