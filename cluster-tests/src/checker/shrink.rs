//! Shrinks a violation to a minimal counterexample.

use crate::checker::Limits;
use crate::checker::search::{Finding, search};
use crate::checker::window::{Key, Window};
use crate::history::Moment;

/// Configurations looked at to make a violation smaller, all in all: some seconds.
const WORK: u64 = 4_000_000;
/// Configurations looked at to judge one part. What needs more does not count as a violation.
const WORK_OF_A_PART: u64 = 500_000;
/// Configurations of one part kept at once. A part may begin with every value that was ever written.
const CONFIGURATIONS: usize = 50_000;
/// Events that are walked past at the cost of one configuration.
const EVENTS_PER_WORK: u64 = 16;

/// Makes a violation smaller, at a bounded cost: what is left when that is spent is one, too.
#[derive(Debug)]
pub(super) struct Shrinker<'a> {
    key: &'a Key,
    configurations: usize,
    /// Work that is left.
    left: u64,
}

impl<'a> Shrinker<'a> {
    pub(super) fn new(key: &'a Key, limits: &'a Limits) -> Self {
        Self {
            key,
            configurations: limits.configurations.min(CONFIGURATIONS),
            left: limits.work.min(WORK),
        }
    }

    /// The smallest part without an order, where the search for one of the whole ended at `failed`: no
    /// operation can be taken away from it, and it can neither begin later nor end earlier.
    pub(super) fn smallest(mut self, failed: Option<Moment>) -> Window {
        let mut window = Window::whole();
        window.until = failed;
        if !self.violates(&window) {
            // A search goes by all that is known of a key: it has failed at what an answer long after
            // forbids. What lies far before that answer goes first, since it costs most to walk through.
            window.until = None;
            self.begin_late(&mut window);
            self.end_early(&mut window, failed);
        }
        self.begin_late(&mut window);
        self.ease(&mut window);
        self.begin_late(&mut window);
        window
    }

    fn end_early(&mut self, window: &mut Window, failed: Option<Moment>) {
        let mut ends = self.key.ends();
        ends.retain(|end| *end >= failed);
        let until = |end: &Option<Moment>| Window {
            until: *end,
            ..window.clone()
        };
        let too_early = ends.partition_point(|end| !self.violates(&until(end)));
        window.until = ends.get(too_early).copied().flatten();
    }

    fn begin_late(&mut self, window: &mut Window) {
        let mut begins = self.key.begins();
        begins.retain(|begin| *begin > window.from && window.until.is_none_or(|until| *begin <= Some(until)));
        let from = |begin: &Option<Moment>| Window {
            from: *begin,
            ..window.clone()
        };
        let early_enough = begins.partition_point(|begin| self.violates(&from(begin)));
        if let Some(last) = early_enough.checked_sub(1) {
            window.from = begins[last];
        }
    }

    /// Takes away what can be, in halves first and one by one in the end.
    fn ease(&mut self, window: &mut Window) {
        let mut size = self.key.binding(window).len().div_ceil(2);
        while size > 0 {
            let mut taken = false;
            for part in self.key.binding(window).chunks(size) {
                let mut less = window.clone();
                less.eased.extend(part);
                if self.violates(&less) {
                    *window = less;
                    taken = true;
                }
            }
            // One by one until nothing can be taken: what had to stay at first may have become needless.
            if size > 1 || !taken {
                size /= 2;
            }
        }
    }

    fn violates(&mut self, window: &Window) -> bool {
        if self.left == 0 {
            return false;
        }
        let problem = self.key.problem(window);
        let limits = Limits {
            configurations: self.configurations,
            work: self.left.min(WORK_OF_A_PART),
        };
        let (finding, cost) = search(&problem, &limits);
        let walked = problem.events.len() as u64 / EVENTS_PER_WORK;
        self.left = self.left.saturating_sub(cost.work + walked);
        matches!(finding, Finding::NoOrder(_))
    }
}
