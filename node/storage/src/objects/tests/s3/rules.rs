//! Storing notification, replication and website configurations.

use std::net::TcpListener;
use std::sync::Arc;

use api_s3::documents::Permission;
use api_s3::port::{BucketName, Error, ObjectGateway, RequestContext, Resource};
use node_backend::plain::Directory;
use raft_machine::queries;
use raft_types::BackendName;
use raft_types::records::DocumentKind;
use serde_json::json;
use tempfile::TempDir;

use super::support::House;
use super::support::ask::{Ask, BOB};
use crate::testing::caller_named;

const WEBSITE: &str =
    "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";
const WITH_KMS: &str = "<SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status>\
    </SseKmsEncryptedObjects></SourceSelectionCriteria>";

/// Grants the targets `hook` and `site`, which exist as long as the result.
fn add_targets(house: &House) -> (TcpListener, TempDir) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = TempDir::new().unwrap();
    let store = Directory::new(BackendName::new("site").unwrap(), folder.path().to_owned());
    let world = house.gateway.world();
    world.add_webhook_target("hook", &format!("http://{}/", listener.local_addr().unwrap()));
    world.add_s3_target("site", Arc::new(store));
    (listener, folder)
}

fn notify(target: &str) -> Ask {
    let text = format!(
        "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::{target}</Queue>\
         <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
    );
    Ask::put("/books?notification", text)
}

fn replicate(destination: &str, elements: &str) -> Ask {
    let text = format!(
        "<ReplicationConfiguration><Role/><Rule>{elements}<Status>Enabled</Status><Destination>\
         <Bucket>arn:aws:s3:::{destination}</Bucket></Destination></Rule></ReplicationConfiguration>"
    );
    Ask::put("/books?replication", text)
}

async fn set_bobs_rights(house: &House, statements: &[(&str, &str, &str)]) {
    let statements = statements.iter().map(|(effect, action, path)| {
        let resource = format!("arn:aws:s3:::books{path}");
        json!({"Effect": effect, "Principal": {"AWS": "bob"}, "Action": action, "Resource": resource})
    });
    let policy = json!({"Statement": Vec::from_iter(statements)});
    Ask::put("/books?policy", policy.to_string())
        .ask(house)
        .await
        .expect(204);
}

#[tokio::test]
async fn configurations_are_stored_and_removed() {
    let house = House::with_books();
    let _targets = add_targets(&house);
    house.gateway.keep_versions("books");
    for (target, put, shown) in [
        ("/books?notification", notify("hook"), ":::hook"),
        ("/books?replication", replicate("books", ""), ":::books"),
        (
            "/books?website",
            Ask::put("/books?website", WEBSITE),
            "index.html",
        ),
    ] {
        put.clone().by(&house, BOB).await.expect(403);
        put.ask(&house).await.expect(200);
        Ask::put(target, "")
            .ask(&house)
            .await
            .expect_error(400, "MalformedXML");
        assert!(Ask::get(target).ask(&house).await.text().contains(shown));
    }
    for target in ["/books?replication", "/books?website"] {
        Ask::delete(target).ask(&house).await.expect(204);
        Ask::get(target).ask(&house).await.expect(404);
    }
    let target = "/books?notification";
    Ask::put(target, "<NotificationConfiguration/>")
        .ask(&house)
        .await
        .expect(200);
    assert!(
        !Ask::get(target)
            .ask(&house)
            .await
            .expect(200)
            .text()
            .contains("hook")
    );
}

#[tokio::test]
async fn new_rules_need_a_granted_target() {
    let house = House::with_books();
    let _targets = add_targets(&house);
    replicate("books", "")
        .ask(&house)
        .await
        .expect_error(400, "InvalidRequest");
    house.gateway.keep_versions("books");
    for put in [notify("missing"), notify("site"), replicate("another", "")] {
        put.ask(&house).await.expect_error(400, "InvalidArgument");
    }
    notify("hook").ask(&house).await.expect(200);
    house
        .gateway
        .world()
        .change_policy(|policy| policy.targets.clear());
    notify("hook").ask(&house).await.expect(200);
    replicate("books", "")
        .ask(&house)
        .await
        .expect_error(400, "InvalidArgument");
}

