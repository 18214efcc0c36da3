//! Usage counters and budget grants.

use raft_types::keys::{GrantKey, KeyRange, Table, UsageKey};
use raft_types::records::{GrantRecord, Subject, UsageRecord};
use raft_types::{BackendId, SessionId};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

pub(crate) fn usage_key(month: u32, subject: Subject, id: u64) -> UsageKey {
    UsageKey {
        month,
        subject: subject.number(),
        id,
        class: 0,
    }
}

/// The usage of a backend in a billing month; zeros if nothing was reported.
pub fn backend_usage(tables: &impl ReadTables, backend: BackendId, month: u32) -> Result<UsageRecord, Fault> {
    Ok(rows::get(tables, &usage_key(month, Subject::Backend, backend.0.into()))?.unwrap_or_default())
}

/// A session's share of that usage.
pub fn grant(
    tables: &impl ReadTables,
    session: SessionId,
    backend: BackendId,
    month: u32,
) -> Result<GrantRecord, Fault> {
    Ok(rows::get(
        tables,
        &GrantKey {
            session,
            backend,
            month,
        },
    )?
    .unwrap_or_default())
}

/// At most `limit` usage rows of one kind of subject with their ids, starting after the id `after`.
pub fn usage_page(
    tables: &impl ReadTables,
    month: u32,
    subject: Subject,
    after: Option<u64>,
    limit: usize,
) -> Result<Vec<(u64, UsageRecord)>, Fault> {
    let prefix = [
        &[Table::Usage.number()][..],
        &month.to_be_bytes(),
        &[subject.number()],
    ]
    .concat();
    let after = after.map(|id| usage_key(month, subject, id));
    let rows = rows::page(tables, &KeyRange::of_prefix(prefix), after.as_ref(), limit)?;
    Ok(rows.into_iter().map(|(key, record)| (key.id, record)).collect())
}
