//! Polls a backend attach or drain until it completes. The operation runs in the cluster regardless of this client.

use std::time::Duration;

use api_admin::proto::{Backend, BackendState, Drain, ListBackendsRequest, ListDrainsRequest, Retirement};
use api_admin::{AdminConnection, CallError, Error};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use signal_hook::consts::SIGINT;
use signal_hook::low_level::emulate_default_handler;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::output;
use crate::table::{bytes, span};

/// Poll interval: half the leader's report interval.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The shortest poll interval of [`Follower::eager`].
const EAGER_INTERVAL: Duration = Duration::from_millis(25);
/// Interval between progress lines when there is no terminal for a progress bar.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// How long to keep polling without a leader; covers many elections.
const WITHOUT_LEADER: Duration = Duration::from_secs(60);

/// Grows with the time that an operation has taken, so that polling prolongs it by about a hundredth.
fn poll_interval(elapsed: Duration, shortest: Duration) -> Duration {
    (elapsed / 100).clamp(shortest, LOOK_EVERY)
}

/// Waits until every reachable node can use the backend.
pub(crate) async fn attachment(node: &AdminConnection, name: &str, limit: Duration) -> Result<(), CallError> {
    let began = Instant::now();
    loop {
        let backend = newest(node, name).await?;
        if matches!(backend.state(), BackendState::Active | BackendState::Draining)
            && backend.unusable_from.is_empty()
        {
            return Ok(());
        }
        if began.elapsed() >= limit {
            return Err(CallError::Said(Error::Late(format!(
                "not every node has read the identity of backend {name} yet: `status` shows which nodes, and \
                 their logs show why"
            ))));
        }
        sleep(poll_interval(began.elapsed(), EAGER_INTERVAL)).await;
    }
}

/// Polls a long operation and shows its progress: as a bar on a terminal, otherwise as a line now and then.
pub(crate) struct Follower {
    bar: ProgressBar,
    next_line: Instant,
    began: Instant,
    shortest_interval: Duration,
}

