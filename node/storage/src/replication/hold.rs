//! The entry of one bucket in the report of the `replicate-buckets` job.

use std::fmt;

/// Why a bucket's replication is held up. It travels as text, which nodes of earlier releases also decode.
#[derive(Debug, PartialEq, Eq)]
pub struct BucketHold<'a> {
    /// The bucket's name, which cannot contain the separator.
    pub bucket: &'a str,
    /// The cause, for operators.
    pub reason: &'a str,
}

impl<'a> BucketHold<'a> {
    /// `None` for an entry that concerns all buckets.
    pub fn decode(text: &'a str) -> Option<Self> {
        let (bucket, reason) = text.strip_prefix("bucket ")?.split_once(": ")?;
        Some(Self { bucket, reason })
    }
}

impl fmt::Display for BucketHold<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "bucket {}: {}", self.bucket, self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_text_names_the_bucket() {
        let text = "bucket photos: failed versions: 2";
        let hold = BucketHold {
            bucket: "photos",
            reason: "failed versions: 2",
        };
        assert_eq!(hold.to_string(), text);
        assert_eq!(BucketHold::decode(text), Some(hold));
        assert_eq!(BucketHold::decode("paused, by ann: maintenance"), None);
    }
}
