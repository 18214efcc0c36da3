//! Joins, removals and voter selection.

use raft_types::commands::{
    IssueToken, JoinCluster, MemberChange, RegisterNode, RemoveNode, ReplaceNode, RetireNode, RevokeToken,
    SetNodeVote,
};
use raft_types::records::{NodeRecord, VoteWish};
use raft_types::{Command, Digest, DiskId, NodeId, Outcome, Proposal, Rejection, TokenId, limits};

use super::fixture::Machine;
use crate::queries;

const HOUR: u64 = 3_600_000;

fn issue(id: u8, name: Option<&str>, uses: u32) -> Command {
    Command::IssueToken(IssueToken {
        id: TokenId([id; 16]),
        secret: Digest([id; 32]),
        name: name.map(|name| name.parse().unwrap()),
        uses,
        lifetime_millis: HOUR,
    })
}

fn join(machine: &mut Machine, name: &str, disk: u8, token: u8, secret: u8) -> Outcome {
    join_from(machine, &format!("{name}:9100"), name, disk, token, secret)
}

fn join_from(machine: &mut Machine, address: &str, name: &str, disk: u8, token: u8, secret: u8) -> Outcome {
    machine.propose(Proposal::Member(MemberChange::Join(JoinCluster {
        name: name.parse().unwrap(),
        disk: DiskId([disk; 16]),
        address: address.to_owned(),
        token: TokenId([token; 16]),
        secret: Digest([secret; 32]),
    })))
}

fn node(machine: &Machine, node: u64) -> NodeRecord {
    queries::node(&machine.tables, NodeId(node)).unwrap().unwrap()
}

#[test]
fn a_token_lets_in_as_many_as_it_says_and_a_repetition_costs_nothing() {
    let mut machine = Machine::ready();
    machine.done(issue(1, None, 2));
    let third = Outcome::NodeRegistered(NodeId(3));
    assert_eq!(join(&mut machine, "node-3", 3, 1, 1), third);
    let before = machine.tables.clone();
    assert_eq!(join(&mut machine, "node-3", 3, 1, 1), third);
    assert_eq!(machine.tables, before, "a lost answer costs no use");
    assert_eq!(node(&machine, 3).address, "node-3:9100");
    assert_eq!(
        join(&mut machine, "node-4", 4, 1, 1),
        Outcome::NodeRegistered(NodeId(4))
    );
    assert_eq!(
        join(&mut machine, "node-5", 5, 1, 1),
        Outcome::Rejected(Rejection::TokenUsedUp)
    );
    assert_eq!(join(&mut machine, "node-3", 3, 1, 1), third, "known all the same");
    // It has moved before it heard anything of the cluster.
    assert_eq!(join_from(&mut machine, "elsewhere:1", "node-3", 3, 9, 9), third);
    assert_eq!(node(&machine, 3).address, "elsewhere:1");
}

#[test]
fn nobody_joins_without_a_token_that_holds() {
    let mut machine = Machine::ready();
    machine.done(issue(1, None, 9));
    machine.done(issue(2, Some("node-4"), 1));
    let refused = |outcome| match outcome {
        Outcome::Rejected(rejection) => rejection,
        other => panic!("{other:?}"),
    };
    let unknown = refused(join(&mut machine, "node-3", 3, 7, 7));
    assert_eq!(unknown, Rejection::NoSuchToken);
    let guessed = refused(join(&mut machine, "node-3", 3, 1, 9));
    assert_eq!(guessed, Rejection::NoSuchToken);
    let stolen = refused(join(&mut machine, "node-3", 3, 2, 2));
    assert_eq!(stolen, Rejection::TokenOfAnother("node-4".parse().unwrap()));
    let wiped = refused(join(&mut machine, "node-2", 9, 1, 1));
    assert_eq!(wiped, Rejection::NodeBound, "a known name with another disk");
    let copied = refused(join(&mut machine, "node-9", 2, 1, 1));
    assert_eq!(copied, Rejection::NodeBound, "a known disk under another name");
    machine.done(Command::RevokeToken(RevokeToken { id: TokenId([2; 16]) }));
    assert_eq!(
        refused(join(&mut machine, "node-4", 4, 2, 2)),
        Rejection::NoSuchToken
    );
    machine.now = machine.now.plus_millis(HOUR);
    let late = refused(join(&mut machine, "node-3", 3, 1, 1));
    assert_eq!(late, Rejection::TokenExpired);
    assert_eq!(queries::nodes(&machine.tables).unwrap().len(), 2);
}

