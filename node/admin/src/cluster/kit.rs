//! The recovery kit, and whether the last one is out of date.

use api_admin::port::{Admin, Error};
use api_admin::proto::{RecoveryKit, RecoveryKitReceipt};
use node_cluster::enrollment::bundle::{Bundle, CA_KEY};
use node_common::audit;
use node_crypto::Purpose;
use node_server::lifecycle::AssembleError;
use raft_machine::queries;
use raft_types::commands::{ControlJob, JobChange, MoveCursor};
use raft_types::current::{Command, Feature, Outcome};

use super::failed;
use crate::service::{AdminService, fault, no_outcome, require};
use crate::settings::refused;

/// The row in `jobs` whose cursor is the fingerprint of the last kit.
const ROW: &str = "recovery-kit";
/// What a kit depends on. Its fingerprint has [`PART_BYTES`] for each.
const PARTS: [&str; 4] = ["the settings", "the nodes", "the master key", "the CA"];
const PART_BYTES: usize = 8;

impl AdminService {
    pub(super) async fn recovery_kit(&self, admin: &Admin) -> Result<RecoveryKit, Error> {
        self.query(|tables| require(tables, Feature::JobControl)).await?;
        // First, so that a change in between leaves the kit marked as out of date.
        let mut receipt = RecoveryKitReceipt::default();
        receipt.fingerprint = hex::encode(self.kit_fingerprint().await?);
        let mut bundle = self.bundle().await?;
        if !bundle.files.contains_key(CA_KEY) {
            bundle.create_authority().map_err(failed)?;
        }
        let mut kit = RecoveryKit::default();
        kit.content = bundle.to_kit().map_err(failed)?;
        kit.receipt = Some(receipt);
        kit.notes = self.kit_notes()?;
        audit!(WARN, "admin.recovery_kit", %admin, "admin fetched the recovery kit");
        Ok(kit)
    }

    /// Fails if the key files no longer hold the keys in use.
    pub(super) async fn bundle(&self) -> Result<Bundle, Error> {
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
            self.keys.masters.check(&masters).map_err(failed)?;
        }
        if secret.mac(Purpose::Fingerprints, b"") != self.agreement.secret.mac(Purpose::Fingerprints, b"") {
            return Err(failed(
                "this node's cluster secret file has changed since it started; restore the file",
            ));
        }
        Ok(bundle)
    }

    pub(super) async fn confirm_kit(&self, fingerprint: &str) -> Result<(), Error> {
        let to = hex::decode(fingerprint)
            .ok()
            .filter(|bytes| bytes.len() == PARTS.len() * PART_BYTES);
        let to =
            to.ok_or_else(|| Error::Invalid("this is not the fingerprint of a recovery kit".to_owned()))?;
        let row = self.query(|tables| {
            require(tables, Feature::JobControl)?;
            queries::job(tables, ROW).map_err(fault)
        });
        let change = JobChange::MoveCursor(MoveCursor {
            from: row.await?.cursor,
            to: to.into(),
        });
        let command = Command::ControlJob(ControlJob {
            job: ROW.to_owned(),
            change,
        });
        match self
            .metadata
            .execute(command)
            .await
            .map_err(|error| no_outcome(&error))?
        {
            Outcome::Done => Ok(()),
            _ => Err(Error::Changed(
                "another kit was recorded at the same time; retry".to_owned(),
            )),
        }
    }

    /// What has changed since the last kit; `None` if none was written.
    pub(crate) async fn changed_since_kit(&self) -> Result<Option<Vec<&'static str>>, Error> {
        let recorded = queries::job(&self.metadata.local(), ROW).map_err(fault)?.cursor;
        if recorded.is_empty() {
            return Ok(None);
        }
        let current = self.kit_fingerprint().await?;
        let pairs = recorded.chunks(PART_BYTES).zip(current.chunks(PART_BYTES));
        Ok(Some(
            pairs
                .zip(PARTS)
                .filter(|((old, new), _)| old != new)
                .map(|(_, part)| part)
                .collect(),
        ))
    }

    async fn kit_fingerprint(&self) -> Result<Vec<u8>, Error> {
        let authority = match self.cluster_config() {
            Ok(cluster) => raft_time::host::fs(std::fs::read_to_string, cluster.tls.ca_file)
                .await
                .unwrap_or_default(),
            Err(_) => String::new(),
        };
        let view = self.metadata.local();
        let settings = queries::settings(&view)
            .map_err(fault)?
            .map(|row| hex::encode(row.fingerprint.0));
        let nodes = queries::nodes(&view).map_err(fault)?;
        let mut nodes: Vec<_> = nodes
            .iter()
            .map(|(_, node)| format!("{} {}", node.name, node.address))
            .collect();
        nodes.sort();
        let parts = [
            settings.unwrap_or_default(),
            nodes.join(" "),
            self.keys.masters.primary().unwrap_or_default(),
            authority,
        ];
        let macs = parts
            .iter()
            .map(|part| self.agreement.secret.mac(Purpose::Fingerprints, part.as_bytes()));
        Ok(macs.flat_map(|mac| mac.into_iter().take(PART_BYTES)).collect())
    }
}
