//! Lists the packed replicas of a directory in key order.

use std::collections::{BinaryHeap, HashSet};

use parking_lot::Mutex;

use super::file::{Access, Pack};
use super::format::{Header, pack_path};
use crate::fs::failure::Failure;
use crate::fs::tree::Tree;
use crate::listing::{Entry, EntryKind};

/// Maximum number of paths that a [`Lister`] remembers.
const REMEMBERED: usize = 1_024;

/// Remembers the packs whose table was complete, so that only the first page of a directory searches their gaps.
#[derive(Debug, Default)]
pub(in crate::fs) struct Lister(Mutex<HashSet<String>>);

impl Lister {
    /// The first `limit` replicas in `packs` whose name sorts after `after`.
    pub(in crate::fs) fn list(
        &self,
        tree: &Tree,
        prefix: &str,
        packs: &[u32],
        after: &str,
        limit: usize,
    ) -> Result<Vec<Entry>, Failure> {
        let mut first = BinaryHeap::new();
        for number in packs {
            for header in self.headers(tree, pack_path(prefix, *number), after.is_empty())? {
                let replica = (header.blob, header.attempt(*number), header.length);
                let is_beyond = first.len() == limit && first.peek().is_some_and(|last| replica > *last);
                if !is_beyond && name(replica.0, replica.1).as_slice() > after.as_bytes() {
                    first.push(replica);
                }
                if first.len() > limit {
                    first.pop();
                }
            }
        }
        let entries = first
            .into_sorted_vec()
            .into_iter()
            .map(|(blob, attempt, length)| Entry {
                key: format!("{prefix}{}", String::from_utf8_lossy(&name(blob, attempt))),
                size: length.into(),
                kind: EntryKind::Object(None),
            });
        Ok(entries.collect())
    }

    fn headers(&self, tree: &Tree, path: String, is_first_page: bool) -> Result<Vec<Header>, Failure> {
        let Some(pack) = Pack::open(tree, &path, Access::Read)? else {
            return Ok(Vec::new());
        };
        let table = pack.table()?;
        if !is_first_page && !table.has_bad_block && self.0.lock().contains(&path) {
            return Ok(table.headers);
        }
        let unindexed = pack.unindexed(&table)?;
        let mut complete = self.0.lock();
        if complete.len() == REMEMBERED {
            complete.clear();
        }
        if unindexed.is_empty() {
            complete.insert(path);
        } else {
            complete.remove(&path);
        }
        Ok([table.headers, unindexed].concat())
    }
}

/// The last segment of an attempt's key.
fn name(blob: u128, attempt: u32) -> [u8; 41] {
    let mut name = [b'-'; 41];
    // Both slices have the exact length.
    let _ = hex::encode_to_slice(blob.to_be_bytes(), &mut name[..32]);
    let _ = hex::encode_to_slice(attempt.to_be_bytes(), &mut name[33..]);
    name
}
