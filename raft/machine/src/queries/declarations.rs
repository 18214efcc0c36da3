//! Bucket configuration that the cluster settings declare.

use raft_types::commands::BucketTarget;
use raft_types::records::Declaration;
use raft_types::{BucketId, Command};

use super::{bucket_documents, settings};
use crate::fault::Fault;
use crate::port::ReadTables;

/// What the settings declare for a bucket, which may be nothing.
pub fn declaration(tables: &impl ReadTables, bucket: BucketId) -> Result<Declaration, Fault> {
    let mut declarations = settings(tables)?.into_iter().flat_map(|row| row.declarations);
    let found = declarations.find(|declaration| declaration.bucket == bucket);
    Ok(found.unwrap_or_else(|| Declaration::empty(bucket)))
}

/// Whether a command would change something that the settings declare. Repeating a declared value is no change.
pub fn conflicts_with_declaration(tables: &impl ReadTables, command: &Command) -> Result<bool, Fault> {
    match command {
        Command::SetVersioning(set) => {
            let declared = declaration(tables, set.bucket)?.versioning;
            Ok(declared.is_some_and(|declared| declared != set.versioning))
        }
        Command::ConfigureBucket(configure) => {
            let BucketTarget::Existing(bucket) = configure.bucket else {
                return Ok(false);
            };
            let declared = declaration(tables, bucket)?.kinds;
            let stored = bucket_documents(tables, bucket)?;
            let mut documents = configure.documents.iter();
            Ok(documents.any(|new| declared.contains(&new.kind) && !stored.contains(new)))
        }
        Command::DeleteBucket(delete) => {
            Ok(declaration(tables, delete.bucket)? != Declaration::empty(delete.bucket))
        }
        _ => Ok(false),
    }
}
