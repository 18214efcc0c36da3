//! The recovery kit, and whether the last one is out of date.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use api_admin::AdminCaller;
use api_admin::proto::{RecoveryKit, RecoveryKitReceipt};
use node_cluster::enrollment::bundle::{Bundle, CA_CERTIFICATE, CA_KEY, REVOKED};
use node_cluster::replacement::Held;
use node_common::audit;
use node_config::tls::shut_out::without_replaced;
use node_config::{ClusterSettings, Fingerprint, KitSelections};
use node_crypto::Purpose;
use node_server::lifecycle::AssembleError;
use raft_machine::{job_rows, queries, secrets};
use raft_types::rules::JobRow;
use raft_types::secrets::{ChangeSecrets, Phase, Step};
use raft_types::{Feature, Outcome};

use super::failed;
use crate::base::error::Error;
use crate::base::old_formats::{v0_6, v0_7};
use crate::base::service::{AdminService, require};
use crate::handlers::settings::refused;

/// What a kit depends on. Its fingerprint has [`PART_BYTES`] for each. Append new parts, because stored rows have fewer.
const PARTS: [&str; 11] = [
    // Includes the targets of events and the storage classes, so only release 0.7.0 compares it.
    "the settings",
    "the nodes",
    "the master key",
    "the CA",
    "the backends' credentials",
    "the node that wrote it",
    "this node's backend credentials",
    "encryption.vault",
    "encryption.previous_keys",
    "the settings",
    CLASSES,
];
/// The one part that matters only to a recovery without a backup.
pub(crate) const CLASSES: &str = "the storage classes";
/// The part with the essential settings. The next one covers them together with the storage classes.
const ESSENTIAL: usize = 9;
/// The parts that every release has written.
const MIN_PARTS: usize = 4;
/// The parts between this one and [`ESSENTIAL`] come from the writer's own file, which may differ from those of the other nodes.
const WRITER: usize = 5;
const PART_BYTES: usize = 8;

/// The keys that a replacement is about to make current. A kit restores as if it had.
#[derive(Default)]
struct Pending {
    files: BTreeMap<String, String>,
    master: Option<String>,
}

impl AdminService {
    pub(super) async fn recovery_kit(&self, admin: &AdminCaller) -> Result<RecoveryKit, Error> {
        self.query(|tables| require(tables, Feature::JobControl)).await?;
        let pending = self.pending_keys().await.map_err(failed)?;
        // First, so that a change in between leaves the kit marked as out of date.
        let mut receipt = RecoveryKitReceipt {
            fingerprint: hex::encode(self.kit_fingerprint(&pending).await?),
            ..RecoveryKitReceipt::default()
        };
        let mut bundle = self.bundle().await?;
        bundle.files.extend(pending.files);
        receipt.replacement = bundle.replacement().unwrap_or_default();
        let marks = secrets::marks(&self.metadata.local())?;
        if !marks.is_empty() {
            bundle.files.insert(REVOKED.to_owned(), marks.join("\n"));
        }
        if !bundle.files.contains_key(CA_KEY) {
            bundle.create_authority().map_err(failed)?;
        }
        let kit = RecoveryKit {
            content: bundle.to_kit().map_err(failed)?,
            receipt: Some(receipt),
            notes: self.kit_notes().await?,
        };
        audit!(WARN, "admin.recovery_kit", %admin, "admin fetched the recovery kit");
        Ok(kit)
    }

    async fn pending_keys(&self) -> Result<Pending, AssembleError> {
        let row = secrets::replacement(&self.metadata.local())?;
        let Some(row) = row.filter(|row| (Phase::Kit..=Phase::Switch).contains(&row.phase)) else {
            return Ok(Pending::default());
        };
        let held = Held::of(&self.config.lock().node)?;
        let domain = self.keys.masters.domain;
        held.with(move |held| {
            Ok(Pending {
                files: held.files_after(row.plan.id)?,
                master: held.master_of(row.plan.id, domain)?,
            })
        })
        .await
    }

