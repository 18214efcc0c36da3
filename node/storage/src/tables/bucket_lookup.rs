//! Finds the bucket that an alias refers to.

use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::BucketRecord;
use raft_types::{BucketId, BucketName};

/// The name of a bucket, or the bucket part of an alias.
pub(crate) fn bucket_part(name: &api_s3::port::BucketName) -> &str {
    name.alias().map_or(name.as_str(), |(bucket, _)| bucket)
}

/// A live bucket by its name, or by its id followed by a hyphen.
pub(crate) fn by_name_or_id(
    tables: &impl ReadTables,
    part: &str,
) -> Result<Option<(BucketId, BucketRecord)>, Fault> {
    if let Some(id) = part
        .strip_suffix('-')
        .and_then(|id| id.parse().ok())
        .map(BucketId)
    {
        return Ok(queries::bucket(tables, id)?.map(|record| (id, record)));
    }
    BucketName::new(part).map_or(Ok(None), |name| queries::bucket_by_name(tables, &name))
}
