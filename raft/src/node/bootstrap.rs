//! Bootstraps a cluster by committing its first entry.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use raft_machine::queries;
use raft_types::commands::{BindCluster, BoundNode};
use raft_types::{
    ClusterId, EncryptionDomain, Envelope, FeatureLevel, Incarnation, IncarnationCounter, Outcome, Proposal,
    Record,
};

use super::{Node, NodeOptions};
use crate::consensus::Peer;
use crate::directory::{Founder, Membership, Phase};
use crate::error::Error;
use crate::handle::{MetadataHandle, ProposeError};
use crate::random;
use crate::store::Store;

/// The first node id that the state machine assigns.
const FIRST_NODE: u64 = 1;
/// Timeout for committing the first entry; a slower disk is unusable.
const LIMIT: Duration = Duration::from_secs(30);
/// Pause before the first entry is proposed again.
const PAUSE: Duration = Duration::from_millis(20);

/// The steps after which a test can inject a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    ClusterDrawn,
    LogBound,
    Launched,
    Initialized,
    Bound,
    MemberWritten,
}

impl Store {
    /// Bootstraps and starts a single-node cluster, or resumes an interrupted bootstrap. Generates the cluster id,
    /// which the first entry binds to this disk.
    ///
    /// # Errors
    /// [`Error::AlreadyMember`] if the directory belongs to a cluster, or any error from starting the core or
    /// committing the first entry.
    pub async fn bootstrap(self, options: NodeOptions) -> Result<Node, Error> {
        self.bootstrap_with(options, &mut |_| Ok(())).await
    }

    /// As [`Store::bootstrap`]; `after` is called after each durable step.
    pub(crate) async fn bootstrap_with(
        mut self,
        options: NodeOptions,
        after: &mut (dyn FnMut(Step) -> Result<(), Error> + Send),
    ) -> Result<Node, Error> {
        match self.identity.life_phase() {
            Phase::Member | Phase::Renewing => {
                return Err(Error::AlreadyMember {
                    path: self.path,
                    cluster: hex::encode(&self.identity.cluster_id),
                });
            }
            // A directory that predates multi-node support stores no incarnation, and no committed entry refers to
            // one.
            Phase::Bootstrapping if self.identity.membership().is_some() => {}
            Phase::Bootstrapping | Phase::Creating | Phase::Pristine => {
                self.identity.enter(&self.draw_alone()?, FIRST_NODE);
                self.identity.set_life_phase(Phase::Bootstrapping);
                self.write_identity()?;
                after(Step::ClusterDrawn)?;
            }
        }
        self.write_log_identity()?;
        after(Step::LogBound)?;
        let membership = self.identity.membership();
        let node = Node::launch(self, options, None).await?;
        let founded = node.found(membership, after).await;
        match founded {
            Ok(()) => Ok(node),
            Err(error) => {
                // Report the original error, not one from the shutdown.
                let _ = node.shutdown().await;
                Err(error)
            }
        }
    }
}

impl Store {
    /// Generates a single-node membership, reusing the cluster id of an interrupted bootstrap.
    fn draw_alone(&self) -> Result<Membership, Error> {
        let drawn_before = self.identity.cluster_id.as_slice().try_into().ok();
        Ok(Membership {
            cluster: ClusterId(drawn_before.map_or_else(random::draw, Ok)?),
            incarnation: Incarnation {
                counter: IncarnationCounter::FIRST,
                tag: u64::from_be_bytes(random::draw()?),
            },
            domain: EncryptionDomain(random::draw()?),
            founders: vec![Founder {
                id: FIRST_NODE,
                name: self.name.clone(),
                disk: self.disk_id(),
                address: String::new(),
            }],
        })
    }
}

