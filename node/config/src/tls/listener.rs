//! TLS configuration for new connections to a listener.

use std::path::Path;
use std::sync::Arc;

use node_common::names;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig};

use super::credentials::end_of;
use super::files::changed_chain;
use super::identity::parse;
use super::shut_out::served_certificate;
use crate::tls::{FromFiles, Reloadable, TlsError, TlsFile, read_chain, read_key};
use crate::{HttpProtocols, TlsConfig, TlsVersion};

/// TLS of a listener whose files can be read again.
pub type ReloadableTls = Reloadable<ServerConfig>;

impl FromFiles for ServerConfig {
    type Files = TlsConfig;

    fn read(files: &TlsConfig) -> Result<Self, TlsError> {
        let config = server_config(files)?;
        if let Some(Ok(end)) = read_chain(TlsFile::Certificate, &served_certificate(&files.cert_file))?
            .first()
            .map(end_of)
        {
            metrics::gauge!(names::TLS_CERTIFICATE_EXPIRY).set(end as f64);
        }
        Ok(config)
    }
}

impl Reloadable<ServerConfig> {
    /// Switches to the certificate in the file if it differs from `in_use`, and keeps the trusted client CAs. After a
    /// switch, updates `in_use` and returns the new expiry. Blocks on the disk, and must not overlap a reload.
    ///
    /// # Errors
    /// Why the new pair cannot be used; the old one stays in use.
    pub fn refresh(&self, in_use: &mut Vec<CertificateDer<'static>>) -> Result<Option<u64>, TlsError> {
        let path = served_certificate(&self.files().cert_file);
        let Some(chain) = changed_chain(&path, in_use)? else {
            return Ok(None);
        };
        let until = valid_until(&chain).map_err(|why| TlsError::new(TlsFile::Certificate, &path, why))?;
        let mut pair = self.files().clone();
        pair.client_ca_file = None;
        let mut renewed = ServerConfig::clone(&self.current());
        renewed.cert_resolver = with_chain(&pair, chain.clone())?.cert_resolver;
        self.replace(renewed);
        *in_use = chain;
        metrics::gauge!(names::TLS_CERTIFICATE_EXPIRY).set(until as f64);
        tracing::info!(file = %path.display(), "loaded a changed S3 certificate");
        Ok(Some(until))
    }
}

/// When the first certificate expires. Fails unless it is valid now.
fn valid_until(chain: &[CertificateDer<'_>]) -> Result<u64, String> {
    let first = chain.first().ok_or("it is empty")?;
    let parsed = parse(first).map_err(|error| error.to_string())?;
    let from = u64::try_from(parsed.validity().not_before.timestamp()).unwrap_or_default();
    let until = end_of(first)?;
    let now = raft_time::since_epoch().as_secs();
    if now < from {
        return Err("it is not valid yet; check this machine's clock".to_owned());
    }
    if now > until {
        return Err("it has expired; replace it".to_owned());
    }
    Ok(until)
}

/// Reads the files and checks that they belong together.
///
/// # Errors
/// Which file cannot be used, and why.
pub(crate) fn server_config(config: &TlsConfig) -> Result<ServerConfig, TlsError> {
    let chain = read_chain(TlsFile::Certificate, &served_certificate(&config.cert_file))?;
    with_chain(config, chain)
}

fn with_chain(config: &TlsConfig, chain: Vec<CertificateDer<'static>>) -> Result<ServerConfig, TlsError> {
    let key = read_key(&config.key_file)?;
    let versions: &[_] = match config.min_version {
        TlsVersion::V1_2 => &[&TLS13, &TLS12],
        TlsVersion::V1_3 => &[&TLS13],
    };
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let clients = match &config.client_ca_file {
        Some(file) => demanded(file, &provider)?,
        None => WebPkiClientVerifier::no_client_auth(),
    };
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .map(|builder| builder.with_client_cert_verifier(clients))
        .and_then(|builder| builder.with_single_cert(chain, key))
        .map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                TlsError::new(TlsFile::Key, &config.key_file, "does not match the certificate")
            }
            rustls::Error::InvalidCertificate(_) => {
                TlsError::new(TlsFile::Certificate, &config.cert_file, error)
            }
            other => TlsError::new(TlsFile::Key, &config.key_file, other),
        })?;
    server.alpn_protocols = match config.protocols {
        HttpProtocols::Http1 => vec![b"http/1.1".to_vec()],
        HttpProtocols::Http1AndHttp2 => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
    };
    Ok(server)
}

