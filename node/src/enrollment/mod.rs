//! Gives a machine what it needs to run a node: from `init`, from a running node, or from a recovery kit (ADR 46).

pub(crate) mod bundle;
pub(crate) mod channel;
pub(crate) mod disks;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use raft_types::{BackendName, NodeName};
use serde::{Deserialize, Serialize};

use crate::config::is_host_name;
use crate::lifecycle::AssembleError as Error;

/// A machine, as it introduces itself.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) name: String,
    /// `host:port` of its peer port.
    pub(crate) address: String,
    pub(crate) disk: PathBuf,
    /// The directories that hold a backend, each with its [`disks::label`].
    pub(crate) found: Vec<(PathBuf, String)>,
}

/// What a running node tells a machine that has shown a valid invitation.
#[derive(Serialize, Deserialize)]
pub(crate) struct Vacancy {
    pub(crate) replaces: Option<String>,
    /// The directories of that node's disks.
    pub(crate) disks: Vec<PathBuf>,
}

/// What the machine gets once it is admitted.
#[derive(Serialize, Deserialize)]
pub(crate) struct Admitted {
    pub(crate) bundle: bundle::Bundle,
    /// What has changed in the cluster, for the operator.
    pub(crate) notes: Vec<String>,
}

impl Member {
    /// Checks what another machine has sent, because that goes into the settings.
    pub(crate) fn check(&self) -> Result<NodeName, Error> {
        BackendName::new(self.name.as_str())?;
        check_address(&self.address)?;
        for path in self.found.iter().map(|(path, _)| path).chain([&self.disk]) {
            check_path(path)?;
        }
        Ok(self.name.parse()?)
    }
}

pub(crate) fn check_address(address: &str) -> Result<(), Error> {
    let is_named = address
        .rsplit_once(':')
        .is_some_and(|(host, port)| is_host_name(host) && port.parse::<u16>().is_ok());
    if is_named || address.parse::<SocketAddr>().is_ok() {
        return Ok(());
    }
    Err("the address is not HOST:PORT".into())
}

/// Checks that a path means the same in a configuration file.
pub(crate) fn check_path(path: &Path) -> Result<(), Error> {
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

pub(crate) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}
