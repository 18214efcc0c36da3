//! Joins, removals and voter selection.

use raft_types::commands::{
    IssueToken, JoinCluster, MemberChange, RemoveNode, ReplaceNode, RetireNode, RevokeToken, SetNodeVote,
};
use raft_types::records::VoteWish;
use raft_types::{Command, Digest, DiskId, Envelope, NodeId, Proposal, TokenId};

use super::action::{Action, NODES};
use super::dice::Dice;
use super::history::History;

impl History {
    /// A command of one of these kinds.
    pub(super) fn member_command(&self, action: Action, dice: &mut Dice) -> Option<Command> {
        Some(match action {
            Action::SetNodeVote => {
                let (node, vote) = (self.some_node(dice), dice.one(VoteWish::ALL));
                Command::SetNodeVote(SetNodeVote { node, vote })
            }
            Action::RetireNode => Command::RetireNode(RetireNode {
                node: self.some_node(dice),
            }),
            Action::ReplaceNode => {
                let (old, new) = (self.some_node(dice), self.some_node(dice));
                Command::ReplaceNode(ReplaceNode { old, new })
            }
            Action::IssueToken => {
                let name = dice.pick(&NODES).filter(|_| dice.once_in(4));
                Command::IssueToken(IssueToken {
                    id: TokenId([dice.below(3) as u8; 16]),
                    secret: Digest([7; 32]),
                    name: name.map(|name| name.parse().unwrap()),
                    uses: dice.one(&[1, 1, 2, 0]),
                    lifetime_millis: dice.one(&[60_000, 60_000, 1_000, 0]),
                })
            }
            Action::RevokeToken => {
                let known = dice.pick(&self.model.tokens()).map(|(id, _)| id);
                let id = known.filter(|_| !dice.once_in(4)).unwrap_or(TokenId([9; 16]));
                Command::RevokeToken(RevokeToken { id })
            }
            _ => return None,
        })
    }

    fn some_node(&self, dice: &mut Dice) -> NodeId {
        let nodes = self.model.nodes();
        let node = dice.pick(&nodes).map(|(node, _)| node);
        node.filter(|_| !dice.once_in(12)).unwrap_or(NodeId(77))
    }

    /// An instance comes with a token, or the leader has taken somebody out.
    pub(super) fn join(&mut self, dice: &mut Dice, asking: &mut Dice) {
        if dice.once_in(8) {
            let node = self.some_node(dice);
            let remove = MemberChange::Remove(RemoveNode { node });
            self.apply(&Envelope::new(Proposal::Member(remove)), asking);
            return;
        }
        if (self.model.tokens().is_empty() || dice.once_in(4))
            && let Some(place) = self.some_sender(dice)
            && let Some(issue) = self.member_command(Action::IssueToken, dice)
        {
            self.send_now(place, issue, asking);
        }
        self.ask_to_join(dice.one(&[3, 4, 3, 0, 1]), dice, asking);
        if dice.once_in(3) {
            self.ask_to_join(4, dice, asking);
        }
    }

    fn ask_to_join(&mut self, number: usize, dice: &mut Dice, asking: &mut Dice) {
        let disk = if dice.once_in(6) { 1 } else { number as u8 + 1 };
        let tokens = self.model.tokens();
        let token = dice.pick(&tokens).map(|(token, _)| token);
        let join = JoinCluster {
            name: NODES[number].parse().unwrap(),
            disk: DiskId([disk; 16]),
            address: "new:1".to_owned(),
            token: token.unwrap_or(TokenId([9; 16])),
            secret: Digest([if dice.once_in(8) { 8 } else { 7 }; 32]),
        };
        let join = MemberChange::Join(join);
        self.at.position += 1;
        self.apply(&Envelope::new(Proposal::Member(join)), asking);
    }

    /// The last one must stay.
    pub(super) fn all_leave(&mut self, dice: &mut Dice, asking: &mut Dice) {
        let Some(place) = self.some_sender(dice) else {
            return;
        };
        for (node, _) in self.model.nodes() {
            self.send_now(place, Command::RetireNode(RetireNode { node }), asking);
        }
    }
}
