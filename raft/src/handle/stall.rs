//! Bounds the wait for a task on the Raft runtime, whose timers stop while a log write hangs.

use std::time::Duration;

use tokio::task::JoinHandle;

/// Lets the task's own timeout, which has the more specific error, fire first.
const MARGIN: Duration = Duration::from_secs(2);

/// Waits for a task that times out by itself after `limit`. An overdue task is aborted.
pub(super) async fn join<T>(limit: Duration, mut task: JoinHandle<T>) -> Result<T, String> {
    let Ok(joined) = tokio::time::timeout(limit.saturating_add(MARGIN), &mut task).await else {
        task.abort();
        return Err("this node's Raft thread is blocked; check the disk of its data directory".to_owned());
    };
    joined.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_overdue_task_is_aborted() {
        let (done, finished) = tokio::sync::oneshot::channel();
        let task = tokio::spawn(async move {
            tokio::time::sleep(2 * MARGIN).await;
            done.send(())
        });
        assert!(join(Duration::ZERO, task).await.unwrap_err().contains("blocked"));
        assert!(finished.await.is_err());
    }
}
