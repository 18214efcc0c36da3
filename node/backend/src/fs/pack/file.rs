//! An open, locked pack, and how to find its records despite damage.

use std::ops::Range;

use bytes::Bytes;
use rustix::fd::OwnedFd;
use rustix::fs::{FlockOperation, OFlags, SeekFrom};
use rustix::io::{Errno, retry_on_intr};

use super::format::{ALIGNMENT, HEADER_BYTES, Header, TABLE_BYTES};
use crate::error::{Class, ErrorKind};
use crate::fs::failure::Failure;
use crate::fs::read::read_part;
use crate::fs::tree::Tree;

/// The unit in which file systems allocate space and disks fail.
pub(super) const BLOCK: u64 = 4_096;

/// A pack that cannot change except through this value.
pub(super) struct Pack {
    pub(super) file: OwnedFd,
    pub(super) size: u64,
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
        // The previous holder of the lock may have removed the pack.
        Ok((stat.st_nlink > 0).then_some(Self { file, size }))
    }

    pub(super) fn write(&self, mut offset: u64, mut bytes: &[u8]) -> Result<(), Failure> {
        let failed = Failure::changing("write to a pack");
        while !bytes.is_empty() {
            let written = retry_on_intr(|| rustix::io::pwrite(&self.file, bytes, offset)).map_err(&failed)?;
            if written == 0 {
                return Err(failed(Errno::IO));
            }
            bytes = &bytes[written..];
            offset += written as u64;
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<(), Failure> {
        rustix::fs::fdatasync(&self.file).map_err(Failure::changing("sync a pack"))
    }

    pub(super) fn unlock_and_sync(self) -> Result<(), Failure> {
        rustix::fs::flock(&self.file, FlockOperation::Unlock).map_err(Failure::changing("unlock a pack"))?;
        self.sync()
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
        let mut headers: Vec<Header> = slots.chunks(HEADER_BYTES).filter_map(Header::decode).collect();
        headers.retain(|header| header.body().end <= self.size);
        headers.sort_unstable_by_key(|header| header.offset);
        // A power cut can keep the slot of an unfinished put and lose its record, whose place later records then take.
        // Erasing by that slot would destroy them.
        if headers
            .windows(2)
            .any(|pair| pair[0].record().end > pair[1].record().start)
        {
            let mut confirmed = Vec::new();
            for header in headers {
                let record = self
                    .read_around_bad_blocks(header.record().start..header.body().end, &mut has_bad_block)?;
                if Header::decode(&record) == Some(header) || header.matches(&record[HEADER_BYTES..]) {
                    confirmed.push(header);
                }
            }
            headers = confirmed;
        }
        Ok(Table {
            headers,
            has_bad_block,
        })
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
