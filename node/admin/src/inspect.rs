//! Asks another node about its problems, directories and requests. This bypasses the Raft thread, which a hung disk
//! can block.

use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::proto::RequestWatch;
use node_cluster::enrollment::channel::{receive, send};
use node_cluster::enrollment::directory;
use node_cluster::enrollment::directory::Directory;
use node_common::findings::{Code, Finding};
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
    /// For releases up to 0.5.0.
    Problems,
    /// The response has the code and text of each problem.
    CodedProblems,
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
                Request::Problems => {
                    let (_, texts): (Vec<_>, Vec<_>) = self.problems_of(own.as_str()).into_iter().unzip();
                    send(&mut io, &texts).await
                }
                Request::CodedProblems => send(&mut io, &self.problems_of(own.as_str())).await,
                Request::Directory(path) => send(&mut io, &directory::inspect(&path).await).await,
                Request::Watch(admin, watch) => send(&mut io, &self.watchers.poll(&admin, *watch)).await,
                Request::Support => send(&mut io, &self.support_report()).await,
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
        let mut io = Box::pin(self.access.dial(INSPECT_PROTOCOL, node)).await?.io;
        send(&mut io, &request).await?;
        receive(&mut io).await
    }

    pub(crate) fn consensus_problems(&self) -> Vec<Finding> {
        let findings = self.metadata.handle().findings().into_iter();
        findings
            .map(|found| Finding::new(found.code, found.what).on_node(&found.node))
            .collect()
    }

    /// Empty if the node does not respond.
    pub(crate) async fn problems_on(&self, node: &NodeName) -> Vec<Finding> {
        let response = timeout(PROBLEMS_LIMIT, self.coded_problems_on(node)).await;
        let problems = response.into_iter().flatten().flatten();
        problems
            .map(|(code, what)| Finding::new(Code::of_problem(&code), what).on_node(node.as_str()))
            .collect()
    }

    async fn coded_problems_on(&self, node: &NodeName) -> Option<Vec<(String, String)>> {
        if let Ok(coded) = self.ask(node, Request::CodedProblems).await {
            return Some(coded);
        }
        // An earlier release closes the connection on a request that it does not know.
        let texts: Vec<String> = self.ask(node, Request::Problems).await.ok()?;
        Some(texts.into_iter().map(|what| (String::new(), what)).collect())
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
