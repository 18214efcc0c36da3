//! TLS credentials of a node, loaded from its CA, certificate and key files.

use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use raft_types::NodeName;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{CertificateError, CipherSuite, ClientConfig, Error, RootCertStore, ServerConfig};

use super::PEER_HOST;
use super::expiry::Expiry;
use super::files::changed_chain;
use super::identity::{Identity, parse};
use super::shut_out::{Fence, digest, is_replaced};
use super::verifier::RoleVerifier;
use crate::tls::{FromFiles, Reloadable, TlsError, TlsFile, read_chain, read_key};
pub use crate::values::peers::PeerFiles;

/// Certificates that were read and found to fit: to each other, to the authorities, to the node.
#[derive(Debug)]
pub struct Credentials {
    server: Arc<ServerConfig>,
    server_of_admins: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    host: ServerName<'static>,
    expiry: Expiry,
    fence: Arc<Fence>,
    trust: Trust,
    chain: Vec<CertificateDer<'static>>,
}

/// What peers verify each other by.
#[derive(Clone, Debug)]
pub struct Trust {
    clients: Arc<dyn ClientCertVerifier>,
    /// Verifies the certificates of admins.
    pub admins: Arc<dyn ClientCertVerifier>,
    servers: Arc<WebPkiServerVerifier>,
    /// When the first authority ends.
    until: u64,
}

/// One for all: it is nothing but a table of algorithms.
static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    // Every remote replica passes through this cipher twice, and AES-128 has 10 rounds instead of 14.
    provider
        .cipher_suites
        .sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
});

/// [`PEER_HOST`] as TLS takes it.
pub fn peer_server() -> Result<ServerName<'static>, Error> {
    ServerName::try_from(PEER_HOST).map_err(|error| Error::General(error.to_string()))
}

impl Credentials {
    /// What the next connection that is accepted gets.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    /// The same, on the port of the admins.
    pub fn server_of_admins(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server_of_admins)
    }

    /// What the next connection that is opened gets.
    pub fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }

    /// The first fence that connections with these credentials must pass.
    pub fn fence(&self) -> Arc<Fence> {
        Arc::clone(&self.fence)
    }

    /// What should be told of them, though they can be used.
    pub fn warnings(&self) -> Vec<String> {
        let ending = self
            .expiry
            .ending(UnixTime::since_unix_epoch(raft_time::since_epoch()));
        ending.map(|ending| format!("{ending}; renew it")).collect()
    }

    /// The name by which whoever answers is verified.
    pub fn host(&self) -> ServerName<'static> {
        self.host.clone()
    }

    /// Whether the certificate is valid for this DNS name or IP address.
    pub fn covers(&self, host: &str) -> bool {
        let Ok(name) = ServerName::try_from(host.trim_matches(['[', ']'])) else {
            return false;
        };
        self.chain
            .first()
            .and_then(|own| ParsedCertificate::try_from(own).ok())
            .is_some_and(|own| verify_server_name(&own, &name).is_ok())
    }

    /// Reads the files and judges them as of `now`.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    fn at(files: &PeerFiles, now: UnixTime) -> Result<Self, TlsError> {
        // First, because a fence is lifted only after the CA file has changed.
        let fence = Arc::new(Fence::read(&files.ca_file)?);
        let trust = Trust::read(&files.ca_file)?;
        let chain = read_chain(TlsFile::Certificate, &files.cert_file)?;
        Self::with_chain(files, chain, trust, fence, now)
    }

    /// Reads the key, and checks `chain` against it, the node's name and `trust`.
    fn with_chain(
        files: &PeerFiles,
        chain: Vec<CertificateDer<'static>>,
        trust: Trust,
        fence: Arc<Fence>,
        now: UnixTime,
    ) -> Result<Self, TlsError> {
        let own = |why: String| TlsError::new(TlsFile::Certificate, &files.cert_file, why);
        let key = read_key(&files.key_file)?;
        fits(&chain, &key, &files.key_file)?;
        let until = bears(&chain, &files.name).map_err(own)?;
        trust
            .judge(&chain, now)
            .map_err(|error| own(explain_node_certificate(&error, files)))?;
        let expiry = Expiry {
            own: until,
            authority: trust.until,
        };
        let wrong = |error: Error| own(error.to_string());
        let mut of_peers = server(&trust.clients, chain.clone(), key.clone_key()).map_err(wrong)?;
        of_peers.alpn_protocols = vec![
            super::DISK_PROTOCOL.to_vec(),
            super::RENEWAL_PROTOCOL.to_vec(),
            super::WORK_PROTOCOL.to_vec(),
            super::INSPECT_PROTOCOL.to_vec(),
            super::KEYS_PROTOCOL.to_vec(),
            super::CACHE_PROTOCOL.to_vec(),
        ];
        let mut of_admins = server(&trust.admins, chain.clone(), key.clone_key()).map_err(wrong)?;
        // gRPC libraries require this. Clients that offer no protocol are still accepted.
        of_admins.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self {
            server: Arc::new(of_peers),
            server_of_admins: Arc::new(of_admins),
            client: Arc::new(client(trust.clone(), chain.clone(), key).map_err(wrong)?),
            host: peer_server().map_err(wrong)?,
            expiry,
            fence,
            trust,
            chain,
        })
    }
}

