//! Keeps corrupt shards whose intact blocks are needed to decode a blob. Repair replaces them after the rebuild.
//!
//! Each block costs a request, so no connection is held while another shard is read.

use std::collections::BTreeMap;

use bytes::Bytes;
use node_backend::Class;
use node_crypto::frame::{Protection, Verifier};
use node_crypto::keys::Keyring;
use node_crypto::shard::{ShardEncoder, StripeDecoder};
use raft_machine::queries;
use raft_types::commands::{Adopt, MarkSuspect, NewShard};
use raft_types::records::{BlobRecord, ReplicaState};

use super::backup::listed_replica;
use super::catalog::Catalog;
use super::draft::Draft;
use super::inspect::open_footer;
use super::source::retried;
use super::trial::FoundShard;
use super::{RebuildError, shards};

/// Whether the shards that fit into one row decode to an intact blob. If so, removes the others from `group`.
pub(super) async fn select(group: &mut Vec<FoundShard<'_>>, keyring: &Keyring) -> Result<bool, RebuildError> {
    let row_entry = |shard: &FoundShard<'_>| NewShard {
        replica: listed_replica(shard.listed.address()),
        shard: shards::shard_of(&shard.trailer),
    };
    let row = shards::choose(&[], group.iter().map(row_entry).collect());
    let is_chosen = |shard: &FoundShard<'_>| row.contains(&row_entry(shard));
    let chosen: Vec<_> = group.iter().filter(|shard| is_chosen(shard)).collect();
    let is_intact = decodes(&chosen).await? && is_authentic(&chosen, keyring).await?;
    if is_intact {
        group.retain(is_chosen);
    }
    Ok(is_intact)
}

/// Marks the recorded corrupt shards as suspect. Must run last, because the other steps count only present shards.
pub(super) fn mark_suspects(draft: &mut Draft, catalog: &Catalog) -> Result<(), RebuildError> {
    for listed in catalog.corrupt_shards() {
        let listed = listed?;
        let blob = listed.key.blob;
        let address = listed.address();
        let record = queries::blob(&draft.view(), blob)?.filter(BlobRecord::is_live);
        let recorded = record.as_ref().and_then(|record| record.replica(&address));
        if recorded.is_some_and(|shard| shard.state == ReplicaState::Present) {
            draft.adopt(Adopt::Suspect(MarkSuspect { blob, address }), blob)?;
        }
    }
    Ok(())
}

/// Whether the decoded blob and its shards have the checksums in the trailers.
async fn decodes(chosen: &[&FoundShard<'_>]) -> Result<bool, RebuildError> {
    let layout = chosen[0].trailer.layout();
    let Ok(mut encoder) = ShardEncoder::new(layout, chosen[0].trailer.blob_crc()) else {
        return Ok(false);
    };
    for block in 0..layout.blocks() {
        let stripe = read_stripe(chosen, block).await?;
        if stripe.is_none_or(|stripe| encoder.push(&stripe).is_err()) {
            return Ok(false);
        }
    }
    Ok(encoder.finish().is_ok_and(|ends| {
        chosen
            .iter()
            .all(|shard| ends[shard.trailer.index()].crc == shard.trailer.shard_crc())
    }))
}

/// Reads an encrypted blob k more times, because its chunks are verified in order.
async fn is_authentic(chosen: &[&FoundShard<'_>], keyring: &Keyring) -> Result<bool, RebuildError> {
    let layout = chosen[0].trailer.layout();
    let (footer, opener) =
        open_footer(&chosen[0].inspected.footer, keyring).map_err(|_| RebuildError::Lost("a footer"))?;
    if *footer.trailer().protection() == Protection::Clear {
        return Ok(true);
    }
    let mut verifier = Verifier::new(opener, footer.trailer().layout(), layout.blob_len());
    for index in 0..layout.data() {
        for block in 0..layout.blocks() {
            let range = layout.block_in_blob(index, block);
            let length = (range.end - range.start) as usize;
            let stripe = read_stripe(chosen, block).await?;
            if stripe.is_none_or(|stripe| verifier.push(stripe[index].slice(..length)).is_err()) {
                return Ok(false);
            }
        }
    }
    Ok(verifier.finish().is_ok())
}

/// The data blocks of a stripe. `None` if fewer than k of its blocks are intact.
async fn read_stripe(chosen: &[&FoundShard<'_>], block: u64) -> Result<Option<Vec<Bytes>>, RebuildError> {
    let layout = chosen[0].trailer.layout();
    let mut intact = BTreeMap::new();
    for shard in chosen {
        if let Some(bytes) = read_block(shard, block).await? {
            intact.insert(shard.trailer.index(), bytes);
        }
        if intact.len() == layout.data() {
            break;
        }
    }
    let (indexes, blocks): (Vec<usize>, Vec<Bytes>) = intact.into_iter().unzip();
    let decoder = StripeDecoder::new(&layout, &indexes);
    Ok(decoder.and_then(|decoder| decoder.stripe(&blocks)).ok())
}

/// `None` if the block is corrupt in two reads. The first may have been damaged in transit.
async fn read_block(shard: &FoundShard<'_>, block: u64) -> Result<Option<Bytes>, RebuildError> {
    let once = || async {
        let mut cursor = shard.open_blocks(block..block + 1);
        match cursor.next_block().await {
            Err(error) if error.class() == Class::Suspect => Ok(None),
            read => read.map(Some),
        }
    };
    match retried(&once).await? {
        None => retried(&once).await,
        intact => Ok(intact),
    }
}
