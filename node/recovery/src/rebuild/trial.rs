//! Decodes the shards that a rebuild has found. A shard's own checksum does not show that it belongs with the others.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::{BackendKey, Class};
use node_crypto::frame::{Protection, Verifier};
use node_crypto::keys::Keyring;
use node_crypto::shard::{ShardEncoder, ShardEnd, ShardTrailer, StripeDecoder};
use node_storage::replicas::{ShardCursor, ShardFile};

use super::catalog::Listed;
use super::inspect::{Flaw, Inspected, open_footer};
use super::scan::Scan;
use super::source::retried;
use super::{RebuildError, Source, salvage};

/// Choices of k shards that are tried for one blob. Enough to avoid any two of twelve.
const CHOICES: usize = 66;
/// Files that the choices are made from.
const FILES: usize = 16;

/// A shard whose footer and trailer are intact.
pub(super) struct FoundShard<'a> {
    pub(super) source: &'a Source,
    pub(super) listed: Listed,
    pub(super) inspected: Inspected,
    /// Why it must not be recorded.
    pub(super) flaw: Option<&'static str>,
    pub(super) trailer: ShardTrailer,
    is_corrupt: bool,
    key: BackendKey,
}

impl<'a> FoundShard<'a> {
    fn load(scan: &Scan<'a>, listed: Listed) -> Result<Self, RebuildError> {
        let lost = || RebuildError::Lost("a shard");
        let mut sources = scan.rebuild.remains.sources.iter();
        let source = sources
            .find(|source| source.identity.backend == listed.backend)
            .ok_or_else(lost)?;
        let corrupt = scan.catalog.corrupt(&listed)?;
        let is_corrupt = corrupt.is_some();
        let verified = scan.catalog.verified(&listed)?;
        let inspected = corrupt.or(verified).ok_or_else(lost)?;
        let trailer = ShardTrailer::parse(&inspected.shard_trailer).map_err(|_| lost())?;
        Ok(Self {
            source,
            listed,
            inspected,
            flaw: None,
            trailer,
            is_corrupt,
            key: BackendKey::attempt(&source.prefix, &listed.key)?,
        })
    }

    fn open(&self) -> ShardCursor {
        self.open_blocks(0..self.trailer.layout().blocks())
    }

    pub(super) fn open_blocks(&self, blocks: Range<u64>) -> ShardCursor {
        let layout = self.trailer.layout();
        let file = ShardFile::new(
            self.trailer.index(),
            Arc::clone(&self.source.backend),
            self.key.clone(),
        );
        ShardCursor::blocks(layout, file, blocks)
    }
}

/// Checks the shards of one blob against each other. Returns corrupt shards only if they make it decodable.
///
/// # Errors
/// A backend fails, so the shards' condition is unknown.
pub(super) async fn check<'a>(
    scan: &Scan<'a>,
    files: Vec<Listed>,
) -> Result<Vec<FoundShard<'a>>, RebuildError> {
    let mut groups = HashMap::<_, Vec<_>>::new();
    for listed in files {
        let shard = FoundShard::load(scan, listed)?;
        let group = (shard.trailer.layout(), shard.trailer.blob_crc());
        groups.entry(group).or_default().push(shard);
    }
    for group in groups.values_mut() {
        if needs_salvage(group) && salvage::select(group, scan.keyring).await? {
            continue;
        }
        group.retain(|shard| !shard.is_corrupt);
        if !group.is_empty() {
            check_group(scan, group).await?;
        }
    }
    Ok(groups.into_values().flatten().collect())
}

fn needs_salvage(group: &[FoundShard<'_>]) -> bool {
    let data = group[0].trailer.layout().data();
    let intact = group.iter().filter(|shard| !shard.is_corrupt);
    distinct_indexes(intact) < data && distinct_indexes(group.iter()) >= data
}

async fn check_group(scan: &Scan<'_>, group: &mut [FoundShard<'_>]) -> Result<(), RebuildError> {
    let mut is_decoded = true;
    for shard in &*group {
        is_decoded &= scan.catalog.is_decoded(&shard.listed)?;
    }
    // Fewer than k are recorded only for a blob that a replica or the backup vouches for.
    if is_decoded || distinct_indexes(group.iter()) < group[0].trailer.layout().data() {
        return Ok(());
    }
    let expected = expected_shards(group, scan.keyring).await?;
    for shard in group {
        match &expected {
            Some(ends) if ends[shard.trailer.index()].crc == shard.trailer.shard_crc() => {
                scan.catalog.add_decoded(&shard.listed)?;
            }
            Some(_) => shard.flaw = Some("the shard does not match the blob that the others decode to"),
            None => shard.flaw = Some("the shards do not decode to an intact blob"),
        }
    }
    Ok(())
}

