//! Estimates how many blobs a walk still has to process, without a second table scan.
//!
//! Blob ids are random, so the range that a pass has covered is an unbiased sample of the rest.

use raft_types::BlobId;

/// The position behind the last id.
const END: u128 = 1 << 64;

/// The sample of one pass.
#[derive(Debug)]
pub(super) struct Forecast {
    start: u128,
    found: u64,
}

impl Forecast {
    /// For a pass that begins after this blob, or with the first.
    pub(super) fn new(after: Option<BlobId>) -> Self {
        Self {
            start: after.map_or(0, position),
            found: 0,
        }
    }

    /// Takes in a page with `found` blobs to work on, which ends with `last` or with the table. Returns how many are to
    /// be expected behind it.
    pub(super) fn after_page(&mut self, found: u64, last: Option<BlobId>) -> u64 {
        self.found += found;
        let reached = last.map_or(END, position);
        let covered = reached.saturating_sub(self.start).max(1);
        u64::try_from(u128::from(self.found) * (END - reached) / covered).unwrap_or(u64::MAX)
    }
}

/// The first 64 random bits: two bytes of the group's number stand before them.
fn position(blob: BlobId) -> u128 {
    (u128::from_be_bytes(blob.0) << 16) >> 64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_quarter(quarter: u8) -> BlobId {
        let mut id = [0; 16];
        id[2] = quarter * 64;
        BlobId(id)
    }

    #[test]
    fn the_rest_is_taken_to_be_like_what_was_seen() {
        let mut forecast = Forecast::new(None);
        assert_eq!(forecast.after_page(100, Some(at_quarter(1))), 300);
        assert_eq!(forecast.after_page(20, Some(at_quarter(2))), 120);
        assert_eq!(forecast.after_page(500, None), 0);
    }

    #[test]
    fn a_resumed_pass_goes_by_its_own_stretch() {
        let mut forecast = Forecast::new(Some(at_quarter(2)));
        assert_eq!(forecast.after_page(100, Some(at_quarter(3))), 100);
    }
}
