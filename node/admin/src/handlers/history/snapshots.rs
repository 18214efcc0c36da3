//! Creates, deletes and schedules snapshots.

use api_admin::AdminCaller;
use api_admin::proto::{
    BucketSnapshot, CreateSnapshotRequest, DeleteSnapshotRequest, ScheduleChange, SetSnapshotScheduleRequest,
    SnapshotSchedule,
};
use node_common::audit;
use node_storage::objects::UsableBucket;
use node_storage::objects::alias::snapshot_alias;
use raft::View;
use raft_machine::history;
use raft_types::MillisUtc;
use raft_types::history::{
    CreateSnapshot, DeleteSnapshot, HistoryChange, MAX_SNAPSHOTS, Schedule, SnapshotName, SnapshotRecord,
};

use super::lookup;
use super::shared::{execute, parse};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid};

/// How the names of scheduled snapshots start.
const PERIODS: [&str; 4] = ["hourly-", "daily-", "weekly-", "monthly-"];
const LONGEST_LIFETIME: u64 = 36_600 * api_s3::documents::DAY_MILLIS;

/// Oldest first.
pub(super) fn list(tables: &View, bucket: &UsableBucket) -> Result<Vec<BucketSnapshot>, Error> {
    let mut all = history::snapshots(tables, bucket.id)?;
    all.sort_by_key(|(_, record)| record.at.time);
    Ok(all
        .iter()
        .map(|(name, record)| describe(bucket, name, record))
        .collect())
}

fn describe(bucket: &UsableBucket, name: &SnapshotName, record: &SnapshotRecord) -> BucketSnapshot {
    BucketSnapshot {
        bucket: bucket.record.name.to_string(),
        name: name.to_string(),
        s3_bucket: snapshot_alias(bucket.id, &bucket.record.name, name),
        at_ms: record.at.time.0,
        expires_ms: record.expires.map(|time| time.0),
        is_scheduled: record.is_scheduled,
        position: record.at.position.to_string(),
    }
}

pub(super) fn describe_schedule(schedule: Schedule) -> SnapshotSchedule {
    SnapshotSchedule {
        hourly: schedule.hourly,
        daily: schedule.daily,
        weekly: schedule.weekly,
        monthly: schedule.monthly,
    }
}

pub(super) async fn create(
    service: &AdminService,
    admin: &AdminCaller,
    request: CreateSnapshotRequest,
) -> Result<BucketSnapshot, Error> {
    let now = service.metadata.agreed_now();
    let (bucket, command) = service
        .query(move |tables| check_new(tables, &request, now))
        .await?;
    let name = command.name.clone();
    execute(service, bucket.id, HistoryChange::CreateSnapshot(command)).await?;
    audit!(INFO, "admin.snapshot.create", %admin, bucket = %bucket.record.name, snapshot = %name, "admin created a snapshot");
    let created = service.query(move |tables| {
        let record = lookup::snapshot(tables, &bucket, &name, None)?;
        Ok(describe(&bucket, &name, &record))
    });
    created.await
}

fn check_new(
    tables: &View,
    request: &CreateSnapshotRequest,
    now: MillisUtc,
) -> Result<(UsableBucket, CreateSnapshot), Error> {
    let name: SnapshotName = parse(&request.name)?;
    let stamp = PERIODS
        .iter()
        .find_map(|period| request.name.strip_prefix(*period));
    if stamp.is_some_and(|stamp| stamp.starts_with(|first: char| first.is_ascii_digit())) {
        return Err(Error::Invalid(format!(
            "names like {name} are reserved for scheduled snapshots; choose another"
        )));
    }
    if request
        .lifetime_ms
        .is_some_and(|millis| !(1000..=LONGEST_LIFETIME).contains(&millis))
    {
        return Err(invalid("--expires must be between 1 second and 100 years"));
    }
    let at = request
        .at_ms
        .map(|millis| lookup::past_second(tables, millis))
        .transpose()?;
    let live = lookup::live(tables, &request.bucket);
    let bucket = match at {
        Some(time) => live
            .and_then(|bucket| lookup::position(tables, &bucket, time).map(|_| bucket))
            .map_err(|error| lookup::point_to_undelete(tables, &request.bucket, time, error))?,
        None => live?,
    };
    let others = history::snapshots(tables, bucket.id)?;
    if others.iter().any(|(other, _)| *other == name) {
        return Err(Error::Refused(format!(
            "snapshot {name} exists already; choose another name, or delete it first"
        )));
    }
    if others.len() >= MAX_SNAPSHOTS {
        return Err(Error::Refused(format!(
            "a bucket has at most {MAX_SNAPSHOTS} snapshots; delete one first"
        )));
    }
    let expires = request.lifetime_ms.map(|millis| now.plus_millis(millis));
    Ok((
        bucket,
        CreateSnapshot {
            name,
            at,
            expires,
            is_scheduled: false,
        },
    ))
}

