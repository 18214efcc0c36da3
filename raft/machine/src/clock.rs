//! Cluster time and its latest rewind.

use raft_types::commands::ClockRewind;
use raft_types::keys::{ClockKey, JobKey};
use raft_types::{MillisUtc, Record};

use crate::fault::Fault;
use crate::port::{ReadTables, StorageFault};
use crate::rows;

/// The replicated time: the largest that an applied entry has carried since the latest rewind.
pub fn clock(tables: &impl ReadTables) -> Result<MillisUtc, Fault> {
    Ok(rows::get(tables, &ClockKey)?.map_or(MillisUtc::default(), |clock| clock.now))
}

/// `None` if cluster time has never gone back.
pub fn clock_rewind(tables: &impl ReadTables) -> Result<Option<ClockRewind>, Fault> {
    let name = ClockRewind::ROW.to_owned();
    let cursor = rows::get(tables, &JobKey { name })?.unwrap_or_default().cursor;
    if cursor.is_empty() {
        return Ok(None);
    }
    let rewind = ClockRewind::decode(cursor).map_err(|source| StorageFault::new(ClockRewind::ROW, source))?;
    Ok(Some(rewind))
}
