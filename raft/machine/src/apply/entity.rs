//! Changes groups, named policies, and what managed users have of them.

use raft_types::keys::{PrincipalKey, Table};
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, MAX_ENTITY_BYTES, PutEntity};
use raft_types::{Feature, Outcome, PrincipalName, Record, Rejection};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::{ReadTables, teams};

pub(super) fn put<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutEntity,
) -> Result<Outcome, Stop> {
    context.require(Feature::Teams)?;
    if command.encoded_len() > MAX_ENTITY_BYTES {
        return Err(Rejection::RecordTooLarge.into());
    }
    if teams::revision(&*context.tx)? != command.table_revision {
        return Err(Rejection::Changed.into());
    }
    if command.kind == EntityKind::User {
        // A row without its user would pass to the next user of that name.
        let name = required(PrincipalName::new(command.name.as_str()).ok(), Rejection::Changed)?;
        required(context.get(&PrincipalKey { name })?, Rejection::Changed)?;
    }
    let revision = context.index;
    let entity = command.entity.map(|entity| EntityRecord { revision, ..entity });
    store(context, &command.kind.key(&command.name), entity.as_ref());
    Ok(Outcome::Done)
}

pub(super) fn store<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    key: &EntityKey,
    entity: Option<&EntityRecord>,
) {
    match entity {
        Some(entity) => context.put(key, entity),
        None => context.delete(key),
    }
    context.changed(Table::Entities);
    // Nodes reload all permissions when this revision changes.
    context.changed(Table::Principals);
}
