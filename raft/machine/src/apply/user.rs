//! Managed users, and logouts of the console.

use raft_types::commands::{LogOut, PutFormerName, PutPerson, PutUser};
use raft_types::keys::{FormerNameKey, KeyRange, LogoutKey, PersonKey, PrincipalKey, Table};
use raft_types::records::{LogoutRecord, UserRecord};
use raft_types::teams::EntityKind;
use raft_types::{Feature, Outcome, Record, Rejection, limits};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::{queries, rows};

/// Expired logouts that each new one deletes.
const PRUNED: usize = 16;

pub(super) fn put<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutUser,
) -> Result<Outcome, Stop> {
    context.require(Feature::Users)?;
    let key = PrincipalKey { name: command.name };
    if context.get(&key)?.map_or(0, |user| user.revision) != command.revision {
        return Err(Rejection::Changed.into());
    }
    match command.user {
        Some(user) if user.encoded_len() > limits::USER_RECORD => {
            return Err(Rejection::RecordTooLarge.into());
        }
        Some(user) => {
            let revision = context.index;
            context.put(&key, &UserRecord { revision, ..user });
        }
        None => {
            context.delete(&key);
            // There is no such row below level 8, so earlier logs replay unchanged.
            let entity = EntityKind::User.key(key.name.as_str());
            if context.get(&entity)?.is_some() {
                super::entity::store(context, &entity, None);
            }
        }
    }
    context.changed(Table::Principals);
    Ok(Outcome::Done)
}

pub(super) fn log_out<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &LogOut,
) -> Result<Outcome, Stop> {
    context.require(Feature::Users)?;
    let expiry = queries::pruning_time(&*context.tx, context.now)?;
    for (key, _) in rows::page::<LogoutKey>(&*context.tx, &KeyRange::of_table(Table::Logouts), None, PRUNED)?
    {
        if key.expires < expiry {
            context.delete(&key);
        }
    }
    let LogOut { expires, id } = *command;
    context.put(&LogoutKey { expires, id }, &LogoutRecord {});
    Ok(Outcome::Done)
}

pub(super) fn put_former_name<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutFormerName,
) -> Result<Outcome, Stop> {
    context.require(Feature::Tenants)?;
    if command.encoded_len() > limits::USER_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    let PutFormerName {
        kind, name, record, ..
    } = command;
    context.put(&FormerNameKey { kind, name }, &record);
    Ok(Outcome::Done)
}

pub(super) fn put_person<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutPerson,
) -> Result<Outcome, Stop> {
    context.require(Feature::Safeguards)?;
    if command.encoded_len() > limits::USER_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    let key = PersonKey { name: command.name };
    match command.person {
        Some(person) => context.put(&key, &person),
        None => context.delete(&key),
    }
    Ok(Outcome::Done)
}
