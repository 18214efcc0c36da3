//! Sizes the memory budget for bodies.

use std::fs;
use std::path::Path;

use node_config::NodeConfig;

const LARGEST_DEFAULT: u64 = 1 << 30;

/// `server.body_memory`. If it is unset, its default grows to half of the memory that the process may use.
pub(super) fn size(config: &NodeConfig) -> u64 {
    let configured = config.server.body_memory;
    if config.settings().has_body_memory || raft_time::host::simulator().is_some() {
        return configured;
    }
    // The systemd unit hides /proc/meminfo.
    let info = rustix::system::sysinfo();
    let machine = u64::try_from(u128::from(info.totalram) * u128::from(info.mem_unit)).unwrap_or(u64::MAX);
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = cgroup_limit(Path::new("/sys/fs/cgroup"), &groups).unwrap_or(machine);
    (machine.min(limit) / 2).clamp(configured, LARGEST_DEFAULT)
}

/// The lowest memory limit of these cgroups, of version 2 or 1, and their ancestors.
fn cgroup_limit(root: &Path, groups: &str) -> Option<u64> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let (mount, group, name) = match line.split_once(":/") {
            Some(("0:", group)) => ("", group, "memory.max"),
            Some((kind, group)) if kind.ends_with(":memory") => ("memory", group, "memory.limit_in_bytes"),
            _ => continue,
        };
        let ancestors = Path::new(group).ancestors();
        files.extend(ancestors.map(|group| root.join(mount).join(group).join(name)));
    }
    let texts = files.iter().filter_map(|file| fs::read_to_string(file).ok());
    texts.filter_map(|text| text.trim().parse::<u64>().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("slice/memory.max", "700\n"),
            ("slice/unit/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        for (groups, limit) in [
            ("0::/slice/unit\n", Some(700)),
            ("3:cpu:/slice\n2:memory:/docker/1\n", Some(500)),
            ("0::/\n", None),
        ] {
            assert_eq!(cgroup_limit(root.path(), groups), limit, "{groups}");
        }
    }
}
