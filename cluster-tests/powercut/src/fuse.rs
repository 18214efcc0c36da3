//! The FUSE adapter: translates kernel requests into operations on a [`Volume`].
//!
//! Kernel caching is disabled. Names and attributes have a zero TTL and files are opened for direct IO, so every
//! read is subject to faults and power loss, and a cut needs no invalidation. If the kernel cannot map such files
//! (before Linux 6.6), the page cache is used and is dropped on each open. `FUSE_POSIX_LOCKS` and
//! `FUSE_FLOCK_LOCKS` are not requested, so the kernel handles locks itself. Extended attributes are not supported.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fuser::{
    AccessFlags, Errno, FallocateFlags, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    InitFlags, KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite,
    Request, SecurityContext, SetAttr, Whence, WriteFlags,
};

use crate::delay::DelayLine;
use crate::state::{self, AttrChange, Ownership, Replace, Seek, Special, SpecialKind};
use crate::sync::{Progress, SyncRequest, SyncScope};
use crate::translate::{fallocate_mode, file_attr, file_type, moment, number, owed_sync, ownership};
use crate::volume::{Attr, NewNode, Volume};

/// How long the kernel may believe a name or an attribute.
const NO_TIME: Duration = Duration::ZERO;

/// Handles are counted, not told apart.
const NO_HANDLE: FileHandle = FileHandle(0);

/// Numbers of inodes are never used twice, so there is one generation.
const GENERATION: Generation = Generation(0);

/// A volume as the kernel sees it.
pub(crate) struct FuseVolume {
    volume: Arc<Volume>,
    delays: DelayLine,
    open_flags: FopenFlags,
}

impl FuseVolume {
    pub(crate) fn new(volume: Arc<Volume>, delays: DelayLine) -> Self {
        Self {
            volume,
            delays,
            open_flags: FopenFlags::empty(),
        }
    }

    /// Answers when a sync is through, which may be later.
    fn settle(
        &self,
        progress: state::Result<Progress>,
        answer: impl FnOnce(state::Result<()>) + Send + 'static,
    ) {
        match progress {
            Ok(Progress::Done) => answer(Ok(())),
            Ok(Progress::Slow(delay, ticket)) => {
                let volume = Arc::clone(&self.volume);
                self.delays
                    .after(delay, move || answer(volume.finish_sync(&ticket)));
            }
            Err(error) => answer(Err(error)),
        }
    }

    fn sync(&self, ino: INodeNo, request: SyncRequest, reply: ReplyEmpty) {
        self.settle(self.volume.begin_sync(ino.0, request), move |result| {
            finish(result, reply);
        });
    }

    fn make(&self, parent: INodeNo, name: &OsStr, node: NewNode, owner: Ownership, reply: ReplyEntry) {
        entry(self.volume.create(parent.0, name, node, owner), reply);
    }
}

impl Filesystem for FuseVolume {
    fn init(&mut self, _request: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Both are welcome and neither is needed.
        let _ = config.add_capabilities(InitFlags::FUSE_PARALLEL_DIROPS);
        if config
            .add_capabilities(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP)
            .is_ok()
        {
            self.open_flags = FopenFlags::FOPEN_DIRECT_IO;
        }
        Ok(())
    }

    fn lookup(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(self.volume.lookup(parent.0, name), reply);
    }

    fn forget(&self, _request: &Request, ino: INodeNo, lookups: u64) {
        self.volume.forget(ino.0, lookups);
    }

    fn getattr(&self, _request: &Request, ino: INodeNo, _handle: Option<FileHandle>, reply: ReplyAttr) {
        attributes(self.volume.attr(ino.0), reply);
    }

    fn setattr(
        &self,
        _request: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _handle: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let change = AttrChange {
            mode: changes.mode.map(|mode| mode.bits()),
            uid: changes.uid,
            gid: changes.gid,
            size: changes.size,
            atime: changes.atime.map(moment),
            mtime: changes.mtime.map(moment),
        };
        attributes(self.volume.set_attr(ino.0, &change), reply);
    }

    fn readlink(&self, _request: &Request, ino: INodeNo, reply: ReplyData) {
        match self.volume.read_link(ino.0) {
            Ok(target) => reply.data(target.as_bytes()),
            Err(error) => reply.error(number(error)),
        }
    }

    fn mknod(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _umask: Mode,
        device: u32,
        owner: Owner,
        _contexts: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let special = |kind| NewNode::Special(Special { kind, device });
        let node = match kind {
            FileType::RegularFile => NewNode::File,
            FileType::NamedPipe => special(SpecialKind::Pipe),
            FileType::Socket => special(SpecialKind::Socket),
            FileType::CharDevice => special(SpecialKind::CharDevice),
            FileType::BlockDevice => special(SpecialKind::BlockDevice),
            _ => return reply.error(Errno::EINVAL),
        };
        self.make(parent, name, node, ownership(owner, mode), reply);
    }

    fn mkdir(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        owner: Owner,
        _contexts: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        self.make(parent, name, NewNode::Directory, ownership(owner, mode), reply);
    }

    fn symlink(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _contexts: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let node = NewNode::Symlink(target.as_os_str().to_os_string());
        self.make(
            parent,
            name,
            node,
            ownership(owner, Mode::from_bits_truncate(0o777)),
            reply,
        );
    }

    fn unlink(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        finish(self.volume.unlink(parent.0, name), reply);
    }

