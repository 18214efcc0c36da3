//! Backup files of another history. They are written more often than markers, and so reveal shorter rollbacks.

use std::io::Read;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::listing::MAX_DELETE_BATCH;
use node_backend::{Error as BackendError, Listing};
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::AttachedBackend;
use node_storage::replicas::markers::Evidence;
use prost::Message;
use raft::LogSegment;

use super::{MarkerKeeper, marker_of};
use crate::backup::SealedReader;
use crate::backup::archive::{self, Name};
use crate::backup::holder::Holder;

impl MarkerKeeper {
    /// Looks for a file of this incarnation that ends beyond the log, or whose entries differ from the log's.
    ///
    /// A file that the metadata merely does not know is no evidence, because stopping nodes write such files.
    pub(super) async fn find_foreign_file(
        &self,
        attached: &AttachedBackend,
    ) -> Result<Option<Evidence>, Error> {
        let identity = attached.identity();
        let folder = archive::folder(&attached.prefix, identity.cluster)?;
        // A spent budget for listings or egress must not stop the backups for the rest of the month.
        let mut files = match archive::list(&*attached.backend, &folder, Listing::Objects).await {
            Err(error) if has_cause(&error, BackendError::is_over_budget) => return Ok(None),
            listed => listed?,
        };
        files.retain(|(name, ..)| name.incarnation == identity.incarnation.counter.0);
        files.sort_by_key(|(name, ..)| name.last_index());
        let Some(index) = files.last().map(|(name, ..)| name.last_index()) else {
            return Ok(None);
        };
        let evidence = |what: String| Evidence {
            description: format!("the backups on backend {} {what}", attached.backend.name()),
            index,
        };

        // Only committed entries are backed up, so a barrier after the listing covers this history's files.
        let handle = self.backup.metadata.handle().clone();
        if index > handle.local_view().applied_index() {
            let applied = handle.read().await?.applied_index();
            if index > applied {
                return Ok(Some(evidence(format!(
                    "reach log entry {index}, but the metadata ends at {applied}"
                ))));
            }
        }

        // Histories that have forked never agree again, so the last segment stands for all.
        let Some((name, size, _)) = files.iter().rfind(|(name, ..)| name.kind.is_segment()) else {
            return Ok(None);
        };
        // A damaged file proves nothing.
        let sealed = match archive::read(&*attached.backend, &folder, name, *size).await {
            Ok(sealed) => sealed,
            Err(error) if has_cause(&error, BackendError::is_transient) => {
                return Err(error);
            }
            Err(_) => return Ok(None),
        };
        let Ok(segment) = self.open_segment(&sealed) else {
            return Ok(None);
        };
        let differing = raft_time::spawn_blocking(move || handle.first_difference(&segment)).await??;
        Ok(differing.map(|entry| evidence(format!("differ from the metadata at log entry {entry}"))))
    }

    fn open_segment(&self, sealed: &[u8]) -> Result<LogSegment, Error> {
        let mut plain = Vec::new();
        SealedReader::new(sealed, &self.backup.secret)?.read_to_end(&mut plain)?;
        Ok(LogSegment::decode(Bytes::from(plain))?)
    }

    /// Deletes the files that a restore would otherwise replay on top of this history's.
    pub(super) async fn delete_discarded_files(
        &self,
        indexes: RangeInclusive<u64>,
        attached: &Arc<AttachedBackend>,
    ) -> Result<(), Error> {
        let identity = attached.identity();
        let is_discarded = |name: &Name| {
            name.incarnation == identity.incarnation.counter.0 && indexes.contains(&name.last_index())
        };
        let mut holder = Holder::new(Arc::clone(attached), identity.cluster)?;
        holder.list().await?;
        holder
            .targets
            .retain(|(name, ..)| is_discarded(name) || *name == Name::HEAD);
        let targets = Vec::from_iter(holder.targets.into_iter().map(|(.., target)| target));
        let marker = marker_of(attached)?;
        for batch in targets.chunks(MAX_DELETE_BATCH) {
            marker.delete_discarded(batch).await?;
        }
        Ok(())
    }
}

fn has_cause(error: &Error, is_cause: fn(&BackendError) -> bool) -> bool {
    error.downcast_ref().is_some_and(is_cause)
}
