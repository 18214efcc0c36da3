//! Object Lock. A bucket with Object Lock is always versioned, so [`versions::remove`](super::versions::remove) is the
//! only way to lose a version, and it calls [`check_removal`].

use raft_types::commands::AdvanceLockClock;
use raft_types::keys::LockClockKey;
use raft_types::records::{LockClockRecord, ObjectRecord, Retention};
use raft_types::{Feature, Outcome, Rejection};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;

pub(super) fn check_removal<T: ReadTables>(
    context: &Context<'_, '_, T>,
    object: &ObjectRecord,
    bypasses_governance: bool,
) -> Result<(), Stop> {
    match object.attributes() {
        Some(attributes) if attributes.legal_hold => Err(Rejection::Locked.into()),
        Some(attributes) => check_replacement(context, attributes.retention, None, bypasses_governance),
        None => Ok(()),
    }
}

/// A retention that is in force can only be extended.
pub(super) fn check_replacement<T: ReadTables>(
    context: &Context<'_, '_, T>,
    old: Option<Retention>,
    new: Option<Retention>,
    bypasses_governance: bool,
) -> Result<(), Stop> {
    let Some(old) = old else { return Ok(()) };
    let is_extended = new.is_some_and(|new| new.mode == old.mode && new.until >= old.until);
    let now = context.get(&LockClockKey)?.map(|clock| clock.now);
    if is_extended || !old.is_binding(now, bypasses_governance) {
        Ok(())
    } else {
        Err(Rejection::Locked.into())
    }
}

/// The first bucket with Object Lock starts the clock at the cluster time.
pub(super) fn add_bucket<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    let mut clock = context.get(&LockClockKey)?.unwrap_or(LockClockRecord {
        now: context.now,
        buckets: 0,
    });
    clock.buckets += 1;
    context.put(&LockClockKey, &clock);
    Ok(())
}

pub(super) fn remove_bucket<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    match context.get(&LockClockKey)? {
        Some(clock) if clock.buckets > 1 => context.put(
            &LockClockKey,
            &LockClockRecord {
                buckets: clock.buckets - 1,
                ..clock
            },
        ),
        _ => context.delete(&LockClockKey),
    }
    Ok(())
}

pub(super) fn advance_clock<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &AdvanceLockClock,
) -> Result<Outcome, Stop> {
    context.require(Feature::BucketConfiguration)?;
    if let Some(mut clock) = context.get(&LockClockKey)? {
        clock.now = clock.now.max(command.to.min(context.now));
        context.put(&LockClockKey, &clock);
    }
    Ok(Outcome::Done)
}

/// A clock that started in the future would end every new retention at once.
pub(super) fn rewind_clock<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    if let Some(mut clock) = context.get(&LockClockKey)? {
        clock.now = clock.now.min(context.now);
        context.put(&LockClockKey, &clock);
    }
    Ok(())
}
