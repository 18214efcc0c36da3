//! The demo's data directory: node count, keys and certificates.
//!
//! Later runs reuse its contents. Existing keys are never replaced.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use node_config::Secret;
use node_config::tls::identity::AdminName;
use node_crypto::keys::create_key_file;
use node_server::pki;
use node_server::pki::{Existing, Subject};
use raft_types::NodeName;
use time::OffsetDateTime;

use super::{COPIES, DemoError, MOST_NODES};

/// Length of a generated access key, in characters: as long as those of AWS.
const ACCESS_KEY_LENGTH: usize = 20;
/// Random bytes of a generated secret; 40 characters in hex, as long as those of AWS.
const SECRET_BYTES: usize = 20;
/// The file of the generated key.
pub(super) const CREDENTIALS: &str = "credentials";
/// The file of the generated master key.
const MASTER_KEY: &str = "master.key";
/// File that holds the node count. Absent in single-node demos created by older releases.
const NODES: &str = "nodes";
/// The file that says how many backends it has.
const BACKENDS: &str = "backends";
/// Marks a demo that gets the recommended protection. Absent in demos of releases up to 0.5.0.
const PROTECTED: &str = "protected";
/// Marks a demo whose backends stand for providers. Absent in demos of releases up to 0.6.0.
const PROVIDERS: &str = "providers";
/// Marks a demo with `cache.size`, which needs feature level 11. Absent in demos of earlier releases.
const CACHED: &str = "cached";
/// The folder of the certificate authority.
const PKI: &str = "pki";
/// Certificate lifetime: half that of the CA, long enough that a demo never needs renewal.
const CERTIFICATE_DAYS: u32 = 1826;

/// The folder of everything that a demo keeps.
#[derive(Clone, Debug)]
pub(super) struct DemoFolder(PathBuf);

/// A key and its secret.
#[derive(Clone)]
pub(super) struct Credentials {
    pub(super) access_key: String,
    pub(super) secret_key: Secret,
}