    /// Fails if the key files no longer hold the keys in use.
    pub(crate) async fn bundle(&self) -> Result<Bundle, Error> {
        let config = self.config.lock().clone();
        let cluster = self.agreement.describe(&config.cluster).map_err(refused)?;
        let domain = self.keys.masters.domain;
        let read = raft_time::spawn_blocking(move || {
            let masters = node_identity::master_keys::load(&config.node, domain)?;
            let secret = node_identity::secret::of_earlier_incarnation(&config.node)?;
            Ok::<_, AssembleError>((Bundle::of(&config, cluster)?, masters, secret))
        });
        let (bundle, masters, secret) = read.await.map_err(failed)?.map_err(failed)?;
        if self.keys.masters.primary().is_some() || self.keys.locked() > 0 {
            let keys = Arc::clone(&self.keys);
            let checked = raft_time::spawn_blocking(move || keys.masters.check(&masters));
            checked.await.map_err(failed)?.map_err(failed)?;
        }
        if secret.mac(Purpose::Backups, b"") != self.agreement.secret.mac(Purpose::Backups, b"") {
            return Err(failed(
                "this node's cluster secret file has changed since it started; restore the file",
            ));
        }
        Ok(bundle)
    }

    /// Records a stored kit, and lets the replacement whose keys it holds continue.
    pub(super) async fn confirm_kit(&self, receipt: &RecoveryKitReceipt) -> Result<(), Error> {
        self.record_kit(&receipt.fingerprint).await?;
        let row = secrets::replacement(&self.metadata.local())?;
        if let Some(row) = row
            && row.phase == Phase::Kit
            && row.plan.id.to_string() == receipt.replacement
        {
            let step = Step {
                id: row.plan.id,
                phase: Phase::Kit,
                node: self.config.lock().node.name.clone(),
            };
            // A rejection means that the replacement no longer waits for a kit.
            let completed = self
                .metadata
                .execute(ChangeSecrets::Complete(step).command())
                .await;
            completed?;
        }
        Ok(())
    }

    async fn record_kit(&self, fingerprint: &str) -> Result<(), Error> {
        let to = hex::decode(fingerprint)
            .ok()
            .filter(|bytes| is_fingerprint(bytes) && bytes.len() <= PARTS.len() * PART_BYTES);
        let to =
            to.ok_or_else(|| Error::Invalid("this is not the fingerprint of a recovery kit".to_owned()))?;
        let row = self.query(|tables| {
            require(tables, Feature::JobControl)?;
            Ok(job_rows::record(tables, JobRow::RecoveryKit)?)
        });
        let command = JobRow::RecoveryKit.compare_and_set(row.await?.cursor, to.into());
        match self.metadata.execute(command).await? {
            Outcome::Done => Ok(()),
            _ => Err(Error::Changed(
                "another kit was recorded at the same time; retry".to_owned(),
            )),
        }
    }

