//! SSE-C: a layer of AES-256-CTR under the client's key, inside the cluster's own encryption and integrity checks.
//!
//! The key of an object is derived from the client's key and a random salt. Each body, which is a PUT or a part, has a
//! random initial counter, and that is its ETag. Jobs move the ciphertext like any other content.

use std::collections::VecDeque;

use api_s3::port::{BodyError, Caller, ChecksumAlgorithm, CustomerKey, Digests, Error, VerifiedBody};
use api_s3::s3::ErrorCode;
use bytes::Bytes;
use hkdf::Hkdf;
use node_crypto::Keystream;
use raft_types::records::{CustomerKeyCheck, ObjectAttributes};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::rewrite::StoredBody;

/// The key of one object.
#[derive(Debug, Clone)]
pub(crate) struct ContentKey(CustomerKey);

fn derive<const N: usize>(key: &CustomerKey, salt: &[u8], label: &str) -> Result<Zeroizing<[u8; N]>, Error> {
    let mut derived = Zeroizing::new([0; N]);
    Hkdf::<Sha256>::new(Some(salt), &*key.0)
        .expand(label.as_bytes(), &mut *derived)
        .map_err(|_| Error::Internal)?;
    Ok(derived)
}

fn random() -> Result<[u8; 16], Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|_| Error::Internal)?;
    Ok(bytes)
}

fn check_of(key: &CustomerKey, salt: [u8; 16]) -> Result<CustomerKeyCheck, Error> {
    Ok(CustomerKeyCheck {
        salt,
        check: *derive(key, &salt, "holdfast sse-c check")?,
    })
}

pub(crate) fn new_check(key: &CustomerKey) -> Result<CustomerKeyCheck, Error> {
    check_of(key, random()?)
}

/// The key of an object or upload; `None` if it has no SSE-C. The request must have a key exactly if it does.
pub(crate) fn unlock(
    attributes: Option<&ObjectAttributes>,
    caller: &Caller,
) -> Result<Option<ContentKey>, Error> {
    let refuse = |message| Err(Error::refused(ErrorCode::InvalidRequest, message));
    match (
        attributes.and_then(|attributes| attributes.customer_key),
        &caller.context().customer_key,
    ) {
        (None, None) => Ok(None),
        (Some(stored), Some(key)) if bool::from(check_of(key, stored.salt)?.check.ct_eq(&stored.check)) => {
            Ok(Some(ContentKey(CustomerKey(derive(
                key,
                &stored.salt,
                "holdfast sse-c content",
            )?))))
        }
        (Some(_), Some(_)) if caller.context().continues_upload => {
            refuse("The SSE-C key is not the one that the upload was created with.")
        }
        (Some(_), Some(_)) => Err(Error::refused(
            ErrorCode::AccessDenied,
            "The SSE-C key is not the one that the object was stored with.",
        )),
        (Some(_), None) => refuse("The object is encrypted with SSE-C. The request needs its key."),
        (None, Some(_)) => refuse("The object is not encrypted with SSE-C, but the request has a key."),
    }
}

impl ContentKey {
    fn cipher(&self, counter: [u8; 16], offset: u64) -> Keystream {
        Keystream::new(&self.0.0, counter, offset)
    }
}

/// A body as it is stored: encrypted if there is a customer key, and otherwise unchanged.
pub(crate) struct Layered<B> {
    body: B,
    cipher: Option<Keystream>,
    /// Reported instead of the MD5.
    counter: Option<[u8; 16]>,
}

impl<B> Layered<B> {
    pub(crate) fn new(body: B, key: Option<&ContentKey>) -> Result<Self, Error> {
        let counter = key.map(|_| random()).transpose()?;
        Ok(Self {
            body,
            cipher: key.zip(counter).map(|(key, counter)| key.cipher(counter, 0)),
            counter,
        })
    }

    /// Content that is stored again. If it is SSE-C ciphertext, it keeps its `counter`.
    pub(crate) fn stored(body: B, counter: Option<[u8; 16]>) -> Self {
        Self {
            body,
            cipher: None,
            counter,
        }
    }
}

impl<B: VerifiedBody> VerifiedBody for Layered<B> {
    fn length(&self) -> u64 {
        self.body.length()
    }

    fn declared_checksum(&self) -> Option<ChecksumAlgorithm> {
        self.body.declared_checksum()
    }

    fn compute_checksum(&mut self, algorithm: ChecksumAlgorithm) {
        self.body.compute_checksum(algorithm);
    }

    fn allow_read_ahead(&mut self, is_allowed: bool) {
        self.body.allow_read_ahead(is_allowed);
    }

    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        Ok(match (self.body.next().await?, &mut self.cipher) {
            (Some(piece), Some(cipher)) => {
                let mut piece = Vec::from(piece);
                cipher.apply(&mut piece);
                Some(piece.into())
            }
            (piece, _) => piece,
        })
    }

    async fn finish(self) -> Result<Digests, BodyError> {
        let digests = self.body.finish().await?;
        Ok(Digests {
            md5: self.counter.unwrap_or(digests.md5),
            ..digests
        })
    }
}

/// Decrypts an object from an offset on.
pub(crate) struct Decryptor {
    key: ContentKey,
    /// The size and initial counter of each body that is not read to its end.
    bodies: VecDeque<(u64, [u8; 16])>,
    /// From the start of the first of them.
    offset: u64,
}

impl Decryptor {
    pub(crate) fn new(key: ContentKey, bodies: &[StoredBody], offset: u64) -> Self {
        Self {
            key,
            bodies: bodies
                .iter()
                .map(|body| (body.record.size, body.record.etag.md5))
                .collect(),
            offset,
        }
    }

    pub(crate) fn decrypt(&mut self, piece: Bytes) -> Result<Bytes, Error> {
        let mut piece = Vec::from(piece);
        let mut rest = &mut piece[..];
        while !rest.is_empty() {
            let &(size, counter) = self.bodies.front().ok_or(Error::Internal)?;
            if self.offset >= size {
                self.offset -= size;
                self.bodies.pop_front();
                continue;
            }
            let length = (size - self.offset).min(rest.len() as u64);
            let (own, later) = rest.split_at_mut(length as usize);
            self.key.cipher(counter, self.offset).apply(own);
            (rest, self.offset) = (later, self.offset + length);
        }
        Ok(piece.into())
    }
}
