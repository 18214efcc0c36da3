//! Queries of named keys and of the data under them.

use raft_types::keys::{KeyRange, Table};
use raft_types::named_key::{KeyName, NamedKeyKey, NamedKeyRecord, base_of};
use raft_types::records::{BlobContent, Content, ObjectRecord};

pub use crate::queries::{is_under_named_key as wraps, key_rows};
use crate::{Fault, ReadTables, queries, rows};

/// A named key.
pub fn get(tables: &impl ReadTables, name: &KeyName) -> Result<Option<NamedKeyRecord>, Fault> {
    rows::get(tables, &NamedKeyKey { name: name.clone() })
}

/// All named keys, by name.
pub fn all(tables: &impl ReadTables) -> Result<Vec<(KeyName, NamedKeyRecord)>, Fault> {
    let rows = rows::page::<NamedKeyKey>(tables, &KeyRange::of_table(Table::NamedKeys), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, record)| (key.name, record)).collect())
}

/// The last log entry that changed a named key; 0 if there is no key.
pub fn revision(tables: &impl ReadTables) -> Result<u64, Fault> {
    queries::revision(tables, Table::NamedKeys)
}

/// The named key that protects a blob.
pub fn of_blob(tables: &impl ReadTables, content: &BlobContent) -> Result<Option<KeyName>, Fault> {
    let version = content.frame.sealing.as_ref().map(|sealing| sealing.key_version);
    let Some(version) = version.filter(|version| base_of(*version).is_some()) else {
        return Ok(None);
    };
    let row = queries::key_version(tables, content.bucket, version)?;
    Ok(row.and_then(|row| KeyName::new(row.master).ok()))
}

/// The named key that protects a version.
pub fn of_object(tables: &impl ReadTables, object: &ObjectRecord) -> Result<Option<KeyName>, Fault> {
    of_content(tables, &object.content)
}

/// All blobs of a version or an upload have the same named key, so the first one decides.
pub fn of_content(tables: &impl ReadTables, content: &Content) -> Result<Option<KeyName>, Fault> {
    if revision(tables)? == 0 {
        return Ok(None);
    }
    let first = match content {
        Content::Blob(blob) => Some(*blob),
        Content::Blobs(list) => list.pieces.first().map(|piece| piece.blob),
        Content::Manifest(upload) => {
            let part = queries::list_parts(tables, *upload, None, 1)?.pop();
            part.and_then(|(_, part)| part.pieces.first().map(|piece| piece.blob))
        }
        Content::External(_) => None,
    };
    let Some(first) = first else { return Ok(None) };
    match queries::blob(tables, first)?.and_then(|row| row.content) {
        Some(content) => of_blob(tables, &content),
        None => Ok(None),
    }
}
