//! The change feed and MinIO's event stream.

use api_s3::port::feed::{FeedCursor, ReadChanges};
use api_s3::port::{BucketName, ObjectGateway as _};
use bytes::Bytes;
use http_body::Body;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

use super::support::House;
use super::support::ask::{ALICE, Ask, BOB, User, send};
use crate::testing::World;

const LISTEN: &str = "/books?events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectRemoved%3A%2A&suffix=.txt";

async fn page(house: &House, user: User, query: &str) -> Value {
    let answer = Ask::get(&format!("/books?changes&{query}")).by(house, user).await;
    serde_json::from_str(answer.expect(200).text()).unwrap()
}

fn after(page: &Value) -> String {
    format!("after={}", page["Cursor"].as_str().unwrap())
}

fn changes(page: &Value) -> Vec<String> {
    let describe = |record: &Value| {
        let key = record["s3"]["object"]["key"].as_str().unwrap();
        format!("{} {key}", record["eventName"].as_str().unwrap())
    };
    page["Records"].as_array().unwrap().iter().map(describe).collect()
}

async fn let_bob_list(house: &House, prefix: &str) {
    let policy = json!({"Statement": [{
        "Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:ListBucket", "Resource": "*",
        "Condition": {"StringEquals": {"s3:prefix": prefix}},
    }]});
    Ask::put("/books?policy", policy.to_string())
        .ask(house)
        .await
        .expect(204);
}

/// The next line that is not a keep-alive.
async fn line(body: &mut (impl Body<Data = Bytes, Error = api_s3::port::Error> + Unpin)) -> Value {
    loop {
        let frame = body.frame().await.unwrap().unwrap();
        let line: Value = serde_json::from_slice(frame.data_ref().unwrap()).unwrap();
        if line != json!({"Records": []}) {
            return line;
        }
    }
}

#[tokio::test]
async fn pages_resume_from_their_cursor() {
    let house = House::with_books();
    house.gateway.store("books", "earlier", "x");
    let start = page(&house, ALICE, "wait=0").await;
    house.gateway.store("books", "a b+c/d", "12");
    Ask::delete("/books/earlier").ask(&house).await.expect(204);
    let first = page(&house, ALICE, &format!("max-keys=1&{}", after(&start))).await;
    assert_eq!(changes(&first), ["ObjectCreated:Put a+b%2Bc/d"]);
    assert_eq!(first["Records"][0]["s3"]["object"]["size"], 2);
    assert_eq!(first["IsTruncated"], true);
    let second = page(&house, ALICE, &after(&first)).await;
    assert_eq!(changes(&second), ["ObjectRemoved:Delete earlier"]);

    let idle = page(&house, ALICE, &format!("wait=0&{}", after(&second))).await;
    assert_eq!(idle["Cursor"], second["Cursor"]);
    assert!(changes(&idle).is_empty());

    let query = after(&idle);
    let put = Box::pin(Ask::put("/books/later", "x").ask(&house));
    let (woken, _) = tokio::join!(Box::pin(page(&house, ALICE, &query)), put);
    assert_eq!(changes(&woken), ["ObjectCreated:Put later"]);
}

#[tokio::test]
async fn reader_sees_only_what_it_may_list() {
    let house = House::with_books();
    house.gateway.keep_versions("books");
    let of_alice = format!("prefix=open&{}", after(&page(&house, ALICE, "prefix=open").await));
    let_bob_list(&house, "open").await;
    let of_bob = format!("prefix=open&{}", after(&page(&house, BOB, "prefix=open").await));
    house.gateway.store("books", "secret", "x");
    house.gateway.store("books", "open", "x");
    for (user, query, has_version) in [(ALICE, &of_alice, true), (BOB, &of_bob, false)] {
        let seen = page(&house, user, query).await;
        assert_eq!(changes(&seen), ["ObjectCreated:Put open"]);
        assert_eq!(
            seen["Records"][0]["s3"]["object"]["versionId"].is_string(),
            has_version
        );
    }
    Ask::get("/books?changes").by(&house, BOB).await.expect(403);
    send(&house.service, Ask::get("/books?changes").unsigned())
        .await
        .expect(403);
    for query in [
        of_alice,
        of_bob.replace("prefix=open", "prefix="),
        of_bob.replace("after=", "after=AAAA"),
    ] {
        let answer = Ask::get(&format!("/books?changes&{query}")).by(&house, BOB).await;
        answer.expect_error(410, "ExpiredCursor");
    }
}

