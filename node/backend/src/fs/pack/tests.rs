//! Tests of the pack format, of damaged packs and of the space that packs take.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use tempfile::TempDir;

use super::file::BLOCK;
use super::format::{HEADER_BYTES, MAX_BODY, TABLE_BYTES};
use crate::conformance::backend_name;
use crate::fs::{FsBackend, FsOptions, RootPolicy};
use crate::{
    Backend, BackendKey, Body, Class, ErrorKind, GetOptions, KeyPrefix, ListRequest, Listing, PutOptions,
    Result, Target,
};

const EPOCH: &str = ".holdfast/abababababababababababababababab-0000000100000000000000cd/0000000000000001";
const KIB: usize = 1_024;
/// The size of the record of a 1 KiB body.
const RECORD: u64 = (HEADER_BYTES + KIB) as u64;

/// A backend whose replicas are identified by their attempt number.
struct Disk {
    backend: FsBackend,
    root: Arc<TempDir>,
}

/// Keys do not sort by attempt number.
fn key(attempt: u32) -> BackendKey {
    let blob = u128::from(attempt).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    BackendKey::parse(&format!("{EPOCH}/{blob:032x}-{attempt:08x}")).unwrap()
}

/// 1 KiB without a zero byte.
fn body(attempt: u32) -> Bytes {
    format!("<{attempt:06}>").repeat(KIB / 8).into()
}

impl Disk {
    async fn new() -> Self {
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let disk = Self::without_packing(Arc::new(root.unwrap())).await;
        disk.backend.packing.enable();
        disk
    }

    async fn without_packing(root: Arc<TempDir>) -> Self {
        let options = FsOptions {
            path: root.path().to_owned(),
            root: RootPolicy::MustExist,
        };
        let backend = FsBackend::open(backend_name(), options).await.unwrap();
        backend.reserve.set(Some(0));
        Self { backend, root }
    }

    fn epoch(&self) -> PathBuf {
        self.root.path().join(EPOCH)
    }

    fn pack(&self) -> PathBuf {
        self.epoch().join("00000.pack")
    }

    fn open_pack(&self) -> fs::File {
        fs::File::options().write(true).open(self.pack()).unwrap()
    }

    fn allocated(&self) -> u64 {
        fs::metadata(self.pack()).unwrap().blocks() * 512
    }

    fn is_file(&self, attempt: u32) -> bool {
        let key = key(attempt);
        self.epoch().join(&key.name()[..6]).join(key.name()).exists()
    }

    async fn put(&self, attempt: u32, bytes: impl Into<Bytes>) -> Result<()> {
        let body = Body::from_bytes(bytes.into());
        self.backend
            .put(&key(attempt), body, PutOptions::default())
            .await
            .map(drop)
    }

    async fn fill(&self, attempts: impl IntoIterator<Item = u32>) {
        for attempt in attempts {
            self.put(attempt, body(attempt)).await.unwrap();
        }
    }

    async fn get(&self, attempt: u32) -> Result<Bytes> {
        let download = self.backend.get(&key(attempt), GetOptions::default()).await?;
        download.body.collect().await
    }

    async fn delete(&self, attempts: impl IntoIterator<Item = u32>) {
        let targets: Vec<_> = attempts.into_iter().map(key).map(Target::current).collect();
        for outcome in self.backend.delete(&targets).await.unwrap() {
            outcome.unwrap();
        }
    }

    /// Also asserts that the keys are in order and unique.
    async fn list(&self, limit: u32) -> BTreeSet<u32> {
        let mut request = ListRequest::first(Listing::Objects, KeyPrefix::root());
        request.limit = limit;
        let mut keys = Vec::new();
        loop {
            let page = self.backend.list(&request).await.unwrap();
            assert!(page.entries.len() <= limit as usize);
            keys.extend(page.entries.into_iter().map(|entry| entry.key));
            assert!(keys.is_sorted_by(|left, right| left < right), "{keys:?}");
            let Some(next) = page.next else { break };
            request = request.after(next);
        }
        keys.iter()
            .map(|key| u32::from_str_radix(&key[key.len() - 8..], 16).unwrap())
            .collect()
    }

    async fn assert_holds(&self, attempts: impl IntoIterator<Item = u32>) {
        let attempts: BTreeSet<u32> = attempts.into_iter().collect();
        assert_eq!(self.list(1_000).await, attempts);
        for attempt in attempts {
            assert_eq!(self.get(attempt).await.unwrap(), body(attempt));
        }
    }
}

