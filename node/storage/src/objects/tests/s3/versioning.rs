//! Bucket versioning, version ids and delete markers.

use super::support::House;
use super::support::ask::{Answer, Ask, BOB};
use super::support::xml::{at, values};

async fn set(house: &House, content: &str) -> Answer {
    let document = format!("<VersioningConfiguration>{content}</VersioningConfiguration>");
    Ask::put("/books?versioning", document).ask(house).await
}

async fn status(house: &House) -> Vec<String> {
    values(
        Ask::get("/books?versioning").ask(house).await.expect(200).text(),
        "Status",
    )
}

/// Sends a write and returns its version id.
async fn version(house: &House, write: Ask) -> String {
    write
        .ask(house)
        .await
        .header("x-amz-version-id")
        .unwrap()
        .to_owned()
}

async fn list(house: &House, query: &str) -> String {
    Ask::get(&format!("/books?versions&{query}"))
        .ask(house)
        .await
        .expect(200)
        .text()
        .to_owned()
}

#[tokio::test]
async fn versioning_is_enabled_and_suspended_but_never_turned_off() {
    let house = House::with_books();
    assert_eq!(status(&house).await, [""; 0]);
    for state in ["Enabled", "Suspended"] {
        set(
            &house,
            &format!("<Status>{state}</Status><MfaDelete>Disabled</MfaDelete>"),
        )
        .await
        .expect(200);
        assert_eq!(status(&house).await, [state]);
    }
    for content in ["", "<Status>Off</Status>"] {
        set(&house, content).await.expect_error(400, "MalformedXML");
    }
    set(&house, "<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>")
        .await
        .expect_error(501, "NotImplemented");
    let enable = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    for ask in [
        Ask::put("/books?versioning", enable),
        Ask::get("/books?versioning"),
        Ask::get("/books?versions"),
    ] {
        ask.by(&house, BOB).await.expect_error(403, "AccessDenied");
    }
    assert_eq!(status(&house).await, ["Suspended"]);
}

#[tokio::test]
async fn an_unversioned_object_is_the_version_null() {
    let house = House::with_books();
    house.gateway.store("books", "k", "v");
    let listed = list(&house, "").await;
    assert_eq!(
        (values(&listed, "VersionId"), values(&listed, "IsLatest")),
        (vec!["null".into()], vec!["true".into()])
    );
    assert_eq!(
        Ask::get("/books/k?versionId=null")
            .ask(&house)
            .await
            .expect(200)
            .text(),
        "v"
    );
    Ask::delete("/books/k?versionId=null")
        .ask(&house)
        .await
        .expect(204);
    assert_eq!(house.gateway.object("k"), None);
}

#[tokio::test]
async fn versions_are_read_copied_and_deleted_by_id() {
    let house = House::with_books();
    house.gateway.keep_versions("books");
    let one = version(&house, Ask::put("/books/k", "one")).await;
    let two = version(&house, Ask::put("/books/k", "two")).await;
    let marker = version(&house, Ask::delete("/books/k")).await;
    let of = |version: &str| format!("/books/k?versionId={version}");
    let copy = |version: &str| {
        Ask::put("/books/k", "")
            .header("x-amz-copy-source", of(version))
            .ask(&house)
    };

    assert_eq!(Ask::get(&of(&one)).ask(&house).await.expect(200).text(), "one");
    assert_eq!(version(&house, Ask::head(&of(&two))).await, two);
    let hidden = Ask::get(&of(&marker)).ask(&house).await;
    hidden.expect_error(405, "MethodNotAllowed");
    assert_eq!(hidden.header("x-amz-delete-marker"), Some("true"));
    assert!(hidden.header("last-modified").is_some());
    copy(&marker).await.expect_error(400, "InvalidRequest");
    Ask::delete("/books")
        .ask(&house)
        .await
        .expect_error(409, "BucketNotEmpty");

    let undeleted = Ask::delete(&of(&marker)).ask(&house).await.expect(204);
    assert_eq!(undeleted.header("x-amz-delete-marker"), Some("true"));
    assert_eq!(house.gateway.object("k").unwrap(), "two");
    assert_eq!(
        copy(&one)
            .await
            .expect(200)
            .header("x-amz-copy-source-version-id"),
        Some(&*one)
    );
    assert_eq!(house.gateway.object("k").unwrap(), "one");

    assert_eq!(version(&house, Ask::delete(&of(&one))).await, one);
    Ask::get(&of(&one))
        .ask(&house)
        .await
        .expect_error(404, "NoSuchVersion");
    for ask in [
        Ask::get(&of("nonsense")),
        Ask::delete(&of("nonsense")),
        Ask::delete(&of("")),
    ] {
        ask.ask(&house).await.expect_error(400, "InvalidArgument");
    }
    assert_eq!(house.gateway.object("k").unwrap(), "one");
}

