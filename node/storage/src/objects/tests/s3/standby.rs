//! A standby bucket that Alice owns, and to which Bob replicates.

use raft_machine::queries;
use raft_types::commands::{BucketTarget, ConfigureBucket, MarkSuspect};
use raft_types::pair::{PairChange, PairRecord, PairState, SITE_USER, SetPair};
use raft_types::records::{AccessKeyRecord, BucketLock, MetadataPair, Retention, RetentionMode};
use raft_types::replication::{
    CheckRequest, ListVersions, Origin, PeerMarker, PeerRequest, PeerResponse, REPLICA_HEADER, Removal,
    Replica, ReplicaAttributes, ReplicationChange, Report, Revisions,
};
use raft_types::{ClusterId, Command, ETag, MillisUtc, Outcome, Record, VersionId};

use super::support::House;
use super::support::ask::{Ask, BOB, User};
use super::support::xml::values;

const ETAG: ETag = ETag::of_parts([7; 16], 3);

async fn change(house: &House, change: ReplicationChange) {
    let metadata = &house.gateway.world().metadata;
    let found = queries::bucket_by_name(&metadata.local(), &"books".parse().unwrap());
    let command = Command::replication(found.unwrap().unwrap().0, change);
    assert_eq!(metadata.execute(command).await, Ok(Outcome::Done));
}

/// It has one replica, `a`.
async fn standby() -> House {
    let house = House::with_books();
    house.gateway.keep_versions("books");
    change(&house, ReplicationChange::Demote("bob".parse().unwrap())).await;
    replicated(Ask::put("/books/a", "one"), 1)
        .by(&house, BOB)
        .await
        .expect(200);
    house
}

fn replica(second: u64) -> Replica {
    let time = MillisUtc(second * 1000);
    Replica {
        origin: Origin {
            time,
            cluster: ClusterId([9; 16]),
            version: VersionId::from_bytes([9; 16]),
        },
        modified: time,
        revisions: Revisions::default(),
        etag: Some(ETAG),
        is_null: false,
        replaces_lost: false,
        expired: None,
    }
}

fn replicated(ask: Ask, second: u64) -> Ask {
    ask.header(REPLICA_HEADER, hex::encode(replica(second).encode()))
}

fn peer(request: &PeerRequest) -> Ask {
    Ask::post("/books?holdfast-replication", request.encode())
}

fn tag(name: &str) -> Ask {
    peer(&PeerRequest::Attributes(ReplicaAttributes {
        key: "a".parse().unwrap(),
        origin: replica(1).origin,
        version: None,
        revisions: Revisions {
            tags: 1,
            ..Revisions::default()
        },
        tags: vec![MetadataPair {
            name: name.to_owned(),
            value: String::new(),
        }],
        retention: None,
        legal_hold: false,
        site: None,
    }))
}

