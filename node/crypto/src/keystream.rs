//! AES-256-CTR, for the SSE-C layer inside a blob's own encryption and integrity checks.

use aes::Aes256;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit as _, StreamCipher as _, StreamCipherSeek as _};

/// Encrypts or decrypts one body. It does not authenticate.
pub struct Keystream(Box<Ctr128BE<Aes256>>);

impl Keystream {
    /// The keystream of an initial `counter`, from the byte at `offset` on.
    #[must_use]
    pub fn new(key: &[u8; 32], counter: [u8; 16], offset: u64) -> Self {
        let mut cipher = Box::new(Ctr128BE::new(key.into(), &counter.into()));
        cipher.seek(offset);
        Self(cipher)
    }

    /// XORs `bytes` with the next bytes of the keystream.
    pub fn apply(&mut self, bytes: &mut [u8]) {
        self.0.apply_keystream(bytes);
    }
}
