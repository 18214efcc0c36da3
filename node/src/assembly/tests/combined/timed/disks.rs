//! The size and the faults of simulated disks. Their files are real.

use std::cell::RefCell;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use raft_time::host::{Access, DiskSpace};
use rustix::io::Errno;

use super::super::audit::files_under;
use super::super::sim;

/// The file system of every other path.
const UNLIMITED: DiskSpace = DiskSpace {
    id: 1,
    total: 1 << 40,
    free: 1 << 40,
};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Working,
    /// Another program has taken the free space.
    Full,
    Broken,
    /// This percentage of the accesses fails.
    Flaky(u8),
}

struct Disk {
    id: u64,
    folder: PathBuf,
    total: u64,
    /// The bytes of another program's files.
    foreign: u64,
    mode: Mode,
    /// The second of the last walk, and the bytes that it found.
    measured: Option<(u64, u64)>,
}

thread_local! {
    static DISKS: RefCell<Vec<Disk>> = const { RefCell::new(Vec::new()) };
}

impl Disk {
    fn free(&mut self) -> u64 {
        if self.mode == Mode::Full {
            return 0;
        }
        let second = sim::now() / 1000;
        let used = match self.measured {
            Some((at, used)) if at == second => used,
            _ => allocated(&self.folder),
        };
        self.measured = Some((second, used));
        self.total.saturating_sub(used + self.foreign)
    }

    fn access(&mut self, access: Access) -> Result<(), Errno> {
        match access {
            Access::Written => self.measured = None,
            _ if self.mode == Mode::Broken => return Err(Errno::IO),
            _ if matches!(self.mode, Mode::Flaky(percent) if sim::chance(percent)) => {
                sim::reach("disk access failed");
                return Err(Errno::IO);
            }
            Access::Allocate(bytes) | Access::Write(bytes) if bytes > self.free() => {
                return Err(Errno::NOSPC);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Counts blocks, because packs have holes.
pub(super) fn allocated(folder: &Path) -> u64 {
    let files = files_under(folder).into_iter();
    files
        .filter_map(|file| file.metadata().ok())
        .map(|file| file.blocks() * 512)
        .sum()
}

pub(super) fn register(folder: &Path, total: u64) {
    DISKS.with_borrow_mut(|disks| {
        disks.push(Disk {
            id: UNLIMITED.id + 1 + disks.len() as u64,
            folder: folder.canonicalize().unwrap(),
            total,
            foreign: 0,
            mode: Mode::Working,
            measured: None,
        });
    });
}

pub(super) fn set_mode(folder: &Path, mode: Mode) {
    with_disk(&folder.canonicalize().unwrap(), |disk| disk.mode = mode).unwrap();
}

/// Another program fills a small disk up to its reserve. Unlike with [`Mode::Full`], deleting replicas frees space.
pub(super) fn fill_to_reserve(folder: &Path) {
    with_disk(&folder.canonicalize().unwrap(), |disk| {
        disk.measured = None;
        disk.foreign += disk.free().saturating_sub(disk.total / 4);
    })
    .unwrap();
}

pub(super) fn remove_foreign_files(folder: &Path) {
    with_disk(&folder.canonicalize().unwrap(), |disk| disk.foreign = 0).unwrap();
}

fn with_disk<T>(path: &Path, call: impl FnOnce(&mut Disk) -> T) -> Option<T> {
    DISKS.with_borrow_mut(|disks| {
        disks
            .iter_mut()
            .find(|disk| path.starts_with(&disk.folder))
            .map(call)
    })
}

fn with_disk_of<T>(file: BorrowedFd<'_>, call: impl FnOnce(&mut Disk) -> T) -> Option<T> {
    if DISKS.with_borrow(Vec::is_empty) {
        return None;
    }
    let path = std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()?;
    with_disk(&path, call)
}

pub(crate) fn space(file: BorrowedFd<'_>) -> Option<DiskSpace> {
    let space = with_disk_of(file, |disk| DiskSpace {
        id: disk.id,
        total: disk.total,
        free: disk.free(),
    });
    space.or(Some(UNLIMITED))
}

pub(crate) fn access(file: BorrowedFd<'_>, access: Access) -> Result<(), i32> {
    let outcome = with_disk_of(file, |disk| disk.access(access));
    outcome.unwrap_or(Ok(())).map_err(Errno::raw_os_error)
}
