//! Bucket replication: roles and rules. `queue` is the sending side, and `receive` the standby's.

pub(super) mod covered;
pub(super) mod queue;
pub(super) mod receive;
mod remove;

use raft_types::records::Versioning;
use raft_types::replication::{
    ChangeReplication, MAX_REQUEST, MAX_TEXT, ReplicationChange, ReportKey, Role, SiteKey, SiteRecord,
};
use raft_types::{BucketId, Feature, Outcome, Record, Rejection};

use super::bucket;
use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::{pair, replication};

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ChangeReplication,
) -> Result<Outcome, Stop> {
    context.require(Feature::Targets)?;
    let ChangeReplication { bucket, change } = command;
    bucket::open(context, bucket)?;
    let before = replication::site(&*context.tx, bucket)?.unwrap_or_default();
    let mut site = before.clone();
    let mut outcome = Outcome::Done;
    let mut receives = site.is_standby();
    if let Some(pair) = pair::covering(&*context.tx, bucket)? {
        receives = pair.state.receives();
        context.is_from_site = true;
        covered::protect(context, &pair, bucket, &mut site)?;
    }
    match change {
        ReplicationChange::Promote
        | ReplicationChange::Demote(_)
        | ReplicationChange::Unpair
        | ReplicationChange::SetUser(_)
            if site.is_covered() =>
        {
            return Err(Rejection::Covered.into());
        }
        ReplicationChange::Promote => {
            require_versioning(context, bucket)?;
            if site.role.replace(Role::Primary) != Some(Role::Primary) {
                site.round += 1;
            }
        }
        ReplicationChange::Demote(user) => {
            require_versioning(context, bucket)?;
            if !site.is_standby() {
                context.delete(&ReportKey { bucket });
            }
            site.role = Some(Role::Standby);
            site.user = Some(user);
        }
        ReplicationChange::Unpair => unpair(context, bucket, &mut site),
        ReplicationChange::SetUser(user) => site.user = Some(user),
        ReplicationChange::Recompare => {
            site.round += 1;
            site.is_repairing = !site.is_standby();
        }
        ReplicationChange::Mark(marks) => {
            check_round(&site, marks.round)?;
            queue::mark_all(context, bucket, &mut site, marks.marks)?;
        }
        ReplicationChange::Compared(compared) => {
            check_round(&site, compared.round)?;
            check_text(&compared.destination)?;
            check_text(compared.instance.as_deref().unwrap_or_default())?;
            site.compared = Some(compared);
            site.is_repairing = false;
            // A version that was removed before the comparison reached it was never queued.
            queue::note_gap(context, &mut site)?;
        }
        _ if !receives => return Err(Rejection::NotStandby.into()),
        ReplicationChange::Write(write) => outcome = receive::write(context, bucket, &mut site, write)?,
        ReplicationChange::Attributes(new) => outcome = receive::attributes(context, bucket, new)?,
        ReplicationChange::Remove(removal) => remove::remove(context, bucket, &removal)?,
        ReplicationChange::Report(mut report) => {
            if report.encoded_len() > MAX_REQUEST {
                return Err(Rejection::RecordTooLarge.into());
            }
            report.time = context.now;
            context.put(&ReportKey { bucket }, &report);
        }
    }
    context.is_replicated = true;
    if site != before {
        context.put(&SiteKey { bucket }, &site);
    }
    Ok(outcome)
}

fn unpair<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId, site: &mut SiteRecord) {
    context.delete(&ReportKey { bucket });
    site.role = None;
    site.user = None;
    site.compared = None;
    site.round += 1;
}

fn require_versioning<T: ReadTables>(context: &Context<'_, '_, T>, bucket: BucketId) -> Result<(), Stop> {
    if bucket::open(context, bucket)?.versioning != Versioning::Enabled {
        return Err(Rejection::ReplicationNeedsVersioning.into());
    }
    Ok(())
}

/// Rejects progress that was made under an earlier rule or role.
fn check_round(site: &SiteRecord, round: u64) -> Result<(), Stop> {
    if !site.has_rule || site.round != round {
        return Err(Rejection::Changed.into());
    }
    Ok(())
}

fn check_text(text: &str) -> Result<(), Stop> {
    if text.len() > MAX_TEXT {
        return Err(Stop::malformed("a text is too long"));
    }
    Ok(())
}

/// Notes that the bucket's replication document was stored or deleted.
pub(super) fn set_rule<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    has_rule: bool,
) -> Result<(), Stop> {
    if has_rule {
        if pair::covering(&*context.tx, bucket)?.is_some() {
            return Err(Rejection::Covered.into());
        }
        require_versioning(context, bucket)?;
    }
    let mut site = replication::site(&*context.tx, bucket)?.unwrap_or_default();
    site.has_rule = has_rule;
    site.round += 1;
    context.put(&SiteKey { bucket }, &site);
    Ok(())
}

/// With suspended versioning, a write could destroy a version that has yet to be sent.
pub(super) fn check_suspension<T: ReadTables>(
    context: &Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    match replication::site(&*context.tx, bucket)? {
        Some(site) if !site.is_covered() && (site.has_rule || site.role.is_some()) => {
            Err(Rejection::ReplicationNeedsVersioning.into())
        }
        _ => Ok(()),
    }
}

/// A deleted bucket is empty, so it has no rows of versions.
pub(super) fn delete_bucket<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    if let Some(site) = replication::site(&*context.tx, bucket)? {
        if site.is_standby() && !site.is_covered() {
            return Err(Rejection::Standby.into());
        }
        queue::drop_removals(context, bucket, site)?;
        context.delete(&SiteKey { bucket });
        context.delete(&ReportKey { bucket });
    }
    Ok(())
}
