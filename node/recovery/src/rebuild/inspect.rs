//! Downloads and verifies one replica or shard: its footer and all its bytes.
//!
//! Every replica is read in full before it is adopted. The blob record needs the checksum of the stored bytes, which is
//! not in the footer, and repair deletes other replicas on the assumption that a present one is intact.
//! A shard is compared with the checksum in its trailer, and decoded once all backends are listed.

use bytes::Bytes;
use node_backend::{Backend, BackendKey, ByteRange, Class, GetOptions, ReadBody};
use node_crypto::Crc64Nvme;
use node_crypto::footer::{Footer, FooterError, MAX_FOOTER_LEN, Trailer};
use node_crypto::frame::{Opener, Protection, Verifier, VerifyError};
use node_crypto::keys::{self, Keyring};
use node_crypto::shard::{SHARD_TRAILER_LEN, ShardError, ShardTrailer};
use prost::Message;
use raft_types::KeyVersion;
use raft_types::named_key::base_of;

use super::catalog::Listed;
use super::source::retried;
use super::{RebuildError, Source};

/// A replica up to this size is read into memory with one request. A larger one takes two, tail first.
const ONE_REQUEST: u64 = 1 << 20;

/// The end of a file that holds any footer and shard trailer.
const TAIL: u64 = MAX_FOOTER_LEN as u64 + SHARD_TRAILER_LEN as u64;

/// Result of inspecting a replica. Persisted across runs, so it holds no plaintext that the backend does not.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Inspected {
    /// The footer as it is stored; empty where it could not be opened.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) footer: Vec<u8>,
    /// Checksum of all stored bytes of the blob.
    #[prost(fixed64, tag = "2")]
    pub(super) crc: u64,
    /// The version id that the provider gave it.
    #[prost(string, optional, tag = "3")]
    pub(super) version: Option<String>,
    /// The trailer of a shard; empty for a whole replica.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) shard_trailer: Vec<u8>,
}

/// Why a replica is unusable.
#[derive(Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    #[error(transparent)]
    Footer(#[from] FooterError),
    #[error(transparent)]
    Key(#[from] keys::Error),
    #[error("its named key is destroyed or unavailable")]
    NamedKey,
    #[error(transparent)]
    Body(#[from] VerifyError),
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error("the shard does not have the {0} that its trailer records")]
    ShardMismatch(&'static str),
    #[error("the shard does not have the checksum that its trailer records")]
    ShardChecksum,
}

/// Reads a replica of `size` bytes. A flawed read is retried once, in case the damage happened in transit.
///
/// # Errors
/// The backend fails, so the replica's condition is unknown.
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
    if let Protection::Encrypted(descriptor) = trailer.protection()
        && base_of(KeyVersion(descriptor.key.version.0)).is_some()
        && keyring.state(descriptor.key) != Some(keys::KeyState::Ready)
    {
        return Err(Flaw::NamedKey);
    }
    let opener = keyring.opener(
        trailer.header().blob,
        trailer.header().chunk,
        trailer.protection(),
    )?;
    let opener = opener.for_trailer(&trailer);
    Ok((Footer::open(tail, trailer.stored_len(), &opener)?, opener))
}

/// Opens the footer at the end of `tail` with the first keyring that has its key.
pub(crate) fn open_with_any(tail: &[u8], keyrings: &[Keyring]) -> Option<Footer> {
    let opened = keyrings
        .iter()
        .find_map(|keyring| open_footer(tail, keyring).ok());
    opened.map(|(footer, _)| footer)
}

/// Reads only the footer of a file, and also returns it as it is stored. `None` if it cannot be opened.
pub(crate) async fn read_footer(
    source: &Source,
    listed: &Listed,
    keyrings: &[Keyring],
) -> Result<Option<(Footer, Bytes)>, RebuildError> {
    let length = listed.size.min(TAIL);
    let Some(range) = ByteRange::new(listed.size - length, length) else {
        return Ok(None);
    };
    let key = BackendKey::attempt(&source.prefix, &listed.key)?;
    let read_tail = || async {
        let read = async {
            source
                .backend
                .get(&key, GetOptions::range(range))
                .await?
                .body
                .collect()
                .await
        };
        match read.await {
            Err(error) if error.class() == Class::Suspect => Ok(Bytes::new()),
            result => result,
        }
    };
    let mut tail = retried(read_tail).await?;
    if ShardTrailer::parse(&tail).is_ok() {
        tail.truncate(tail.len() - SHARD_TRAILER_LEN);
    }
    Ok(open_with_any(&tail, keyrings).map(|footer| {
        let start = tail.len().saturating_sub(footer.trailer().footer_len() as usize);
        (footer, tail.slice(start..))
    }))
}

async fn read(
    backend: &dyn Backend,
    key: &BackendKey,
    size: u64,
    keyring: &Keyring,
    learned: &mut Inspected,
) -> Result<(), Flaw> {
    let length = if size <= ONE_REQUEST { size } else { TAIL };
    let range = ByteRange::new(size - length, length).ok_or(FooterError::NotABlob)?;
    let download = backend.get(key, GetOptions::range(range)).await?;
    learned.version = download.head.version.map(|version| version.as_str().to_owned());
    let tail: Bytes = download.body.collect().await?;
    let shard = match ShardTrailer::parse(&tail) {
        Err(ShardError::NotAShard) => None,
        parsed => Some(parsed?),
    };
    let end = tail.len() - shard.map_or(0, |_| SHARD_TRAILER_LEN);
    learned.shard_trailer = tail[end..].to_vec();
    let (footer, opener) = open_footer(&tail[..end], keyring)?;
    let start = end.saturating_sub(footer.trailer().footer_len() as usize);
    learned.footer = tail[start..end].to_vec();
    let mut body = if length == size {
        ReadBody::from_bytes(tail)
    } else {
        backend.get(key, GetOptions::default()).await?.body
    };
    if let Some(shard) = shard {
        learned.crc = shard.blob_crc();
        return verify_shard(&shard, footer.trailer(), size, body).await;
    }
    let mut verifier = Verifier::new(opener, footer.trailer().layout(), size);
    while let Some(piece) = body.next().await {
        verifier.push(piece?)?;
    }
    learned.crc = verifier.finish()?.crc64_nvme;
    Ok(())
}

async fn verify_shard(
    shard: &ShardTrailer,
    blob: &Trailer,
    size: u64,
    mut body: ReadBody,
) -> Result<(), Flaw> {
    let layout = shard.layout();
    if layout.blob() != blob.header().blob
        || layout.blob_len() != blob.stored_len()
        || layout.footer_len() != blob.footer_len()
    {
        return Err(Flaw::ShardMismatch("footer"));
    }
    if layout.shard_len() != size {
        return Err(Flaw::ShardMismatch("length"));
    }
    let mut crc = Crc64Nvme::new();
    while let Some(piece) = body.next().await {
        crc.update(&piece?);
    }
    if crc.value() != shard.shard_crc() {
        return Err(Flaw::ShardChecksum);
    }
    Ok(())
}