#[tokio::test]
async fn a_rule_sends_only_what_its_author_can_read() {
    let house = House::with_books();
    let _targets = add_targets(&house);
    house.gateway.keep_versions("books");
    set_bobs_rights(&house, &[("Allow", "s3:Put*", "")]).await;
    notify("hook").by(&house, BOB).await.expect(403);
    let rights = [
        ("Allow", "s3:*", ""),
        ("Allow", "s3:Get*", "/open/*"),
        ("Deny", "s3:GetObject", "/open/secret"),
    ];
    set_bobs_rights(&house, &rights).await;
    notify("hook").by(&house, BOB).await.expect(200);
    for (prefix, criteria, status) in [
        ("closed/", "", 403),
        ("open/", "", 403),
        ("open/a", WITH_KMS, 403),
        ("open/a", "", 200),
    ] {
        let put = replicate("books", &format!("<Prefix>{prefix}</Prefix>{criteria}"));
        put.by(&house, BOB).await.expect(status);
    }
    replicate("books", WITH_KMS).ask(&house).await.expect(200);
}

#[tokio::test]
async fn a_change_from_a_stale_page_is_refused() {
    let house = House::with_books();
    let world = house.gateway.world();
    for (text, expected) in [(WEBSITE, Ok(())), ("", Err(Error::OperationAborted))] {
        let mut context = RequestContext::default();
        context.seen = Some(queries::revision_of(""));
        let caller = caller_named("alice").with_context(context);
        let resource = Resource {
            bucket: BucketName::new("books").unwrap(),
            key: None,
            version: None,
            permission: Permission::PutBucketWebsite,
        };
        let view = world.view().await;
        let put =
            world
                .gateway
                .put_bucket_rules(view, caller, resource, DocumentKind::Website, text.to_owned());
        assert_eq!(put.await, expected);
    }
}

#[tokio::test]
async fn destination_stays_with_the_former_owner() {
    let house = House::with_books();
    let _targets = add_targets(&house);
    house.gateway.keep_versions("books");
    replicate("books", "").ask(&house).await.expect(200);
    Ask::delete("/books?replication").ask(&house).await.expect(204);
    // The owner can take the name again, and doing so without a rule does not free it.
    for _ in 0..2 {
        Ask::delete("/books").ask(&house).await.expect(204);
        let taken = Ask::put("/books", "").by(&house, BOB).await;
        taken.expect_error(409, "BucketAlreadyExists");
        Ask::put("/books", "").ask(&house).await.expect(200);
    }
    Ask::delete("/books").ask(&house).await.expect(204);
    house
        .gateway
        .world()
        .change_policy(|policy| policy.targets.clear());
    Ask::put("/books", "").by(&house, BOB).await.expect(200);
}

#[tokio::test]
async fn only_new_rules_of_readers_send_metadata() {
    let house = House::with_books();
    let _targets = add_targets(&house);
    let put = |arn: &str, suffix: &str| {
        let text = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>{arn}</Queue><Event>s3:ObjectCreated:*</Event>\
             <Filter><S3Key><FilterRule><Name>suffix</Name><Value>{suffix}</Value></FilterRule></S3Key></Filter>\
             <SendsMetadata>true</SendsMetadata></QueueConfiguration></NotificationConfiguration>"
        );
        Ask::put("/books?notification", text)
    };
    let stored = || {
        let tables = house.gateway.world().metadata.local();
        let all = queries::documents_of_kind(&tables, DocumentKind::Notification).unwrap();
        ["SendsMinioFields", "SendsMinioName", "SendsMetadata"].map(|field| all[0].1.text.contains(field))
    };
    let minio = "arn:minio:sqs::hook:webhook";
    let aws = "arn:aws:sqs:::hook";
    for (arn, suffix, status) in [
        (minio, "*.json", 400),
        (aws, "a+b", 400),
        (aws, "a%3D", 400),
        (minio, "a+b", 200),
        (aws, "*5%", 200),
    ] {
        put(arn, suffix).ask(&house).await.expect(status);
    }
    assert_eq!(stored(), [false, false, false]);
    set_bobs_rights(
        &house,
        &[
            ("Allow", "s3:PutBucketNotification", ""),
            ("Allow", "s3:ListBucket*", ""),
        ],
    )
    .await;
    put(minio, "a").by(&house, BOB).await.expect(200);
    put(minio, "a").ask(&house).await.expect(200);
    assert_eq!(stored(), [true, true, false]);
    put(minio, "b").ask(&house).await.expect(200);
    assert_eq!(stored(), [true, true, true]);
    let shown = Ask::get("/books?notification").ask(&house).await;
    assert!(!shown.expect(200).text().contains("Sends"));
}
