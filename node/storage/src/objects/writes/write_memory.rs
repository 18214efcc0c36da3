//! Reserves the memory for writing a body.
//!
//! A write needs working memory, and a replay buffer from which it can send the body again after a backend has failed.
//! The size of that buffer is recorded in the route.

use std::sync::Arc;

use api_s3::port::Error;
use node_backend::Taken;

use super::put::WriteTarget;
use crate::objects::gateway::Gateway;
use crate::replicas::{BlobBuffers, ExtraKind, ExtraRefusal, FailoverMemory, WriteMemory, WriteRoute};

/// For a buffered body, whose reservation already covers the write.
pub(crate) fn prepaid(
    gateway: &Gateway,
    taken: Arc<Taken>,
    length: u64,
    route: &mut WriteRoute,
) -> WriteMemory {
    route.replay_bytes = gateway.parts.writer.prepaid_replay(length);
    without_loan(taken)
}

/// For a body that is cut into blobs, which are sent in parallel. `None` if it must not be cut, or memory is not
/// plentiful. The buffers cannot be recalled, so they come only from the half of the budget that may be spare.
pub(crate) fn try_parallel(
    gateway: &Gateway,
    user: &Arc<str>,
    of: &WriteTarget<'_>,
    length: u64,
    route: &mut WriteRoute,
) -> Option<WriteMemory> {
    // Clients send parts in parallel themselves. Copies and rewrites hold a connection for their source, and a job's
    // speed is not worth more blobs.
    if of.upload.is_some() || of.source_memory > 0 {
        return None;
    }
    let backends = &gateway.parts.backends;
    let reserved = reserve_parallel(gateway, user, of, length, route);
    match &reserved {
        Ok(_) => backends.note_extra_used(ExtraKind::CutPut, &route.backends_of(&of.record.name)),
        Err(refusal) => backends.note_extra_refused(ExtraKind::CutPut, *refusal),
    }
    reserved.ok()
}

fn reserve_parallel(
    gateway: &Gateway,
    user: &Arc<str>,
    of: &WriteTarget<'_>,
    length: u64,
    route: &mut WriteRoute,
) -> Result<WriteMemory, ExtraRefusal> {
    let parts = &gateway.parts;
    let cut = parts
        .writer
        .cut(&parts.backends, route, &of.record.name, length)?;
    let take = |bytes| parts.budget.take_spare(user, bytes).ok_or(ExtraRefusal::Memory);
    let kept = take(cut.kept_memory)?;
    let extra = take(cut.extra_memory())?;
    let buffers = BlobBuffers::reserve(&parts.backends, cut, extra)?;
    Ok(WriteMemory {
        parallel: Some(Box::new(buffers)),
        ..without_loan(Arc::new(kept))
    })
}

/// For a streamed body. A copy's `source_memory` is part of the same reservation, so that copies cannot each hold one
/// half and wait for the other.
pub(crate) async fn reserve(
    gateway: &Gateway,
    user: &Arc<str>,
    length: u64,
    source_memory: u64,
    route: &mut WriteRoute,
) -> Result<WriteMemory, Error> {
    let writer = &gateway.parts.writer;
    let budget = &gateway.parts.budget;
    let working = writer.memory_for(length, route.width()) + source_memory;

    let floor = writer
        .floor(length)
        .filter(|_| source_memory == 0 && route.starts_on_disks());

    // Providers mostly fail after the last byte, so a write that may reach one gets a larger buffer while memory is
    // plentiful. A write to several disks needs none, because it fails over by copying a finished replica.
    if (floor.is_none() || route.width() == 1)
        && let Some(replay) = writer.retry_memory(length, route)
        && let Some(taken) = budget.take_spare(user, working + replay)
    {
        route.replay_bytes = replay;
        return Ok(without_loan(Arc::new(taken)));
    }

    // A write to disks can finish with little memory, so it waits only for that floor and borrows the rest.
    if let Some(mut floor) = floor {
        route.replay_bytes = writer.replay_memory(length, route);
        // A lone replica can only fail over from the buffer.
        route.is_replay_borrowed = route.width() > 1;
        if !route.is_replay_borrowed {
            floor += route.replay_bytes;
        }
        let share = budget.of(user);
        let taken = share.take(floor).await?;
        return Ok(WriteMemory {
            _reserved: Arc::new(taken),
            loan: Some(share.loan(working + route.replay_bytes - floor)),
            failover: Some(FailoverMemory::new(share.share, writer.put_memory())),
            parallel: None,
        });
    }

    // Any other write waits for its worst case.
    route.replay_bytes = writer.replay_memory(length, route);
    let taken = budget.of(user).take(working + route.replay_bytes).await?;
    Ok(without_loan(Arc::new(taken)))
}

fn without_loan(taken: Arc<Taken>) -> WriteMemory {
    WriteMemory {
        _reserved: taken,
        loan: None,
        failover: None,
        parallel: None,
    }
}
