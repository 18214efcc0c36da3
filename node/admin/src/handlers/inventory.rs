//! The `Inventory` service of `api/proto/secrets.proto`.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use api_admin::proto::inventory_server::Inventory;
use api_admin::proto::{ListSecretsRequest, MasterKey, RevokedAdmin, SecretEntry, SecretList};
use node_cluster::warnings;
use node_common::human::{counted, list_or, moment};
use node_common::{audit, chain};
use node_config::ClusterConfig;
use node_config::tls::expiry::end_of_file;
use node_config::tls::identity::{AdminName, Identity};
use node_storage::keys::KeyInventory;
use raft_machine::{named_keys, secrets};
use raft_types::named_key::NamedKeyState;
use raft_types::secrets::{ChangeSecrets, Credential, Revoke};
use raft_types::{Feature, Outcome};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

/// The certificates beside the CA that a revocation reads, and the bytes of each.
const MAX_CERTIFICATES: usize = 1000;
const MAX_CERTIFICATE_BYTES: u64 = 16 << 10;

#[tonic::async_trait]
impl Inventory for Administrator {
    async fn list_secrets(&self, _: Request<ListSecretsRequest>) -> Result<Response<SecretList>, Status> {
        let list = SecretList {
            secrets: Box::pin(self.service()?.inventory()).await?,
        };
        Ok(Response::new(list))
    }

    async fn revoke_admin(&self, request: Request<RevokedAdmin>) -> Result<Response<RevokedAdmin>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let name = request.get_ref().name.parse::<AdminName>();
        let name = name.map_err(|error| Error::Invalid(error.to_string()))?;
        service.query(|tables| require(tables, Feature::Secrets)).await?;
        let ids = vec![Credential::Admin(name.as_str()).id()];
        let revoked = service
            .metadata
            .execute(ChangeSecrets::Revoke(Revoke { ids }).command());
        match revoked.await.map_err(Error::from)? {
            Outcome::Done => {}
            other => return Err(Error::Internal(format!("unexpected outcome {other:?}")).into()),
        }
        audit!(WARN, "admin.certificate.revoke", %admin, holder = %name, "admin revoked an admin name");
        // Certificates are issued offline, so an unknown name may be right, and is revoked all the same.
        let cluster = service.config.lock().node.cluster.clone();
        let folder = cluster.and_then(|cluster| cluster.tls.ca_file.parent().map(Path::to_owned));
        let known = raft_time::spawn_blocking(move || folder.as_deref().map(admin_names)).await;
        let known = known.ok().flatten().unwrap_or_default();
        if !known.contains(name.as_str()) {
            warnings::add([format!(
                "this node has no certificate named {}, so check the spelling: a certificate with another name still \
                 works. The admin certificates beside its CA: {}",
                name.as_str(),
                list_or(&Vec::from_iter(known), "none")
            )]);
        }
        Ok(Response::new(request.into_inner()))
    }
}

impl AdminService {
    async fn key_inventory(&self) -> Result<KeyInventory, Error> {
        let keys = Arc::clone(&self.keys);
        let read = self.query(move |_| Ok(keys.masters.inventory())).await?;
        read.map_err(|error| Error::Internal(chain(&error)))
    }

    /// Every key, what depends on it, and whether it is usable.
    pub(crate) async fn inventory(&self) -> Result<Vec<SecretEntry>, Error> {
        let masters = self.key_list(None).await?.master_keys;
        let backups = self.backup_config();
        let retention = backups.retention.as_millis() as u64;
        let retained_since = backups
            .enabled
            .then(|| self.metadata.expiry_now().cutoff(retention).0);
        let mut entries: Vec<_> = masters.iter().map(|key| master(key, retained_since)).collect();
        let cluster = self.config.lock().node.cluster.clone();
        let certificates = self
            .query(move |_| Ok(cluster.as_ref().map(certificates)))
            .await?;
        let keys = self.key_inventory().await?;
        if !masters.is_empty() {
            let mut buckets = entry("bucket", "*", "active", Some("encrypted objects"));
            buckets.problem = (!keys.locked.is_empty())
                .then(|| "this node lacks their master key; configure it".to_owned());
            entries.push(buckets);
        }
        let view = self.metadata.local();
        for (name, key) in named_keys::all(&view)? {
            let objects = (key.state != NamedKeyState::Destroyed).then_some("its SSE-KMS objects");
            entries.push(entry("named", name.as_str(), key.state.name(), objects));
        }
        for (name, key) in keys.transit {
            let mut transit = entry(
                "transit",
                &key.transit_key,
                "active",
                Some(&format!("named key {name}")),
            );
            transit.problem = (!self.keys.has_share(&key))
                .then(|| "this node cannot use it; `holdfast admin status` says why".to_owned());
            entries.push(transit);
        }
        entries.extend(certificates.into_iter().flatten());
        for (key, _) in secrets::revoked(&view)? {
            let name = key.id.strip_prefix(&Credential::Admin("").id());
            entries.extend(name.map(|name| entry("admin", name, "revoked", None)));
        }
        if let Some(peer) = self.local_pair().and_then(|pair| pair.peer) {
            entries.push(entry("site-link", &peer.endpoint, "active", Some("the pair")));
        }
        let generations = counted(self.agreement.secret.generations() as u64, "generation");
        entries.push(entry(
            "cluster-secret",
            &generations,
            "active",
            Some("settings, users and backups"),
        ));
        entries.extend(self.exposed_secrets()?);
        Ok(entries)
    }

