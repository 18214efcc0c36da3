//! The buckets that a site pair covers. Their removals follow, into the standby's protected history.

use raft_types::commands::{ChangeObject, ObjectChange};
use raft_types::pair::removals::{MAX_REMOVALS, QueueEdit, Removal, Removals, UnsentRemovalKey};
use raft_types::pair::{PairKey, PairRecord, SITE_USER};
use raft_types::records::{DocumentKind, ObjectRecord, VersionEntry, VersionName};
use raft_types::replication::{Rank, SiteKey, SiteRecord, TrackedRecord};
use raft_types::{
    BucketId, DeleteResult, Deletions, Feature, Gone, MillisUtc, ObjectKey, Outcome, Rejection, VersionId,
};

use crate::apply::changes::Change;
use crate::apply::context::Context;
use crate::apply::history::{removed, site_window};
use crate::apply::numbered::required;
use crate::apply::stop::Stop;
use crate::apply::versions::{self, Place};
use crate::apply::{bucket, configuration, document, lock};
use crate::port::ReadTables;
use crate::{history, queries, replication};

pub(crate) fn cover<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId) -> Result<(), Stop> {
    bucket::open(context, bucket)?;
    let pair = required(context.get(&PairKey {})?, Rejection::Changed)?;
    let mut site = replication::site(&*context.tx, bucket)?.unwrap_or_default();
    if !site.is_covered() {
        // Only the rule of a bucket pair is converted.
        if site.has_rule && site.role.is_none() {
            return Err(Rejection::Changed.into());
        }
        document::delete_where(context, bucket, |kind| kind == DocumentKind::Replication)?;
        site.user = SITE_USER.parse().ok();
        site.is_protected = false;
        site.round += 1;
    }
    protect(context, &pair, bucket, &mut site)?;
    context.put(&SiteKey { bucket }, &site);
    Ok(())
}

pub(crate) fn uncover<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId) -> Result<(), Stop> {
    if let Some(mut site) = context.get(&SiteKey { bucket })?.filter(SiteRecord::is_covered) {
        super::unpair(context, bucket, &mut site);
        site.has_rule = replication::has_document(&*context.tx, bucket)?;
        context.put(&SiteKey { bucket }, &site);
    }
    Ok(())
}

/// Leaves a window that the admin has set at the standby.
pub(super) fn protect<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    pair: &PairRecord,
    bucket: BucketId,
    site: &mut SiteRecord,
) -> Result<(), Stop> {
    if pair.state.receives() && history::needs_site_window(&*context.tx, bucket, site)? {
        site_window::impose(context, bucket, pair.history_millis)?;
        site.is_protected = true;
    }
    Ok(())
}

/// A recovery's removals stay local.
pub(super) fn enqueue_removal<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    change: &Change,
    tracked: &TrackedRecord,
) -> Result<(), Stop> {
    let pair = context.get(&PairKey {})?;
    if let Some(pair) = pair.filter(|pair| pair.state.sends() && !context.adopts()) {
        let row = UnsentRemovalKey {
            bucket: change.bucket,
            position: context.point()?.position,
            version: change.version,
        };
        let removal = Removal {
            bucket: bucket::open(context, change.bucket)?.name,
            key: change.key.clone(),
            origin: tracked.origin,
            period: pair.period,
            is_null: change.is_null,
            legal_hold: tracked.revisions.legal_hold,
            expired: tracked.expired,
        };
        context.put(&row, &removal);
    }
    Ok(())
}

fn check_count(count: usize) -> Result<(), Stop> {
    if count > MAX_REMOVALS {
        return Err(Stop::malformed("too many removals"));
    }
    Ok(())
}

pub(crate) fn edit_queue<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    edits: Vec<QueueEdit>,
) -> Result<(), Stop> {
    check_count(edits.len())?;
    for edit in edits {
        let row = UnsentRemovalKey {
            bucket: edit.bucket,
            position: edit.position,
            version: edit.version,
        };
        match &edit.removal {
            Some(removal) => context.put(&row, removal),
            None => context.delete(&row),
        }
    }
    Ok(())
}

