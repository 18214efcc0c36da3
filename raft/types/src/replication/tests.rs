//! Pinned encodings. `C` and `V` stand for the bytes of the sample cluster and version.

use super::*;
use crate::keys::RowKey;
use crate::{BucketId, ClusterId, Command, MillisUtc, Record, VersionId};

fn assert_encoded(bytes: &[u8], expected: &str) {
    let expected = expected
        .replace('C', &"01".repeat(16))
        .replace('V', &"07".repeat(16));
    assert_eq!(hex::encode(bytes), expected.replace(' ', ""));
}

#[test]
fn encoding_is_stable() {
    let bucket = BucketId(1);
    let version = VersionId::from_bytes([7; 16]);
    let origin = Origin {
        time: MillisUtc(2),
        cluster: ClusterId([1; 16]),
        version,
    };
    let revisions = Revisions {
        tags: 4,
        retention: 5,
        legal_hold: 6,
    };
    let replica = Replica {
        origin,
        modified: MillisUtc(3),
        revisions,
        etag: None,
        is_null: false,
        replaces_lost: false,
        expired: None,
    };
    assert_encoded(&replica.encode(), "0a26 0802 1210C 1a10V 1003 1a06 080410051806");
    assert_encoded(&PeerRequest::Describe.encode(), "0a00");
    assert_encoded(
        &Command::replication(bucket, ReplicationChange::Promote).encode(),
        "a20f06 0801 1202 0a00",
    );
    assert_encoded(
        &PendingKey { bucket, version }.to_bytes(),
        "82 0000000000000001 V",
    );
    assert_encoded(
        &ReceivedKey { bucket, origin }.to_bytes(),
        "83 0000000000000001 0000000000000002 C V",
    );
}
