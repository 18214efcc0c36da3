//! Checks whether reads can be served, by probing the same path as a client read.
//!
//! Local state cannot tell: a follower that has lost contact still knows a leader, and a partitioned leader
//! does not know that it was deposed.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::metadata::Metadata;

/// How often it is asked. Costs what one more read does.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long an answer may take: several elections, after which a request has waited too long as well.
const LIMIT: Duration = Duration::from_secs(5);
/// Pause after a read that was not answered, which has waited itself, unless it was refused at once.
const AGAIN: Duration = Duration::from_millis(100);

/// Keeps asking until it is dropped.
#[derive(Debug)]
pub(super) struct ReadProbe {
    answered: watch::Receiver<bool>,
    asking: JoinHandle<()>,
}

impl ReadProbe {
    /// Starts with a node whose reads are answered.
    pub(super) fn start(metadata: Metadata) -> Self {
        let (answers, answered) = watch::channel(true);
        let asking = tokio::spawn(async move {
            loop {
                let answered = metadata.answers_reads(LIMIT).await;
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

    /// Stops asking. Nothing of it holds the metadata when this returns.
    pub(super) async fn end(&self) {
        self.asking.abort();
        while !self.asking.is_finished() {
            tokio::task::yield_now().await;
        }
    }

    /// Whether the last read was answered.
    pub(super) fn is_answered(&self) -> bool {
        *self.answered.borrow()
    }
}

impl Drop for ReadProbe {
    fn drop(&mut self) {
        self.asking.abort();
    }
}
