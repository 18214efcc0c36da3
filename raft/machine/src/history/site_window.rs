//! When a site pair gives a bucket a protected window, and when the bucket's own returns.

use raft_types::history::{HistoryRecord, SiteWindow};
use raft_types::pair::{PairKey, PairState};
use raft_types::replication::SiteRecord;
use raft_types::{BucketId, MillisUtc};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Whether a covered bucket needs the pair's window before it receives.
pub fn needs_site_window(
    tables: &impl ReadTables,
    bucket: BucketId,
    site: &SiteRecord,
) -> Result<bool, Fault> {
    Ok(!site.is_protected || super::record(tables, bucket)?.site_window == Some(SiteWindow::Own))
}

/// The time after which the bucket's own window returns. `None` if there is none to return, or this site is paired
/// and not the primary.
///
/// History is cut oldest first, so the whole window stays protected until the last version that it took from the
/// standby has left it.
pub fn site_window_end(tables: &impl ReadTables, record: &HistoryRecord) -> Result<Option<MillisUtc>, Fault> {
    let Some(SiteWindow::Imposed(imposed)) = record.site_window else {
        return Ok(None);
    };
    let pair = rows::get(tables, &PairKey {})?;
    // A deleted bucket may itself be what the other site has removed.
    if record.deleted.is_some() || pair.is_some_and(|pair| pair.state != PairState::Primary) {
        return Ok(None);
    }
    let end = imposed
        .last_loss
        .map(|time| time.plus_millis(record.window_millis));
    Ok(Some(end.unwrap_or_default()))
}
