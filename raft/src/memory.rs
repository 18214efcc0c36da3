//! The memory that this process may use, and the rule by which caches and buffers shrink to fit it.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// The least memory in which a node works.
const SMALLEST_MIB: usize = 256;
/// From this limit on, every cache and buffer has its full size.
const FULL_MIB: usize = 512;

static DETECTED: LazyLock<MemoryLimit> = LazyLock::new(|| {
    // The systemd unit hides /proc/meminfo.
    let info = rustix::system::sysinfo();
    let machine = u64::try_from(u128::from(info.totalram) * u128::from(info.mem_unit)).unwrap_or(u64::MAX);
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroup = cgroup_limit(Path::new("/sys/fs/cgroup"), &groups);
    let nomad = nomad_limit(|name| std::env::var(name).ok());
    MemoryLimit(effective_limit(machine, cgroup, nomad))
});

/// A memory limit in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MemoryLimit(pub u64);

impl MemoryLimit {
    /// The lower of the machine's memory and the limit of the cgroup or Nomad task, read once. A simulation does not
    /// depend on either.
    pub fn of_process() -> Self {
        if raft_time::host::simulator().is_some() {
            return Self((FULL_MIB as u64) << 20);
        }
        *DETECTED
    }

    /// `full` from 512 MiB on. Below that, `smallest` per 256 MiB, so that sizes which fit together in 256 MiB fit in
    /// every such limit. A limit below 256 MiB shrinks nothing further, because single requests must still fit.
    pub fn scale(self, smallest: usize, full: usize) -> usize {
        match usize::try_from(self.0 >> 20) {
            Ok(mebibytes) if mebibytes < FULL_MIB => {
                full.min(smallest.div_ceil(SMALLEST_MIB) * mebibytes.max(SMALLEST_MIB))
            }
            _ => full,
        }
    }
}

/// Scales a size to the limit of this process.
pub(crate) fn scaled(smallest: usize, full: usize) -> usize {
    MemoryLimit::of_process().scale(smallest, full)
}

/// Nomad's variables count unless a cgroup is seen to limit the process. Version 1 shows "no limit" as a huge number.
fn effective_limit(machine: u64, cgroup: Option<u64>, nomad: Option<u64>) -> u64 {
    let limit = cgroup.filter(|limit| *limit < machine).or(nomad);
    machine.min(limit.unwrap_or(machine))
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

/// The hard limit of a Nomad task. Nomad's `exec` driver enforces it with a cgroup that the task cannot see.
///
/// Both variables are in MiB. `memory_max` replaces `memory` as the hard limit, and its value -1 means no limit.
fn nomad_limit(variable: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let text = variable("NOMAD_MEMORY_MAX_LIMIT").or_else(|| variable("NOMAD_MEMORY_LIMIT"))?;
    let mebibytes = text.parse::<u64>().ok().filter(|&mebibytes| mebibytes > 0)?;
    mebibytes.checked_mul(1 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nomad_limit_is_the_hard_limit_of_the_task() {
        for (memory, memory_max, limit) in [
            (Some("1024"), None, Some(1_u64 << 30)),
            (Some("1024"), Some("2048"), Some(2 << 30)),
            (Some("1024"), Some("-1"), None),
            (Some("0"), None, None),
            (None, None, None),
        ] {
            let variable = |name: &str| match name {
                "NOMAD_MEMORY_LIMIT" => memory.map(str::to_owned),
                "NOMAD_MEMORY_MAX_LIMIT" => memory_max.map(str::to_owned),
                _ => None,
            };
            assert_eq!(nomad_limit(variable), limit, "{memory:?} {memory_max:?}");
        }
    }

    #[test]
    fn an_unlimited_cgroup_does_not_hide_nomad() {
        assert_eq!(effective_limit(1000, Some(i64::MAX as u64), Some(256)), 256);
        assert_eq!(effective_limit(1000, Some(512), Some(256)), 512);
        assert_eq!(effective_limit(1000, None, None), 1000);
    }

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
