//! Admin requests against a single node, and status reports for multiple nodes.

mod accounts;
mod buckets;
mod classes;
mod draining;
mod explain;
mod incidents;
mod jobs;
mod local;
mod questions;
mod settings;
mod sign_on;
mod status;
mod upgrade;
mod users;

use std::sync::Arc;

use node_crypto::ClusterSecret;

use super::AdminService;
use crate::attachment::access::BackendAccess;
use crate::backup::Backup;
use crate::config::{ClusterSettings, Loader};
use crate::settings::agreement::Agreement;
use crate::settings::validator::SettingsValidator;
use crate::testing::{World, bytes};

/// The admin service of a test node.
pub(super) fn admin_service(world: &World) -> AdminService {
    let secret = bytes(1, 32);
    let secret = Arc::new(ClusterSecret::new(secret.as_ref().try_into().unwrap()).unwrap());
    let file = crate::config::Loader::new().text("test", "backends: [{name: memory, type: memory}]");
    let config = file.load().unwrap().config;
    AdminService {
        access: BackendAccess::new(&config).unwrap(),
        config: Arc::new(config.into()),
        census: Default::default(),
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

/// The settings of a file.
fn file(yaml: &str) -> ClusterSettings {
    let loaded = Loader::new().text("test", yaml).load();
    loaded
        .unwrap_or_else(|problems| panic!("{problems}"))
        .config
        .cluster
}
