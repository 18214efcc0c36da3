//! Issues certificates.

use std::net::IpAddr;
use std::path::Path;
use std::time::SystemTime;

use node_config::tls::PEER_HOST;
use node_config::tls::identity::{AdminName, Identity};
use node_config::tls::{TlsError, TlsFile, read_chain, read_key};
use raft_types::NodeName;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::{FromDer, GeneralName, SubjectPublicKeyInfo};
use zeroize::Zeroizing;

use super::{PkiError, Validity};

/// Random bytes of a serial number: twice what guessing would need, and below the 20 that a certificate
/// can hold.
const SERIAL_BYTES: usize = 16;

/// Random bytes that tell two authorities of one cluster apart.
const TAG_BYTES: usize = 4;

/// A certificate authority with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    validity: Validity,
}

/// A certificate and its key, in PEM.
pub struct Issued {
    /// The certificate. Public.
    pub certificate: String,
    /// The key. Secret.
    pub key: Zeroizing<String>,
}

/// Whom a certificate is for.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A node.
    Peer {
        /// Its name.
        name: NodeName,
        /// Host names that it bears beside the one that all peers bear.
        hosts: Vec<String>,
        /// Addresses that it bears.
        addresses: Vec<IpAddr>,
    },
    /// Somebody who administers the cluster.
    Admin(AdminName),
}

impl Authority {
    /// Makes an authority for a cluster. It certifies peers and admins, and no further authority.
    ///
    /// # Errors
    /// There is no randomness, or the library refuses.
    pub fn create(cluster: &str, validity: Validity) -> Result<(Self, Issued), PkiError> {
        // One that takes the place of another must not bear its name, or chains lead to the wrong key.
        let mut tag = [0; TAG_BYTES];
        getrandom::fill(&mut tag)?;
        let name = format!("Holdfast CA of {cluster} {}", hex::encode(tag));
        let mut params = params(&name, validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let issued = Issued {
            certificate: params.self_signed(&key)?.pem(),
            key: Zeroizing::new(key.serialize_pem()),
        };
        let issuer = Issuer::new(params, key);
        Ok((Self { issuer, validity }, issued))
    }

    /// Reads an authority from its files. The one of the certificates that is the key's counts.
    ///
    /// # Errors
    /// They cannot be read, or do not belong together.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, PkiError> {
        let chain = read_chain(TlsFile::Authorities, certificate)?;
        let der = read_key(key)?;
        let pair =
            KeyPair::try_from(&der).map_err(|_| TlsError::new(TlsFile::Key, key, "unsupported key type"))?;
        let own = chain.iter().find_map(|der| {
            let (_, parsed) = X509Certificate::from_der(der).ok()?;
            let is_own = parsed.is_ca() && parsed.public_key().subject_public_key.data == pair.der_bytes();
            is_own.then(|| (der, validity_of(&parsed)))
        });
        let Some((der, validity)) = own else {
            return Err(PkiError::Strangers {
                key: key.to_owned(),
                certificate: certificate.to_owned(),
            });
        };
        Ok(Self {
            issuer: Issuer::from_ca_cert_der(der, pair)?,
            validity: validity?,
        })
    }

    /// Makes a certificate and a key for it.
    ///
    /// # Errors
    /// The authority is not valid for as long, there is no randomness, or the library refuses.
    pub fn issue(&self, subject: &Subject, validity: Validity) -> Result<Issued, PkiError> {
        let (key, public) = Self::new_key()?;
        Ok(Issued {
            certificate: self.certify(subject, &public, validity)?,
            key,
        })
    }

