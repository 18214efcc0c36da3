//! The marker in each log write that records which earlier writes were synced.

use rocksdb::WriteBatch;

/// How RocksDB begins, in a batch, what stands in the write-ahead log alone: a kind and a length.
const PREFIX: [u8; 2] = [3, BODY as u8];
/// Two numbers (u64 BE) and [`END`].
const BODY: usize = 20;
const END: [u8; 4] = *b"sync";

/// Stands at the end of a write: which one it is of its write-ahead log, and how many of that log had been
/// synced when it was made. So a record that is not whole was synced if a later one says so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SyncMark {
    /// Writes before this one.
    pub(crate) number: u64,
    /// How many of them were on the disk for certain.
    pub(crate) synced: u64,
}

impl SyncMark {
    /// Ends `batch` with the mark. Nothing of it reaches the tables.
    pub(crate) fn put(self, batch: &mut WriteBatch) {
        let mut body = [0; BODY];
        body[..8].copy_from_slice(&self.number.to_be_bytes());
        body[8..16].copy_from_slice(&self.synced.to_be_bytes());
        body[16..].copy_from_slice(&END);
        batch.put_log_data(body);
    }

    /// The mark at the end of a record, if there is one.
    pub(super) fn of(record: &[u8]) -> Option<Self> {
        let (rest, body) = record.split_last_chunk::<BODY>()?;
        let (numbers, end) = body.split_last_chunk::<4>()?;
        if !rest.ends_with(&PREFIX) || *end != END {
            return None;
        }
        let (number, synced) = numbers.split_first_chunk::<8>()?;
        Some(Self {
            number: u64::from_be_bytes(*number),
            synced: u64::from_be_bytes(synced.try_into().ok()?),
        })
    }
}