/// A missing version has the result `NoSuchVersion`. A locked one also holds up the later removals of its key, which
/// could uncover it. An unsent null version that outranks the removed one stays, with the result `Changed`.
pub(crate) fn remove_all<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    batch: &Removals,
) -> Result<Outcome, Stop> {
    check_count(batch.removals.len())?;
    let pair = context.get(&PairKey {})?.filter(|pair| pair.state.receives());
    let pair = required(pair, Rejection::NotStandby)?;
    context.is_replicated = true;
    context.is_from_site = true;
    let mut locked = Vec::new();
    let mut results = Vec::new();
    for removal in &batch.removals {
        if removal.period != pair.period || removal.bucket != batch.removals[0].bucket {
            return Err(Rejection::Changed.into());
        }
        let result = if locked.contains(&&removal.key) {
            Err(Rejection::Locked.into())
        } else {
            remove(context, removal, batch.now)
        };
        results.push(match result {
            Ok(result) => result,
            Err(Stop::Reject(why @ (Rejection::Locked | Rejection::NoSuchVersion))) => {
                locked.extend((why == Rejection::Locked).then_some(&removal.key));
                DeleteResult::Rejected(why)
            }
            Err(stop) => return Err(stop),
        });
    }
    Ok(Outcome::Deleted(Deletions { results }))
}

fn remove<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    removal: &Removal,
    now: MillisUtc,
) -> Result<DeleteResult, Stop> {
    let tables = &*context.tx;
    let key = &removal.key;
    let found = queries::bucket_by_name(tables, &removal.bucket)?;
    let (bucket, settings) = required(found, Rejection::NoSuchVersion)?;
    let site = replication::site(tables, bucket)?.filter(SiteRecord::is_covered);
    let site = required(site, Rejection::NoSuchVersion)?;
    let mut entry = replication::entry_by_origin(tables, bucket, key, removal.origin)?;
    if entry.is_none() && removal.is_null {
        entry = replication::named_entry(tables, bucket, key, Some(&VersionName::Null))?;
    }
    let entry = required(entry, Rejection::NoSuchVersion)?;
    let tracked = replication::tracked(tables, bucket, entry.version(), entry.modified())?;
    if tracked.origin != removal.origin && tracked.rank() > Rank::new(removal.origin, removal.expired) {
        // Clocks cannot tell whether this write or the other site's delete came last, so the admin decides.
        let is_unsent = tracked.received.is_none() && tracked.remote.is_none();
        let undoes_delete = matches!(entry, VersionEntry::Object(_)) && removal.expired.is_none();
        if is_unsent && undoes_delete && queries::has_feature(tables, Feature::OrderedRemovals)? {
            super::queue::withhold(context, bucket, entry.version())?;
            return Ok(DeleteResult::Rejected(Rejection::Changed));
        }
        return Err(Rejection::NoSuchVersion.into());
    }
    if history::needs_site_window(&*context.tx, bucket, &site)? {
        cover(context, bucket)?;
    }
    if let VersionEntry::Object(object) = &entry
        && let Some(attributes) = object.attributes()
    {
        let retention = attributes.retention;
        lock::check_replacement(context, retention, None, true)?;
        if retention.is_some_and(|retention| retention.is_binding(Some(now), true)) {
            return Err(Rejection::Locked.into());
        }
        if attributes.legal_hold && removal.legal_hold > tracked.revisions.legal_hold {
            let lift = ObjectChange::LegalHold(false);
            change_attribute(context, bucket, key, object.version, lift)?;
        }
    }
    remove_entry(context, &Place::new(bucket, &settings, key), &entry, true).map(DeleteResult::Gone)
}

pub(super) fn remove_entry<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    entry: &VersionEntry,
    bypasses_governance: bool,
) -> Result<Gone, Stop> {
    let found = versions::find_by_id(context, place, entry.version())?;
    let found = required(found, Rejection::NoSuchVersion)?;
    versions::remove(context, place, found, bypasses_governance)
}

pub(super) fn change_attribute<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
    change: ObjectChange,
) -> Result<Outcome, Stop> {
    let command = ChangeObject {
        bucket,
        key: key.clone(),
        version,
        change,
        bypasses_governance: true,
    };
    configuration::change_object(context, command)
}

/// Gives a lost version the content of `record`. Only its computed ETag counts, because the old bytes enter no history.
pub(super) fn replace_content<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    lost: VersionEntry,
    record: &mut ObjectRecord,
) -> Result<(), Stop> {
    let VersionEntry::Object(mut lost) = lost else {
        return Err(Rejection::Changed.into());
    };
    if record.size != lost.size || record.etag != lost.etag {
        return Err(Rejection::Changed.into());
    }
    removed::limit_backdating(context, place.bucket)?;
    context.references.let_go(&lost);
    lost.content = record.content.clone();
    context.references.label(&lost);
    // The response describes the stored version, with the checksums of the request.
    let checksums = std::mem::take(&mut record.checksums);
    *record = ObjectRecord {
        checksums,
        ..(*lost).clone()
    };
    versions::update(context, place, *lost)
}