#[tokio::test]
async fn misnamed_cursor_is_refused() {
    let house = House::with_books();
    let answer = Ask::get("/books?changes&cursor=x").ask(&house).await;
    answer.expect_error(400, "InvalidArgument");
}

#[tokio::test]
async fn cursor_ends_with_its_bucket() {
    let house = House::with_books();
    let target = format!("/books?changes&{}", after(&page(&house, ALICE, "wait=0").await));
    Ask::delete("/books").ask(&house).await.expect(204);
    house.gateway.add_bucket("books", "alice");
    Ask::get(&target)
        .ask(&house)
        .await
        .expect_error(410, "ExpiredCursor");
}

#[tokio::test]
async fn stream_has_minios_format() {
    let house = House::with_books();
    let ask = Ask::get(LISTEN).header("user-agent", "MinIO (linux; amd64) minio-go/v7.0.90 mc/1");
    let mut body = Box::pin(house.service.handle(ask.sign(ALICE).request))
        .await
        .into_body();
    house.gateway.store("books", "other.jpg", "x");
    house.gateway.store("books", "a b.txt", "x");
    assert_eq!(changes(&line(&mut body).await), ["s3:ObjectCreated:Put a b.txt"]);
    Ask::delete("/books/a%20b.txt").ask(&house).await.expect(204);
    assert_eq!(
        changes(&line(&mut body).await),
        ["s3:ObjectRemoved:Delete a b.txt"]
    );
    house.gateway.store("books", "a%2F.txt", "x");
    assert_eq!(
        changes(&line(&mut body).await),
        ["s3:ObjectCreated:Put %2Fa%252F%2Etxt"]
    );

    let reads = house.gateway.world().metadata.reads();
    assert_eq!(reads.horizon(u64::MAX), u64::MAX, "the stream holds a view");
    Ask::get("/books?events=unknown").ask(&house).await.expect(501);
}

#[tokio::test]
async fn stream_ends_when_access_is_revoked() {
    let house = House::with_books();
    for removes_key in [false, true] {
        let_bob_list(&house, "a").await;
        let request = Ask::get(&format!("{LISTEN}&prefix=a")).sign(BOB).request;
        let mut body = Box::pin(house.service.handle(request)).await.into_body();
        if removes_key {
            house.gateway.remove_user(BOB.access_key);
        } else {
            let_bob_list(&house, "b").await;
        }
        house.gateway.store("books", "a.txt", "x");
        assert_eq!(line(&mut body).await["Err"], "AccessDenied: Access Denied");
        assert!(body.frame().await.is_none());
    }
}

#[tokio::test]
async fn copy_from_another_bucket_is_a_copy_and_still_matches_put() {
    let house = House::with_books();
    house.gateway.add_bucket("inbox", "alice");
    house.gateway.store("inbox", "k", "x");
    let start = page(&house, ALICE, "wait=0").await;
    let listen = Ask::get("/books?events=s3%3AObjectCreated%3APut").sign(ALICE);
    let mut body = Box::pin(house.service.handle(listen.request)).await.into_body();
    let copy = Ask::put("/books/k", "").header("x-amz-copy-source", "inbox/k");
    copy.ask(&house).await.expect(200);
    let seen = page(&house, ALICE, &after(&start)).await;
    assert_eq!(changes(&seen), ["ObjectCreated:Copy k"]);
    assert_eq!(changes(&line(&mut body).await), ["s3:ObjectCreated:Put k"]);
}

async fn next_cursor(world: &World, after: Option<FeedCursor>) -> Option<FeedCursor> {
    let request = ReadChanges {
        bucket: BucketName::new("bucket").unwrap(),
        prefix: String::new(),
        after,
        limit: 10,
    };
    let read = world
        .gateway
        .read_changes(world.view().await, world.caller(), request);
    Box::pin(read).await.unwrap().map(|page| page.cursor)
}

#[tokio::test]
async fn cursor_of_a_rolled_back_event_expires() {
    let world = Box::pin(World::new()).await;
    let start = next_cursor(&world, None).await;
    world.put("k", &Bytes::from("x")).await.unwrap();
    let mut cursor = next_cursor(&world, start).await.unwrap();
    assert_eq!(next_cursor(&world, Some(cursor)).await, Some(cursor));
    cursor.last.as_mut().unwrap().time.0 -= 1;
    assert_eq!(next_cursor(&world, Some(cursor)).await, None);
    world.finish().await;
}
