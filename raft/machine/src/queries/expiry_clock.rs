//! The stored expiry clock, by which data ends.

use raft_types::MillisUtc;
use raft_types::current::Feature;

use super::cluster::has_feature;
use super::queues::job;
use crate::fault::Fault;
use crate::port::ReadTables;

/// The row in `jobs` whose cursor is the expiry clock, as 8 big-endian bytes.
#[doc(hidden)]
pub const EXPIRY_CLOCK_ROW: &str = "expiry_clock";

/// The expiry clock as last saved.
#[doc(hidden)]
pub fn expiry_clock(tables: &impl ReadTables) -> Result<Option<MillisUtc>, Fault> {
    let cursor = job(tables, EXPIRY_CLOCK_ROW)?.cursor;
    let bytes = <[u8; 8]>::try_from(&cursor[..]).ok();
    Ok(bytes.map(u64::from_be_bytes).map(MillisUtc))
}

/// The time by which an entry stamped `now` prunes old rows.
#[doc(hidden)]
pub fn pruning_time(tables: &impl ReadTables, now: MillisUtc) -> Result<MillisUtc, Fault> {
    if !has_feature(tables, Feature::ExpiryClock)? {
        return Ok(now);
    }
    Ok(expiry_clock(tables)?.map_or(now, |stored| stored.min(now)))
}
