//! Lists histories and sets windows.

use api_admin::AdminCaller;
use api_admin::proto::{
    BucketHistory, HistoryPage, ListHistoryRequest, SetHistoryWindowRequest, WindowChange,
};
use node_common::audit;
use node_storage::objects::UsableBucket;
use raft::View;
use raft_machine::history;
use raft_types::history::{HistoryChange, MAX_WINDOW, Window};
use raft_types::{BucketId, MillisUtc};

use super::shared::execute;
use super::{lookup, snapshots};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid};

/// With all their snapshots, this many fit one message.
const BUCKETS_PER_PAGE: usize = 50;

pub(super) async fn list(service: &AdminService, request: ListHistoryRequest) -> Result<HistoryPage, Error> {
    let now = service.metadata.expiry_now().timestamp();
    service.query(move |tables| page(tables, &request, now)).await
}

fn page(tables: &View, request: &ListHistoryRequest, now: MillisUtc) -> Result<HistoryPage, Error> {
    let after = request.after.map(BucketId);
    let mut ids: Vec<BucketId> = match &request.bucket {
        Some(name) => lookup::all_named(tables, name)?
            .iter()
            .map(|bucket| bucket.id)
            .collect(),
        None => {
            let records = history::records_after(tables, after, BUCKETS_PER_PAGE)?;
            records.iter().map(|(id, _)| *id).collect()
        }
    };
    ids.retain(|id| Some(*id) > after);
    ids.sort_unstable();
    let mut page = HistoryPage {
        default_window_ms: history::default_window(tables)?.millis,
        next: ids.get(BUCKETS_PER_PAGE - 1).map(|id| id.0),
        ..HistoryPage::default()
    };
    for id in ids.into_iter().take(BUCKETS_PER_PAGE) {
        if let Some(record) = history::live_or_deleted_bucket(tables, id)? {
            page.buckets
                .push(describe(tables, &UsableBucket { id, record }, now)?);
        }
    }
    Ok(page)
}

fn describe(tables: &View, bucket: &UsableBucket, now: MillisUtc) -> Result<BucketHistory, Error> {
    let record = history::record(tables, bucket.id)?;
    let mut shown = BucketHistory {
        bucket: bucket.record.name.to_string(),
        bucket_id: bucket.id.0,
        window_ms: record.window_millis,
        is_protected: record.is_protected,
        follows_default: !record.has_own_window,
        earliest_ms: lookup::earliest(&record, now),
        versions: record.versions,
        bytes: history::retained_bytes(tables, bucket.id, &record)?,
        ..BucketHistory::default()
    };
    shown.upload_bytes = shown.bytes - record.bytes;
    shown.shortened_ms = record.shortened.map(|time| time.0);
    shown.schedule = record.schedule.map(snapshots::describe_schedule);
    shown.deleted_ms = record.deleted.map(|deleted| deleted.time.0);
    shown.snapshots = snapshots::list(tables, bucket)?;
    Ok(shown)
}

pub(super) async fn set(
    service: &AdminService,
    admin: &AdminCaller,
    request: SetHistoryWindowRequest,
) -> Result<WindowChange, Error> {
    let is_protected = request.is_protected;
    if request.follows_default == request.window_ms.is_some() {
        return Err(invalid("set either `window_ms` or `follows_default`"));
    }
    let own = match request.window_ms {
        None | Some(0) if is_protected => {
            return Err(invalid("--protected needs a window with a length, such as 7d"));
        }
        None => None,
        Some(millis @ (0 | 1000..=MAX_WINDOW)) => Some(Window { millis, is_protected }),
        Some(_) => return Err(invalid("a history window is between 1 second and 366 days")),
    };
    let name = request.bucket.clone();
    let found = service.query(move |tables| {
        let id = lookup::all_named(tables, &name)?[0].id;
        let previous = history::record(tables, id)?.window();
        Ok((id, previous, history::default_window(tables)?))
    });
    let (id, previous, default) = found.await?;
    let window = own.unwrap_or(default);
    if !request.dry_run {
        execute(
            service,
            id,
            own.map_or(HistoryChange::ResetWindow, HistoryChange::SetWindow),
        )
        .await?;
        audit!(WARN, "admin.history.window", %admin, bucket = %request.bucket, previous_window_ms = previous.millis, window_ms = window.millis, is_protected = window.is_protected, "admin set a history window");
    }
    let change = WindowChange {
        previous_window_ms: previous.millis,
        was_protected: previous.is_protected,
        window_ms: window.millis,
        is_protected: window.is_protected,
    };
    Ok(change)
}