    /// What has changed since the last kit; `None` if none was written.
    pub(crate) async fn changed_since_kit(&self) -> Result<Option<Vec<&'static str>>, Error> {
        let recorded = job_rows::read(&self.metadata.local(), JobRow::RecoveryKit, |value| {
            if is_fingerprint(&value) {
                Ok(value)
            } else {
                Err(())
            }
        });
        let Some(recorded) = recorded? else {
            return Ok(None);
        };
        // A node that lacks the pending keys reports that itself.
        let pending = self.pending_keys().await.unwrap_or_default();
        let current = self.kit_fingerprint(&pending).await?;
        let mut changed = Vec::from_iter(self.changed_settings(&recorded)?);
        changed.extend(changed_parts(&recorded, &current));
        Ok(Some(changed))
    }

    /// Names the settings if essential ones have changed since the kit, or else the storage classes if those have.
    fn changed_settings(&self, recorded: &[u8]) -> Result<Option<&'static str>, Error> {
        let current = self.settings_fingerprints()?;
        let parts: Vec<_> = recorded.chunks(PART_BYTES).collect();
        let is_recorded = |index: usize, fingerprint: &[u8; 32]| {
            self.kit_mac(hex::encode(fingerprint).as_bytes())
                .starts_with(parts[index])
        };
        let (has_classes, has_essential) = if parts.len() > ESSENTIAL + 1 {
            (
                is_recorded(ESSENTIAL + 1, &current.without_events.0),
                is_recorded(ESSENTIAL, &current.essential.0),
            )
        } else {
            let of_v0_6 = v0_6::kit_settings(&self.metadata.local())?;
            let is_first = |fingerprint: &[u8; 32]| is_recorded(0, fingerprint);
            (
                v0_7::kit_with_classes(&current)
                    .iter()
                    .chain(&of_v0_6)
                    .any(is_first),
                v0_7::kit_without_classes(&current).iter().any(is_first),
            )
        };
        Ok(match (has_classes, has_essential) {
            (true, _) => None,
            (false, true) => Some(CLASSES),
            (false, false) => Some(PARTS[ESSENTIAL]),
        })
    }

    /// A restore takes the omitted settings from the backup. A recovery that cannot warns that they may be outdated.
    fn settings_fingerprints(&self) -> Result<KitSelections<Fingerprint>, Error> {
        let settings = self.current_settings()?;
        Ok(settings.kit_fingerprints(|statement| self.kit_mac(statement)))
    }

    /// The backends' secrets in the cluster's settings, and those that only this node's file adds.
    fn backend_credentials(&self) -> Result<(String, String), Error> {
        let list = |settings: &ClusterSettings| {
            let mut all = settings.credentials();
            all.retain(|(path, _)| path.starts_with("backends["));
            BTreeSet::from_iter(
                all.iter()
                    .map(|(path, secret)| format!("{path} {}\n", secret.expose())),
            )
        };
        let settings = self.current_settings()?;
        let own = self.config.lock().cluster.clone();
        let shared = list(&settings);
        let added = &list(&settings.with_credentials_of(&own).map_err(failed)?) - &shared;
        Ok((String::from_iter(shared), String::from_iter(added)))
    }

    /// How a restore from this node's kit reaches Vault.
    async fn vault_access(&self) -> String {
        let file = Arc::clone(&self.config.lock().cluster.file);
        let vault = &file.node_keys["encryption"]["vault"];
        let keys = [
            "address",
            "token",
            "token_file",
            "namespace",
            "mount_path",
            "key_name",
        ];
        let mut access = keys.map(|key| vault[key].to_string()).concat();
        if let Some(path) = vault["ca_cert"].as_str() {
            let authority = raft_time::host::fs(std::fs::read_to_string, PathBuf::from(path)).await;
            access.push_str(&authority.unwrap_or_default());
        }
        access
    }

    /// After a rotation and back, only these show that a kit lacks a key. The held keys would not do, because a
    /// replacement adds to them after its kit is written.
    async fn configured_previous_keys(&self) -> String {
        let listed = self.config.lock().cluster.file.node_keys["encryption"]["previous_keys"].clone();
        let mut keys: Vec<String> = serde_json::from_value(listed).unwrap_or_default();
        for key in &mut keys {
            // By content, because a machine that is set up from the kit has other paths.
            if let Some(path) = key.strip_prefix("file:").map(PathBuf::from) {
                *key = hex::encode(raft_time::host::fs(std::fs::read, path).await.unwrap_or_default());
            }
        }
        keys.sort();
        keys.join("\n")
    }

    async fn kit_fingerprint(&self, pending: &Pending) -> Result<Vec<u8>, Error> {
        let authority = match self.cluster_config() {
            Ok(cluster) => raft_time::host::fs(std::fs::read_to_string, cluster.tls.ca_file)
                .await
                .unwrap_or_default(),
            Err(_) => String::new(),
        };
        let vault = self.vault_access().await;
        let previous_keys = self.configured_previous_keys().await;
        let (shared_credentials, own_credentials) = self.backend_credentials()?;
        let view = self.metadata.local();
        let settings = self.settings_fingerprints()?;
        let nodes = queries::nodes(&view)?;
        let mut nodes: Vec<_> = nodes
            .iter()
            .map(|(_, node)| format!("{} {}", node.name, node.address))
            .collect();
        nodes.sort();
        let parts: [String; PARTS.len()] = [
            hex::encode(settings.all.0),
            nodes.join(" "),
            pending
                .master
                .clone()
                .or_else(|| self.keys.masters.primary())
                .unwrap_or_default(),
            without_replaced(pending.files.get(CA_CERTIFICATE).unwrap_or(&authority)),
            shared_credentials,
            self.access.own.to_string(),
            own_credentials,
            vault,
            previous_keys,
            hex::encode(settings.essential.0),
            hex::encode(settings.without_events.0),
        ];
        let macs = parts.iter().map(|part| self.kit_mac(part.as_bytes()));
        Ok(macs.flat_map(|mac| mac.into_iter().take(PART_BYTES)).collect())
    }

    fn kit_mac(&self, bytes: &[u8]) -> [u8; 32] {
        self.agreement.secret.mac(Purpose::Fingerprints, bytes)
    }
}

