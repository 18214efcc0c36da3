//! The headers that name the expected owner of a bucket.

use super::support::ask::{Ask, BOB};
use super::support::{House, xml};

const OWNER: &str = "x-amz-expected-bucket-owner";
const SOURCE_OWNER: &str = "x-amz-source-expected-bucket-owner";

async fn create_upload(house: &House, path: &str) -> String {
    let created = Ask::post(&format!("{path}?uploads"), "")
        .ask(house)
        .await
        .expect(200);
    xml::values(created.text(), "UploadId").remove(0)
}

#[tokio::test]
async fn another_owner_is_denied() {
    let house = House::with_books();
    house.gateway.add_bucket("empty", "alice");
    house.gateway.store("books", "a", "text");
    let upload = create_upload(&house, "/books/big").await;
    let batch = "<Delete><Object><Key>b</Key></Object></Delete>";
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    for (ask, status) in [
        (Ask::head("/books"), 200),
        (Ask::get("/books?list-type=2"), 200),
        (Ask::get("/books?versions"), 200),
        (Ask::get("/books?uploads"), 200),
        (Ask::get("/books?acl"), 200),
        (Ask::head("/books/a"), 200),
        (Ask::get("/books/a"), 200),
        (Ask::get("/books/a?tagging"), 200),
        (Ask::get("/books/missing"), 404),
        (Ask::put("/books/b", "text"), 200),
        (Ask::post("/books/b?uploads", ""), 200),
        (
            Ask::put(&format!("/books/big?partNumber=1&uploadId={upload}"), "part"),
            200,
        ),
        (Ask::get(&format!("/books/big?uploadId={upload}")), 200),
        (Ask::delete(&format!("/books/big?uploadId={upload}")), 204),
        (Ask::delete("/books/a"), 204),
        (Ask::post("/books?delete", batch).with_md5(), 200),
        (Ask::put("/books?versioning", versioning).with_md5(), 200),
        (Ask::delete("/empty"), 204),
    ] {
        let before = house.gateway.contents();
        let denied = ask.clone().header(OWNER, "bob").ask(&house).await;
        assert_eq!(denied.status.as_u16(), 403, "{ask:?}");
        assert_eq!(house.gateway.contents(), before, "{ask:?}");
        ask.header(OWNER, "alice").ask(&house).await.expect(status);
    }
}

#[tokio::test]
async fn copies_check_each_bucket() {
    let house = House::with_books();
    house.gateway.add_bucket("bobs", "bob");
    house.gateway.store("bobs", "a", "text");
    let policy = serde_json::json!({"Statement": [{
        "Effect": "Allow",
        "Principal": {"AWS": "*"},
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::bobs/*",
    }]});
    Ask::put("/bobs?policy", policy.to_string())
        .by(&house, BOB)
        .await
        .expect(204);
    let upload = create_upload(&house, "/books/copy").await;
    let part = format!("/books/copy?partNumber=1&uploadId={upload}");
    for target in ["/books/copy", part.as_str()] {
        for (header, owner, status) in [
            (OWNER, "bob", 403),
            (OWNER, "alice", 200),
            (SOURCE_OWNER, "alice", 403),
            (SOURCE_OWNER, "bob", 200),
        ] {
            let copy = Ask::put(target, "").header("x-amz-copy-source", "bobs/a");
            let response = copy.header(header, owner).ask(&house).await;
            assert_eq!(response.status.as_u16(), status, "{target} {header}: {owner}");
        }
    }
}
