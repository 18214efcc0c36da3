//! Checksums the whole state at a log position that all nodes share.
//!
//! The position is an entry without commands, which every release applies as a no-op. Reading the state also finds
//! damaged blocks that no request has touched.

use std::sync::Arc;
use std::time::Duration;

use raft_time::Age as _;
use tokio::sync::watch;

use super::tasks::INTERVAL;
use crate::MetadataHandle;
use crate::consensus::Proposal;
use crate::log::batch::CommandBatch;
use crate::network::wire::StateChecksum;
use crate::tick::next_tick;

/// States are also compared this long after a node has started.
const AFTER_BOOT: Duration = Duration::from_secs(60);

/// The scan pauses after this many rows, which leaves most of a core and of the disk to requests.
const ROWS_PER_PAUSE: u32 = 10_000;
const PAUSE: Duration = Duration::from_millis(20);

pub(super) fn start(handle: &MetadataHandle) {
    let (sender, receiver) = watch::channel(Duration::ZERO);
    tokio::spawn(compute(handle.clone(), sender));
    tokio::spawn(request(handle.clone(), receiver));
}

/// Appends the entries while this node leads. A single node only looks for damage, and needs no entry.
async fn request(handle: MetadataHandle, scan_time: watch::Receiver<Duration>) {
    let shared = handle.shared();
    let mut last = raft_time::monotonic();
    let mut checked_boot = None;
    loop {
        next_tick(INTERVAL).await;
        let boot = shared.health.known.lock().peers.last_boot;
        let is_after_boot = checked_boot != Some(boot) && boot.age() >= AFTER_BOOT;
        let rest = shared.health.timing.digest_rest(*scan_time.borrow());
        // Rounded to the nearest tick.
        if !is_after_boot && last.age() + INTERVAL / 2 < rest {
            continue;
        }
        last = raft_time::monotonic();
        checked_boot = Some(boot);
        if !shared.has_peers() {
            shared.state.set_checkpoint_view();
        } else if shared.leads_with_quorum() {
            let entry = Proposal(CommandBatch::default().to_bytes());
            // After a failure, the next interval is the retry.
            let _ = shared.raft.client_write_ff(entry, None).await;
        }
    }
}

async fn compute(handle: MetadataHandle, scan_time: watch::Sender<Duration>) {
    let shared = handle.shared();
    // Dropped with this task, which stops the scan.
    let running = Arc::new(());
    loop {
        next_tick(INTERVAL).await;
        let Some(view) = shared.state.take_checkpoint_view() else {
            continue;
        };
        let index = view.applied_index();
        let running = Arc::downgrade(&running);
        let mut rows = 0;
        let goes_on = move || {
            rows = (rows + 1) % ROWS_PER_PAUSE;
            // The simulator runs blocking work on its only thread.
            if rows == 0 && raft_time::host::simulator().is_none() {
                std::thread::sleep(PAUSE);
            }
            running.strong_count() > 0
        };
        let began = raft_time::monotonic();
        let scan = raft_time::spawn_blocking(move || view.checksum(goes_on));
        match scan.await {
            Ok(Ok(Some(value))) => {
                shared.health.known.lock().checksum = Some(StateChecksum { index, value });
                scan_time.send_replace(began.age());
            }
            Ok(Err(error)) => tracing::error!(%error, "cannot checksum the metadata"),
            Ok(Ok(None)) | Err(_) => {}
        }
    }
}
