//! System calls that a simulator can observe, fail or answer.

use std::os::fd::AsFd;

use raft_time::host::{Access, Cost, count, simulator};
use rustix::fs::StatVfs;
use rustix::io::{Errno, Result};

/// Reports an access to the simulator, if there is one.
pub(crate) fn access(file: impl AsFd, access: Access) -> Result<()> {
    let outcome = simulator().map_or(Ok(()), |simulator| simulator.disk(file.as_fd(), access));
    outcome.map_err(Errno::from_raw_os_error)
}

/// Runs `call`, which changes `file`.
pub(crate) fn change<T>(file: impl AsFd, kind: Access, call: impl FnOnce() -> Result<T>) -> Result<T> {
    access(&file, kind)?;
    let outcome = call()?;
    access(&file, Access::Written)?;
    Ok(outcome)
}

pub(crate) fn fdatasync(file: impl AsFd) -> Result<()> {
    access(&file, Access::Sync)?;
    count(Cost::DiskSync);
    rustix::fs::fdatasync(file)
}

pub(crate) fn fsync(folder: impl AsFd) -> Result<()> {
    count(Cost::DiskSync);
    rustix::fs::fsync(folder)
}

pub(crate) fn fstatvfs(file: impl AsFd) -> Result<StatVfs> {
    let mut stat = rustix::fs::fstatvfs(&file)?;
    if let Some(space) = simulator().and_then(|simulator| simulator.space(file.as_fd())) {
        stat.f_fsid = space.id;
        stat.f_frsize = 1;
        stat.f_blocks = space.total;
        stat.f_bavail = space.free;
    }
    Ok(stat)
}