impl Node {
    /// Commits the first entry of `membership` through the current leader, then persists that this node is a member.
    pub(super) async fn found(
        &self,
        membership: Option<Membership>,
        after: &mut (dyn FnMut(Step) -> Result<(), Error> + Send),
    ) -> Result<(), Error> {
        after(Step::Launched)?;
        let membership = membership.ok_or_else(|| Error::Core("the founders are not known".to_owned()))?;
        let shared = self.handle.shared();
        if self.handle.identity().node.0 == FIRST_NODE {
            let peers: BTreeMap<_, _> = membership.founders.iter().map(peer).collect();
            match shared.raft.initialize(peers).await {
                // `NotAllowed` means that an interrupted bootstrap already completed this step.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(error) => return Err(Error::Core(error.to_string())),
            }
        }
        after(Step::Initialized)?;
        if membership.founders.len() == 1 {
            // There are no peers to wait for, so a longer wait means a failure.
            let bound = async {
                self.wait_until_recovered(LIMIT).await?;
                bind(&self.handle, &membership).await
            };
            tokio::time::timeout(LIMIT, bound)
                .await
                .map_err(|_| Error::Recovery {
                    seconds: LIMIT.as_secs(),
                    what: "the first entry was not committed".to_owned(),
                })??;
        } else {
            bind(&self.handle, &membership).await?;
        }
        after(Step::Bound)?;
        {
            let mut boots = shared.boots.lock();
            boots.identity.set_life_phase(Phase::Member);
            boots.identity.write(&boots.path)?;
        }
        after(Step::MemberWritten)
    }
}

fn peer(founder: &Founder) -> (u64, Peer) {
    let peer = Peer {
        name: founder.name.to_string(),
        address: founder.address.clone(),
    };
    (founder.id, peer)
}

/// Commits the first entry, unless it is committed. All founders propose the same one.
///
/// It has no session or sequence number, because a session needs a node row and this entry writes the first ones. It
/// needs none either: it changes only a state without a cluster identity, so a duplicate or a rival has no effect.
async fn bind(handle: &MetadataHandle, membership: &Membership) -> Result<(), Error> {
    let nodes = membership.founders.iter().map(|founder| BoundNode {
        name: founder.name.clone(),
        disk: founder.disk,
    });
    let command = BindCluster {
        cluster: membership.cluster,
        tag: membership.incarnation.tag,
        domain: membership.domain,
        nodes: nodes.collect(),
        feature_level: Some(FeatureLevel::NEWEST),
    };
    let envelope = Envelope::new(Proposal::BindCluster(command)).encode();
    loop {
        if let Some(bound) = bound_cluster(handle).await? {
            return check(handle, bound).await;
        }
        match handle.propose_known(envelope.clone()).await {
            Ok(applied) => match applied.outcome {
                // Ignore the outcome: the loop checks the state again.
                Outcome::Done | Outcome::Rejected(_) => {}
                other => {
                    return Err(Error::Core(format!(
                        "unexpected outcome of the first entry: {other:?}"
                    )));
                }
            },
            Err(ProposeError::Shutdown) => return Err(Error::Core("it stopped during bootstrap".to_owned())),
            Err(_) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn bound_cluster(handle: &MetadataHandle) -> Result<Option<ClusterId>, Error> {
    let identity = handle.local_view().query(queries::identity).await;
    identity
        .map(|identity| identity.map(|identity| identity.cluster))
        .map_err(|fault| Error::Core(fault.to_string()))
}

/// Checks that the state machine and Raft use the same id for this node.
async fn check(handle: &MetadataHandle, bound: ClusterId) -> Result<(), Error> {
    let ours = handle.identity().clone();
    let name = ours.name.clone();
    let known = handle
        .local_view()
        .query(move |view| queries::node_by_name(view, &name))
        .await
        .map_err(|fault| Error::Core(fault.to_string()))?;
    let fits = known.is_some_and(|(node, record)| node == ours.node && record.disk == ours.disk);
    if bound != ours.cluster || !fits {
        return Err(Error::Core(
            "the first entry binds another cluster or node".to_owned(),
        ));
    }
    Ok(())
}