/// Each replicated write, with the action that it needs.
fn writes() -> [(&'static str, Ask); 5] {
    let removal = Removal {
        key: "a".parse().unwrap(),
        origin: replica(4).origin,
        newest: None,
    };
    let marker = PeerMarker {
        key: "a".parse().unwrap(),
        replica: replica(4),
    };
    [
        ("PutObject", replicated(Ask::put("/books/a", "two"), 2)),
        ("PutObject", replicated(Ask::post("/books/a?uploads", ""), 3)),
        ("PutObjectVersionTagging", tag("team")),
        ("DeleteObject", peer(&PeerRequest::Marker(marker))),
        ("DeleteObjectVersion", peer(&PeerRequest::Remove(removal))),
    ]
}

#[tokio::test]
async fn an_upload_keeps_its_date_and_etag() {
    let house = standby().await;
    let send = |ask| replicated(ask, 2).by(&house, BOB);
    let created = send(Ask::post("/books/a?uploads", "")).await.expect(200);
    let target = format!("/books/a?uploadId={}", values(created.text(), "UploadId")[0]);
    let part = send(Ask::put(&format!("{target}&partNumber=1"), "two"))
        .await
        .expect(200);
    let etag = part.header("etag").unwrap();
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    let completed = send(Ask::post(&target, list)).await.expect(200);
    let again = send(Ask::put("/books/a", "two")).await.expect(200);
    assert_eq!(
        again.header("x-amz-version-id"),
        completed.header("x-amz-version-id")
    );
    let read = Ask::get("/books/a").ask(&house).await.expect(200);
    assert_eq!(read.text(), "two");
    assert_eq!(read.header("etag").unwrap(), format!("\"{ETAG}\""));
    assert_eq!(
        read.header("last-modified"),
        Some("Thu, 01 Jan 1970 00:00:02 GMT")
    );
    assert_eq!(read.header("x-amz-replication-status"), Some("REPLICA"));
}

#[tokio::test]
async fn only_examine_lists_the_version_that_a_marker_expired() {
    let house = standby().await;
    let expired = Some(replica(1).origin);
    let marker = PeerMarker {
        key: "a".parse().unwrap(),
        replica: Replica {
            expired,
            ..replica(2)
        },
    };
    peer(&PeerRequest::Marker(marker))
        .by(&house, BOB)
        .await
        .expect(200);
    for (request, expected) in [
        (PeerRequest::List(ListVersions { after: None }), None),
        (PeerRequest::Examine(ListVersions { after: None }), expired),
    ] {
        let response = peer(&request).by(&house, BOB).await.expect(200);
        let page = match PeerResponse::decode(response.body).unwrap() {
            PeerResponse::Versions(page) => page,
            PeerResponse::Examined(examined) => examined.page,
            other => panic!("{other:?}"),
        };
        assert_eq!(page.versions[0].replica.expired, expected);
    }
}

/// The version id in the response.
async fn id_of(house: &House, ask: Ask) -> String {
    let response = ask.ask(house).await;
    response.header("x-amz-version-id").unwrap().to_owned()
}

#[tokio::test]
async fn requests_use_public_ids() {
    let house = standby().await;
    change(&house, ReplicationChange::Promote).await;
    let first = replica(1).origin.version.to_string();
    let copy = Ask::put("/books/a", "")
        .header("x-amz-copy-source", format!("books/a?versionId={first}"))
        .header("x-amz-metadata-directive", "REPLACE");
    let second = id_of(&house, copy).await;
    let third = id_of(&house, Ask::put("/books/a", "three")).await;
    let marker = id_of(&house, Ask::delete("/books/a")).await;
    assert_eq!(id_of(&house, Ask::get("/books/a")).await, marker);
    let ids = [marker, third, second, first];
    let after = |id: &str| {
        Ask::get(&format!(
            "/books?versions&max-keys=1&key-marker=a&version-id-marker={id}"
        ))
    };
    for (newer, id) in ids.iter().zip(&ids[1..]) {
        let page = after(newer).ask(&house).await.expect(200);
        assert_eq!(values(page.text(), "VersionId"), [id.as_str()]);
        assert_eq!(
            id_of(&house, Ask::get(&format!("/books/a?versionId={id}"))).await,
            *id
        );
    }
    let page = after(&ids[0]).ask(&house).await.expect(200);
    assert_eq!(values(page.text(), "NextVersionIdMarker"), [ids[1].as_str()]);
    for id in &ids {
        let target = format!("/books/a?versionId={id}");
        Ask::delete(&target).ask(&house).await.expect(204);
        Ask::get(&target)
            .ask(&house)
            .await
            .expect_error(404, "NoSuchVersion");
        let rest = after(id).ask(&house).await.expect(200);
        assert_eq!(values(rest.text(), "VersionId").is_empty(), *id == ids[3]);
    }
}

#[tokio::test]
async fn a_second_id_only_reads_and_obeys_a_deny() {
    let house = House::with_books();
    house.gateway.keep_versions("books");
    let local = id_of(&house, Ask::put("/books/a", "one")).await;
    change(&house, ReplicationChange::Demote("bob".parse().unwrap())).await;
    let origin = replica(0).origin;
    let matched = ReplicaAttributes {
        key: "a".parse().unwrap(),
        origin,
        version: Some(local.parse().unwrap()),
        revisions: Revisions::default(),
        tags: Vec::new(),
        retention: None,
        legal_hold: false,
        site: None,
    };
    peer(&PeerRequest::Attributes(matched))
        .by(&house, BOB)
        .await
        .expect(200);
    change(&house, ReplicationChange::Promote).await;
    let target = format!("/books/a?versionId={}", origin.version);
    for ask in [Ask::delete(&target), Ask::delete(&format!("{target}&tagging"))] {
        ask.ask(&house).await.expect_error(400, "InvalidArgument");
    }
    assert_eq!(id_of(&house, Ask::get(&target)).await, local);
    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*",
        "Action": "s3:GetObjectVersion", "Resource": "arn:aws:s3:::books/*",
        "Condition": {"StringEquals": {"s3:VersionId": "LOCAL"}}}]}"#;
    let put = Ask::put("/books?policy", policy.replace("LOCAL", &local));
    assert!(put.ask(&house).await.status.is_success());
    Ask::get(&target)
        .ask(&house)
        .await
        .expect_error(403, "AccessDenied");
}

