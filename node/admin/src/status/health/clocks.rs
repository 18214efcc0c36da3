//! Problems of cluster time and the expiry clock.

use std::time::Duration;

use node_common::findings::Code;
use node_common::human::{moment, span};
use node_storage::metadata::ClockReading;
use raft::TOLERANCE;
use raft_machine::{Fault, queries};
use raft_types::Feature;

use super::Findings;

/// A shorter lead of the expiry clock matters only if it blocks a rewind: agreed time soon reaches it.
const MAX_LEAD: Duration = Duration::from_mins(10);
/// A restart alone can cost an hour, because an idle cluster saves the expiry clock that rarely.
const ORDINARY_LAG: Duration = Duration::from_hours(2);

impl Findings<'_> {
    pub(super) fn clocks(&mut self) -> Result<(), Fault> {
        let clocks = self.service.metadata.read_clocks()?;
        self.health.expiry_lag_ms = notable_lag(&clocks);
        let ahead = queries::clock(self.view)?.0.saturating_sub(clocks.agreed.0);
        if let Some(what) = expiry_problem(&clocks, Duration::from_millis(ahead)) {
            self.add(Code::ExpiryClockOff, what);
        }
        if Duration::from_millis(ahead) > 2 * TOLERANCE {
            let upgrade = if queries::has_feature(self.view, Feature::ClockRewind)? {
                ""
            } else {
                ", and run `holdfast admin cluster upgrade finalize` so that it can return"
            };
            let what = format!(
                "cluster time is {} ahead, so new objects get future timestamps; check the clock of every node{upgrade}",
                span(ahead)
            );
            self.add(Code::ClusterTimeAhead, what);
        }
        Ok(())
    }
}

/// A lag, in milliseconds, that explains late expiry but ends without an admin.
fn notable_lag(clocks: &ClockReading) -> Option<u64> {
    let millis = clocks.agreed.0.saturating_sub(clocks.expiry.0);
    let lag = Duration::from_millis(millis);
    (lag > ORDINARY_LAG && lag < ClockReading::MAX_LAG).then_some(millis)
}

fn expiry_problem(clocks: &ClockReading, cluster_time_lead: Duration) -> Option<String> {
    let lag = clocks.agreed.0.saturating_sub(clocks.expiry.0);
    let lead = clocks.expiry.0.saturating_sub(clocks.agreed.0);
    let blocks_rewind = lead > 0 && cluster_time_lead > ClockReading::TOLERATED_LEAD;
    let state = if Duration::from_millis(lag) >= ClockReading::MAX_LAG {
        format!("{} behind, so data and keys expire late", span(lag))
    } else if blocks_rewind || Duration::from_millis(lead) > MAX_LEAD {
        format!("{} ahead, so cluster time cannot return", span(lead))
    } else {
        return None;
    };
    let remedy = if clocks.clocks_agree && clocks.agreed >= ClockReading::EARLIEST {
        format!(
            "if it is now {}, run `holdfast admin cluster confirm-time`, otherwise correct the nodes' clocks",
            moment(clocks.agreed.0)
        )
    } else {
        "correct the nodes' clocks".to_owned()
    };
    Some(format!("the expiry clock is {state}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK: u64 = 7 * 24 * 60;

    /// Takes minutes after `EARLIEST`.
    fn reading(agreed: u64, expiry: u64, clocks_agree: bool) -> ClockReading {
        let at = |minutes: u64| ClockReading::EARLIEST.plus_millis(minutes * 60_000);
        ClockReading {
            agreed: at(agreed),
            clocks_agree,
            expiry: at(expiry),
            stored: None,
        }
    }

    #[test]
    fn only_a_long_gap_of_agreeing_clocks_asks_for_confirmation() {
        for (agreed, expiry, clocks_agree, expected) in [
            (WEEK - 1, 0, true, None),
            (WEEK, 0, true, Some(true)),
            (WEEK, 0, false, Some(false)),
            (0, 10, true, None),
            (0, 11, true, Some(true)),
        ] {
            let problem = expiry_problem(&reading(agreed, expiry, clocks_agree), Duration::ZERO);
            assert_eq!(problem.map(|text| text.contains("confirm-time")), expected);
        }
    }

    #[test]
    fn any_lead_that_blocks_a_rewind_asks_for_confirmation() {
        let problem = |expiry| expiry_problem(&reading(0, expiry, true), Duration::from_hours(2));
        assert_eq!(problem(0), None);
        assert!(problem(1).unwrap().contains("confirm-time"));
    }

    #[test]
    fn a_lag_above_two_hours_is_noted_unless_it_is_a_problem() {
        for (lag, expected) in [(120, None), (121, Some(121 * 60_000)), (WEEK, None)] {
            assert_eq!(notable_lag(&reading(lag, 0, true)), expected);
        }
    }
}