#[tokio::test]
async fn golden_pack() {
    let first = hex::decode("0002000000050fffff318d14321a8f029105dc70e4eba7cb3610a686356bf1b7").unwrap();
    let second = hex::decode("0002002800080001c404e89288ee27f4ac395762c243e8350c74d01ff036a847").unwrap();
    let mut golden = vec![0_u8; 131_072];
    golden[131_040..].copy_from_slice(&first);
    golden[32..64].copy_from_slice(&second);
    golden.extend_from_slice(&first);
    golden.extend_from_slice(b"hello\0\0\0");
    golden.extend_from_slice(&second);
    golden.extend_from_slice(b"holdfast");

    let disk = Disk::new().await;
    disk.put(0x1afff, "hello").await.unwrap();
    disk.put(0x1a001, "holdfast").await.unwrap();
    assert!(fs::read(disk.epoch().join("0001a.pack")).unwrap() == golden);
    assert_eq!(disk.get(0x1afff).await.unwrap(), "hello");
}

#[tokio::test]
async fn a_damaged_block_costs_only_the_bodies_in_it() {
    let disk = Disk::new().await;
    // One slot in each block of the table.
    let attempts: Vec<u32> = (0..32).map(|block| block * 128).collect();
    disk.fill(attempts.iter().copied()).await;
    let intact = fs::read(disk.pack()).unwrap();
    for filler in [0, 0xa5] {
        for start in (0..intact.len()).step_by(BLOCK as usize) {
            let end = intact.len().min(start + BLOCK as usize);
            let mut damaged = intact.clone();
            damaged[start..end].fill(filler);
            fs::write(disk.pack(), damaged).unwrap();
            assert!(disk.list(20).await.iter().eq(&attempts), "block at {start}");

            let mut survivors = BTreeSet::from([1]);
            for (index, attempt) in attempts.iter().copied().enumerate() {
                let body_end = (TABLE_BYTES + (index as u64 + 1) * RECORD) as usize;
                if body_end <= start || end <= body_end - KIB {
                    survivors.insert(attempt);
                    continue;
                }
                assert_eq!(disk.get(attempt).await.unwrap_err().class(), Class::Suspect);
                disk.delete([attempt]).await;
            }
            disk.fill([1]).await;
            disk.assert_holds(survivors.iter().copied()).await;
            disk.delete(survivors).await;
            assert!(!disk.pack().exists(), "block at {start}");
        }
    }
}

#[tokio::test]
async fn records_without_a_slot_keep_their_pack_and_can_be_deleted() {
    let disk = Disk::new().await;
    disk.fill([0, 1, 200]).await;
    disk.open_pack().write_all_at(&[0; BLOCK as usize], 0).unwrap();
    disk.delete([200]).await;
    disk.backend
        .tidy(&KeyPrefix::parse(EPOCH).unwrap())
        .await
        .unwrap();
    disk.assert_holds([0, 1]).await;
    disk.delete([0]).await;
    disk.assert_holds([1]).await;
}

#[tokio::test]
async fn deleting_truncated_records_spares_later_appends() {
    let in_records = [0, 16, 32, 501, RECORD, RECORD + 40, 3 * RECORD - 9];
    for size in [0, 50, BLOCK]
        .into_iter()
        .chain(in_records.map(|rest| TABLE_BYTES + rest))
    {
        let disk = Disk::new().await;
        disk.fill(0..3).await;
        disk.open_pack().set_len(size).unwrap();
        let whole = (size.saturating_sub(TABLE_BYTES) / RECORD) as u32;
        disk.assert_holds(0..whole).await;
        disk.fill(3..8).await;
        disk.assert_holds((0..whole).chain(3..8)).await;
        disk.delete(0..3).await;
        disk.assert_holds(3..8).await;
        // No stale slot returns when the records in its place are deleted.
        disk.delete(3..7).await;
        disk.assert_holds([7]).await;
    }
}

#[tokio::test]
async fn deleting_a_stale_slot_spares_a_retry_with_the_same_body() {
    let disk = Disk::new().await;
    disk.put(0, body(1)).await.unwrap();
    disk.open_pack().set_len(TABLE_BYTES).unwrap();
    disk.fill([1]).await;
    disk.delete([0]).await;
    assert!(disk.get(0).await.unwrap_err().is_not_found());
    disk.assert_holds([1]).await;
}

#[tokio::test]
async fn deletes_erase_bytes_and_free_blocks() {
    let disk = Disk::new().await;
    disk.fill(0..40).await;
    for attempt in (1..40).step_by(2).chain((2..40).step_by(2)) {
        disk.delete([attempt]).await;
        let pack = fs::read(disk.pack()).unwrap();
        let start = (TABLE_BYTES + u64::from(attempt) * RECORD) as usize;
        assert_eq!(pack[start..][..RECORD as usize], [0; RECORD as usize]);
    }
    disk.assert_holds([0]).await;
    assert_eq!(disk.allocated(), 2 * BLOCK);
}

