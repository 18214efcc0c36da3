//! Refuses exports into the `/tmp` and `/var/tmp` of systemd's `PrivateTmp`, which are deleted when the service stops.

use node_backend::plain::Location;

use crate::base::error::Error;

pub(super) async fn check_target(target: &Location) -> Result<(), Error> {
    // A system without this file has no systemd.
    let mountinfo = raft_time::host::fs(std::fs::read, "/proc/self/mountinfo").await;
    if is_private(target, &String::from_utf8_lossy(&mountinfo.unwrap_or_default())) {
        return Err(Error::Refused(format!(
            "{target} is in systemd's PrivateTmp, which is deleted when the service stops; export to a directory \
             outside /tmp and /var/tmp, and add it to ReadWritePaths with `systemctl edit holdfast`"
        )));
    }
    Ok(())
}

fn is_private(target: &Location, mountinfo: &str) -> bool {
    let Some(path) = target.local_path() else {
        return false;
    };
    let mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let source = fields.nth(3)?;
        let mount_point = fields.next()?.replace("\\040", " ");
        path.starts_with(&mount_point)
            .then_some((mount_point.len(), source))
    });
    // The deepest mount applies, and the last of several at one mount point.
    mounts
        .max_by_key(|(length, _)| *length)
        .is_some_and(|(_, source)| source.contains("/systemd-private-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTINFO: &str = "\
20 1 8:1 / / ro - ext4 /dev/sda1 rw
21 20 0:30 / /tmp rw - tmpfs tmpfs rw
22 21 0:30 /systemd-private-1f-holdfast.service-Ab/tmp /tmp rw - tmpfs tmpfs rw
23 20 8:1 /var/tmp/systemd-private-1f-holdfast.service-Cd/tmp /var/tmp rw - ext4 /dev/sda1 rw
24 23 8:17 / /var/tmp/usb\\040disk rw - ext4 /dev/sdb1 rw
";

    #[test]
    fn only_private_mounts_are_refused() {
        for (root, prefix, expected) in [
            ("file://localhost/tmp", "", true),
            ("file://localhost/var/tmp/out", "", true),
            ("file://localhost/var", "tmp/out/", true),
            ("file://localhost/var/tmp2", "", false),
            ("file://localhost/var/tmp/usb disk", "", false),
            ("s3://provider.test/tmp", "", false),
        ] {
            let target = Location::new(root, prefix);
            assert_eq!(is_private(&target, MOUNTINFO), expected, "{target}");
        }
    }
}
