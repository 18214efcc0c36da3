//! Connection options of `holdfast admin`: which node to query and how to reach it.

use std::io;
use std::path::{Path, PathBuf};

use api_admin::proto::GetSettingsRequest;
use api_admin::{AdminConnection, CallError};
use clap::Args;
use node_cluster::admin_socket::{self, connect};
use node_cluster::enrollment::{CONFIG_DIR, CONFIG_FILE};
use node_common::chain;
use node_config::tls::TlsError;
use node_config::tls::expiry::{Ending, end_of_file};
use node_config::{Problems, data_dir};
use node_server::lifecycle::AssembleError;
use node_server::peers::{AdminCredentials, AdminFiles, dial_as_admin};

use crate::{AdminError, FAILED, UNAVAILABLE};

const WHICH: &str = "no node specified: use --addr HOST:PORT with --ca, --cert and --key, or, for a node on this \
                     machine, --config FILE or --data-dir DIR";
const WITHOUT_FILES: &str = "--addr requires --ca, --cert and --key: the cluster CA, and an admin certificate and key \
                             from `holdfast pki issue --admin`";

// Which node to ask. No doc comment: clap would show it.
#[derive(Args, serde::Serialize, serde::Deserialize)]
pub(crate) struct Node {
    /// Admin address of a node (cluster.admin_addr). If several are given, the first that serves is used.
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT",
        env = "HOLDFAST_ADMIN_ADDR",
        hide_env_values = true,
        value_delimiter = ','
    )]
    addr: Vec<String>,
    /// Cluster CA certificate.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "HOLDFAST_ADMIN_CA",
        hide_env_values = true
    )]
    ca: Option<PathBuf>,
    /// Admin certificate.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "HOLDFAST_ADMIN_CERT",
        hide_env_values = true
    )]
    cert: Option<PathBuf>,
    /// Private key of the admin certificate.
    // Not named `key`: global arguments share a namespace with the object key of `object stat`.
    #[arg(
        long = "key",
        global = true,
        value_name = "FILE",
        env = "HOLDFAST_ADMIN_KEY",
        hide_env_values = true
    )]
    private_key: Option<PathBuf>,
    /// Connect to the local node that uses this configuration file. Overrides --addr.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "data_dir")]
    #[serde(skip)]
    config: Option<PathBuf>,
    /// Connect to the local node that uses this data directory. Overrides --addr.
    #[arg(long, global = true, value_name = "DIR")]
    #[serde(skip)]
    data_dir: Option<PathBuf>,
}

/// Transport to a node: its Unix socket, or mutual TLS.
pub(crate) enum Transport {
    Local(PathBuf),
    Remote {
        addresses: Vec<String>,
        credentials: AdminCredentials,
        certificate: PathBuf,
    },
}

/// Failure to connect to a node.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// A file cannot be used.
    #[error(transparent)]
    Files(#[from] TlsError),
    /// The data directory cannot be read from the configuration.
    #[error(transparent)]
    Config(#[from] Problems),
    /// No node is listening on the socket, or this user lacks permission.
    #[error("cannot connect to the node with data directory {}: {source}{}", path.display(), local_advice(path, source))]
    Local {
        /// Its data directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// None of the addresses leads to a node.
    #[error("{0}")]
    Remote(String),
    /// The saved context cannot be read or written.
    #[error("{0}")]
    Context(String),
}

fn local_advice(path: &Path, error: &io::Error) -> String {
    // `serve DIR`, `init` and `demo` keep a node's data directory one level below the folder that they are given.
    let mut below = ["metadata", "node-1"].into_iter().map(|name| path.join(name));
    if error.kind() == io::ErrorKind::NotFound
        && let Some(found) = below.find(|folder| folder.join(admin_socket::NAME).exists())
    {
        return format!("; use --data-dir {}", found.display());
    }
    let advice = match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
            "; no node is running there. Check the directory, and the service with `systemctl status holdfast`. \
             A process with only pass-through buckets has no admin socket"
        }
        io::ErrorKind::PermissionDenied => "; run this as root, or as the user of the service",
        _ => "",
    };
    advice.to_owned()
}

