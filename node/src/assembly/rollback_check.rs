//! Startup step: keep a cluster out of service whose metadata is older than its backends.
//!
//! It precedes the agreement on the settings. A newer configuration file would otherwise add its buckets and backends to
//! the old metadata, under ids that the later history has used.

use std::sync::Arc;

use api_admin::proto::ClusterStatus;
use node_admin::Administrator;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::standalone_disk;
use node_cluster::backup::Backup;
use node_cluster::backup::markers::{Location, MarkerKeeper};
use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::storage_policy;
use node_common::findings::{Code, Finding};
use node_config::{ClusterSettings, Config};
use node_server::lifecycle::AssembleError;
use node_storage::metadata::Metadata;
use node_storage::replicas::Backends;
use raft_machine::{Fault, queries};
use raft_types::records::Identity;

pub(super) struct RollbackCheck<'a> {
    pub(super) config: Config,
    pub(super) identity: &'a Identity,
    pub(super) agreement: &'a Agreement,
    pub(super) access: &'a BackendAccess,
    pub(super) backends: &'a Arc<Backends>,
    pub(super) administrator: &'a Administrator,
}

impl RollbackCheck<'_> {
    /// Does not return while the cluster is halted.
    pub(super) async fn pass(mut self) -> Result<Arc<MarkerKeeper>, AssembleError> {
        let metadata = &self.agreement.metadata;
        standalone_disk::resolve_offline(&mut self.config);
        // The agreement reports settings that cannot be read.
        let stored = self.agreement.present().ok().map(|(_, settings)| settings);
        let stored = stored.as_ref().unwrap_or(&self.config.cluster);
        self.access.follow(&metadata.local())?;
        // The check's requests count against the budgets.
        self.backends.usage().connect(metadata);
        self.backends
            .set_policy(storage_policy(stored, &self.config.node.name));

        let backup = Backup::new(metadata.clone(), Arc::clone(&self.agreement.secret));
        let mut keeper =
            MarkerKeeper::new(backup, Arc::clone(self.backends), self.config.node.backup.enabled);
        keeper.check_at_start(&self.locations(stored)).await?;
        wait_while_halted(&keeper, metadata, self.identity, self.administrator).await?;
        keeper.begin_wait(self.config.node.cold_start_wait).await?;
        Ok(Arc::new(keeper))
    }

    /// The file and the stored settings may each have a provider's valid key, so both are tried. A directory is where
    /// the file says, because the stored path of a copied folder leads to the original.
    fn locations(&self, stored: &ClusterSettings) -> Vec<Location> {
        let file = &self.config.cluster;
        let mut locations = Vec::new();
        for settings in &file.backends {
            locations.push(Location {
                settings: settings.clone(),
                access: self.access.clone(),
            });
        }
        if self
            .agreement
            .at_level(file)
            .is_ok_and(|file| self.agreement.fingerprint(stored) == self.agreement.fingerprint(&file))
        {
            return locations;
        }
        let mut access = self.access.clone();
        access.secrets = stored.credentials.clone();
        for settings in &stored.backends {
            let is_in_file = file.backends.iter().any(|other| other.name == settings.name);
            if !is_in_file || settings.kind.is_provider() {
                locations.push(Location {
                    settings: settings.clone(),
                    access: access.clone(),
                });
            }
        }
        locations
    }
}

/// Answers `status` with the conflict meanwhile.
pub(super) async fn wait_while_halted(
    keeper: &MarkerKeeper,
    metadata: &Metadata,
    identity: &Identity,
    administrator: &Administrator,
) -> Result<(), Fault> {
    let report = |problem: &str| administrator.set_halted(status(metadata, identity, problem).ok());
    keeper.wait_while_halted(report).await?;
    administrator.set_halted(None);
    Ok(())
}

fn status(
    metadata: &Metadata,
    identity: &Identity,
    problem: &str,
) -> Result<(ClusterStatus, Vec<Finding>), Fault> {
    let leadership = metadata.leadership();
    let nodes = queries::nodes(&metadata.local())?;
    let leader = nodes.iter().find(|(id, _)| Some(*id) == leadership.leader);
    let mut findings = vec![Finding::new(Code::MetadataConflict, problem)];
    for found in metadata.handle().findings() {
        findings.push(Finding::new(found.code, found.what).on_node(&found.node));
    }
    let status = ClusterStatus {
        cluster: identity.cluster.to_string(),
        incarnation: identity.incarnation.counter.0,
        feature_level: identity.feature_level.0,
        answered_by: metadata.handle().identity().name.to_string(),
        leader: leader.map(|(_, node)| node.name.to_string()),
        term: leadership.term,
        ..ClusterStatus::default()
    };
    Ok((status, findings))
}
