//! Decides from recent requests whether the provider is down.

use std::time::{Duration, Instant};

use raft_time::Age as _;

/// After this many failures in a row the provider counts as down, until a request succeeds or for `DOWN_FOR`.
const FAILURES: usize = 5;
const DOWN_FOR: Duration = Duration::from_secs(15);

/// What a request shows about the provider.
pub(crate) enum Outcome {
    Success,
    /// Throttled, or sent to the wrong region. Another process would fare no better.
    Declined,
    /// A server error for this bucket and key. Each counts once, so that one hot or broken key is no outage.
    ServerError(String),
    NoResponse,
    BadCredentials,
}

impl Outcome {
    /// The `reason` label of a failure.
    pub(crate) fn reason(&self) -> Option<&'static str> {
        match self {
            Self::Success => None,
            Self::BadCredentials => Some("denied"),
            Self::Declined | Self::ServerError(_) | Self::NoResponse => Some("unavailable"),
        }
    }
}

/// The failures since the last success.
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// At most `FAILURES`, with the path of each server error.
    failures: Vec<Option<String>>,
    last_failure: Option<Instant>,
}

impl Health {
    pub(crate) fn record(&mut self, outcome: Outcome) {
        let path = match outcome {
            Outcome::Success => return self.failures.clear(),
            Outcome::Declined => return,
            Outcome::ServerError(path) => Some(path),
            Outcome::NoResponse | Outcome::BadCredentials => None,
        };
        self.last_failure = Some(raft_time::monotonic());
        if self.failures.len() < FAILURES && (path.is_none() || !self.failures.contains(&path)) {
            self.failures.push(path);
        }
    }

    pub(crate) fn is_down(&self) -> bool {
        self.failures.len() == FAILURES && self.last_failure.is_some_and(|last| last.age() < DOWN_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_down_after(outcome: fn(usize) -> Outcome) -> bool {
        let mut health = Health::default();
        for nth in 0..10 {
            health.record(outcome(nth));
        }
        health.is_down()
    }

    #[test]
    fn one_hot_key_is_no_outage() {
        assert!(!is_down_after(|_| Outcome::Declined));
        assert!(!is_down_after(|_| Outcome::ServerError("hot".to_owned())));
        assert!(is_down_after(|nth| Outcome::ServerError(nth.to_string())));
        assert!(is_down_after(|_| Outcome::NoResponse));
        assert!(!is_down_after(|nth| if nth == 7 {
            Outcome::Success
        } else {
            Outcome::NoResponse
        }));
    }
}
