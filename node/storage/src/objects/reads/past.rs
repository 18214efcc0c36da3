//! Opens a bucket for reading, at the position that its alias names.
//!
//! An alias is not a valid name in the state, so [`Gateway::guarded`] refuses it. An operation supports aliases only if
//! it calls [`Gateway::readable`] instead.

use std::sync::OnceLock;

use api_s3::documents::Permission;
use api_s3::port::{BucketName, Caller, Error};
use api_s3::s3::ErrorCode;
use raft_machine::history::{self, PastObject};
use raft_machine::{ReadTables, queries};
use raft_types::history::SnapshotName;
use raft_types::records::Versioning;
use raft_types::{BucketId, MillisUtc, VersionId};

use super::alias::{format_time, parse_time};
use crate::metadata::{Metadata, RequestView};
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::{UsableBucket, missing};
use crate::objects::permissions::authorize::Guarded;
use crate::objects::permissions::decision::is_admin;
use crate::tables::bucket_lookup::by_name_or_id;

pub(crate) const NEEDS_PERMISSION: &str = "Reading a bucket's past needs holdfast:ReadHistory. Admins and the owner's \
    unrestricted keys have it. For others, the bucket policy must name it in an Allow on the bucket's ARN.";

/// Whether aliases support the requests that need this permission.
pub(crate) fn supports(permission: Permission) -> bool {
    use Permission::{
        GetBucketLocation, GetObject, GetObjectAttributes, GetObjectTagging, ListBucket, ReadHistory,
    };
    matches!(
        permission,
        GetBucketLocation | GetObject | GetObjectAttributes | GetObjectTagging | ListBucket | ReadHistory
    )
}

impl Gateway {
    /// Like [`guarded`](Self::guarded). For an alias, also checks `ReadHistory` and returns the position to read at.
    pub(crate) fn readable(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        name: &BucketName,
    ) -> Result<(Guarded, Option<VersionId>), Error> {
        let Some((bucket, point)) = name.alias() else {
            return Ok((self.guarded(tables, caller, name)?, None));
        };
        let authorized = self.guarded_past(tables, caller, bucket).and_then(|guarded| {
            self.decide(caller, &guarded, Permission::ReadHistory, "", None)?;
            Ok(guarded)
        });
        let guarded = authorized.map_err(|error| match error {
            Error::AccessDenied => Error::refused(ErrorCode::AccessDenied, NEEDS_PERMISSION),
            other => other,
        })?;
        let at = position(&self.parts.metadata, tables, guarded.bucket.id, point)?;
        Ok((guarded, Some(at)))
    }

    /// The bucket of [`readable`](Self::readable), without blocking on the disk.
    pub(crate) async fn open_readable(
        &self,
        view: &RequestView,
        caller: &Caller,
        name: &BucketName,
    ) -> Result<Guarded, Error> {
        let context = (self.clone(), caller.clone(), name.clone());
        let found = view.query(context, |view, (gateway, caller, name)| {
            gateway.readable(view.tables(), caller, name)
        });
        let (guarded, _) = found.await?.1;
        Ok(guarded)
    }

    /// Looks up the bucket part of an alias. The result is unversioned, and has no transfers to read through.
    pub(crate) fn guarded_past(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        bucket: &str,
    ) -> Result<Guarded, Error> {
        let Some((id, mut record)) = by_name_or_id(tables, bucket).map_err(state_fault)? else {
            let users = self.policy();
            return Err(match BucketName::new(bucket) {
                Ok(name) => missing(&*users, caller, &name),
                Err(_) if is_admin(&*users, caller) => Error::NoSuchBucket,
                Err(_) => Error::AccessDenied,
            });
        };
        crate::objects::sites::standby::check_not_fenced(&*self.policy(), tables, caller, None)?;
        record.versioning = Versioning::Off;
        record.transfers = 0;
        Ok(Guarded {
            documents: self.documents.get(tables, id, &record)?,
            bucket: UsableBucket { id, record },
            statements: OnceLock::new(),
            is_past: true,
            version: OnceLock::new(),
            is_replication: false,
        })
    }
}

fn no_such_point(message: impl Into<String>) -> Error {
    Error::refused(ErrorCode::NoSuchBucket, message)
}

/// The position of a snapshot or time.
pub(crate) fn position(
    metadata: &Metadata,
    tables: &impl ReadTables,
    bucket: BucketId,
    point: &str,
) -> Result<VersionId, Error> {
    if let Some(time) = parse_time(point) {
        return position_at(metadata, tables, bucket, time);
    }
    let name = SnapshotName::new(point).map_err(|_| {
        no_such_point(format!(
            "`{point}` is neither a snapshot's name nor a time in UTC such as at-20261230t101500z."
        ))
    })?;
    let snapshot = history::snapshot(tables, bucket, &name).map_err(state_fault)?;
    snapshot.map(|snapshot| snapshot.at.position).ok_or_else(|| {
        no_such_point(format!(
            "The bucket has no snapshot `{name}`. See `holdfast admin snapshots`."
        ))
    })
}

fn position_at(
    metadata: &Metadata,
    tables: &impl ReadTables,
    bucket: BucketId,
    time: MillisUtc,
) -> Result<VersionId, Error> {
    let record = history::record(tables, bucket).map_err(state_fault)?;
    if record.window_millis == 0 {
        return Err(no_such_point(
            "History is off for this bucket. Read a snapshot, or ask an admin to set a history window.",
        ));
    }
    // The replicated time advances only with commands.
    let now = queries::clock(tables)
        .map_err(state_fault)?
        .max(metadata.agreed_now());
    if time > now {
        return Err(no_such_point(format!(
            "This time is in the future. Times are in UTC, and the latest is {}.",
            format_time(now)
        )));
    }
    let start = record.readable_from(metadata.expiry_now().timestamp());
    let found = history::position_at(tables, bucket, time).map_err(state_fault)?;
    found.filter(|_| time >= start).ok_or_else(|| {
        let earliest = format_time(MillisUtc(start.0.saturating_add(999)));
        no_such_point(format!(
            "This time is outside the bucket's history window. The earliest is {earliest}."
        ))
    })
}

/// Refuses a version whose bytes were not kept.
pub(crate) fn check_content(object: &PastObject) -> Result<(), Error> {
    if object.has_content() {
        return Ok(());
    }
    Err(Error::refused(
        ErrorCode::InvalidRequest,
        "This object was deleted or replaced while its bytes were at the store of an import or migration, so history \
         could not keep them. Look for it at that store.",
    ))
}
