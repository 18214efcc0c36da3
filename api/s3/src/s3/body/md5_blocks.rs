//! The MD5 compression function (RFC 1321), interleaved over several messages.
//!
//! Each step depends on the one before, so one message leaves most of a core idle, and a second costs little more.
//! The states of more than two do not fit in the registers of x86-64.

use std::hint::black_box;

pub(super) const BLOCK: usize = 64;

pub(super) type Block = [u8; BLOCK];

const SINES: [u32; 64] = [
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
];
const SHIFTS: [[u32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

/// Advances each state by the blocks of its message. The messages must have the same length.
pub(super) fn compress<const N: usize>(states: &mut [[u32; 4]; N], messages: [&[Block]; N]) {
    // Debug builds optimize `md-5` but not this crate.
    if cfg!(debug_assertions) {
        sequential(states, messages);
    } else {
        interleaved(states, messages);
    }
}

fn sequential<const N: usize>(states: &mut [[u32; 4]; N], messages: [&[Block]; N]) {
    for (state, blocks) in states.iter_mut().zip(messages) {
        md5::block_api::compress(state, blocks);
    }
}

#[inline(never)]
fn interleaved<const N: usize>(states: &mut [[u32; 4]; N], messages: [&[Block]; N]) {
    for index in 0..messages[0].len() {
        let blocks = messages.map(|blocks| &blocks[index]);
        // LLVM adds a known constant last, which lengthens the dependency chain of every step.
        let sines = black_box(&SINES);
        let mut next = *states;
        macro_rules! steps {
            ($($number:literal)*) => { $(step::<$number, N>(&mut next, blocks, sines);)* };
        }
        steps!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        steps!(16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
        steps!(32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47);
        steps!(48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63);
        for (word, added) in states.as_flattened_mut().iter_mut().zip(next.as_flattened()) {
            *word = word.wrapping_add(*added);
        }
    }
}

#[inline(always)]
fn step<const STEP: usize, const N: usize>(
    states: &mut [[u32; 4]; N],
    blocks: [&Block; N],
    sines: &[u32; 64],
) {
    for (lane, state) in states.iter_mut().enumerate() {
        let [a, b, c, d] = *state;
        let (mixed, index) = match STEP / 16 {
            0 => (d ^ (b & (c ^ d)), STEP),
            1 => ((c & !d).wrapping_add(b & d), 5 * STEP + 1),
            2 => (c ^ d ^ b, 3 * STEP + 5),
            _ => (c ^ (b | !d), 7 * STEP),
        };
        let word = u32::from_le_bytes(blocks[lane].as_chunks().0[index % 16]);
        let sum = a.wrapping_add(sines[STEP]).wrapping_add(word).wrapping_add(mixed);
        let rotated = sum.rotate_left(SHIFTS[STEP / 16][STEP % 4]);
        *state = [d, rotated.wrapping_add(b), b, c];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare<const N: usize>(mut states: [[u32; 4]; N], messages: [&[Block]; N]) {
        let mut expected = states;
        sequential(&mut expected, messages);
        interleaved(&mut states, messages);
        assert_eq!(states, expected);
    }

    #[test]
    fn interleaving_matches_the_reference() {
        let bytes: Vec<u8> = (0..251).cycle().take(100 * BLOCK).collect();
        let (first, second) = bytes.as_chunks().0.split_at(50);
        compare([[1, 2, 3, 4]], [first]);
        compare([[1, 2, 3, 4], [u32::MAX; 4]], [first, second]);
    }
}
