//! Epochs: which accept writes, and which are due for a sweep.

use raft_types::keys::{EpochKey, KeyRange, RowKey, Table};
use raft_types::limits::ROWS_SCANNED;
use raft_types::records::{BackendState, EpochRecord, Seal, SessionRecord, SweepPass};
use raft_types::{BackendId, EpochId, IncarnationCounter, SessionId};

use super::{backends, counters, identity, incarnation, incarnations, session};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// The state of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochState {
    /// Takes new attempts.
    Open,
    /// Takes no new attempts; those begun may still be committed.
    Closing,
    /// Nothing in it becomes referenced any more. To be swept.
    Sealed(Seal),
    /// Belongs to an earlier incarnation, whose writes may be only partly known. Nothing in it is deleted without an
    /// operator, except data that a later command makes unreferenced.
    Quarantined,
}

/// An epoch; `None` once it is forgotten.
pub fn epoch(tables: &impl ReadTables, epoch: EpochId) -> Result<Option<EpochRecord>, Fault> {
    rows::get(tables, &EpochKey { epoch })
}

/// The state of an epoch. Fencing a session also fences its epochs.
pub fn epoch_state(tables: &impl ReadTables, record: &EpochRecord) -> Result<EpochState, Fault> {
    if is_quarantined(tables, record)? {
        return Ok(EpochState::Quarantined);
    }
    let seal = match record.seal {
        Some(seal) => Some(seal),
        None => session(tables, record.session)?.and_then(|session| session.seal),
    };
    Ok(match (seal, &record.closing) {
        (Some(seal), _) => EpochState::Sealed(seal),
        (None, Some(_)) => EpochState::Closing,
        (None, None) => EpochState::Open,
    })
}

/// Whether a later incarnation has begun and no operator has ended the quarantine of this one.
fn is_quarantined(tables: &impl ReadTables, record: &EpochRecord) -> Result<bool, Fault> {
    let counter = record.incarnation;
    let is_present = identity(tables)?.is_none_or(|identity| identity.incarnation.counter <= counter);
    Ok(!is_present && incarnation(tables, counter)?.is_none_or(|life| life.quarantine_ended.is_none()))
}

/// The earlier incarnations whose quarantine has not ended. The state may know no epoch of them, as after a rebuild.
pub fn quarantined_lives(tables: &impl ReadTables) -> Result<Vec<IncarnationCounter>, Fault> {
    let present = identity(tables)?.map(|identity| identity.incarnation.counter);
    Ok(incarnations(tables)?
        .into_iter()
        .filter(|(life, record)| Some(*life) < present && record.quarantine_ended.is_none())
        .map(|(life, _)| life)
        .collect())
}

/// All epochs that are not forgotten, in the order of their ids.
pub fn epochs(tables: &impl ReadTables) -> Result<Vec<(EpochId, EpochRecord)>, Fault> {
    let rows = rows::page::<EpochKey>(tables, &KeyRange::of_table(Table::Epochs), None, usize::MAX)?;
    Ok(rows
        .into_iter()
        .map(|(key, record)| (key.epoch, record))
        .collect())
}

/// Whether a session has epochs that are not forgotten.
///
/// Epochs are numbered as they are opened, and a session opens its own between its beginning and its seal: so
/// only those are looked at, up to the first that is its own. Of very many that are not, [`ROWS_SCANNED`] are;
/// then the answer is that there may be one.
pub(crate) fn has_epochs(
    tables: &impl ReadTables,
    id: SessionId,
    session: &SessionRecord,
) -> Result<bool, Fault> {
    // A fenced session's row is deleted with its last epoch. An epoch count in that row would avoid this
    // search, but rows are decoded strictly, so a new field needs a feature level and a value for existing
    // sessions. Epoch ids follow opening order (I19), so a binary search finds the first candidate in about
    // twenty lookups. If the scan limit is reached, the session's row (about 100 bytes) is left behind.
    let end = session.seal.map_or(u64::MAX, |seal| seal.index);
    let mut rows = first_epoch(tables, |record| record.opened_index >= session.opened_index)?;
    for _ in 0..ROWS_SCANNED {
        match rows.take()? {
            Some((_, record)) if record.opened_index > end => return Ok(false),
            Some((_, record)) if record.session == id => return Ok(true),
            Some(_) => {}
            None => return Ok(false),
        }
    }
    Ok(true)
}

/// The epochs that represent earlier incarnations whose quarantine has ended.
///
/// Each was entered at that moment, by which it is found among all others.
pub(crate) fn whole_life_epochs(tables: &impl ReadTables) -> Result<Vec<EpochRecord>, Fault> {
    let mut found = Vec::new();
    for (life, record) in incarnations(tables)? {
        let Some(ended) = record.quarantine_ended else {
            continue;
        };
        let mut rows = first_epoch(tables, |record| record.opened >= ended)?;
        while let Some((_, epoch)) = rows.take()?
            && epoch.opened == ended
        {
            if epoch.whole_life && epoch.incarnation == life {
                found.push(epoch);
            }
        }
    }
    Ok(found)
}

/// The epochs from the first one on that has come so far, which all later ones have, too.
fn first_epoch<T: ReadTables>(
    tables: &T,
    has_come: impl Fn(&EpochRecord) -> bool,
) -> Result<rows::Rows<T::Cursor<'_>, EpochKey>, Fault> {
    let mut rows = rows::scan::<_, EpochKey>(tables, &KeyRange::of_table(Table::Epochs))?;
    let mut first = EpochId(0);
    let mut beyond = counters(tables)?.epoch;
    while first < beyond {
        let epoch = EpochId(first.0.midpoint(beyond.0));
        rows.seek(&EpochKey { epoch }.to_bytes())?;
        match rows.peek()? {
            Some((key, record)) if !has_come(&record) => first = EpochId(key.epoch.0 + 1),
            _ => beyond = epoch,
        }
    }
    rows.seek(&EpochKey { epoch: first }.to_bytes())?;
    Ok(rows)
}

/// At most `limit` epochs that were opened up to the entry `index`, in the order of their ids.
pub(crate) fn epochs_opened_until(
    tables: &impl ReadTables,
    index: u64,
    limit: usize,
) -> Result<Vec<EpochRecord>, Fault> {
    let mut rows = rows::scan::<_, EpochKey>(tables, &KeyRange::of_table(Table::Epochs))?;
    let mut found = Vec::new();
    while found.len() < limit
        && let Some((_, record)) = rows.take()?
        && record.opened_index <= index
    {
        found.push(record);
    }
    Ok(found)
}

/// The backends of a sealed epoch that are still to be swept, and the pass that is next on each. Empty when
/// the epoch may be forgotten.
///
/// An epoch that was sealed untold may lie on every backend that ever took replicas and is not removed.
pub fn sweep_targets(
    tables: &impl ReadTables,
    record: &EpochRecord,
) -> Result<Vec<(BackendId, SweepPass)>, Fault> {
    let mut targets = Vec::new();
    for (backend, row) in backends(tables)? {
        let told_unused = record
            .closing
            .as_ref()
            .is_some_and(|closing| !closing.used.contains(&backend));
        if told_unused || matches!(row.state, BackendState::Attaching | BackendState::Removed) {
            continue;
        }
        let done = record
            .sweeps
            .iter()
            .find(|sweep| sweep.backend == backend)
            .map(|sweep| sweep.pass);
        match done {
            None => targets.push((backend, SweepPass::First)),
            Some(SweepPass::First) => targets.push((backend, SweepPass::Second)),
            Some(SweepPass::Second | SweepPass::Final) => {}
        }
    }
    Ok(targets)
}