    /// A new private key in PEM, and its public key in DER.
    ///
    /// # Errors
    /// There is no randomness.
    pub fn new_key() -> Result<(Zeroizing<String>, Vec<u8>), PkiError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok((Zeroizing::new(key.serialize_pem()), key.subject_public_key_info()))
    }

    /// A new certificate for the key of a node's certificate (DER), valid for `days` or as long as the authority. It
    /// keeps the start date, so that it stays usable if the clock is ahead now.
    ///
    /// # Errors
    /// As for [`certify`](Self::certify).
    pub fn renew(&self, name: NodeName, certificate: &[u8], days: u32) -> Result<String, PkiError> {
        self.renew_at(name, certificate, days, raft_time::wall())
    }

    /// Like [`renew`](Self::renew), as of `now`.
    pub fn renew_at(
        &self,
        name: NodeName,
        certificate: &[u8],
        days: u32,
        now: SystemTime,
    ) -> Result<String, PkiError> {
        let parsed = parse(certificate)?;
        let mut hosts = Vec::new();
        let mut addresses = Vec::new();
        // The S3 listener may use the certificate under these names.
        let extension = parsed.subject_alternative_name().ok().flatten();
        for known in extension
            .iter()
            .flat_map(|extension| &extension.value.general_names)
        {
            match *known {
                GeneralName::DNSName(host) if host != PEER_HOST => hosts.push(host.to_owned()),
                GeneralName::IPAddress(bytes) => {
                    addresses.extend(<[u8; 4]>::try_from(bytes).map(IpAddr::from));
                    addresses.extend(<[u8; 16]>::try_from(bytes).map(IpAddr::from));
                }
                _ => {}
            }
        }
        self.certify(
            &Subject::Peer {
                name,
                hosts,
                addresses,
            },
            parsed.public_key().raw,
            self.extended_validity(&parsed, days, now)?,
        )
    }

    /// Like [`renew`](Self::renew), for an admin's certificate.
    ///
    /// # Errors
    /// As for [`certify`](Self::certify).
    pub fn renew_admin(&self, name: AdminName, certificate: &[u8], days: u32) -> Result<String, PkiError> {
        let parsed = parse(certificate)?;
        let validity = self.extended_validity(&parsed, days, raft_time::wall())?;
        self.certify(&Subject::Admin(name), parsed.public_key().raw, validity)
    }

    /// Renews an admin's certificate (DER) for its own duration. It starts now, or each renewal would lengthen it.
    pub fn reissue_admin(&self, name: AdminName, certificate: &[u8]) -> Result<String, PkiError> {
        let parsed = parse(certificate)?;
        let Validity { from, until } = validity_of(&parsed)?;
        let days = u32::try_from((until - from).whole_days().max(1)).map_err(|_| PkiError::Clock)?;
        self.certify(
            &Subject::Admin(name),
            parsed.public_key().raw,
            self.validity_for(days)?,
        )
    }

    /// Whether this authority has signed a certificate (DER), which may have expired.
    #[must_use]
    pub fn has_issued(&self, certificate: &[u8]) -> bool {
        let der = self.issuer.key().subject_public_key_info();
        let Ok((_, key)) = SubjectPublicKeyInfo::from_der(&der) else {
            return false;
        };
        parse(certificate).is_ok_and(|parsed| parsed.verify_signature(Some(&key)).is_ok())
    }

    /// Whether a renewed certificate ends later than the current one, or has another issuer. Both are in DER.
    pub fn supersedes(renewed: &[u8], current: &[u8]) -> Result<bool, PkiError> {
        let renewed = parse(renewed)?;
        let current = parse(current)?;
        let ends_later = validity_of(&renewed)?.until > validity_of(&current)?.until;
        Ok(ends_later || renewed.issuer().as_raw() != current.issuer().as_raw())
    }

    fn extended_validity(
        &self,
        old: &X509Certificate<'_>,
        days: u32,
        now: SystemTime,
    ) -> Result<Validity, PkiError> {
        let mut validity = self.validity_at(days, now)?;
        validity.from = validity.from.min(validity_of(old)?.from);
        Ok(validity)
    }

    /// From now for `days`, or for as long as the authority is valid.
    ///
    /// # Errors
    /// The authority has expired.
    pub fn validity_for(&self, days: u32) -> Result<Validity, PkiError> {
        self.validity_at(days, raft_time::wall())
    }

    fn validity_at(&self, days: u32, now: SystemTime) -> Result<Validity, PkiError> {
        let now = OffsetDateTime::from(now);
        self.is_valid_at(now)?;
        let mut validity = Validity::days(now, days)?;
        validity.until = validity.until.min(self.validity.until);
        Ok(validity)
    }

    /// Makes a certificate in PEM for a public key in DER.
    ///
    /// # Errors
    /// The authority is not valid for as long, the key is malformed, or there is no randomness.
    pub fn certify(
        &self,
        subject: &Subject,
        public_key: &[u8],
        validity: Validity,
    ) -> Result<String, PkiError> {
        if validity.until > self.validity.until {
            return Err(PkiError::Outlives {
                until: self.validity.until.date(),
            });
        }
        let mut params = match subject {
            Subject::Peer { name, .. } => self::params(name.as_str(), validity)?,
            Subject::Admin(name) => self::params(name.as_str(), validity)?,
        };
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages(subject);
        params.subject_alt_names = names(subject)?;
        Ok(params
            .signed_by(&rcgen::SubjectPublicKeyInfo::from_der(public_key)?, &self.issuer)?
            .pem())
    }

    /// Refuses where the authority is not valid at `now`.
    pub(super) fn is_valid_at(&self, now: OffsetDateTime) -> Result<(), PkiError> {
        let Validity { from, until } = self.validity;
        if (from..=until).contains(&now) {
            return Ok(());
        }
        Err(PkiError::NotValidNow {
            from: from.date(),
            until: until.date(),
        })
    }
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, PkiError> {
    let (_, parsed) =
        X509Certificate::from_der(certificate).map_err(|_| rcgen::Error::CouldNotParseCertificate)?;
    Ok(parsed)
}

