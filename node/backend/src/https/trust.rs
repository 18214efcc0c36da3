//! Loads trusted certificates and verifies servers against them.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The certificates that a client trusts.
///
/// Like Go and OpenSSL, and unlike rustls by default, this accepts a server that presents a trusted CA certificate as
/// its own: `openssl req -x509` marks self-signed certificates as CAs.
#[derive(Clone, Debug)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// The certificates in `ca_file`, or else the system's. Blocks while they are read.
    pub fn for_url(url: &str, ca_file: Option<&Path>) -> Result<Arc<Self>, String> {
        match ca_file.map_or_else(Self::system, Self::from_file) {
            // Only a redirect would need them.
            Err(_) if url.starts_with("http://") => Ok(Arc::new(Self::empty())),
            loaded => loaded.map(Arc::new),
        }
    }

    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self {
            certificates,
            roots,
            algorithms: crypto::aws_lc_rs::default_provider().signature_verification_algorithms,
        }
    }

    pub(crate) fn empty() -> Self {
        Self::new(Vec::new())
    }

    /// The system's CA certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub(crate) fn system() -> Result<Self, String> {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::warn!(%error, "failed to load CA certificates");
        }
        let trust = Self::new(found.certs);
        if trust.roots.is_empty() {
            return Err(
                "no trusted CA certificates found: install ca-certificates, or set SSL_CERT_FILE".into(),
            );
        }
        Ok(trust)
    }

    fn from_file(path: &Path) -> Result<Self, String> {
        let certificates: Vec<CertificateDer<'static>> = CertificateDer::pem_file_iter(path)
            .and_then(Iterator::collect)
            .map_err(|error| format!("cannot read the CA file {}: {error}", path.display()))?;
        let trust = Self::new(certificates);
        if trust.roots.is_empty() {
            return Err(format!(
                "the CA file {} has no valid certificate; it must be in PEM format",
                path.display()
            ));
        }
        Ok(trust)
    }

    fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates
            .iter()
            .any(|trusted| trusted[..] == certificate[..])
    }
}

/// webpki reports this only after it has checked the validity period.
fn is_ca_used_as_server(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(cause)) = error else {
        return false;
    };
    matches!(
        cause.0.downcast_ref::<webpki::Error>(),
        Some(webpki::Error::CaUsedAsEndEntity)
    )
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)
        {
            Err(error) if is_ca_used_as_server(&error) && self.contains(certificate) => {}
            verified => verified?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, KeyPair};

    use super::*;

    fn self_signed_ca(last_year: i32) -> Certificate {
        let mut params = CertificateParams::new(["vault.test".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap()
    }

    fn load(pem: &str) -> Result<Arc<Trust>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), pem).unwrap();
        Trust::for_url("https://vault.test", Some(file.path()))
    }

    fn accepts(trusted: &Certificate, presented: &Certificate, name: &str) -> bool {
        let trust = load(&trusted.pem()).unwrap();
        let name = ServerName::try_from(name).unwrap();
        trust
            .verify_server_cert(presented.der(), &[], &name, &[], UnixTime::now())
            .is_ok()
    }

    #[test]
    fn self_signed_ca_needs_trust_name_and_validity() {
        let valid = self_signed_ca(4000);
        let expired = self_signed_ca(2000);
        assert!(accepts(&valid, &valid, "vault.test"));
        assert!(!accepts(&valid, &valid, "other.test"));
        assert!(!accepts(&valid, &self_signed_ca(4000), "vault.test"));
        assert!(!accepts(&expired, &expired, "vault.test"));
    }

    #[test]
    fn file_without_certificates_is_refused() {
        assert!(load("text").unwrap_err().contains("PEM format"));
    }
}