impl FromFiles for Credentials {
    type Files = PeerFiles;

    fn read(files: &PeerFiles) -> Result<Self, TlsError> {
        Self::at(files, UnixTime::since_unix_epoch(raft_time::since_epoch()))
    }
}

/// The key belongs to the first certificate.
pub fn fits(
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    path: &Path,
) -> Result<(), TlsError> {
    match CertifiedKey::from_der(chain.to_vec(), key.clone_key(), &PROVIDER) {
        Ok(_) => Ok(()),
        Err(Error::InconsistentKeys(_)) => Err(TlsError::new(
            TlsFile::Key,
            path,
            "does not match the certificate",
        )),
        Err(other) => Err(TlsError::new(TlsFile::Key, path, other)),
    }
}

/// The first certificate stands for the node of this name; until when.
fn bears(chain: &[CertificateDer<'_>], name: &NodeName) -> Result<u64, String> {
    let found = Identity::of_peer(Some(chain)).map_err(|error| error.to_string())?;
    if found != *name {
        return Err(format!("issued for node {found}, but this node is {name}"));
    }
    let first = chain.first().ok_or("it is empty")?;
    end_of(first)
}

pub(super) fn end_of(certificate: &CertificateDer<'_>) -> Result<u64, String> {
    let parsed = parse(certificate).map_err(|error| error.to_string())?;
    // Whatever ended before 1970 has ended.
    Ok(u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or_default())
}

impl Trust {
    /// Reads the CA certificates in a PEM file, except those that it marks as replaced.
    pub fn read(path: &Path) -> Result<Self, TlsError> {
        let wrong = |why: String| TlsError::new(TlsFile::Authorities, path, why);
        let mut roots = RootCertStore::empty();
        let mut until = u64::MAX;
        let mut certificates = read_chain(TlsFile::Authorities, path)?;
        // A pipe can be read only once.
        if path.is_file() {
            let text = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;
            certificates.retain(|root| !is_replaced(&String::from_utf8_lossy(&text), digest(root)));
        }
        for certificate in certificates {
            let parsed = parse(&certificate).map_err(|error| wrong(error.to_string()))?;
            // Else the key of one node, trusted by mistake, could make every other.
            if !parsed.is_ca() {
                let subject = parsed.subject();
                return Err(wrong(format!(
                    "the certificate of {subject} is not a CA certificate"
                )));
            }
            until = until.min(end_of(&certificate).map_err(wrong)?);
            roots.add(certificate).map_err(|error| wrong(error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let provider = || Arc::clone(&PROVIDER);
        let chain = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider())
            .build()
            .map_err(|error| wrong(error.to_string()))?;
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider())
            .build()
            .map_err(|error| wrong(error.to_string()))?;
        Ok(Self {
            clients: Arc::new(RoleVerifier::peers(Arc::clone(&chain))),
            admins: Arc::new(RoleVerifier::admins(chain)),
            servers,
            until,
        })
    }

    /// Judges a certificate as peers will, in both of its roles.
    fn judge(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let (first, rest) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.clients.verify_client_cert(first, rest, now)?;
        self.servers
            .verify_server_cert(first, rest, &peer_server()?, &[], now)?;
        Ok(())
    }
}

/// What to tell of a judgement. The library's own words count seconds since 1970.
pub fn judgement(error: &Error, authorities: &Path) -> String {
    let Error::InvalidCertificate(error) = error else {
        return error.to_string();
    };
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it has expired; replace it".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet; check this machine's clock".to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("not issued by any CA in {}", authorities.display())
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "a peer certificate must allow both server and client authentication".to_owned()
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("a peer certificate must include the DNS name {PEER_HOST}")
        }
        other => other.to_string(),
    }
}

