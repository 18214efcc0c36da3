//! One MD5 pass for all replicas of a blob.

use std::sync::Arc;

use md5::{Digest, Md5};
use parking_lot::Mutex;

/// An MD5 whose clones are all given the same bytes, in any pieces. The clone that is ahead hashes them.
#[derive(Clone, Debug, Default)]
pub struct SharedMd5 {
    prefix: Arc<Mutex<Prefix>>,
    /// The bytes that this clone was given. Never more than the prefix has.
    position: u64,
}

/// The bytes that are hashed.
#[derive(Debug, Default)]
struct Prefix {
    md5: Md5,
    length: u64,
}

impl SharedMd5 {
    pub(crate) fn update(&mut self, piece: &[u8]) {
        let mut prefix = self.prefix.lock();
        let known = (prefix.length - self.position).min(piece.len() as u64);
        prefix.md5.update(&piece[known as usize..]);
        self.position += piece.len() as u64;
        prefix.length = prefix.length.max(self.position);
    }

    /// The digest, once this clone was given the last byte.
    pub(crate) fn finish(self) -> [u8; 16] {
        let md5 = self.prefix.lock().md5.clone();
        md5.finalize().into()
    }

    /// The digest of a body in one piece.
    pub(crate) fn of_whole(mut self, body: &[u8]) -> [u8; 16] {
        self.update(body);
        self.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_hash_each_byte_once() {
        let expected: [u8; 16] = Md5::digest(b"0123456789").into();
        let late = SharedMd5::default();
        let mut first = late.clone();
        let mut second = late.clone();
        first.update(b"0123");
        second.update(b"01");
        second.update(b"23456");
        first.update(b"456789");
        assert_eq!(first.finish(), expected);
        second.update(b"789");
        assert_eq!(second.finish(), expected);
        assert_eq!(late.of_whole(b"not hashed"), expected);
    }
}
