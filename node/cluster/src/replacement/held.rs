//! The key files of a node from `init` or `join`. Every step can be repeated, and the node starts after any write.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use node_config::tls::shut_out::{self, FENCE, REPLACED, digest, pin, roots};
use node_config::{MasterKeySource, NodeConfig};
use node_crypto::keys::LoadRequest;
use node_crypto::keys::held::{FOLDER, MASTER, SECRET, list};
use node_crypto::{ClusterSecret, DomainId};
use node_server::lifecycle::AssembleError as Error;
use node_server::pki::{Authority, Existing, Subject, write_file};
use node_storage::keys::exposed_master;
use raft_types::records::Identity;
use raft_types::secrets::{Credential, Participant, ReplacementKind};
use raft_types::{Digest, NodeName};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};

use crate::enrollment::bundle::{
    CA_CERTIFICATE, CA_KEY, CLUSTER_SECRET, EXPOSED, MASTER_KEY, OLD_CERTIFICATE, REVOKED, SWITCHED,
    new_authority, read_text,
};
use crate::enrollment::random;
use crate::renewal::DAYS;

const CERTIFICATE: &str = "node.crt";
const SET: &str = "set-";
const SUPPLIED: &str = "this node's keys are not laid out as by `holdfast init`, where cluster.secret_file and \
    cluster.tls name cluster.secret, ca.crt, ca.key and node.crt in one folder; replace the master key and \
    certificates through their files or Vault, as the manual describes. A supplied cluster secret cannot be replaced";

/// The new keys of one replacement, whose id is the digest of this in JSON. Secret.
#[derive(Serialize, Deserialize)]
pub(super) struct KeySet {
    /// The members that the operator confirmed.
    pub(super) pins: String,
    /// The contents of the key files after the switch.
    pub(super) files: BTreeMap<String, String>,
}

/// Its methods block on the disk.
#[derive(Clone, Debug)]
pub struct Held {
    pub(super) secret_file: PathBuf,
    pub(super) master: Option<MasterKeySource>,
    pub(super) serves_tls: bool,
}

/// The mark of a master key that the nodes are to delete. It lapses at a recovery, whose backups may need the key.
pub fn dropped(cluster: &Identity, master_id: &str) -> Digest {
    digest(format!("dropped master key {master_id} in {}", cluster.incarnation.tag).as_bytes())
}

/// The mark of a node that has the key of a rotation in which it took no part.
pub fn caught_up(rotation: Digest, node: &NodeName) -> Digest {
    digest(format!("{node} has caught up with {rotation}").as_bytes())
}

/// The revocations that a node's key files record.
pub fn marks(node: &NodeConfig) -> io::Result<BTreeSet<String>> {
    lines(&node_identity::secret::place(node).with_file_name(REVOKED))
}

fn lines(path: &Path) -> io::Result<BTreeSet<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        text => Ok(text?.lines().map(str::to_owned).collect()),
    }
}

fn master_file(key: &str) -> String {
    format!("{FOLDER}/{MASTER}{}", digest(key.as_bytes()))
}

fn master_id(path: PathBuf, domain: DomainId) -> Result<String, Error> {
    let provider = MasterKeySource::File(path).provider();
    Ok(provider
        .load(LoadRequest { domain, sealed: None })?
        .key
        .id(domain))
}

impl Held {
    /// Fails if the operator supplies the CA or the cluster secret. Reads no file.
    pub fn of(node: &NodeConfig) -> Result<Self, Error> {
        let cluster = node.cluster.as_ref().ok_or(SUPPLIED)?;
        let held = Self {
            secret_file: node_identity::secret::place(node),
            master: node.master_key.clone(),
            serves_tls: node.server.tls.is_some(),
        };
        let is_own = held.secret_file == held.path(CLUSTER_SECRET)
            && cluster.tls.ca_file == held.path(CA_CERTIFICATE)
            && cluster.tls.cert_file == held.path(CERTIFICATE)
            && cluster.ca_key_file == Some(held.path(CA_KEY));
        Ok(is_own.then_some(held).ok_or(SUPPLIED)?)
    }

    /// Creates and stores new keys, and returns their id. Nothing uses them yet.
    pub fn generate(&self, kind: ReplacementKind, members: &[Participant]) -> Result<Digest, Error> {
        let mut files = BTreeMap::new();
        if self.has_master_file()? {
            files.insert(MASTER_KEY.to_owned(), hex::encode(random::<32>()?));
        } else if kind == ReplacementKind::MasterKey {
            return Err("this node has no master key file; with Vault, rotate the Transit key".into());
        }
        if kind == ReplacementKind::ShutOut {
            let (_, root) = new_authority()?;
            files.insert(
                CA_CERTIFICATE.to_owned(),
                self.authorities_after(&root.certificate)?,
            );
            files.insert(CA_KEY.to_owned(), root.key.to_string());
            files.insert(CLUSTER_SECRET.to_owned(), hex::encode(random::<32>()?));
        }
        let pins = members.iter().map(pin).collect();
        self.store(&serde_json::to_string(&KeySet { pins, files })?)
    }

