//! Brings cluster time back from the future.

use raft_types::commands::{ClockRewind, RewindClock};
use raft_types::keys::ClockKey;
use raft_types::records::{ClockRecord, JobRecord};
use raft_types::rules::JobRow;
use raft_types::{Feature, Outcome, Record, Rejection};

use super::context::Context;
use super::lock;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

pub(super) fn rewind<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    RewindClock { from, to }: RewindClock,
) -> Result<Outcome, Stop> {
    context.require(Feature::ClockRewind)?;
    let earliest = queries::expiry_clock(&*context.tx)?.unwrap_or_default();
    if from != queries::clock(&*context.tx)? || !(earliest..from).contains(&to) {
        return Err(Rejection::Changed.into());
    }
    let earlier = queries::clock_rewind(&*context.tx)?;
    let rewind = ClockRewind {
        to,
        position: context.point()?.position,
        highest: earlier.map_or(from, |earlier| earlier.highest.max(from)),
    };
    let row = JobRecord {
        cursor: rewind.encode(),
        ..JobRecord::default()
    };
    context.put(&JobRow::LatestRewind.key(), &row);
    context.put(&ClockKey, &ClockRecord { now: to });
    // Otherwise the end of this command would store the old time again.
    context.now = to;
    lock::rewind_clock(context)?;
    Ok(Outcome::Done)
}
