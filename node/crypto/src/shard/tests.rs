use std::fs;
use std::path::Path;

use bytes::Bytes;

use super::*;
use crate::footer::Trailer;
use crate::{BlobId, Crc64Nvme};

fn sample(len: usize) -> Bytes {
    (0..len)
        .map(|at| (131 * at + 17 * (at >> 8) + (at >> 16)) as u8)
        .collect()
}

fn layout_of(blob: &[u8], data: usize, parity: usize) -> ShardLayout {
    ShardLayout::new(BlobId([7; 16]), data, parity, blob.len() as u64, 200).unwrap()
}

fn codings() -> impl Iterator<Item = (usize, usize)> {
    (2..MAX_SHARDS).flat_map(|data| (1..=MAX_SHARDS - data).map(move |parity| (data, parity)))
}

fn stripe_of(layout: ShardLayout, blob: &Bytes, block: u64) -> Vec<Bytes> {
    (0..layout.data())
        .map(|index| layout.block_in_blob(index, block))
        .map(|range| blob.slice(range.start as usize..range.end as usize))
        .collect()
}

fn encode(layout: ShardLayout, blob: &Bytes) -> Vec<Vec<u8>> {
    let mut encoder = ShardEncoder::new(layout, Crc64Nvme::of(blob)).unwrap();
    let mut shards = vec![Vec::<u8>::new(); layout.data() + layout.parity()];
    for block in 0..layout.blocks() {
        let stripe = encoder.push(&stripe_of(layout, blob, block)).unwrap();
        for (shard, stored) in shards.iter_mut().zip(stripe) {
            shard.extend_from_slice(&stored);
        }
    }
    for (shard, end) in shards.iter_mut().zip(encoder.finish().unwrap()) {
        shard.extend_from_slice(&end.tail);
        assert_eq!(shard.len() as u64, layout.shard_len());
        assert_eq!(Crc64Nvme::of(shard), end.crc);
        assert_eq!(ShardTrailer::parse(shard).unwrap().shard_crc(), end.crc);
    }
    shards
}

#[test]
fn golden_shards_are_reproduced() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let blob = Bytes::from(fs::read(tests.join("golden/sealed-4k-4097.blob")).unwrap());
    let own = Trailer::parse(&blob).unwrap();
    for (data, parity) in [(3, 2), (4, 3)] {
        let layout = ShardLayout::new(
            own.header().blob,
            data,
            parity,
            own.stored_len(),
            own.footer_len(),
        )
        .unwrap();
        for (index, shard) in encode(layout, &blob).into_iter().enumerate() {
            let name = format!("golden-shards/{data}-{parity}-{index}.shard");
            assert!(fs::read(tests.join(&name)).unwrap() == shard, "{name}");
            let trailer = ShardTrailer::parse(&shard).unwrap();
            assert_eq!((trailer.layout(), trailer.index()), (layout, index));
            assert_eq!(
                Trailer::parse(&shard[..shard.len() - SHARD_TRAILER_LEN]).unwrap(),
                own
            );
        }
    }
}

/// The checksums were computed from the formulas of the format reference, without the library.
#[test]
fn every_coding_keeps_its_bytes() {
    let blob = sample(1000);
    let mut crc = Crc64Nvme::new();
    for (data, parity) in codings() {
        crc.update(&encode(layout_of(&blob, data, parity), &blob).concat());
    }
    assert_eq!(crc.value(), 0x315a_1c82_108c_7a56);

    let blob = sample(400_000);
    let shards = encode(layout_of(&blob, 3, 2), &blob);
    assert_eq!(Crc64Nvme::of(&shards.concat()), 0x58c0_adde_020d_e8bf);
}

#[test]
fn every_coding_decodes_from_each_run_of_k_shards() {
    let blob = sample(1000);
    for (data, parity) in codings() {
        let layout = layout_of(&blob, data, parity);
        let shards = encode(layout, &blob);
        let block_of = |&index: &usize| Bytes::copy_from_slice(&shards[index][..layout.block_len(0)]);
        for first in 0..shards.len() {
            let indexes: Vec<usize> = (first..first + data).map(|index| index % shards.len()).collect();
            let blocks: Vec<Bytes> = indexes.iter().map(block_of).collect();
            let stripe = StripeDecoder::new(&layout, &indexes)
                .unwrap()
                .stripe(&blocks)
                .unwrap();
            assert!(stripe.concat().starts_with(&blob), "{data}+{parity} from {first}");
            let mut checksum = StripeChecksum::new(layout);
            checksum.update(&stripe).unwrap();
            assert_eq!(checksum.value(), Crc64Nvme::of(&blob));
        }
    }
}

#[test]
fn decoding_needs_k_distinct_shards() {
    let layout = layout_of(&sample(1000), 3, 2);
    for indexes in [vec![0, 1], vec![0, 3, 3], vec![0, 1, 5], vec![0, 1, 2, 3]] {
        assert!(StripeDecoder::new(&layout, &indexes).is_err(), "{indexes:?}");
    }
}

#[test]
fn corrupt_input_completes_no_shard() {
    let blob = sample(1000);
    let layout = layout_of(&blob, 3, 2);
    let mut encoder = ShardEncoder::new(layout, Crc64Nvme::of(&blob) ^ 1).unwrap();
    encoder.push(&stripe_of(layout, &blob, 0)).unwrap();
    assert!(matches!(encoder.finish(), Err(ShardError::Checksum { .. })));
}

#[test]
fn a_block_is_bound_to_its_place() {
    let blob = sample(400_000);
    let layout = layout_of(&blob, 3, 2);
    let stored = Bytes::copy_from_slice(&encode(layout, &blob)[0][..STORED_BLOCK_LEN as usize]);
    let other_blob = ShardLayout::new(BlobId([8; 16]), 3, 2, 400_000, 200).unwrap();
    let other_coding = layout_of(&blob, 3, 1);
    for (layout, index, block) in [
        (layout, 1, 0),
        (layout, 0, 1),
        (other_blob, 0, 0),
        (other_coding, 0, 0),
    ] {
        assert!(layout.check_block(index, block, stored.clone()).is_err());
    }
    assert!(layout.check_block(0, 0, stored).is_ok());
}

#[test]
fn an_altered_trailer_is_refused() {
    let blob = sample(1000);
    let shard = encode(layout_of(&blob, 2, 1), &blob).remove(0);
    for from_end in 1..=SHARD_TRAILER_LEN {
        let mut altered = shard.clone();
        altered[shard.len() - from_end] ^= 1;
        let error = ShardTrailer::parse(&altered).unwrap_err();
        assert_eq!(error == ShardError::NotAShard, from_end <= SHARD_MAGIC.len());
    }
}
