//! Reads and writes the values in the `jobs` table by the rules of their [`JobRow`].
//!
//! The type that owns a kind of row wraps these functions with its encoding, and all other code uses that type.

use bytes::Bytes;
use raft_types::keys::{JobKey, KeyRange, Table};
use raft_types::records::JobRecord;
use raft_types::rules::{JobRow, OnDamage};
use raft_types::{BucketId, Command};

use crate::fault::Fault;
use crate::port::{ReadTables, StorageFault};
use crate::rows;

/// The whole row, or the default if it was never written.
pub fn record(tables: &impl ReadTables, row: JobRow<'_>) -> Result<JobRecord, Fault> {
    Ok(rows::get(tables, &row.key())?.unwrap_or_default())
}

/// The row's value, or `None` if it has none. [`JobRow::on_damage`] decides the result if `decode` fails.
pub fn read<T, E>(
    tables: &impl ReadTables,
    row: JobRow<'_>,
    decode: impl FnOnce(Bytes) -> Result<T, E>,
) -> Result<Option<T>, Fault> {
    value(&record(tables, row)?, row, decode)
}

/// Like [`read`], for a record that was read already.
pub fn value<T, E>(
    record: &JobRecord,
    row: JobRow<'_>,
    decode: impl FnOnce(Bytes) -> Result<T, E>,
) -> Result<Option<T>, Fault> {
    if record.cursor.is_empty() {
        return Ok(None);
    }
    match (decode(record.cursor.clone()), row.on_damage()) {
        (Ok(value), _) => Ok(Some(value)),
        (Err(_), OnDamage::Absent) => Ok(None),
        (Err(_), OnDamage::Fail) => Err(damaged(row)),
    }
}

/// The command that stores a value. It is rejected if the row's value differs from that in `tables` by then.
pub fn replace(tables: &impl ReadTables, row: JobRow<'_>, to: impl Into<Bytes>) -> Result<Command, Fault> {
    Ok(row.compare_and_set(record(tables, row)?.cursor, to.into()))
}

/// The buckets whose [`JobRow::Restores`] has a value, including those that no longer exist.
pub fn buckets_with_restores(tables: &impl ReadTables) -> Result<Vec<BucketId>, Fault> {
    let mut all = rows::scan::<_, JobKey>(tables, &KeyRange::of_table(Table::Jobs))?;
    let mut buckets = Vec::new();
    while let Some((key, record)) = all.take()? {
        if !record.cursor.is_empty()
            && key.name.starts_with("restores/")
            && let JobRow::Restores(bucket) = JobRow::parse(&key.name)
        {
            buckets.push(bucket);
        }
    }
    Ok(buckets)
}

pub(crate) fn damaged(row: JobRow<'_>) -> Fault {
    let cause = format!(
        "row {} is corrupt; run `holdfast restore` with a backup from before the damage",
        row.name()
    );
    StorageFault::new("read the jobs table", cause).into()
}
