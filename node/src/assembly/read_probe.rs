//! Checks whether reads can be served, by probing the same path as a client read.
//!
//! Local state cannot tell: a follower that has lost contact still knows a leader, and a partitioned leader
//! does not know that it was deposed.

use std::time::Duration;

use node_server::telemetry::names;
use node_storage::metadata::Metadata;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Probe interval. Each probe costs as much as one read.
const INTERVAL: Duration = Duration::from_millis(750);
/// Probe timeout. Covers an election, and with the interval makes a node that is cut off unready within five seconds.
const LIMIT: Duration = Duration::from_secs(4);
/// Delay after a failed probe. Short, because the probe has already waited unless it was rejected immediately.
const AGAIN: Duration = Duration::from_millis(100);

/// Probes periodically until dropped.
#[derive(Debug)]
pub(super) struct ReadProbe {
    answered: watch::Receiver<bool>,
    asking: JoinHandle<()>,
}

impl ReadProbe {
    /// Starts probing. Reads are assumed to be available until a probe fails.
    pub(super) fn start(metadata: Metadata) -> Self {
        let (answers, answered) = watch::channel(true);
        let asking = tokio::spawn(async move {
            loop {
                let answered = metadata.can_serve_reads(LIMIT).await;
                metrics::gauge!(names::QUORUM).set(u8::from(answered));
                let changed =
                    answers.send_if_modified(|before| std::mem::replace(before, answered) != answered);
                match (changed, answered) {
                    (true, true) => tracing::info!("reads are available again"),
                    (true, false) => {
                        tracing::warn!(
                            "reads are unavailable: there is no leader, or this node is far behind it"
                        );
                    }
                    (false, _) => {}
                }
                sleep(if answered { INTERVAL } else { AGAIN }).await;
            }
        });
        Self { answered, asking }
    }

    /// Stops probing and waits until the task has released its metadata handle.
    pub(super) async fn end(&self) {
        self.asking.abort();
        while !self.asking.is_finished() {
            tokio::task::yield_now().await;
        }
    }

    /// Whether the last probe succeeded.
    pub(super) fn is_answered(&self) -> bool {
        *self.answered.borrow()
    }
}

impl Drop for ReadProbe {
    fn drop(&mut self) {
        self.asking.abort();
    }
}
