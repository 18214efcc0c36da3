//! Startup step: open a session and register this node in the metadata.

use std::sync::Arc;

use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::validator::SettingsValidator;
use node_cluster::{joining, old_members};
use node_common::Failure;
use node_config::NodeConfig;
use node_identity::secret;
use node_server::lifecycle::AssembleError;
use node_storage::metadata::{Metadata, Reads};
use raft::TOLERANCE;
use raft_machine::queries;
use raft_types::commands::SetNodeVote;
use raft_types::records::{Identity, VoteWish};
use raft_types::{Command, NodeId, Outcome};

use super::gauges::clock_ahead;
use super::raft_node::{introduce, open_session};

/// Registers the node. Returns the cluster's identity and the handle for reading and proposing its settings.
pub(super) async fn register(
    node: &raft::Node,
    local: &NodeConfig,
    gateway_prefix: Option<&str>,
) -> Result<(Identity, Arc<Agreement>), AssembleError> {
    let secret = Arc::new(secret::open(local)?);
    let handle = node.handle();
    let node_id = handle.identity().node;
    let session = open_session(&handle).await?;
    let metadata = Metadata::new(handle, session, Reads::default());
    if let Some(why) = Box::pin(old_members::start_refusal(&metadata)).await {
        return Err(Failure::ForOperator(why).into());
    }
    if let Some(save) = metadata.first_expiry_save()? {
        // A rejection means that another node has saved the clock.
        metadata.execute(save).await?;
    }
    let identity = queries::identity(&metadata.local())?.ok_or("the metadata has no cluster identity")?;
    introduce(&metadata, local, &identity).await?;
    joining::admit_discovered(&metadata, local, &secret, gateway_prefix.is_some()).await?;
    if gateway_prefix.is_some_and(|prefix| local.name.as_str().starts_with(prefix)) {
        decline_vote(&metadata, node_id).await?;
    }
    let ahead = clock_ahead(&metadata.local())?;
    if ahead > TOLERANCE {
        tracing::warn!(
            seconds = ahead.as_secs(),
            "cluster time is ahead of this node's clock: either this clock is slow or a clock was \
             wrong earlier; new objects are stamped with cluster time until the \
             clock catches up"
        );
    }
    let agreement = Arc::new(Agreement {
        metadata,
        node: node_id,
        secret,
        cache: Default::default(),
        rules: SettingsValidator {
            reserved_buckets: local.reserved_bucket_names(),
            has_master_key: local.has_master_key(),
        },
    });
    Ok((identity, agreement))
}

/// Makes a new node a permanent learner. The leader promotes no node that has yet to offer its settings.
async fn decline_vote(metadata: &Metadata, node: NodeId) -> Result<(), AssembleError> {
    let record = queries::node(&metadata.local(), node)?;
    if record.is_some_and(|record| record.seen.is_some()) {
        return Ok(());
    }
    let vote = VoteWish::Learner;
    match metadata.execute(Command::SetNodeVote(SetNodeVote { node, vote })).await? {
        Outcome::Done => Ok(()),
        outcome => Err(format!(
            "this node cannot become a gateway ({outcome:?}); `cluster.gateway_prefix` must not match the voters' names"
        )
        .into()),
    }
}
