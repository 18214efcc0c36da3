//! Joins a node with an empty data directory to an existing cluster.
//!
//! The node tries the configured addresses in turn until one accepts or rejects it. It never bootstraps a cluster. It
//! persists the response before doing anything else. An interrupted join is retried with the same name and disk id
//! and gets the same response.

use std::fmt::Write as _;
use std::time::Duration;

use raft_machine::queries;
use raft_types::NodeId;

use super::Node;
use crate::directory::{Identity, Membership, Phase};
use crate::error::Error;
use crate::peering::{Invitation, Join, PeerNetwork};
use crate::store::Store;

/// Delay before retrying all addresses.
const PAUSE: Duration = Duration::from_secs(1);

/// Waits until a node accepts the join request, and persists the membership.
pub(super) async fn join_cluster(store: &mut Store, network: &PeerNetwork, join: &Join) -> Result<(), Error> {
    let (node, membership) = invited(network, join).await?;
    tracing::info!(cluster = %membership.cluster, %node, "joining the cluster");
    store.identity.enter(&membership, node.0);
    store.identity.set_life_phase(Phase::Bootstrapping);
    store.write_identity()
}

/// Repeats the join request for a node that was admitted but stopped before it received its own log entry. Its
/// address may have changed, and the peers would not find it.
pub(super) async fn join_again(own: &Identity, network: &PeerNetwork, join: &Join) -> Result<(), Error> {
    let (node, membership) = invited(network, join).await?;
    if node.0 == own.raft_id && membership.cluster.0[..] == own.cluster_id[..] {
        return Ok(());
    }
    Err(Error::Formation(format!(
        "{} was joining as node {} but is now node {node}: it was removed in the meantime, or contacted \
         another cluster; empty its data directory and restart it",
        network.own(),
        own.raft_id
    )))
}

/// Retries the join request until a node accepts or rejects it.
async fn invited(network: &PeerNetwork, join: &Join) -> Result<(NodeId, Membership), Error> {
    let mut said = String::new();
    loop {
        let mut silent = String::new();
        for address in &join.current_addresses() {
            let asked = if address.starts_with('/') {
                Err("the file is unreadable or lists no address".to_owned())
            } else {
                network.ask_to_join(address, &join.token).await
            };
            match asked {
                Ok(Invitation::Joined { node, membership }) => return Ok((node, membership)),
                Ok(Invitation::Refused(why)) => return Err(Error::Formation(why)),
                Err(why) => {
                    // Writing to a string does not fail.
                    let _ = write!(
                        silent,
                        "{}{address} ({why})",
                        if silent.is_empty() { "" } else { ", " }
                    );
                }
            }
        }
        if silent != said {
            tracing::warn!(why = silent, "no node has accepted the join request yet");
            said = silent;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl Node {
    /// Waits until this node's own row is applied, then persists that it is a member.
    pub(super) async fn joined(&self) -> Result<(), Error> {
        let own = self.handle.identity().clone();
        let mut applied = self.handle.applied();
        loop {
            let known = self
                .handle
                .local_view()
                .query(move |view| queries::node(view, own.node))
                .await
                .map_err(|fault| Error::Core(fault.to_string()))?;
            if known.is_some_and(|known| known.disk == own.disk) {
                break;
            }
            let stopped = |_| Error::Core("it stopped while the node was joining".to_owned());
            applied.changed().await.map_err(stopped)?;
        }
        let mut boots = self.handle.shared().boots.lock();
        boots.identity.set_life_phase(Phase::Member);
        boots.identity.write(&boots.path)
    }
}
