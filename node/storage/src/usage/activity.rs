//! This node's S3 requests of the last minutes, for its report to the leader.

use std::collections::BTreeMap;

use api_s3::s3::ErrorCode;
use api_s3::s3::RequestRecord;
use parking_lot::Mutex;
use raft_time::{Clock, SystemClock};

use crate::node_report::{ACTIVITY_INTERVAL_MS, ACTIVITY_INTERVALS, Activity};

/// Intervals with requests, by their number since 1970.
#[derive(Debug, Default)]
pub(crate) struct RecentActivity(Mutex<BTreeMap<u64, Activity>>);

impl RecentActivity {
    pub(super) fn count(&self, record: &RequestRecord) {
        let mut intervals = self.0.lock();
        let current = intervals
            .entry(SystemClock.now().0 / ACTIVITY_INTERVAL_MS)
            .or_default();
        current.requests += 1;
        let is_limit = matches!(record.error, Some(ErrorCode::QuotaExceeded | ErrorCode::SlowDown));
        current.errors +=
            u64::from(!is_limit && record.status.is_some_and(|status| status.is_server_error()));
        current.latency_us += record.first_byte.as_micros() as u64;
    }

    /// Also drops the intervals that are too old.
    pub(crate) fn report(&self) -> BTreeMap<u64, Activity> {
        let current = SystemClock.now().0 / ACTIVITY_INTERVAL_MS;
        let mut intervals = self.0.lock();
        intervals.retain(|number, _| number.abs_diff(current) <= ACTIVITY_INTERVALS + 1);
        intervals.clone()
    }
}
