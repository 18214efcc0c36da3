//! Decides whether a starting node asks to join a cluster, and with which token.
//!
//! With `cluster.discovery`, the token is derived from the cluster secret, and the members keep it in the log.

use node_config::{ClusterConfig, Config, JoinConfig, NodeConfig, Secret, TokenSource};
use node_crypto::{ClusterSecret, Purpose};
use node_server::lifecycle::AssembleError;
use node_storage::metadata::Metadata;
use raft::{Condition, Join, Store, Whereabouts, Witness};
use raft_machine::queries;
use raft_types::commands::IssueToken;
use raft_types::{Command, JoinToken, NodeName, Outcome, Rejection};

/// Either command would take the backends from the nodes that still have metadata.
pub(crate) const LAST_RESORT: &str = "Only if no node has metadata, run `holdfast restore` or, without a backup, \
    `holdfast rebuild` on one of them";

const CENTURY_MILLIS: u64 = 100 * 365 * 24 * 3600 * 1000;

/// Returns `None` for a member, and for a node that creates a cluster.
pub async fn request(
    config: &Config,
    store: &Store,
    backends: &impl Witness,
) -> Result<Option<Join>, AssembleError> {
    let local = &config.node;
    let Some(cluster) = &local.cluster else {
        return Ok(None);
    };
    let condition = store.condition();
    if let Some(discovery) = &cluster.discovery {
        let joins = match (condition, discovery.founder == local.name) {
            (Condition::Member(_), _) | (Condition::HalfBootstrapped(_), true) => false,
            (Condition::Pristine, true) if config.cluster.file.saved.is_founded => true,
            (Condition::Pristine, true) => objection(local, cluster, store, backends)
                .await?
                .inspect(|why| tracing::warn!(why, "not creating a cluster; trying to join one"))
                .is_some(),
            (_, false) => true,
        };
        let token = derived_token(&node_identity::secret::open(local)?);
        let addresses = vec![discovery.addresses_file.display().to_string()];
        return Ok(joins.then_some(Join { token, addresses }));
    }
    Ok(match (&cluster.join, condition) {
        (Some(join), Condition::Pristine) => Some(invitation(join)?),
        (None, Condition::Pristine)
            if config.cluster.file.saved.is_founded || config.cluster.backends.is_empty() =>
        {
            tracing::error!("{}", lost_metadata_problem(&local.name));
            // With no address to try, it answers its peers and neither joins nor founds.
            Some(Join {
                token: JoinToken::from_drawn([0; 16], [0; 32]),
                addresses: Vec::new(),
            })
        }
        // The cluster already knows this node, which needs the token only to report a new address.
        (Some(join), Condition::HalfBootstrapped(_)) => invitation(join)
            .inspect_err(|error| tracing::warn!(%error, "cannot repeat the join request"))
            .ok(),
        _ => None,
    })
}

/// Why a node waits whose [`request`] has no addresses.
pub fn lost_metadata_problem(node: &NodeName) -> String {
    format!(
        "this node belongs to a cluster, but its data directory is empty. It serves its disks and waits. Mount the \
         directory and restart; or stop it, and rejoin the cluster with the line from `holdfast admin cluster nodes \
         invite --replace {node}`. {LAST_RESORT}"
    )
}

/// Why the founder must not create a cluster. The backends alone cannot tell: they may be misconfigured or not mounted.
async fn objection(
    local: &NodeConfig,
    cluster: &ClusterConfig,
    store: &Store,
    backends: &impl Witness,
) -> Result<Option<String>, AssembleError> {
    let listed = Whereabouts {
        nodes: Vec::new(),
        addresses: known_addresses(cluster),
    };
    let others = store
        .others(crate::peer_client::dial_only(&local.name, cluster)?, listed)
        .await;
    Ok(
        match others.iter().find(|other| matches!(other.answer, Ok(Some(_)))) {
            Some(member) => Some(format!("{} already belongs to a cluster", member.name)),
            None => backends.objection().await,
        },
    )
}

/// The addresses that `cluster.join` or `cluster.discovery` gives now.
pub fn known_addresses(cluster: &ClusterConfig) -> Vec<String> {
    let file = cluster.discovery.as_ref().and_then(|discovery| {
        node_config::read_text(&discovery.addresses_file, node_config::MAX_TOKEN_FILE_BYTES).ok()
    });
    let configured = cluster.join.iter().flat_map(|join| join.addresses.clone());
    configured
        .chain(
            file.unwrap_or_default()
                .split_whitespace()
                .take(64)
                .map(str::to_owned),
        )
        .collect()
}

/// Issues the derived token if this node uses discovery or admits gateways, and the cluster lacks the token.
pub async fn admit_discovered(
    metadata: &Metadata,
    local: &NodeConfig,
    secret: &ClusterSecret,
    admits_gateways: bool,
) -> Result<(), AssembleError> {
    let token = derived_token(secret);
    let uses_discovery = local
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.discovery.is_some());
    if !(uses_discovery || admits_gateways)
        || queries::tokens(&metadata.local())?
            .iter()
            .any(|(id, _)| *id == token.id)
    {
        return Ok(());
    }
    let issue = IssueToken {
        id: token.id,
        secret: token.digest(),
        name: None,
        uses: u32::MAX,
        lifetime_millis: CENTURY_MILLIS,
    };
    match metadata.execute(Command::IssueToken(issue)).await? {
        // Another node may have been first.
        Outcome::Done | Outcome::Rejected(Rejection::Changed) => {}
        outcome => tracing::warn!(
            ?outcome,
            "new nodes cannot join by discovery; revoke unused join tokens and restart a node"
        ),
    }
    Ok(())
}

/// Restricts the derived token to gateways, unless the voters join by discovery too.
pub fn restrict_derived_token(metadata: &Metadata, node: &NodeConfig, secret: &ClusterSecret) {
    let handle = metadata.handle();
    let discovery = node
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.discovery.as_ref());
    if let Some(prefix) = node.gateway_prefix()
        && (discovery.is_none() || handle.identity().name.as_str().starts_with(prefix))
    {
        handle.restrict_to_gateways(derived_token(secret).id, prefix.to_owned());
    }
}

fn derived_token(secret: &ClusterSecret) -> JoinToken {
    let id = secret.mac(Purpose::JoinTokens, b"discovery id");
    JoinToken::from_drawn(
        std::array::from_fn(|index| id[index]),
        secret.mac(Purpose::JoinTokens, b"discovery secret"),
    )
}

/// Reads the token with which this node joins.
fn invitation(join: &JoinConfig) -> Result<Join, AssembleError> {
    let text = match &join.token {
        TokenSource::Text(text) => text.clone(),
        TokenSource::File(path) => {
            let text = node_config::read_text(path, node_config::MAX_TOKEN_FILE_BYTES);
            let text =
                text.map_err(|error| format!("cluster.join.token_file {}: {error}", path.display()))?;
            Secret::new(text)
        }
    };
    let token = text.expose().parse();
    Ok(Join {
        token: token.map_err(|error| format!("invalid cluster.join token: {error}"))?,
        addresses: join.addresses.clone(),
    })
}
