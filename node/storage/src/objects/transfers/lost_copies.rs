//! Recognizes copies that are known to have no good replica, and so still need their source.

use api_s3::port::Error;
use node_backend::plain::Version;
use raft::View;
use raft_machine::queries::{self, KeyWriter};
use raft_machine::{Fault, ReadTables};
use raft_types::records::{BackendRecord, Piece, ReplicaState};
use raft_types::records::{ObjectAttributes, ObjectRecord, RetentionMode, VersionEntry};
use raft_types::{BackendId, BucketId, MillisUtc, ObjectKey};

use super::external::Source;
use super::verify::all_versions;
use crate::metadata::lock_time::lock_time;
use crate::objects::encryption::rewrite::{RewriteError, StoredBody};

pub(crate) const LOST: &str = "its copy in the bucket has no good replica; run `migrate --update` or upload it with an \
    S3 client, or, with --versions, migrate into a new bucket";

impl Source {
    /// Whether a transfer wrote the key's current version, and that is lost.
    pub(crate) fn has_lost_copy(&self, key: &ObjectKey) -> Result<bool, Fault> {
        let view = self.gateway.parts.metadata.local();
        let Some(object) = queries::current(&view, self.bucket, key)? else {
            return Ok(false);
        };
        Ok(is_lost(&view, &object)? && queries::key_writer(&view, self.bucket, key)? != KeyWriter::Client)
    }

    /// The attributes for the replacement of the key's lost copy, whose original has the attributes `source`.
    pub(crate) fn repaired_attributes(
        &self,
        key: &ObjectKey,
        source: &ObjectAttributes,
    ) -> Result<ObjectAttributes, Fault> {
        let view = self.gateway.parts.metadata.local();
        let lost = queries::current(&view, self.bucket, key)?;
        let held = lost.and_then(|object| object.attributes().cloned());
        let agreed = self.gateway.parts.metadata.agreed_time();
        let now = lock_time(&view, agreed)?.unwrap_or_default();
        Ok(inherit(held.unwrap_or_default(), source, now))
    }

    /// Fails if the copy of one of the store's `versions` is lost.
    pub(crate) async fn check_replicas(
        &self,
        key: &ObjectKey,
        versions: &[Version],
    ) -> Result<(), RewriteError> {
        let mut has_loss = self.has_lost_copy(key)?;
        if self.spec.copies_versions {
            let view = self.gateway.parts.metadata.local();
            let bucket = self.bucket;
            let key = key.clone();
            let versions = versions.to_vec();
            let search = raft_time::spawn_blocking(move || has_lost_version(&view, bucket, &key, &versions));
            has_loss |= search.await.map_err(|_| Error::Internal)??;
        }
        if has_loss {
            return Err(RewriteError::Impossible(LOST));
        }
        Ok(())
    }
}

/// Keeps the lost copy's tags and lock, which the source can only tighten. The ACL is left out, because the commit
/// would not notice that a client has just revoked it.
fn inherit(lost: ObjectAttributes, source: &ObjectAttributes, now: MillisUtc) -> ObjectAttributes {
    let held = lost.retention.filter(|held| held.until > now);
    let stricter = source.retention.filter(|new| {
        held.is_none_or(|held| {
            new.until >= held.until && (new.mode == held.mode || new.mode == RetentionMode::Compliance)
        })
    });
    ObjectAttributes {
        tags: lost.tags,
        retention: stricter.or(held),
        legal_hold: lost.legal_hold || source.legal_hold,
        ..ObjectAttributes::default()
    }
}

/// A copy has the size and the time of its original.
fn has_lost_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    originals: &[Version],
) -> Result<bool, Fault> {
    for entry in all_versions(tables, bucket, key)? {
        let VersionEntry::Object(object) = entry else {
            continue;
        };
        let is_original = |version: &Version| {
            version.size == object.size && version.modified_ms / 1000 == object.modified.0 / 1000
        };
        if is_lost(tables, &object)? && originals.iter().any(is_original) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether one of the version's blobs cannot be recovered from its present replicas.
pub(crate) fn is_lost(tables: &impl ReadTables, object: &ObjectRecord) -> Result<bool, Fault> {
    let bodies = StoredBody::all_of(tables, object)?;
    has_lost_piece(tables, bodies.iter().flat_map(|body| &body.record.pieces))
}

/// Like [`is_lost`], for many versions of one view, which reads the backends only once.
pub(crate) fn is_lost_in_scan(view: &View, object: &ObjectRecord) -> Result<bool, Fault> {
    let backends = view.backends()?;
    let bodies = StoredBody::all_of(view, object)?;
    let pieces = bodies.iter().flat_map(|body| &body.record.pieces);
    has_unrecoverable_piece(view, pieces, |backend| {
        Ok(backends
            .iter()
            .any(|(id, row)| *id == backend && row.is_abandoned()))
    })
}

/// Whether a piece is known to be unreadable. Every operation that makes an object of stored bytes without reading them
/// checks this first.
pub(crate) fn has_lost_piece<'a>(
    tables: &impl ReadTables,
    pieces: impl IntoIterator<Item = &'a Piece>,
) -> Result<bool, Fault> {
    has_unrecoverable_piece(tables, pieces, |backend| {
        let row = queries::backend(tables, backend)?;
        Ok(row.as_ref().is_some_and(BackendRecord::is_abandoned))
    })
}

fn has_unrecoverable_piece<'a>(
    tables: &impl ReadTables,
    pieces: impl IntoIterator<Item = &'a Piece>,
    is_abandoned: impl Fn(BackendId) -> Result<bool, Fault>,
) -> Result<bool, Fault> {
    for piece in pieces {
        let Some(blob) = queries::blob(tables, piece.blob)? else {
            return Ok(true);
        };
        // The rows of an abandoned backend's replicas are removed in the background.
        let mut abandoned = Vec::new();
        for file in &blob.replicas {
            if is_abandoned(file.backend)? {
                abandoned.push(file.backend);
            }
        }
        if !blob
            .is_recoverable(|file| file.state == ReplicaState::Present && !abandoned.contains(&file.backend))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use raft_types::records::Retention;
    use raft_types::records::RetentionMode::{Compliance, Governance};

    use super::*;

    fn locked(mode: RetentionMode, end: u64) -> ObjectAttributes {
        let until = MillisUtc(end);
        ObjectAttributes {
            retention: Some(Retention { mode, until }),
            legal_hold: true,
            ..ObjectAttributes::default()
        }
    }

    #[test]
    fn a_repair_never_weakens_a_lock() {
        for (lost, source) in [
            (locked(Governance, 1), ObjectAttributes::default()),
            (locked(Governance, 2), locked(Compliance, 1)),
            (locked(Compliance, 1), locked(Governance, 2)),
        ] {
            assert_eq!(inherit(lost.clone(), &source, MillisUtc(0)), lost);
        }
        let stricter = locked(Compliance, 2);
        assert_eq!(inherit(locked(Governance, 1), &stricter, MillisUtc(0)), stricter);
    }
}