impl DemoFolder {
    /// Makes the folder, or finds it.
    pub(super) fn open(path: &Path) -> Result<Self, DemoError> {
        make_folder(path)?;
        let path = fs::canonicalize(path).map_err(io_error("find", path))?;
        if path.to_str().is_none() {
            return Err(DemoError::NotText(path));
        }
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// The data directory of a node, counted from 1.
    pub(super) fn node(&self, number: u32) -> PathBuf {
        self.0.join(name(number))
    }

    /// The log of a node that is a process of its own.
    pub(super) fn log(&self, number: u32) -> PathBuf {
        self.0.join(format!("{}.log", name(number)))
    }

    /// A node's copy of the managed settings.
    pub(super) fn settings_file(&self, number: u32) -> PathBuf {
        self.0.join(format!("{}.settings", name(number)))
    }

    /// Deletes the settings copy of each node whose data directory was emptied. With it, the node would wait silently
    /// for an invitation; without it, the node refuses to start and gives the reason.
    pub(super) fn forget_wiped_nodes(&self, nodes: u32) -> Result<(), DemoError> {
        for number in 1..=nodes {
            let is_wiped = match fs::read_dir(self.node(number)) {
                Ok(mut entries) => entries.next().is_none(),
                Err(error) => error.kind() == io::ErrorKind::NotFound,
            };
            if is_wiped {
                let path = self.settings_file(number);
                remove(&path).map_err(io_error("remove", &path))?;
            }
        }
        Ok(())
    }

    /// The folder of a file of the certificate authority.
    pub(super) fn pki(&self, file: &str) -> PathBuf {
        self.0.join(PKI).join(file)
    }

    /// How many nodes the demo in this folder has, if there is one.
    pub(super) fn nodes(&self) -> Result<Option<u32>, DemoError> {
        let path = self.0.join(NODES);
        match fs::read_to_string(&path) {
            Ok(text) => match text.trim().parse() {
                Ok(nodes) if (1..=MOST_NODES).contains(&nodes) => Ok(Some(nodes)),
                _ => Err(DemoError::Nodes(path)),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // A single-node demo from an older release, which has no such file.
                Ok(self.node(1).exists().then_some(1))
            }
            Err(error) => Err(io_error("read", &path)(error)),
        }
    }

    /// Writes down how many nodes the demo has.
    pub(super) fn keep_nodes(&self, nodes: u32) -> Result<(), DemoError> {
        let path = self.0.join(NODES);
        keep(&path, &format!("{nodes}\n")).map_err(io_error("write", &path))
    }

    /// Marks the demo as created by this release.
    pub(super) fn mark_new(&self) -> Result<(), DemoError> {
        for marker in [PROTECTED, PROVIDERS, CACHED] {
            let path = self.0.join(marker);
            keep(&path, "").map_err(io_error("write", &path))?;
        }
        Ok(())
    }

    /// Whether the backends have example prices and fill evenly. With several nodes, the settings are also managed.
    pub(super) fn has_providers(&self) -> bool {
        self.0.join(PROVIDERS).exists()
    }

    pub(super) fn has_cache(&self) -> bool {
        self.0.join(CACHED).exists()
    }

    pub(super) fn is_protected(&self) -> bool {
        self.0.join(PROTECTED).exists()
    }

    /// The folders of the backends: as many as are asked for, else as many as there were.
    pub(super) fn backends(&self, asked: Option<u32>) -> Result<Vec<PathBuf>, DemoError> {
        let folder = |number| self.0.join(format!("backend-{number}"));
        // Stored instead of counted, because users delete a backend directory to see what happens.
        let path = self.0.join(BACKENDS);
        let kept = fs::read_to_string(&path)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        // Demos from older releases have one backend and no such file.
        let found = kept.or(folder(1).exists().then_some(1));
        let count = asked.or(found).unwrap_or(COPIES);
        if kept != Some(count) {
            keep(&path, &format!("{count}\n")).map_err(io_error("write", &path))?;
        }
        (1..=count)
            .map(folder)
            .map(|path| make_folder(&path).map(|()| path))
            .collect()
    }

    /// The file of the master key.
    pub(super) fn master_key(&self) -> Result<PathBuf, DemoError> {
        let path = self.0.join(MASTER_KEY);
        if !path.exists() {
            create_key_file(&path)?;
        }
        Ok(path)
    }

    /// Makes what is missing of the authority, the certificates of `nodes` nodes, and that of an admin.
    pub(super) fn certificates(&self, nodes: u32) -> Result<(), DemoError> {
        let now = OffsetDateTime::from(raft_time::wall());
        let out = self.0.join(PKI);
        let authority = pki::Folder::at(&out);
        // The certificate is written last.
        if !self.pki("ca.crt").exists() {
            for half_made in ["ca.key", "cluster.secret"] {
                let path = self.pki(half_made);
                remove(&path).map_err(io_error("remove", &path))?;
            }
            authority.init("demo", now)?;
        }
        let mut subjects = vec![Subject::Admin(AdminName::default())];
        for number in 1..=nodes {
            subjects.push(Subject::Peer {
                name: NodeName::new(name(number)).map_err(|invalid| DemoError::Name(invalid.rule))?,
                hosts: Vec::new(),
                addresses: Vec::new(),
            });
        }
        for subject in subjects {
            let certificate = match &subject {
                Subject::Peer { name, .. } => self.pki(&format!("{name}.crt")),
                Subject::Admin(name) => self.pki(&format!("{}.crt", name.as_str())),
            };
            if certificate.exists() {
                continue;
            }
            let order = pki::Order {
                subject,
                days: CERTIFICATE_DAYS,
                out: out.clone(),
                // A key without its certificate is of a demo that was killed between the two.
                existing: Existing::Replace,
            };
            authority.issue(&order, now)?;
        }
        Ok(())
    }

    /// The generated key of this folder.
    pub(super) fn credentials(&self) -> Result<Credentials, DemoError> {
        let path = self.0.join(CREDENTIALS);
        match fs::read_to_string(&path) {
            Ok(text) => {
                let mut lines = text.lines().map(str::to_owned);
                match (lines.next(), lines.next(), lines.next()) {
                    (Some(access_key), Some(secret_key), None)
                        if !access_key.is_empty() && !secret_key.is_empty() =>
                    {
                        Ok(Credentials {
                            access_key,
                            secret_key: Secret::new(secret_key),
                        })
                    }
                    _ => Err(DemoError::Credentials(path)),
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let credentials = generate_credentials()?;
                let lines = format!(
                    "{}\n{}\n",
                    credentials.access_key,
                    credentials.secret_key.expose()
                );
                keep(&path, &lines).map_err(io_error("write", &path))?;
                Ok(credentials)
            }
            Err(error) => Err(io_error("read", &path)(error)),
        }
    }
}

/// Name of a node, counted from 1.
pub(super) fn name(number: u32) -> String {
    format!("node-{number}")
}

fn generate_credentials() -> Result<Credentials, DemoError> {
    /// Letters and digits that an access key of AWS consists of.
    const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let mut drawn = [0; ACCESS_KEY_LENGTH];
    getrandom::fill(&mut drawn).map_err(DemoError::Random)?;
    let access_key = drawn
        .iter()
        .map(|byte| char::from(ALPHABET[usize::from(byte & 31)]))
        .collect();
    let mut secret = [0; SECRET_BYTES];
    getrandom::fill(&mut secret).map_err(DemoError::Random)?;
    Ok(Credentials {
        access_key,
        secret_key: Secret::new(hex::encode(secret)),
    })
}

/// Written under another name first, so that a crash leaves the whole file or none.
fn keep(path: &Path, content: &str) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(folder) => fs::File::open(folder)?.sync_all(),
        None => Ok(()),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn make_folder(path: &Path) -> Result<(), DemoError> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(io_error("create directory", path))
}

pub(super) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DemoError {
    let path = path.to_owned();
    move |source| DemoError::Io { action, path, source }
}
