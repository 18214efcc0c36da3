//! Client certificate verifier: accepts only the port's role (peer or admin), even among certificates from
//! the same CA.

use std::slice;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};

use super::identity::{Identity, IdentityError};

/// Verifies the chain as `chain` does, and then that the certificate names one of those who are let in.
#[derive(Debug)]
pub(crate) struct RoleVerifier {
    chain: Arc<dyn ClientCertVerifier>,
    /// Refuses the others.
    judge: fn(&CertificateDer<'_>) -> Result<(), IdentityError>,
}

impl RoleVerifier {
    /// Lets peers in.
    pub(crate) fn peers(chain: Arc<dyn ClientCertVerifier>) -> Self {
        let judge = |shown: &CertificateDer<'_>| Identity::of_peer(Some(slice::from_ref(shown))).map(drop);
        Self { chain, judge }
    }

    /// Lets admins in.
    pub(crate) fn admins(chain: Arc<dyn ClientCertVerifier>) -> Self {
        let judge = |shown: &CertificateDer<'_>| Identity::of_admin(Some(slice::from_ref(shown))).map(drop);
        Self { chain, judge }
    }
}

impl ClientCertVerifier for RoleVerifier {
    fn offer_client_auth(&self) -> bool {
        self.chain.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.chain.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.chain.verify_client_cert(end_entity, intermediates, now)?;
        match (self.judge)(end_entity) {
            Ok(()) => Ok(verified),
            Err(error) => Err(CertificateError::Other(OtherError(Arc::new(error))).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}
