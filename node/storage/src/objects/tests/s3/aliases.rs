//! Reading snapshots and earlier times through their aliases.

use raft_machine::queries;
use raft_types::history::{CreateSnapshot, HistoryChange, SnapshotName, Window};
use raft_types::{BucketId, Command, Outcome};
use serde_json::{Value, json};

use super::support::House;
use super::support::ask::{Ask, BOB, send};
use super::support::xml::values;

const PAST: &str = "/books--one-s3alias";
const OLD: &str = "/books--one-s3alias/a";

async fn change(house: &House, change: HistoryChange) -> BucketId {
    let metadata = &house.gateway.world().metadata;
    let (id, _) = queries::bucket_by_name(&metadata.local(), &"books".parse().unwrap())
        .unwrap()
        .unwrap();
    let outcome = metadata.execute(Command::history(id, change)).await.unwrap();
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    id
}

/// The snapshot `one` holds only `a`, with a public ACL. Returns the id of the bucket and of that removed version.
async fn arrange(house: &House) -> (BucketId, String) {
    house.gateway.keep_versions("books");
    let put = Ask::put("/books/a", "old")
        .header("x-amz-tagging", "team=blue")
        .header("x-amz-acl", "public-read");
    let version = put
        .ask(house)
        .await
        .header("x-amz-version-id")
        .unwrap()
        .to_owned();
    let snapshot = CreateSnapshot {
        name: SnapshotName::new("one").unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    };
    let id = change(house, HistoryChange::CreateSnapshot(snapshot)).await;
    Ask::delete(&format!("/books/a?versionId={version}"))
        .ask(house)
        .await
        .expect(204);
    house.gateway.store("books", "a", "new");
    house.gateway.store("books", "b", "new");
    (id, version)
}

#[tokio::test]
async fn an_alias_shows_the_past() {
    let house = House::with_books();
    let (id, _) = arrange(&house).await;
    for (ask, text) in [
        (Ask::get(OLD), "old"),
        (Ask::get("/a").host("books--one-s3alias.s3.test"), "old"),
        (Ask::get(&format!("/{}---one-s3alias/a", id.0)), "old"),
        (Ask::get(&format!("{OLD}?tagging")), "blue"),
        (
            Ask::get(&format!("{OLD}?attributes")).header("x-amz-object-attributes", "ObjectSize"),
            ">3<",
        ),
        (Ask::get(&format!("{PAST}?location")), "LocationConstraint"),
        (Ask::head(PAST), ""),
    ] {
        let answer = ask.ask(&house).await.expect(200);
        assert!(answer.text().contains(text), "{}", answer.text());
        assert_eq!(answer.header("x-amz-version-id"), None);
    }
    assert_eq!(values(Ask::get(PAST).ask(&house).await.text(), "Key"), ["a"]);
    Ask::get(&format!("{PAST}/b"))
        .ask(&house)
        .await
        .expect_error(404, "NoSuchKey");
    Ask::put("/books/a", "")
        .header("x-amz-copy-source", OLD)
        .ask(&house)
        .await
        .expect(200);
    assert_eq!(house.gateway.object("a").unwrap(), "old");
}

#[tokio::test]
async fn refusals_name_their_cause_and_change_nothing() {
    let house = House::with_books();
    let (_, version) = arrange(&house).await;
    let before = house.gateway.contents();
    for ask in [
        Ask::put(PAST, ""),
        Ask::delete(PAST),
        Ask::put(OLD, "x"),
        Ask::put(OLD, "").header("x-amz-copy-source", "books/b"),
        Ask::delete(OLD),
        Ask::delete(&format!("{OLD}?tagging")),
        Ask::post(&format!("{OLD}?uploads"), ""),
        Ask::get(&format!("{OLD}?acl")),
        Ask::get(&format!("{OLD}?versionId={version}")),
        Ask::get(&format!("{PAST}?versions")),
        Ask::get(&format!("{PAST}?policy")),
    ] {
        ask.ask(&house).await.expect_error(405, "MethodNotAllowed");
    }
    assert_eq!(house.gateway.contents(), before);
    let refused = Ask::delete("/books").ask(&house).await;
    refused.expect_error(409, "BucketNotEmpty");
    assert!(refused.text().contains("holdfast admin snapshots"));

    change(
        &house,
        HistoryChange::SetWindow(Window {
            millis: 60_000,
            is_protected: false,
        }),
    )
    .await;
    for (point, cause) in [
        ("two", "no snapshot"),
        ("at-noon", "nor a time"),
        ("at-20000101t000000z", "history window"),
        ("at-29990101t000000z", "future"),
    ] {
        let target = format!("/books--{point}-s3alias");
        let answer = Ask::get(&target).ask(&house).await;
        answer.expect_error(404, "NoSuchBucket");
        assert!(answer.text().contains(cause), "{}", answer.text());
        Ask::get(&target)
            .by(&house, BOB)
            .await
            .expect_error(403, "AccessDenied");
    }
}

fn statement(effect: &str, user: &str, action: &str) -> Value {
    json!({"Effect": effect, "Principal": {"AWS": user}, "Action": action, "Resource": "*"})
}

#[tokio::test]
async fn the_past_needs_both_permissions_by_name() {
    let house = House::with_books();
    let (_, version) = arrange(&house).await;
    let put_policy =
        |statements: Value| Ask::put("/books?policy", json!({"Statement": statements}).to_string());
    let history = statement("Allow", "bob", "holdfast:ReadHistory");
    let get = statement("Allow", "bob", "s3:GetObject");
    let mut deny_version = statement("Deny", "bob", "s3:GetObjectVersion");
    deny_version["Condition"] = json!({"StringEquals": {"s3:VersionId": version}});
    for (statements, status) in [
        (json!([statement("Allow", "bob", "*")]), 403),
        (json!([history]), 403),
        (json!([history, statement("Allow", "*", "s3:GetObject")]), 403),
        (json!([history, get, deny_version]), 403),
        (json!([history, get]), 200),
    ] {
        put_policy(statements).ask(&house).await.expect(204);
        Ask::get(OLD).by(&house, BOB).await.expect(status);
        send(&house.service, Ask::get(OLD).unsigned()).await.expect(403);
    }
    let public = json!([statement("Allow", "*", "holdfast:ReadHistory")]);
    put_policy(public)
        .ask(&house)
        .await
        .expect_error(400, "MalformedPolicy");
}
