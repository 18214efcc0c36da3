//! A bucket's history: its lookup, snapshots and restores.

mod labels;
mod report;
pub(crate) mod restore;
mod run;
pub(crate) mod time;

use api_admin::proto::CreateSnapshotRequest;
use api_s3::documents::Permission;
use api_s3::port::{BucketName, Error};
use http::StatusCode;
use node_common::human::span;
use node_config::parse_duration;
use raft_machine::{history, queries};
use raft_types::BucketId;
use raft_types::history::HistoryRecord;

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::url;
use crate::params::Params;
use crate::problem::Problem;

/// The history of a live bucket.
pub(crate) struct BucketHistory {
    pub(crate) id: BucketId,
    pub(crate) name: raft_types::BucketName,
    pub(crate) record: HistoryRecord,
}

impl BucketHistory {
    /// Needs an admin role or the permission to read the past. The gateway authorizes listings and downloads.
    pub(crate) async fn open(context: &ConsoleContext<'_>) -> Result<Self, Problem> {
        context.store.admit()?;
        let bucket = context.params.bucket()?;
        if !context.may::<calls::ListHistory>() {
            let rights = context.store.rights(&bucket).await?;
            if !rights.can(Permission::ReadHistory, "") {
                let why = "Reading a bucket's past needs `holdfast:ReadHistory`. Its owner can allow that in the bucket's policy.";
                return Err(Problem::new(StatusCode::FORBIDDEN, why));
            }
        }
        let found = Self::read(context, &bucket)?;
        check_same_bucket(&context.params, found.id.0)?;
        Ok(found)
    }

    fn read(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Self, Problem> {
        let tables = context.tables();
        let name = raft_types::BucketName::new(bucket.as_str()).map_err(Problem::invalid)?;
        let found = queries::bucket_by_name(&tables, &name)?;
        let (id, _) = found.ok_or(Error::NoSuchBucket)?;
        let record = history::record(&tables, id)?;
        Ok(Self { id, name, record })
    }

    /// A link that does not work for a later bucket of this name.
    pub(crate) fn url(&self, page: &str, fields: &[(&str, &str)]) -> String {
        let id = self.id.0.to_string();
        let bucket = [("bucket", self.name.as_str()), ("id", id.as_str())];
        url(page, &[bucket.as_slice(), fields].concat())
    }
}

/// The first whole second of the window, unless history is off.
pub(crate) fn earliest(context: &ConsoleContext<'_>, record: &HistoryRecord) -> Option<u64> {
    (record.window_millis > 0).then(|| {
        record
            .readable_from(context.expiry_now())
            .0
            .next_multiple_of(1000)
    })
}

fn check_same_bucket(params: &Params, id: u64) -> Result<(), Problem> {
    if params.optional("id").is_none_or(|seen| seen == id.to_string()) {
        return Ok(());
    }
    let why =
        "This page is for another bucket of the same name. Check the time, or start again from Buckets.";
    Err(Problem::new(StatusCode::CONFLICT, why))
}

/// A sentence on whether a deletion in the bucket can be undone. It promises nothing if the lookup fails.
pub(crate) fn undo_hint(context: &ConsoleContext<'_>, bucket: &BucketName) -> String {
    match BucketHistory::read(context, bucket).map(|found| found.record) {
        Ok(record) if record.window_millis > 0 => format!(
            "The bucket's history lets an admin restore objects as they were up to {} earlier.",
            span(record.window_millis)
        ),
        Ok(record) if record.newest_snapshot.is_some() => {
            "Only objects in a snapshot can be restored.".to_owned()
        }
        _ => "This cannot be undone.".to_owned(),
    }
}

pub(crate) async fn create_snapshot(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::CreateSnapshot>()?;
    let bucket = BucketHistory::open(context).await?;
    let lifetime = context.params.parsed("lifetime", parse_duration)?;
    let request = CreateSnapshotRequest {
        bucket: bucket.name.to_string(),
        name: context.params.text("name"),
        lifetime_ms: lifetime.map(|lifetime| u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)),
        ..CreateSnapshotRequest::default()
    };
    context
        .call::<calls::CreateSnapshot>(request)
        .await
        .map_err(|problem| name_fields(problem).at("name"))?;
    Ok(Done::message("Snapshot created."))
}

fn name_fields(mut problem: Problem) -> Problem {
    problem.message = labels::for_flags(&problem.message);
    problem
}
