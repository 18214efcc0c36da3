//! Repeats the rows of uploads as replicated writes to a standby.

use api_s3::documents::{ConditionKey, Permission};
use futures_util::{StreamExt, stream};
use raft_types::replication::{Origin, REPLICA_HEADER, Replica, Revisions};
use raft_types::{ClusterId, ETag, MillisUtc, Record, VersionId};
use serde_json::Value;

use super::bucket::Bucket;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Row, Table};
use super::{PARALLEL_CASES, cells};

const OPERATIONS: [&str; 5] = [
    "PutObject",
    "CreateMultipartUpload",
    "UploadPart",
    "CompleteMultipartUpload",
    "AbortMultipartUpload",
];

/// A replicated write has neither an ACL nor conditions.
fn make_replicated(row: &mut Row) {
    row.headers
        .retain(|name, _| name != "x-amz-acl" && !name.starts_with("if-"));
    row.facts
        .retain(|key, _| !["CannedAcl", "IfMatch", "IfNoneMatch"].contains(&key.as_str()));
    let time = MillisUtc(1000);
    let replica = Replica {
        origin: Origin {
            time,
            cluster: ClusterId([9; 16]),
            version: VersionId::from_bytes([9; 16]),
        },
        modified: time,
        revisions: Revisions::default(),
        etag: Some(ETag::of_parts([7; 16], 1)),
    };
    row.headers
        .insert(REPLICA_HEADER.to_owned(), hex::encode(replica.encode()));
}

async fn check(server: &Server, table: &Table, case: &Case) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    let setup = bucket.expand("--json buckets replication setup $BUCKET --standby --force");
    let setup: Value = serde_json::from_str(&server.run_admin(&setup).await?).unwrap();
    let mut peer = case.caller.clone();
    setup["key"]["access_key_id"]
        .as_str()
        .unwrap()
        .clone_into(&mut peer.access_key);
    setup["key"]["secret_access_key"]
        .as_str()
        .unwrap()
        .clone_into(&mut peer.secret);
    let bucket = bucket.with_caller(&peer);

    let mut cells = cells::of(table, case);
    // The cells have the name of the row's user, not of the one that the setup has created.
    cells.retain(|cell| !matches!(cell.key, ConditionKey::UserId | ConditionKey::UserName));
    cells.retain(|cell| cell.permission != Permission::PutObjectAcl);
    for group in cells.chunk_by(|one, next| one.permission == next.permission) {
        bucket.check_denied(group).await?;
    }
    bucket.check_allowed(&cells).await
}

#[tokio::test]
async fn with_standby_a_deny_holds_for_replicated_writes() {
    let table = Table::load();
    let server = Server::start().await;
    let mut cases = table.cases_through(&[Entry::Signed, Entry::SignedV2, Entry::Presigned]);
    cases.retain(|case| OPERATIONS.contains(&case.row.name.as_str()));
    for case in &mut cases {
        make_replicated(&mut case.row);
    }
    let checks = stream::iter(&cases).map(|case| check(&server, &table, case));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
