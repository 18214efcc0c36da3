//! Reads: small bodies in one step, large ones with bounded read-ahead.

use std::collections::VecDeque;
use std::io::IoSliceMut;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::Stream;
use rustix::buffer::spare_capacity;
use rustix::fd::OwnedFd;
use rustix::fs::{Advice, FileType};
use rustix::io::{Errno, ReadWriteFlags};

use super::failure::Failure;
use super::place::Place;
use super::threads::{Held, Step, Threads};
use super::tree::{InlineReads, Tree};
use crate::budget::{READ_AHEAD, READ_PIECE};
use crate::download::ByteRange;
use crate::error::ErrorKind;
use crate::port::{Evidence, Head};

/// Cached reads up to this size run on the calling thread. The copy takes a few microseconds, less than a handoff to
/// another thread. A chunk of 64 KiB fits with its tag and the blob's header.
const INLINE_READ: u64 = 68 << 10;

/// Reads up to this size run as one step, from open to close. Every request needs a buffer of this size anyway.
const SMALL_READ: u64 = 256 << 10;

/// The result of a read.
pub(super) struct Found {
    /// Metadata of the whole stored body.
    pub(super) head: Head,
    /// The requested bytes.
    pub(super) content: Content,
}

/// The requested bytes.
pub(super) enum Content {
    /// Already in memory.
    Whole(Bytes),
    /// Streamed from the file.
    Pieces(FilePieces),
}

/// A file range as a stream of pieces, with read-ahead.
pub(super) struct FilePieces {
    /// Closing a file can also block, on network and user-space file systems.
    file: Arc<Held<OwnedFd>>,
    threads: Arc<Threads>,
    rest: Range<u64>,
    ahead: VecDeque<Step<Bytes>>,
}

/// An open file and the range to read.
struct Opened {
    file: OwnedFd,
    size: u64,
    part: Range<u64>,
}

/// Reads a body or a range of it.
pub(super) async fn read(tree: &Arc<Tree>, place: Place, range: Option<ByteRange>) -> Result<Found, Failure> {
    let opened = match try_inline(tree, &place, range)? {
        Inline::Done(found) => return Ok(found),
        Inline::Opened(opened) => Some(opened),
        Inline::Nothing => None,
    };
    let of_step = Arc::clone(tree);
    let step = tree.threads().step(move || {
        let tree = of_step;
        let opened = match opened {
            Some(opened) => opened,
            None => Opened::new(
                tree.open_file(place.path()).map_err(Failure::looking("open"))?,
                range,
            )?,
        };
        opened.read(&tree)
    });
    step.await
}

/// Reads the metadata of a stored body.
pub(super) async fn head(tree: &Arc<Tree>, place: Place) -> Result<Head, Failure> {
    let of_step = Arc::clone(tree);
    let step = tree.threads().step(move || {
        let file = of_step
            .open_file(place.path())
            .map_err(Failure::looking("open"))?;
        Ok(head_of(size_of_file(&file)?))
    });
    step.await
}

enum Inline {
    /// The read was served from the cache.
    Done(Found),
    /// The file is open, but its data is not cached or is too large.
    Opened(Opened),
    /// The file could not be opened without blocking.
    Nothing,
}

/// Does as much of a read on the calling thread as is possible without blocking.
fn try_inline(tree: &Tree, place: &Place, range: Option<ByteRange>) -> Result<Inline, Failure> {
    let mode = tree.inline_reads();
    if mode == InlineReads::Never {
        return Ok(Inline::Nothing);
    }
    let file = match tree.open_cached_file(place.path()) {
        Ok(file) => file,
        Err(Errno::AGAIN) => return Ok(Inline::Nothing),
        Err(errno) => return Err(Failure::looking("open")(errno)),
    };
    let opened = Opened::new(file, range)?;
    let wanted = opened.part.end - opened.part.start;
    if wanted > INLINE_READ {
        return Ok(Inline::Opened(opened));
    }
    let content = match mode {
        InlineReads::Never => None,
        InlineReads::Memory => Some(read_part(&opened.file, opened.part.clone())?),
        InlineReads::NoWait => read_cached_part(&opened.file, opened.part.clone()),
    };
    Ok(match content {
        Some(bytes) => Inline::Done(opened.found(Content::Whole(bytes))),
        None => Inline::Opened(opened),
    })
}

impl Found {
    /// The requested range of a body in memory.
    pub(super) fn within(body: &Bytes, range: Option<ByteRange>) -> Result<Self, Failure> {
        let size = body.len() as u64;
        let part = ByteRange::resolve(range, size).map_err(Failure::of)?;
        Ok(Self {
            head: head_of(size),
            content: Content::Whole(body.slice(part.start as usize..part.end as usize)),
        })
    }
}

impl Opened {
    fn new(file: OwnedFd, range: Option<ByteRange>) -> Result<Self, Failure> {
        let size = size_of_file(&file)?;
        let part = ByteRange::resolve(range, size).map_err(Failure::of)?;
        Ok(Self { file, size, part })
    }

