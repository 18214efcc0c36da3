//! Bucket policies, ACLs, anonymous requests, CORS and form uploads.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;

use super::support::House;
use super::support::ask::{ALICE, Answer, Ask, BOB, send};

async fn anonymous(house: &House, ask: Ask) -> Answer {
    send(&house.service, ask.unsigned()).await
}

fn policy(statements: &[(&str, &str, &str, &str)]) -> Ask {
    let statements = statements.iter().map(|(effect, user, action, path)| {
        serde_json::json!({"Effect": effect, "Principal": {"AWS": user}, "Action": action, "Resource": format!("arn:aws:s3:::books{path}")})
    });
    Ask::put(
        "/books?policy",
        serde_json::json!({"Statement": Vec::from_iter(statements)}).to_string(),
    )
}

fn block(setting: &str) -> Ask {
    Ask::put(
        "/books?publicAccessBlock",
        format!(
            "<PublicAccessBlockConfiguration><{setting}>true</{setting}></PublicAccessBlockConfiguration>"
        ),
    )
}

#[tokio::test]
async fn a_policy_grants_only_what_it_names() {
    let house = House::with_books();
    for key in ["/books/open/a", "/books/closed"] {
        Ask::put(key, "text").ask(&house).await.expect(200);
    }
    let public = policy(&[("Allow", "*", "s3:GetObject", "/open/*")]);
    public.clone().by(&house, BOB).await.expect(403);
    public.clone().ask(&house).await.expect(204);
    for (ask, status) in [
        (Ask::get("/books/open/a"), 200),
        (Ask::get("/books/open/a?response-content-type=text%2Fhtml"), 400),
        (Ask::get("/books/open/a?versionId=null"), 403),
        (Ask::get("/books/open/missing"), 403),
        (Ask::get("/books/closed"), 403),
        (Ask::get("/books"), 403),
        (Ask::put("/books/open/a", "other"), 403),
        (Ask::delete("/books/open/a"), 403),
    ] {
        anonymous(&house, ask).await.expect(status);
    }
    house.gateway.add_bucket("bobs", "bob");
    for (source, status) in [("books/open/a", 200), ("books/closed", 403)] {
        Ask::put("/bobs/copy", "")
            .header("x-amz-copy-source", source)
            .by(&house, BOB)
            .await
            .expect(status);
    }
    block("RestrictPublicBuckets").ask(&house).await.expect(200);
    anonymous(&house, Ask::get("/books/open/a")).await.expect(403);
    block("BlockPublicPolicy").ask(&house).await.expect(200);
    public.ask(&house).await.expect(403);
}

#[tokio::test]
async fn a_deny_binds_the_owner_who_can_still_remove_it() {
    let house = House::with_books();
    policy(&[("Allow", "alice", "s3:*", "/*"), ("Deny", "*", "s3:*", "*")])
        .ask(&house)
        .await
        .expect(204);
    Ask::put("/books/a", "text").ask(&house).await.expect(403);
    Ask::delete("/books?policy").ask(&house).await.expect(204);
    Ask::put("/books/a", "text").ask(&house).await.expect(200);
}

#[tokio::test]
async fn an_acl_opens_one_version_until_acls_are_disabled() {
    let house = House::with_books();
    let public = Ask::put("/books/a", "text").header("x-amz-acl", "public-read");
    public.clone().ask(&house).await.expect(200);
    Ask::put("/books/copy", "")
        .header("x-amz-copy-source", "books/a")
        .ask(&house)
        .await
        .expect(200);
    anonymous(&house, Ask::get("/books/a")).await.expect(200);
    anonymous(&house, Ask::get("/books/copy")).await.expect(403);
    let enforced = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";
    Ask::put("/books?ownershipControls", enforced)
        .ask(&house)
        .await
        .expect(200);
    anonymous(&house, Ask::get("/books/a")).await.expect(403);
    public
        .ask(&house)
        .await
        .expect_error(400, "AccessControlListNotSupported");
}

#[tokio::test]
async fn a_bucket_acl_without_grants_reads_back_empty() {
    let house = House::with_books();
    let canned = |name: &'static str| Ask::put("/books?acl", "").header("x-amz-acl", name);
    let empty = Ask::put(
        "/books?acl",
        "<AccessControlPolicy><AccessControlList></AccessControlList></AccessControlPolicy>",
    );
    let enforced = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>";
    for (change, grants, anonymous_status) in [
        (canned("public-read"), 2, 200),
        (empty.clone(), 0, 403),
        (canned("private"), 1, 403),
        (empty.clone(), 0, 403),
        (Ask::put("/books?ownershipControls", enforced), 1, 403),
        (empty, 1, 403),
    ] {
        change.ask(&house).await.expect(200);
        let acl = Ask::get("/books?acl").ask(&house).await.expect(200);
        assert!(acl.text().contains("<AccessControlList"));
        assert_eq!(acl.text().matches("<Grant>").count(), grants);
        anonymous(&house, Ask::get("/books"))
            .await
            .expect(anonymous_status);
        Ask::get("/books").ask(&house).await.expect(200);
    }
}

#[tokio::test]
async fn cors_rules_cover_preflights_and_errors() {
    let house = House::with_books();
    let rules = "<CORSConfiguration><CORSRule><AllowedOrigin>https://*.example.com</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
                 <AllowedHeader>Content-*</AllowedHeader></CORSRule></CORSConfiguration>";
    Ask::put("/books?cors", rules).ask(&house).await.expect(200);
    let origin = "https://app.example.com";
    for (origin, headers, status) in [
        (origin, "content-type", 200),
        (origin, "x-other", 403),
        ("https://example.com.evil", "", 403),
    ] {
        let ask = Ask::new(Method::OPTIONS, "/books/a")
            .header("origin", origin)
            .header("access-control-request-method", "PUT");
        anonymous(&house, ask.header("access-control-request-headers", headers))
            .await
            .expect(status);
    }
    let denied = anonymous(&house, Ask::put("/books/a", "text").header("origin", origin))
        .await
        .expect(403);
    assert_eq!(denied.header("access-control-allow-origin"), Some(origin));
}

