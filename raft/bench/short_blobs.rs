//! Benchmark: time to find the next thousand under-replicated blobs.

use std::time::{Duration, Instant};

use raft::MetadataHandle;
use raft_machine::queries;
use raft_types::records::WorkKind;

use crate::Failure;

const PAGE: usize = 1_000;
const PAGES: usize = 11;

/// Blobs that have to be short: each page is read once, so that none is found in a cache for having been read.
pub(crate) const SHORT: u64 = (PAGE * PAGES) as u64;

/// The median over the pages.
pub(crate) struct Search {
    /// To find the blobs in the work index.
    pub(crate) found: Duration,
    /// That, and to read the row of each, as repair does before it copies.
    pub(crate) with_rows: Duration,
}

pub(crate) fn search(handle: &MetadataHandle) -> Result<Search, Failure> {
    let mut found = Vec::new();
    let mut with_rows = Vec::new();
    let mut after = None;
    for _ in 0..PAGES {
        let begun = Instant::now();
        let view = handle.local_view();
        let rows = queries::work(&view, WorkKind::Missing, after, PAGE)?;
        found.push(begun.elapsed());
        if rows.len() != PAGE {
            return Err(format!("{} short blobs were found instead of {PAGE}", rows.len()).into());
        }
        for (blob, _) in rows {
            if !queries::blob(&view, blob)?.is_some_and(|record| record.short) {
                return Err(format!("blob {blob} has a work row and is not short").into());
            }
            after = Some(blob);
        }
        with_rows.push(begun.elapsed());
    }
    found.sort_unstable();
    with_rows.sort_unstable();
    Ok(Search {
        found: found[PAGES / 2],
        with_rows: with_rows[PAGES / 2],
    })
}
