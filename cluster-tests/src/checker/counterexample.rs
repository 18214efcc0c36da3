//! Counterexamples: the information needed to understand a violation.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::checker::window::{Key, Window};
use crate::history::{Condition, Mark, Moment, Operation, Reply, Value};

/// Marks shown of a violation. More of them tell less.
const MARKS: usize = 12;

/// Operations of one key that no order explains, as few as possible.
#[derive(Debug, Clone)]
pub struct Counterexample {
    /// The key.
    pub key: Arc<str>,
    /// The operations: without any one of them there is an order.
    pub core: Vec<Operation>,
    /// Who wrote the values that these name, where they did not do so themselves; and who wrote those that
    /// they name in turn.
    pub origins: Vec<Operation>,
    /// Values that nobody wrote.
    pub unwritten: Vec<Value>,
    /// What else was written down from the first of the operations to the last answer, if that is not
    /// much; of more, what came last.
    pub marks: Vec<Mark>,
    /// All operations of the key.
    pub total: usize,
    /// Since when: the key may have held anything before that anybody had sent by then. `None`: it matters
    /// that it was empty at the beginning.
    pub from: Option<Moment>,
}

impl Counterexample {
    pub(super) fn new(name: &Arc<str>, key: &Key, window: &Window, operations: &[&Operation]) -> Self {
        let core: Vec<Operation> = key
            .core(window)
            .into_iter()
            .map(|index| operations[index].clone())
            .collect();
        let mut origins: Vec<Operation> = Vec::new();
        let mut unwritten = BTreeSet::new();
        let mut asked: BTreeSet<Value> = core.iter().filter_map(Operation::writes).collect();
        let mut open: Vec<Value> = core.iter().flat_map(named).collect();
        while let Some(value) = open.pop() {
            if !asked.insert(value) {
                continue;
            }
            let writes = |operation: &&&Operation| operation.writes() == Some(value);
            let Some(origin) = operations.iter().find(writes) else {
                unwritten.insert(value);
                continue;
            };
            // What was sent before may have been done before: nobody asks on what condition.
            if Some(origin.invoked) >= window.from {
                open.extend(named(origin));
            }
            origins.push((*origin).clone());
        }
        origins.sort_by_key(|operation| operation.invoked);
        Self {
            key: Arc::clone(name),
            core,
            origins,
            unwritten: unwritten.into_iter().collect(),
            marks: Vec::new(),
            total: operations.len(),
            from: window.from,
        }
    }

    /// With those of the marks that fall into its time.
    pub(super) fn with_marks(mut self, marks: &[Mark]) -> Self {
        let begin = self.core.iter().map(|operation| operation.invoked).min();
        let end = self.core.iter().filter_map(Operation::returned).max();
        let within = |mark: &&Mark| Some(mark.at) >= begin && Some(mark.at) <= end;
        let marks: Vec<&Mark> = marks.iter().filter(within).collect();
        let shown = marks.len().saturating_sub(MARKS);
        self.marks = marks[shown..].iter().copied().cloned().collect();
        self
    }
}

/// The values that an operation and its answer name.
fn named(operation: &Operation) -> Vec<Value> {
    let mut named = Vec::new();
    if let Condition::IfIs(value) = operation.only_if {
        named.push(value);
    }
    if let Some(Reply::Found(value)) = operation.reply() {
        named.push(value);
    }
    named
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let before = match self.from {
            None => "when it was empty at the beginning".to_owned(),
            Some(from) => format!("whatever it held before {from}"),
        };
        writeln!(
            f,
            "key {}: no order explains these {} of {} operations, {before}:",
            self.key,
            self.core.len(),
            self.total
        )?;
        for operation in &self.core {
            writeln!(f, "  {operation}")?;
        }
        for origin in &self.origins {
            writeln!(f, "  written by\n  {origin}")?;
        }
        for value in &self.unwritten {
            writeln!(f, "  nobody wrote {value}")?;
        }
        if !self.marks.is_empty() {
            writeln!(f, "  meanwhile")?;
        }
        for mark in &self.marks {
            writeln!(f, "  {mark}")?;
        }
        Ok(())
    }
}
