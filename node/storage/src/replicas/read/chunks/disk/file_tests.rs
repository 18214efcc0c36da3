//! The disk tier with real files.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::space::{Reserve, Space};
use node_common::CacheSize;
use raft::memory::MemoryLimit;
use raft_types::BlobId;
use tokio::time::{sleep, timeout};

use super::entry::ChunkKey;
use super::files::{CacheDirectory, DATA_FILE_PREFIX, LOCK_FILE};
use super::queue::WriteQueue;
use super::{CacheMemory, ChunkStore, DiskChunks, DiskKeeper, sizes};
use crate::replicas::max_headroom;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const CHUNK: usize = (64 << 10) + 16;
const SMALLEST: CacheSize = CacheSize::Bytes(sizes::MIN_SIZE);
const BLOB: BlobId = BlobId([1; 16]);
const PATIENCE: Duration = Duration::from_secs(30);

struct Node {
    chunks: Arc<DiskChunks>,
    keeper: DiskKeeper,
    reserve: Reserve,
}

impl Node {
    async fn start(path: &Path, size: CacheSize) -> Self {
        Self::with_memory(path, size, GIB).await
    }

    async fn with_memory(path: &Path, size: CacheSize, memory: u64) -> Self {
        let chunks = Arc::new(DiskChunks::default());
        let reserve = Reserve::default();
        reserve.set(Some(0));
        let memory = CacheMemory(MemoryLimit(memory));
        let mut keeper = DiskKeeper::new(Arc::clone(&chunks), path.to_owned(), memory, reserve.clone());
        keeper.step(size, false).await;
        Self {
            chunks,
            keeper,
            reserve,
        }
    }

    fn put(&self, blob: BlobId, numbers: Range<u64>) {
        for number in numbers {
            self.chunks.put(blob, number, chunk(number));
        }
    }

    /// Puts chunks, and waits until the last has left the queue.
    async fn write(&self, blob: BlobId, numbers: Range<u64>) {
        let number = numbers.end - 1;
        self.put(blob, numbers);
        let tier = self.chunks.tier.load_full().unwrap();
        until(|| tier.queue.pending(ChunkKey { blob, number }).is_none()).await;
    }

    /// How many chunks a lookup finds. Checks their bytes.
    async fn found(&self, blob: BlobId, numbers: Range<u64>) -> usize {
        let found = self.chunks.get(blob, numbers.clone()).await;
        assert!(
            found
                .iter()
                .zip(numbers)
                .all(|(bytes, number)| *bytes == chunk(number))
        );
        found.len()
    }

    /// A step after the pause that follows a failure.
    async fn retry(&mut self, size: CacheSize, is_demanded: bool) {
        self.keeper.due = Some(raft_time::monotonic());
        self.keeper.step(size, is_demanded).await;
    }
}

fn chunk(number: u64) -> Bytes {
    number.to_le_bytes().repeat(CHUNK / 8).into()
}

async fn until(is_done: impl Fn() -> bool) {
    let waiting = async {
        while !is_done() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
}

/// Sorted, so the first is the first that is written.
fn data_files(path: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = paths
        .filter(|path| path.to_string_lossy().contains(DATA_FILE_PREFIX))
        .collect();
    files.sort();
    files
}

fn open_descriptors(path: &Path) -> usize {
    let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
    let path = path.canonicalize().unwrap();
    targets.filter(|target| target.starts_with(&path)).count()
}

#[tokio::test]
async fn a_lookup_ends_at_the_first_missing_chunk() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    assert_eq!(node.chunks.capacity(), sizes::MIN_SIZE);
    node.write(BLOB, 0..5).await;
    // These may still be queued.
    node.put(BLOB, 5..10);
    node.put(BLOB, 11..13);
    assert_eq!(node.found(BLOB, 2..13).await, 8);
    assert_eq!(node.found(BLOB, 10..13).await, 0);
    assert_eq!(node.found(BlobId([2; 16]), 0..5).await, 0);
    node.chunks.close().await;
}

