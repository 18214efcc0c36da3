//! The stored expiry clock, by which data ends.

use raft_types::rules::JobRow;
use raft_types::{Feature, MillisUtc};

use super::cluster::has_feature;
use crate::fault::Fault;
use crate::job_rows;
use crate::port::ReadTables;

/// The expiry clock as last saved.
pub fn expiry_clock(tables: &impl ReadTables) -> Result<Option<MillisUtc>, Fault> {
    let bytes = job_rows::read(tables, JobRow::ExpiryClock, |value| {
        <[u8; 8]>::try_from(&value[..])
    })?;
    Ok(bytes.map(u64::from_be_bytes).map(MillisUtc))
}

/// The time by which an entry stamped `now` prunes old rows.
pub fn pruning_time(tables: &impl ReadTables, now: MillisUtc) -> Result<MillisUtc, Fault> {
    if !has_feature(tables, Feature::ExpiryClock)? {
        return Ok(now);
    }
    Ok(expiry_clock(tables)?.map_or(now, |stored| stored.min(now)))
}