fn is_fingerprint(bytes: &[u8]) -> bool {
    bytes.len() >= MIN_PARTS * PART_BYTES && bytes.len().is_multiple_of(PART_BYTES)
}

/// Compares the parts other than the settings.
fn changed_parts(recorded: &[u8], current: &[u8]) -> Vec<&'static str> {
    let pairs = recorded.chunks(PART_BYTES).zip(current.chunks(PART_BYTES));
    pairs
        .enumerate()
        .take(ESSENTIAL)
        .skip(1)
        .filter(|(_, (old, new))| old != new)
        .take_while(|(index, _)| *index != WRITER)
        .map(|(index, _)| PARTS[index])
        .collect()
}

#[cfg(test)]
mod tests {
    use node_config::{Config, FileSource, Loader};
    use node_storage::testing::World;
    use serde_json::json;

    use super::*;

    fn with_token(token: &str) -> Config {
        let yaml = format!(
            "backends: [{{name: memory-1, type: memory}}]\n\
             encryption: {{enabled: false, vault: {{address: 'https://vault.test', key_name: k, token: {token}}}}}"
        );
        Loader::new().text("test", &yaml).load().unwrap().config
    }

    #[tokio::test]
    async fn new_credentials_and_previous_keys_outdate_the_kit() {
        let world = Box::pin(World::new()).await;
        let service = crate::tests::admin_service(&world);
        let yaml = "backends: [{name: memory-1, type: memory}, \
                    {name: cloud, endpoint: 'https://s3.test', bucket: b, access_key_id: ID, secret_access_key: old}]";
        let own = Loader::new().text("test", yaml).load().unwrap().config.cluster;
        let mut cluster_keys = own.file.cluster_keys.clone();
        Box::pin(service.agreement.reach(&own)).await.unwrap();
        service.config.lock().cluster = own;
        let pending = Pending::default();
        let recorded = service.kit_fingerprint(&pending).await.unwrap();

        cluster_keys["backends"][1]["secret_access_key"] = "new".into();
        service.config.lock().cluster.file = Arc::new(FileSource {
            node_keys: json!({"encryption": {"previous_keys": ["seed:an-earlier-seed"]}}),
            cluster_keys: cluster_keys.clone(),
            ..FileSource::default()
        });
        let current = service.kit_fingerprint(&pending).await.unwrap();
        assert_eq!(
            changed_parts(&recorded, &current),
            ["this node's backend credentials", "encryption.previous_keys"]
        );

        let share = service
            .agreement
            .edit(|json| node_config::merge(json, &cluster_keys));
        Box::pin(share).await.unwrap();
        let current = service.kit_fingerprint(&pending).await.unwrap();
        assert!(changed_parts(&recorded, &current).contains(&"the backends' credentials"));
    }

