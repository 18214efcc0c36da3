//! Identifies the file system that a directory is on.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A number that all directories of one file system share, until the machine restarts. Blocks on the disk.
///
/// # Errors
/// The path is not accessible.
pub fn device(path: impl AsRef<Path>) -> io::Result<u64> {
    let path = path.as_ref();
    let own = fs::metadata(path)?.dev();
    Ok(btrfs_device(path).unwrap_or(own))
}

/// `stat` gives each btrfs subvolume a device of its own, but the mount table has that of the whole file system.
fn btrfs_device(path: &Path) -> Option<u64> {
    let directory = File::open(path).ok()?;
    let details = fs::read_to_string(format!("/proc/self/fdinfo/{}", directory.as_raw_fd())).ok()?;
    let mount = details.lines().find_map(|line| line.strip_prefix("mnt_id:"))?;
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    btrfs_device_in(&String::from_utf8_lossy(&mounts), mount.trim())
}

fn btrfs_device_in(mountinfo: &str, mount: &str) -> Option<u64> {
    let line = mountinfo
        .lines()
        .find(|line| line.split(' ').next() == Some(mount))?;
    let (fields, _) = line.split_once(" - btrfs ")?;
    let (major, minor) = fields.split(' ').nth(2)?.split_once(':')?;
    Some(rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subvolumes_share_a_device() {
        let mountinfo = "31 3 0:40 /a /mnt/a rw shared:2 - btrfs /dev/sdb rw,subvolid=256,subvol=/a\n\
                         32 3 0:40 /b /mnt/b rw - btrfs /dev/sdb rw,subvolid=257,subvol=/b\n\
                         33 3 0:44 / /mnt/c rw - btrfs /dev/sdc rw,subvolid=5,subvol=/\n\
                         3 1 8:1 / / rw - ext4 /dev/sda1 rw";
        let devices = ["31", "32", "33", "3"].map(|mount| btrfs_device_in(mountinfo, mount));
        assert_eq!(devices, [Some(40), Some(40), Some(44), None]);
    }
}
