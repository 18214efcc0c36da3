//! Spaces log files so that they fit the monthly request budgets. Waiting saves no bytes, so other budgets do not count.

use std::ops::Range;
use std::sync::Arc;

use node_backend::Operation;
use node_backend::meter::cost;
use node_storage::replicas::{AttachedBackend, Backends};
use raft_machine::Fault;
use raft_types::BackendId;
use raft_types::records::Counts;

use super::position::Position;
use super::shipper::Shipper;

const DAY_MS: u64 = 86_400_000;
/// Unused allowance is saved for this long, so that occasional changes do not wait.
const BURST_MS: u64 = DAY_MS / 4;
/// Backups may use this much of a budget, however low `housekeeping.share` is.
const LEAST_SHARE: f64 = 0.01;

impl Shipper {
    /// The backends that get the next file, each with the mean time between files that its budgets allow, in
    /// milliseconds.
    pub(super) fn spacings(&self) -> Result<Vec<(Arc<AttachedBackend>, u64)>, Fault> {
        let mut spacings = Vec::new();
        for target in self.targets()?.into_iter().take(self.copies()) {
            let spacing = spacing_on(&self.backends, &target, self.now_ms())?;
            spacings.push((target, spacing));
        }
        Ok(spacings)
    }

    /// The spacing of the log, which the tightest budget sets.
    pub(super) fn spacing(&self) -> Result<u64, Fault> {
        let spacings = self.spacings()?.into_iter();
        Ok(spacings.map(|(_, spacing)| spacing).max().unwrap_or(0))
    }

    /// Shortens the wait for the next log file after a budget was raised. Returns whether `position` changed.
    ///
    /// A holder that is down or spent is no target now, but its budget still counts.
    pub(super) fn shorten_wait(&self, position: &mut Position) -> Result<bool, Fault> {
        let now = self.now_ms();
        if position.is_affordable(now) {
            return Ok(false);
        }
        let mut longest = self.spacing()?;
        for id in &position.holders {
            let Some(holder) = self.backends.get(BackendId(*id)) else {
                return Ok(false);
            };
            longest = longest.max(spacing_on(&self.backends, &holder, now)?);
        }
        let latest = now.saturating_add(longest);
        let is_too_late = position.affordable_ms > latest;
        if is_too_late {
            position.affordable_ms = latest;
        }
        Ok(is_too_late)
    }

    /// The names of the backends that get only the spaced log.
    pub(super) fn delayed_backends(&self) -> Result<Vec<String>, Fault> {
        Ok(without_interim_files(&self.spacings()?))
    }
}

fn without_interim_files(spacings: &[(Arc<AttachedBackend>, u64)]) -> Vec<String> {
    let of_log = spacings.iter().map(|(_, own)| *own).max().unwrap_or(0);
    spacings
        .iter()
        .filter(|(_, own)| *own > 0 && interim_spacing(*own, of_log).is_none())
        .map(|(target, _)| target.backend.name().to_string())
        .collect()
}

/// The spacing of the interim files that a backend can afford in addition to the log. `None` unless its `own` spacing
/// allows at least twice as many files as the log has.
pub(super) fn interim_spacing(own: u64, of_log: u64) -> Option<u64> {
    let own = own.min(DAY_MS);
    let of_log = of_log.min(DAY_MS);
    (of_log > 0 && 2 * own <= of_log).then(|| own * of_log / (of_log - own))
}

/// A token bucket, kept as the time at which it holds a token again. Returns that time after one more file. No change
/// waits for more than a day.
pub(super) fn after_file(affordable_ms: u64, spacing: u64, now: u64) -> u64 {
    if spacing == 0 {
        return 0;
    }
    affordable_ms.clamp(now.saturating_sub(BURST_MS), now) + spacing.min(DAY_MS)
}

