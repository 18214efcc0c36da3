//! TLS credentials of an admin client, loaded from its CA, certificate and key files.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use node_config::tls::credentials::{Trust, client, fits, judgement, peer_server};
use node_config::tls::identity::Identity;
use node_config::tls::{TlsError, TlsFile, read_chain, read_key};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConfig, Error};

/// The files of an admin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminFiles {
    /// Certificates of the cluster's authorities.
    pub ca_file: PathBuf,
    /// The admin's certificate.
    pub cert_file: PathBuf,
    /// Its private key.
    pub key_file: PathBuf,
}

/// Certificates that were read and found to fit.
pub struct AdminCredentials {
    client: Arc<ClientConfig>,
    host: ServerName<'static>,
}

impl AdminCredentials {
    /// Reads the files.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    pub fn read(files: &AdminFiles) -> Result<Self, TlsError> {
        let own = |why: String| TlsError::new(TlsFile::Certificate, &files.cert_file, why);
        let trust = Trust::read(&files.ca_file)?;
        let chain = read_chain(TlsFile::Certificate, &files.cert_file)?;
        let key = read_key(&files.key_file)?;
        fits(&chain, &key, &files.key_file)?;
        Identity::of_admin(Some(&chain)).map_err(|error| own(error.to_string()))?;
        let (first, rest) = chain.split_first().ok_or_else(|| own("it is empty".to_owned()))?;
        trust
            .admins
            .verify_client_cert(first, rest, UnixTime::since_unix_epoch(raft_time::since_epoch()))
            .map_err(|error| own(judgement(&error, &files.ca_file)))?;
        let wrong = |error: Error| own(error.to_string());
        Ok(Self {
            client: Arc::new(client(trust, chain, key).map_err(wrong)?),
            host: peer_server().map_err(wrong)?,
        })
    }

    pub(super) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }

    /// The name by which whoever answers is verified.
    pub(super) fn host(&self) -> ServerName<'static> {
        self.host.clone()
    }
}

impl fmt::Debug for AdminCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AdminCredentials(..)")
    }
}