pub(super) async fn delete(
    service: &AdminService,
    admin: &AdminCaller,
    request: DeleteSnapshotRequest,
) -> Result<BucketSnapshot, Error> {
    let dry_run = request.dry_run;
    let found = service.query(move |tables| {
        let name: SnapshotName = parse(&request.name)?;
        let bucket = lookup::live(tables, &request.bucket)?;
        let record = lookup::snapshot(tables, &bucket, &name, request.position.as_deref())?;
        Ok((bucket, name, record))
    });
    let (bucket, name, record) = found.await?;
    let shown = describe(&bucket, &name, &record);
    if !dry_run {
        let command = DeleteSnapshot {
            name,
            position: record.at.position,
        };
        execute(service, bucket.id, HistoryChange::DeleteSnapshot(command)).await?;
        audit!(WARN, "admin.snapshot.delete", %admin, bucket = %shown.bucket, snapshot = %shown.name, "admin deleted a snapshot");
    }
    Ok(shown)
}

pub(super) async fn schedule(
    service: &AdminService,
    admin: &AdminCaller,
    request: SetSnapshotScheduleRequest,
) -> Result<ScheduleChange, Error> {
    let name = request.bucket.clone();
    let found = service.query(move |tables| {
        let bucket = lookup::live(tables, &name)?;
        let previous = history::record(tables, bucket.id)?.schedule;
        Ok((bucket.id, previous.unwrap_or_default(), list(tables, &bucket)?))
    });
    let (id, previous, snapshots) = found.await?;
    let schedule = Schedule {
        hourly: request.hourly.unwrap_or(previous.hourly),
        daily: request.daily.unwrap_or(previous.daily),
        weekly: request.weekly.unwrap_or(previous.weekly),
        monthly: request.monthly.unwrap_or(previous.monthly),
    };
    let change = ScheduleChange {
        schedule: Some(describe_schedule(schedule)),
        surplus: surplus(schedule, &snapshots)?,
    };
    if !request.dry_run {
        execute(service, id, HistoryChange::SetSchedule(schedule)).await?;
        audit!(WARN, "admin.snapshot.schedule", %admin, bucket = %request.bucket, ?schedule, "admin set a snapshot schedule");
    }
    Ok(change)
}

/// The snapshots that a schedule does not keep. Fails if the bucket cannot have as many as it keeps.
fn surplus(schedule: Schedule, snapshots: &[BucketSnapshot]) -> Result<Vec<String>, Error> {
    let counts =
        [schedule.hourly, schedule.daily, schedule.weekly, schedule.monthly].map(|count| count as usize);
    let mut surplus = Vec::new();
    let mut others = snapshots.len();
    // A period that is turned off keeps its snapshots.
    for (period, count) in PERIODS.into_iter().zip(counts).filter(|(_, count)| *count > 0) {
        let newest_first = snapshots
            .iter()
            .rev()
            .filter(|snapshot| snapshot.is_scheduled && snapshot.name.starts_with(period));
        others -= newest_first.clone().count();
        surplus.extend(newest_first.skip(count).map(|snapshot| snapshot.name.clone()));
    }
    let most = MAX_SNAPSHOTS.saturating_sub(others + 1);
    if counts.iter().sum::<usize>() > most {
        return Err(Error::Invalid(format!(
            "this schedule can keep at most {most} snapshots: the limit of {MAX_SNAPSHOTS} includes the bucket's \
             other snapshots and the next scheduled one"
        )));
    }
    Ok(surplus)
}