#[tokio::test]
async fn a_suspended_bucket_replaces_only_the_version_null() {
    let house = House::with_books();
    house.gateway.store("books", "k", "before");
    house.gateway.keep_versions("books");
    let kept = version(&house, Ask::put("/books/k", "kept")).await;
    set(&house, "<Status>Suspended</Status>").await.expect(200);
    let put = Ask::put("/books/k", "after").ask(&house).await.expect(200);
    assert_eq!(put.header("x-amz-version-id"), None);
    assert_eq!(values(&list(&house, "").await, "VersionId"), ["null", &kept]);
    assert_eq!(
        Ask::get("/books/k?versionId=null").ask(&house).await.text(),
        "after"
    );
}

#[tokio::test]
async fn versions_are_listed_in_pages() {
    let house = House::with_books();
    house.gateway.keep_versions("books");
    let mut newest_first = Vec::new();
    for write in [
        Ask::put("/books/z%20z", "1"),
        Ask::put("/books/a", "1"),
        Ask::put("/books/a", "2"),
        Ask::delete("/books/a"),
    ] {
        newest_first.insert(0, version(&house, write).await);
    }
    house.gateway.store("books", "dir/x", "1");
    let all = list(&house, "delimiter=%2F&encoding-type=url").await;
    assert_eq!(values(&all, "VersionId"), newest_first);
    assert_eq!(values(&all, "IsLatest"), ["true", "false", "false", "true"]);
    assert_eq!(at(&all, "ListVersionsResult/DeleteMarker/Key"), ["a"]);
    assert_eq!(at(&all, "ListVersionsResult/Version/Key"), ["a", "a", "z%20z"]);

    let (mut markers, mut seen) = (String::new(), Vec::new());
    loop {
        let page = list(&house, &format!("delimiter=%2F&max-keys=1{markers}")).await;
        seen.extend(values(&page, "VersionId"));
        seen.extend(at(&page, "ListVersionsResult/CommonPrefixes/Prefix"));
        let Some(key) = values(&page, "NextKeyMarker").pop() else {
            break;
        };
        let version = values(&page, "NextVersionIdMarker").concat();
        markers = format!(
            "&key-marker={}&version-id-marker={version}",
            key.replace('/', "%2F")
        );
    }
    newest_first.insert(3, "dir/".to_owned());
    assert_eq!(seen, newest_first);
    assert_eq!(
        values(&list(&house, "prefix=dir&key-marker=a").await, "Key"),
        ["dir/x"]
    );
    Ask::get("/books?versions&version-id-marker=null")
        .ask(&house)
        .await
        .expect_error(400, "InvalidArgument");
}

#[tokio::test]
async fn a_batch_deletes_versions_and_reports_a_bad_id_alone() {
    let house = House::with_books();
    house.gateway.keep_versions("books");
    let object = version(&house, Ask::put("/books/a", "1")).await;
    let marker = version(&house, Ask::delete("/books/a")).await;
    let targets = ["bad", &object, &marker]
        .map(|id| format!("<Object><Key>a</Key><VersionId>{id}</VersionId></Object>"));
    let delete = Ask::post("/books?delete", format!("<Delete>{}</Delete>", targets.concat()));
    let result = delete.with_md5().ask(&house).await.expect(200);
    assert_eq!(at(result.text(), "DeleteResult/Error/VersionId"), ["bad"]);
    assert_eq!(
        at(result.text(), "DeleteResult/Deleted/VersionId"),
        [&*object, &marker]
    );
    assert_eq!(values(result.text(), "DeleteMarkerVersionId"), [marker]);
    Ask::delete("/books").ask(&house).await.expect(204);
}
