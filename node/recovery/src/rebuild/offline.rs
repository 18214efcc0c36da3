//! Sets up a rebuild from the configuration of a stopped node.

use std::io::Read;

use node_cluster::settings::{agreement as settings, storage_policy};
use node_common::chain;
use node_config::Config;
use node_crypto::keys::KeyringContents;
use raft::{Store, View};
use raft_types::BackendName;
use raft_types::records::SettingsRecord;

use crate::destination::Members;
use crate::incarnation;
use crate::incarnation::Restore;
use crate::rebuild::{Choices, Forks, Progress, Rebuild, RebuildError, Rebuilt, Remains, Source};

/// The caller's part in a rebuild.
pub struct Hooks<'a> {
    /// Receives progress reports.
    pub progress: &'a dyn Fn(Progress),
    /// Receives warnings for the operator.
    pub warn: &'a dyn Fn(String),
    /// Changes the finished draft before it is committed.
    pub amend: super::Amend<'a>,
}

/// The states that a rebuild starts from.
pub struct StartingStates<'a> {
    /// The backup to rebuild on top of, if any.
    pub backup: Option<&'a Restore>,
    /// The state whose objects are brought back if they were deleted since.
    pub earlier: Option<View>,
    /// The other histories that these or any other states show.
    pub forks: Forks,
    /// When the backup's last change was made, if that is known.
    pub last_change: Option<raft_types::MillisUtc>,
}

/// Starts a new incarnation of the cluster that the configured backends belong to, in the empty data directory of
/// this node. Blocks on the disk.
///
/// # Errors
/// A member of that cluster is or may be running, or see [`Rebuild::run`].
pub async fn rebuild(
    config: &Config,
    store: Store,
    StartingStates {
        backup,
        earlier,
        forks,
        last_change,
    }: StartingStates<'_>,
    members: Members<'_>,
    choices: &Choices,
    hooks: Hooks<'_>,
) -> Result<Rebuilt, RebuildError> {
    let Config { node: local, cluster } = config;
    let master = |keyring: &KeyringContents| node_identity::master_keys::for_keyring(local, keyring);
    // A backup may list backends that are no longer configured, and the operator must account for each.
    let is_unknown = |name: &&BackendName| cluster.backends.iter().all(|settings| settings.name != **name);
    if let (None, Some(name)) = (&backup, choices.without.iter().find(is_unknown)) {
        return Err(RebuildError::UnknownBackend(name.clone()));
    }
    let remains = Remains::read(sources(config, choices).await?, choices.keyring_of, &master).await?;
    let about = backup.as_ref().map(|backup| &backup.about);
    members.check_gone(&store, local, about, remains.cluster).await?;
    let open_settings = |row: &SettingsRecord| {
        let secret = &backup.as_ref().ok_or(RebuildError::Lost("its settings"))?.secret;
        let settings = settings::open(row, secret).map_err(|error| RebuildError::Settings(chain(&error)))?;
        Ok((settings.largest_factor(), storage_policy(&settings, &local.name)))
    };
    let rebuild = Rebuild {
        remains: &remains,
        config: Some(config),
        master: &master,
        encryption: cluster.encryption.mode,
        factor: cluster.largest_factor(),
        policy: storage_policy(cluster, &local.name),
        open_settings: &open_settings,
        configured: cluster
            .backends
            .iter()
            .map(|settings| settings.name.clone())
            .collect(),
        earlier,
        forks,
        last_change,
        choices,
        address: incarnation::beginning(local, None).address,
        progress: hooks.progress,
        warn: hooks.warn,
        amend: hooks.amend,
    };
    let mut copy = backup.map(Restore::copy).transpose()?;
    let copy = copy.as_mut().map(|copy| copy as &mut dyn Read);
    rebuild.run(store, about.zip(copy)).await
}

async fn sources(config: &Config, choices: &Choices) -> Result<Vec<Source>, RebuildError> {
    let cluster = &config.cluster;
    let access = node_cluster::attachment::access::BackendAccess::new(config)
        .map_err(|error| incarnation::NewLifeError::Peers(error.into()))?;
    let mut sources = Vec::new();
    for settings in cluster
        .backends
        .iter()
        .filter(|settings| !choices.without.contains(&settings.name))
    {
        sources.push(Source::open(config, settings, &access).await?);
    }
    Ok(sources)
}
