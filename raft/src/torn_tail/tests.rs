//! Tests on files written by RocksDB, which also reads back what remains.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_tests_kit::data::scratch_folder;
use proptest::prelude::*;
use rocksdb::{DB, DBRecoveryMode, Options, WriteBatch, WriteOptions};
use tempfile::TempDir;

use super::records::BLOCK;
use super::*;

/// The files of a database, as a killed process would leave them.
type Files = BTreeMap<String, Vec<u8>>;

/// A database that numbers its writes, and where each ends in the write-ahead log.
struct Writer {
    folder: TempDir,
    db: DB,
    ends: Vec<usize>,
    synced: usize,
}

impl Writer {
    fn new() -> Self {
        let folder = scratch_folder();
        let mut options = options(Syncs::Marked);
        // A compaction would change the files while they are copied.
        options.set_disable_auto_compactions(true);
        let db = DB::open(&options, folder.path()).unwrap();
        Self {
            folder,
            db,
            ends: Vec::new(),
            synced: 0,
        }
    }

    fn write(&mut self, size: usize) {
        let number = self.ends.len();
        let mut batch = WriteBatch::default();
        batch.put((number as u64).to_be_bytes(), noise(number, size));
        let mark = SyncMark {
            number: number as u64,
            synced: self.synced as u64,
        };
        mark.put(&mut batch);
        self.db.write_opt(batch, &WriteOptions::default()).unwrap();
        self.ends.push(self.wal_length());
    }

    fn sync(&mut self) {
        self.db.flush_wal(true).unwrap();
        self.synced = self.ends.len();
    }

    fn synced_length(&self) -> usize {
        self.synced.checked_sub(1).map_or(0, |last| self.ends[last])
    }

    fn wal_length(&self) -> usize {
        let wal = newest_wal(self.folder.path()).unwrap().unwrap();
        std::fs::metadata(wal).unwrap().len() as usize
    }

    fn files(&self) -> Files {
        files_of(self.folder.path())
    }
}

fn options(syncs: Syncs) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_track_and_verify_wals_in_manifest(syncs == Syncs::Marked);
    options.set_wal_recovery_mode(match syncs {
        Syncs::Needless => DBRecoveryMode::PointInTime,
        Syncs::Marked | Syncs::EachGroup => DBRecoveryMode::TolerateCorruptedTailRecords,
    });
    options
}

/// Bytes without patterns: a record is no hole.
fn noise(number: usize, size: usize) -> Vec<u8> {
    let mut state = number as u64 + 1;
    std::iter::repeat_with(|| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as u8
    })
    .take(size)
    .collect()
}

fn files_of(folder: &Path) -> Files {
    let names = files::names(folder).unwrap();
    let read = |name: String| match std::fs::read(folder.join(&name)) {
        // RocksDB deletes an obsolete write-ahead log in the background, after the flush has returned.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && name.ends_with(".log") => None,
        bytes => Some((name, bytes.unwrap())),
    };
    names.into_iter().filter_map(read).collect()
}

fn wal_of(files: &mut Files) -> &mut Vec<u8> {
    let name = files.keys().rfind(|name| name.ends_with(".log")).unwrap().clone();
    files.get_mut(&name).unwrap()
}

/// How many writes a database holds that is opened on `files`, mended or as it is. They are the first ones,
/// without a gap.
fn open(files: &Files, syncs: Syncs, mended: bool) -> Result<usize, String> {
    let folder = scratch_folder();
    for (name, bytes) in files {
        std::fs::write(folder.path().join(name), bytes).unwrap();
    }
    if mended {
        mend(folder.path(), syncs).map_err(|error| error.to_string())?;
    }
    let db = DB::open(&options(syncs), folder.path()).map_err(|error| error.to_string())?;
    let mut keys = 0;
    for row in db.iterator(rocksdb::IteratorMode::Start) {
        let (key, _) = row.unwrap();
        if *key != (keys as u64).to_be_bytes() {
            return Err(format!("write {keys} is missing before {key:?}"));
        }
        keys += 1;
    }
    Ok(keys)
}

/// Loses the blocks of `bytes` behind `synced` that `lost` names in turn.
fn lose(bytes: &mut [u8], synced: usize, block: usize, lost: &[bool]) {
    for (number, lost) in (synced / block..bytes.len().div_ceil(block)).zip(lost.iter().cycle()) {
        if *lost {
            let end = ((number + 1) * block).min(bytes.len());
            bytes[(number * block).max(synced)..end].fill(0);
        }
    }
}

