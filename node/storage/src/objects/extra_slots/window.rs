//! A congestion window: how many extra transfers a provider, and the link to it, have shown that they can take.
//!
//! It starts closed, so a dead provider gets only the requests of the regular slots. As in TCP's slow start, successes
//! open it exponentially. A failure halves it, and a slow transfer closes it by one. After either it grows gently, so
//! that it stays near the rate at which the provider throttles or the link is full.

use std::time::Duration;

use tokio::time::Instant;

/// The most transfers: 240 a second at a round trip of 200 ms, even if each copy needs four requests.
pub(super) const MAX_SIZE: usize = 192;

/// The size is counted in quarters of a transfer.
const ONE: usize = 4;

/// Growth per success, which makes the window eight times as large in each round. On a narrow link, one round may
/// then take eight times [`SLOW`], which must stay well below the default `server.backend_timeout`.
const FAST_GROWTH: usize = 7 * ONE;

/// Growth per success after congestion: a quarter in each round.
const GENTLE_GROWTH: usize = 1;

/// A small transfer that takes longer has waited in a queue, and more transfers would only lengthen that.
const SLOW: Duration = Duration::from_secs(2);

/// How long congestion keeps the growth gentle, and how long an unused window stays open.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) in_flight: usize,
    quarters: usize,
    succeeded_at: Option<Instant>,
    congested_at: Option<Instant>,
}

impl Window {
    pub(super) fn size(&self, now: Instant) -> usize {
        if is_recent(self.succeeded_at, now) {
            self.quarters / ONE
        } else {
            0
        }
    }

    pub(super) fn is_full(&self, now: Instant) -> bool {
        self.in_flight >= self.size(now)
    }

    pub(super) fn succeed(&mut self, took: Duration, now: Instant) {
        if !is_recent(self.succeeded_at, now) {
            self.quarters = 0;
        }
        self.succeeded_at = Some(now);
        if took > SLOW {
            self.quarters = self.quarters.saturating_sub(ONE);
            self.congested_at = Some(now);
            return;
        }
        let growth = if is_recent(self.congested_at, now) {
            GENTLE_GROWTH
        } else {
            FAST_GROWTH
        };
        self.quarters = (self.quarters + growth).min(MAX_SIZE * ONE);
    }

    pub(super) fn fail(&mut self, now: Instant) {
        self.quarters /= 2;
        self.congested_at = Some(now);
    }
}

fn is_recent(event: Option<Instant>, now: Instant) -> bool {
    event.is_some_and(|at| now < at + REMEMBERED_FOR)
}
