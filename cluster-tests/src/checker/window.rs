//! Windows: parts of a key's history that can be checked on their own.
//!
//! A window imposes weaker constraints than the whole history, so a violation in the window is a violation of the
//! history. The register may start with any value that was written, and an operation that extends beyond the window
//! may have taken effect outside it. A window is also stricter than any window inside it, so its bounds can be
//! found by binary search.

use std::collections::BTreeSet;

use crate::checker::Limits;
use crate::checker::cost::Cost;
use crate::checker::meaning::{Effect, Meaning};
use crate::checker::problem::{Problem, Start, Step};
use crate::checker::search::{Finding, search};
use crate::history::{Moment, Operation, Value};

/// Operations that mean something, of one key.
#[derive(Debug)]
pub(super) struct Key {
    steps: Vec<Step>,
    /// Of each step, which operation it is.
    operations: Vec<usize>,
}

/// A part of a key's history.
#[derive(Debug, Clone)]
pub(super) struct Window {
    /// Where it begins; `None`: with the history.
    pub(super) from: Option<Moment>,
    /// The last answer in it; `None`: that of the history.
    pub(super) until: Option<Moment>,
    /// Steps that are asked for less than they say: reads for nothing, and writes to have taken effect
    /// at any time or never.
    pub(super) eased: BTreeSet<usize>,
}

impl Window {
    pub(super) fn whole() -> Self {
        Self {
            from: None,
            until: None,
            eased: BTreeSet::new(),
        }
    }
}

impl Key {
    pub(super) fn new(operations: &[&Operation]) -> Self {
        let mut key = Self {
            steps: Vec::new(),
            operations: Vec::new(),
        };
        for (index, operation) in operations.iter().enumerate() {
            if let Some(meaning) = Meaning::of(operation) {
                key.operations.push(index);
                key.steps.push(Step {
                    meaning,
                    invoked: Some(operation.invoked),
                    returned: operation.returned(),
                    certain: operation.returned().is_some(),
                });
            }
        }
        key
    }

    /// Looks for an order of all of it.
    pub(super) fn search(&self, limits: &Limits) -> (Finding, Cost) {
        search(&Problem::new(&self.steps, &Start::Empty), limits)
    }

    /// When its answers came, in order.
    pub(super) fn ends(&self) -> Vec<Option<Moment>> {
        let mut ends: Vec<Option<Moment>> = self.steps.iter().map(|step| step.returned).collect();
        ends.retain(Option::is_some);
        ends.sort_unstable();
        ends
    }

    /// When its operations were sent, in order.
    pub(super) fn begins(&self) -> Vec<Option<Moment>> {
        let mut begins: Vec<Option<Moment>> = self.steps.iter().map(|step| step.invoked).collect();
        begins.sort_unstable();
        begins
    }

    /// The steps that must take place within a part.
    pub(super) fn binding(&self, window: &Window) -> Vec<usize> {
        let steps = 0..self.steps.len();
        steps.filter(|number| self.is_binding(*number, window)).collect()
    }

    /// The operations that a part is about: those that must take place within it.
    pub(super) fn core(&self, window: &Window) -> Vec<usize> {
        let binding = self.binding(window).into_iter();
        binding.map(|number| self.operations[number]).collect()
    }

    fn is_binding(&self, number: usize, window: &Window) -> bool {
        let step = &self.steps[number];
        step.invoked >= window.from && self.is_over(number, window)
    }

    /// Whether a step must be over within the part.
    fn is_over(&self, number: usize, window: &Window) -> bool {
        let ends_inside = |returned| window.until.is_none_or(|until| returned <= until);
        self.steps[number].returned.is_some_and(ends_inside) && !window.eased.contains(&number)
    }

    /// A part, made ready for the search.
    pub(super) fn problem(&self, window: &Window) -> Problem {
        let mut steps = Vec::new();
        let mut written = BTreeSet::new();
        for (number, step) in self.steps.iter().enumerate() {
            let comes_later = window.until.is_some_and(|until| step.invoked > Some(until));
            if comes_later {
                continue;
            }
            let reaches_in = step.returned.is_none_or(|returned| Some(returned) >= window.from);
            let since_before = step.invoked < window.from || window.eased.contains(&number);
            if since_before {
                written.extend(step.meaning.writes());
            }
            let binding = self.is_binding(number, window);
            if !reaches_in || (!binding && step.meaning.effect == Effect::Nothing) {
                continue;
            }
            steps.push(Step {
                meaning: step.meaning,
                invoked: step.invoked.filter(|_| !since_before),
                returned: step.returned.filter(|_| self.is_over(number, window)),
                certain: binding,
            });
        }
        Problem::new(&steps, &Self::start(window, written))
    }

    fn start(window: &Window, written: BTreeSet<Value>) -> Start {
        match window.from {
            None => Start::Empty,
            Some(_) => Start::AnyOf(written),
        }
    }
}
