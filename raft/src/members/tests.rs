use proptest::prelude::*;
use raft_types::{DiskId, MillisUtc, NodeName};

use super::*;

fn row(node: u64) -> NodeRecord {
    NodeRecord {
        name: NodeName::new(format!("node-{node}")).unwrap(),
        disk: DiskId([node as u8; 16]),
        registered: MillisUtc(0),
        boot: 0,
        nonce: None,
        session: None,
        seen: None,
        address: format!("node-{node}:9100"),
        vote: VoteWish::Automatic,
        leaving: false,
        replaced_by: None,
    }
}

fn peer(node: u64) -> Peer {
    Peer {
        name: format!("node-{node}"),
        address: format!("node-{node}:9100"),
    }
}

fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// Led by node 1; `voters` and `learners` are in the table and ready.
fn facts(voters: &[u64], learners: &[u64]) -> Facts {
    let all = || voters.iter().chain(learners).copied();
    Facts {
        own: NodeId(1),
        voters: 3,
        nodes: all().map(|node| (NodeId(node), row(node))).collect(),
        seats: all()
            .map(|node| {
                let votes = voters.contains(&node);
                let peer = peer(node);
                (NodeId(node), Seat { votes, peer })
            })
            .collect(),
        ready: all().map(NodeId).collect(),
    }
}

impl Facts {
    fn with(mut self, node: u64, change: impl FnOnce(&mut NodeRecord)) -> Self {
        change(self.nodes.get_mut(&NodeId(node)).unwrap());
        self
    }

    fn leaves(self, node: u64) -> Self {
        self.with(node, |row| row.leaving = true)
    }

    fn without(mut self, node: u64) -> Self {
        self.ready.remove(&NodeId(node));
        self
    }

    /// The state after a step, as far as the step alone decides it.
    fn take(&mut self, step: &Step) {
        match step {
            Step::Seat(peers) => {
                for (node, peer) in peers {
                    let votes = self.seats.get(node).is_some_and(|seat| seat.votes);
                    let peer = peer.clone();
                    self.seats.insert(*node, Seat { votes, peer });
                }
            }
            Step::Vote(voters) => {
                for (node, seat) in &mut self.seats {
                    seat.votes = voters.contains(node);
                }
            }
            Step::HandOver(heir) => self.own = *heir,
            Step::Dismiss(nodes) => self.seats.retain(|node, _| !nodes.contains(node)),
            Step::Forget(node) => {
                self.nodes.remove(node);
            }
        }
    }
}

fn step(facts: &Facts) -> Option<Step> {
    plan(facts).step
}

#[test]
fn a_cluster_as_it_should_be_is_left_alone() {
    assert_eq!(plan(&facts(&[1, 2, 3], &[])), Plan::default());
    assert_eq!(plan(&facts(&[1], &[])), Plan::default());
    assert_eq!(plan(&facts(&[1, 2, 3], &[4, 5])), Plan::default());
    let mut unbound = facts(&[1], &[]);
    unbound.nodes.clear();
    assert_eq!(plan(&unbound), Plan::default());
}

#[test]
fn who_has_joined_becomes_a_learner_and_who_has_moved_is_found() {
    let mut joined = facts(&[1], &[]);
    joined.nodes.insert(NodeId(2), row(2));
    assert_eq!(step(&joined), Some(Step::Seat([(NodeId(2), peer(2))].into())));
    let moved = facts(&[1, 2, 3], &[]).with(3, |row| row.address = "elsewhere:1".to_owned());
    let elsewhere = Peer {
        name: "node-3".to_owned(),
        address: "elsewhere:1".to_owned(),
    };
    assert_eq!(step(&moved), Some(Step::Seat([(NodeId(3), elsewhere)].into())));
    let silent = facts(&[1, 2, 3], &[]).with(3, |row| row.address.clear());
    assert_eq!(step(&silent), None);
}

#[test]
fn votes_are_given_by_themselves_so_that_their_number_is_odd() {
    assert_eq!(step(&facts(&[1], &[2])), None, "two bear no more than one");
    assert_eq!(step(&facts(&[1], &[2, 3])), Some(Step::Vote(set(&[1, 2, 3]))));
    assert_eq!(step(&facts(&[1], &[2, 3]).without(3)), None);
    assert_eq!(step(&facts(&[1, 2], &[3])), Some(Step::Vote(set(&[1, 2, 3]))));
    let mut five = facts(&[1, 2, 3], &[4, 5]);
    five.voters = 5;
    assert_eq!(step(&five), Some(Step::Vote(set(&[1, 2, 3, 4, 5]))));
    let unwilling = five.with(5, |row| row.vote = VoteWish::Learner);
    assert_eq!(step(&unwilling), None);
}

#[test]
fn a_wish_for_a_vote_holds_once_the_node_has_caught_up() {
    let wished = facts(&[1], &[2]).with(2, |row| row.vote = VoteWish::Voter);
    assert_eq!(step(&wished), Some(Step::Vote(set(&[1, 2]))));
    assert_eq!(step(&wished.without(2)), None);
    let unwilling = facts(&[1, 2, 3], &[]).with(2, |row| row.vote = VoteWish::Learner);
    assert_eq!(step(&unwilling), Some(Step::Vote(set(&[1, 3]))));
}

