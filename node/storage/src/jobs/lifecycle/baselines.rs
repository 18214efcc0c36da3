//! Narrows a bucket's scan to the keys that can have expired since the last run.
//!
//! Whether a version is expired depends only on the rules, the time and the rows of its key. So until the rules change
//! or the earliest known expiry arrives, a run needs only the keys that were written or already expired.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft::RowWatch;
use raft_types::keys::{CurrentKey, RowKey, VersionKey};
use raft_types::{BucketId, ObjectKey};

use super::scan::{Expired, ExpiryScan, RuleSources};
use crate::metadata::Metadata;

/// A run starts early once newly written keys take this share of the watch.
const EARLY_RUN_AT: f64 = 0.25;

/// What the last run has established. It must be dropped if a run is interrupted.
pub(crate) struct Baselines {
    watch: RowWatch,
    /// How full the last run left the watch.
    left_over: f64,
    last_run: BTreeMap<BucketId, Baseline>,
    this_run: BTreeMap<BucketId, Baseline>,
}

struct Baseline {
    sources: RuleSources,
    prefixes: [Bytes; 2],
    next_due: u64,
}

impl Baselines {
    pub(crate) fn new(metadata: &Metadata) -> Self {
        Self {
            watch: metadata.handle().watch_rows(),
            left_over: 0.0,
            last_run: BTreeMap::new(),
            this_run: BTreeMap::new(),
        }
    }

    /// Whether to run before the written keys overflow the watch, which would cost a full scan. Not if this run would
    /// itself have to scan a bucket in full.
    pub(super) fn wants_early_run(&self, metadata: &Metadata) -> bool {
        if self.watch.fullness() < self.left_over + EARLY_RUN_AT {
            return false;
        }
        let now = metadata.expiry_now().timestamp().0;
        self.last_run.values().all(|baseline| {
            now < baseline.next_due
                && baseline
                    .prefixes
                    .iter()
                    .all(|prefix| self.watch.is_complete(prefix))
        })
    }

    /// Narrows a scan if that is safe. Must precede the view of its first page.
    pub(crate) fn begin_scan(&self, scan: &mut ExpiryScan) {
        let written = self.take_written(scan);
        if let Some(keys) = written
            && let Some(baseline) = self.last_run.get(&scan.bucket)
            && baseline.sources == scan.sources
            && scan.now < baseline.next_due
        {
            scan.narrow(keys, baseline.next_due);
        }
    }

    /// Has the next run check these keys again, because a retention can end without a write.
    pub(crate) fn recheck(&self, scan: &ExpiryScan, expired: &[Expired]) {
        for item in expired {
            let row = CurrentKey {
                bucket: scan.bucket,
                key: item.key.clone(),
            };
            self.watch.mark(&row.to_bytes());
        }
    }

    pub(crate) fn end_scan(&mut self, scan: ExpiryScan) {
        if scan.is_resumed {
            return;
        }
        let baseline = Baseline {
            prefixes: row_prefixes(&scan),
            sources: scan.sources,
            next_due: scan.next_due,
        };
        self.this_run.insert(scan.bucket, baseline);
    }

    /// Also forgets the buckets that are gone or have no rules any more.
    pub(crate) fn end_run(&mut self) {
        self.last_run = std::mem::take(&mut self.this_run);
        let prefixes = self
            .last_run
            .values()
            .flat_map(|baseline| baseline.prefixes.clone());
        self.watch.retain(&prefixes.collect());
        self.left_over = self.watch.fullness();
    }

    fn take_written(&self, scan: &ExpiryScan) -> Option<BTreeSet<ObjectKey>> {
        let [current, versions] = row_prefixes(scan).map(|prefix| self.watch.take(&prefix));
        let mut keys = BTreeSet::new();
        // The full scan reports a key that does not parse.
        for row in current? {
            keys.insert(CurrentKey::parse(&row).ok()?.key);
        }
        for row in versions? {
            keys.insert(VersionKey::parse(&row).ok()?.key);
        }
        Some(keys)
    }
}

fn row_prefixes(scan: &ExpiryScan) -> [Bytes; 2] {
    [
        CurrentKey::with_prefix(scan.bucket, &scan.prefix).lower,
        VersionKey::with_prefix(scan.bucket, &scan.prefix).lower,
    ]
}
