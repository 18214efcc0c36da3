//! The doubles that replace the disk cache of simulated nodes. Like a disk, a double outlasts its node's restarts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use node_storage::replicas::MemoryChunks;

/// Small, so that entries are evicted.
#[cfg(debug_assertions)]
const CAPACITY: u64 = 8 << 20;

thread_local! {
    /// By node name. A simulation runs on one thread.
    static STORES: RefCell<BTreeMap<String, Arc<MemoryChunks>>> = RefCell::default();
}

/// Gives a node a double from its next start on.
#[cfg(debug_assertions)]
pub(super) fn install(node: &str) {
    let store = Arc::new(MemoryChunks::new(CAPACITY));
    STORES.with_borrow_mut(|stores| stores.insert(node.to_owned(), store));
}

pub(in crate::assembly) fn of_node(node: &str) -> Option<Arc<MemoryChunks>> {
    STORES.with_borrow(|stores| stores.get(node).cloned())
}
