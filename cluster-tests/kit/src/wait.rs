//! Polling and timeouts. The async functions panic when their limit passes, naming `what` they waited for.

use std::time::{Duration, Instant};

/// The limit for a step of an in-process test; far longer than any takes.
pub const SOON: Duration = Duration::from_secs(20);

/// Like [`until_every`], for conditions that depend on another process. The interval grows from 20 to 250 ms, because
/// polls take CPU from that process. To catch a state that passes quickly, use [`until_often`].
pub async fn until<T, F, Fut>(what: &str, limit: Duration, condition: F) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T, String>>,
{
    let interval =
        |waited: Duration| (waited / 4).clamp(Duration::from_millis(20), Duration::from_millis(250));
    poll(what, limit, interval, condition).await
}

/// [`until_every`] with an interval of 20 ms.
pub async fn until_often<T, F, Fut>(what: &str, limit: Duration, condition: F) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T, String>>,
{
    until_every(what, limit, Duration::from_millis(20), condition).await
}

/// [`until_every`] with an interval of 1 ms, for cheap conditions in this process.
pub async fn until_true(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let check = || std::future::ready(condition().then_some(()).ok_or_else(|| "still false".to_owned()));
    until_every(what, limit, Duration::from_millis(1), check).await;
}

/// Polls `condition` until it succeeds. The panic message includes its last error.
pub async fn until_every<T, F, Fut>(what: &str, limit: Duration, interval: Duration, condition: F) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T, String>>,
{
    poll(what, limit, move |_| interval, condition).await
}

async fn poll<T, F, Fut>(
    what: &str,
    limit: Duration,
    interval: impl Fn(Duration) -> Duration,
    mut condition: F,
) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Result<T, String>>,
{
    let begun = Instant::now();
    loop {
        match condition().await {
            Ok(value) => return value,
            Err(seen) => assert!(
                begun.elapsed() < limit,
                "{what} did not happen within {limit:?}: {seen}"
            ),
        }
        let pause = interval(begun.elapsed());
        tokio::time::sleep(pause).await;
    }
}

/// Blocks the thread until `condition` returns a value. Returns `None` once `limit` has passed.
pub fn blocking<T>(
    limit: Duration,
    interval: Duration,
    mut condition: impl FnMut() -> Option<T>,
) -> Option<T> {
    let begun = Instant::now();
    loop {
        let value = condition();
        if value.is_some() || begun.elapsed() >= limit {
            return value;
        }
        std::thread::sleep(interval);
    }
}

/// Waits for `step`.
pub async fn within<T>(what: &str, limit: Duration, step: impl Future<Output = T>) -> T {
    match tokio::time::timeout(limit, step).await {
        Ok(value) => value,
        Err(_) => panic!("{what} did not happen within {limit:?}"),
    }
}

/// [`within`] with the limit [`SOON`].
pub fn soon<T>(step: impl Future<Output = T>) -> impl Future<Output = T> {
    within("a step of the test", SOON, step)
}
