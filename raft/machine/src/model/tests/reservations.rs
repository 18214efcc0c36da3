//! Random histories in which sessions take and return reservations between other commands.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_types::commands::{Reserve, TrimReservation};
use raft_types::{Command, SessionId};

use super::{Step, config};
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::history::History;
use crate::model::generator::step;

fn steps(number: std::ops::Range<usize>) -> impl Strategy<Value = Vec<(Step, [u64; WORDS])>> {
    proptest::collection::vec((step(), any::<[u64; WORDS]>()), number)
}

fn live(steps: Vec<(Step, [u64; WORDS])>) -> History {
    let mut history = History::at_the_newest_level();
    for ((action, dice, asking), reserving) in steps {
        history.act(action, Dice::new(dice), Dice::new(asking));
        let dice = &mut Dice::new(reserving);
        if let Some(place) = history.some_sender(dice) {
            history.advance(1);
            let command = history.some_reservation(history.senders[place].id, dice);
            history.deliver(place, command, dice, &mut Dice::new(asking));
        }
    }
    history
}

impl History {
    /// Claims lie around what is granted, limits around what is occupied.
    fn some_reservation(&self, session: SessionId, dice: &mut Dice) -> Command {
        let (backend, epoch) = (self.some_backend(dice), self.some_epoch(session, dice));
        let row = self
            .model
            .reservations
            .get(&(backend, epoch))
            .copied()
            .unwrap_or_default();
        let serial = row.serial + dice.one(&[1, 1, 1, 2, 0]);
        let claimed = dice.one(&[row.granted + 150, row.granted + 1, row.claimed, 0]);
        if dice.once_in(4) {
            return Command::TrimReservation(TrimReservation {
                backend,
                epoch,
                serial,
                claimed,
            });
        }
        let occupancy = self.model.occupancy(backend);
        let revision = self.model.settings().map_or(0, |settings| settings.revision);
        Command::Reserve(Reserve {
            backend,
            epoch,
            serial,
            claimed,
            spare: dice.one(&[300, 10_000, 0]),
            limit: (occupancy.used + occupancy.reserved + dice.one(&[9_000, 9_000, 250, 249, 100, 0]))
                .saturating_sub(100),
            settings: revision + u64::from(dice.once_in(12)),
        })
    }
}

proptest! {
    #![proptest_config(config(24))]

    #[test]
    fn the_machine_reserves_as_the_model_does(steps in steps(1..60), cut in any::<[u64; WORDS]>()) {
        let mut history = live(steps);
        history.end();
        history.replay(&mut Dice::new(cut));
    }
}

#[test]
fn these_histories_come_by_every_answer_and_spend_what_they_reserve() {
    let mut runner = TestRunner::deterministic();
    let (mut seen, mut has_spent) = (Vec::new(), false);
    for _ in 0..12 {
        let history = live(steps(59..60).new_tree(&mut runner).unwrap().current());
        has_spent |= history.model.reservations.values().any(|row| row.spent > 0);
        seen.extend(
            history
                .seen
                .iter()
                .map(|(name, outcome)| format!("{name} {outcome:?}")),
        );
    }
    assert!(has_spent);
    for answer in [
        "Reserve Reserved",
        "Reserve Recalled",
        "Reserve Rejected(QuotaExceeded",
        "Reserve Rejected(Changed",
        "Reserve Rejected(EpochNotOpen",
        "Reserve Rejected(BackendClosed",
        "TrimReservation Done",
        "TrimReservation Rejected(Changed",
        "TrimReservation Rejected(EpochNotOpen",
    ] {
        assert!(
            seen.iter().any(|seen| seen.starts_with(answer)),
            "never: {answer}"
        );
    }
}
