//! Names the PUTs that a restore leaves out of an incarnation with two histories.
//!
//! Such writes were acknowledged, and no backup time tells the operator which they are. Only their footers do.

use futures_util::{StreamExt, stream};
use node_config::Config;
use node_crypto::keys::{Keyring, KeyringContents};
use node_storage::objects::WriteFacts;
use raft_types::BucketId;

use super::Report;
use crate::rebuild::backup::Backup;
use crate::rebuild::catalog::{Catalog, Listed};
use crate::rebuild::inspect::{open_with_any, read_footer};
use crate::rebuild::{RebuildError, Source, forked_keys, keys_of};

/// Concurrent footer reads, to hide provider latency.
const READS_AT_ONCE: usize = 32;

/// Collects the footers of writes that the backup lacks.
pub(super) struct LeftOutWrites {
    /// The backup's keys, and those of every history on the backends.
    keyrings: Vec<Keyring>,
}

impl LeftOutWrites {
    pub(super) async fn new(
        config: &Config,
        sources: &[Source],
        backup: &Backup,
        report: &Report<'_>,
    ) -> Result<Self, RebuildError> {
        let master =
            |keyring: &KeyringContents| node_identity::master_keys::for_keyring(&config.node, keyring);
        let mut contents =
            forked_keys::read_each(sources, backup.incarnation.0, &master, report.warn).await?;
        contents.push(keys_of(&backup.view)?);
        Ok(Self {
            keyrings: forked_keys::unlock_each(&contents, &master),
        })
    }

    /// Reads the footers of these files, except for blobs that another backend has already described.
    pub(super) async fn add(
        &self,
        source: &Source,
        files: &[Listed],
        backup: &Backup,
        catalog: &Catalog,
    ) -> Result<(), RebuildError> {
        let reads = files.iter().map(|listed| async move {
            if !catalog.listed(listed.key.blob)?.is_empty() {
                return Ok(());
            }
            let Some((footer, stored)) = read_footer(source, listed, &self.keyrings).await? else {
                return Ok(());
            };
            catalog.add_listed(listed)?;
            // Only the last blob of a body shows that it was complete. A rewrite repeats a version.
            let facts = footer.facts();
            if footer.results().body.is_some() && WriteFacts::parse(&facts.system_metadata).rewrite.is_none()
            {
                catalog.add_footer(BucketId(facts.bucket.0), facts, &backup.forks, &stored)?;
            }
            Ok::<_, RebuildError>(())
        });
        let mut reads = stream::iter(reads).buffer_unordered(READS_AT_ONCE);
        while let Some(read) = reads.next().await {
            read?;
        }
        Ok(())
    }

    /// Reports each write, by bucket and key, and returns their number.
    pub(super) fn report(&self, catalog: &Catalog, report: &Report<'_>) -> Result<u64, RebuildError> {
        let mut count = 0;
        for row in catalog.footers() {
            let (_, stored) = row?;
            let footer = open_with_any(&stored, &self.keyrings).ok_or(RebuildError::Lost("a footer"))?;
            let facts = footer.facts();
            let what = match &facts.upload {
                Some(part) => format!("part {} of an upload", part.part_number),
                None => "PUT".to_owned(),
            };
            let time =
                jiff::Timestamp::from_millisecond(facts.order.unix_ms.cast_signed()).unwrap_or_default();
            (report.left_out)(format!(
                "{} {:?} {what} at {time}",
                facts.bucket_name, facts.object_key
            ));
            count += 1;
        }
        Ok(count)
    }
}
