//! The bytes of a body as they arrive.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use tokio::time::{Instant, Sleep, sleep};

use crate::port::BodyError;

/// A raw request body, with checks of its declared length, idle timeout and minimum transfer rate. Only time spent
/// waiting for the client counts, not time spent in the consumer.
#[derive(Debug)]
pub(super) struct Source<B> {
    body: B,
    announced: Option<u64>,
    received: u64,
    idle: Duration,
    silence: Option<Pin<Box<Sleep>>>,
    /// When the current wait for the client began; `None` if the last poll returned data.
    waiting: Option<Instant>,
    pace: Pace,
}

/// Measures the transfer rate over time spent waiting. A client that trickles bytes in either direction never hits the
/// idle timeout, and could hold its connection and the associated resources for days.
#[derive(Debug, Default)]
pub struct Pace {
    waited: Duration,
    bytes: u64,
}

/// Minimum transfer rate of a body, averaged over each idle timeout's worth of waiting. Far below any usable link, yet
/// holding 4,000 connections open at this rate costs a client 1 MB/s.
pub const MIN_BYTES_PER_SECOND: u64 = 256;

/// How many empty frames one poll skips before yielding to other tasks.
const EMPTY_FRAMES: usize = 16;

impl<B> Source<B>
where
    B: Body<Data = Bytes> + Unpin,
{
    pub(super) fn new(body: B, announced: Option<u64>, idle: Duration) -> Self {
        Self {
            body,
            announced,
            received: 0,
            idle,
            silence: None,
            waiting: None,
            pace: Pace::default(),
        }
    }

    /// The next non-empty piece; `None` once the body has ended at its declared length.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BodyError>> {
        for _ in 0..EMPTY_FRAMES {
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
                return self.poll_silence(cx);
            };
            let Some(frame) = frame else {
                let complete = self.announced.is_none_or(|announced| announced == self.received);
                return Poll::Ready(complete.then_some(None).ok_or(BodyError::Incomplete));
            };
            let frame = frame.map_err(|_| BodyError::Disconnected)?;
            // Trailers of HTTP itself say nothing about the payload.
            let Ok(bytes) = frame.into_data() else { continue };
            if bytes.is_empty() {
                continue;
            }
            self.received = self.received.saturating_add(bytes.len() as u64);
            if self.announced.is_some_and(|announced| announced < self.received) {
                return Poll::Ready(Err(BodyError::TooLong));
            }
            let waited = self
                .waiting
                .take()
                .map_or(Duration::ZERO, |since| since.elapsed());
            if self.pace.is_too_slow(waited, bytes.len() as u64, self.idle) {
                return Poll::Ready(Err(BodyError::TimedOut));
            }
            return Poll::Ready(Ok(Some(bytes)));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BodyError>> {
        let silence = self.silence.get_or_insert_with(|| Box::pin(sleep(self.idle)));
        if self.waiting.is_none() {
            let now = Instant::now();
            self.waiting = Some(now);
            silence.as_mut().reset(now + self.idle);
        }
        ready!(silence.as_mut().poll(cx));
        Poll::Ready(Err(BodyError::TimedOut))
    }
}

impl Pace {
    /// Records a wait and the bytes transferred. Once the waits add up to `period`, checks the rate against
    /// [`MIN_BYTES_PER_SECOND`].
    pub fn is_too_slow(&mut self, waited: Duration, bytes: u64, period: Duration) -> bool {
        self.waited = self.waited.saturating_add(waited);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.waited < period {
            return false;
        }
        let Self { waited, bytes } = std::mem::take(self);
        bytes < waited.as_secs().saturating_mul(MIN_BYTES_PER_SECOND)
    }
}
