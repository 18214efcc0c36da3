//! A complete recorded history.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::history::{Moment, Operation};

/// All operations of a run, in the order in which they were sent, and what else was written down.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    operations: Vec<Operation>,
    marks: Vec<Mark>,
}

/// Something that is no operation: a fault that begins or ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    /// When the fault began or ended.
    pub at: Moment,
    /// A description of the fault.
    pub text: Arc<str>,
}

impl History {
    /// A history of these operations, which may come in any order.
    pub fn new(mut operations: Vec<Operation>) -> Self {
        operations.sort_by_key(|operation| operation.invoked);
        Self {
            operations,
            marks: Vec::new(),
        }
    }

    /// The same with these marks, which may come in any order.
    #[must_use]
    pub fn with_marks(mut self, marks: Vec<Mark>) -> Self {
        self.marks = marks;
        self.marks.sort_by_key(|mark| mark.at);
        self
    }

    /// All operations.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// All marks.
    pub fn marks(&self) -> &[Mark] {
        &self.marks
    }

    /// The operations of each key.
    pub fn by_key(&self) -> BTreeMap<Arc<str>, Vec<&Operation>> {
        let mut keys: BTreeMap<Arc<str>, Vec<&Operation>> = BTreeMap::new();
        for operation in &self.operations {
            keys.entry(Arc::clone(&operation.key))
                .or_default()
                .push(operation);
        }
        keys
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>14} {}", self.at, self.text)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut marks = self.marks.iter().peekable();
        for operation in &self.operations {
            while let Some(mark) = marks.next_if(|mark| mark.at < operation.invoked) {
                writeln!(f, "{:<12} {mark}", "--")?;
            }
            writeln!(f, "{:<12} {operation}", operation.key)?;
        }
        for mark in marks {
            writeln!(f, "{:<12} {mark}", "--")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, Condition, Outcome};

    #[test]
    fn a_history_shows_operations_and_marks_in_the_order_in_which_they_began() {
        let operation = |at| Operation {
            client: Arc::from("c1@n2"),
            key: Arc::from("k"),
            call: Call::Delete,
            only_if: Condition::Always,
            invoked: Moment(at),
            outcome: Outcome::Unknown,
        };
        let mark = |at, text| Mark {
            at: Moment(at),
            text: Arc::from(text),
        };
        let history = History::new(vec![operation(30), operation(10)])
            .with_marks(vec![mark(40, "healed"), mark(20, "cut")]);
        let line = |at: u64| {
            format!(
                "k               0.0000000{at} ..                c1@n2      DELETE                 -> unknown\n"
            )
        };
        let between = |at: u64, text: &str| format!("--              0.0000000{at} {text}\n");
        assert_eq!(
            history.to_string(),
            [line(10), between(20, "cut"), line(30), between(40, "healed")].concat()
        );
    }
}