impl Follower {
    pub(crate) fn new() -> Self {
        let style =
            ProgressStyle::with_template("{bar:24} {msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::new(0)
            .with_style(style)
            .with_finish(ProgressFinish::AndClear);
        Self {
            bar,
            next_line: Instant::now(),
            began: Instant::now(),
            shortest_interval: LOOK_EVERY,
        }
    }

    /// Polls more often at first, for an operation whose end is visible without the leader's next report.
    pub(crate) fn eager() -> Self {
        Self {
            shortest_interval: EAGER_INTERVAL,
            ..Self::new()
        }
    }

    fn interval(&self, elapsed: Duration) -> Duration {
        poll_interval(elapsed, self.shortest_interval)
    }

    /// Calls `get` after the poll interval, and again while there is no leader.
    pub(crate) async fn poll<T>(
        &self,
        mut get: impl AsyncFnMut() -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let began = Instant::now();
        loop {
            sleep(self.interval(self.began.elapsed())).await;
            match get().await {
                Err(CallError::Said(Error::Unavailable(_))) if began.elapsed() < WITHOUT_LEADER => {}
                result => return result,
            }
        }
    }

    /// Prints a message on a line of its own, above the bar.
    pub(crate) fn note(&self, message: &str) {
        self.bar.suspend(|| eprintln!("holdfast: {message}"));
    }

    pub(crate) fn show(&mut self, total: u64, left: u64, line: String) {
        self.bar.set_length(total);
        self.bar.set_position(total.saturating_sub(left));
        if self.bar.is_hidden() && Instant::now() >= self.next_line {
            eprintln!("holdfast: {line}");
            self.next_line = Instant::now() + LINE_EVERY;
        }
        self.bar.set_message(line);
    }
}

/// From now on, Ctrl-C on a terminal prints `note`. The process still dies of the signal, so a calling script stops too.
pub(crate) fn note_on_interrupt(note: String) {
    if output::is_terminal()
        && let Ok(mut interrupt) = signal(SignalKind::interrupt())
    {
        tokio::spawn(async move {
            if interrupt.recv().await.is_some() {
                eprintln!("\nholdfast: {note}");
                // This fails only for an unknown signal.
                let _ = emulate_default_handler(SIGINT);
            }
        });
    }
}

/// Makes a repeatable call at once, and again while the cluster is unavailable.
pub(crate) async fn retried<T>(
    mut call: impl AsyncFnMut() -> Result<tonic::Response<T>, tonic::Status>,
) -> Result<T, CallError> {
    let mut first_failure = None;
    loop {
        let result = call().await.map_err(CallError::from);
        let is_transient = matches!(result, Err(CallError::Said(Error::Unavailable(_))));
        if !is_transient || first_failure.get_or_insert_with(Instant::now).elapsed() >= WITHOUT_LEADER {
            return result.map(tonic::Response::into_inner);
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Repeats `step` until the machine or disk is retired, and shows the progress.
pub(crate) async fn retirement(
    mut step: impl AsyncFnMut() -> Result<tonic::Response<Retirement>, CallError>,
) -> Result<(), CallError> {
    let mut follower = Follower::new();
    loop {
        let progress = follower.poll(&mut step).await?.into_inner();
        if progress.done {
            return Ok(());
        }
        let line = progress_line(
            progress.replicas_left,
            progress.bytes_left,
            progress.remaining_ms,
            &progress.waits_for,
        );
        follower.show(progress.bytes, progress.bytes_left, line);
    }
}

/// Shows the progress of a drain until it has reached its goal.
pub(crate) async fn drain(node: &AdminConnection, name: &str) -> Result<(), CallError> {
    let mut follower = Follower::new();
    loop {
        let drains = follower.poll(async || drains(node).await).await?;
        let drain = drains.iter().find(|drain| drain.backend == name);
        let Some(drain) = drain.filter(|drain| drain.removes || drain.replicas_left > 0) else {
            break;
        };
        let line = progress_line(
            drain.replicas_left,
            drain.bytes_left,
            drain.remaining_ms,
            &drain.waits_for,
        );
        follower.show(drain.bytes, drain.bytes_left, line);
    }
    drop(follower);
    match newest(node, name).await?.state() {
        BackendState::Draining => eprintln!("holdfast: backend {name} is drained and holds no replicas"),
        BackendState::Removed => eprintln!(
            "holdfast: backend {name} is removed and can be deleted from the settings. Its second sweep is \
             skipped, so a write that arrives late is not cleaned up"
        ),
        _ => {
            return Err(CallError::Said(Error::Changed(format!(
                "the drain of backend {name} was cancelled"
            ))));
        }
    }
    Ok(())
}

/// Every backend that was ever attached, in attachment order.
pub(crate) async fn backends(node: &AdminConnection) -> Result<Vec<Backend>, CallError> {
    let list = node.admin().list_backends(ListBackendsRequest {}).await?;
    Ok(list.into_inner().backends)
}

pub(crate) async fn drains(node: &AdminConnection) -> Result<Vec<Drain>, CallError> {
    let list = node.admin().list_drains(ListDrainsRequest {}).await?;
    Ok(list.into_inner().drains)
}

/// Returns the newest backend with this name; names can be reused after a removal.
async fn newest(node: &AdminConnection, name: &str) -> Result<Backend, CallError> {
    let found = backends(node)
        .await?
        .into_iter()
        .rfind(|backend| backend.name == name);
    found.ok_or_else(|| CallError::Said(Error::NotFound(format!("there is no backend {name}"))))
}

pub(crate) fn progress_line(
    replicas: u64,
    stored: u64,
    remaining_ms: Option<u64>,
    waits_for: &[String],
) -> String {
    let mut parts = vec![format!("{replicas} replicas ({}) left", bytes(stored))];
    parts.extend(
        remaining_ms
            .filter(|left| *left > 0)
            .map(|left| format!("about {}", span(left))),
    );
    parts.extend_from_slice(waits_for);
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eager_polling_backs_off() {
        let intervals = |follower: Follower| {
            [0, 10, 3600].map(|seconds| follower.interval(Duration::from_secs(seconds)).as_millis())
        };
        assert_eq!(intervals(Follower::eager()), [25, 100, 250]);
        assert_eq!(intervals(Follower::new()), [250; 3]);
    }
}
