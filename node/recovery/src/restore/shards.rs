//! Identifies the shards that were written after the backup, by their trailers.

use futures_util::{StreamExt, stream};
use node_backend::{BackendKey, ByteRange, Class, GetOptions};
use node_crypto::shard::{MAX_SHARDS, SHARD_TRAILER_LEN, ShardError, ShardTrailer};
use node_storage::replicas::shard_layout;
use raft_types::commands::{NewBlob, NewShard};
use raft_types::records::{BlobContent, Coding};

use super::Report;
use crate::rebuild::backup::listed_replica;
use crate::rebuild::catalog::{Catalog, Listed};
use crate::rebuild::shards::shard_of;
use crate::rebuild::source::retried;
use crate::rebuild::{RebuildError, Source};

const READS_AT_ONCE: usize = 32;

/// Whether a file is as long as a shard of the blob, which does not depend on m. A small blob can have that length too.
pub(super) fn has_shard_length(listed: &Listed, content: &BlobContent) -> bool {
    (2..MAX_SHARDS as u8).any(|data| {
        let layout = shard_layout(listed.key.blob, content, Coding { data, parity: 1 });
        layout.is_ok_and(|layout| layout.shard_len() == listed.size)
    })
}

/// Adds each file to the catalog as the shard or the replica that it is.
pub(super) async fn identify(
    source: &Source,
    files: &[(Listed, BlobContent)],
    catalog: &Catalog,
    report: &Report<'_>,
) -> Result<(), RebuildError> {
    let reads = files
        .iter()
        .map(|file| async move { (file, read_trailer(source, &file.0).await) });
    let mut reads = stream::iter(reads).buffer_unordered(READS_AT_ONCE);
    while let Some(((listed, content), read)) = reads.next().await {
        let leave_out = |why: &str| {
            (report.warn)(format!(
                "{} on backend {} does not count: {why}",
                listed.key,
                source.name()
            ));
        };
        match read?.as_deref().map(ShardTrailer::parse) {
            Some(Ok(trailer)) if is_shard_of(&trailer, listed, content) => {
                let blob = NewBlob {
                    blob: listed.key.blob,
                    size: content.size,
                    stored: content.stored,
                    crc: content.crc,
                    frame: content.frame.clone(),
                    replicas: Vec::new(),
                };
                let shard = NewShard {
                    replica: listed_replica(listed.address()),
                    shard: shard_of(&trailer),
                };
                catalog.add_shard(&blob, &shard)?;
            }
            Some(Ok(_)) => leave_out("it is a shard of other data"),
            Some(Err(ShardError::NotAShard)) if listed.size == content.stored => {
                catalog.add_listed(listed)?;
            }
            Some(Err(error)) => leave_out(&error.to_string()),
            None => leave_out("it is damaged, or was deleted after the listing"),
        }
    }
    Ok(())
}

fn is_shard_of(trailer: &ShardTrailer, listed: &Listed, content: &BlobContent) -> bool {
    let layout = trailer.layout();
    layout.blob().0 == listed.key.blob.0
        && layout.shard_len() == listed.size
        && layout.blob_len() == content.stored
        && trailer.blob_crc() == content.crc.0
}

/// `None` if the backend reports the file as missing or corrupt.
async fn read_trailer(source: &Source, listed: &Listed) -> Result<Option<bytes::Bytes>, RebuildError> {
    let key = BackendKey::attempt(&source.prefix, &listed.key)?;
    let length = SHARD_TRAILER_LEN as u64;
    let start = listed.size.saturating_sub(length);
    retried(|| async {
        let range = ByteRange::new(start, length);
        let read = match source.backend.get(&key, GetOptions { range }).await {
            Ok(download) => download.body.collect().await,
            Err(error) => Err(error),
        };
        match read {
            Err(error) if error.class() == Class::Suspect => Ok(None),
            read => read.map(Some),
        }
    })
    .await
}
