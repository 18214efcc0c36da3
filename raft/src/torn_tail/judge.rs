//! Decides whether an incomplete record is a torn write from a power loss, or corruption.

use super::mark::SyncMark;
use super::records::{BLOCK, FlawKind, Records};

/// What is known of the syncs of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syncs {
    /// Syncs are not relied on: lost data can be recovered from elsewhere.
    Needless,
    /// Each record says how many before it were synced ([`SyncMark`]).
    Marked,
    /// What is written together is synced before anything else is written.
    EachGroup,
}

/// What becomes of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Every record is whole.
    Whole,
    /// From here on nothing was synced, and not all of it is there.
    Unsynced { from: usize },
    /// What is not whole here had been synced, or was never lost with the power.
    Damaged { at: usize },
}

/// Disks write sectors of this size whole, and no file system writes less.
const SECTOR: usize = 512;
/// So many zeros in a row, up to the end of a sector, are no bytes of a record. Fewer are if the record has no
/// more of that sector.
const HOLE: usize = 32;
/// What RocksDB writes to a MANIFEST together: one change of each family.
const GROUP: usize = 4 << 10;

/// Looks for the first record that is not whole.
pub(super) fn judge(bytes: &[u8], syncs: Syncs) -> Verdict {
    let mut records = Records::new(bytes);
    let mut whole = 0;
    let flaw = loop {
        match records.next() {
            Ok(Some(record)) => whole = SyncMark::of(record.body).map_or(whole, |mark| mark.number + 1),
            Ok(None) => return Verdict::Whole,
            Err(flaw) => break flaw,
        }
    };
    let unsynced = Verdict::Unsynced { from: flaw.record };
    let damaged = Verdict::Damaged { at: flaw.fragment };
    if syncs == Syncs::Needless {
        return unsynced;
    }
    let readable = records.seek_readable(&flaw);
    let explained = match flaw.kind {
        FlawKind::Short => true,
        FlawKind::Unreadable => has_hole(bytes, flaw.fragment, readable),
        FlawKind::Misplaced => false,
    };
    if !explained {
        return damaged;
    }
    // A whole record behind the gap may have reached the disk before what is missing, or long after it.
    loop {
        let later = match records.next() {
            Ok(Some(later)) => later,
            Ok(None) => return unsynced,
            Err(flaw) => {
                records.seek_readable(&flaw);
                continue;
            }
        };
        let missing_was_synced = match (syncs, SyncMark::of(later.body)) {
            (Syncs::Needless, _) => false,
            (Syncs::Marked, Some(mark)) => mark.synced > whole,
            // Written by a release that made no marks. Elsewhere than at the beginning of a block, bytes
            // that only look like a record may stand in the rest of a torn one.
            (Syncs::Marked, None) => later.start.is_multiple_of(BLOCK),
            (Syncs::EachGroup, _) => bytes.len() - later.start > GROUP,
        };
        if missing_was_synced {
            return damaged;
        }
    }
}

/// Whether a sector between `start` and `end` has not been written since the last sync: it reads as zeros
/// from there to its end, which in the last one is that of the file.
fn has_hole(bytes: &[u8], start: usize, end: usize) -> bool {
    let first = (start / SECTOR + 1) * SECTOR;
    let at_the_end = (end == bytes.len()).then_some(end);
    (first..=end).step_by(SECTOR).chain(at_the_end).any(|sector_end| {
        let sector = (sector_end - 1) / SECTOR * SECTOR;
        let least = HOLE.min(sector_end - sector.max(start));
        bytes[sector_end - least..sector_end]
            .iter()
            .all(|byte| *byte == 0)
    })
}
