//! The keys and settings that every machine of a cluster shares, and their form as a recovery kit.

use std::collections::BTreeMap;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use node_config::{Config, MasterKeySource, SavedCluster};
use node_crypto::keys::held;
use node_server::pki::{Authority, Issued, Validity};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use time::OffsetDateTime;

use super::Error;

/// The file name of the CA certificate.
pub const CA_CERTIFICATE: &str = "ca.crt";
/// The file name of the CA's private key.
pub const CA_KEY: &str = "ca.key";
/// The file name of the cluster secret.
pub const CLUSTER_SECRET: &str = "cluster.secret";
/// The file name of the master key.
pub const MASTER_KEY: &str = "master.key";
/// The id of the last replacement whose keys became current.
pub(crate) const SWITCHED: &str = "held/switched";
/// The ids of the exposed master keys.
pub(crate) const EXPOSED: &str = "held/exposed";
/// The revoked admin names and secrets.
pub const REVOKED: &str = "held/revoked";
/// What HTTP listeners serve until clients trust a new CA. Never in a bundle.
pub const OLD_CERTIFICATE: &str = "held/node.crt";
const MARKS: [&str; 3] = [SWITCHED, EXPOSED, REVOKED];
const VAULT_CA: &str = "vault-ca.crt";
const CLIENT_CA: &str = "client-ca.crt";

/// The files that a bundle can hold, each with the configuration key that names it.
pub const FILES: [(&str, &str); 6] = [
    (CA_CERTIFICATE, "cluster.tls.ca_file"),
    (CA_KEY, "cluster.tls.ca_key_file"),
    (CLUSTER_SECRET, "cluster.secret_file"),
    (MASTER_KEY, "encryption.master_key_file"),
    (VAULT_CA, "encryption.vault.ca_cert"),
    (CLIENT_CA, "server.tls.client_ca_file"),
];

const AUTHORITY_DAYS: u32 = 3653;
const KIT_HEADER: &str = "holdfast recovery kit 1";
/// For a kit with held files, which release 0.4.0 would silently drop.
const HELD_KIT_HEADER: &str = "holdfast recovery kit 2";

/// Secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct Bundle {
    /// The node keys of the machine that made it. The receiver replaces the names, addresses and paths.
    pub node_keys: Value,
    /// Contents by file name.
    pub files: BTreeMap<String, String>,
    /// The cluster's settings and peers.
    pub cluster: SavedCluster,
}

impl Bundle {
    /// Reads the files that a node's configuration names. Has no CA unless the node has its key. Blocks on the disk.
    pub fn of(config: &Config, cluster: SavedCluster) -> Result<Self, Error> {
        let node = &config.node;
        let secret_file = node_identity::secret::place(node);
        // The marks are read first, so that they never claim a switch that the keys lack.
        let mut paths = Vec::from(MARKS.map(|name| (name, secret_file.with_file_name(name))));
        paths.retain(|(_, path)| path.exists());
        paths.push((CLUSTER_SECRET, secret_file.clone()));
        if let Some(section) = &node.cluster
            && let Some(key) = section.ca_key_file.as_ref().filter(|key| key.exists())
        {
            Authority::read(&section.tls.ca_file, key)?;
            paths.extend([
                (CA_CERTIFICATE, section.tls.ca_file.clone()),
                (CA_KEY, key.clone()),
            ]);
        }
        if let Some(MasterKeySource::File(path)) = &node.master_key {
            paths.push((MASTER_KEY, path.clone()));
        }
        paths.extend(
            node.vault
                .as_ref()
                .and_then(|vault| Some((VAULT_CA, vault.ca_cert.clone()?))),
        );
        paths.extend(
            node.server
                .tls
                .as_ref()
                .and_then(|tls| Some((CLIENT_CA, tls.client_ca_file.clone()?))),
        );
        let mut files = BTreeMap::new();
        for (name, path) in paths {
            files.insert(name.to_owned(), read_text(&path)?);
        }
        for prefix in [held::SECRET, held::MASTER] {
            for path in held::list(&secret_file, prefix)? {
                let name = path.file_name().unwrap_or_default().display();
                files.insert(format!("{}/{name}", held::FOLDER), read_text(&path)?);
            }
        }
        for (index, source) in node.previous_keys.iter().enumerate() {
            if let MasterKeySource::File(path) = source {
                files.insert(previous_key(index), read_text(path)?);
            }
        }
        let node_keys = config.cluster.file.node_keys.clone();
        Ok(Self {
            node_keys,
            files,
            cluster,
        })
    }