#[tokio::test]
async fn a_removed_chunk_can_be_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    node.chunks.put(BLOB, 0, Bytes::from_static(b"damaged"));
    node.write(BLOB, 1..2).await;
    node.chunks.remove(BLOB, 0);
    assert_eq!(node.found(BLOB, 0..2).await, 0);
    node.write(BLOB, 0..1).await;
    assert_eq!(node.found(BLOB, 0..2).await, 2);
    node.chunks.close().await;

    let node = Node::start(folder.path(), SMALLEST).await;
    assert_eq!(node.found(BLOB, 0..2).await, 2);
    node.chunks.close().await;
}

#[tokio::test]
async fn queued_chunks_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    let largest = Bytes::from(vec![7; (1 << 20) + 16]);
    node.put(BLOB, 0..40);
    node.chunks.put(BLOB, 40, largest.clone());
    node.chunks.close().await;
    assert_eq!(node.chunks.capacity(), 0);

    let node = Node::start(folder.path(), SMALLEST).await;
    assert_eq!(node.found(BLOB, 0..40).await, 40);
    assert!(node.chunks.get(BLOB, 40..41).await == [largest]);
    node.chunks.close().await;
}

#[tokio::test]
async fn a_new_size_empties_the_tier_and_off_deletes_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cache");
    let mut node = Node::start(&path, CacheSize::Off).await;
    assert!(!path.exists());

    node.keeper.step(CacheSize::Bytes(32 * MIB), false).await;
    node.write(BLOB, 0..1).await;
    assert_eq!(data_files(&path).len(), 16);
    node.keeper.step(SMALLEST, false).await;
    assert_eq!(data_files(&path).len(), 8);
    assert_eq!(node.found(BLOB, 0..1).await, 0);

    assert_eq!(open_descriptors(&path), 8 + 1);
    node.keeper.step(CacheSize::Off, false).await;
    assert_eq!((node.chunks.capacity(), node.keeper.problem()), (0, None));
    assert!(data_files(&path).is_empty());
    // The space of a deleted file returns only with its last descriptor.
    assert_eq!(open_descriptors(&path), 0);
}

#[tokio::test]
async fn files_of_another_format_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let old = folder.path().join(format!("{DATA_FILE_PREFIX}00000099"));
    let unrelated = folder.path().join("unrelated");
    fs::write(&old, "").unwrap();
    fs::write(&unrelated, "").unwrap();
    fs::write(folder.path().join(LOCK_FILE), sizes::MIN_SIZE.to_string()).unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    assert!(!old.exists() && unrelated.exists());
    node.chunks.close().await;
}

#[tokio::test]
async fn the_default_size_is_stable_across_starts() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::with_memory(folder.path(), CacheSize::Auto, 8 * MIB).await;
    assert_eq!(node.chunks.capacity(), 32 * MIB);
    node.put(BLOB, 0..1);
    node.chunks.close().await;

    // This start would compute twice the size.
    let node = Node::with_memory(folder.path(), CacheSize::Auto, 16 * MIB).await;
    assert_eq!(node.chunks.capacity(), 32 * MIB);
    assert_eq!(node.found(BLOB, 0..1).await, 1);
    node.chunks.close().await;

    // More than four times the size is worth an empty cache.
    let node = Node::with_memory(folder.path(), CacheSize::Auto, 40 * MIB).await;
    assert_eq!(node.chunks.capacity(), 160 * MIB);
    node.chunks.close().await;
}

#[tokio::test]
async fn a_default_size_that_no_longer_fits_is_computed_again() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::start(folder.path(), CacheSize::Auto).await;
    node.reserve.set(Some(u64::MAX));
    for _ in 0..2 {
        node.retry(CacheSize::Auto, false).await;
        assert_eq!(node.chunks.capacity(), 0);
    }
    let directory = CacheDirectory::lock(folder.path()).unwrap();
    assert_eq!(directory.default_size(), None);
}