#[tokio::test]
async fn a_form_stores_what_its_policy_allows() {
    let house = House::with_books();
    let large = 5 << 20 | 1;
    let conditions = serde_json::json!([{"bucket": "books"}, ["starts-with", "$key", "up/"], ["content-length-range", 1, large]]);
    let policy = STANDARD.encode(
        serde_json::json!({"expiration": "2100-01-01T00:00:00Z", "conditions": conditions}).to_string(),
    );
    let hmac = aws_lc_rs::hmac::Key::new(
        aws_lc_rs::hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        ALICE.secret.as_bytes(),
    );
    let signature = STANDARD.encode(aws_lc_rs::hmac::sign(&hmac, policy.as_bytes()));
    for (key, extra, signature, size, status) in [
        ("up/a", "x-ignore-me", &*signature, large, 204),
        ("up/a", "x-ignore-me", &signature, large + 1, 400),
        ("up/a", "x-ignore-me", &signature, 0, 400),
        ("up/a", "x-ignore-me", "AAAA", 1, 403),
        ("up/a", "x-amz-meta-uncovered", &signature, 1, 403),
        ("other", "x-ignore-me", &signature, 1, 403),
    ] {
        let file = "x".repeat(size);
        let fields = [
            ("key", key),
            (extra, "1"),
            ("AWSAccessKeyId", ALICE.access_key),
            ("policy", &policy),
            ("signature", signature),
            ("file", &file),
        ];
        let parts = fields.map(|(name, value)| {
            format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        });
        let form = Ask::post("/books", parts.concat() + "--b--\r\n")
            .header("content-type", "multipart/form-data; boundary=b");
        anonymous(&house, form).await.expect(status);
    }
    assert_eq!(Ask::get("/books/up/a").ask(&house).await.body, "x".repeat(large));
}

#[tokio::test]
async fn a_link_may_carry_a_signed_header_in_its_query() {
    let house = House::with_books();
    for (target, status) in [
        ("/books/a?x-amz-meta-app=a%20b", 200),
        ("/books/a?x-amz-meta-app=other", 403),
    ] {
        let mut link = Ask::put(target, "text")
            .header("x-amz-meta-app", "a b")
            .presign(ALICE, "60");
        link.headers_mut().remove("x-amz-meta-app");
        send(&house.service, link).await.expect(status);
    }
    let stored = Ask::head("/books/a").ask(&house).await;
    assert_eq!(stored.header("x-amz-meta-app"), Some("a b"));
}

#[tokio::test]
async fn a_header_that_a_proxy_replaced_is_named() {
    let house = House::with_books();
    let mut request = Ask::get("/books")
        .header("accept-encoding", "identity")
        .sign(ALICE)
        .request;
    for (name, value) in [("accept-encoding", "gzip"), ("via", "1.1 proxy")] {
        request
            .headers_mut()
            .insert(name, http::HeaderValue::from_static(value));
    }
    let refusal = send(&house.service, request).await.expect(403);
    assert!(
        refusal
            .text()
            .contains("changed the signed header accept-encoding")
    );
}

#[tokio::test]
async fn an_imported_upload_stays_private_unless_it_is_denied() {
    let house = House::with_books();
    let statement = |sid: &str, effect: &str, action: &str, keys: &str| {
        let resource = format!("arn:aws:s3:::books/{keys}");
        serde_json::json!({"Sid": sid, "Effect": effect, "Principal": {"AWS": "bob"}, "Action": action, "Resource": resource})
    };
    let statements = [
        statement("imported-user:bob", "Allow", "s3:PutObject", "old/*"),
        statement("own", "Allow", "s3:PutObject", "new/*"),
        statement("deny", "Deny", "s3:PutObjectAcl", "old/denied"),
    ];
    let text = serde_json::json!({"Statement": statements}).to_string();
    Ask::put("/books?policy", text).ask(&house).await.expect(204);
    for (path, status) in [
        ("/books/old/a", 200),
        ("/books/old/denied", 403),
        ("/books/new/a", 403),
    ] {
        let upload = Ask::put(path, "text").header("x-amz-acl", "public-read");
        upload.by(&house, BOB).await.expect(status);
        anonymous(&house, Ask::get(path)).await.expect(403);
    }
}

#[tokio::test]
async fn a_copy_keeps_hidden_tags_hidden() {
    let house = House::with_books();
    house.gateway.add_bucket("bobs", "bob");
    Ask::put("/books/a", "text")
        .header("x-amz-tagging", "class=secret")
        .ask(&house)
        .await
        .expect(200);
    policy(&[
        ("Allow", "bob", "s3:GetObject", "/*"),
        ("Allow", "bob", "s3:PutObject*", "/*"),
    ])
    .ask(&house)
    .await
    .expect(204);
    let copy = |path: &str| Ask::put(path, "").header("x-amz-copy-source", "books/a");
    copy("/books/b").by(&house, BOB).await.expect(200);
    assert!(
        Ask::get("/books/b?tagging")
            .ask(&house)
            .await
            .text()
            .contains("secret")
    );
    let refusal = copy("/bobs/b").by(&house, BOB).await.expect(403);
    assert!(refusal.text().contains("s3:GetObjectTagging"));
    copy("/bobs/b")
        .header("x-amz-tagging-directive", "REPLACE")
        .by(&house, BOB)
        .await
        .expect(200);
}
