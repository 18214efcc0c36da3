//! Cluster incarnations. A restore or a forced recovery starts a new one.
//!
//! The new incarnation's state may lack some of the previous one's writes. So the previous incarnation is fenced, and
//! unreferenced data in its epochs is kept until an operator ends the quarantine. No epoch row is updated for this:
//! belonging to an earlier incarnation is what quarantines an epoch, so the cost is independent of their number.

use raft_types::commands::{BeginLife, EndQuarantine};
use raft_types::keys::{IdentityKey, IncarnationKey, NodeKey, NodeNameKey, Table};
use raft_types::records::{IncarnationRecord, SealCause};
use raft_types::{Feature, Incarnation, Outcome, Rejection};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::{backup, cluster, session};
use crate::port::ReadTables;
use crate::queries;

/// Starts a new incarnation with one node. Idempotent.
pub(super) fn begin<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: BeginLife,
) -> Result<Outcome, Stop> {
    let BeginLife {
        after,
        counter,
        tag,
        node,
    } = command;
    let mut identity = required(context.get(&IdentityKey)?, Rejection::NotBound)?;
    if counter <= after {
        return Err(Stop::malformed("a life begins after the one that ends"));
    }
    let incarnation = Incarnation { counter, tag };
    if identity.incarnation == incarnation {
        let known = queries::node_by_name(&*context.tx, &node.name)?;
        let known = known.filter(|(_, record)| record.disk == node.disk);
        return required(known, Rejection::Changed).map(|(id, _)| Outcome::NodeRegistered(id));
    }
    if identity.incarnation.counter != after {
        return Err(Rejection::Changed.into());
    }
    identity.incarnation = incarnation;
    context.put(&IdentityKey, &identity);
    let life = IncarnationRecord {
        tag,
        index: context.index,
        began: context.now,
        quarantine_ended: None,
    };
    context.put(&IncarnationKey { counter }, &life);
    // Every open session is the newest one of its node.
    for (id, record) in queries::nodes(&*context.tx)? {
        if let Some(open) = record.session {
            session::seal(context, open, SealCause::NewIncarnation)?;
        }
        context.delete(&NodeKey { node: id });
        context.delete(&NodeNameKey { name: record.name });
    }
    context.changed(Table::Nodes);
    backup::end_life(context)?;
    super::secrets::end_incarnation(context)?;
    // Where it is reached it notes itself, at its start.
    cluster::enter_node(context, node.name, node.disk, "").map(Outcome::NodeRegistered)
}

/// Allows an earlier incarnation's data to be swept. The state may not know all its epochs, so one more epoch is
/// added that represents all of them.
pub(super) fn end_quarantine<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: EndQuarantine,
) -> Result<Outcome, Stop> {
    let counter = command.incarnation;
    let key = IncarnationKey { counter };
    let mut life = required(context.get(&key)?, Rejection::NoSuchRow)?;
    if counter >= context.incarnation {
        return Err(Stop::malformed("the present life has no quarantine"));
    }
    if life.quarantine_ended.is_some() {
        return Ok(Outcome::Done);
    }
    life.quarantine_ended = Some(context.now);
    context.put(&key, &life);
    let identity = required(context.get(&IdentityKey)?, Rejection::NotBound)?;
    if identity.feature_level.has(Feature::WholeLifeSweeps) {
        session::enter_whole_life(context, counter)?;
    }
    Ok(Outcome::Done)
}
