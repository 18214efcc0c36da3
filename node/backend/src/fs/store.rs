//! Atomic puts: write a temporary file, sync it, rename it, sync the directory.

use std::io::IoSlice;
use std::num::NonZeroU64;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures_util::future::join;
use raft_time::host::Access;
use raft_types::checksum::Crc64;
use rustix::fd::OwnedFd;
use rustix::fs::{Advice, AtFlags, FallocateFlags, RenameFlags};
use rustix::io::Errno;
use tokio::time::sleep;

use super::failure::Failure;
use super::headroom::Headroom;
use super::place::{Place, TempName};
use super::threads::{Held, Step, Threads};
use super::tree::{InlineReads, Tree, sync_folder};
use crate::body::{Body, BodyError};
use crate::budget::{BodyMemory, SMALL_BATCH, Taken};
use crate::error::ErrorKind;
use crate::host;
use crate::port::{Evidence, PutMode, PutOptions, Stored};
use crate::space::Preallocation;

/// Spare memory by which a batch grows if it is available. Large enough that the thread handoff is negligible compared
/// with the copy.
const WRITE_BATCH: u64 = 1 << 20;

/// How long a batch waits to be filled. A slower body is written as it arrives, and holds no memory in between.
const STARVED: Duration = Duration::from_millis(100);

/// Bodies of at least this size preallocate disk space, so that a full disk is detected before the body is read.
/// Skipped on tmpfs, where it costs a fifth of the throughput.
const RESERVE_FROM: u64 = 4 << 20;

/// A growing file is synced after this many bytes, except on tmpfs. This keeps the disk busy and bounds the final sync,
/// however large the body or slow the disk.
const SYNC_EVERY: u64 = 32 << 20;

/// Write-back starts after each this many bytes, so that the disk works while the body arrives.
const WRITE_BACK_EVERY: u64 = 4 << 20;

/// The same for a starved body. Many slow uploads would otherwise pile up dirty pages, and stall other requests when
/// the kernel flushes them all at once.
const STARVED_WRITE_BACK_EVERY: u64 = 128 << 10;

/// A file of at least this size leaves the page cache after its sync, so its first read comes from the disk. The next
/// put reuses the pages: in a virtual machine, a page that the host must map first costs more than the copy into it.
const RECYCLE_FROM: u64 = 1 << 20;

/// Maximum number of slices per vectored write: Linux's UIO_MAXIOV.
const MAX_SLICES: usize = 1_024;

/// Stores a body of any length.
pub(super) async fn store(
    tree: Arc<Tree>,
    place: Place,
    body: Body,
    options: PutOptions,
    memory: &BodyMemory,
    headroom: Headroom,
) -> Result<Stored, Failure> {
    let threads = Arc::clone(tree.threads());
    let mut body = match body.into_memory() {
        Ok(bytes) => {
            let step = threads.step(move || store_pieces(&tree, place, &[bytes], options, headroom));
            return step.await;
        }
        Err(body) => body,
    };
    let length = body.length();
    let mut sync = Sync::of(&tree);
    let mut batch = Batch::gather(&mut body, memory).await?;
    if body.is_finished() {
        let step = threads.step(move || store_pieces(&tree, place, &batch.pieces, options, headroom));
        return step.await;
    }
    let beginning = threads.step(move || Ok(Pending::begin(&tree, place, length, headroom)?.hold()));
    let mut file = beginning.await?;
    while !body.is_finished() {
        let bytes = batch.bytes;
        let writing = threads.step(move || {
            let mut file = open(file)?;
            batch.write_to(&mut file)?;
            Ok(file.hold())
        });
        let (written, gathered) = join(writing, Batch::gather(&mut body, memory)).await;
        file = written?;
        batch = gathered?;
        sync.wrote(bytes, &file, &mut body).await?;
    }
    sync.end(&mut body).await?;
    let publishing = threads.step(move || {
        let mut file = open(file)?;
        batch.write_to(&mut file)?;
        file.publish(options)
    });
    publishing.await
}

