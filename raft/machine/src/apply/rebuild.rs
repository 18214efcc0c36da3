//! The rebuild record from creation to removal, and the restrictions that apply until the rebuild is accepted.

use raft_types::commands::{BeginRebuild, NewFinding};
use raft_types::keys::{FindingKey, IdentityKey, KeyRange, RebuildKey, Table};
use raft_types::limits::FINDINGS_FORGOTTEN;
use raft_types::records::{FindingKind, Identity, RebuildRecord};
use raft_types::rules::PendingRebuild;
use raft_types::{Command, Feature, Outcome, Rejection, Released};

use super::adopt;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{queries, rows};

/// Begins a rebuild.
pub(super) fn begin<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &BeginRebuild,
) -> Result<Outcome, Stop> {
    let level = command.feature_level.known().map_err(Fault::from)?;
    if !level.has(Feature::Rebuild) {
        return Err(Stop::malformed("a rebuild needs a level that knows it"));
    }
    if context.get(&RebuildKey)?.is_some() {
        return Err(Rejection::Changed.into());
    }
    let mut identity = match context.get(&IdentityKey)? {
        Some(known) if known.cluster != command.cluster => return Err(Rejection::AlreadyBound.into()),
        Some(known) => known,
        None => {
            adopt::enter_life(context, command.incarnation);
            Identity {
                cluster: command.cluster,
                incarnation: command.incarnation,
                domain: command.domain,
                bound: context.now,
                feature_level: level,
            }
        }
    };
    identity.feature_level = identity.feature_level.max(level);
    context.put(&IdentityKey, &identity);
    let record = RebuildRecord {
        began: context.now,
        backup_index: command.backup_index,
        accepted: None,
        findings: vec![0; FindingKind::ALL.len()],
    };
    context.put(&RebuildKey, &record);
    Ok(Outcome::Done)
}

/// Writes a finding under the next number of its kind.
pub(super) fn note<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    new: &NewFinding,
) -> Result<Outcome, Stop> {
    let mut rebuild = required(context.get(&RebuildKey)?, Rejection::NoSuchRow)?;
    let kind = new.kind.number();
    let count = required(rebuild.findings.get_mut(usize::from(kind)), Rejection::NoSuchRow)?;
    context.put(&FindingKey { kind, number: *count }, &new.record);
    *count += 1;
    context.put(&RebuildKey, &rebuild);
    Ok(Outcome::Done)
}

/// Refuses what changes objects, or leads to the deletion of bytes, while a rebuild waits for its operator.
pub(super) fn check_allowed<T: ReadTables>(
    context: &Context<'_, '_, T>,
    command: &Command,
) -> Result<(), Stop> {
    let has_to_wait = match PendingRebuild::of(command) {
        PendingRebuild::Allowed => false,
        PendingRebuild::Refused => true,
        PendingRebuild::RefusedSince(feature) => queries::has_feature(&*context.tx, feature)?,
    };
    if has_to_wait && queries::rebuild_pending(&*context.tx)? {
        return Err(Rejection::RebuildPending.into());
    }
    Ok(())
}

/// Lets writes and deletions begin. Said again it changes nothing.
pub(super) fn accept<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<Outcome, Stop> {
    let mut rebuild = required(context.get(&RebuildKey)?, Rejection::NoSuchRow)?;
    rebuild.accepted.get_or_insert(context.now);
    context.put(&RebuildKey, &rebuild);
    Ok(Outcome::Done)
}

/// Forgets some findings, and the rebuild with the last of them.
pub(super) fn forget<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<Outcome, Stop> {
    let range = KeyRange::of_table(Table::Findings);
    let page = rows::page::<FindingKey>(&*context.tx, &range, None, FINDINGS_FORGOTTEN + 1)?;
    context.scanned(page.len())?;
    for (key, _) in page.iter().take(FINDINGS_FORGOTTEN) {
        context.delete(key);
    }
    let finished = page.len() <= FINDINGS_FORGOTTEN;
    if finished {
        context.delete(&RebuildKey);
    }
    Ok(Outcome::Released(Released { finished, after: 0 }))
}
