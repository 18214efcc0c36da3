//! Generates, runs and shortens histories.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use fastrand::Rng;

use super::classes::CLASSES;
use super::clocks::CLOCKS;
use super::coverage::Event;
use super::named_keys::NAMED;
use super::past::PAST;
use super::standby::{STANDBY, check_standby};
use super::world::World;
use super::{ACTIONS, CLASS_ACTIONS, CLOCK_ACTIONS, NAMED_ACTIONS, PAST_ACTIONS, STANDBY_ACTIONS};

const LENGTH: usize = 50;
const SHRINK_TIME: Duration = Duration::from_secs(20);

pub(super) struct Action {
    pub(super) weight: usize,
    pub(super) name: &'static str,
    pub(super) run: fn(&mut World) -> Option<()>,
}

#[derive(Clone)]
pub(super) struct History {
    /// Chooses the first configuration.
    seed: u64,
    /// Each action has a seed of its own, so removing one changes the others as little as possible.
    steps: Vec<(&'static Action, u16)>,
}

struct Failure {
    steps_begun: usize,
    journal: Vec<String>,
    message: String,
}

fn actions_of(seed: u64) -> impl Iterator<Item = &'static Action> {
    let further = if seed & CLASSES > 0 { CLASS_ACTIONS } else { &[] };
    let named = if seed & NAMED > 0 { NAMED_ACTIONS } else { &[] };
    let past = if seed & PAST > 0 { PAST_ACTIONS } else { &[] };
    let standby = if seed & STANDBY > 0 { STANDBY_ACTIONS } else { &[] };
    let clocks = if seed & CLOCKS > 0 { CLOCK_ACTIONS } else { &[] };
    ACTIONS
        .iter()
        .chain(further)
        .chain(past)
        .chain(named)
        .chain(standby)
        .chain(clocks)
}

impl History {
    pub(super) fn generate(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        // Swarm testing: each history leaves out some actions, so the others meet more often.
        let enabled = actions_of(seed).filter(|action| action.name.starts_with("put") || rng.u8(..3) > 0);
        let weighted: Vec<_> = enabled.flat_map(|action| vec![action; action.weight]).collect();
        let steps = (0..LENGTH).map(|_| (*rng.choice(&weighted).unwrap(), rng.u16(..)));
        Self {
            seed,
            steps: steps.collect(),
        }
    }

    /// Reads a history as a failure prints it. An action without a seed gets its position.
    pub(super) fn parse(seed: u64, text: &str) -> Self {
        let steps = (0..).zip(text.split_whitespace()).map(|(position, word)| {
            let (name, own_seed) = word.split_once(':').unwrap_or((word, ""));
            let action = actions_of(seed).find(|action| action.name == name);
            (action.expect(name), own_seed.parse().unwrap_or(position))
        });
        Self {
            seed,
            steps: steps.collect(),
        }
    }

    pub(super) fn check_reaching(self, expected: &[Event]) {
        let events = self.check();
        for event in expected {
            assert!(events.contains(event), "reached {events:?}, but not {event:?}");
        }
    }

    pub(super) fn check(mut self) -> BTreeSet<Event> {
        let failure = match self.run() {
            Ok(events) => return events,
            Err(failure) => failure,
        };
        let Failure { journal, message, .. } = self.shrink(failure);
        let words: Vec<_> = self
            .steps
            .iter()
            .map(|(action, seed)| format!("{}:{seed}", action.name))
            .collect();
        panic!(
            "shortened history:\n{}\n{message}\nscenario: ({}, {:?})",
            journal.join("\n"),
            self.seed,
            words.join(" ")
        );
    }

    fn run(&self) -> Result<BTreeSet<Event>, Failure> {
        let mut world = World::new(self.seed);
        let mut steps_begun = 0;
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut consumers = super::feeds::Consumers::default();
            for (action, seed) in &self.steps {
                steps_begun += 1;
                world.rng = Rng::with_seed((*seed).into());
                world.journal.push(action.name.to_owned());
                (action.run)(&mut world);
                consumers.check(&world);
                world.end_action();
            }
            check_standby(&mut world);
            super::audit::check_when_quiet(&mut world);
            std::mem::take(&mut world.coverage.events)
        }));
        outcome.map_err(|panic| Failure {
            steps_begun,
            journal: std::mem::take(&mut world.journal),
            message: panic.downcast::<String>().map(|text| *text).unwrap_or_default(),
        })
    }

    /// Removes ever shorter runs of actions while the history still fails.
    fn shrink(&mut self, mut failure: Failure) -> Failure {
        let deadline = Instant::now() + SHRINK_TIME;
        self.steps.truncate(failure.steps_begun);
        for length in [16, 8, 4, 2, 1] {
            let mut start = 0;
            while start + length < self.steps.len() && Instant::now() < deadline {
                let mut shorter = self.clone();
                shorter.steps.drain(start..start + length);
                match shorter.run() {
                    Ok(_) => start += length,
                    Err(found) => {
                        shorter.steps.truncate(found.steps_begun);
                        *self = shorter;
                        failure = found;
                    }
                }
            }
        }
        failure
    }
}
