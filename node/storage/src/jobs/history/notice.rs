//! The warning that precedes an eviction for a repair or drain. It outlasts a reboot, and starts over under a new leader.

use std::time::{Duration, Instant};

const NOTICE: Duration = Duration::from_hours(6);

/// How long a completed notice stays valid without need: longer than repair backs off between two batches.
const VALID_FOR: Duration = Duration::from_hours(2);

#[derive(Default)]
pub(super) struct Notice {
    /// The start and the fence of the running notice.
    running: Option<(Instant, u64)>,
    /// The last use and the fence of the completed one.
    completed: Option<(Instant, u64)>,
}

impl Notice {
    /// Continues the warning. Returns the log index up to which removed versions have had the full notice.
    pub(super) fn give(&mut self, now: Instant, applied: u64) -> Option<u64> {
        self.completed.take_if(|(used, _)| now > *used + VALID_FOR);
        let (start, fence) = *self.running.get_or_insert((now, applied));
        if now >= start + NOTICE {
            self.completed = Some((now, fence));
            self.running = Some((now, applied));
        }
        let (used, fence) = self.completed.as_mut()?;
        *used = now;
        Some(*fence)
    }

    #[cfg(test)]
    pub(super) fn skip(&mut self) {
        self.running.as_mut().unwrap().0 -= NOTICE;
    }

    pub(super) fn withdraw(&mut self) {
        self.running = None;
    }

    pub(super) fn warning(&self, now: Instant) -> Option<String> {
        let (start, _) = self.running?;
        let minutes = (start + NOTICE)
            .saturating_duration_since(now)
            .as_secs()
            .div_ceil(60);
        let effect = match self.completed {
            Some(_) => "is being shortened".to_owned(),
            None => format!("will be shortened in {}h {}m", minutes / 60, minutes % 60),
        };
        Some(format!(
            "a repair or drain lacks space, so history {effect}; bring absent backends back, add space, or keep a \
             bucket's history with `holdfast admin buckets history set BUCKET --window DURATION --protected`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_removal_gets_six_hours_of_notice() {
        let start = Instant::now();
        let mut notice = Notice::default();
        let give = |notice: &mut Notice, hour: u64| notice.give(start + Duration::from_hours(hour), hour);
        for hour in 0..13 {
            assert_eq!(give(&mut notice, hour), (hour / 6 * 6).checked_sub(6));
        }
        notice.withdraw();
        assert_eq!(give(&mut notice, 13), Some(6));
        notice.withdraw();
        assert_eq!(give(&mut notice, 20), None);
    }
}
