//! Repeats the rows of uploads, delete markers and attribute changes as replicated writes to a standby.

use api_s3::documents::{ConditionKey, Permission};
use futures_util::{StreamExt, stream};
use raft_types::records::{MetadataPair, Retention, RetentionMode};
use raft_types::replication::{
    Origin, PeerMarker, PeerRequest, REPLICA_HEADER, Replica, ReplicaAttributes, Revisions,
};
use raft_types::{ClusterId, ETag, MillisUtc, Record, VersionId};
use serde_json::Value;

use super::bucket::Bucket;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Fixture, Row, Table};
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
    row.headers
        .insert(REPLICA_HEADER.to_owned(), hex::encode(replica().encode()));
}

fn replica() -> Replica {
    let time = MillisUtc(1000);
    Replica {
        origin: Origin {
            time,
            cluster: ClusterId([9; 16]),
            version: VersionId::from_bytes([9; 16]),
        },
        modified: time,
        revisions: Revisions::default(),
        etag: Some(ETag::of_parts([7; 16], 1)),
        is_null: false,
        replaces_lost: false,
        expired: None,
    }
}

/// The message that replicates the row's change; `None` for an upload.
fn peer_request(row: &Row, bucket: &Bucket<'_>) -> Option<PeerRequest> {
    let mut new = ReplicaAttributes {
        key: "f/a".parse().unwrap(),
        origin: replica().origin,
        version: bucket.expand("$VERSION").parse().ok(),
        revisions: Revisions::default(),
        tags: Vec::new(),
        retention: None,
        legal_hold: false,
        site: None,
    };
    match row.name.as_str() {
        "DeleteObject" => {
            let replica = Replica {
                etag: None,
                ..replica()
            };
            return Some(PeerRequest::Marker(PeerMarker {
                key: new.key,
                replica,
            }));
        }
        "PutObjectTagging" => {
            new.revisions.tags = 1;
            new.tags.push(MetadataPair {
                name: "team".to_owned(),
                value: "red".to_owned(),
            });
        }
        "PutObjectLegalHold" => {
            new.revisions.legal_hold = 1;
            new.legal_hold = row.fixture != Fixture::Held;
        }
        "PutObjectRetention" => {
            let until: jiff::Timestamp = bucket.expand("$UNTIL").parse().unwrap();
            new.revisions.retention = 1;
            new.retention = (row.fixture != Fixture::Retained).then_some(Retention {
                mode: RetentionMode::Governance,
                until: MillisUtc(until.as_millisecond().cast_unsigned()),
            });
        }
        _ => return None,
    }
    Some(PeerRequest::Attributes(new))
}

/// A delete marker has no conditions, and an attribute change always names its version.
fn has_peer_request(row: &Row) -> bool {
    let names_version = row.facts.contains_key("VersionId");
    match row.name.as_str() {
        "DeleteObject" => !names_version && row.headers.is_empty(),
        "PutObjectTagging" | "PutObjectLegalHold" | "PutObjectRetention" => names_version,
        _ => false,
    }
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
    let request = peer_request(&case.row, &bucket);
    let bucket = bucket.with_caller(&peer).with_peer_request(request);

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
    cases.extend(
        table
            .cases()
            .into_iter()
            .filter(|case| has_peer_request(&case.row)),
    );
    let checks = stream::iter(&cases).map(|case| check(&server, &table, case));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
