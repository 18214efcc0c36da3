//! Cache of directories whose entries are known to be durable across power loss.

use std::collections::HashSet;
use std::mem;

use parking_lot::Mutex;

/// Paths per generation, at about 100 bytes each. An epoch has 256 directories per group, so several epochs and groups
/// fit. A larger cache would save only an occasional fsync.
const GENERATION: usize = 4_096;

/// The directories, relative to the root, whose entries this process has synced in their parents. Eviction is always
/// safe: an evicted path is synced again.
#[derive(Debug, Default)]
pub(super) struct DurableFolders(Mutex<Generations>);

/// A two-generation cache. A lookup promotes an entry from `old` to `young`.
#[derive(Debug, Default)]
struct Generations {
    young: HashSet<Box<str>>,
    old: HashSet<Box<str>>,
}

impl DurableFolders {
    /// Whether this directory's entry has been synced. Always true for the root.
    pub(super) fn contains(&self, path: &str) -> bool {
        if path.is_empty() {
            return true;
        }
        let mut generations = self.0.lock();
        if generations.young.contains(path) {
            return true;
        }
        let Some(known) = generations.old.take(path) else {
            return false;
        };
        generations.insert(known);
        true
    }

    /// Records that this directory's entry has been synced.
    pub(super) fn insert(&self, path: &str) {
        self.0.lock().insert(path.into());
    }

    /// Evicts a directory and its descendants.
    pub(super) fn forget(&self, path: &str) {
        let mut generations = self.0.lock();
        if path.is_empty() {
            *generations = Generations::default();
            return;
        }
        generations.young.retain(|known| !is_at_or_below(known, path));
        generations.old.retain(|known| !is_at_or_below(known, path));
    }
}

fn is_at_or_below(known: &str, path: &str) -> bool {
    known
        .strip_prefix(path)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Generations {
    fn insert(&mut self, path: Box<str>) {
        if self.young.len() >= GENERATION {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgetting_a_folder_forgets_what_is_below_and_nothing_beside() {
        let folders = DurableFolders::default();
        for path in ["a", "a/b", "a/b/c", "a/bc", "ab"] {
            folders.insert(path);
        }
        folders.forget("a/b");
        assert!(folders.contains("a"));
        assert!(!folders.contains("a/b"));
        assert!(!folders.contains("a/b/c"));
        assert!(folders.contains("a/bc"));
        assert!(folders.contains("ab"));
        folders.forget("");
        assert!(!folders.contains("a"));
        assert!(folders.contains(""));
    }

    #[test]
    fn what_is_used_is_remembered_and_memory_is_bounded() {
        let folders = DurableFolders::default();
        folders.insert("hot");
        for number in 0..10 * GENERATION {
            assert!(folders.contains("hot"), "{number}");
            folders.insert(&format!("cold/{number}"));
        }
        assert!(!folders.contains("cold/0"));
        let generations = folders.0.lock();
        assert!(generations.young.len() + generations.old.len() <= 2 * GENERATION);
    }
}