#[test]
fn a_node_that_leaves_loses_its_vote_then_its_seat_then_its_row() {
    let mut facts = facts(&[1, 2, 3], &[]).leaves(2);
    let mut steps = Vec::new();
    while let Some(step) = step(&facts) {
        facts.take(&step);
        steps.push(step);
    }
    assert_eq!(
        steps,
        [
            Step::Vote(set(&[1, 3])),
            Step::Dismiss(set(&[2])),
            Step::Forget(NodeId(2))
        ]
    );
}

#[test]
fn a_leader_that_leaves_hands_over_first() {
    let leaving = facts(&[1, 2, 3], &[]).leaves(1).without(2);
    assert_eq!(step(&leaving), Some(Step::HandOver(NodeId(3))));
    // Nobody else has a vote yet: that comes first.
    let alone = facts(&[1], &[2]).leaves(1);
    assert_eq!(step(&alone), Some(Step::Vote(set(&[1, 2]))));
    let replaced = facts(&[1], &[2])
        .leaves(1)
        .with(1, |row| row.replaced_by = Some(NodeId(2)));
    assert_eq!(step(&replaced), Some(Step::Vote(set(&[1, 2]))));
}

#[test]
fn voter_swap_is_atomic_and_waits_for_catch_up() {
    let dead = facts(&[1, 2, 3], &[4])
        .leaves(3)
        .with(3, |row| row.replaced_by = Some(NodeId(4)))
        .without(3);
    assert_eq!(step(&dead), Some(Step::Vote(set(&[1, 2, 4]))));
    let behind = plan(&dead.clone().without(4));
    assert_eq!(behind.step, None);
    assert!(behind.held.unwrap().contains("once it has caught up"));
    // The successor leaves, too.
    assert_eq!(step(&dead.leaves(4)), Some(Step::Vote(set(&[1, 2]))));
}

#[test]
fn a_majority_that_is_there_is_not_given_up() {
    let one_is_away = facts(&[1, 2, 3], &[]).without(3).leaves(2);
    let held = plan(&one_is_away);
    assert_eq!(held.step, None);
    assert!(held.held.unwrap().contains("majority"));
    assert_eq!(
        step(&facts(&[1, 2, 3], &[]).without(3).leaves(3)),
        Some(Step::Vote(set(&[1, 2])))
    );
}

#[test]
fn a_member_that_the_table_does_not_know_is_dismissed() {
    let mut facts = facts(&[1, 2, 3], &[]);
    facts.nodes.remove(&NodeId(3));
    assert_eq!(step(&facts), Some(Step::Vote(set(&[1, 2]))));
}

/// Any number of nodes that are voters or not, there or not, wished to vote, leave or be replaced or not.
fn any_facts() -> impl Strategy<Value = Facts> {
    let node = (0..3_u8, any::<bool>(), 0..3_u8, 0..4_u8, 0..8_u64);
    (prop::collection::vec(node, 1..7), 1..6_usize).prop_map(|(nodes, voters)| {
        let mut facts = facts(&[1], &[]);
        facts.voters = voters;
        for (number, (seat, is_there, wish, leaves, successor)) in (1..).zip(nodes) {
            let id = NodeId(number);
            let mut record = row(number);
            record.vote = VoteWish::from_number(wish).unwrap();
            record.leaving = leaves == 0;
            record.replaced_by = (leaves == 0 && successor > 0).then_some(NodeId(successor));
            facts.nodes.insert(id, record);
            let votes = seat == 2;
            if number == 1 || seat > 0 {
                let (votes, peer) = (votes || number == 1, peer(number));
                facts.seats.insert(id, Seat { votes, peer });
            }
            if number == 1 || is_there {
                facts.ready.insert(id);
            }
        }
        facts
    })
}

proptest! {
    /// Whatever is wished for: each step keeps a majority that is there, and the steps come to an end at which
    /// nobody who leaves is left without a reason.
    #[test]
    fn steps_keep_a_majority_and_come_to_an_end(start in any_facts()) {
        let mut facts = start;
        let voters = facts.voters_now();
        // Without a majority there is no leader who could plan.
        prop_assume!(voters.intersection(&facts.ready).count() > voters.len() / 2);
        // What the state machine refuses.
        prop_assume!(facts.nodes.values().any(|row| !row.leaving && row.vote != VoteWish::Learner));
        for _ in 0..40 {
            let Plan { step, held } = plan(&facts);
            let Some(step) = step else {
                let stuck = facts.nodes.values().any(|row| row.leaving);
                // Waits for somebody who is away, or for a vote that nobody can take yet.
                let waits = held.is_some() || facts.nodes.keys().any(|node| !facts.ready.contains(node));
                prop_assert!(!stuck || waits, "{facts:?}");
                return Ok(());
            };
            if let Step::HandOver(heir) = &step {
                prop_assert!(facts.ready.contains(heir) && facts.voters_now().contains(heir));
            }
            facts.take(&step);
            let voters = facts.voters_now();
            prop_assert!(voters.contains(&facts.own), "the leader has lost its vote by {step:?}");
            let there = voters.intersection(&facts.ready).count();
            prop_assert!(there > voters.len() / 2, "{step:?} gave the majority up: {facts:?}");
        }
        prop_assert!(false, "no end: {facts:?}");
    }
}
