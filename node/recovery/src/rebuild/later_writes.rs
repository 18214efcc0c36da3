//! Reports the multipart objects and copies that were both written and deleted after the time of an undelete. The
//! earlier state lacks them, and no footer describes them.

use node_cluster::backup::fetch::{Fetched, trace_after};
use node_config::Config;
use node_server::lifecycle::AssembleError as Error;
use raft::View;
use raft_machine::Fault;
use raft_machine::queries::{self, Lookup};
use raft_types::records::{FindingKind, FindingRecord, VersionName};
use raft_types::{BucketId, Command, ObjectKey, Proposal};

use super::RebuildError;
use super::draft::Draft;

/// A version to report, with its finding.
pub struct LaterWrite {
    bucket: BucketId,
    key: ObjectKey,
    version: VersionName,
    finding: FindingRecord,
}

impl LaterWrite {
    /// The version that a proposal has made of stored bytes. `view` is the state after its entry.
    fn of(proposal: &Proposal, view: &View) -> Result<Option<Self>, Fault> {
        let Proposal::Numbered(numbered) = proposal else {
            return Ok(None);
        };
        let (bucket, key) = match &numbered.command {
            Command::CompleteUpload(complete) => (complete.target.bucket, &complete.target.key),
            Command::CopyReference(copy) => (copy.bucket, &copy.key),
            _ => return Ok(None),
        };
        let current = queries::current(view, bucket, key)?;
        let Some(object) = current.filter(|object| object.version.index == view.applied_index()) else {
            return Ok(None);
        };
        let time = jiff::Timestamp::from_millisecond(object.modified.0.cast_signed()).unwrap_or_default();
        let finding = FindingRecord {
            bucket: queries::bucket(view, bucket)?.map(|record| record.name.to_string()),
            key: Some(key.as_str().to_owned()),
            size: Some(object.size),
            written: Some(object.modified),
            detail: format!("written and deleted after the chosen time; `--until {time}` brings it back"),
            ..FindingRecord::default()
        };
        Ok(Some(Self {
            bucket,
            key: key.clone(),
            version: VersionName::of(object.version, object.is_null),
            finding,
        }))
    }

    fn is_absent(&self, view: &View) -> Result<bool, Fault> {
        let found = queries::lookup(view, self.bucket, &self.key, Some(&self.version))?;
        Ok(!matches!(found, Lookup::Object(_)))
    }
}

/// The writes after `earlier` that `newest` lacks.
pub async fn find(
    config: &Config,
    earlier: &Fetched,
    newest: &View,
    warn: &dyn Fn(String),
) -> Result<Vec<LaterWrite>, Error> {
    let mut found = Vec::new();
    let seen = |proposal: &Proposal, view: &View| {
        if let Some(write) = LaterWrite::of(proposal, view)?
            && write.is_absent(newest)?
        {
            found.push(write);
        }
        Ok(())
    };
    trace_after(config, earlier, warn, seen).await?;
    Ok(found)
}

/// Lists those that the rebuild has not brought back.
pub fn note_missing(draft: &mut Draft, writes: &[LaterWrite]) -> Result<(), RebuildError> {
    for write in writes {
        if write.is_absent(&draft.view())? {
            draft.note(FindingKind::Missing, write.finding.clone())?;
        }
    }
    Ok(())
}
