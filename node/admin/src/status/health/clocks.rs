//! Problems of cluster time and the expiry clock.

use std::time::Duration;

use node_common::human::{moment, span};
use node_storage::metadata::ClockReading;
use raft::TOLERANCE;
use raft_machine::{Fault, queries};
use raft_types::current::Feature;

use super::Findings;

/// An expiry clock with a shorter lead is not worth an admin's attention: agreed time soon reaches it.
const MAX_LEAD: Duration = Duration::from_mins(10);

impl Findings<'_> {
    pub(super) fn clocks(&mut self) -> Result<(), Fault> {
        let clocks = self.service.metadata.read_clocks()?;
        self.problems.extend(expiry_problem(&clocks));
        let ahead = queries::clock(self.view)?.0.saturating_sub(clocks.agreed.0);
        if Duration::from_millis(ahead) > 2 * TOLERANCE {
            let upgrade = if queries::has_feature(self.view, Feature::ClockRewind)? {
                ""
            } else {
                ", and run `holdfast admin cluster upgrade finalize` so that it can return"
            };
            self.problems.push(format!(
                "cluster time is {} ahead, so new objects get future timestamps; check the clock of every node{upgrade}",
                span(ahead)
            ));
        }
        Ok(())
    }
}

fn expiry_problem(clocks: &ClockReading) -> Option<String> {
    let lag = clocks.agreed.0.saturating_sub(clocks.expiry.0);
    let lead = clocks.expiry.0.saturating_sub(clocks.agreed.0);
    let state = if Duration::from_millis(lag) >= ClockReading::MAX_LAG {
        format!("{} behind, so data and keys expire late", span(lag))
    } else if Duration::from_millis(lead) > MAX_LEAD {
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

    #[test]
    fn only_a_long_gap_of_agreeing_clocks_asks_for_confirmation() {
        let week = 7 * 24 * 60;
        let at = |minutes: u64| ClockReading::EARLIEST.plus_millis(minutes * 60_000);
        for (agreed, expiry, clocks_agree, expected) in [
            (week - 1, 0, true, None),
            (week, 0, true, Some(true)),
            (week, 0, false, Some(false)),
            (0, 10, true, None),
            (0, 11, true, Some(true)),
        ] {
            let problem = expiry_problem(&ClockReading {
                agreed: at(agreed),
                clocks_agree,
                expiry: at(expiry),
                stored: None,
            });
            assert_eq!(problem.map(|text| text.contains("confirm-time")), expected);
        }
    }
}