impl ConnectError {
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Files(_) | Self::Config(_) | Self::Context(_) => FAILED,
            Self::Local { .. } | Self::Remote(_) => UNAVAILABLE,
        }
    }
}

/// Where `save-context` keeps the connection options.
fn context_file() -> Option<PathBuf> {
    let set = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let folder = set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")));
    set("HOLDFAST_CONTEXT").or_else(|| Some(folder?.join("holdfast/context.json")))
}

impl Node {
    pub(crate) fn save(&self) -> Result<(), AdminError> {
        if self.addr.is_empty() {
            return Err(AdminError::Usage(
                "save-context requires --addr, --ca, --cert and --key",
            ));
        }
        let write = || {
            let file = context_file().ok_or("HOME is not set")?;
            let whole = |path: &Option<PathBuf>| path.as_ref().map(std::path::absolute).transpose();
            let saved = Self {
                addr: self.addr.clone(),
                ca: whole(&self.ca)?,
                cert: whole(&self.cert)?,
                private_key: whole(&self.private_key)?,
                config: None,
                data_dir: None,
            };
            std::fs::create_dir_all(file.parent().unwrap_or(&file))?;
            std::fs::write(&file, serde_json::to_vec_pretty(&saved)?)?;
            eprintln!(
                "holdfast: saved to {}; delete that file to forget it",
                file.display()
            );
            Ok::<_, AssembleError>(())
        };
        Ok(write().map_err(|error| ConnectError::Context(format!("cannot save the context: {error}")))?)
    }

    /// A saved context with the files that this command names.
    fn over(&self, saved: Self) -> Self {
        Self {
            ca: self.ca.clone().or(saved.ca),
            cert: self.cert.clone().or(saved.cert),
            private_key: self.private_key.clone().or(saved.private_key),
            ..saved
        }
    }

    fn local(&self, data_dir: PathBuf) -> Transport {
        if self.ca.is_some() || self.cert.is_some() || self.private_key.is_some() {
            eprintln!(
                "holdfast: warning: the local socket has an admin's rights and ignores --ca, --cert and --key; to use \
                 them, give --addr without --config or --data-dir"
            );
        }
        Transport::Local(data_dir)
    }

    /// Chooses the transport and reads the files that it needs.
    pub(crate) fn way(&self) -> Result<Transport, AdminError> {
        if let Some(path) = &self.data_dir {
            return Ok(self.local(path.clone()));
        }
        if let Some(file) = &self.config {
            return Ok(self.local(data_dir(file).map_err(ConnectError::Config)?));
        }
        if self.addr.is_empty() {
            if let Some(file) = context_file().filter(|file| file.exists()) {
                let read = || Ok::<Self, AssembleError>(serde_json::from_slice(&std::fs::read(&file)?)?);
                let saved = read().map_err(|error| {
                    ConnectError::Context(format!("cannot read {}: {error}", file.display()))
                })?;
                if !saved.addr.is_empty() {
                    return self.over(saved).way();
                }
            }
            if let Some(path) = crate::container::data_dir(Path::new("/")) {
                return Ok(self.local(path));
            }
            let installed = Path::new(CONFIG_DIR).join(CONFIG_FILE);
            if installed.try_exists().is_ok_and(|exists| !exists) {
                return Err(AdminError::Usage(WHICH));
            }
            return Ok(self.local(data_dir(&installed).map_err(ConnectError::Config)?));
        }
        let (Some(ca), Some(cert), Some(key)) = (&self.ca, &self.cert, &self.private_key) else {
            return Err(AdminError::Usage(WITHOUT_FILES));
        };
        let files = AdminFiles {
            ca_file: ca.clone(),
            cert_file: cert.clone(),
            key_file: key.clone(),
        };
        Ok(Transport::Remote {
            certificate: cert.clone(),
            addresses: self.addr.clone(),
            credentials: AdminCredentials::read(&files).map_err(ConnectError::Files)?,
        })
    }
}

impl Transport {
    pub(crate) fn certificate(&self) -> Option<&Path> {
        match self {
            Self::Local(_) => None,
            Self::Remote { certificate, .. } => Some(certificate),
        }
    }

