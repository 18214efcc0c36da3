//! The identity in a certificate, given by its single `holdfast://` URI.

use std::fmt;
use std::str::FromStr;

use raft_types::records::AdminRole;
use raft_types::{InvalidName, NodeName};
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

/// The scheme of our URIs, with its colon. Schemes know no case.
const SCHEME: &str = "holdfast:";
const PEER: &str = "holdfast://peer/";
const ADMIN: &str = "holdfast://admin/";

/// Who a certificate stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// A node: `holdfast://peer/NAME`.
    Peer(NodeName),
    /// An admin client: `holdfast://admin/NAME`, followed by `/viewer` or `/operator` for those roles. A release
    /// without roles rejects the two suffixes.
    Admin(AdminName),
}

/// Name of somebody who administers a cluster, as in the certificate. Follows the rules of node names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AdminName(String, AdminRole);

/// Why a certificate stands for nobody.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// There was no certificate.
    #[error("no certificate was presented")]
    Missing,
    /// It cannot be read.
    #[error("cannot parse the certificate")]
    Unreadable,
    /// It bears no URI of ours.
    #[error("the certificate has no holdfast:// URI")]
    None,
    /// It bears several.
    #[error("the certificate has more than one holdfast:// URI")]
    Several,
    /// The URI is not one that names a peer or an admin.
    #[error("the certificate's URI {0:?} identifies neither a peer nor an admin")]
    Malformed(String),
    /// It is a certificate of an admin where a peer's is wanted.
    #[error("expected a peer certificate, but got the certificate of admin {0}")]
    NotAPeer(AdminName),
    /// It is a peer's where that of an admin is wanted.
    #[error("expected an admin certificate, but got the certificate of node {0}")]
    NotAnAdmin(NodeName),
}

impl Identity {
    /// Reads the identity that a certificate bears. Whether the certificate is to be believed is decided
    /// elsewhere.
    ///
    /// # Errors
    /// It does not bear exactly one.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let parsed = parse(certificate)?;
        let names = parsed
            .subject_alternative_name()
            .map_err(|_| IdentityError::Unreadable)?
            .ok_or(IdentityError::None)?;
        let names = &names.value.general_names;
        // What cannot be read may be what somebody else reads a name from.
        if names.iter().any(|name| matches!(name, GeneralName::Invalid(..))) {
            return Err(IdentityError::Unreadable);
        }
        let mut ours = names.iter().filter_map(|name| match name {
            GeneralName::URI(uri) if is_ours(uri) => Some(*uri),
            _ => None,
        });
        match (ours.next(), ours.next()) {
            (Some(uri), None) => uri.parse(),
            (None, _) => Err(IdentityError::None),
            (Some(_), Some(_)) => Err(IdentityError::Several),
        }
    }

    /// Reads the identity of whoever showed `certificates` in a handshake.
    ///
    /// # Errors
    /// It is not that of a peer.
    pub fn of_peer(certificates: Option<&[CertificateDer<'_>]>) -> Result<NodeName, IdentityError> {
        match Self::shown(certificates)? {
            Self::Peer(name) => Ok(name),
            Self::Admin(name) => Err(IdentityError::NotAPeer(name)),
        }
    }

    /// As [`of_peer`](Self::of_peer), of an admin.
    ///
    /// # Errors
    /// It is not that of an admin.
    pub fn of_admin(certificates: Option<&[CertificateDer<'_>]>) -> Result<AdminName, IdentityError> {
        match Self::shown(certificates)? {
            Self::Admin(name) => Ok(name),
            Self::Peer(name) => Err(IdentityError::NotAnAdmin(name)),
        }
    }

    fn shown(certificates: Option<&[CertificateDer<'_>]>) -> Result<Self, IdentityError> {
        let first = certificates.and_then(<[_]>::first);
        Self::of(first.ok_or(IdentityError::Missing)?)
    }
}

/// Reads the whole of a certificate.
pub fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, IdentityError> {
    match X509Certificate::from_der(certificate) {
        Ok(([], parsed)) => Ok(parsed),
        _ => Err(IdentityError::Unreadable),
    }
}

fn is_ours(uri: &str) -> bool {
    uri.get(..SCHEME.len())
        .is_some_and(|scheme| scheme.eq_ignore_ascii_case(SCHEME))
}

/// Names hold no character that a URI would escape, so there is one way to write each.
impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, IdentityError> {
        let malformed = || IdentityError::Malformed(uri.to_owned());
        if let Some(name) = uri.strip_prefix(PEER) {
            return NodeName::new(name).map(Self::Peer).map_err(|_| malformed());
        }
        let name = uri.strip_prefix(ADMIN).ok_or_else(malformed)?;
        let (name, role) = match name.split_once('/') {
            Some((name, role)) => (
                name,
                AdminRole::named(role).filter(|role| *role != AdminRole::Admin),
            ),
            None => (name, Some(AdminRole::Admin)),
        };
        let name: AdminName = name.parse().map_err(|_| malformed())?;
        Ok(Self::Admin(name.with_role(role.ok_or_else(malformed)?)))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Peer(name) => write!(f, "{PEER}{name}"),
            Self::Admin(AdminName(name, AdminRole::Admin)) => write!(f, "{ADMIN}{name}"),
            Self::Admin(AdminName(name, role)) => write!(f, "{ADMIN}{name}/{}", role.name()),
        }
    }
}

impl AdminName {
    /// The name as a text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The role that the certificate grants.
    #[must_use]
    pub fn role(&self) -> AdminRole {
        self.1
    }

    /// The same name with another role.
    #[must_use]
    pub fn with_role(self, role: AdminRole) -> Self {
        Self(self.0, role)
    }
}

impl Default for AdminName {
    fn default() -> Self {
        Self("admin".to_owned(), AdminRole::Admin)
    }
}

impl From<&NodeName> for AdminName {
    /// The rules are the same.
    fn from(name: &NodeName) -> Self {
        Self(name.as_str().to_owned(), AdminRole::Admin)
    }
}

impl FromStr for AdminName {
    type Err = InvalidName;

    fn from_str(name: &str) -> Result<Self, InvalidName> {
        match NodeName::new(name) {
            Ok(name) => Ok(Self::from(&name)),
            Err(invalid) => Err(InvalidName {
                kind: "admin name",
                ..invalid
            }),
        }
    }
}

impl fmt::Display for AdminName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