fn distinct_indexes<'a, 'b: 'a>(shards: impl Iterator<Item = &'a FoundShard<'b>>) -> usize {
    let indexes: BTreeSet<_> = shards.map(|shard| shard.trailer.index()).collect();
    indexes.len()
}

/// The ends of the true shards, from the first k shards that decode to an intact blob.
async fn expected_shards(
    group: &[FoundShard<'_>],
    keyring: &Keyring,
) -> Result<Option<Vec<ShardEnd>>, RebuildError> {
    let data = group[0].trailer.layout().data();
    // Data shards come first, and duplicates last.
    let mut seen = BTreeSet::new();
    let mut files: Vec<_> = group
        .iter()
        .map(|shard| (!seen.insert(shard.trailer.index()), shard))
        .collect();
    files.sort_by_key(|(is_duplicate, shard)| (*is_duplicate, shard.trailer.index()));
    files.truncate(FILES);
    let masks = (0..1_u32 << files.len()).filter(|mask| mask.count_ones() as usize == data);
    let choices = masks.map(|mask| {
        let positions = (0..files.len()).filter(|position| mask & (1_u32 << position) != 0);
        positions.map(|position| files[position].1).collect::<Vec<_>>()
    });
    let decodable = choices.filter(|chosen| distinct_indexes(chosen.iter().copied()) == data);
    for mut chosen in decodable.take(CHOICES) {
        // Concurrent trials take connections in one order, so they cannot deadlock under `max_connections`.
        chosen.sort_by_key(|shard| shard.listed.backend);
        let once = || async {
            match decode(&chosen, keyring).await {
                Err(Flaw::Backend(error)) if error.class() != Class::Suspect => Err(error),
                result => Ok(result),
            }
        };
        let mut result = retried(&once).await?;
        if matches!(result, Err(Flaw::Backend(_))) {
            // The damage may have happened in transit.
            result = retried(&once).await?;
        }
        if let Ok(ends) = result {
            return Ok(Some(ends));
        }
    }
    Ok(None)
}

/// Decodes the blob from k shards, checks it, and encodes it again.
async fn decode(chosen: &[&FoundShard<'_>], keyring: &Keyring) -> Result<Vec<ShardEnd>, Flaw> {
    let layout = chosen[0].trailer.layout();
    let indexes: Vec<_> = chosen.iter().map(|shard| shard.trailer.index()).collect();
    let decoder = StripeDecoder::new(&layout, &indexes)?;
    let mut encoder = ShardEncoder::new(layout, chosen[0].trailer.blob_crc())?;
    let mut cursors = open_all(chosen);
    for _ in 0..layout.blocks() {
        let blocks = next_stripe(&mut cursors).await?;
        encoder.push(&decoder.stripe(&blocks)?)?;
    }
    drop(cursors);
    let ends = encoder.finish()?;
    authenticate(chosen, &decoder, keyring).await?;
    Ok(ends)
}

/// Reads an encrypted blob once more, because its chunks are verified in order and not stripe by stripe.
async fn authenticate(
    chosen: &[&FoundShard<'_>],
    decoder: &StripeDecoder,
    keyring: &Keyring,
) -> Result<(), Flaw> {
    let layout = chosen[0].trailer.layout();
    let (footer, opener) = open_footer(&chosen[0].inspected.footer, keyring)?;
    if *footer.trailer().protection() == Protection::Clear {
        return Ok(());
    }
    let mut verifier = Verifier::new(opener, footer.trailer().layout(), layout.blob_len());
    for index in 0..layout.data() {
        let own = chosen.iter().find(|shard| shard.trailer.index() == index);
        let mut cursors = open_all(own.map_or(chosen, std::slice::from_ref));
        for block in 0..layout.blocks() {
            let blocks = next_stripe(&mut cursors).await?;
            let padded = match blocks.as_slice() {
                [only] => only.clone(),
                stripe => decoder.block(index, stripe)?,
            };
            let range = layout.block_in_blob(index, block);
            verifier.push(padded.slice(..(range.end - range.start) as usize))?;
        }
    }
    verifier.finish()?;
    Ok(())
}

fn open_all(shards: &[&FoundShard<'_>]) -> Vec<ShardCursor> {
    shards.iter().copied().map(FoundShard::open).collect()
}

async fn next_stripe(cursors: &mut [ShardCursor]) -> node_backend::Result<Vec<Bytes>> {
    let mut blocks = Vec::with_capacity(cursors.len());
    for cursor in cursors {
        blocks.push(cursor.next_block().await?);
    }
    Ok(blocks)
}
