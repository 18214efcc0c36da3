//! Random histories with shards and compressed blobs on four backends, two of which are abandoned midway.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_types::commands::ActivateBackend;
use raft_types::{BackendId, Command, Outcome};

use super::coverage::variant;
use super::losses::give_up;
use super::{check, config};
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::history::{History, attach};

/// Commands, with the outcomes and rejections that the histories must reach.
const CASES: &[(&str, &str)] = &[
    ("AddShards", "BackendClosed"),
    ("AddShards", "Done"),
    ("AddShards", "EpochNotOpen"),
    ("AddShards", "Malformed"),
    ("AddShards", "NoSuchBlob"),
    ("AddShards", "ReplicaExists"),
    ("RetireReplica", "Done"),
    ("RetireReplica", "NoSuchReplica"),
    ("RetireReplica", "TooFewReplicas"),
];

fn run_steps(history: &mut History, steps: &[[u64; WORDS]]) {
    for words in steps {
        history.run_shard_step(&mut Dice::new(*words));
    }
}

fn run(steps: &[[u64; WORDS]]) -> History {
    let mut history = History::at_the_newest_level();
    for name in ["three", "four"] {
        let Outcome::BackendAttached(backend) = history.send_first(attach(name)) else {
            panic!("backend {name} was not attached");
        };
        let readers = history.model.open_sessions().collect();
        let activate = Command::ActivateBackend(ActivateBackend { backend, readers });
        assert_eq!(history.send_first(activate), Outcome::Done);
    }
    let (before, after) = steps.split_at(steps.len() * 2 / 3);
    run_steps(&mut history, before);
    give_up(&mut history, BackendId(1));
    give_up(&mut history, BackendId(2));
    run_steps(&mut history, after);
    history
}

proptest! {
    #![proptest_config(config(32))]

    #[test]
    fn machine_matches_model(steps in vec(any::<[u64; WORDS]>(), 1..90), cut in any::<[u64; WORDS]>()) {
        let mut history = run(&steps);
        history.end();
        history.replay(&mut Dice::new(cut));
    }

    #[test]
    fn nothing_is_coded_below_level_6(steps in vec(any::<[u64; WORDS]>(), 12)) {
        let mut history = History::new(check);
        run_steps(&mut history, &steps);
        for (_, record) in history.model.blobs_after(None, usize::MAX) {
            prop_assert!(record.replicas.iter().all(|replica| replica.shard.is_none()));
            prop_assert!(record.content.is_none_or(|content| content.frame.compression.is_none()));
        }
    }
}

#[test]
fn histories_reach_every_case() {
    let mut runner = TestRunner::deterministic();
    let mut missing = CASES.to_vec();
    let mut has_lost_shards = false;
    for _ in 0..100 {
        let steps = vec(any::<[u64; WORDS]>(), 60).new_tree(&mut runner).unwrap();
        let history = run(&steps.current());
        for (command, outcome) in &history.seen {
            let result = match outcome {
                Outcome::Rejected(rejection) => variant(rejection),
                other => variant(other),
            };
            missing.retain(|case| *command != case.0 || result != case.1);
        }
        let mut blobs = history.model.blobs.values();
        has_lost_shards |= blobs.any(|blob| blob.lost.is_some() && blob.not_removing() > 0);
        if missing.is_empty() && has_lost_shards {
            return;
        }
    }
    panic!("never: {missing:?}; a lost blob had shards: {has_lost_shards}");
}
