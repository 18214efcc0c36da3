//! Describes Object Lock in reports.

use node_common::human::moment;
use raft_time::{Clock, SystemClock};
use raft_types::records::{BucketLock, ObjectRecord};

/// What a transfer locks in a bucket with Object Lock.
pub fn locks_of_copies(here: Option<BucketLock>, is_copied: bool) -> Option<String> {
    let others = match here?.default.filter(|_| !is_copied) {
        Some(default) => format!(
            "versions that never had a retention are locked for {} days in {} mode, by this bucket's default",
            default.days + 365 * default.years,
            api_s3::documents::mode_name(default.mode)
        ),
        None => "nothing else is locked".to_owned(),
    };
    Some(format!(
        "copies keep the retentions and legal holds that are in force at the source; {others}"
    ))
}

/// The Object Lock that protects a version now.
pub fn lock_of(object: &ObjectRecord) -> Option<String> {
    let attributes = object.attributes()?;
    match attributes
        .retention
        .filter(|retention| retention.until > SystemClock.now())
    {
        Some(retention) => Some(format!("locked until {}", moment(retention.until.0))),
        None => attributes.legal_hold.then(|| "under legal hold".to_owned()),
    }
}
