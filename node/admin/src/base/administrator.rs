//! The handle that the listeners share. It exists before the node has started.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use api_admin::proto::ClusterStatus;
use node_common::findings::{Code, Finding};
use raft::MetadataHandle;

use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::base::watchers::Watchers;

/// A status without problems, and its findings.
type Halted = (ClusterStatus, Vec<Finding>);

/// Serves admin requests once the node has started. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Administrator {
    service: Arc<OnceLock<AdminService>>,
    /// The problems to report until the node has started.
    pub(crate) startup_problems: Arc<parking_lot::Mutex<Vec<Finding>>>,
    /// The status of a node that does not start because its metadata is older than the backends.
    pub(crate) halted: Arc<parking_lot::Mutex<Option<Halted>>>,
    /// Queues this node's changes of entities, which would all conflict with each other.
    pub(crate) entity_changes: Arc<tokio::sync::Mutex<()>>,
    /// The watches of requests on this node.
    pub watchers: Arc<Watchers>,
    /// Updated by the startup steps.
    pub startup_revocations: Arc<parking_lot::Mutex<StartupRevocations>>,
}

/// What a node knows of revoked admins until it has started.
#[derive(Clone, Debug, Default)]
pub struct StartupRevocations {
    /// The revocations in its key files.
    pub marks: BTreeSet<String>,
    /// Its state, once that is open.
    pub state: Option<MetadataHandle>,
    /// No key file records revocations, and the state may have lost some in a crash.
    pub awaits_replay: bool,
}

impl Administrator {
    /// Starts serving requests.
    pub fn open(&self, service: AdminService) {
        // A node starts once.
        let _ = self.service.set(service);
    }

    /// Sets the problems that requests are refused with until the node has started.
    pub fn set_startup_problems(&self, problems: impl IntoIterator<Item = Finding>) {
        *self.startup_problems.lock() = problems.into_iter().collect();
    }

    /// Sets or clears the status to report in place of the started node's.
    pub fn set_halted(&self, status: Option<Halted>) {
        *self.halted.lock() = status;
    }

    /// The started node, or `Unavailable` while it is starting.
    pub fn service(&self) -> Result<&AdminService, Error> {
        self.service.get().ok_or_else(|| {
            if let Some(problem) = self
                .halted
                .lock()
                .as_ref()
                .and_then(|(_, findings)| findings.first())
            {
                return Error::Unavailable(problem.to_string());
            }
            let problems = self.startup_problems.lock();
            let mut why = "this node is starting".to_owned();
            if problems.is_empty() {
                why += ": it waits for a majority of the nodes, a provider or Vault; its log says which";
            }
            why += &format!(" [{}]", Code::NodeStarting.name());
            for problem in problems.iter() {
                why += &format!("\n{}: {problem}", problem.node.as_deref().unwrap_or_default());
            }
            Error::Unavailable(why)
        })
    }
}
