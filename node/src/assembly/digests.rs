//! Computes and logs a digest of the replicated state, for comparing nodes.

use std::sync::Arc;

use parking_lot::Mutex;
use raft::View;

/// Computes digests on a blocking thread, one at a time.
#[derive(Debug, Clone, Default)]
pub(super) struct Digests(Arc<Mutex<()>>);

impl Digests {
    /// Hashes the whole view in the background and logs the digest. The view stays open until the thread finishes.
    pub(super) fn log(&self, view: View) {
        let busy = Arc::clone(&self.0);
        raft_time::spawn_blocking(move || {
            let Some(_one) = busy.try_lock() else {
                tracing::warn!("a state digest is already being computed");
                return;
            };
            match view.digest() {
                Ok((index, state)) => {
                    let digest = hex::encode(state.digest.0);
                    let rows: u64 = state.rows.values().sum();
                    tracing::info!(state_index = index, state_digest = %digest, rows, "computed state digest");
                }
                Err(error) => {
                    tracing::error!(
                        error = &error as &dyn std::error::Error,
                        "cannot compute state digest"
                    );
                }
            }
        });
    }
}