    /// The CA file once `root` has replaced all others.
    fn authorities_after(&self, root: &str) -> Result<String, Error> {
        let old = self.read(CA_CERTIFICATE)?;
        let (mut text, old_roots): (String, String) = old
            .split_inclusive('\n')
            .partition(|line| line.starts_with(REPLACED));
        text.extend(roots(&old).map(|root| format!("{REPLACED}{root}\n")));
        text.push_str(root);
        if self.serves_tls {
            text.push_str(&old_roots);
        }
        Ok(text)
    }

    /// Whether the cluster secret in the key files has been replaced at least once.
    pub fn was_shut_out(&self) -> bool {
        ClusterSecret::from_file(&self.secret_file).is_ok_and(|secret| secret.generation() > 0)
    }

    /// The replaced CA that S3 clients may still depend on.
    pub fn old_authority(&self) -> Option<Digest> {
        let text = self.read(CA_CERTIFICATE).ok()?;
        roots(&text).find(|root| shut_out::is_replaced(&text, *root))
    }

    /// Also true if the marks cannot be read.
    pub fn is_exposed_master(&self, id: &str) -> bool {
        lines(&self.path(EXPOSED)).ok().is_none_or(|ids| ids.contains(id))
    }

    /// The marks of the master keys and CAs that the key files record as exposed.
    pub(super) fn exposure_marks(&self) -> Result<Vec<String>, Error> {
        let masters = lines(&self.path(EXPOSED))?;
        let mut marks = Vec::from_iter(masters.iter().map(|id| exposed_master(id).id()));
        for name in shut_out::replaced_names(&self.read(CA_CERTIFICATE)?) {
            marks.push(Credential::Secret(name).id());
        }
        Ok(marks)
    }

    /// The files that the switch to a set writes.
    pub fn files_after(&self, id: Digest) -> Result<BTreeMap<String, String>, Error> {
        let mut files = self.set(id)?.files;
        files.insert(SWITCHED.to_owned(), id.to_string());
        Ok(files)
    }

    /// The id of a distributed set's master key.
    pub fn master_of(&self, id: Digest, domain: DomainId) -> Result<Option<String>, Error> {
        let key = self.set(id)?.files.remove(MASTER_KEY);
        key.map(|key| master_id(self.path(&master_file(&key)), domain))
            .transpose()
    }

    /// Fails if the operator supplies the master key, which a replacement must not overwrite.
    pub fn has_master_file(&self) -> Result<bool, Error> {
        match &self.master {
            Some(MasterKeySource::File(path)) if *path == self.path(MASTER_KEY) => Ok(true),
            Some(_) => Err(format!(
                "a replacement writes only {}, and the master key is configured elsewhere. On every node, rename any \
                 old key in that file, also in encryption.previous_keys; then store the current key there, name it \
                 in encryption.master_key_file, and reload",
                self.path(MASTER_KEY).display()
            ).into()),
            None => Ok(false),
        }
    }

    /// This node's certificate, if it can replace its keys.
    pub(super) fn volunteer(&self) -> Result<String, Error> {
        self.has_master_file()?;
        let folder = self.path(".");
        tempfile::tempfile_in(&folder).map_err(|error| {
            format!(
                "cannot write to {}: {error}; let the service write there",
                folder.display()
            )
        })?;
        self.read(CERTIFICATE)
    }

    pub(super) fn store(&self, set: &str) -> Result<Digest, Error> {
        let id = digest(set.as_bytes());
        self.write(&format!("{FOLDER}/{SET}{id}"), set)?;
        Ok(id)
    }

    pub(super) fn set_text(&self, id: Digest) -> Result<String, Error> {
        self.read(&format!("{FOLDER}/{SET}{id}"))
    }

    pub(super) fn set(&self, id: Digest) -> Result<KeySet, Error> {
        Ok(serde_json::from_str(&self.set_text(id)?)?)
    }

    pub(super) fn has_switched(&self, id: Digest) -> Result<bool, Error> {
        Ok(lines(&self.path(SWITCHED))?.contains(&id.to_string()))
    }

