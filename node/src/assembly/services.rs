//! Startup steps: build the S3 and admin services, and start the background tasks.

use std::sync::Arc;

use api_s3::s3::{Limits, RequestObserver, S3Config, S3Options, S3Service, ServerSideEncryption};
use http::uri::Scheme;
use node_admin::AdminService;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::stores::ConfiguredStores;
use node_cluster::backup::Backup;
use node_cluster::backup::shipper::Shipper;
use node_cluster::settings::logins;
use node_cluster::settings::managed::{LoadedConfig, keep_saved};
use node_common::findings::Code;
use node_config::{Config, EncryptionMode};
use node_identity::oidc::Providers;
use node_identity::secret;
use node_identity::sts::Sts;
use node_storage::jobs::{BackgroundTasks, Schedule};
use node_storage::objects::Gateway;
use parking_lot::Mutex;

use super::context::Context;
use super::data_path::DataPath;
use super::gauges::{GaugeParts, Gauges};
use super::sizes::Sizes;

impl Context<'_> {
    pub(super) fn s3_service(
        &self,
        data: &DataPath,
        observer: Arc<dyn RequestObserver>,
        oidc: Arc<Providers>,
    ) -> S3Service<Gateway> {
        let config = S3Config {
            domain: self.settings.domain.clone(),
            region: self.settings.region.clone(),
            scheme: if self.local.server.tls.is_some() {
                Scheme::HTTPS
            } else {
                Scheme::HTTP
            },
            host_id: self.local.name.to_string(),
            token_key: secret::token_key(&self.agreement.secret),
            encryption: match self.settings.encryption.mode {
                EncryptionMode::On => ServerSideEncryption::Always,
                EncryptionMode::Off => ServerSideEncryption::NotAlways,
            },
            limits: Limits {
                max_put: self.settings.max_object_size,
                document_memory: Sizes::of(self.local).documents,
                ..Limits::default()
            },
            options: S3Options {
                presigned_v2: self.local.server.presigned_v2,
                header_v2: self.local.server.header_v2,
            },
        };
        let observer = self.backends.usage().clients.counting(observer);
        S3Service::new(data.gateway.clone(), config, data.bodies.clone(), observer)
            .with_sts(Arc::new(Sts::new(data.gateway.clone(), oidc)))
    }

    pub(super) fn admin_service(
        &self,
        data: &DataPath,
        config: &LoadedConfig,
        backup: Backup,
        oidc: Arc<Providers>,
        access: BackendAccess,
    ) -> AdminService {
        AdminService {
            access,
            config: Arc::clone(config),
            census: Default::default(),
            last_catalog_sync: Default::default(),
            stores: Arc::<ConfiguredStores>::clone(&data.stores),
            reader: Arc::clone(&data.reader),
            gateway: data.gateway.clone(),
            legacy_objects: self.local.has_database.then(Default::default),
            backup,
            oidc,
            metadata: self.metadata.clone(),
            identity: self.identity.clone(),
            agreement: Arc::clone(&self.agreement),
            keys: Arc::clone(&data.keys),
            backends: Arc::clone(&self.backends),
            local_status: Arc::clone(&self.local_status),
        }
    }

    /// Returns `None` if the file turns automatic backups off.
    pub(super) fn backup_shipper(&self, backup: &Backup) -> Option<Arc<Shipper>> {
        self.local.backup.enabled.then(|| {
            self.local_status.job_status.declare(
                node_cluster::backup::position::JOB,
                node_storage::jobs::AfterRecovery::Limited,
            );
            Arc::new(Shipper {
                backup: backup.clone(),
                markers: Arc::clone(&self.markers),
                backends: Arc::clone(&self.backends),
                identity: self.identity.clone(),
                status: Arc::clone(&self.local_status),
                config: self.local.backup.clone(),
                log: self.local.metadata.clone(),
                progress: Default::default(),
                ledger: Default::default(),
            })
        })
    }

    pub(super) fn start_gauges(&self, data: &DataPath) -> Gauges {
        Gauges::start(GaugeParts {
            metadata: self.metadata.clone(),
            keys: Arc::clone(&data.keys),
            backends: Arc::clone(&self.backends),
            budget: self.budget.clone(),
            local_status: Arc::clone(&self.local_status),
        })
    }

    pub(super) fn loaded_config(&self) -> LoadedConfig {
        LoadedConfig::new(Mutex::new(Config {
            node: self.local.clone(),
            cluster: self.own.clone(),
        }))
    }

    /// Starts automatic backups, and the upkeep of markers and local files.
    pub(super) fn start_upkeep(
        &self,
        tasks: &mut BackgroundTasks,
        config: &LoadedConfig,
        shipper: Option<Arc<Shipper>>,
        schedule: Schedule,
    ) {
        if schedule == Schedule::Timed {
            tasks.spawn(Arc::clone(&self.markers).task());
            if let Some(shipper) = shipper {
                tasks.spawn(shipper.task());
            }
            tasks.spawn(node_cluster::ballast::keep(self.local.data_dir.clone()));
        }
        let data_dir_problem = self.own.file.data_dir_warning.as_ref().map(ToString::to_string);
        self.local_status
            .set_problem(Code::DataDirDefault, data_dir_problem);
        self.local_status
            .set_logins(logins::fingerprints(self.local, &self.agreement.secret));
        if self.own.file.is_managed() {
            tasks.spawn(keep_saved(Arc::clone(&self.agreement), Arc::clone(config)));
        }
    }
}
