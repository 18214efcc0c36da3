//! What takes up space and how to free it, for every message about a shortage.

use std::cmp::Reverse;

use node_common::human::bytes;
use node_storage::node_report::DiskSpace;
use node_storage::replicas::{KeptReplicas, SpaceSplit};
use node_storage::rows;
use raft::View;
use raft_machine::{Fault, history, queries};

pub(crate) const FREE_HISTORY: &str = "see `holdfast admin buckets history show`, and free them with `holdfast admin \
    buckets history set BUCKET --window LENGTH` or `holdfast admin snapshots delete BUCKET NAME`";
pub(crate) const FREE_UPLOADS: &str =
    "abort abandoned ones with an S3 client, or set cleanup_queue.multipart_stale_timeout";
pub(crate) const FREE_GARBAGE: &str =
    "see `holdfast admin backends garbage`, and start a pass with `holdfast admin jobs run collect`";
/// After a later backup, a rebuild that starts from it takes these replicas for failed writes.
pub(crate) const FREE_KEPT_REPLICAS: &str = "if the cluster was rolled back, stop it and recover its later writes with `holdfast \
    rebuild --no-backup`, and otherwise delete them with `holdfast admin jobs run sweep`";

/// The logical bytes of all buckets. A backend's counters do not tell these kinds apart.
#[derive(Default)]
pub(crate) struct SpaceUse {
    objects: u64,
    history: u64,
    pub(crate) uploads: u64,
    /// The stored bytes of the replicas without a row that sweeps have kept.
    kept: u64,
}

impl SpaceUse {
    pub(crate) fn read(view: &View) -> Result<Self, Fault> {
        let mut sum = Self::default();
        for (bucket, _) in queries::buckets_after(view, None, usize::MAX)? {
            let counters = queries::bucket_counters(view, bucket)?;
            sum.objects = sum.objects.saturating_add(counters.bytes);
            sum.uploads = sum.uploads.saturating_add(counters.part_bytes);
        }
        for row in rows::histories(view) {
            let (bucket, record) = row?;
            let retained = history::retained_bytes(view, bucket, &record)?;
            sum.history = sum.history.saturating_add(retained);
        }
        sum.kept = KeptReplicas::in_cluster(view)?.bytes;
        Ok(sum)
    }

    /// A sentence to append for each kind of data, the largest first. `garbage` is that of the full backends.
    pub(crate) fn remedies(&self, garbage: u64) -> String {
        let mut kinds = [
            (
                self.objects,
                "The cluster's objects hold",
                "delete objects that you do not need",
            ),
            (
                self.history,
                "Deleted objects in the cluster's history hold",
                FREE_HISTORY,
            ),
            (
                self.uploads,
                "The cluster's incomplete multipart uploads hold",
                FREE_UPLOADS,
            ),
            (garbage, "Garbage holds", FREE_GARBAGE),
            (
                self.kept,
                "Replicas that no metadata refers to hold",
                FREE_KEPT_REPLICAS,
            ),
        ];
        kinds.sort_by_key(|(size, ..)| Reverse(*size));
        let present = kinds.into_iter().filter(|(size, ..)| *size > 0);
        let sentences: Vec<_> = present
            .map(|(size, kind, remedy)| format!(". {kind} {}: {remedy}", bytes(size)))
            .collect();
        sentences.concat()
    }

    /// The resource that a full disk lacks, its largest consumer, and the remedy for that one.
    pub(crate) fn explain_disk(&self, disk: DiskSpace, split: SpaceSplit) -> String {
        if disk.lacks_inodes {
            return "no inodes left for objects; see `df -i`, and remove other files from that file system or \
                    add storage".to_owned();
        }
        let reserve = disk.free_reserve();
        let data = split.stored.saturating_add(split.garbage);
        let others = [
            (
                split.other.saturating_sub(reserve),
                "other files on its file system use",
                "move them",
            ),
            (reserve, "the reserve takes", "lower disk_reserve"),
            (split.backups, "metadata backups use", "shorten backup.retention"),
            (disk.preallocated, "uploads in progress use", "wait for them"),
        ];
        let cause = match others.into_iter().max().filter(|(size, ..)| *size > data) {
            Some((size, consumer, remedy)) => format!("{consumer} {}; {remedy} or add storage", bytes(size)),
            None => format!(
                "its replicas use {}; free space or add storage{}",
                bytes(data),
                self.remedies(split.garbage)
            ),
        };
        format!("{} left for objects; {cause}", bytes(disk.usable))
    }
}