    fn rmdir(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        finish(self.volume.remove_directory(parent.0, name), reply);
    }

    fn rename(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _owner: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let replace = if flags.is_empty() {
            Replace::Allowed
        } else if flags == RenameFlags::RENAME_NOREPLACE {
            Replace::Refused
        } else {
            return reply.error(Errno::EINVAL);
        };
        finish(
            self.volume
                .rename((parent.0, name), (new_parent.0, new_name), replace),
            reply,
        );
    }

    fn link(&self, _request: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(self.volume.link(ino.0, parent.0, name), reply);
    }

    fn open(
        &self,
        _request: &Request,
        ino: INodeNo,
        _flags: OpenFlags,
        _kill_suid_gid: bool,
        reply: ReplyOpen,
    ) {
        match self.volume.open(ino.0) {
            Ok(()) => reply.opened(NO_HANDLE, self.open_flags),
            Err(error) => reply.error(number(error)),
        }
    }

    fn create(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _flags: OpenFlags,
        _kill_suid_gid: bool,
        owner: Owner,
        _contexts: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        match self.volume.create_open(parent.0, name, ownership(owner, mode)) {
            Ok(attr) => {
                reply.created(
                    &NO_TIME,
                    &file_attr(&attr),
                    GENERATION,
                    NO_HANDLE,
                    self.open_flags,
                );
            }
            Err(error) => reply.error(number(error)),
        }
    }

    fn read(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        offset: u64,
        size: u32,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.volume.read(ino.0, offset, size as usize) {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(number(error)),
        }
    }

    fn write(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        offset: u64,
        data: &[u8],
        _write_flags: WriteFlags,
        flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        // The kernel sends no larger request than it was told, which is far below 4 GiB.
        let written = data.len() as u32;
        let progress = self.volume.write(ino.0, offset, data, owed_sync(flags));
        self.settle(progress, move |result| match result {
            Ok(()) => reply.written(written),
            Err(error) => reply.error(number(error)),
        });
    }

    fn flush(
        &self,
        _request: &Request,
        _ino: INodeNo,
        _handle: FileHandle,
        _owner: LockOwner,
        reply: ReplyEmpty,
    ) {
        finish(self.volume.check_power(), reply);
    }

    fn release(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        self.volume.release(ino.0);
        reply.ok();
    }

    fn fsync(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        datasync: bool,
        reply: ReplyEmpty,
    ) {
        let scope = if datasync { SyncScope::Data } else { SyncScope::All };
        self.sync(ino, SyncRequest::file(scope), reply);
    }

    fn opendir(&self, _request: &Request, ino: INodeNo, _flags: OpenFlags, reply: ReplyOpen) {
        match self.volume.open(ino.0) {
            Ok(()) => reply.opened(NO_HANDLE, FopenFlags::empty()),
            Err(error) => reply.error(number(error)),
        }
    }

    fn readdir(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let lines = match self.volume.read_dir(ino.0, offset) {
            Ok(lines) => lines,
            Err(error) => return reply.error(number(error)),
        };
        for line in lines {
            if reply.add(INodeNo(line.ino), line.cookie, file_type(line.kind), &*line.name) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        _flags: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.volume.release(ino.0);
        reply.ok();
    }

    fn fsyncdir(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        _datasync: bool,
        reply: ReplyEmpty,
    ) {
        self.sync(ino, SyncRequest::directory(), reply);
    }

    fn statfs(&self, _request: &Request, _ino: INodeNo, reply: ReplyStatfs) {
        match self.volume.space() {
            Ok(space) => {
                // As many inodes as pages: what a new file needs at least.
                let files = space.inodes + space.free;
                let (blocks, free, page) = (space.capacity, space.free, space.page);
                reply.statfs(
                    blocks,
                    free,
                    free,
                    files,
                    space.free,
                    page,
                    space.longest_name,
                    page,
                );
            }
            Err(error) => reply.error(number(error)),
        }
    }

    fn access(&self, _request: &Request, _ino: INodeNo, _mask: AccessFlags, reply: ReplyEmpty) {
        // Permissions are the kernel's business (`default_permissions`).
        finish(self.volume.check_power(), reply);
    }

    fn fallocate(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        match fallocate_mode(mode) {
            Some(mode) => finish(self.volume.fallocate(ino.0, offset, length, mode), reply),
            None => reply.error(Errno::EOPNOTSUPP),
        }
    }

    fn lseek(
        &self,
        _request: &Request,
        ino: INodeNo,
        _handle: FileHandle,
        offset: u64,
        whence: Whence,
        reply: ReplyLseek,
    ) {
        let target = match whence {
            Whence::Data => Seek::Data,
            Whence::Hole => Seek::Hole,
        };
        match self.volume.seek(ino.0, offset, target) {
            Ok(found) => reply.offset(found),
            Err(error) => reply.error(number(error)),
        }
    }
}

fn finish(result: state::Result<()>, reply: ReplyEmpty) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(number(error)),
    }
}

fn entry(result: state::Result<Attr>, reply: ReplyEntry) {
    match result {
        Ok(attr) => reply.entry(&NO_TIME, &file_attr(&attr), GENERATION),
        Err(error) => reply.error(number(error)),
    }
}

fn attributes(result: state::Result<Attr>, reply: ReplyAttr) {
    match result {
        Ok(attr) => reply.attr(&NO_TIME, &file_attr(&attr)),
        Err(error) => reply.error(number(error)),
    }
}