    pub(crate) fn expiry_warning(&self) -> Option<String> {
        let until = end_of_file(self.certificate()?)?;
        let ending = Ending::of(
            "your admin certificate",
            until,
            rustls::pki_types::UnixTime::since_unix_epoch(raft_time::since_epoch()),
        )?;
        Some(format!(
            "{ending}; renew it with `holdfast admin cluster renew-certificate`"
        ))
    }

    /// Names the default admin port after a failed connection to any other. The peer port refuses an admin only after
    /// the handshake, so that mistake shows as a broken call.
    pub(crate) fn explain(&self, mut error: AdminError) -> AdminError {
        if let Self::Remote { addresses, .. } = self
            && addresses.iter().any(|address| !address.ends_with(":9200"))
            && let AdminError::Connect(ConnectError::Remote(why)) | AdminError::Call(CallError::Broken(why)) =
                &mut error
        {
            why.push_str("; check that --addr is HOST:PORT with the admin port, which is 9200 by default");
        }
        error
    }

    /// Connects.
    pub(crate) async fn open(&self) -> Result<AdminConnection, AdminError> {
        match self {
            Self::Local(path) => {
                let stream = connect(path).await.map_err(|source| ConnectError::Local {
                    path: path.clone(),
                    source,
                })?;
                Ok(AdminConnection::over(stream).await?)
            }
            Self::Remote {
                addresses,
                credentials,
                ..
            } => remote(addresses, credentials).await,
        }
    }
}

/// Connects to the first node that serves. If none does, the first that responds reports the cause.
async fn remote(addresses: &[String], credentials: &AdminCredentials) -> Result<AdminConnection, AdminError> {
    let mut failures = Vec::new();
    let mut unready = None;
    for address in addresses {
        let client = match dial_as_admin(credentials, address).await {
            Ok(stream) => AdminConnection::over(stream.io).await?,
            Err(error) => {
                failures.push(chain(&error));
                continue;
            }
        };
        if addresses.len() == 1 || is_serving(&client).await {
            return Ok(client);
        }
        unready.get_or_insert(client);
    }
    unready.ok_or_else(|| ConnectError::Remote(failures.join("\n")).into())
}

/// Whether the node has started and reaches a leader. Every role may read the settings.
async fn is_serving(client: &AdminConnection) -> bool {
    const PATIENCE: std::time::Duration = std::time::Duration::from_secs(1);
    let mut admin = client.admin();
    let response = tokio::time::timeout(PATIENCE, admin.get_settings(GetSettingsRequest {})).await;
    !matches!(
        response.map(|response| response.map_err(CallError::from)),
        Err(_) | Ok(Err(CallError::Said(api_admin::Error::Unavailable(_))))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_above_a_node_gets_the_right_data_dir() {
        for below in ["metadata", "node-1"] {
            let folder = tempfile::tempdir().unwrap();
            let data_dir = folder.path().join(below);
            std::fs::create_dir(&data_dir).unwrap();
            let error = ConnectError::Local {
                path: folder.path().to_owned(),
                source: io::ErrorKind::NotFound.into(),
            };
            assert!(!error.to_string().contains("--data-dir"), "{error}");
            std::fs::write(data_dir.join(admin_socket::NAME), "").unwrap();
            let advice = format!("use --data-dir {}", data_dir.display());
            assert!(error.to_string().ends_with(&advice), "{error}");
        }
    }

    #[test]
    fn flags_override_the_saved_context() {
        let node = |json: &str| serde_json::from_str::<Node>(json).unwrap();
        let saved =
            node(r#"{"addr": ["a:9200"], "ca": "ca.crt", "cert": "admin.crt", "private_key": "admin.key"}"#);
        let used = node(r#"{"addr": [], "cert": "bob.crt", "private_key": "bob.key"}"#).over(saved);
        assert_eq!(used.addr, ["a:9200"]);
        let files = [used.ca, used.cert, used.private_key].map(Option::unwrap);
        assert_eq!(files, ["ca.crt", "bob.crt", "bob.key"].map(PathBuf::from));
    }
}