/// Syncs a growing file, one sync at a time, concurrently with further writes.
struct Sync {
    threads: Arc<Threads>,
    /// Bytes written since the last sync started; `None` on tmpfs, which needs no syncs.
    since: Option<u64>,
    under_way: Option<Step<()>>,
}

impl Sync {
    fn of(tree: &Tree) -> Self {
        Self {
            threads: Arc::clone(tree.threads()),
            since: (tree.inline_reads() != InlineReads::Memory).then_some(0),
            under_way: None,
        }
    }

    /// Records that `bytes` more were written, and starts a sync if one is due.
    async fn wrote(&mut self, bytes: u64, file: &Held<Pending>, body: &mut Body) -> Result<(), Failure> {
        let Some(since) = &mut self.since else {
            return Ok(());
        };
        *since += bytes;
        if *since < SYNC_EVERY {
            return Ok(());
        }
        *since = 0;
        self.end(body).await?;
        let Some(file) = file.get().and_then(|pending| pending.file.as_ref()) else {
            return Ok(());
        };
        // Another descriptor of the same open file: of a failed sync the kernel tells once, so the failure
        // of this one is that of the put.
        let file = rustix::io::fcntl_dupfd_cloexec(file, 0).map_err(Failure::changing("sync the file"))?;
        let file = Held::new(file, &self.threads);
        let syncing = self.threads.step(move || match file.get() {
            Some(file) => sync_file(file),
            None => Ok(()),
        });
        self.under_way = Some(syncing);
        Ok(())
    }

    /// Waits for the running sync, if any.
    async fn end(&mut self, body: &mut Body) -> Result<(), Failure> {
        if let Some(step) = self.under_way.take() {
            step.await?;
            body.came_further();
        }
        Ok(())
    }
}

/// Fails if the put declared another checksum.
pub(super) fn verify(checksum: Crc64, options: PutOptions) -> Result<(), Failure> {
    if options.checksum.is_some_and(|expected| expected != checksum) {
        return Err(Failure::of(ErrorKind::corrupt(
            "the body does not match its declared checksum",
        )));
    }
    Ok(())
}

fn sync_file(file: &OwnedFd) -> Result<(), Failure> {
    host::fdatasync(file).map_err(Failure::changing("sync the file"))
}

/// Starts to write the dirty pages among the first `length` bytes, and frees the clean ones for the next writes. This is
/// no sync: the next sync reports a write that failed.
fn recycle_pages(file: &OwnedFd, length: u64) {
    let _ = rustix::fs::fadvise(file, 0, NonZeroU64::new(length), Advice::DontNeed);
}

/// Takes the file that was held between two steps.
fn open(file: Held<Pending>) -> Result<Pending, Failure> {
    file.take().ok_or(Failure::of(ErrorKind::Unavailable))
}

/// Pieces of a body that are written together. Empty at the end of the body.
#[derive(Default)]
struct Batch {
    pieces: Vec<Bytes>,
    bytes: u64,
    /// The extra memory grant for a large batch.
    spare: Option<Taken>,
    is_starved: bool,
}

impl Batch {
    async fn gather(body: &mut Body, memory: &BodyMemory) -> Result<Self, Failure> {
        let mut batch = Self::default();
        let Some(first) = body.next().await else {
            return Ok(batch);
        };
        batch.add(first)?;
        let mut starved = pin!(sleep(STARVED));
        while batch.bytes < SMALL_BATCH + WRITE_BATCH {
            if batch.bytes >= SMALL_BATCH && batch.spare.is_none() {
                batch.spare = memory.try_take(WRITE_BATCH);
                if batch.spare.is_none() {
                    break;
                }
            }
            let piece = tokio::select! {
                biased;
                piece = body.next() => piece,
                () = &mut starved => {
                    body.stop_waiting();
                    batch.is_starved = true;
                    return Ok(batch);
                }
            };
            let Some(piece) = piece else { return Ok(batch) };
            batch.add(piece)?;
        }
        Ok(batch)
    }

    /// Writes the batch and releases its memory.
    fn write_to(self, file: &mut Pending) -> Result<(), Failure> {
        file.append(&self.pieces, self.write_back_every())
    }