#[test]
fn tokens_are_bounded_and_expired_ones_make_room() {
    let mut machine = Machine::ready();
    for id in 0..limits::TOKENS {
        machine.done(issue(id as u8, None, 1));
    }
    assert_eq!(machine.rejection(issue(200, None, 1)), Rejection::TooManyTokens);
    machine.now = machine.now.plus_millis(HOUR);
    machine.done(issue(200, None, 1));
    assert_eq!(queries::tokens(&machine.tables).unwrap().len(), 1);
}

#[test]
fn somebody_who_may_vote_always_stays() {
    let mut machine = Machine::ready();
    let vote = |node, vote| {
        Command::SetNodeVote(SetNodeVote {
            node: NodeId(node),
            vote,
        })
    };
    let retire = |node| Command::RetireNode(RetireNode { node: NodeId(node) });
    machine.done(vote(2, VoteWish::Learner));
    assert_eq!(
        machine.rejection(vote(1, VoteWish::Learner)),
        Rejection::NobodyToVote
    );
    assert_eq!(machine.rejection(retire(1)), Rejection::NobodyToVote);
    machine.done(vote(2, VoteWish::Voter));
    machine.done(retire(1));
    machine.done(retire(1));
    assert_eq!(machine.rejection(retire(2)), Rejection::NobodyToVote);
    let back = vote(1, VoteWish::Voter);
    assert_eq!(machine.rejection(back), Rejection::NodeLeaving(NodeId(1)));
}

#[test]
fn a_node_takes_the_place_and_the_vote_of_another() {
    let mut machine = Machine::ready();
    machine.done(issue(1, None, 1));
    join(&mut machine, "node-3", 3, 1, 1);
    machine.done(Command::SetNodeVote(SetNodeVote {
        node: NodeId(2),
        vote: VoteWish::Voter,
    }));
    let replace = |old, new| {
        Command::ReplaceNode(ReplaceNode {
            old: NodeId(old),
            new: NodeId(new),
        })
    };
    machine.done(replace(2, 3));
    machine.done(replace(2, 3));
    assert_eq!(
        (node(&machine, 3).vote, node(&machine, 3).leaving),
        (VoteWish::Voter, false)
    );
    assert_eq!(
        (node(&machine, 2).leaving, node(&machine, 2).replaced_by),
        (true, Some(NodeId(3)))
    );
    let gone = machine.rejection(replace(1, 2));
    assert_eq!(gone, Rejection::NodeLeaving(NodeId(2)));
    let remove = MemberChange::Remove(RemoveNode { node: NodeId(2) });
    assert_eq!(
        machine.propose(Proposal::Member(remove.clone())),
        Outcome::Done,
        "the leader has taken it out"
    );
    assert_eq!(
        machine.propose(Proposal::Member(remove)),
        Outcome::Rejected(Rejection::NoSuchNode)
    );
}

#[test]
fn a_node_takes_another_name_only_while_it_is_alone() {
    let mut machine = Machine::ready();
    let register = |name: &str, address: &str| {
        Command::RegisterNode(RegisterNode {
            name: name.parse().unwrap(),
            disk: DiskId([1; 16]),
            address: address.to_owned(),
        })
    };
    assert_eq!(machine.rejection(register("other", "")), Rejection::NodeBound);
    machine.done(Command::RemoveNode(RemoveNode { node: NodeId(2) }));
    let first = Outcome::NodeRegistered(NodeId(1));
    assert_eq!(machine.command(register("other", "other:9100")), first);
    let other = "other".parse().unwrap();
    let (id, record) = queries::node_by_name(&machine.tables, &other).unwrap().unwrap();
    assert_eq!((id, record.address.as_str()), (NodeId(1), "other:9100"));
    assert_eq!(machine.command(register("other", "")), first);
    assert_eq!(
        node(&machine, 1).address,
        "other:9100",
        "an empty one says nothing"
    );
}
