//! Job that keeps the keyring on the backends in sync with the keys in the metadata.

use tokio::sync::watch;

use super::{JobError, Shared, next_turn};

pub(super) async fn run(shared: Shared, mut stopped: watch::Receiver<bool>) {
    while next_turn(&mut stopped, shared.times.tick).await {
        if !shared.metadata.leads() {
            continue;
        }
        if let Err(error) = shared.keys.keep_keyring().await {
            JobError::from(error).report("keyring");
        }
    }
}
