//! An open, locked pack, and how to find its records despite damage.

use std::ops::Range;

use bytes::Bytes;
use rustix::fd::OwnedFd;
use rustix::fs::{FlockOperation, Mode, OFlags, SeekFrom};
use rustix::io::{Errno, retry_on_intr};

use super::format::{ALIGNMENT, HEADER_BYTES, Header, TABLE_BYTES};
use crate::error::{Class, ErrorKind};
use crate::fs::failure::Failure;
use crate::fs::read::read_part;
use crate::fs::tree::Tree;
use crate::host;

/// The unit in which file systems allocate space and disks fail.
pub(super) const BLOCK: u64 = 4_096;

/// The sticky bit marks a pack whose sync has failed. The kernel reports that failure only once and may have dropped
/// the writes, so a later sync does not prove that an append is durable. Every handle and process sees the mode.
const SYNC_FAILED: Mode = Mode::SVTX;

/// A pack that cannot change except through this value.
pub(super) struct Pack {
    pub(super) file: OwnedFd,
    pub(super) size: u64,
    pub(super) stamp: Stamp,
    mode: Mode,
}

/// A pack's state when it was opened. It can miss a delete within one tick of the file system's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    size: u64,
    modified_nanos: i128,
}

#[derive(Clone, Copy)]
pub(super) enum Access {
    Read,
    Write,
}

/// The records that a pack's table names.
pub(super) struct Table {
    /// In the order of their offsets.
    pub(super) headers: Vec<Header>,
    /// Slots whose record was cut off by a power cut or a truncation. Later records take its place, so erasing by such
    /// a slot would destroy them.
    pub(super) stale: Vec<Header>,
    pub(super) has_bad_block: bool,
}

impl Pack {
    /// Returns `None` if the pack does not exist.
    pub(super) fn open(tree: &Tree, path: &str, access: Access) -> Result<Option<Self>, Failure> {
        let (flags, lock) = match access {
            Access::Read => (OFlags::RDONLY, FlockOperation::LockShared),
            Access::Write => (OFlags::RDWR, FlockOperation::LockExclusive),
        };
        let file = match tree.open_file_with(path, flags) {
            Ok(file) => file,
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            Err(errno) => return Err(Failure::changing("open a pack")(errno)),
        };
        retry_on_intr(|| rustix::fs::flock(&file, lock)).map_err(Failure::changing("lock a pack"))?;
        let stat = rustix::fs::fstat(&file).map_err(Failure::changing("stat a pack"))?;
        let size = stat.st_size.unsigned_abs();
        let mode = Mode::from_raw_mode(stat.st_mode);
        let modified_nanos = i128::from(stat.st_mtime) * 1_000_000_000 + i128::from(stat.st_mtime_nsec);
        let stamp = Stamp { size, modified_nanos };
        // The previous holder of the lock may have removed the pack.
        Ok((stat.st_nlink > 0).then_some(Self {
            file,
            size,
            stamp,
            mode,
        }))
    }

    pub(super) fn write(&self, mut offset: u64, mut bytes: &[u8]) -> Result<(), Failure> {
        let failed = Failure::changing("write to a pack");
        while !bytes.is_empty() {
            // Overwriting needs no space, so deletes work on a full disk.
            let growth = (offset + bytes.len() as u64).saturating_sub(offset.max(self.size));
            let access = raft_time::host::Access::Write(growth);
            let write = || retry_on_intr(|| rustix::io::pwrite(&self.file, bytes, offset));
            let written = host::change(&self.file, access, write).map_err(&failed)?;
            if written == 0 {
                return Err(failed(Errno::IO));
            }
            bytes = &bytes[written..];
            offset += written as u64;
        }
        Ok(())
    }

    /// Keeps the lock, so that no append comes between a failure and its mark.
    pub(super) fn sync(&self) -> Result<(), Failure> {
        host::fdatasync(&self.file).map_err(|errno| {
            if let Err(cause) = rustix::fs::fchmod(&self.file, self.mode | SYNC_FAILED) {
                tracing::warn!(%cause, "failed to close a pack to appends after a failed sync");
            }
            Failure::changing("sync a pack")(errno)
        })
    }

    pub(super) fn has_failed_sync(&self) -> bool {
        self.mode.contains(SYNC_FAILED)
    }

    /// Reads the part of `range` that is within the file.
    pub(super) fn read(&self, range: Range<u64>) -> Result<Bytes, Failure> {
        read_part(&self.file, range.start.min(self.size)..range.end.min(self.size))
    }

