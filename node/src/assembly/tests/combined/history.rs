//! Generates, runs and shortens histories.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use fastrand::Rng;
use serde::{Deserialize, Serialize};

use super::classes::CLASSES;
use super::clocks::CLOCKS;
use super::coverage::Event;
use super::named_keys::NAMED;
use super::past::PAST;
use super::rollbacks::ROLLBACKS;
use super::standby::{STANDBY, check_standby};
use super::timed::{self, TIMED};
use super::world::World;
use super::{
    ACTIONS, CLASS_ACTIONS, CLOCK_ACTIONS, NAMED_ACTIONS, PAST_ACTIONS, ROLLBACK_ACTIONS, STANDBY_ACTIONS,
    runner, sim,
};

const LENGTH: usize = 50;

pub(super) struct Action {
    pub(super) weight: usize,
    pub(super) name: &'static str,
    pub(super) run: fn(&mut World) -> Option<()>,
}

#[derive(Clone)]
pub(super) struct History {
    /// Chooses the first configuration.
    pub(super) seed: u64,
    /// Each action has a seed of its own, so removing one changes the others as little as possible.
    steps: Vec<(&'static Action, u16)>,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) failure: Option<Failure>,
    pub(super) events: BTreeSet<Event>,
    /// The actions, jobs, faults and checks of this kind of world.
    pub(super) reachable: BTreeSet<String>,
    pub(super) reached: BTreeSet<String>,
    /// How often each kind of failure was let pass.
    pub(super) excused: BTreeMap<String, u64>,
    /// Equal for equal simulations.
    pub(super) digest: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Failure {
    /// Identifies the check that failed. `None` after a hang, which takes too long to repeat.
    pub(super) check: Option<String>,
    pub(super) steps_begun: usize,
    pub(super) journal: String,
    pub(super) message: String,
}

fn actions_of(seed: u64) -> impl Iterator<Item = &'static Action> {
    let sites = if timed::has_second_site(seed) {
        timed::SITE_ACTIONS
    } else {
        &[]
    };
    let noisy = if timed::is_noisy(seed) {
        timed::NOISY_ACTIONS
    } else {
        &[]
    };
    let noisy_sites = if timed::is_noisy(seed) && timed::has_second_site(seed) {
        timed::NOISY_SITE_ACTIONS
    } else {
        &[]
    };
    let cached = if timed::is_cached(seed) {
        timed::CACHE_ACTIONS
    } else {
        &[]
    };
    let (basic, seed) = if seed & TIMED > 0 {
        (timed::ACTIONS, 0)
    } else {
        (ACTIONS, seed)
    };
    let further = if seed & CLASSES > 0 { CLASS_ACTIONS } else { &[] };
    let named = if seed & NAMED > 0 { NAMED_ACTIONS } else { &[] };
    let past = if seed & PAST > 0 { PAST_ACTIONS } else { &[] };
    let standby = if seed & STANDBY > 0 { STANDBY_ACTIONS } else { &[] };
    let clocks = if seed & CLOCKS > 0 { CLOCK_ACTIONS } else { &[] };
    let rollbacks = if seed & ROLLBACKS > 0 {
        ROLLBACK_ACTIONS
    } else {
        &[]
    };
    basic
        .iter()
        .chain(further)
        .chain(past)
        .chain(named)
        .chain(standby)
        .chain(clocks)
        .chain(rollbacks)
        .chain(sites)
        .chain(noisy)
        .chain(noisy_sites)
        .chain(cached)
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
            let action = action.unwrap_or_else(|| panic!("the world of seed {seed} has no action {name}"));
            match own_seed.parse::<u16>() {
                Ok(own_seed) => (action, own_seed),
                Err(_) if own_seed.is_empty() => (action, position),
                Err(error) => panic!("bad seed in {word}: {error}"),
            }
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

    /// Uses real threads, unless the world exists only in the simulator.
    pub(super) fn check(self) -> BTreeSet<Event> {
        if self.seed & TIMED > 0 {
            self.simulate().events
        } else {
            self.check_with(Self::run).events
        }
    }

    pub(super) fn simulate(self) -> Report {
        self.check_with(runner::run_in_child)
    }

    fn check_with(self, run: fn(&Self) -> Report) -> Report {
        let mut report = run(&self);
        if let Some(failure) = report.failure.take() {
            panic!("{}", self.explain(failure, run));
        }
        report
    }

    /// The inverse of [`Self::parse`].
    pub(super) fn words(&self) -> String {
        let words = self
            .steps
            .iter()
            .map(|(action, seed)| format!("{}:{seed}", action.name));
        Vec::from_iter(words).join(" ")
    }

    /// Shortens a history that has failed, and describes the result.
    pub(super) fn explain(mut self, failure: Failure, run: fn(&Self) -> Report) -> String {
        let Failure { journal, message, .. } = self.shrink(failure, run);
        format!(
            "shortened history:\n{journal}\n{message}\nscenario: ({}, {:?})",
            self.seed,
            self.words()
        )
    }

    /// Runs on this thread.
    pub(super) fn run(&self) -> Report {
        let mut world = None;
        let mut steps_begun = 0;
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let report = self.play(world.insert(World::new(self.seed)), &mut steps_begun);
            world = None;
            report
        }));
        let record = sim::take_record();
        let mut report = outcome.unwrap_or_else(|panic| {
            let literal = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
            let failure = Failure {
                check: Some(record.panicked_at),
                steps_begun,
                journal: world
                    .as_ref()
                    .map(|world| world.journal.join("\n"))
                    .unwrap_or_default(),
                message: panic
                    .downcast_ref::<String>()
                    .cloned()
                    .or(literal)
                    .unwrap_or_default(),
            };
            Report {
                failure: Some(failure),
                ..Report::default()
            }
        });
        if let Some(failure) = &mut report.failure {
            failure.message += &sim::last_log_lines();
        }
        report.excused = record.excused;
        report.reached = record.reached;
        report.digest = record.digest;
        if sim::is_active() {
            // A failed simulation cannot run the shutdown of its nodes.
            std::mem::forget(world);
        }
        report
    }

    fn play(&self, world: &mut World, steps_begun: &mut usize) -> Report {
        let is_timed = self.seed & TIMED > 0;
        // Some names exist in both kinds of world.
        let kind = if is_timed { "action" } else { "stepped action" };
        let label = |action: &Action| format!("{kind} {}", action.name);
        let mut consumers = super::feeds::Consumers::default();
        for (action, seed) in &self.steps {
            *steps_begun += 1;
            world.rng = Rng::with_seed((*seed).into());
            sim::reseed((*seed).into());
            world.log(action.name);
            if (action.run)(world).is_some() {
                sim::reach(&label(action));
            }
            if is_timed {
                timed::after_action(world);
            } else {
                consumers.check(world);
                world.end_action();
            }
            world.node().expect_no_conflict();
            world.node().trace();
        }
        let mut reachable: BTreeSet<_> = actions_of(self.seed).map(label).collect();
        if is_timed {
            timed::finish(world);
            reachable.extend(timed::REACHABLE.iter().map(|name| (*name).to_owned()));
            reachable.extend(world.record_jobs());
        } else {
            check_standby(world);
            super::audit::check_when_quiet(world);
        }
        Report {
            events: std::mem::take(&mut world.coverage.events),
            reachable,
            ..Report::default()
        }
    }

    /// Removes ever shorter runs of actions while the same check still fails.
    fn shrink(&mut self, mut failure: Failure, run: fn(&Self) -> Report) -> Failure {
        if failure.check.is_none() {
            return failure;
        }
        let deadline = Instant::now() + runner::shrink_time();
        self.steps.truncate(failure.steps_begun);
        for length in [16, 8, 4, 2, 1] {
            let mut start = 0;
            while start + length <= self.steps.len() && Instant::now() < deadline {
                let mut shorter = self.clone();
                shorter.steps.drain(start..start + length);
                match run(&shorter).failure {
                    Some(found) if found.check == failure.check => {
                        shorter.steps.truncate(found.steps_begun);
                        *self = shorter;
                        failure = found;
                    }
                    _ => start += length,
                }
            }
        }
        failure
    }
}