#[test]
fn the_default_size_follows_free_space_and_memory() {
    let size = |free: u64, memory: u64| {
        let space = Space {
            total: 1000 * GIB,
            free,
            reserve: 4 * GIB,
            usable: free - 4 * GIB,
            preallocated: 0,
            lacks_inodes: false,
        };
        CacheMemory(MemoryLimit(memory)).default_size(&space)
    };
    assert_eq!(size(500 * GIB, 16 * GIB), Some(10 * GIB));
    assert_eq!(size(500 * GIB, 256 * MIB), Some(GIB));
    assert_eq!(size(50 * GIB, 16 * GIB), Some(5 * GIB));
    assert_eq!(size(9 * GIB, 16 * GIB), Some(512 * MIB));
    assert_eq!(size(8 * GIB, 16 * GIB), None);
}

#[tokio::test]
async fn chunks_that_keep_being_read_survive_a_scan() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    let idle = BlobId([2; 16]);
    let scanned = BlobId([3; 16]);
    node.write(BLOB, 0..4).await;
    node.write(idle, 0..4).await;
    // Twice the tier's size, in steps of an eighth.
    for step in 0..16 {
        node.write(scanned, step * 30..(step + 1) * 30).await;
        assert_eq!(node.found(BLOB, 0..4).await, 4, "step {step}");
    }
    assert_eq!(node.found(idle, 0..4).await, 0);
    node.chunks.close().await;
}

#[tokio::test]
async fn a_chunk_that_is_offered_again_takes_no_more_space() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    for _ in 0..4 {
        node.write(BLOB, 0..20).await;
    }
    node.chunks.close().await;
    assert!(allocated(folder.path()) < 2 * 20 * CHUNK as u64);
}

fn allocated(path: &Path) -> u64 {
    let files = data_files(path).into_iter();
    files.map(|file| fs::metadata(file).unwrap().blocks() * 512).sum()
}

#[tokio::test]
async fn small_chunks_cannot_overfill_the_index() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::with_memory(folder.path(), CacheSize::Bytes(GIB), 256 * MIB).await;
    let small = Bytes::from(vec![7; 1040]);
    for number in 0..100 {
        node.chunks.put(BLOB, number, small.clone());
    }
    node.write(BLOB, 100..101).await;
    assert!(node.chunks.get(BLOB, 0..100).await == vec![small; 100]);
    node.chunks.close().await;
    let entries_when_full = GIB / (allocated(folder.path()) / 101);
    assert!(entries_when_full < 45_000, "{entries_when_full}");
}

#[test]
fn a_full_queue_drops_chunks_until_it_is_written() {
    let queue = WriteQueue::new(MIB as usize);
    let key = |number| ChunkKey { blob: BLOB, number };
    for number in 0..20 {
        queue.push(key(number), &chunk(number));
    }
    let batch = queue.next_batch(0);
    assert_eq!(batch.chunks.len(), 15);
    assert!(queue.pending(key(14)).is_some() && queue.pending(key(15)).is_none());
    queue.finish(&batch.chunks);
    queue.push(key(15), &chunk(15));
    assert!(queue.pending(key(14)).is_none() && queue.pending(key(15)).is_some());
}

#[tokio::test]
async fn slow_a_read_longer_than_the_queue_is_kept_whole() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), CacheSize::Bytes(512 * MIB)).await;
    let runs = || (0..48).map(|mebibyte| mebibyte * 16..(mebibyte + 1) * 16);
    for run in runs() {
        node.write(BLOB, run).await;
    }
    for run in runs() {
        assert_eq!(node.found(BLOB, run.clone()).await, 16, "{run:?}");
    }
    node.chunks.close().await;
}

