//! Startup steps of the Raft node: open the data directory, enter the cluster, open a session and register.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use node_admin::Administrator;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::existing_cluster::ExistingClusterCheck;
use node_cluster::joining;
use node_common::Failure;
use node_common::findings::{Code, Finding};
use node_config::{Config, MetadataConfig, NodeConfig, protection};
use node_server::lifecycle::AssembleError;
use node_storage::metadata::Metadata;
use node_storage::replicas::Backends;
use raft::{
    CompactionLimits, Condition, Damage, Fatal, MetadataHandle, NodeOptions, OpenOptions, OpenSessionError,
    Peering, Session, SessionOptions, Store, Witness,
};
use raft_machine::queries;
use raft_types::commands::RegisterNode;
use raft_types::records::Identity;
use raft_types::{Command, Feature, Outcome};
use tokio::sync::watch;

use super::fatal_startup;
use super::sizes::Sizes;

/// Timeout for replaying the log at startup. A slow disk may need minutes.
const RECOVERY_LIMIT: Duration = Duration::from_secs(300);
/// Effectively no timeout: a node waits indefinitely for its peers.
const NO_LIMIT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Opens the data directory. A node with peers may first have to wait until it can heal.
pub(super) async fn open_store(
    config: &Config,
    fatal: Fatal,
    peering: Option<&mut Peering>,
    out_of_service: &mut (dyn FnMut(&str) + Send),
) -> Result<Store, AssembleError> {
    let local = &config.node;
    let options = OpenOptions {
        path: local.data_dir.clone(),
        node_name: local.name.clone(),
        fatal,
    };
    let path = options.path.clone();
    raft_time::spawn_blocking(move || node_cluster::ballast::release_if_needed(&path)).await?;
    let opened = match peering {
        Some(peering) => Store::open_or_heal(options, peering, out_of_service).await,
        None => raft_time::spawn_blocking(move || Store::open(options)).await?,
    };
    let mut store = opened.map_err(|error| with_remedy(error, &local.data_dir))?;
    if let Some(cluster) = &local.cluster {
        store.set_max_round_trip(cluster.max_round_trip);
        if let Some(interval) = cluster.digest_interval {
            store.set_digest_interval(interval);
        }
    }
    let size = Sizes::of(local).block_cache;
    store.set_block_cache_size(size);
    // RocksDB's own LOG has only the size at which the database was opened.
    tracing::info!(bytes = size, "applied metadata.block_cache_size");
    Ok(store)
}

/// Names `data_dir` and the remedy if this process has no access to the directory.
fn with_remedy(error: raft::Error, data_dir: &Path) -> AssembleError {
    const DENIED: [ErrorKind; 2] = [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem];
    let cause = match &error {
        raft::Error::Io { source, .. } if DENIED.contains(&source.kind()) => error.to_string(),
        // The database is intact, so leave out the advice to restore it.
        raft::Error::Damaged {
            damage: Damage::Database { database, message },
            ..
        } if message.contains("Permission denied") => {
            format!("cannot open the {database} database: {message}")
        }
        _ => return error.into(),
    };
    let user = rustix::process::geteuid().as_raw();
    let remedy = if data_dir.is_dir() {
        format!(
            "uid {user} must be able to write to data_dir and all files in it. If the node has run as another user, \
             run `chown -R {user}` on {} and on the node's disks",
            data_dir.display()
        )
    } else {
        format!("set data_dir to a directory that uid {user} can write to")
    };
    format!("{cause}; {remedy}. Under systemd, the directory must be in the unit's ReadWritePaths").into()
}

/// The checks that run only when this node is about to create a cluster.
struct FoundingCheck {
    existing: ExistingClusterCheck,
    /// Why the configuration is unfit for a new cluster.
    refusal: Option<String>,
}

impl Witness for FoundingCheck {
    fn objection(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move { self.existing.objection().await.or_else(|| self.refusal.clone()) })
    }
}

