//! How a node with an empty data directory finds an existing cluster.

use futures_util::future::BoxFuture;
use raft_types::JoinToken;

/// Addresses used from one file.
const MAX_LISTED: usize = 64;

/// The token and addresses for joining a cluster.
#[derive(Debug, Clone)]
pub struct Join {
    /// A join token created by an operator.
    pub token: JoinToken,
    /// Where nodes of the cluster are reached. Each is `host:port`, or the absolute path of a file that lists such
    /// addresses and is read before each attempt.
    pub addresses: Vec<String>,
}

impl Join {
    /// Replaces each file with its addresses. A file that is missing or empty stays, so that the log names it.
    pub(crate) fn current_addresses(&self) -> Vec<String> {
        let mut addresses = Vec::new();
        for entry in &self.addresses {
            let text = entry
                .starts_with('/')
                .then(|| std::fs::read_to_string(entry).ok())
                .flatten();
            let text = text
                .filter(|text| !text.trim().is_empty())
                .unwrap_or_else(|| entry.clone());
            addresses.extend(text.split_whitespace().take(MAX_LISTED).map(str::to_owned));
        }
        addresses
    }
}

/// Detects an existing cluster from evidence outside the nodes' data directories.
pub trait Witness: Send + Sync + 'static {
    /// The reason, for an operator, why no cluster may be bootstrapped; `None` if one may. Can wait until that is
    /// known.
    fn objection(&self) -> BoxFuture<'_, Option<String>>;
}