    /// The earlier keys that a kit holds, and the keys that it lacks.
    pub(crate) async fn kit_notes(&self) -> Result<Vec<String>, Error> {
        let earlier = "the kit also holds earlier master keys, which open older backups and the named keys destroyed \
                       since; write a new kit after dropping them (see `holdfast admin keys inventory`)";
        let mut notes = Vec::from_iter(self.keys.masters.has_previous().then(|| earlier.to_owned()));
        for (name, key) in self.key_inventory().await?.transit {
            notes.push(format!(
                "named key {name} also needs Transit key {} in Vault",
                key.transit_key
            ));
        }
        Ok(notes)
    }
}

fn entry(kind: &str, name: &str, state: &str, needed_by: Option<&str>) -> SecretEntry {
    let mut entry = SecretEntry {
        kind: kind.into(),
        name: name.into(),
        state: state.into(),
        ..SecretEntry::default()
    };
    entry.needed_by.extend(needed_by.map(str::to_owned));
    entry
}

fn master(key: &MasterKey, retained_since: Option<u64>) -> SecretEntry {
    let needed_by = match key.state.as_str() {
        "dropped" => None,
        "retired" if retained_since.is_some() && key.replaced_ms > retained_since => {
            Some("automatic backups, until backup.retention has passed")
        }
        _ if key.safe_to_drop => key
            .needed_by_last_backup
            .then_some("the last backup file, until the next `backups create`"),
        "retired" => Some("automatic backups, or a later version of the same key"),
        "pending" => Some("the running rotation"),
        _ => Some("bucket keys, named keys and the keyring"),
    };
    let mut entry = entry("master", &key.version.to_string(), &key.state, needed_by);
    let is_missing = key.bucket_keys > 0 && key.held_by.is_empty();
    entry.problem = is_missing.then(|| format!("no node reports holding it; configure the key {}", key.id));
    entry
}

/// The names of the admin certificates in a folder, where `pki issue` puts them by default. Blocks on the disk.
fn admin_names(folder: &Path) -> BTreeSet<String> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = files
        .map(|file| file.path())
        .filter(|path| path.extension().is_some_and(|suffix| suffix == "crt"));
    let name_in = |path: std::path::PathBuf| {
        let pem = node_config::read_text(&path, MAX_CERTIFICATE_BYTES).ok()?;
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        let name = Identity::of_admin(Some(std::slice::from_ref(&certificate))).ok()?;
        Some(name.as_str().to_owned())
    };
    paths.take(MAX_CERTIFICATES).filter_map(name_in).collect()
}

/// Blocks on the disk.
fn certificates(cluster: &ClusterConfig) -> [SecretEntry; 2] {
    [&cluster.tls.ca_file, &cluster.tls.cert_file].map(|file| {
        let end = end_of_file(file).filter(|end| *end > raft_time::since_epoch().as_secs());
        let state = end.map_or_else(
            || "unusable".to_owned(),
            |end| format!("valid until {}", moment(end * 1000)),
        );
        let mut entry = entry(
            "certificate",
            &file.to_string_lossy(),
            &state,
            Some("peer and admin connections"),
        );
        entry.problem = end
            .is_none()
            .then(|| "expired or unreadable; replace it".to_owned());
        entry
    })
}
