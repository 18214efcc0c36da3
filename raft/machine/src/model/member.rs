//! Joins, removals and voter selection.

use raft_types::commands::{
    IssueToken, JoinCluster, MemberChange, ReplaceNode, RetireNode, RevokeToken, SetNodeVote,
};
use raft_types::records::{TokenRecord, VoteWish};
use raft_types::{Outcome, Rejection, TokenId, limits};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn change_member(&mut self, change: &MemberChange) -> Result<Outcome, No> {
        match change {
            MemberChange::Join(command) => self.join(command),
            MemberChange::Remove(command) => self.remove_node(command),
        }
    }

    pub(super) fn set_node_vote(&mut self, command: &SetNodeVote) -> Result<Outcome, No> {
        match self.nodes.get_mut(&command.node) {
            None => return Err(Rejection::NoSuchNode.into()),
            Some(node) if node.leaving => return Err(Rejection::NodeLeaving(command.node).into()),
            // What is so already is no change, whoever else may vote.
            Some(node) if node.vote == command.vote => return Ok(Outcome::Done),
            Some(node) => node.vote = command.vote,
        }
        self.somebody_may_vote()
    }

    pub(super) fn retire_node(&mut self, command: &RetireNode) -> Result<Outcome, No> {
        match self.nodes.get_mut(&command.node) {
            None => return Err(Rejection::NoSuchNode.into()),
            Some(node) if node.leaving => return Ok(Outcome::Done),
            Some(node) => node.leaving = true,
        }
        self.somebody_may_vote()
    }

    pub(super) fn replace_node(&mut self, command: &ReplaceNode) -> Result<Outcome, No> {
        let ReplaceNode { old, new } = *command;
        if old == new {
            return malformed("a node does not take its own place");
        }
        let Some(leaver) = self.nodes.get_mut(&old) else {
            return Err(Rejection::NoSuchNode.into());
        };
        leaver.leaving = true;
        leaver.replaced_by = Some(new);
        let vote = leaver.vote;
        match self.nodes.get_mut(&new) {
            None => return Err(Rejection::NoSuchNode.into()),
            Some(node) if node.leaving => return Err(Rejection::NodeLeaving(new).into()),
            Some(node) => node.vote = vote,
        }
        self.somebody_may_vote()
    }

    fn somebody_may_vote(&self) -> Result<Outcome, No> {
        let mut staying = self.nodes.values().filter(|node| !node.leaving);
        if staying.any(|node| node.vote != VoteWish::Learner) {
            Ok(Outcome::Done)
        } else {
            Err(Rejection::NobodyToVote.into())
        }
    }

    pub(super) fn issue_token(&mut self, command: &IssueToken) -> Result<Outcome, No> {
        if command.uses == 0 || command.lifetime_millis == 0 {
            return malformed("a token of no use");
        }
        let now = self.now;
        self.tokens.retain(|_, token| token.expires > now);
        if self.tokens.contains_key(&command.id) {
            return Err(Rejection::Changed.into());
        }
        if self.tokens.len() == limits::TOKENS {
            return Err(Rejection::TooManyTokens.into());
        }
        let token = TokenRecord {
            secret: command.secret,
            name: command.name.clone(),
            uses: command.uses,
            expires: now.plus_millis(command.lifetime_millis),
        };
        self.tokens.insert(command.id, token);
        Ok(Outcome::Done)
    }

    pub(super) fn revoke_token(&mut self, command: &RevokeToken) -> Result<Outcome, No> {
        match self.tokens.remove(&command.id) {
            Some(_) => Ok(Outcome::Done),
            None => Err(Rejection::NoSuchToken.into()),
        }
    }

    /// Who is known comes again; who is not needs a token that holds.
    fn join(&mut self, command: &JoinCluster) -> Result<Outcome, No> {
        let known = self.nodes.iter_mut().find(|(_, node)| node.name == command.name);
        match known {
            Some((_, node)) if node.disk != command.disk => return Err(Rejection::NodeBound.into()),
            Some((id, node)) if node.leaving => return Err(Rejection::NodeLeaving(*id).into()),
            Some((id, node)) => {
                if !command.address.is_empty() {
                    node.address = command.address.clone();
                }
                return Ok(Outcome::NodeRegistered(*id));
            }
            None => {}
        }
        let now = self.now;
        let Some(token) = self.tokens.get_mut(&command.token) else {
            return Err(Rejection::NoSuchToken.into());
        };
        if token.secret != command.secret {
            return Err(Rejection::NoSuchToken.into());
        }
        if now >= token.expires {
            return Err(Rejection::TokenExpired.into());
        }
        match &token.name {
            Some(name) if *name != command.name => {
                return Err(Rejection::TokenOfAnother(name.clone()).into());
            }
            _ => {}
        }
        if token.uses == 0 {
            return Err(Rejection::TokenUsedUp.into());
        }
        token.uses -= 1;
        let id = self.enter_node(&command.name, command.disk, &command.address)?;
        Ok(Outcome::NodeRegistered(id))
    }

    /// The tokens that stand.
    pub fn tokens(&self) -> Vec<(TokenId, TokenRecord)> {
        self.tokens
            .iter()
            .map(|(id, token)| (*id, token.clone()))
            .collect()
    }
}
