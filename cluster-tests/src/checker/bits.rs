//! A small bit set.

/// A set of numbers; those that were never put in cost nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Bits {
    /// Without zeros at the end, so that equal sets are equal.
    words: Vec<u64>,
}

impl Bits {
    pub(super) fn has(&self, bit: usize) -> bool {
        self.words
            .get(bit / 64)
            .is_some_and(|word| word >> (bit % 64) & 1 == 1)
    }

    pub(super) fn set(&mut self, bit: usize) {
        if self.words.len() <= bit / 64 {
            self.words.resize(bit / 64 + 1, 0);
        }
        self.words[bit / 64] |= 1 << (bit % 64);
    }

    pub(super) fn clear(&mut self, bit: usize) {
        if let Some(word) = self.words.get_mut(bit / 64) {
            *word &= !(1 << (bit % 64));
            self.trim();
        }
    }

    /// What is in both.
    pub(super) fn and(&self, other: &Self) -> Self {
        let words = self.words.iter().zip(&other.words).map(|(a, b)| a & b).collect();
        let mut both = Self { words };
        both.trim();
        both
    }

    /// Whether everything of `mask` that is in this set is in `other`.
    pub(super) fn within(&self, other: &Self, mask: &Self) -> bool {
        let words = self.words.iter().zip(&mask.words).enumerate();
        words.into_iter().all(|(n, (word, mask))| {
            let there = other.words.get(n).copied().unwrap_or_default();
            word & mask & !there == 0
        })
    }

    fn trim(&mut self) {
        while self.words.last() == Some(&0) {
            self.words.pop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(bits: &[usize]) -> Bits {
        let mut set = Bits::default();
        for bit in bits {
            set.set(*bit);
        }
        set
    }

    #[test]
    fn a_set_holds_what_was_put_in_and_not_taken_out() {
        let mut set = of(&[0, 63, 64, 200]);
        assert!(set.has(63) && set.has(64) && set.has(200) && !set.has(65) && !set.has(1_000));
        set.clear(200);
        set.clear(5_000);
        assert_eq!(set, of(&[64, 0, 63]));
        assert_eq!(set.and(&of(&[64, 65])), of(&[64]));
    }

    #[test]
    fn a_set_is_within_another_as_far_as_the_mask_goes() {
        assert!(of(&[1, 100]).within(&of(&[1]), &of(&[1, 2])));
        assert!(!of(&[1, 100]).within(&of(&[1]), &of(&[1, 100])));
        assert!(of(&[]).within(&of(&[]), &of(&[3])));
    }
}
