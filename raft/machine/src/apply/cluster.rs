//! The cluster itself: binding, nodes, settings, incidents.

use raft_types::commands::{
    BindCluster, DeclaredBucket, DismissIncident, ProposeSettings, RaiseFeatureLevel, RegisterNode,
    RemoveNode, SettingsProposal,
};
use raft_types::keys::{
    CountersKey, IdentityKey, IncarnationKey, IncidentKey, NodeKey, NodeNameKey, SettingsKey, Table,
};
use raft_types::records::{
    Identity, IncarnationRecord, NodeNameRecord, NodeRecord, SealCause, SettingsRecord, VoteWish,
};
use raft_types::{
    Digest, DiskId, FeatureLevel, Incarnation, IncarnationCounter, NodeId, NodeName, Outcome, Rejection,
    SettingsVerdict, limits,
};

use super::context::Context;
use super::declaration;
use super::numbered::required;
use super::role;
use super::session;
use super::stop::Stop;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::queries;

/// Binds a cluster. A repetition of the same entry finds itself.
pub(super) fn bind<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: BindCluster,
) -> Result<Outcome, Stop> {
    let incarnation = Incarnation {
        counter: IncarnationCounter::FIRST,
        tag: command.tag,
    };
    if let Some(identity) = context.get(&IdentityKey)? {
        let same = identity.cluster == command.cluster && identity.domain == command.domain;
        let repeated = same && identity.incarnation == incarnation;
        return if repeated {
            Ok(Outcome::Done)
        } else {
            Err(Rejection::AlreadyBound.into())
        };
    }
    if command.nodes.is_empty() {
        return Err(Stop::malformed("a cluster begins with a node"));
    }
    let feature_level = command.feature_level.unwrap_or(FeatureLevel::UNNAMED);
    let identity = Identity {
        cluster: command.cluster,
        incarnation,
        domain: command.domain,
        bound: context.now,
        feature_level: feature_level.known().map_err(Fault::from)?,
    };
    context.put(&IdentityKey, &identity);
    let life = IncarnationRecord {
        tag: command.tag,
        index: context.index,
        began: context.now,
        quarantine_ended: None,
    };
    context.put(
        &IncarnationKey {
            counter: incarnation.counter,
        },
        &life,
    );
    for node in command.nodes {
        enter_node(context, node.name, node.disk, "")?;
    }
    Ok(Outcome::Done)
}

/// Enters a node, or notes where it is.
pub(super) fn register_node<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: RegisterNode,
) -> Result<Outcome, Stop> {
    let RegisterNode { name, disk, address } = command;
    rename_if_alone(context, &name, disk)?;
    let node = enter_node(context, name, disk, &address)?;
    note_address(context, node, address)?;
    Ok(Outcome::NodeRegistered(node))
}

/// Notes where a node is reached, if it says so.
pub(super) fn note_address<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    node: NodeId,
    address: String,
) -> Result<(), Stop> {
    let key = NodeKey { node };
    let mut record = required(context.get(&key)?, Rejection::NoSuchNode)?;
    if !address.is_empty() && record.address != address {
        record.address = address;
        context.put(&key, &record);
        context.changed(Table::Nodes);
    }
    Ok(())
}

/// Renaming is safe while the node is alone, because no other node has used its name.
fn rename_if_alone<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    name: &NodeName,
    disk: DiskId,
) -> Result<(), Stop> {
    let nodes = queries::nodes(&*context.tx)?;
    let [(node, record)] = &nodes[..] else {
        return Ok(());
    };
    if record.disk != disk || record.name == *name {
        return Ok(());
    }
    let mut renamed = record.clone();
    renamed.name = name.clone();
    context.delete(&NodeNameKey {
        name: record.name.clone(),
    });
    context.put(
        &NodeNameKey { name: name.clone() },
        &NodeNameRecord { node: *node },
    );
    context.put(&NodeKey { node: *node }, &renamed);
    context.changed(Table::Nodes);
    Ok(())
}

/// Name and disk belong together: one with another partner is refused.
pub(super) fn enter_node<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    name: NodeName,
    disk: DiskId,
    address: &str,
) -> Result<NodeId, Stop> {
    if let Some((node, record)) = queries::node_by_name(&*context.tx, &name)? {
        return if record.disk == disk {
            Ok(node)
        } else {
            Err(Rejection::NodeBound.into())
        };
    }
    let nodes = queries::nodes(&*context.tx)?;
    if nodes.iter().any(|(_, record)| record.disk == disk) {
        return Err(Rejection::NodeBound.into());
    }
    if nodes.len() >= limits::NODES {
        return Err(Stop::malformed("a cluster has 200 nodes at most"));
    }
    let mut counters = context.counters()?;
    let node = counters.node.next().ok_or(Fault::Exhausted("node"))?;
    counters.node = node;
    context.put(&CountersKey, &counters);
    context.put(&NodeNameKey { name: name.clone() }, &NodeNameRecord { node });
    let record = NodeRecord {
        name,
        disk,
        registered: context.now,
        boot: 0,
        nonce: None,
        session: None,
        seen: None,
        address: address.to_owned(),
        vote: VoteWish::Automatic,
        leaving: false,
        replaced_by: None,
    };
    context.put(&NodeKey { node }, &record);
    context.changed(Table::Nodes);
    Ok(node)
}

