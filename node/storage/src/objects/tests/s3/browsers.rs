//! What web pages rely on: form fields, public URLs, and the URLs in responses.

use api_s3::port::Connection;

use super::support::House;
use super::support::ask::{ALICE, Answer, Ask, send};
use super::support::xml::values;

const HTTPS: Connection = Connection {
    address: None,
    is_https: true,
};

async fn public_bucket() -> House {
    let house = House::with_books();
    let policy = serde_json::json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow",
        "Principal": "*",
        "Action": ["s3:GetObject", "s3:PutObject"],
        "Resource": "arn:aws:s3:::books/*",
    }]});
    Ask::put("/books?policy", policy.to_string())
        .ask(&house)
        .await
        .expect(204);
    house
}

/// Posts `hello` to the key `k`.
async fn post(house: &House, file_name: &str, fields: &[(&str, &str)]) -> Answer {
    const PART: &str = "--b\r\nContent-Disposition: form-data; name=";
    let mut parts = vec![format!("{PART}key\r\n\r\nk\r\n")];
    for (name, value) in fields {
        parts.push(format!("{PART}{name}\r\n\r\n{value}\r\n"));
    }
    parts.push(format!(
        "{PART}file; filename=\"{file_name}\"\r\n\r\nhello\r\n--b--\r\n"
    ));
    let form = Ask::post("/books", parts.concat()).header("content-type", "multipart/form-data; boundary=b");
    let mut request = form.unsigned();
    request.extensions_mut().insert(HTTPS);
    Box::pin(send(&house.service, request)).await
}

#[tokio::test]
async fn form_digests_are_verified() {
    let house = public_bucket().await;
    let algorithm = ("x-amz-checksum-algorithm", "CRC32");
    for (field, code) in [
        (("Content-MD5", "AAAAAAAAAAAAAAAAAAAAAA=="), "BadDigest"),
        (("Content-MD5", "short"), "InvalidDigest"),
        (("x-amz-checksum-crc32", "AAAAAA=="), "BadDigest"),
        (("x-amz-checksum-crc32c", "AAAAAA=="), "InvalidRequest"),
    ] {
        post(&house, "a", &[algorithm, field])
            .await
            .expect_error(400, code);
    }
    assert_eq!(house.gateway.object("k"), None);
    let stored = post(
        &house,
        "a",
        &[algorithm, ("Content-MD5", "XUFAKrxLKna5cZ2REBfFkg==")],
    )
    .await;
    assert_eq!(stored.header("x-amz-checksum-crc32"), Some("NhCmhg=="));
}

#[tokio::test]
async fn form_fields_are_expanded_and_joined() {
    let house = public_bucket().await;
    let fields = [("x-amz-meta-name", "${filename}"), ("x-amz-meta-name", "b")];
    post(&house, "a.txt", &fields).await.expect(204);
    let head = Ask::head("/books/k").ask(&house).await;
    assert_eq!(head.header("x-amz-meta-name"), Some("a.txt,b"));
    post(&house, "a", &[("key", "other")])
        .await
        .expect_error(400, "MalformedPOSTRequest");
    let many = "${filename}".repeat(30);
    let refused = post(&house, &"a".repeat(1000), &[("x-ignore-me", many.as_str())]).await;
    refused.expect_error(400, "MaxPostPreDataLengthExceededError");
}

#[tokio::test]
async fn a_form_obeys_the_sse_c_block() {
    let house = public_bucket().await;
    let key = "A".repeat(43) + "=";
    let fields = [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        ("x-amz-server-side-encryption-customer-key", key.as_str()),
        (
            "x-amz-server-side-encryption-customer-key-md5",
            "cLyPS3KoaSFGi/joRB3OUQ==",
        ),
    ];
    post(&house, "a", &fields).await.expect(204);
    let rule = "<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes><EncryptionType>SSE-C\
                </EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>";
    Ask::put("/books?encryption", rule).ask(&house).await.expect(200);
    post(&house, "a", &fields).await.expect_error(403, "AccessDenied");
}

#[tokio::test]
async fn a_redirect_keeps_its_fragment_last() {
    let house = public_bucket().await;
    let stored = post(
        &house,
        "a",
        &[("success_action_redirect", "https://app.test/#done")],
    )
    .await;
    assert_eq!(
        stored.header("location"),
        Some("https://app.test/?bucket=books&key=k&etag=%225d41402abc4b2a76b9719d911017c592%22#done")
    );
}

#[tokio::test]
async fn location_has_the_scheme_of_the_client() {
    let house = House::with_books();
    let created = Ask::post("/books/k?uploads", "").ask(&house).await;
    let target = format!("/books/k?uploadId={}", values(created.text(), "UploadId")[0]);
    let part = Ask::put(&format!("{target}&partNumber=1"), "v").ask(&house).await;
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.header("etag").unwrap()
    );
    let mut request = Ask::post(&target, list).host("s3.test:8443").sign(ALICE).request;
    request.extensions_mut().insert(HTTPS);
    let completed = send(&house.service, request).await;
    assert_eq!(
        values(completed.text(), "Location"),
        ["https://s3.test:8443/books/k"]
    );
}

#[tokio::test]
async fn reads_ignore_odd_foreign_parameters() {
    let house = public_bucket().await;
    house.gateway.store("books", "k", "v");
    for (ask, status) in [
        (Ask::get("/books/k?v=1&v=2"), 200),
        (Ask::get("/books/k?t=%E9"), 200),
        (Ask::get("/books/k?versionId=null&versionId=null"), 400),
        (Ask::get("/books/k?x-amz-expected-bucket-owner=%E9"), 400),
        (Ask::get("/books?prefix=%E9"), 400),
        (Ask::put("/books/k?v=1&v", "new"), 400),
    ] {
        send(&house.service, ask.unsigned()).await.expect(status);
    }
}
