//! Cluster time and its latest rewind.

use raft_types::commands::ClockRewind;
use raft_types::keys::ClockKey;
use raft_types::rules::JobRow;
use raft_types::{MillisUtc, Record};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{job_rows, rows};

/// The replicated time: the largest that an applied entry has carried since the latest rewind.
pub fn clock(tables: &impl ReadTables) -> Result<MillisUtc, Fault> {
    Ok(rows::get(tables, &ClockKey)?.map_or(MillisUtc::default(), |clock| clock.now))
}

/// `None` if cluster time has never gone back.
pub fn clock_rewind(tables: &impl ReadTables) -> Result<Option<ClockRewind>, Fault> {
    job_rows::read(tables, JobRow::LatestRewind, ClockRewind::decode)
}