/// Takes a node out.
pub(super) fn remove_node<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &RemoveNode,
) -> Result<Outcome, Stop> {
    let key = NodeKey { node: command.node };
    let record = required(context.get(&key)?, Rejection::NoSuchNode)?;
    if let Some(session) = record.session {
        session::seal(context, session, SealCause::NodeRemoved)?;
    }
    context.delete(&key);
    context.delete(&NodeNameKey { name: record.name });
    context.changed(Table::Nodes);
    Ok(Outcome::Done)
}

/// Offers or replaces the settings. A stale configuration file never overwrites newer settings.
pub(super) fn propose_settings<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ProposeSettings,
    buckets: Vec<DeclaredBucket>,
    roles: &[Digest],
) -> Result<Outcome, Stop> {
    if command.content.len() > limits::SETTINGS_SIZE {
        return Err(Stop::malformed("the settings are too long"));
    }
    let key = NodeKey { node: command.node };
    let mut node = required(context.get(&key)?, Rejection::NoSuchNode)?;
    let present = context.get(&SettingsKey)?.map(|settings| settings.fingerprint);
    let verdict = match command.proposal {
        SettingsProposal::Offer => judge_offer(present, node.seen, command.fingerprint),
        SettingsProposal::Replace(expected) if present != Some(expected) => {
            return Err(Rejection::Changed.into());
        }
        SettingsProposal::Replace(_) if present == Some(command.fingerprint) => SettingsVerdict::Equal,
        SettingsProposal::Replace(_) => SettingsVerdict::Taken,
    };
    if command.proposal == SettingsProposal::Offer && node.seen != Some(command.fingerprint) {
        node.seen = Some(command.fingerprint);
        context.put(&key, &node);
        context.changed(Table::Nodes);
    }
    if verdict == SettingsVerdict::Taken {
        let declarations = declaration::replace(context, buckets)?;
        let record = SettingsRecord {
            revision: context.index,
            content: command.content,
            fingerprint: command.fingerprint,
            taken: context.now,
            node: command.node,
            declarations,
            roles: role::stamps(context, roles)?,
        };
        context.put(&SettingsKey, &record);
        context.changed(Table::Settings);
    }
    Ok(Outcome::SettingsTaken(verdict))
}

fn judge_offer(present: Option<Digest>, seen: Option<Digest>, offered: Digest) -> SettingsVerdict {
    let Some(present) = present else {
        return SettingsVerdict::Taken;
    };
    match seen {
        _ if present == offered => SettingsVerdict::Equal,
        None => SettingsVerdict::Seen,
        Some(seen) if seen == offered => SettingsVerdict::Seen,
        Some(seen) if seen == present => SettingsVerdict::Taken,
        Some(_) => SettingsVerdict::Drifted,
    }
}

/// Raises the feature level once every node has said that it knows the new one. A node that has joined or was
/// started again meanwhile is missing in the proposer's list.
pub(super) fn raise_feature_level<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &RaiseFeatureLevel,
) -> Result<Outcome, Stop> {
    let mut identity = required(context.get(&IdentityKey)?, Rejection::NotBound)?;
    if command.level <= identity.feature_level {
        return Ok(Outcome::Done);
    }
    for (node, record) in queries::nodes(&*context.tx)? {
        let session = record.session;
        if session.is_none_or(|session| !command.known_to.contains(&session)) {
            return Err(Rejection::LevelUnknownTo(node).into());
        }
    }
    // A node that was taken back to an earlier release after it had said so stops here.
    identity.feature_level = command.level.known().map_err(Fault::from)?;
    context.put(&IdentityKey, &identity);
    Ok(Outcome::Done)
}

/// Removes an incident that an operator has seen.
pub(super) fn dismiss_incident<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &DismissIncident,
) -> Result<Outcome, Stop> {
    let key = IncidentKey {
        row: command.incident,
    };
    required(context.get(&key)?, Rejection::NoSuchRow)?;
    context.delete(&key);
    let mut counters = context.counters()?;
    counters.incidents = counters.incidents.saturating_sub(1);
    context.put(&CountersKey, &counters);
    Ok(Outcome::Done)
}