/// A node cannot renew an expired certificate by itself, because its peers refuse the connection.
fn explain_node_certificate(error: &Error, files: &PeerFiles) -> String {
    let cause = judgement(error, &files.ca_file);
    match error {
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            format!(
                "{cause}. In a cluster from `holdfast init`, run `holdfast admin cluster nodes invite --replace {}` on \
             another node, and join again",
                files.name
            )
        }
        _ => cause,
    }
}

fn server(
    clients: &Arc<dyn ClientCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, Error> {
    let mut server = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::clone(clients))
        .with_single_cert(chain, key)?;
    // A resumed session repeats what was found of a certificate before: it would outlive the certificate's
    // end and the removal of its CA. Peers keep their connections, so there is nothing to save.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}

/// The TLS client configuration that presents this certificate.
pub fn client(
    trust: Trust,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, Error> {
    let mut client = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
        .with_protocol_versions(&[&TLS13])?
        .with_webpki_verifier(trust.servers)
        .with_client_auth_cert(chain, key)?;
    client.resumption = Resumption::disabled();
    Ok(client)
}

/// The certificates that a node goes by, which can be read again while its connections live. Those that
/// live keep what they have, unless a fence excludes them.
#[derive(Debug)]
pub struct PeerTls(Reloadable<Credentials>, Mutex<()>);

impl PeerTls {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    pub fn load(files: PeerFiles) -> Result<Self, TlsError> {
        let tls = Self(Reloadable::load(files)?, Mutex::default());
        tls.expiry().tell();
        Ok(tls)
    }

    /// Reads the files again. Blocks on the disk.
    ///
    /// # Errors
    /// Which file cannot be used; what was in use stays in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        let _one_at_a_time = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = self.current().fence();
        self.0.reload()?;
        earlier.next.get_or_init(|| self.current().fence());
        self.expiry().tell();
        Ok(())
    }

    /// Switches to the certificate in the file if it has changed, and keeps the trusted CAs. Blocks on the disk.
    ///
    /// # Errors
    /// Why the new pair cannot be used; the old one stays in use.
    pub fn refresh(&self) -> Result<(), TlsError> {
        let _one_at_a_time = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        let current = self.current();
        // A shut-out has pinned the key in use, and reloads the files itself.
        if current.fence.is_up() {
            return Ok(());
        }
        let files = self.0.files();
        let Some(chain) = changed_chain(&files.cert_file, &current.chain)? else {
            return Ok(());
        };
        let now = UnixTime::since_unix_epoch(raft_time::since_epoch());
        let renewed = Credentials::with_chain(files, chain, current.trust.clone(), current.fence(), now)?;
        self.0.replace(renewed);
        tracing::info!(file = %files.cert_file.display(), "loaded a changed node certificate");
        self.expiry().tell();
        Ok(())
    }

    /// When what is in use ends.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.0.current().expiry
    }

    /// What the next connection gets.
    pub fn current(&self) -> Arc<Credentials> {
        self.0.current()
    }
}

#[cfg(test)]
mod tests {
    use super::{CipherSuite, PROVIDER};

    #[test]
    fn peers_prefer_aes_128_and_accept_aes_256() {
        let suites: Vec<_> = PROVIDER.cipher_suites.iter().map(|suite| suite.suite()).collect();
        assert_eq!(suites[0], CipherSuite::TLS13_AES_128_GCM_SHA256);
        assert!(suites.contains(&CipherSuite::TLS13_AES_256_GCM_SHA384));
    }
}
