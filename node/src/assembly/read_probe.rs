//! Checks whether reads can be served, by probing the same path as a client read.
//!
//! Local state cannot tell: a follower that has lost contact still knows a leader, and a partitioned leader
//! does not know that it was deposed.

use std::time::Duration;

use node_common::names;
use node_storage::jobs::{BackgroundTask, BackgroundTasks, StepError, next_tick};
use node_storage::metadata::Metadata;
use tokio::sync::watch;
use tokio::time::sleep;

/// Probe interval. Each probe costs as much as one read.
const INTERVAL: Duration = Duration::from_millis(750);
/// Probe timeout. Covers an election, and with the interval makes a node that is cut off unready within five seconds.
const LIMIT: Duration = Duration::from_secs(4);
/// Delay after a failed probe. Short, because the probe has already waited unless it was rejected immediately.
const AGAIN: Duration = Duration::from_millis(100);

/// The result of the latest probe.
#[derive(Debug)]
pub(super) struct ReadProbe {
    answered: watch::Receiver<bool>,
}

impl ReadProbe {
    /// Probes until `tasks` shuts down. Reads are assumed to be available until a probe fails.
    pub(super) fn start(metadata: Metadata, tasks: &mut BackgroundTasks) -> Self {
        let (answers, answered) = watch::channel(true);
        tasks.spawn(ProbeReads { metadata, answers });
        Self { answered }
    }

    /// Whether the last probe succeeded.
    pub(super) fn is_answered(&self) -> bool {
        *self.answered.borrow()
    }
}

struct ProbeReads {
    metadata: Metadata,
    answers: watch::Sender<bool>,
}

impl BackgroundTask for ProbeReads {
    const NAME: &'static str = "read-probe";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        let answered = *self.answers.borrow();
        if answered {
            next_tick(INTERVAL).await;
        } else {
            sleep(AGAIN).await;
        }
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let answered = self.metadata.can_serve_reads(LIMIT).await;
        metrics::gauge!(names::QUORUM).set(u8::from(answered));
        let was_answered = self.answers.send_replace(answered);
        if answered && !was_answered {
            tracing::info!("reads are available again");
        } else if !answered && was_answered {
            tracing::warn!("reads are unavailable: there is no leader, or this node is far behind it");
        }
        Ok(())
    }
}