    pub(super) fn read_body(&self, header: &Header) -> Result<Bytes, Failure> {
        let body = self.read(header.body())?;
        if !header.matches(&body) {
            return Err(Failure::of(ErrorKind::corrupt(
                "the packed replica does not match its checksum",
            )));
        }
        Ok(body)
    }

    pub(super) fn table(&self) -> Result<Table, Failure> {
        let mut has_bad_block = false;
        let slots = self.read_around_bad_blocks(0..TABLE_BYTES, &mut has_bad_block)?;
        let (mut within, mut stale): (Vec<Header>, Vec<Header>) = slots
            .chunks(HEADER_BYTES)
            .filter_map(Header::decode)
            .partition(|header| header.body().end <= self.size);
        within.sort_unstable_by_key(|header| header.offset);
        let mut headers = Vec::with_capacity(within.len());
        let mut covered = 0;
        for (index, header) in within.iter().enumerate() {
            let record = header.record();
            let next = within.get(index + 1).map_or(u64::MAX, |next| next.record().start);
            let overlaps = record.start < covered || next < record.end;
            covered = record.end.max(covered);
            if overlaps && !self.is_intact(header)? {
                stale.push(*header);
            } else {
                headers.push(*header);
            }
        }
        Ok(Table {
            headers,
            stale,
            has_bad_block,
        })
    }

    /// Checks both parts: a record that was cut off can keep its header, and a retry in its place has the same body.
    fn is_intact(&self, header: &Header) -> Result<bool, Failure> {
        let record = self.read(header.record().start..header.body().end)?;
        Ok(Header::decode(&record) == Some(*header) && header.matches(&record[HEADER_BYTES..]))
    }

    /// Finds the intact records whose slot was lost. Except for those, the gaps between the table's records hold only
    /// zeros and the remains of unfinished puts.
    pub(super) fn unindexed(&self, table: &Table) -> Result<Vec<Header>, Failure> {
        let mut found = Vec::new();
        let mut has_bad_block = false;
        let mut start = TABLE_BYTES;
        for record in table.headers.iter().map(Header::record) {
            self.search(start..record.start, &mut found, &mut has_bad_block)?;
            start = record.end;
        }
        self.search(start..self.size, &mut found, &mut has_bad_block)?;
        // Both copies of a header may be unreadable, as on a failed disk. That must not look like an empty pack.
        if has_bad_block && table.has_bad_block {
            return Err(Failure::reading("read a pack")(Errno::IO));
        }
        Ok(found)
    }

    fn search(
        &self,
        gap: Range<u64>,
        found: &mut Vec<Header>,
        has_bad_block: &mut bool,
    ) -> Result<(), Failure> {
        let mut position = gap.start;
        while position < gap.end {
            let start = match rustix::fs::seek(&self.file, SeekFrom::Data(position)) {
                Ok(data) => data.min(gap.end),
                Err(Errno::NXIO) => break,
                Err(_) => position,
            };
            let end = (start + BLOCK).min(gap.end);
            let window = self.read_around_bad_blocks(start..end + HEADER_BYTES as u64, has_bad_block)?;
            let next = (start..end).step_by(ALIGNMENT as usize).find_map(|offset| {
                let header = Header::decode(window.get((offset - start) as usize..)?)?;
                (u64::from(header.offset) == offset && header.body().end <= gap.end).then_some(header)
            });
            position = end;
            if let Some(header) = next {
                let body = self.read_around_bad_blocks(header.body(), has_bad_block)?;
                found.extend(header.matches(&body).then_some(header));
                position = header.record().end;
            }
        }
        Ok(())
    }

    /// Like [`read`](Self::read), with zeros in place of unreadable blocks.
    fn read_around_bad_blocks(&self, range: Range<u64>, has_bad_block: &mut bool) -> Result<Bytes, Failure> {
        if let Ok(bytes) = self.read(range.clone()) {
            return Ok(bytes);
        }
        let mut bytes = Vec::new();
        let mut start = range.start;
        while start < range.end {
            let end = (start + 1).next_multiple_of(BLOCK).min(range.end);
            match self.read(start..end) {
                Ok(block) => bytes.extend_from_slice(&block),
                Err(failure) if failure.kind().class() == Class::Suspect => {
                    *has_bad_block = true;
                    bytes.resize((end - range.start) as usize, 0);
                }
                Err(failure) => return Err(failure),
            }
            start = end;
        }
        Ok(bytes.into())
    }
}