fn size() -> impl Strategy<Value = usize> {
    prop_oneof![6 => 0..300_usize, 3 => 300..5_000_usize, 1 => 5_000..100_000_usize]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cluster_tests_kit::data::cases(96)))]

    #[test]
    fn synced_writes_survive_any_torn_tail(
        writes in prop::collection::vec((size(), prop::bool::weighted(0.2)), 1..40),
        block in prop_oneof![Just(512_usize), Just(4096)],
        lost in prop::collection::vec(any::<bool>(), 1..50),
        kept_length in prop_oneof![2 => Just(1.0), 1 => 0.0..1.0],
    ) {
        let mut writer = Writer::new();
        for (size, sync) in writes {
            writer.write(size);
            if sync {
                writer.sync();
            }
        }
        let (mut files, synced) = (writer.files(), writer.synced_length());
        let wal = wal_of(&mut files);
        lose(wal, synced, block, &lost);
        wal.truncate(synced + ((wal.len() - synced) as f64 * kept_length) as usize);
        for syncs in [Syncs::Marked, Syncs::Needless] {
            let there = open(&files, syncs, true).map_err(TestCaseError::fail)?;
            prop_assert!(there >= writer.synced, "{there} of {} with {syncs:?}", writer.synced);
        }
    }
}

/// Four writes of 2,000 bytes, each synced.
fn four_synced_writes() -> Writer {
    let mut writer = Writer::new();
    for _ in 0..4 {
        writer.write(2_000);
        writer.sync();
    }
    writer
}

#[test]
fn a_lost_sector_is_damage_if_a_later_write_says_that_it_was_synced() {
    let writer = four_synced_writes();
    for sector in 0..writer.ends[2] / 512 {
        let mut files = writer.files();
        wal_of(&mut files)[sector * 512..][..512].fill(0);
        let refused = open(&files, Syncs::Marked, true).unwrap_err();
        assert!(refused.contains("was already synced"), "{sector}: {refused}");
    }
}

#[test]
fn wrong_bytes_are_damage_wherever_they_stand() {
    let writer = four_synced_writes();
    for at in (0..writer.ends[3]).step_by(97) {
        let mut files = writer.files();
        wal_of(&mut files)[at] ^= 0x10;
        let opened = open(&files, Syncs::Marked, true);
        // A last record that claims to be longer than the file looks like one that was cut off.
        let length = writer.ends[2] + 4..writer.ends[2] + 6;
        assert!(opened.is_err() || length.contains(&at), "{at}: {opened:?}");
    }
}

#[test]
fn zeroed_wal_gap_is_truncated_instead_of_skipped() {
    let mut writer = Writer::new();
    writer.write(1_000);
    writer.sync();
    // Ends where a block does, so that the next one begins with a record.
    let overhead = writer.ends[0] - 1_000;
    writer.write(BLOCK - writer.ends[0] - overhead - 2);
    assert!((BLOCK - 6..=BLOCK).contains(&writer.ends[1]), "{:?}", writer.ends);
    writer.write(1_000);
    let mut files = writer.files();
    let synced = writer.synced_length();
    wal_of(&mut files)[synced..BLOCK].fill(0);
    for syncs in [Syncs::Marked, Syncs::Needless] {
        assert_eq!(open(&files, syncs, true), Ok(1));
        let skipped = open(&files, syncs, false).unwrap_err();
        assert!(skipped.starts_with("write 1 is missing"), "{skipped}");
    }
}

#[test]
fn a_manifest_of_which_the_last_change_is_torn_is_cut_off_before_it() {
    let mut writer = Writer::new();
    let mut torn = 0;
    for written in 1..=24 {
        writer.write(10);
        let mut files = writer.files();
        writer.db.flush().unwrap();
        let after = writer.files();
        let name = after
            .keys()
            .rfind(|name| name.starts_with("MANIFEST"))
            .unwrap()
            .clone();
        let synced = files[&name].len();
        // What the flush has deleted is deleted after the MANIFEST was synced.
        files.extend(after);
        let length = files[&name].len();
        for sector in synced / 512..length.div_ceil(512) {
            let mut files = files.clone();
            let bytes = files.get_mut(&name).unwrap();
            bytes[(sector * 512).max(synced)..((sector + 1) * 512).min(length)].fill(0);
            assert_eq!(
                open(&files, Syncs::Marked, true),
                Ok(written),
                "{sector} of {synced} to {length}"
            );
            torn += u32::from(open(&files, Syncs::Marked, false).is_err());
        }
    }
    assert!(torn > 0, "RocksDB has forgiven all of them by itself");
}

#[test]
fn a_current_that_outran_its_manifest_is_rolled_back() {
    let mut writer = Writer::new();
    writer.write(10);
    let Writer { folder, db, .. } = writer;
    drop(db);
    std::fs::write(folder.path().join(CURRENT), "MANIFEST-000099\n").unwrap();
    mend(folder.path(), Syncs::Marked).unwrap();
    let db = DB::open(&options(Syncs::Marked), folder.path()).unwrap();
    assert!(db.get(0_u64.to_be_bytes()).unwrap().is_some());
}