#[tokio::test]
async fn the_tier_gives_way_and_reopens_with_twice_its_size() {
    let folder = tempfile::tempdir().unwrap();
    let space = Reserve::default().measure(folder.path()).unwrap();
    let headroom = max_headroom(space.total);
    // Large beside what other programs write meanwhile. The files are sparse.
    let size = ((space.free - headroom) / 4).min(16 * GIB);
    let setting = CacheSize::Bytes(size);
    let mut node = Node::start(folder.path(), setting).await;
    let reserve = node.reserve.clone();
    let leave_spare = |spare: u64| {
        let margin = space.free - spare;
        reserve.set(Some((margin / 2).min(margin - headroom)));
    };

    leave_spare(size / 2);
    node.keeper.step(setting, false).await;
    assert_eq!(node.chunks.capacity(), size);

    // A third of the free space is still usable for objects.
    reserve.set(Some(space.free / 3 * 2));
    node.keeper.step(setting, false).await;
    assert_eq!(node.chunks.capacity(), 0);
    assert!(data_files(folder.path()).is_empty());
    assert!(node.keeper.problem().unwrap().contains("cannot spare its size"));

    leave_spare(size / 2 * 3);
    node.retry(setting, false).await;
    assert_eq!(node.chunks.capacity(), 0);
    leave_spare(size * 3);
    node.retry(setting, false).await;
    assert_eq!((node.chunks.capacity(), node.keeper.problem()), (size, None));
    node.chunks.close().await;
}

#[tokio::test]
async fn nothing_is_written_to_a_disk_without_spare_space() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), SMALLEST).await;
    node.reserve.set(Some(u64::MAX));
    node.put(BLOB, 0..4);
    until(|| node.chunks.capacity() == 0).await;
    assert_eq!(allocated(folder.path()), 0);
    node.chunks.close().await;
}

#[tokio::test]
async fn the_tier_stays_away_while_a_write_demands_its_space() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::start(folder.path(), CacheSize::Auto).await;
    assert!(node.chunks.capacity() > 0);
    for _ in 0..2 {
        node.retry(CacheSize::Auto, true).await;
        assert_eq!((node.chunks.capacity(), node.keeper.problem()), (0, None));
        assert!(data_files(folder.path()).is_empty());
    }
    node.retry(CacheSize::Auto, false).await;
    assert!(node.chunks.capacity() > 0);
    node.chunks.close().await;
}

#[tokio::test]
async fn a_directory_has_one_user() {
    let folder = tempfile::tempdir().unwrap();
    let first = Node::start(folder.path(), SMALLEST).await;
    first.write(BLOB, 0..1).await;
    let mut second = Node::start(folder.path(), CacheSize::Off).await;
    second.keeper.step(SMALLEST, false).await;
    assert!(
        second
            .keeper
            .problem()
            .unwrap()
            .contains("another node is using it")
    );
    assert_eq!(second.found(BLOB, 0..1).await, 0);
    assert_eq!(data_files(folder.path()).len(), 8);

    first.chunks.close().await;
    second.retry(SMALLEST, false).await;
    assert_eq!(second.keeper.problem(), None);
    assert_eq!(second.found(BLOB, 0..1).await, 1);
    second.chunks.close().await;
}

#[tokio::test]
async fn damage_is_a_miss_and_an_io_error_turns_the_tier_off() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::start(folder.path(), SMALLEST).await;
    node.write(BLOB, 0..3).await;
    let file = File::options()
        .write(true)
        .open(&data_files(folder.path())[0])
        .unwrap();
    file.write_all_at(b"damage", CHUNK as u64 * 3 / 2).unwrap();
    assert_eq!(node.found(BLOB, 0..3).await, 1);
    node.keeper.step(SMALLEST, false).await;
    assert_eq!(node.keeper.problem(), None);

    file.set_len(0).unwrap();
    assert_eq!(node.found(BLOB, 0..1).await, 0);
    until(|| node.chunks.capacity() == 0).await;
    node.keeper.step(SMALLEST, false).await;
    assert!(node.keeper.problem().unwrap().contains("cannot use"));
    assert!(data_files(folder.path()).is_empty());
    node.keeper.step(SMALLEST, false).await;
    assert_eq!(node.chunks.capacity(), 0);

    node.retry(SMALLEST, false).await;
    node.write(BLOB, 0..1).await;
    assert_eq!((node.found(BLOB, 0..1).await, node.keeper.problem()), (1, None));
    node.chunks.close().await;
}