fn params(common_name: &str, validity: Validity) -> Result<CertificateParams, PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = validity.from;
    params.not_after = validity.until;
    let mut serial = [0; SERIAL_BYTES];
    getrandom::fill(&mut serial)?;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}

/// Peers connect to each other both ways; admins are nobody's server.
fn usages(subject: &Subject) -> Vec<ExtendedKeyUsagePurpose> {
    match subject {
        Subject::Peer { .. } => vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ],
        Subject::Admin(_) => vec![ExtendedKeyUsagePurpose::ClientAuth],
    }
}

fn names(subject: &Subject) -> Result<Vec<SanType>, PkiError> {
    let text = |text: &str| Ia5String::try_from(text).map_err(|_| PkiError::Host(text.to_owned()));
    let identity = match subject {
        Subject::Peer { name, .. } => Identity::Peer(name.clone()),
        Subject::Admin(name) => Identity::Admin(name.clone()),
    };
    let mut names = vec![SanType::URI(text(&identity.to_string())?)];
    if let Subject::Peer { hosts, addresses, .. } = subject {
        names.push(SanType::DnsName(text(PEER_HOST)?));
        for host in hosts {
            names.push(SanType::DnsName(text(host)?));
        }
        names.extend(addresses.iter().copied().map(SanType::IpAddress));
    }
    Ok(names)
}

fn validity_of(parsed: &X509Certificate<'_>) -> Result<Validity, PkiError> {
    let moment = |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| PkiError::Clock);
    let validity = parsed.validity();
    Ok(Validity {
        from: moment(validity.not_before.timestamp())?,
        until: moment(validity.not_after.timestamp())?,
    })
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    use super::*;

    #[test]
    fn a_renewed_admin_certificate_keeps_its_duration() {
        let began = OffsetDateTime::from(raft_time::wall()) - time::Duration::days(20);
        let days = |days| Validity::days(began, days).unwrap();
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let (authority, _) = Authority::create("test", days(1000)).unwrap();
        let (foreign, _) = Authority::create("test", days(1000)).unwrap();
        let issued = authority
            .issue(&Subject::Admin(AdminName::default()), days(30))
            .unwrap();
        let old = der(&issued.certificate);
        assert!(authority.has_issued(&old) && !foreign.has_issued(&old));
        let new = der(&authority.reissue_admin(AdminName::default(), &old).unwrap());
        let Validity { from, until } = validity_of(&parse(&new).unwrap()).unwrap();
        assert_eq!((until - from).whole_days(), 30);
        assert!(until > days(49).until);
    }
}
