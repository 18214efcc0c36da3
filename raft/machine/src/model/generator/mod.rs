//! Generates random command histories. Arguments are chosen from the model's state, so most commands are accepted.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests fail by panicking")]

pub(super) mod action;
mod choice;
mod cluster;
mod combined;
mod copies;
pub(super) mod dice;
#[cfg(test)]
pub(super) mod features;
pub(super) mod history;
mod members;
mod objects;
pub(super) mod operating;
mod written;

use std::ops::Range;

use proptest::collection::SizeRange;
use proptest::prelude::*;
use proptest::strategy::Union;
use raft_types::Envelope;

use crate::apply::EntryContext;
use crate::memory::MemoryTables;
use action::{ACTIONS, Action};
use dice::{Dice, WORDS};
use history::History;

/// A random log and the state that it produces.
#[derive(Clone, Debug)]
pub struct RandomHistory {
    /// The commands in order, starting at index 1. Indexes and positions have gaps.
    pub log: Vec<(EntryContext, Envelope)>,
    /// The result of applying each command in a transaction of its own.
    pub tables: MemoryTables,
}

/// Histories that bootstrap a cluster and then take `length` random steps, each of zero or more commands.
///
/// Only outcomes are compared with the model. Checking queries and invariants is much slower, and is left to this
/// crate's tests.
pub fn histories(length: Range<usize>) -> impl Strategy<Value = RandomHistory> {
    steps(length).prop_map(|steps| {
        let mut history = History::new(|_, _| {});
        history.go_on(steps);
        RandomHistory {
            log: history.log,
            tables: history.tables,
        }
    })
}

/// An action, the random input for its arguments, and the random input for the queries that follow it.
pub(super) type Step = (Action, [u64; WORDS], [u64; WORDS]);

pub(super) fn step() -> impl Strategy<Value = Step> {
    let actions = ACTIONS.map(|(weight, action)| (weight, Just(action).boxed()));
    (
        Union::new_weighted(actions.to_vec()),
        any::<[u64; WORDS]>(),
        any::<[u64; WORDS]>(),
    )
}

pub(super) fn steps(number: impl Into<SizeRange>) -> impl Strategy<Value = Vec<Step>> {
    proptest::collection::vec(step(), number)
}

impl History {
    pub(super) fn go_on(&mut self, steps: Vec<Step>) {
        for (action, dice, asking) in steps {
            self.act(action, Dice::new(dice), Dice::new(asking));
        }
    }
}