#[tokio::test]
async fn the_role_decides_who_writes() {
    let house = standby().await;
    tag("team").by(&house, BOB).await.expect(200);
    for ask in [
        Ask::put("/books/a", "x"),
        Ask::put("/books/b", "").header("x-amz-copy-source", "books/a"),
        Ask::post("/books/a?uploads", ""),
        Ask::delete("/books/a"),
        Ask::delete("/books/a?versionId=null"),
        Ask::delete("/books/a?tagging"),
    ] {
        ask.ask(&house).await.expect_error(409, "InvalidBucketState");
    }
    for (_, ask) in writes() {
        ask.ask(&house).await.expect_error(403, "AccessDenied");
    }
    change(&house, ReplicationChange::Promote).await;
    for (_, ask) in writes() {
        ask.by(&house, BOB).await.expect_error(409, "InvalidBucketState");
    }
    Ask::put("/books/a", "x").ask(&house).await.expect(200);
}

#[tokio::test]
async fn the_replication_user_can_only_replicate() {
    let house = standby().await;
    let copy = Ask::put("/books/b", "").header("x-amz-copy-source", "books/a");
    let public = Ask::put("/books/b", "x").header("x-amz-acl", "public-read");
    for (ask, status) in [
        (Ask::get("/books/a"), 403),
        (Ask::put("/books/a", "x"), 403),
        (replicated(public, 2), 403),
        (replicated(copy, 2), 400),
        (replicated(Ask::get("/books/a"), 2), 400),
        (replicated(Ask::delete("/books/a"), 2), 400),
        (Ask::put("/books/a", "x").header(REPLICA_HEADER, "00"), 400),
        (Ask::post("/books?holdfast-replication", "x"), 400),
        (tag(""), 400),
    ] {
        ask.by(&house, BOB).await.expect(status);
    }
}

#[tokio::test]
async fn a_deny_stops_replication() {
    let house = standby().await;
    let requests = || {
        let list = peer(&PeerRequest::List(ListVersions { after: None }));
        let examine = peer(&PeerRequest::Examine(ListVersions { after: None }));
        let check = peer(&PeerRequest::Check(CheckRequest {
            for_switch: true,
            instance: String::new(),
        }));
        let reads = [list, examine, check].map(|ask| ("ListBucketVersions", ask));
        writes().into_iter().chain(reads)
    };
    for (action, ask) in requests() {
        let policy = format!(
            r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "Deny", "Principal": "*", "Action": "s3:{action}", "Resource": "*"}}]}}"#
        );
        assert!(
            Ask::put("/books?policy", policy)
                .ask(&house)
                .await
                .status
                .is_success()
        );
        ask.by(&house, BOB).await.expect_error(403, "AccessDenied");
    }
    Ask::delete("/books?policy").ask(&house).await.expect(204);
    for (_, ask) in requests() {
        ask.by(&house, BOB).await.expect(200);
    }
}

#[tokio::test]
async fn a_report_is_answered_with_the_missing_users() {
    let house = standby().await;
    let report = Report {
        time: MillisUtc(0),
        pending: 0,
        sample: Vec::new(),
        users: vec!["alice".to_owned(), "carol".to_owned()],
        documents: Vec::new(),
    };
    let answer = peer(&PeerRequest::Report(report))
        .by(&house, BOB)
        .await
        .expect(200);
    let response = PeerResponse::decode(answer.body).unwrap();
    assert!(matches!(response, PeerResponse::Gaps(gaps) if gaps.users == ["carol"]));
}

#[tokio::test]
async fn a_retention_without_a_revision_needs_its_permission() {
    let house = standby().await;
    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObjectRetention", "Resource": "*"}]}"#;
    let stored = Ask::put("/books?policy", policy).ask(&house).await;
    assert!(stored.status.is_success());
    let request = peer(&PeerRequest::Attributes(ReplicaAttributes {
        key: "a".parse().unwrap(),
        origin: replica(1).origin,
        version: None,
        revisions: Revisions::default(),
        tags: Vec::new(),
        retention: Some(Retention {
            mode: RetentionMode::Compliance,
            until: MillisUtc(4_000_000_000_000),
        }),
        legal_hold: false,
        site: None,
    }));
    request.by(&house, BOB).await.expect_error(403, "AccessDenied");
}

#[tokio::test]
async fn a_compliance_retention_stays_while_the_lock_clock_is_ahead() {
    let house = standby().await;
    house.gateway.world().clock.set(MillisUtc(4_200_000_000_000));
    let metadata = &house.gateway.world().metadata;
    let found = queries::bucket_by_name(&metadata.local(), &"books".parse().unwrap());
    let bucket = found.unwrap().unwrap().0;
    let lock = Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(bucket),
        documents: Vec::new(),
        lock: Some(BucketLock::default()),
    }));
    assert_eq!(metadata.execute(lock).await, Ok(Outcome::Done));
    let held = Some(Retention {
        mode: RetentionMode::Compliance,
        until: MillisUtc(4_000_000_000_000),
    });
    for (revision, retention) in [(1, held), (2, None)] {
        let request = peer(&PeerRequest::Attributes(ReplicaAttributes {
            key: "a".parse().unwrap(),
            origin: replica(1).origin,
            version: None,
            revisions: Revisions {
                retention: revision,
                ..Revisions::default()
            },
            tags: Vec::new(),
            retention,
            legal_hold: false,
            site: None,
        }));
        request.by(&house, BOB).await.expect(200);
    }
    let object = queries::current(&metadata.local(), bucket, &"a".parse().unwrap());
    assert_eq!(object.unwrap().unwrap().attributes().unwrap().retention, held);
}