/// Lets nobody in who has no certificate of one of these authorities.
fn demanded(file: &Path, provider: &Arc<CryptoProvider>) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let unusable = |why: &dyn std::error::Error| TlsError::new(TlsFile::Authorities, file, why);
    let mut authorities = RootCertStore::empty();
    for authority in read_chain(TlsFile::Authorities, file)? {
        authorities.add(authority).map_err(|error| unusable(&error))?;
    }
    WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), Arc::clone(provider))
        .build()
        .map_err(|error| unusable(&error))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    struct Files {
        _folder: tempfile::TempDir,
        config: TlsConfig,
    }

    fn files() -> Files {
        let folder = tempfile::tempdir().unwrap();
        let config = TlsConfig {
            cert_file: folder.path().join("cert.pem"),
            key_file: folder.path().join("key.pem"),
            client_ca_file: None,
            min_version: TlsVersion::V1_2,
            protocols: HttpProtocols::Http1,
        };
        let files = Files {
            _folder: folder,
            config,
        };
        issue(&files.config);
        files
    }

    fn issue(config: &TlsConfig) {
        let issued = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        std::fs::write(&config.cert_file, issued.cert.pem()).unwrap();
        std::fs::write(&config.key_file, issued.signing_key.serialize_pem()).unwrap();
        std::fs::set_permissions(&config.key_file, std::fs::Permissions::from_mode(0o640)).unwrap();
    }

    fn wrong(config: &TlsConfig) -> (TlsFile, String) {
        let error = server_config(config).unwrap_err();
        (error.file(), error.to_string())
    }

    #[test]
    fn a_pair_loads_and_offers_the_protocols_that_were_asked_for() {
        let mut files = files();
        assert_eq!(
            server_config(&files.config).unwrap().alpn_protocols,
            [b"http/1.1".to_vec()]
        );
        files.config.protocols = HttpProtocols::Http1AndHttp2;
        assert_eq!(
            server_config(&files.config).unwrap().alpn_protocols,
            [b"h2".to_vec(), b"http/1.1".to_vec()]
        );
    }

    #[test]
    fn each_broken_file_is_named() {
        let files = files();
        let broken = |cert: &[u8], key: &[u8]| {
            std::fs::write(&files.config.cert_file, cert).unwrap();
            std::fs::write(&files.config.key_file, key).unwrap();
            wrong(&files.config)
        };
        let cert = std::fs::read(&files.config.cert_file).unwrap();
        let key = std::fs::read(&files.config.key_file).unwrap();
        assert_eq!(broken(b"", &key).0, TlsFile::Certificate);
        assert_eq!(
            broken(
                b"-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n",
                &key
            )
            .0,
            TlsFile::Certificate
        );
        assert_eq!(broken(&cert, b"").0, TlsFile::Key);
        assert_eq!(broken(&cert, &cert).0, TlsFile::Key);
        std::fs::remove_file(&files.config.cert_file).unwrap();
        assert_eq!(wrong(&files.config).0, TlsFile::Certificate);
    }

    #[test]
    fn authorities_of_clients_that_cannot_be_used_are_named() {
        let mut files = files();
        let authorities = files.config.cert_file.with_file_name("clients.pem");
        files.config.client_ca_file = Some(authorities.clone());
        assert_eq!(
            wrong(&files.config).0,
            TlsFile::Authorities,
            "there is no such file"
        );
        std::fs::write(&authorities, "").unwrap();
        assert_eq!(wrong(&files.config).0, TlsFile::Authorities, "it names nobody");
    }

    #[test]
    fn a_key_of_another_certificate_and_one_that_others_may_read_are_refused() {
        let one = files();
        let other = files();
        let mixed = TlsConfig {
            key_file: other.config.key_file,
            ..one.config.clone()
        };
        let (file, text) = wrong(&mixed);
        assert_eq!(file, TlsFile::Key);
        assert!(text.contains("does not match"), "{text}");
        std::fs::set_permissions(&one.config.key_file, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert!(wrong(&one.config).1.contains("0644"));
    }

    #[test]
    fn a_refresh_takes_only_a_valid_pair_and_no_client_ca() {
        let mut files = files();
        let authorities = files.config.cert_file.with_file_name("clients.pem");
        std::fs::copy(&files.config.cert_file, &authorities).unwrap();
        files.config.client_ca_file = Some(authorities.clone());
        let tls = ReloadableTls::load(files.config.clone()).unwrap();
        let first = tls.current();
        let mut in_use = read_chain(TlsFile::Certificate, &files.config.cert_file).unwrap();
        for (from, until, why) in [
            (2000, 2001, "has expired"),
            (3000, 3001, "not valid yet"),
            (2000, 3001, "does not match"),
        ] {
            let mut params = rcgen::CertificateParams::default();
            params.not_before = rcgen::date_time_ymd(from, 1, 1);
            params.not_after = rcgen::date_time_ymd(until, 1, 1);
            let key = rcgen::KeyPair::generate().unwrap();
            std::fs::write(&files.config.cert_file, params.self_signed(&key).unwrap().pem()).unwrap();
            let error = tls.refresh(&mut in_use).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
            assert!(Arc::ptr_eq(&first, &tls.current()));
        }
        std::fs::write(authorities, "only a reload reads this").unwrap();
        issue(&files.config);
        assert!(tls.refresh(&mut in_use).unwrap().is_some());
        assert!(!Arc::ptr_eq(&first.cert_resolver, &tls.current().cert_resolver));
        assert_eq!(tls.refresh(&mut in_use).unwrap(), None);
    }

    #[test]
    fn only_a_successful_reload_replaces_the_certificate() {
        let files = files();
        let tls = ReloadableTls::load(files.config.clone()).unwrap();
        let first = tls.current();
        let cert = std::fs::read(&files.config.cert_file).unwrap();
        std::fs::write(&files.config.cert_file, b"garbage").unwrap();
        assert!(tls.reload().is_err());
        assert!(Arc::ptr_eq(&first, &tls.current()));
        std::fs::write(&files.config.cert_file, cert).unwrap();
        issue(&files.config);
        tls.reload().unwrap();
        assert!(!Arc::ptr_eq(&first, &tls.current()));
    }
}
