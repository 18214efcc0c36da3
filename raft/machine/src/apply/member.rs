//! Desired cluster membership: operator requests and node joins.
//!
//! These commands do not change the Raft voters. The leader reconciles the Raft membership with these rows.

use raft_types::commands::{
    IssueToken, JoinCluster, MemberChange, ReplaceNode, RetireNode, RevokeToken, SetNodeVote,
};
use raft_types::keys::{NodeKey, Table, TokenKey};
use raft_types::records::{NodeRecord, TokenRecord, VoteWish};
use raft_types::{NodeId, Outcome, Rejection, limits};

use super::cluster;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    change: MemberChange,
) -> Result<Outcome, Stop> {
    match change {
        MemberChange::Join(command) => join(context, command),
        MemberChange::Remove(command) => cluster::remove_node(context, &command),
    }
}

pub(super) fn set_vote<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: SetNodeVote,
) -> Result<Outcome, Stop> {
    let mut record = staying(context, command.node)?;
    if record.vote == command.vote {
        return Ok(Outcome::Done);
    }
    record.vote = command.vote;
    write(context, command.node, &record)?;
    somebody_may_vote(context)
}

pub(super) fn retire<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: RetireNode,
) -> Result<Outcome, Stop> {
    let key = NodeKey { node: command.node };
    let mut record = required(context.get(&key)?, Rejection::NoSuchNode)?;
    if record.leaving {
        return Ok(Outcome::Done);
    }
    record.leaving = true;
    write(context, command.node, &record)?;
    somebody_may_vote(context)
}

/// One that was told to leave before may still be replaced, so that its vote does not go before another comes.
pub(super) fn replace<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ReplaceNode,
) -> Result<Outcome, Stop> {
    let ReplaceNode { old, new } = command;
    if old == new {
        return Err(Stop::malformed("a node does not take its own place"));
    }
    let mut leaver = required(context.get(&NodeKey { node: old })?, Rejection::NoSuchNode)?;
    let mut successor = staying(context, new)?;
    successor.vote = leaver.vote;
    leaver.leaving = true;
    leaver.replaced_by = Some(new);
    write(context, old, &leaver)?;
    write(context, new, &successor)?;
    somebody_may_vote(context)
}

fn staying<T: ReadTables>(context: &Context<'_, '_, T>, node: NodeId) -> Result<NodeRecord, Stop> {
    let record = required(context.get(&NodeKey { node })?, Rejection::NoSuchNode)?;
    if record.leaving {
        return Err(Rejection::NodeLeaving(node).into());
    }
    Ok(record)
}

/// Writes a row that is another than before.
fn write<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    node: NodeId,
    record: &NodeRecord,
) -> Result<(), Stop> {
    let key = NodeKey { node };
    if context.get(&key)?.as_ref() != Some(record) {
        context.put(&key, record);
        context.changed(Table::Nodes);
    }
    Ok(())
}

/// Rejects a change that would leave no node eligible to vote.
fn somebody_may_vote<T: ReadTables>(context: &Context<'_, '_, T>) -> Result<Outcome, Stop> {
    let nodes = queries::nodes(&*context.tx)?;
    let may_vote = |record: &NodeRecord| !record.leaving && record.vote != VoteWish::Learner;
    if nodes.iter().any(|(_, record)| may_vote(record)) {
        Ok(Outcome::Done)
    } else {
        Err(Rejection::NobodyToVote.into())
    }
}

/// Enters a token. Those that have expired make room.
pub(super) fn issue_token<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: IssueToken,
) -> Result<Outcome, Stop> {
    if command.uses == 0 || command.lifetime_millis == 0 {
        return Err(Stop::malformed("a token of no use"));
    }
    let mut standing = 0;
    for (token, record) in queries::tokens(&*context.tx)? {
        if record.expires <= context.now {
            context.delete(&TokenKey { token });
        } else {
            standing += 1;
        }
    }
    let key = TokenKey { token: command.id };
    if context.get(&key)?.is_some() {
        return Err(Rejection::Changed.into());
    }
    if standing >= limits::TOKENS {
        return Err(Rejection::TooManyTokens.into());
    }
    let record = TokenRecord {
        secret: command.secret,
        name: command.name,
        uses: command.uses,
        expires: context.now.plus_millis(command.lifetime_millis),
    };
    context.put(&key, &record);
    Ok(Outcome::Done)
}

pub(super) fn revoke_token<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: RevokeToken,
) -> Result<Outcome, Stop> {
    let key = TokenKey { token: command.id };
    required(context.get(&key)?, Rejection::NoSuchToken)?;
    context.delete(&key);
    Ok(Outcome::Done)
}

/// Admits a node. A node that is already registered needs no token: the response may have been lost, or the node may
/// have moved to an address that its peers do not know.
fn join<T: ReadTables>(context: &mut Context<'_, '_, T>, command: JoinCluster) -> Result<Outcome, Stop> {
    if let Some((node, record)) = queries::node_by_name(&*context.tx, &command.name)? {
        if record.disk != command.disk {
            return Err(Rejection::NodeBound.into());
        }
        if record.leaving {
            return Err(Rejection::NodeLeaving(node).into());
        }
        cluster::note_address(context, node, command.address)?;
        return Ok(Outcome::NodeRegistered(node));
    }
    let key = TokenKey { token: command.token };
    let shown = context.get(&key)?.filter(|token| token.secret == command.secret);
    let mut token = required(shown, Rejection::NoSuchToken)?;
    if token.expires <= context.now {
        return Err(Rejection::TokenExpired.into());
    }
    if let Some(name) = token.name.as_ref().filter(|name| **name != command.name) {
        return Err(Rejection::TokenOfAnother(name.clone()).into());
    }
    // Keep the row, so that a late caller learns that the token is used up.
    token.uses = token.uses.checked_sub(1).ok_or(Rejection::TokenUsedUp)?;
    context.put(&key, &token);
    cluster::enter_node(context, command.name, command.disk, &command.address).map(Outcome::NodeRegistered)
}
