//! Keeps puts out of the disk reserve.

use rustix::fd::OwnedFd;
use rustix::io::Errno;

use super::failure::Failure;
use crate::key::KeyKind;
use crate::space::Reserve;

/// System objects up to this size, such as the identity and the keyring, are written while there is any space.
const SMALL_SYSTEM_OBJECT: u64 = 64 << 10;

/// The free space that one put must leave.
#[derive(Clone, Debug)]
pub(super) struct Headroom {
    pub(super) reserve: Reserve,
    pub(super) kind: KeyKind,
}

impl Headroom {
    /// Fails as a full disk does unless `bytes` more fit. A file system that cannot be measured is not limited.
    pub(super) fn check(&self, folder: &OwnedFd, bytes: u64) -> Result<(), Failure> {
        let Ok(space) = self.reserve.measure_open(folder) else {
            return Ok(());
        };
        let fits = match self.kind {
            // Metadata backups go on after object data has filled the disk.
            KeyKind::System => {
                bytes <= SMALL_SYSTEM_OBJECT || bytes < space.free.saturating_sub(space.reserve / 2)
            }
            KeyKind::Attempt | KeyKind::Other => bytes < space.usable,
        };
        if fits {
            return Ok(());
        }
        Err(Failure::changing("write without using the disk reserve")(
            Errno::NOSPC,
        ))
    }
}