    #[tokio::test]
    async fn limits_and_prices_do_not_outdate_the_kit() {
        let world = Box::pin(World::new()).await;
        let service = crate::tests::admin_service(&world);
        let yaml = "backends: [{name: memory-1, type: memory, quota_bytes: 1GiB}]";
        let own = Loader::new().text("test", yaml).load().unwrap().config.cluster;
        Box::pin(service.agreement.reach(&own)).await.unwrap();
        let whole = hex::encode(service.agreement.fingerprint(&own).0);
        service.config.lock().cluster = own;
        let fingerprint = service.kit_fingerprint(&Pending::default()).await.unwrap();
        let mut released = fingerprint[..ESSENTIAL * PART_BYTES].to_vec();
        released[..PART_BYTES].copy_from_slice(&service.kit_mac(whole.as_bytes())[..PART_BYTES]);
        for recorded in [released, fingerprint] {
            Box::pin(service.record_kit(&hex::encode(recorded)))
                .await
                .unwrap();
            assert_eq!(service.changed_since_kit().await.unwrap(), Some(Vec::new()));
        }

        for (key, value, changed) in [
            ("quota_bytes", json!("2GiB"), ""),
            (
                "request_limits",
                json!([{"name": "class_a", "limit": 900_000}]),
                "",
            ),
            ("price", json!({"egress_gb": 0.09}), ""),
            ("domain", json!("home"), "the settings"),
        ] {
            let edit = service
                .agreement
                .edit(|json| json["backends"][0][key] = value.clone());
            Box::pin(edit).await.unwrap();
            let found = service.changed_since_kit().await.unwrap().unwrap();
            assert_eq!(found.concat(), changed, "{key}");
        }
    }

    #[tokio::test]
    async fn webhooks_keep_the_kit_current_and_classes_are_named_apart() {
        let replica = json!({"name": "dr", "type": "s3", "endpoint": "https://dr.test", "access_key_id": "ID",
            "secret_access_key": "secret", "grants": [{"bucket": "photos", "destination": "copy"}]});
        let webhook = json!({"name": "hook", "type": "webhook", "endpoint": "https://hooks.test/a"});
        // The second kit is one of release 0.7.0.
        for parts in [PARTS.len(), ESSENTIAL] {
            let world = Box::pin(World::new()).await;
            let service = crate::tests::admin_service(&world);
            let yaml = format!("backends: [{{name: memory-1, type: memory}}]\ntargets: [{replica}]");
            let own = Loader::new().text("test", &yaml).load().unwrap().config.cluster;
            Box::pin(service.agreement.reach(&own)).await.unwrap();
            service.config.lock().cluster = own;
            let fingerprint = service.kit_fingerprint(&Pending::default()).await.unwrap();
            let recorded = hex::encode(&fingerprint[..parts * PART_BYTES]);
            Box::pin(service.record_kit(&recorded)).await.unwrap();

            for (key, value, changed) in [
                ("targets", json!([webhook, replica]), ""),
                (
                    "notifications",
                    json!({"endpoints": [{"url": "https://hooks.test/b", "events": ["*"]}]}),
                    "",
                ),
                (
                    "storage_classes",
                    json!([{"name": "STANDARD_IA", "backends": ["memory-1"]}]),
                    CLASSES,
                ),
                ("targets", json!([webhook]), "the settings"),
            ] {
                let edit = service.agreement.edit(|json| json[key] = value.clone());
                Box::pin(edit).await.unwrap();
                let found = service.changed_since_kit().await.unwrap().unwrap();
                assert_eq!(found.concat(), changed, "{key} with {parts} parts");
            }
        }
    }

    #[tokio::test]
    async fn a_new_vault_token_outdates_only_this_nodes_kit() {
        let world = Box::pin(World::new()).await;
        let service = crate::tests::admin_service(&world);
        let first = with_token("the-first-token").cluster;
        Box::pin(service.agreement.reach(&first)).await.unwrap();
        service.config.lock().cluster = first;
        let own = service.kit_fingerprint(&Pending::default()).await.unwrap();
        let released = own[..MIN_PARTS * PART_BYTES].to_vec();
        let mut of_another_node = own.clone();
        of_another_node[WRITER * PART_BYTES] ^= 1;

        service.config.lock().cluster = with_token("the-second-token").cluster;
        for (recorded, changed) in [(own, "encryption.vault"), (released, ""), (of_another_node, "")] {
            Box::pin(service.record_kit(&hex::encode(recorded)))
                .await
                .unwrap();
            assert_eq!(
                service.changed_since_kit().await.unwrap().unwrap().concat(),
                changed
            );
        }
    }
}