/// Creates a cluster if there is none, and replays the log. With peers, waits until a majority is reachable.
pub(super) async fn enter_cluster(
    config: &Config,
    store: Store,
    peers: Option<Peering>,
    access: &BackendAccess,
    backends: &Arc<Backends>,
    administrator: &Administrator,
) -> Result<raft::Node, AssembleError> {
    let local = &config.node;
    let cluster_check = FoundingCheck {
        existing: ExistingClusterCheck::on_backends_of(config, access, backends),
        refusal: protection::founding_refusal(config),
    };
    let running = NodeOptions {
        compaction: compaction(&local.metadata),
        leader_wait: local
            .cluster
            .as_ref()
            .map_or(NodeOptions::default().leader_wait, |cluster| cluster.leader_wait),
        ..NodeOptions::default()
    };
    let recovery = if peers.is_some() { NO_LIMIT } else { RECOVERY_LIMIT };
    let node = match (peers, store.condition()) {
        (Some(mut peering), _) => {
            peering.join = joining::request(config, &store, &cluster_check.existing).await?;
            if peering
                .join
                .as_ref()
                .is_some_and(|join| join.addresses.is_empty())
            {
                let finding = Finding::new(Code::NodeStarting, joining::lost_metadata_problem(&local.name));
                administrator.set_startup_problems([finding.on_node(local.name.as_str())]);
            }
            peering.witness = Some(Arc::new(cluster_check));
            store.join_peers(peering, running).await?
        }
        (None, Condition::Pristine) => match cluster_check.objection().await {
            Some(why) => return Err(Failure::ForOperator(why).into()),
            None => store.bootstrap(running).await?,
        },
        (None, Condition::HalfBootstrapped(_)) => store.bootstrap(running).await?,
        (None, Condition::Member(_)) => store.start(running).await?,
    };
    administrator.startup_revocations.lock().state = Some(node.handle());
    // Until the jobs run, no learner is known to be able to serve.
    node.handle().set_serving(BTreeSet::new());
    let publish_problems = async {
        loop {
            let findings = node.handle().findings().into_iter();
            administrator.set_startup_problems(
                findings.map(|found| Finding::new(found.code, found.what).on_node(&found.node)),
            );
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::select! {
        recovered = node.wait_until_recovered(recovery) => recovered?,
        () = publish_problems => {}
    }
    administrator.set_startup_problems([]);
    administrator.startup_revocations.lock().awaits_replay = false;
    Ok(node)
}

pub(super) fn compaction(metadata: &MetadataConfig) -> CompactionLimits {
    CompactionLimits {
        snapshot_entries: metadata.snapshot_entries,
        snapshot_bytes: metadata.snapshot_size,
        snapshot_interval: metadata.snapshot_interval,
        keep_entries: metadata.log_entries,
        keep_bytes: metadata.log_size,
        check_interval: metadata.check_interval,
        ..CompactionLimits::default()
    }
}

/// Creates the fatal error handler. It logs the cause and signals the process to exit without waiting for other tasks.
pub(super) fn fatal() -> (Fatal, watch::Receiver<Option<Failure>>) {
    let (sender, receiver) = watch::channel(None);
    let fatal = Fatal::with(move |cause| {
        tracing::error!(%cause, "fatal error; the process cannot continue");
        sender.send_replace(Some(fatal_startup::failure(cause)));
    });
    (fatal, receiver)
}

/// Runs `work`, but returns a fatal metadata error as soon as one occurs. Otherwise `work` would wait in vain and
/// report a misleading timeout.
pub(super) async fn unless_failed<T>(
    mut failed: watch::Receiver<Option<Failure>>,
    work: impl Future<Output = Result<T, AssembleError>>,
) -> Result<T, AssembleError> {
    let cause = async move {
        let found = failed.wait_for(Option::is_some).await.map(|cause| cause.clone());
        match found {
            Ok(Some(failure)) => failure,
            // The sender was dropped without an error.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        cause = cause => Err(cause.into()),
        result = work => result,
    }
}

/// Registers this node's address and name with the cluster. The name can have changed while the node ran alone.
pub(super) async fn introduce(
    metadata: &Metadata,
    local: &NodeConfig,
    identity: &Identity,
) -> Result<(), AssembleError> {
    let Some(cluster) = &local.cluster else {
        return Ok(());
    };
    let own = metadata.handle().identity().clone();
    let nodes = queries::nodes(&metadata.local())?;
    let known = nodes.iter().find(|(node, _)| *node == own.node);
    let is_known = known
        .is_some_and(|(_, record)| record.name == local.name && record.address == cluster.advertise_addr);
    // Other nodes may run an earlier release, which cannot decode the command.
    if is_known || (!identity.feature_level.has(Feature::NodeAddresses) && nodes.len() > 1) {
        return Ok(());
    }
    let register = Command::RegisterNode(RegisterNode {
        name: local.name.clone(),
        disk: own.disk,
        address: cluster.advertise_addr.clone(),
    });
    match metadata.execute(register).await? {
        Outcome::NodeRegistered(node) if node == own.node => Ok(()),
        outcome => {
            let mut why = "the cluster rejected this node's name and address".to_owned();
            if let Outcome::Rejected(rejection) = outcome {
                why = format!("{why} ({})", rejection.variant_name());
            }
            let why = format!("{why}: check `node_name` against `holdfast admin cluster nodes list`");
            Err(Failure::ForOperator(why).into())
        }
    }
}

/// Opens a session, retrying until there is a leader.
pub(super) async fn open_session(handle: &MetadataHandle) -> Result<Session, OpenSessionError> {
    loop {
        match Session::open(handle, SessionOptions::of(handle)).await {
            Err(OpenSessionError::NoAnswer(error)) => {
                tracing::warn!(%error, "cannot open a session yet: no leader");
            }
            opened => return opened,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_access_names_data_dir_and_the_remedy() {
        let folder = tempfile::tempdir().unwrap();
        let missing = folder.path().join("missing");
        let failed = |kind: ErrorKind| raft::Error::Io {
            action: "create",
            path: missing.clone(),
            source: kind.into(),
        };
        let unreadable = raft::Error::Damaged {
            path: folder.path().to_owned(),
            damage: Damage::Database {
                database: "log",
                message: "IO error: While opening a file: CURRENT: Permission denied".to_owned(),
            },
        };
        for (error, data_dir, remedy) in [
            (
                failed(ErrorKind::ReadOnlyFilesystem),
                missing.as_path(),
                "set data_dir",
            ),
            (failed(ErrorKind::PermissionDenied), folder.path(), "chown -R"),
            (unreadable, folder.path(), "chown -R"),
        ] {
            let message = with_remedy(error, data_dir).to_string();
            assert!(
                message.contains(remedy) && !message.contains("restore"),
                "{message}"
            );
        }
        assert!(with_remedy(failed(ErrorKind::StorageFull), &missing).is::<raft::Error>());
    }
}