/// A time that is more than a day ahead comes from a wrong clock.
pub(super) fn is_reached(affordable_ms: u64, now: u64) -> bool {
    !(now + 1..=now + DAY_MS).contains(&affordable_ms)
}

/// The requests for one copy of a file: the read of the marker, and the write.
pub(super) fn file_cost() -> Counts {
    cost(Operation::Get, 0) + cost(Operation::Put, 0)
}

/// Like [`Shipper::spacing`], for one backend.
pub(super) fn spacing_on(backends: &Backends, target: &AttachedBackend, now: u64) -> Result<u64, Fault> {
    let share = backends.policy().maintenance.housekeeping_share;
    let account = backends.usage().account(target.backend.name());
    let settings = account.settings();
    let month = settings.billing.period(settings.billing.month_at(now));
    let committed = account.this_month()?.unwrap_or_default().committed;
    let mut longest = 0;
    for limit in settings.budgets.iter().map(|budget| budget.limit) {
        let per_request = spacing(limit.max, limit.used(&committed), share, &month, now);
        longest = longest.max(limit.used(&file_cost()) * per_request);
    }
    Ok(longest)
}

/// Spreads the share over the month, and at most half of what is left over the rest of it.
fn spacing(limit: u64, used: u64, share: f64, month: &Range<u64>, now: u64) -> u64 {
    let allowance = (limit as f64 * share.max(LEAST_SHARE)) as u64;
    let by_share = (month.end - month.start) / allowance.max(1);
    let by_rest = month.end.saturating_sub(now) / (limit.saturating_sub(used) / 2).max(1);
    by_share.max(by_rest)
}

impl Position {
    /// The names of the holders whose request budgets make them wait for the next log file.
    pub fn delayed_holders(&self, backends: &Backends, now: u64) -> Result<Vec<String>, Fault> {
        let mut spacings = Vec::new();
        for holder in self.holders.iter().filter_map(|id| backends.get(BackendId(*id))) {
            let spacing = spacing_on(backends, &holder, now)?;
            spacings.push((holder, spacing));
        }
        Ok(without_interim_files(&spacings))
    }

    pub(super) fn charge(&mut self, spacing: u64, now: u64) {
        self.affordable_ms = after_file(self.affordable_ms, spacing, now);
    }

    pub(super) fn is_affordable(&self, now: u64) -> bool {
        is_reached(self.affordable_ms, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files of a month with a change every 30 s, and the longest time between two.
    fn busy_month(limit: u64, used_by_others: u64) -> (u64, u64) {
        let month = DAY_MS..31 * DAY_MS;
        let mut position = Position::default();
        let mut times = Vec::new();
        for now in month.clone().step_by(30_000) {
            if position.is_affordable(now) {
                times.push(now);
                position.charge(
                    spacing(limit, used_by_others + times.len() as u64, 0.05, &month, now),
                    now,
                );
            }
        }
        let ends = times[1..].iter().chain([&month.end]);
        (
            times.len() as u64,
            ends.zip(&times).map(|(end, start)| end - start).max().unwrap(),
        )
    }

    #[test]
    fn backups_stretch_to_fit_their_share() {
        assert_eq!(busy_month(9_000_000, 0), (86_400, 30_000));
        let (files, longest) = busy_month(900_000, 0);
        assert!((45_000..45_500).contains(&files), "{files}");
        assert_eq!(longest, 60_000);
    }

    #[test]
    fn interim_files_take_what_the_log_leaves_of_a_budget() {
        assert_eq!(interim_spacing(100, 600), Some(120));
        assert_eq!(interim_spacing(300, 600), Some(600));
        assert_eq!(interim_spacing(301, 600), None);
        assert_eq!(interim_spacing(0, 0), None);
    }

    #[test]
    fn the_reserve_of_a_spent_budget_lasts_the_month() {
        let (files, longest) = busy_month(900_000, 895_500);
        assert!(files < 4_500 && longest <= 20 * 60_000, "{files} {longest}");
    }
}