    fn write_back_every(&self) -> u64 {
        if self.is_starved {
            STARVED_WRITE_BACK_EVERY
        } else {
            WRITE_BACK_EVERY
        }
    }

    fn add(&mut self, piece: Result<Bytes, BodyError>) -> Result<(), Failure> {
        let piece = piece.map_err(|cause| Failure::of(ErrorKind::Body(cause)))?;
        self.bytes += piece.len() as u64;
        self.pieces.push(piece);
        Ok(())
    }
}

fn store_pieces(
    tree: &Tree,
    place: Place,
    pieces: &[Bytes],
    options: PutOptions,
    headroom: Headroom,
) -> Result<Stored, Failure> {
    let mut file = Pending::begin(tree, place, 0, headroom)?;
    file.append(pieces, WRITE_BACK_EVERY)?;
    file.publish(options)
}

/// The temporary file of a put in progress. Removed on drop unless it was published.
struct Pending {
    place: Place,
    folder: OwnedFd,
    file: Option<OwnedFd>,
    temp: String,
    size: u64,
    digest: Digest,
    /// `None` once the space for the whole body is allocated.
    headroom: Option<Headroom>,
    preallocation: Option<Preallocation>,
    threads: Arc<Threads>,
}

impl Pending {
    /// Creates the temporary file in the target directory, and preallocates `reserve` bytes for a large body.
    fn begin(tree: &Tree, place: Place, reserve: u64, headroom: Headroom) -> Result<Self, Failure> {
        let tag = tree.next_tag();
        let temp = TempName {
            name: place.name(),
            tag: &tag,
        }
        .file_name();
        let mut folder = tree.open_durable_folder(place.folder())?;
        let file = match tree.create_file(&folder, &temp) {
            Err(Errno::NOENT) => {
                // The folder was removed since: once more, from the top.
                folder = tree.open_durable_folder(place.folder())?;
                tree.create_file(&folder, &temp)
            }
            other => other,
        }
        .map_err(Failure::changing("create a temporary file"))?;
        let digest = Digest::new(CrcAlgorithm::Crc64Nvme);
        let mut pending = Self {
            place,
            folder,
            file: Some(file),
            temp,
            size: 0,
            digest,
            headroom: Some(headroom),
            preallocation: None,
            threads: Arc::clone(tree.threads()),
        };
        if reserve > 0 {
            pending.check_headroom(reserve)?;
        }
        if reserve >= RESERVE_FROM && tree.inline_reads() != InlineReads::Memory {
            pending.reserve(reserve)?;
        }
        Ok(pending)
    }

    /// Wraps the file between two steps. If the put is cancelled, the file is removed on the thread pool, because that
    /// can block.
    fn hold(self) -> Held<Self> {
        let threads = Arc::clone(&self.threads);
        Held::new(self, &threads)
    }

    fn check_headroom(&self, bytes: u64) -> Result<(), Failure> {
        self.headroom
            .as_ref()
            .map_or(Ok(()), |headroom| headroom.check(&self.folder, bytes))
    }

