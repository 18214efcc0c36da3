//! The result of a check.

use std::fmt;
use std::sync::Arc;

use crate::checker::{Cost, Counterexample};
use crate::evidence;
use crate::history::{History, Moment, Operation, Outcome, Reply};

/// Refusals that are shown; of what goes wrong for one client most others have the same.
const REFUSALS_SHOWN: usize = 10;

/// What came out of a check.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Keys that were judged.
    pub keys: usize,
    /// Operations on them.
    pub operations: usize,
    /// Of these, those with an unknown outcome.
    pub unknown: usize,
    /// Operations that were refused, and why. They say nothing of their keys, so every order explains them.
    pub refused: Vec<String>,
    /// Keys whose operations no order explains.
    pub violations: Vec<Counterexample>,
    /// Keys that a limit left undecided.
    pub undecided: Vec<Undecided>,
    /// What the searches have cost, without those that made violations smaller.
    pub cost: Cost,
}

/// A key whose operations were too much for the limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Undecided {
    /// The key.
    pub key: Arc<str>,
    /// The answer at which the limit was reached.
    pub at: Option<Moment>,
    /// What was spent.
    pub cost: Cost,
}

impl Report {
    pub(super) fn of(history: &History) -> Self {
        let operations = history.operations();
        Self {
            keys: history.by_key().len(),
            operations: operations.len(),
            unknown: operations
                .iter()
                .filter(|operation| operation.outcome == Outcome::Unknown)
                .count(),
            refused: operations
                .iter()
                .filter(|operation| operation.reply() == Some(Reply::Refused))
                .map(|operation| refusal(operation, history))
                .collect(),
            ..Self::default()
        }
    }

    /// Whether every key has an order.
    pub fn is_linearizable(&self) -> bool {
        self.violations.is_empty() && self.undecided.is_empty()
    }

    /// Expects that every key has an order, and that nothing was refused: clients of a trial ask for nothing
    /// that may be.
    ///
    /// # Panics
    /// A key has none, or is undecided, or a request was refused. Shows why; the whole history is kept in a file
    /// for a second look.
    #[track_caller]
    pub fn assert_faultless(&self, history: &History) {
        if self.is_linearizable() && self.refused.is_empty() {
            return;
        }
        panic!("{self}{}", evidence::keep("history", &history.to_string()));
    }
}

/// An operation that was refused, with what was written down of it between its question and its answer.
fn refusal(operation: &Operation, history: &History) -> String {
    let is_meant = |at: Moment, text: &str| {
        let within = operation.invoked < at && Some(at) < operation.returned();
        within && text.starts_with(&format!("{}:", operation.client))
    };
    let why = history.marks().iter().find(|mark| is_meant(mark.at, &mark.text));
    format!(
        "{} {operation} {}",
        operation.key,
        why.map_or("", |mark| &mark.text)
    )
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} operations on {} keys, {} of unknown outcome, {} refused: {} violations, {} undecided ({})",
            self.operations,
            self.keys,
            self.unknown,
            self.refused.len(),
            self.violations.len(),
            self.undecided.len(),
            self.cost
        )?;
        for refused in self.refused.iter().take(REFUSALS_SHOWN) {
            writeln!(f, "refused: {refused}")?;
        }
        for violation in &self.violations {
            write!(f, "{violation}")?;
        }
        for undecided in &self.undecided {
            writeln!(f, "{undecided}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {}: undecided within the limits", self.key)?;
        if let Some(at) = self.at {
            write!(f, " at {at}")?;
        }
        write!(f, " ({})", self.cost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::{Limits, check};
    use crate::history::{Call, Condition, Recorder};

    #[test]
    #[should_panic(expected = "c1: 403 AccessDenied")]
    fn a_request_that_was_refused_fails_a_trial_and_is_shown_with_the_reason() {
        let recorder = Recorder::new();
        let (client, key) = (Arc::from("c1"), Arc::from("k"));
        let refused = recorder.invoke(&client, &key, Call::Get, Condition::Always);
        recorder.mark("c1: 403 AccessDenied");
        refused.replied(Reply::Refused);
        let history = recorder.history();
        let report = check(&history, &Limits::default());
        assert!(report.is_linearizable(), "a refusal says nothing of its key");
        report.assert_faultless(&history);
    }
}
