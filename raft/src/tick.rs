//! A shared clock for polling loops.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Sleeps until the next multiple of `interval`, counted from the same instant in the whole process. Loops that poll
/// this way share their wake-ups, which cost an idle node more than the work that follows them.
///
/// The sleep may be shorter than `interval`, so it cannot serve as a backoff.
pub fn next_tick(interval: Duration) -> Sleep {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let origin = *ORIGIN;
    let now = Instant::now();
    let since_tick = now.saturating_duration_since(origin).as_nanos() % interval.as_nanos().max(1);
    sleep_until(now + (interval - Duration::from_nanos(since_tick as u64)))
}
