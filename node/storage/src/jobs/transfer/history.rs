//! Copies the versions and delete markers of a key in order, each once.

use node_backend::plain::Version;
use raft_machine::queries::KeyWriter;
use raft_types::records::Original;
use raft_types::{MillisUtc, ObjectKey};

use super::listing::Listed;
use super::run::Run;
use crate::objects::{RewriteError, TakenOver, superseded};

const KEY_TAKEN: RewriteError = RewriteError::Impossible(
    "its key was written in the bucket before all its versions were copied; migrate them into another bucket",
);

impl Run {
    /// Stops at the first version that fails, so that a later try keeps the order.
    pub(super) async fn copy_history(
        &self,
        key: &ObjectKey,
        versions: &[Version],
    ) -> Result<Listed, RewriteError> {
        let known = self.original(key.as_str())?;
        let first = known.as_ref().map_or(0, |known| copied_count(versions, known));
        for (position, version) in versions.iter().enumerate().skip(first) {
            let id = version.id.as_deref().unwrap_or("null");
            let time = MillisUtc(version.modified_ms);
            let outcome = if version.is_delete_marker {
                self.source.take_over_deletion(key, Some((id, time))).await?
            } else {
                self.take_over(key, Some((id.to_owned(), time))).await?
            };
            if outcome == TakenOver::Superseded {
                let newest = versions.last().unwrap_or(version);
                // A missing delete marker loses no data.
                if versions[position..].iter().all(|left| left.is_delete_marker)
                    && self.writer(key)? == KeyWriter::Client
                {
                    if self.is_too_old(key, newest.modified_ms, true)? {
                        return Err(RewriteError::Impossible(superseded::NEWER_AT_SOURCE));
                    }
                    return Ok(Listed::Superseded);
                }
                // Only another transfer's copy of the same object can stand in for a version.
                if versions.len() > 1 || self.writer(key)? == KeyWriter::Client {
                    return Err(KEY_TAKEN);
                }
                return self
                    .account_for(key, newest.tag.as_deref(), newest.modified_ms)
                    .await;
            }
        }
        Ok(Listed::Present)
    }
}

/// How many of `versions`, oldest first, need no copy if `last` was copied last.
fn copied_count(versions: &[Version], last: &Original) -> usize {
    let time = last.modified.unwrap_or_default().0;
    let is_last = |version: &Version| {
        let has_same_tag =
            version.is_delete_marker || version.tag.as_ref().is_none_or(|tag| *tag == last.tag);
        let is_unchanged =
            has_same_tag && version.is_delete_marker == last.is_deleted && version.modified_ms == time;
        // Only the null version can be overwritten.
        version.id == last.source_version && (version.id.as_deref() != Some("null") || is_unchanged)
    };
    if let Some(position) = versions.iter().position(is_last) {
        return position + 1;
    }
    // That version is gone from the source. Even if the newest one there is older, it must become current again.
    let older = versions.iter().take_while(|version| version.modified_ms <= time);
    older.count().min(versions.len().saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use raft_types::TransferId;

    use super::*;

    #[test]
    fn resumes_after_the_last_copied_version() {
        let versions = [("a", 10), ("b", 10), ("c", 30), ("null", 40)].map(|(id, time)| Version {
            id: Some(id.to_owned()),
            modified_ms: time,
            ..Version::default()
        });
        for (id, time, expected) in [
            ("a", 10, 1),
            ("null", 40, 4),
            ("null", 20, 2),
            ("gone", 20, 2),
            ("gone", 50, 3),
        ] {
            let last = Original {
                transfer: TransferId(1),
                tag: String::new(),
                size: 0,
                is_adopted: true,
                version: None,
                source_version: Some(id.to_owned()),
                modified: Some(MillisUtc(time)),
                is_deleted: false,
                is_expired: false,
            };
            assert_eq!(copied_count(&versions, &last), expected, "{id} at {time}");
        }
    }
}
