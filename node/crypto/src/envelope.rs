//! The encryption of pass-through objects, which carry their wrapped data key in their own metadata.
//!
//! An object is a sequence of parts, and a part a sequence of chunks. Parts are encrypted before their offset is
//! known, so each chunk names its part. `docs/reference/pass-through-format.md` has the layout.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, Nonce, UnboundKey};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use sha2::{Digest, Sha256};

use crate::aead::{self, Aead, AwsLc, NONCE_LEN, TAG_LEN};
use crate::kdf::{Prk, WrappedKey, WrappingKey, label};
use crate::secret::SecretKey;

/// Plaintext bytes per chunk.
pub const CHUNK: u64 = 64 << 10;
/// The part's number and length at the start of each chunk.
pub const PREFIX: usize = 10;
/// Bytes that each chunk adds.
pub const OVERHEAD: u64 = (PREFIX + NONCE_LEN + TAG_LEN) as u64;
/// Bytes that s3proxy adds to an object.
pub const LEGACY_OVERHEAD: u64 = (NONCE_LEN + TAG_LEN) as u64;

/// An encryption or decryption failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No configured key unwraps the data key.
    #[error("no configured key unwraps the data key")]
    UnknownKey,
    /// The bytes are not those that were encrypted.
    #[error("the ciphertext fails authentication")]
    Damaged,
    /// The random number generator or the cipher failed.
    #[error("the cipher operation failed")]
    Refused,
}

impl From<aead::Error> for Error {
    fn from(error: aead::Error) -> Self {
        if error == aead::Error::TagMismatch {
            Self::Damaged
        } else {
            Self::Refused
        }
    }
}

/// A part of an object. The only part of a single PUT has the number 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// The S3 part number.
    pub number: u16,
    /// The length of its plaintext.
    pub length: u64,
}

impl Part {
    /// Parses a chunk's unauthenticated prefix. `None` if it is too short or the length is out of range.
    pub fn claimed_by(mut chunk: &[u8]) -> Option<Self> {
        let part = Self {
            number: chunk.try_get_u16().ok()?,
            length: chunk.try_get_u64().ok()?,
        };
        (part.length < 1 << 48).then_some(part)
    }

    /// The part with this stored length, or `None` if no part has that length.
    pub fn stored_in(number: u16, stored: u64) -> Option<Self> {
        let length = stored.checked_sub(stored.div_ceil(CHUNK + OVERHEAD) * OVERHEAD)?;
        Some(Self { number, length }).filter(|part| part.stored_length() == stored)
    }

    /// An empty part has one chunk.
    pub fn chunks(self) -> u64 {
        self.length.div_ceil(CHUNK).max(1)
    }

    /// The length of its ciphertext.
    pub fn stored_length(self) -> u64 {
        self.length + self.chunks() * OVERHEAD
    }

    /// The plaintext length of a chunk.
    pub fn chunk_length(self, index: u64) -> usize {
        self.length.saturating_sub(index * CHUNK).min(CHUNK) as usize
    }

    fn associated_data(self, index: u64) -> Vec<u8> {
        [
            &self.number.to_be_bytes()[..],
            &self.length.to_be_bytes(),
            &index.to_be_bytes(),
        ]
        .concat()
    }
}

/// The key of one object.
pub struct DataKey(AwsLc);

impl DataKey {
    /// Encrypts a chunk. The nonce is random, because a part can be uploaded again with other bytes.
    pub fn seal(&self, part: Part, index: u64, plaintext: &[u8]) -> Result<Bytes, Error> {
        let mut nonce = [0; NONCE_LEN];
        let associated = part.associated_data(index);
        getrandom::fill(&mut nonce).map_err(|_| Error::Refused)?;
        let mut chunk = BytesMut::with_capacity(plaintext.len() + OVERHEAD as usize);
        [&associated[..PREFIX], &nonce, plaintext]
            .iter()
            .for_each(|bytes| chunk.put_slice(bytes));
        let tag = self
            .0
            .seal(&nonce, &associated, &mut chunk[PREFIX + NONCE_LEN..])?;
        chunk.put_slice(&tag);
        Ok(chunk.freeze())
    }

    /// Decrypts a chunk if it is the one at this position.
    pub fn open(&self, part: Part, index: u64, mut chunk: BytesMut) -> Result<Bytes, Error> {
        let (_, rest) = chunk.split_at_mut_checked(PREFIX).ok_or(Error::Damaged)?;
        let (nonce, rest) = rest.split_first_chunk_mut().ok_or(Error::Damaged)?;
        let (data, tag) = rest.split_last_chunk_mut().ok_or(Error::Damaged)?;
        self.0.open(nonce, &part.associated_data(index), data, tag)?;
        let end = chunk.len() - TAG_LEN;
        Ok(chunk.freeze().slice(PREFIX + NONCE_LEN..end))
    }
}

/// How s3proxy derived its key-encryption key from the seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LegacyDerivation {
    /// Objects without a version tag.
    Sha256,
    /// Version 1.
    Hkdf,
}

/// The key-encryption keys of one seed.
struct SeedKeys {
    own: WrappingKey,
    sha256: WrappingKey,
    hkdf: WrappingKey,
}

/// The key-encryption keys of the current seed and the previous ones.
pub struct EnvelopeKeys {
    seeds: Vec<SeedKeys>,
    zero: Option<WrappingKey>,
}

