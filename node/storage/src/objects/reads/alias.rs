//! The read-only bucket names under which clients see a snapshot or an earlier time.
//!
//! [`api_s3::port::BucketName::or_alias`] accepts them.

use api_s3::port::Error;
use api_s3::s3::ErrorCode;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use raft_types::history::SnapshotName;
use raft_types::{BucketId, BucketName, MillisUtc};

const TIME_FORMAT: &str = "at-%Y%m%dt%H%M%Sz";

/// The alias of a snapshot.
pub fn snapshot_alias(id: BucketId, bucket: &BucketName, snapshot: &SnapshotName) -> String {
    alias(id, bucket, snapshot.as_str())
}

/// The alias of a bucket at the start of the second that contains `time`.
pub fn time_alias(id: BucketId, bucket: &BucketName, time: MillisUtc) -> String {
    alias(id, bucket, &format_time(time))
}

fn alias(id: BucketId, bucket: &BucketName, point: &str) -> String {
    let by_name = format!("{bucket}--{point}-s3alias");
    if by_name.len() <= api_s3::port::BucketName::MAX_BYTES {
        by_name
    } else {
        format!("{}---{point}-s3alias", id.0)
    }
}

pub(crate) fn format_time(time: MillisUtc) -> String {
    let time = Timestamp::from_second(time.seconds().cast_signed()).unwrap_or(Timestamp::MAX);
    time.strftime(TIME_FORMAT).to_string()
}

pub(crate) fn parse_time(point: &str) -> Option<MillisUtc> {
    let civil = DateTime::strptime(TIME_FORMAT, point).ok()?;
    let millis = Offset::UTC.to_timestamp(civil).ok()?.as_millisecond();
    let time = MillisUtc(u64::try_from(millis).ok()?);
    // The parser also accepts fields with missing digits.
    (format_time(time) == point).then_some(time)
}

pub(crate) const READ_ONLY: &str = "A name that ends in -s3alias is a read-only, unversioned view of a bucket's past. \
    You can list, read and copy its objects, without a version id. For anything else, use the bucket's own name.";

/// The refusal of an operation that aliases do not support. It depends only on the name, so it reveals nothing.
pub(crate) fn read_only() -> Error {
    Error::refused(ErrorCode::MethodNotAllowed, READ_ONLY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_replaced_by_the_id() {
        let named = |length| {
            time_alias(
                BucketId(7),
                &BucketName::new("b".repeat(length)).unwrap(),
                MillisUtc(1999),
            )
        };
        assert_eq!(named(3), "bbb--at-19700101t000001z-s3alias");
        assert_eq!(named(34).len(), 63);
        assert_eq!(named(35), "7---at-19700101t000001z-s3alias");
    }

    #[test]
    fn a_time_has_one_spelling() {
        assert_eq!(parse_time("at-19700101t000101z"), Some(MillisUtc(61_000)));
        for bad in [
            "at-19700101t00011z",
            "at-19691231t000000z",
            "at-20260230t000000z",
            "at-1h",
        ] {
            assert_eq!(parse_time(bad), None, "{bad}");
        }
    }
}
