//! Random histories that continue after a backend is abandoned with all its replicas. Purely random histories rarely
//! lose the last replica of a blob.

use proptest::prelude::*;
use raft_types::commands::{AbandonReplicas, DrainBackend};
use raft_types::records::{DrainGoal, WorkKind};
use raft_types::{BackendId, Command, Outcome};

use super::{config, steps};
use crate::model::generator::action::Action;
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::history::History;

pub(super) fn give_up(history: &mut History, backend: BackendId) {
    for goal in [DrainGoal::Fence, DrainGoal::Abandon] {
        let drain = Command::DrainBackend(DrainBackend {
            backend,
            goal,
            keep: 1,
        });
        assert_eq!(history.send_first(drain), Outcome::Done);
    }
    let blobs = history.model.blobs.keys().copied().collect();
    let abandon = Command::AbandonReplicas(AbandonReplicas { backend, blobs });
    assert_eq!(history.send_first(abandon), Outcome::Done);
}

proptest! {
    #![proptest_config(config(8))]

    #[test]
    fn lost_blobs_live_and_die_as_in_the_model(puts in any::<[[u64; WORDS]; 12]>(), after in steps(30)) {
        let mut history = History::at_the_newest_level();
        for words in puts {
            history.act(Action::Put, Dice::new(words), Dice::first());
        }
        give_up(&mut history, BackendId(1));
        prop_assume!(!history.model.work(WorkKind::Lost, None, 1).is_empty());
        history.go_on(after);
        history.end();
    }
}
