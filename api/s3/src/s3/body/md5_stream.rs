//! A streaming MD5 that can advance together with another.

use super::md5_blocks::{BLOCK, Block, compress};

#[derive(Clone)]
pub(super) struct Md5 {
    state: [u32; 4],
    length: u64,
    /// Starts with the bytes after the last whole block.
    partial: Block,
}

impl Md5 {
    pub(super) fn new() -> Self {
        Self {
            state: [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476],
            length: 0,
            partial: [0; BLOCK],
        }
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        let bytes = self.fill_partial(bytes);
        let (blocks, tail) = bytes.as_chunks();
        compress(std::array::from_mut(&mut self.state), [blocks]);
        self.partial[..tail.len()].copy_from_slice(tail);
        self.length += bytes.len() as u64;
    }

    /// Updates both hashes, interleaved as far as both have bytes.
    pub(super) fn update_pair(&mut self, ours: &[u8], other: &mut Self, theirs: &[u8]) {
        let ours = self.fill_partial(ours);
        let theirs = other.fill_partial(theirs);
        let common = ours.len().min(theirs.len()) / BLOCK * BLOCK;
        let mut states = [self.state, other.state];
        compress(
            &mut states,
            [ours, theirs].map(|bytes| bytes[..common].as_chunks().0),
        );
        [self.state, other.state] = states;
        self.length += common as u64;
        other.length += common as u64;
        self.update(&ours[common..]);
        other.update(&theirs[common..]);
    }

    pub(super) fn finish(mut self) -> [[u8; 4]; 4] {
        let bits = self.length.wrapping_mul(8).to_le_bytes();
        self.update(&[0x80]);
        let zeros = (2 * BLOCK - bits.len() - self.buffered()) % BLOCK;
        self.update(&[0; BLOCK][..zeros]);
        self.update(&bits);
        self.state.map(u32::to_le_bytes)
    }

    fn buffered(&self) -> usize {
        (self.length % BLOCK as u64) as usize
    }

    /// Consumes bytes up to the next block boundary, and returns the rest.
    fn fill_partial<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let start = self.buffered();
        if start == 0 {
            return bytes;
        }
        let (head, rest) = bytes.split_at(bytes.len().min(BLOCK - start));
        self.partial[start..start + head.len()].copy_from_slice(head);
        self.length += head.len() as u64;
        if self.buffered() == 0 {
            compress(std::array::from_mut(&mut self.state), [&[self.partial]]);
        }
        rest
    }
}

#[cfg(test)]
mod tests {
    use md5::Digest as _;

    use super::*;

    #[test]
    fn pairs_match_the_reference_at_every_alignment() {
        let bytes: Vec<u8> = (0..251).cycle().take(5 * BLOCK).collect();
        for length in 0..4 * BLOCK {
            let (ours, theirs) = bytes.split_at(length);
            for split in 0..=length.min(BLOCK) {
                let mut first = Md5::new();
                let mut second = Md5::new();
                first.update(&ours[..split]);
                second.update(&theirs[..split / 2]);
                first.update_pair(&ours[split..], &mut second, &theirs[split / 2..]);
                assert_eq!(first.finish().as_flattened(), &md5::Md5::digest(ours)[..]);
                assert_eq!(second.finish().as_flattened(), &md5::Md5::digest(theirs)[..]);
            }
        }
    }
}
