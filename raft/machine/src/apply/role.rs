//! The stamps of single sign-on roles. A role keeps its stamp only while every revision of the settings enables it,
//! so restoring earlier settings does not revive sessions.

use raft_types::commands::RevokeRoleSessions;
use raft_types::keys::{SettingsKey, Table};
use raft_types::records::RoleStamp;
use raft_types::{Digest, Feature, Outcome, Rejection};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::port::ReadTables;

/// The stamps for new settings that enable `roles`.
pub(super) fn stamps<T: ReadTables>(
    context: &Context<'_, '_, T>,
    roles: &[Digest],
) -> Result<Vec<RoleStamp>, Stop> {
    if roles.is_empty() {
        return Ok(Vec::new());
    }
    let current = context
        .get(&SettingsKey)?
        .map(|row| row.roles)
        .unwrap_or_default();
    let stamp = |role: &Digest| {
        let kept = current.iter().find(|stamp| stamp.role == *role).cloned();
        kept.unwrap_or_else(|| RoleStamp::new(*role, context.index, context.now))
    };
    Ok(roles.iter().map(stamp).collect())
}

/// Leaves the fingerprint unchanged, so that the nodes' files still match the settings.
pub(super) fn revoke<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &RevokeRoleSessions,
) -> Result<Outcome, Stop> {
    context.require(Feature::SingleSignOn)?;
    let mut settings = required(context.get(&SettingsKey)?, Rejection::Changed)?;
    let found = settings.roles.iter_mut().find(|stamp| stamp.role == command.role);
    let stamp = required(found, Rejection::Changed)?;
    *stamp = RoleStamp::new(command.role, context.index, context.now);
    settings.revision = context.index;
    context.put(&SettingsKey, &settings);
    context.changed(Table::Settings);
    Ok(Outcome::Done)
}