    /// The files of `encryption.previous_keys`: the index in that list, the name and the contents.
    pub fn previous_keys(&self) -> impl Iterator<Item = (usize, &String, &String)> {
        let count = self.node_keys["encryption"]["previous_keys"]
            .as_array()
            .map_or(0, Vec::len);
        (0..count).filter_map(|index| {
            self.files
                .get_key_value(&previous_key(index))
                .map(|(name, key)| (index, name, key))
        })
    }

    /// The held keys and marks, by valid file name.
    pub fn held(&self) -> impl Iterator<Item = (&String, &String)> {
        self.files
            .iter()
            .filter(|(name, _)| MARKS.contains(&name.as_str()) || is_held_key(name))
    }

    /// The id of the replacement that made its current keys.
    pub fn replacement(&self) -> Option<String> {
        self.files.get(SWITCHED).cloned()
    }

    /// The keys without which objects and backups cannot be read.
    pub fn data_keys(&self) -> Value {
        let configured =
            ["master_key", "master_key_seed", "previous_keys"].map(|key| &self.node_keys["encryption"][key]);
        let previous = Vec::from_iter(self.previous_keys());
        let held = Vec::from_iter(self.held().filter(|(name, _)| is_held_key(name)));
        json!([
            self.files.get(CLUSTER_SECRET),
            self.files.get(MASTER_KEY),
            configured,
            previous,
            held
        ])
    }

    /// Adds a new CA.
    pub fn create_authority(&mut self) -> Result<Authority, Error> {
        let (authority, root) = new_authority()?;
        self.files.insert(CA_CERTIFICATE.to_owned(), root.certificate);
        self.files.insert(CA_KEY.to_owned(), root.key.to_string());
        Ok(authority)
    }

    /// Three lines: the header, this bundle in JSON, and the SHA-256 of that.
    pub fn to_kit(&self) -> Result<String, Error> {
        let json = serde_json::to_string(self)?;
        let header = self.held().next().map_or(KIT_HEADER, |_| HELD_KIT_HEADER);
        Ok(format!(
            "{header}\n{json}\n{}\n",
            hex::encode(Sha256::digest(&json))
        ))
    }

    /// Parses the text of a recovery kit.
    pub fn from_kit(text: &str) -> Result<Self, Error> {
        let mut lines = text.trim_start_matches('\u{feff}').trim().lines().map(str::trim);
        if !matches!(lines.next(), Some(KIT_HEADER | HELD_KIT_HEADER)) {
            return Err("it is not a recovery kit, or a later release wrote it".into());
        }
        let json = lines.next().unwrap_or_default();
        if lines.next() != Some(&hex::encode(Sha256::digest(json))) {
            return Err("it is damaged or truncated; use another copy".into());
        }
        Ok(serde_json::from_str(json)?)
    }
}

pub(crate) fn new_authority() -> Result<(Authority, Issued), Error> {
    let validity = Validity::days(OffsetDateTime::from(raft_time::wall()), AUTHORITY_DAYS)?;
    Ok(Authority::create("holdfast", validity)?)
}

fn is_held_key(path: &str) -> bool {
    matches!(path.split_once('/'), Some((held::FOLDER, name)) if held::is_name(name, held::SECRET) || held::is_name(name, held::MASTER))
}

/// The file of an entry of `encryption.previous_keys`.
fn previous_key(index: usize) -> String {
    format!("previous-{index}.key")
}

/// A file's text. A key of 32 raw bytes is returned in base64.
pub(crate) fn read_text(path: &Path) -> Result<String, Error> {
    let bytes = std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if bytes.len() == 32 {
        return Ok(BASE64_STANDARD.encode(bytes));
    }
    Ok(String::from_utf8(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_files_need_valid_names_and_the_second_format() {
        let names = [
            "held/secret-0000",
            "held/master-/../../x",
            "held/fence",
            OLD_CERTIFICATE,
        ];
        let bundle = Bundle {
            node_keys: json!({}),
            files: names.map(|name| (name.to_owned(), String::new())).into(),
            cluster: SavedCluster::default(),
        };
        let kit = bundle.to_kit().unwrap();
        assert!(kit.starts_with(HELD_KIT_HEADER));
        assert_eq!(Bundle::from_kit(&kit).unwrap().held().count(), 1);
    }

    #[test]
    fn a_kit_survives_another_line_ending_but_no_damage() {
        let bundle = Bundle {
            node_keys: json!({}),
            files: [(MASTER_KEY.to_owned(), "abc".to_owned())].into(),
            cluster: SavedCluster::default(),
        };
        let kit = bundle.to_kit().unwrap();
        let from_windows = format!("\u{feff}{}", kit.replace('\n', "\r\n"));
        assert_eq!(Bundle::from_kit(&from_windows).unwrap().files, bundle.files);
        for damaged in [&kit.replace("abc", "abd"), &kit[..kit.len() - 5], ""] {
            assert!(Bundle::from_kit(damaged).is_err());
        }
    }
}
