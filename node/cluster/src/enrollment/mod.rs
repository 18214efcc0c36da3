//! Gives a machine what it needs to run a node: from `init`, from a running node, or from a recovery kit (ADR 46).

pub mod bundle;
pub mod channel;
pub mod directory;
pub mod disks;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use node_config::is_host_name;
use node_server::lifecycle::AssembleError as Error;
use raft_types::{BackendName, NodeName};
use serde::{Deserialize, Serialize};

/// Where the package keeps the configuration, and where `holdfast admin` looks for it.
pub const CONFIG_DIR: &str = "/etc/holdfast";
/// The name of the configuration file in a node's folder.
pub const CONFIG_FILE: &str = "config.yaml";

/// A machine, as it introduces itself.
#[derive(Clone, Serialize, Deserialize)]
pub struct Member {
    /// Its node name.
    pub name: String,
    /// `host:port` of its peer port.
    pub address: String,
    /// The first of its disks.
    pub disk: PathBuf,
    /// Its disks after the first.
    pub further_disks: Vec<PathBuf>,
    /// Its failure domain, if the operator has named one.
    pub zone: Option<String>,
    /// The directories that hold a backend, each with its [`disks::label`].
    pub found: Vec<(PathBuf, String)>,
}

/// What a running node tells a machine that has shown a valid invitation.
#[derive(Serialize, Deserialize)]
pub struct Vacancy {
    /// The node that the machine replaces, if any.
    pub replaces: Option<String>,
    /// The directories of that node's disks.
    pub disks: Vec<PathBuf>,
    /// Always true. Without it, a machine of release 0.7.0 brings neither a zone nor a second disk.
    pub knows_zones: bool,
}

/// What the machine gets once it is admitted.
#[derive(Serialize, Deserialize)]
pub struct Admitted {
    /// The cluster's keys and settings.
    pub bundle: bundle::Bundle,
    /// What has changed in the cluster, for the operator.
    pub notes: Vec<String>,
}

/// The most disks that a machine can bring.
const MAX_DISKS: usize = 64;

impl Member {
    /// The directories of all its disks.
    pub fn disks(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.disk].into_iter().chain(&self.further_disks)
    }

    /// Replaces the disks, unless `paths` is empty.
    pub fn set_disks(&mut self, paths: &[PathBuf]) {
        if let Some((first, further)) = paths.split_first() {
            self.disk.clone_from(first);
            self.further_disks = further.to_vec();
        }
    }

    /// Checks what another machine has sent, because that goes into the settings.
    pub fn check(&self) -> Result<NodeName, Error> {
        BackendName::new(self.name.as_str())?;
        check_address(&self.address)?;
        for path in self.found.iter().map(|(path, _)| path).chain(self.disks()) {
            check_path(path)?;
        }
        if self.disks().count() > MAX_DISKS {
            return Err(format!("a machine can join with at most {MAX_DISKS} disks").into());
        }
        for (position, disk) in self.disks().enumerate() {
            if self
                .disks()
                .take(position)
                .any(|other| other.starts_with(disk) || disk.starts_with(other))
            {
                return Err(format!(
                    "{} overlaps with another --disk; use separate directories",
                    disk.display()
                )
                .into());
            }
        }
        self.zone.as_deref().map(zone).transpose()?;
        Ok(self.name.parse()?)
    }
}

/// Validates the name of a zone.
pub fn zone(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) {
        return Ok(text.to_owned());
    }
    Err("a zone has 1 to 63 letters, digits, dots, hyphens and underscores")
}

/// Checks that `address` has the form `HOST:PORT`.
pub fn check_address(address: &str) -> Result<(), Error> {
    let is_named = address
        .rsplit_once(':')
        .is_some_and(|(host, port)| is_host_name(host) && port.parse::<u16>().is_ok());
    if is_named || address.parse::<SocketAddr>().is_ok() {
        return Ok(());
    }
    Err("the address is not HOST:PORT".into())
}

/// Checks that a path means the same in a configuration file.
pub fn check_path(path: &Path) -> Result<(), Error> {
    let is_plain = |text: &str| {
        text.len() <= 1024
            && !text.contains(char::is_control)
            && !["${", "$$", ".."].iter().any(|part| text.contains(part))
    };
    if path.is_absolute() && path.to_str().is_some_and(is_plain) {
        return Ok(());
    }
    Err("a directory must be printable UTF-8 of at most 1,024 bytes, without `${`, `$$` or `..`".into())
}

/// Random bytes from the operating system.
pub fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}