impl EnvelopeKeys {
    /// `tries_zero_key` also opens objects that s3proxy wrote under an all-zero key.
    pub fn new<'a>(seed: &'a str, previous: impl Iterator<Item = &'a str>, tries_zero_key: bool) -> Self {
        let derive = |seed: &[u8]| SeedKeys {
            own: WrappingKey::derive(&Prk::extract_bytes(label::ENVELOPE, seed), &[label::ENVELOPE]),
            sha256: WrappingKey::from_bytes(&Sha256::digest(seed).into()),
            hkdf: WrappingKey::derive(
                &Prk::extract_bytes(&Sha256::digest("s3proxy-kek-salt-v1"), seed),
                &[b"s3proxy/kek/v1"],
            ),
        };
        Self {
            seeds: std::iter::once(seed)
                .chain(previous)
                .map(|seed| derive(seed.as_bytes()))
                .collect(),
            zero: tries_zero_key.then(|| WrappingKey::from_bytes(&[0; 32])),
        }
    }

    /// A new data key, wrapped under the current seed.
    pub fn generate(&self) -> Result<WrappedKey, Error> {
        Ok(self.seeds[0]
            .own
            .wrap(&SecretKey::generate().map_err(|_| Error::Refused)?))
    }

    /// Unwraps a data key. Key wrapping is authenticated, so each seed is simply tried.
    pub fn data_key(&self, wrapped: &WrappedKey) -> Result<DataKey, Error> {
        let key = self
            .seeds
            .iter()
            .find_map(|seed| seed.own.unwrap(wrapped).ok())
            .ok_or(Error::UnknownKey)?;
        Ok(DataKey(AwsLc::new(key.expose())?))
    }

    /// Decrypts a whole object of s3proxy in place: one AES-256-GCM-SIV message.
    pub fn open_legacy(
        &self,
        wrapped: &WrappedKey,
        derivation: LegacyDerivation,
        mut object: BytesMut,
    ) -> Result<Bytes, Error> {
        let keys = self.seeds.iter().map(|seed| {
            if derivation == LegacyDerivation::Hkdf {
                &seed.hkdf
            } else {
                &seed.sha256
            }
        });
        let key = keys
            .chain(&self.zero)
            .find_map(|key| key.unwrap(wrapped).ok())
            .ok_or(Error::UnknownKey)?;
        let key =
            LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, key.expose()).map_err(|_| Error::Refused)?);
        let (nonce, data) = object.split_first_chunk_mut().ok_or(Error::Damaged)?;
        let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), data);
        let length = opened.map_err(|_| Error::Damaged)?.len();
        Ok(object.freeze().slice(NONCE_LEN..NONCE_LEN + length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_lengths_map_back_to_one_part() {
        for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 5 << 30] {
            let part = Part { number: 0, length };
            assert_eq!(Part::stored_in(0, part.stored_length()), Some(part));
        }
        for stored in [0, OVERHEAD - 1, CHUNK + OVERHEAD + 1, CHUNK + 2 * OVERHEAD] {
            assert_eq!(Part::stored_in(0, stored), None);
        }
    }

    /// Written by s3proxy 1.7.2, by its commit c971709, and by 1.7.0.
    #[test]
    fn objects_of_s3proxy_open() {
        for (derivation, needs_zero_key, wrapped, stored) in [
            (
                LegacyDerivation::Sha256,
                false,
                "1ad91abd30814b9a0243ac39f132be908b3f65a0ea8544a7367ffae5349e62656f11d846f0333b38",
                "221043496bac057b25b9ee91d2e2903717d2ef63456b67a814eeb1b8f6106192340c5b45d3546a48d2bd18e91091c3271c31a2308832deccbc3da3",
            ),
            (
                LegacyDerivation::Hkdf,
                false,
                "c557d17075858403ef08237a03f547686024e32c196afb436290370696c300e9f115fccc923442da",
                "6c6e288eff6cc2b06532d4cae1fd17425ad65d65b11c987637143e5f2fcaf5a36c13ea75d5b050c08cb1ead3c1b24c9e70903415cfe2bff0e8fb40",
            ),
            (
                LegacyDerivation::Sha256,
                true,
                "e4ca4fe17cf3726bcfdad510b5ba0e9ba99587145795f0c20377c3d032e06af0854304c416e0242c",
                "ec918bdf025a451dedb8acf0abac6478b3504eb9ca653d554ac3c948356cb870b75ce82a193b2ed439dbb317337eaf72342c5eaecc8a631ebe3b7a",
            ),
        ] {
            let wrapped = WrappedKey(hex::decode(wrapped).unwrap().try_into().unwrap());
            let open = |tries_zero_key| {
                let keys = EnvelopeKeys::new(
                    "test-seed-for-vectors-0123456789abcdef",
                    [].into_iter(),
                    tries_zero_key,
                );
                keys.open_legacy(&wrapped, derivation, hex::decode(stored).unwrap()[..].into())
            };
            assert_eq!(open(true).unwrap(), "written by the encrypting proxy");
            assert_eq!(open(false).is_err(), needs_zero_key);
        }
    }

    #[test]
    fn a_chunk_opens_only_at_its_position_and_with_a_known_seed() {
        let keys = |seed, previous: &[&'static str]| EnvelopeKeys::new(seed, previous.iter().copied(), true);
        let wrapped = keys("old", &[]).generate().unwrap();
        let part = Part { number: 1, length: 4 };
        let key = keys("new", &["old"]).data_key(&wrapped).unwrap();
        let chunk = key.seal(part, 0, b"text").unwrap();
        assert_eq!(key.open(part, 0, chunk.clone().into()).unwrap(), "text");
        for (number, length, index) in [(2, 4, 0), (1, 5, 0), (1, 4, 1)] {
            assert_eq!(
                key.open(Part { number, length }, index, chunk.clone().into()),
                Err(Error::Damaged)
            );
        }
        assert_eq!(keys("new", &[]).data_key(&wrapped).err(), Some(Error::UnknownKey));
    }
}