    fn read(self, tree: &Tree) -> Result<Found, Failure> {
        let wanted = self.part.end - self.part.start;
        if wanted <= SMALL_READ {
            let bytes = read_part(&self.file, self.part.clone())?;
            return Ok(self.found(Content::Whole(bytes)));
        }
        // A hint: its failure changes nothing but the speed.
        let _ = rustix::fs::fadvise(
            &self.file,
            self.part.start,
            wanted.try_into().ok(),
            Advice::Sequential,
        );
        let head = head_of(self.size);
        let rest = self.part;
        let file = match tree.inline_reads() {
            InlineReads::Never => Held::new(self.file, tree.threads()),
            InlineReads::NoWait | InlineReads::Memory => Held::lightly(self.file),
        };
        let pieces = FilePieces {
            file: Arc::new(file),
            threads: Arc::clone(tree.threads()),
            rest,
            ahead: VecDeque::with_capacity(READ_AHEAD),
        };
        Ok(Found {
            head,
            content: Content::Pieces(pieces),
        })
    }

    fn found(&self, content: Content) -> Found {
        Found {
            head: head_of(self.size),
            content,
        }
    }
}

impl FilePieces {
    /// The number of bytes not yet requested from the file. Before the first poll, this is the full length.
    pub(super) fn length(&self) -> u64 {
        self.rest.end - self.rest.start
    }

    fn read_ahead(&mut self) {
        while self.ahead.len() < READ_AHEAD && !self.rest.is_empty() {
            let end = self.rest.end.min(self.rest.start + READ_PIECE);
            let part = self.rest.start..end;
            self.rest.start = end;
            let file = Arc::clone(&self.file);
            self.ahead.push_back(self.threads.step(move || {
                let file = file.get().ok_or(Failure::of(ErrorKind::Unavailable))?;
                read_part(file, part)
            }));
        }
    }
}

impl Stream for FilePieces {
    type Item = Result<Bytes, Failure>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.read_ahead();
        let Some(next) = self.ahead.front_mut() else {
            return Poll::Ready(None);
        };
        let outcome = ready!(Pin::new(next).poll(cx));
        self.ahead.pop_front();
        self.read_ahead();
        Poll::Ready(Some(outcome))
    }
}

pub(super) fn head_of(size: u64) -> Head {
    Head {
        size,
        evidence: Evidence::None,
        version: None,
    }
}

fn size_of_file(file: &OwnedFd) -> Result<u64, Failure> {
    let found = rustix::fs::fstat(file).map_err(Failure::looking("stat the file"))?;
    match FileType::from_raw_mode(found.st_mode) {
        FileType::RegularFile => {
            u64::try_from(found.st_size).map_err(|_| Failure::of(ErrorKind::corrupt("negative file size")))
        }
        FileType::Directory => Err(Failure::of(ErrorKind::NotFound)),
        _ => Err(Failure::of(ErrorKind::corrupt("not a regular file"))),
    }
}

/// Reads a file range, blocking on the disk.
pub(super) fn read_part(file: &OwnedFd, part: Range<u64>) -> Result<Bytes, Failure> {
    let length = length_of(&part)?;
    crate::host::access(file, raft_time::host::Access::Read).map_err(Failure::reading("read"))?;
    let mut buffer = Vec::with_capacity(length);
    while buffer.len() < length {
        let offset = part.start + buffer.len() as u64;
        match rustix::io::pread(file, spare_capacity(&mut buffer), offset) {
            Ok(0) => {
                return Err(Failure::of(ErrorKind::corrupt(
                    "the file was truncated during the read",
                )));
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(Failure::reading("read")(errno)),
        }
    }
    // The allocation may be longer than was asked for, and so what was read.
    buffer.truncate(length);
    Ok(Bytes::from(buffer))
}

/// Reads a file range if all of it is in the page cache.
pub(super) fn read_cached_part(file: &OwnedFd, part: Range<u64>) -> Option<Bytes> {
    let mut buffer = vec![0; length_of(&part).ok()?];
    if buffer.is_empty() {
        return Some(Bytes::new());
    }
    let slices = &mut [IoSliceMut::new(&mut buffer)];
    let read = rustix::io::preadv2(file, slices, part.start, ReadWriteFlags::NOWAIT).ok()?;
    (read == buffer.len()).then(|| Bytes::from(buffer))
}

fn length_of(part: &Range<u64>) -> Result<usize, Failure> {
    usize::try_from(part.end - part.start).map_err(|_| {
        Failure::of(ErrorKind::invalid(
            "the length exceeds this machine's address space",
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BackendKey;
    use crate::fs::RootPolicy;

    #[test]
    fn a_sealed_chunk_is_read_inline_wherever_a_byte_is() {
        const SEALED: usize = (64 << 10) + 16;
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("k"), vec![1; SEALED]).unwrap();
        let threads = Threads::new(&"disk".parse().unwrap());
        let tree = Tree::open(folder.path(), RootPolicy::MustExist, threads).unwrap();
        let place = Place::of(&BackendKey::parse("k").unwrap()).unwrap();
        let is_inline = |range| matches!(try_inline(&tree, &place, range), Ok(Inline::Done(_)));
        assert_eq!(is_inline(None), is_inline(ByteRange::new(0, 1)));
    }
}
