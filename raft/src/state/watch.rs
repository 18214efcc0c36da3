//! Collects the keys of written rows in memory, so that a job can recheck those instead of repeating a scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

/// The memory of one watch: enough for about 90,000 short keys.
const MEMORY_LIMIT: usize = 16 << 20;
/// The memory of a key beyond its length: spare capacity, reference count and tree node.
const KEY_OVERHEAD: usize = 160;

/// Reports which rows were written or deleted under some key prefixes. Unlike an effect, a write is never lost silently.
#[derive(Debug)]
pub struct RowWatch(Arc<Mutex<Prefixes>>);

#[derive(Debug, Default)]
struct Prefixes {
    /// No prefix starts with another.
    written: BTreeMap<Bytes, Written>,
    memory: usize,
}

#[derive(Debug, Default)]
struct Written {
    keys: BTreeSet<Bytes>,
    memory: usize,
}

/// All watches of a store.
#[derive(Debug, Default)]
pub(crate) struct Watches(Mutex<Vec<Weak<Mutex<Prefixes>>>>);

impl RowWatch {
    /// The keys written under `prefix` since the previous call for it. A view taken afterwards has these writes, and a
    /// later call reports every write that it lacks.
    ///
    /// `None` means that any row may have changed: this is the first call, the keys outgrew the memory limit, a snapshot
    /// was installed, or an overlapping prefix was watched meanwhile.
    pub fn take(&self, prefix: &Bytes) -> Option<BTreeSet<Bytes>> {
        let mut prefixes = self.0.lock();
        let keys = prefixes.remove(prefix);
        if keys.is_none() {
            prefixes.retain(|other| !other.starts_with(prefix) && !prefix.starts_with(other));
        }
        prefixes.written.insert(prefix.clone(), Written::default());
        keys
    }

    /// The used share of the memory limit, from 0 to 1.
    pub fn fullness(&self) -> f64 {
        self.0.lock().memory as f64 / memory_limit() as f64
    }

    /// Whether [`take`](Self::take) would return keys for this prefix.
    pub fn is_complete(&self, prefix: &Bytes) -> bool {
        self.0.lock().written.contains_key(prefix)
    }

    /// Treats a row as written.
    pub fn mark(&self, key: &Bytes) {
        self.0.lock().record(key);
    }

    /// Stops watching all other prefixes.
    pub fn retain(&self, wanted: &BTreeSet<Bytes>) {
        self.0.lock().retain(|prefix| wanted.contains(prefix));
    }
}

fn memory_limit() -> usize {
    crate::memory::scaled(2 << 20, MEMORY_LIMIT)
}

impl Prefixes {
    fn record(&mut self, key: &Bytes) {
        if let Some((prefix, written)) = self.written.range_mut::<Bytes, _>(..=key).next_back()
            && key.starts_with(prefix)
            && written.keys.insert(key.clone())
        {
            written.memory += key.len() + KEY_OVERHEAD;
            self.memory += key.len() + KEY_OVERHEAD;
        }
        if self.memory > memory_limit() {
            let largest = self.written.iter().max_by_key(|(_, written)| written.memory);
            if let Some(prefix) = largest.map(|(prefix, _)| prefix.clone()) {
                self.remove(&prefix);
            }
        }
    }

    fn remove(&mut self, prefix: &Bytes) -> Option<BTreeSet<Bytes>> {
        let written = self.written.remove(prefix)?;
        self.memory -= written.memory;
        Some(written.keys)
    }

    fn retain(&mut self, is_wanted: impl Fn(&Bytes) -> bool) {
        self.written.retain(|prefix, _| is_wanted(prefix));
        self.memory = self.written.values().map(|written| written.memory).sum();
    }
}

impl Watches {
    pub(crate) fn add(&self) -> RowWatch {
        let watch = RowWatch(Arc::default());
        let mut watches = self.0.lock();
        watches.retain(|watch| watch.strong_count() > 0);
        watches.push(Arc::downgrade(&watch.0));
        watch
    }

    /// Must follow the publication of the rows, or a job could take a key and then read its old row.
    pub(super) fn record(&self, keys: &[Bytes]) {
        for watch in self.0.lock().iter().filter_map(Weak::upgrade) {
            let mut prefixes = watch.lock();
            for key in keys {
                prefixes.record(key);
            }
        }
    }

    /// Reports that any row may have changed.
    pub(super) fn invalidate(&self) {
        for watch in self.0.lock().iter().filter_map(Weak::upgrade) {
            *watch.lock() = Prefixes::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(watch: &RowWatch, prefix: &'static str) -> Option<usize> {
        watch.take(&Bytes::from(prefix)).map(|keys| keys.len())
    }

    #[test]
    fn reports_each_key_once() {
        let watches = Watches::default();
        let watch = watches.add();
        assert_eq!(count(&watch, "b"), None);
        watches.record(&["a", "b", "b1", "b1", "c"].map(Bytes::from));
        assert_eq!(count(&watch, "b"), Some(2));
        assert_eq!(count(&watch, "b"), Some(0));
    }

    #[test]
    fn overflow_drops_the_busiest_prefix() {
        let watch = Watches::default().add();
        count(&watch, "a");
        count(&watch, "b");
        watch.mark(&Bytes::from("a1"));
        watch.mark(&Bytes::from(vec![b'b'; MEMORY_LIMIT]));
        assert_eq!(count(&watch, "a"), Some(1));
        assert_eq!(count(&watch, "b"), None);
        assert_eq!(watch.0.lock().memory, 0);
    }

    #[test]
    fn overlapping_prefixes_replace_each_other() {
        let watch = Watches::default().add();
        for prefix in ["a", "ab", "a", "ab"] {
            assert_eq!(count(&watch, prefix), None);
        }
    }
}