    /// Holds the current and the new keys, and trusts the new CA too.
    pub(super) fn distribute(&self, set: &KeySet) -> Result<(), Error> {
        if self.has_master_file()? != set.files.contains_key(MASTER_KEY) {
            return Err("only some nodes have a master key file; configure `encryption` alike on all".into());
        }
        if let Some(new) = set.files.get(MASTER_KEY) {
            for key in [&self.read(MASTER_KEY)?, new] {
                self.write(&master_file(key), key)?;
            }
        }
        if let Some(new) = set.files.get(CLUSTER_SECRET) {
            for secret in [&self.read(CLUSTER_SECRET)?, new] {
                let held = list(&self.secret_file, SECRET)?;
                if !held
                    .iter()
                    .any(|path| read_text(path).is_ok_and(|text| text == *secret))
                {
                    self.write(&format!("{FOLDER}/{SECRET}{:04}", held.len()), secret)?;
                }
            }
        }
        if let Some(new) = set.files.get(CA_CERTIFICATE) {
            let trusted = self.read(CA_CERTIFICATE)?;
            let new = shut_out::without_replaced(new);
            let root: String = new
                .split_inclusive('\n')
                .filter(|line| !line.starts_with(REPLACED))
                .collect();
            if !trusted.contains(root.trim()) {
                self.write(CA_CERTIFICATE, &format!("{}\n{root}", trusted.trim_end()))?;
            }
        }
        Ok(())
    }

    /// Has the new CA certify this node's key, and a new admin key if the machine has one.
    pub(super) fn certify(&self, id: Digest, set: &KeySet) -> Result<(), Error> {
        let Some(key) = set.files.get(CA_KEY) else {
            return Ok(());
        };
        let old = self.read(CERTIFICATE)?;
        if !self.path(OLD_CERTIFICATE).try_exists()? {
            self.write(OLD_CERTIFICATE, &old)?;
        }
        self.write(CA_KEY, key)?;
        let authority = Authority::read(&self.path(CA_CERTIFICATE), &self.path(CA_KEY))?;
        let old = CertificateDer::from_pem_slice(old.as_bytes())?;
        let own = shut_out::participant(&old).ok_or("node.crt is not a node's certificate")?;
        self.write(CERTIFICATE, &authority.renew(own.name, &old, DAYS)?)?;
        if self.path("admin.crt").try_exists()? {
            let mut name = "admin".to_owned();
            if lines(&self.path(REVOKED))?.contains(&Credential::Admin(&name).id()) {
                name = format!("admin-{}", hex::encode(&id.0[..4]));
            }
            let admin = authority.issue(&Subject::Admin(name.parse()?), authority.validity_for(DAYS)?)?;
            self.write("admin.key", &admin.key)?;
            self.write("admin.crt", &admin.certificate)?;
        }
        Ok(())
    }

    pub(super) fn switch(&self, id: Digest, set: &KeySet) -> Result<(), Error> {
        for name in [MASTER_KEY, CLUSTER_SECRET, CA_CERTIFICATE] {
            if let Some(contents) = set.files.get(name) {
                self.write(name, contents)?;
            }
        }
        self.write(SWITCHED, &id.to_string())
    }

    pub(super) fn fence(&self, members: Option<&[Participant]>) -> Result<(), Error> {
        match members {
            Some(members) => self.write(FENCE, &members.iter().map(pin).collect::<String>()),
            None => self.remove(FENCE),
        }
    }

    /// Adds lines to a file of marks.
    pub(super) fn mark(&self, name: &str, new: &[String]) -> Result<(), Error> {
        let mut all = lines(&self.path(name))?;
        if new.iter().all(|line| all.contains(line)) {
            return Ok(());
        }
        all.extend(new.iter().cloned());
        self.write(name, &Vec::from_iter(all).join("\n"))
    }

    /// Deletes the held master keys whose ids are unwanted, and the sets that brought them.
    pub(super) fn drop_masters(
        &self,
        domain: DomainId,
        is_unwanted: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        for path in list(&self.secret_file, MASTER)? {
            if is_unwanted(&master_id(path.clone(), domain)?) {
                let key = read_text(&path)?;
                for set in list(&self.secret_file, SET)? {
                    if read_text(&set)?.contains(&key) {
                        fs::remove_file(set)?;
                    }
                }
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(super) fn drop_old_authorities(&self) -> Result<(), Error> {
        self.write(
            CA_CERTIFICATE,
            &shut_out::without_replaced(&self.read(CA_CERTIFICATE)?),
        )
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.secret_file.with_file_name(name)
    }

    pub(super) fn read(&self, name: &str) -> Result<String, Error> {
        read_text(&self.path(name))
    }

    pub(super) fn write(&self, name: &str, contents: &str) -> Result<(), Error> {
        if !self.path(FOLDER).try_exists()? {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(self.path(FOLDER))?;
            fs::File::open(self.path("."))?.sync_all()?;
        }
        // Clients on this machine may read the CA file.
        let mode = if name == CA_CERTIFICATE { 0o644 } else { 0o600 };
        Ok(write_file(&self.path(name), contents, mode, Existing::Replace)?)
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), Error> {
        if self.path(name).try_exists()? {
            fs::remove_file(self.path(name))?;
            fs::File::open(self.path(FOLDER))?.sync_all()?;
        }
        Ok(())
    }

    /// Runs `work` where it may block.
    pub async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let held = self.clone();
        raft_time::host::spawn_blocking(move || work(&held)).await?
    }
}