const LINK: User = User {
    access_key: "AKLINK",
    secret: "link",
};
const INVITED: User = User {
    access_key: "AKINVITED",
    secret: "invited",
};

/// Gives the site this state in a pair that covers the bucket.
async fn cover(house: &House, state: PairState) {
    let metadata = &house.gateway.world().metadata;
    let keys = [(INVITED, Some(MillisUtc(1 << 50))), (LINK, None)].map(|(user, expires)| {
        house.gateway.add_user(user.access_key, user.secret, SITE_USER);
        AccessKeyRecord {
            id: user.access_key.to_owned(),
            secret: Default::default(),
            created: MillisUtc(0),
            disabled: false,
            expires,
            actions: Vec::new(),
            scopes: Vec::new(),
            description: String::new(),
        }
    });
    let old = raft_machine::pair::get(&metadata.local()).unwrap();
    let revision = old.map_or(0, |pair| pair.revision);
    let pair = Some(Box::new(PairRecord {
        revision,
        state,
        period: 1,
        peer: None,
        keys: keys.into(),
        excluded: Vec::new(),
        drain_until: None,
        history_millis: 60_000,
    }));
    let found = queries::bucket_by_name(&metadata.local(), &"books".parse().unwrap());
    let bucket = found.unwrap().unwrap().0;
    for step in [
        PairChange::Set(SetPair { revision, pair }),
        PairChange::Cover(bucket),
    ] {
        assert_eq!(metadata.execute(step.command()).await, Ok(Outcome::Done));
    }
}

#[tokio::test]
async fn a_covered_bucket_admits_only_the_link_key_despite_a_deny() {
    let house = standby().await;
    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*"}]}"#;
    let stored = Ask::put("/books?policy", policy).ask(&house).await;
    assert!(stored.status.is_success());
    for (state, user, status) in [
        (PairState::Standby, BOB, 403),
        (PairState::Standby, INVITED, 403),
        (PairState::Primary, LINK, 409),
        (PairState::Draining, LINK, 409),
        (PairState::Fenced, LINK, 409),
        (PairState::Standby, LINK, 200),
    ] {
        cover(&house, state).await;
        for (_, ask) in writes() {
            ask.by(&house, user).await.expect(status);
        }
    }
    for ask in [Ask::get("/books/a"), Ask::delete("/books?policy")] {
        ask.by(&house, LINK).await.expect(403);
    }
}

#[tokio::test]
async fn a_fenced_site_serves_no_client_until_its_demotion() {
    let house = standby().await;
    Ask::put("/uncovered", "").ask(&house).await.expect(200);
    for (state, status) in [(PairState::Fenced, 409), (PairState::Standby, 200)] {
        cover(&house, state).await;
        for target in ["/", "/books", "/books/a", "/books/a?tagging", "/uncovered"] {
            Ask::get(target).ask(&house).await.expect(status);
        }
        peer(&PeerRequest::Describe).by(&house, LINK).await.expect(200);
    }
}

#[tokio::test]
async fn the_link_replaces_only_lost_content() {
    let house = standby().await;
    cover(&house, PairState::Standby).await;
    let world = house.gateway.world();
    let mut claimed = replica(2);
    claimed.etag = None;
    claimed.replaces_lost = true;
    let again = || Ask::put("/books/b", "one").header(REPLICA_HEADER, hex::encode(claimed.encode()));
    again().by(&house, LINK).await.expect(200);
    let before = house.gateway.contents();
    again().by(&house, LINK).await.expect(200);
    assert_eq!(house.gateway.contents(), before);

    let blobs = Vec::from_iter(world.rows().blobs.keys().map(|key| key.blob));
    for blob in blobs {
        for file in world.blob(blob).replicas {
            let address = file.address();
            let lose = Command::MarkSuspect(MarkSuspect { blob, address });
            world.metadata.execute(lose).await.unwrap();
        }
    }
    for body in ["longer", "two"] {
        let forged = replicated(Ask::put("/books/a", body), 1).by(&house, LINK).await;
        assert!(!forged.status.is_success());
    }
    assert_eq!(house.gateway.contents(), before);
    again().by(&house, LINK).await.expect(200);
    assert_ne!(house.gateway.contents(), before);
    assert_eq!(Ask::get("/books/b").ask(&house).await.expect(200).text(), "one");
}
