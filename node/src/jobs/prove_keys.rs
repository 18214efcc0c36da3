//! Confirms to the cluster that this node can unwrap bucket keys created by other nodes.

use std::time::Duration;

use tokio::sync::watch;

use super::{JobError, Shared, next_turn};

/// How often: the first upload into a bucket waits for it on every node.
const INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn run(shared: Shared, mut stopped: watch::Receiver<bool>) {
    let mut seen = None;
    while next_turn(&mut stopped, INTERVAL).await {
        match shared.keys.prove_pending(seen).await {
            Ok(revision) => seen = Some(revision),
            Err(error) => JobError::from(error).report("prove"),
        }
    }
}
