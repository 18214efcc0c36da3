//! How TLS excludes a machine that has the CA key: first by a fence of pinned keys, then by marking the CA as replaced.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use node_crypto::keys::held::FOLDER;
use raft_types::Digest;
use raft_types::secrets::Participant;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest as _, Sha256};

use super::identity::{Identity, parse};
use super::{TlsError, TlsFile};

/// The file beside the CA file that has a [`pin`] for each peer that may connect.
pub const FENCE: &str = "held/fence";
/// Starts a comment in a CA file. Peers and admins distrust the root with the digest that follows.
pub const REPLACED: &str = "# replaced CA ";

/// The SHA-256 of `bytes`.
pub fn digest(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

/// `None` unless it is a peer's certificate.
pub fn participant(certificate: &CertificateDer<'_>) -> Option<Participant> {
    Some(Participant {
        name: Identity::of_peer(Some(std::slice::from_ref(certificate))).ok()?,
        public_key: digest(parse(certificate).ok()?.public_key().raw),
    })
}

/// The line that pins a member's public key.
pub fn pin(member: &Participant) -> String {
    format!("{} {}\n", member.name, member.public_key)
}

/// Whether `pins` has the line of this member.
pub fn is_pinned(pins: &str, member: &Participant) -> bool {
    pins.split_inclusive('\n').any(|line| line == pin(member))
}

/// The digests of the certificates in a PEM text.
pub fn roots(pem: &str) -> impl Iterator<Item = Digest> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .map_while(Result::ok)
        .map(|root| digest(&root))
}

/// Whether the CA file marks the root with this digest as replaced.
pub fn is_replaced(pem: &str, root: Digest) -> bool {
    pem.contains(&format!("{REPLACED}{root}"))
}

/// The digests of the names of a CA file's replaced roots. Each CA has a random name, which identifies its
/// certificates after the root itself is deleted.
pub fn replaced_names(pem: &str) -> Vec<Digest> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .map_while(Result::ok)
        .filter(|root| is_replaced(pem, digest(root)))
        .filter_map(|root| issuer_of(&root))
        .collect()
}

/// The digest of the name of the CA that issued a file's first certificate. `None` if that is unreadable.
pub fn issuer_name(file: &Path) -> Option<Digest> {
    issuer_of(&CertificateDer::from_pem_slice(&std::fs::read(file).ok()?).ok()?)
}

fn issuer_of(certificate: &CertificateDer<'_>) -> Option<Digest> {
    let parsed = parse(certificate).ok()?;
    Some(digest(parsed.issuer().as_raw()))
}

/// Keeps the comments, which precede the current root.
pub fn without_replaced(pem: &str) -> String {
    let blocks = pem.split_inclusive("-----END CERTIFICATE-----");
    blocks
        .filter(|block| !roots(block).any(|root| is_replaced(pem, root)))
        .collect()
}

/// The file that HTTP listeners serve: the held one, until the clients trust the new CA.
pub fn served_certificate(configured: &Path) -> PathBuf {
    let held = configured
        .with_file_name(FOLDER)
        .join(configured.file_name().unwrap_or_default());
    if held.is_file() {
        held
    } else {
        configured.to_owned()
    }
}

/// The pins at one reload. Each links to the next, so that an idle connection cannot sit a fence out.
#[derive(Debug, Default)]
pub struct Fence {
    pins: Option<String>,
    pub(super) next: OnceLock<Arc<Fence>>,
}

impl Fence {
    pub(super) fn read(ca_file: &Path) -> Result<Self, TlsError> {
        let path = ca_file.with_file_name(FENCE);
        let pins = match std::fs::read_to_string(&path) {
            Ok(pins) => Some(pins),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(TlsError::new(TlsFile::Authorities, &path, error)),
        };
        Ok(Self {
            pins,
            next: OnceLock::new(),
        })
    }

    /// Whether only pinned keys are accepted.
    pub fn is_up(&self) -> bool {
        self.pins.is_some()
    }

    /// Fails for good if this or a later fence excludes `peer`, which is `None` for an admin. Advances to the latest.
    pub fn check(fence: &mut Arc<Self>, peer: Option<&Participant>) -> io::Result<()> {
        loop {
            if let Some(pins) = &fence.pins
                && !peer.is_some_and(|peer| is_pinned(pins, peer))
            {
                let why = "`holdfast admin keys shut-out` admits only the nodes that it has listed";
                return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
            }
            let Some(next) = fence.next.get().cloned() else {
                return Ok(());
            };
            *fence = next;
        }
    }
}