#[tokio::test]
async fn empty_packs_are_removed() {
    let disk = Disk::new().await;
    disk.fill(0..2).await;
    disk.delete([0]).await;
    assert!(disk.pack().exists());
    disk.delete([1]).await;
    assert!(!disk.pack().exists());

    // A put was interrupted after it had created the pack.
    fs::write(disk.pack(), "").unwrap();
    disk.backend
        .tidy(&KeyPrefix::parse(EPOCH).unwrap())
        .await
        .unwrap();
    assert!(!disk.epoch().exists());
}

#[tokio::test]
async fn an_exhausted_reserve_refuses_puts_but_not_deletes() {
    let disk = Disk::new().await;
    disk.fill(0..20).await;
    disk.backend.reserve.set(Some(u64::MAX));
    let error = disk.put(20, body(20)).await.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Full), "{error:?}");
    disk.delete(1..20).await;
    disk.assert_holds([0]).await;
    assert_eq!(disk.allocated(), 2 * BLOCK);
}

#[tokio::test]
async fn pages_merge_files_and_several_packs() {
    let disk = Disk::new().await;
    let files = Disk::without_packing(Arc::clone(&disk.root)).await;
    disk.fill((0..12_000).step_by(1_000)).await;
    files.fill((500..12_000).step_by(1_000)).await;
    assert!(disk.epoch().join("00002.pack").exists());
    let all: BTreeSet<u32> = (0..12_000).step_by(500).collect();
    for limit in [1, 5, 23, 24, 25] {
        assert_eq!(disk.list(limit).await, all, "pages of {limit}");
    }
}

#[tokio::test]
async fn two_handles_append_and_delete_at_once() {
    let first = Disk::new().await;
    let second = Disk::without_packing(Arc::clone(&first.root)).await;
    second.backend.packing.enable();
    let handles = [&first, &second];
    // The pack is often empty in the first half, so appends race with its removal.
    let is_kept = |attempt: &u32| *attempt >= 150 && attempt % 3 == 1;
    let clients = (0..4_usize).map(|client| async move {
        let writer = handles[client % 2];
        let other = handles[1 - client % 2];
        for attempt in (0..300_u32).skip(client).step_by(4) {
            writer.fill([attempt]).await;
            assert_eq!(other.get(attempt).await.unwrap(), body(attempt));
            if !is_kept(&attempt) {
                other.delete([attempt]).await;
            }
        }
    });
    join_all(clients).await;
    first.assert_holds((0..300).filter(is_kept)).await;
    assert_eq!(fs::read_dir(first.epoch()).unwrap().count(), 1);
}

#[tokio::test]
async fn without_packing_puts_create_files_and_packs_stay_usable() {
    let packing = Disk::new().await;
    let disk = Disk::without_packing(Arc::clone(&packing.root)).await;
    disk.fill([0]).await;
    assert!(disk.is_file(0));
    assert!(!disk.pack().exists());
    packing.fill([1]).await;
    disk.assert_holds([0, 1]).await;
    disk.delete([1]).await;
    assert!(!disk.pack().exists());
}

#[tokio::test]
async fn bodies_above_the_limit_are_files() {
    let disk = Disk::new().await;
    for excess in [0_u32, 1] {
        let bytes = vec![7_u8; MAX_BODY as usize + excess as usize];
        disk.put(excess, bytes.clone()).await.unwrap();
        assert!(disk.get(excess).await.unwrap() == bytes);
        assert_eq!(disk.is_file(excess), excess > 0);
    }
}

#[tokio::test]
async fn a_pack_whose_sync_failed_takes_no_appends() {
    let disk = Disk::new().await;
    disk.fill([0]).await;
    fs::set_permissions(disk.pack(), fs::Permissions::from_mode(0o1600)).unwrap();
    disk.fill([1]).await;
    assert!(disk.is_file(1));
    disk.assert_holds([0, 1]).await;
}

#[tokio::test]
async fn a_1_kib_replica_takes_under_1_2_kib() {
    let disk = Disk::new().await;
    // Other disks get two of three attempt numbers.
    disk.fill((0..1_500).step_by(3)).await;
    let each = disk.allocated() as usize / 500;
    assert!((KIB..KIB * 12 / 10).contains(&each), "{each} bytes");
}

#[tokio::test]
async fn later_pages_reread_only_changed_packs() {
    let disk = Disk::new().await;
    disk.fill(0..6).await;
    let mut request = ListRequest::first(Listing::Objects, KeyPrefix::root());
    request.limit = 2;
    let first = disk.backend.list(&request).await.unwrap();
    let request = request.after(first.next.unwrap());

    // Only a read of the pack can notice this.
    let pack = disk.open_pack();
    let before = pack.metadata().unwrap();
    pack.write_all_at(&vec![0; before.len() as usize], 0).unwrap();
    pack.set_modified(before.modified().unwrap()).unwrap();
    assert_eq!(disk.backend.list(&request).await.unwrap().entries.len(), 2);

    pack.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(disk.backend.list(&request).await.unwrap().entries.is_empty());
}
