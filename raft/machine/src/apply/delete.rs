//! Deleting objects and versions.

use raft_types::commands::{DeleteObjects, DeleteTarget, ExpireObjects, ExpireTarget};
use raft_types::keys::VersionKey;
use raft_types::records::{BucketRecord, EventKind, VersionEntry, VersionName};
use raft_types::{
    BucketId, DeleteResult, Deletions, Feature, Gone, ObjectKey, Outcome, PrincipalName, Rejection, limits,
};

use super::commit::subject;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::versions::{self, Found, Place};
use super::{bucket, conditions, events, transfer};
use crate::port::ReadTables;
use crate::{queries, replication, rows};

pub(super) fn delete_objects<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &DeleteObjects,
    bypasses_governance: bool,
) -> Result<Outcome, Stop> {
    if bypasses_governance {
        context.require(Feature::BucketConfiguration)?;
    }
    check_count(command.targets.len())?;
    let bucket = bucket::open(context, command.bucket)?;
    if replication::is_standby(&*context.tx, command.bucket)? {
        return Err(Rejection::Standby.into());
    }
    let kind = if command.targets.len() == 1 {
        EventKind::Delete
    } else {
        EventKind::DeleteBatch
    };
    let targets = command.targets.iter().map(|target| (&target.key, target));
    delete_each(
        context,
        (command.bucket, &bucket),
        kind,
        targets,
        |context, place, target| {
            delete(
                context,
                place,
                target,
                command.owner.as_ref(),
                bypasses_governance,
            )
        },
    )
}

pub(super) fn expire_objects<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &ExpireObjects,
) -> Result<Outcome, Stop> {
    context.require(Feature::BucketConfiguration)?;
    check_count(command.targets.len())?;
    let bucket = bucket::open(context, command.bucket)?;
    if bucket.documents_revision != command.documents_revision {
        return Err(Rejection::Changed.into());
    }
    let targets = command.targets.iter().map(|target| (&target.key, target));
    delete_each(
        context,
        (command.bucket, &bucket),
        EventKind::Expire,
        targets,
        |context, place, target| {
            let gone = expire(context, place, target)?;
            if bucket.transfers > 0 {
                transfer::note_expiry(context, place, target)?;
            }
            Ok(gone)
        },
    )
}

fn check_count(targets: usize) -> Result<(), Stop> {
    if (1..=limits::DELETE_KEYS).contains(&targets) {
        Ok(())
    } else {
        Err(Stop::malformed("a command deletes 1 to 100 keys"))
    }
}

/// Deletes each target for itself: one that is rejected does not hinder the others.
pub(super) fn delete_each<'k, T: ReadTables, Target: 'k>(
    context: &mut Context<'_, '_, T>,
    (id, bucket): (BucketId, &BucketRecord),
    kind: EventKind,
    targets: impl Iterator<Item = (&'k ObjectKey, &'k Target)>,
    delete: impl Fn(&mut Context<'_, '_, T>, &Place<'_>, &Target) -> Result<Gone, Stop>,
) -> Result<Outcome, Stop> {
    let transfers = queries::transfers_of(&*context.tx, id, bucket)?;
    let mut results = Vec::new();
    let mut deleted = Vec::new();
    for (key, target) in targets {
        // A rejection stands before the first write of its target, so there is nothing to take back.
        results.push(match delete(context, &Place::new(id, bucket, key), target) {
            Ok(gone) => {
                let is_by_id = matches!(gone.removed, Some(VersionName::Id(_)));
                if !is_by_id && transfers.iter().any(|(_, row)| row.may_import(key.as_str())) {
                    transfer::remember_key(context, id, key)?;
                }
                deleted.push(events::of_delete(key, &gone));
                DeleteResult::Gone(gone)
            }
            Err(Stop::Reject(rejection)) if rejection != Rejection::TooLarge => {
                DeleteResult::Rejected(rejection)
            }
            Err(stop) => return Err(stop),
        });
    }
    events::append(context, kind, bucket, deleted)?;
    Ok(Outcome::Deleted(Deletions { results }))
}

fn expire<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    target: &ExpireTarget,
) -> Result<Gone, Stop> {
    if replication::blocks_expiry(&*context.tx, place.bucket, target.version, target.is_current)? {
        return Err(Rejection::Changed.into());
    }
    let current = versions::current(context, place)?;
    if target.is_current {
        let seen = current.filter(|object| object.version == target.version && object.tags() == target.tags);
        return versions::delete_current(context, place, Some(required(seen, Rejection::Changed)?), None);
    }
    let key = VersionKey {
        bucket: place.bucket,
        key: place.key.clone(),
        version: target.version,
    };
    let entry = required(context.get(&key)?, Rejection::Changed)?;
    let has_changed = match &entry {
        VersionEntry::Object(object) => object.tags() != target.tags,
        VersionEntry::DeleteMarker(_) if current.is_some() => false,
        // Removing a marker that hides older versions would undelete the object.
        VersionEntry::DeleteMarker(_) => {
            let newest = rows::page::<VersionKey>(
                &*context.tx,
                &VersionKey::of_object(place.bucket, place.key),
                None,
                2,
            )?;
            context.scanned(newest.len())?;
            matches!(&newest[..], [(first, _), _] if *first == key)
        }
    };
    if has_changed {
        return Err(Rejection::Changed.into());
    }
    versions::remove(context, place, Found::Noncurrent(entry), false)
}

fn delete<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    target: &DeleteTarget,
    owner: Option<&PrincipalName>,
    bypasses_governance: bool,
) -> Result<Gone, Stop> {
    let Some(name) = &target.version else {
        let existing = versions::current(context, place)?;
        conditions::check(target.conditions.as_ref(), existing.as_ref().map(subject))?;
        return versions::delete_current(context, place, existing, owner);
    };
    let found = versions::find(context, place, name)?;
    let subject = match &found {
        Some(Found::Current(object)) => Some(subject(object)),
        Some(Found::Noncurrent(VersionEntry::Object(object))) => Some(subject(object)),
        Some(Found::Noncurrent(VersionEntry::DeleteMarker(_))) | None => None,
    };
    conditions::check(target.conditions.as_ref(), subject)?;
    match found {
        Some(found) => versions::remove(context, place, found, bypasses_governance),
        // What is not there is gone: deletions may be repeated.
        None => Ok(Gone {
            removed: Some(*name),
            removed_marker: false,
            marker: None,
        }),
    }
}
