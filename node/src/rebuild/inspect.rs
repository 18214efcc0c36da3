//! Downloads and verifies one replica: its footer and all its bytes.
//!
//! Every replica is read in full before it is adopted. The blob record needs the checksum of the stored bytes, which is
//! not in the footer, and repair deletes other replicas on the assumption that a present one is intact.

use bytes::Bytes;
use node_backend::{Backend, BackendKey, ByteRange, Class, GetOptions};
use node_crypto::footer::{Footer, FooterError, MAX_FOOTER_LEN, Trailer};
use node_crypto::frame::{Opener, Verifier, VerifyError};
use node_crypto::keys::{self, Keyring};
use prost::Message;

use super::RebuildError;
use super::source::retried;

/// A copy of at most so many bytes is read in one request, and held whole; a longer one in two, end first.
const ONE_REQUEST: u64 = 1 << 20;

/// Result of inspecting a replica. Persisted across runs, so it holds no plaintext that the backend does not.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Inspected {
    /// The footer as it is stored; empty where it could not be opened.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) footer: Vec<u8>,
    /// Checksum of all stored bytes.
    #[prost(fixed64, tag = "2")]
    pub(super) crc: u64,
    /// The version id that the provider gave it.
    #[prost(string, optional, tag = "3")]
    pub(super) version: Option<String>,
}

/// Why a copy is of no use.
#[derive(Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    #[error(transparent)]
    Footer(#[from] FooterError),
    #[error(transparent)]
    Key(#[from] keys::Error),
    #[error(transparent)]
    Body(#[from] VerifyError),
}

/// Reads a replica of `size` bytes. A flawed read is retried once, in case the damage happened in transit.
///
/// # Errors
/// The backend fails, so that nothing is known of the copy.
pub(super) async fn inspect(
    backend: &dyn Backend,
    key: &BackendKey,
    size: u64,
    keyring: &Keyring,
) -> Result<(Inspected, Option<Flaw>), RebuildError> {
    let once = || async {
        let mut learned = Inspected::default();
        match read(backend, key, size, keyring, &mut learned).await {
            Err(Flaw::Backend(error)) if error.class() != Class::Suspect => Err(error),
            result => Ok((learned, result.err())),
        }
    };
    match retried(&once).await? {
        (learned, None) => Ok((learned, None)),
        (_, Some(_)) => retried(&once).await,
    }
}

/// Opens the footer at the end of `tail`.
pub(super) fn open_footer(tail: &[u8], keyring: &Keyring) -> Result<(Footer, Opener), Flaw> {
    let trailer = Trailer::parse(tail)?;
    let opener = keyring.opener(
        trailer.header().blob,
        trailer.header().chunk,
        trailer.protection(),
    )?;
    let opener = opener.for_trailer(&trailer);
    Ok((Footer::open(tail, trailer.stored_len(), &opener)?, opener))
}

async fn read(
    backend: &dyn Backend,
    key: &BackendKey,
    size: u64,
    keyring: &Keyring,
    learned: &mut Inspected,
) -> Result<(), Flaw> {
    let length = if size <= ONE_REQUEST {
        size
    } else {
        MAX_FOOTER_LEN.into()
    };
    let range = ByteRange::new(size - length, length).ok_or(FooterError::NotABlob)?;
    let download = backend.get(key, GetOptions::range(range)).await?;
    learned.version = download.head.version.map(|version| version.as_str().to_owned());
    let tail: Bytes = download.body.collect().await?;
    let (footer, opener) = open_footer(&tail, keyring)?;
    let start = tail.len().saturating_sub(footer.trailer().footer_len() as usize);
    learned.footer = tail[start..].to_vec();
    let mut verifier = Verifier::new(opener, footer.trailer().layout(), size);
    if length == size {
        verifier.push(tail)?;
    } else {
        let mut body = backend.get(key, GetOptions::default()).await?.body;
        while let Some(piece) = body.next().await {
            verifier.push(piece?)?;
        }
    }
    learned.crc = verifier.finish()?.crc64_nvme;
    Ok(())
}
