//! Follows what is mounted at the paths of this node's directories.

use node_backend::Backend;
use node_backend::disk::{DiskServer, LocalDisk};
use node_storage::jobs::request_recheck;
use node_storage::metadata::Metadata;
use node_storage::replicas::{Backends, was_removed};
use raft_types::BackendName;

/// Notices that another directory is at a disk's path. Waits for as long as the disk hangs.
pub(super) async fn check(disk: &LocalDisk, metadata: &Metadata, backends: &Backends) {
    disk.compare_with_path().await;
    accept_change(disk, metadata).await;
    if disk.pending_change().is_some() && backends.takes_writes(disk.name()) {
        reread_identity(backends, disk.name()).await;
    }
}

/// Admits writes to a changed directory that has the right identity. It may be a copy that lacks recent writes, so its
/// check is requested first.
pub(super) async fn accept_change(disk: &LocalDisk, metadata: &Metadata) {
    let Some(change) = disk.pending_change() else {
        return;
    };
    if disk.is_verified().await && request_recheck(metadata, disk.name()).await {
        disk.accept(change);
        tracing::warn!(backend = %disk.name(), "the backend's directory has changed; using the new one, which has its identity");
    }
}

/// The guard keeps the result, and the next attempt to attach reports it.
pub(super) async fn reread_identity(backends: &Backends, name: &BackendName) {
    for attached in backends.all() {
        if **attached.backend.name() == *name {
            let _ = attached.check_identity().await;
        }
    }
}

/// Closes the directories of removed backends, so that they can be unmounted.
pub(super) fn close_removed(disks: &DiskServer, metadata: &Metadata) {
    for name in disks.names() {
        // Other readers of the metadata report a failure.
        if was_removed(metadata, &name).unwrap_or(false) {
            disks.close(&name);
        }
    }
}