    fn reserve(&mut self, length: u64) -> Result<(), Failure> {
        let Some(file) = &self.file else { return Ok(()) };
        let allocate = || rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, 0, length);
        match host::change(file, Access::Allocate(length), allocate) {
            // Only a promise of room is worth an error; a file system without promises has none.
            Err(errno @ (Errno::NOSPC | Errno::DQUOT)) => {
                Err(Failure::changing("preallocate disk space")(errno))
            }
            Err(_) => Ok(()),
            Ok(()) => {
                self.preallocation = Preallocation::new(file, length);
                // Concurrent puts may all have passed the first check.
                self.check_headroom(0)?;
                self.headroom = None;
                Ok(())
            }
        }
    }

    fn append(&mut self, pieces: &[Bytes], write_back_every: u64) -> Result<(), Failure> {
        let Some(file) = &self.file else { return Ok(()) };
        self.check_headroom(pieces.iter().map(|piece| piece.len() as u64).sum())?;
        let before = self.size;
        for pieces in pieces.chunks(MAX_SLICES) {
            let filled = pieces.iter().filter(|piece| !piece.is_empty());
            let mut slices: Vec<IoSlice<'_>> = filled.map(|piece| IoSlice::new(piece)).collect();
            let mut slices = slices.as_mut_slice();
            while !slices.is_empty() {
                let length = slices.iter().map(|slice| slice.len() as u64).sum();
                let growth = if self.preallocation.is_some() { 0 } else { length };
                match host::change(file, Access::Write(growth), || rustix::io::writev(file, slices)) {
                    Ok(0) => return Err(Failure::changing("write")(Errno::IO)),
                    Ok(written) => IoSlice::advance_slices(&mut slices, written),
                    Err(Errno::INTR) => {}
                    Err(errno) => return Err(Failure::changing("write")(errno)),
                }
            }
            for piece in pieces {
                self.digest.update(piece);
                self.size += piece.len() as u64;
            }
        }
        // Aligned, so that the next write does not touch a page under write-back.
        let boundary = self.size - self.size % write_back_every;
        if boundary > before {
            recycle_pages(file, boundary);
        }
        Ok(())
    }

    /// Syncs the data, renames the file and syncs the directory. A failed sync is never retried, because the kernel may
    /// have discarded the unwritten pages.
    fn publish(mut self, options: PutOptions) -> Result<Stored, Failure> {
        let checksum = Crc64(self.digest.finalize());
        verify(checksum, options)?;
        let Some(file) = &self.file else {
            return Err(Failure::of(ErrorKind::Unavailable));
        };
        sync_file(file)?;
        if self.size >= RECYCLE_FROM {
            recycle_pages(file, self.size);
        }
        let found = rustix::fs::fstat(file).map_err(Failure::changing("stat the file"))?;
        if u64::try_from(found.st_size) != Ok(self.size) {
            return Err(Failure::of(ErrorKind::corrupt(
                "the file size does not match the number of bytes written",
            )));
        }
        self.rename(options.mode)?;
        self.file = None;
        sync_folder(&self.folder)?;
        Ok(Stored {
            size: self.size,
            evidence: Evidence::Crc64(checksum),
            version: None,
        })
    }

    fn rename(&self, mode: PutMode) -> Result<(), Failure> {
        let folder = &self.folder;
        let temp = self.temp.as_str();
        let name = self.place.name();
        if mode == PutMode::Replace {
            return rustix::fs::renameat(folder, temp, folder, name).map_err(Failure::changing("rename"));
        }
        match rustix::fs::renameat_with(folder, temp, folder, name, RenameFlags::NOREPLACE) {
            // A file system that cannot rename without replacing, such as NFS, can still refuse a
            // second link of a name.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => self.link(),
            other => other.map_err(Failure::changing("rename")),
        }
    }

    fn link(&self) -> Result<(), Failure> {
        let folder = &self.folder;
        let temp = self.temp.as_str();
        let name = self.place.name();
        rustix::fs::linkat(folder, temp, folder, name, AtFlags::empty())
            .map_err(Failure::changing("link"))?;
        // The body is published. A temporary name that stays is found by the sweep.
        if let Err(cause) = rustix::fs::unlinkat(folder, temp, AtFlags::empty()) {
            tracing::warn!(%cause, temp, "failed to unlink the temporary name of a stored file");
        }
        Ok(())
    }

    /// Unlinks the temporary file. Its space is freed when the file is closed.
    fn remove(&self) {
        match rustix::fs::unlinkat(&self.folder, self.temp.as_str(), AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(cause) => {
                let folder = self.place.folder();
                tracing::warn!(%cause, folder, temp = self.temp, "failed to remove a temporary file");
            }
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if self.file.is_some() {
            self.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_tests_kit::wait::{SOON, until_true};
    use raft_types::BackendName;

    use super::*;
    use crate::fs::{FsBackend, FsOptions, RootPolicy};
    use crate::{Backend, BackendKey, GetOptions};

    const PIECE: usize = 64 << 10;
    const PIECES: usize = 48;

    async fn directory(memory: &BodyMemory) -> (FsBackend, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let options = FsOptions {
            path: folder.path().to_owned(),
            root: RootPolicy::MustExist,
        };
        let opened = FsBackend::open(BackendName::new("b").unwrap(), options).await;
        (opened.unwrap().with_memory(memory.clone()), folder)
    }

    fn piece(number: usize) -> Bytes {
        Bytes::from(vec![number as u8; PIECE])
    }

    async fn until_in_use(memory: &BodyMemory, bytes: u64) {
        let what = format!("the use of {bytes} bytes");
        until_true(&what, SOON, || memory.in_use() == bytes).await;
    }

    #[tokio::test]
    async fn put_borrows_memory_in_bursts_and_returns_it_when_idle() {
        let memory = BodyMemory::new(4 * WRITE_BATCH);
        let (backend, _folder) = directory(&memory).await;
        let key = BackendKey::parse("k").unwrap();
        let (mut writer, body) = Body::channel((PIECES * PIECE) as u64);
        let put = {
            let backend = Arc::new(backend);
            let key = key.clone();
            let of_put = Arc::clone(&backend);
            (
                backend,
                tokio::spawn(async move { of_put.put(&key, body, PutOptions::default()).await }),
            )
        };
        let (backend, put) = put;
        let mut sent = 0;
        // More than a small batch each time, and then nothing for a while.
        for burst in [5, 3, PIECES - 8] {
            for _ in 0..burst {
                writer.write(piece(sent)).await.unwrap();
                sent += 1;
            }
            if sent < PIECES {
                until_in_use(&memory, WRITE_BATCH).await;
                until_in_use(&memory, 0).await;
            }
        }
        let stored = put.await.unwrap().unwrap();
        assert_eq!(stored.size, (PIECES * PIECE) as u64);
        assert_eq!(memory.in_use(), 0);
        let got = backend.get(&key, GetOptions::default()).await.unwrap();
        let got = got.body.collect().await.unwrap();
        assert!((0..PIECES).all(|n| got[n * PIECE..(n + 1) * PIECE] == piece(n)));
    }

    #[tokio::test]
    async fn a_sealed_mebibyte_is_one_batch() {
        let framing = Bytes::from(vec![0; 700]);
        let pieces = (0..16).map(piece).chain([framing]).map(Ok);
        let mut body = Body::from_stream((1 << 20) + 700, futures_util::stream::iter(pieces));
        let batch = Batch::gather(&mut body, &BodyMemory::unbounded()).await.unwrap();
        assert_eq!(batch.bytes, body.length());
        assert!(body.is_finished());
        assert_eq!(batch.write_back_every(), WRITE_BACK_EVERY);
    }

    #[tokio::test]
    async fn without_spare_memory_a_put_goes_on_in_small_batches() {
        let memory = BodyMemory::new(WRITE_BATCH);
        let (backend, _folder) = directory(&memory).await;
        let _all = memory.take(WRITE_BATCH).await;
        let pieces = (0..PIECES).map(|n| Ok(piece(n)));
        let body = Body::from_stream((PIECES * PIECE) as u64, futures_util::stream::iter(pieces));
        let key = BackendKey::parse("k").unwrap();
        let stored = backend.put(&key, body, PutOptions::default()).await.unwrap();
        assert_eq!(stored.size, (PIECES * PIECE) as u64);
        let mut body = Body::from_stream(
            (PIECES * PIECE) as u64,
            futures_util::stream::iter((0..PIECES).map(|n| Ok(piece(n)))),
        );
        let batch = Batch::gather(&mut body, &memory).await.unwrap();
        assert_eq!(batch.bytes, SMALL_BATCH);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_body_is_written_as_it_arrives() {
        let (mut writer, mut body) = Body::channel((PIECES * PIECE) as u64);
        writer.write(piece(0)).await.unwrap();
        let batch = Batch::gather(&mut body, &BodyMemory::unbounded()).await.unwrap();
        assert_eq!(batch.bytes, PIECE as u64);
        assert!(batch.spare.is_none());
        assert_eq!(batch.write_back_every(), STARVED_WRITE_BACK_EVERY);
    }
}
