//! Admin requests against a single node, and status reports for multiple nodes.

mod accounts;
mod alerts;
mod backend_edits;
mod buckets;
mod budgets;
mod census;
mod classes;
mod confirm_time;
mod costs;
mod diagnosis;
mod draining;
mod explain;
mod findings;
mod history;
mod incidents;
mod inventory;
mod jobs;
mod kept_replicas;
mod providers;
mod questions;
mod quotas;
mod reach;
mod rechecks;
mod replication;
mod reservations;
mod sample;
mod settings;
mod sign_on;
mod status;
mod targets;
mod task_findings;
mod teams;
mod upgrade;
mod users;

use std::sync::Arc;

use node_cluster::attachment::access::BackendAccess;
use node_cluster::backup::Backup;
use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::validator::SettingsValidator;
use node_config::{ClusterSettings, Loader};
use node_crypto::ClusterSecret;
use node_storage::testing::{World, bytes};

use crate::{AdminService, Administrator};

/// The admin service of a test node.
pub(crate) fn admin_service(world: &World) -> AdminService {
    let secret = bytes(1, 32);
    let secret = Arc::new(ClusterSecret::new(secret.as_ref().try_into().unwrap()).unwrap());
    let file = node_config::Loader::new().text(
        "test",
        "backends: [{name: memory, type: memory}]\nbackup: {enabled: false}",
    );
    let config = file.load().unwrap().config;
    AdminService {
        access: BackendAccess::new(&config).unwrap(),
        config: Arc::new(config.into()),
        census: Default::default(),
        last_catalog_sync: Default::default(),
        reader: Arc::clone(&world.gateway.parts.reader),
        stores: Arc::clone(&world.gateway.parts.stores),
        gateway: world.gateway.clone(),
        legacy_objects: None,
        oidc: Arc::default(),
        metadata: world.metadata.clone(),
        identity: world.identity.clone(),
        agreement: Arc::new(Agreement {
            metadata: world.metadata.clone(),
            node: world.handle().identity().node,
            secret: Arc::clone(&secret),
            cache: Default::default(),
            rules: SettingsValidator {
                reserved_buckets: vec!["metrics".to_owned()],
                has_master_key: false,
            },
        }),
        keys: Arc::clone(&world.keys),
        backends: Arc::clone(&world.attached),
        local_status: Arc::clone(&world.local_status),
        backup: Backup::new(world.metadata.clone(), Arc::clone(&secret)),
    }
}

/// A node with one bucket and stored settings, and its admin API.
async fn cluster() -> (World, Administrator) {
    Box::pin(cluster_of(World::new().await)).await
}

async fn cluster_of(world: World) -> (World, Administrator) {
    let service = admin_service(&world);
    let settings = file("backends: [{name: memory-1, type: memory}]");
    Box::pin(service.agreement.reach(&settings)).await.unwrap();
    let admin = Administrator::default();
    admin.open(service);
    (world, admin)
}

/// The settings of a file.
pub(crate) fn file(yaml: &str) -> ClusterSettings {
    let loaded = Loader::new().text("test", yaml).load();
    loaded
        .unwrap_or_else(|problems| panic!("{problems}"))
        .config
        .cluster
}
