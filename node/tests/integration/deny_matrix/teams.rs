//! Runs the table with each Deny in a group of the caller.

use api_admin::proto::teams_client::TeamsClient;
use api_admin::proto::{EntityChange, EntityText};
use serde_json::{Value, json};

use super::bucket::Bucket;
use super::cells;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Table};

async fn set_group_policy(server: &Server, bucket: &Bucket<'_>, statement: Value) -> Result<(), String> {
    let document = EntityText {
        name: "matrix".to_owned(),
        text: bucket.expand(&json!({"Statement": statement}).to_string()),
        ..EntityText::default()
    };
    let mut change = EntityChange {
        kind: "group".to_owned(),
        name: "staff".to_owned(),
        ..EntityChange::default()
    };
    change.put_documents.push(document);
    let admin = server.admin().await;
    let changed = TeamsClient::new(admin.channel()).change_entity(change).await;
    changed.map(drop).map_err(|status| status.to_string())
}

async fn check(server: &Server, table: &Table, case: &Case) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    // Without a second statement, removing one in the console would be a DeleteBucketPolicy.
    let unrelated = json!({
        "Effect": "Allow",
        "Principal": {"AWS": "guest"},
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::$BUCKET/unrelated",
    });
    bucket.set_policy(vec![unrelated]).await?;
    let cells = cells::of(table, case);
    for group in cells.chunk_by(|one, next| one.permission == next.permission) {
        let mut deny = cells::deny_matching(group);
        deny.as_object_mut().unwrap().remove("Principal");
        set_group_policy(server, &bucket, deny).await?;
        let result = bucket.check_stopped(&case.caller).await;
        set_group_policy(server, &bucket, json!([])).await?;
        result.map_err(|why| format!("{:?}: {why}", group[0].permission))?;
    }
    bucket.check_passed().await
}

/// Checks the cases of one entry point. They share the group's policy, so they run one at a time.
async fn check_entry(entry: Entry) {
    let table = Table::load();
    let mut server = Server::start().await;
    server.run_admin("access groups create staff").await.unwrap();
    server
        .run_admin("access roles set creator --groups staff")
        .await
        .unwrap();
    let person = server.sign_on("creator").await.unwrap();
    let mut cases = table.cases_through(&[entry]);
    let mut results = Vec::new();
    for case in &mut cases {
        if case.caller.user == case.owner.user {
            case.owner = person.clone();
        }
        case.caller = person.clone();
        results.push(Box::pin(check(&server, &table, case)).await);
    }
    assert_all_passed(&cases, results);
}

#[tokio::test]
async fn slow_a_groups_deny_holds_with_header_signatures() {
    Box::pin(check_entry(Entry::Signed)).await;
}

#[tokio::test]
async fn slow_a_groups_deny_holds_for_forms() {
    Box::pin(check_entry(Entry::SmallForm)).await;
}

#[tokio::test]
async fn slow_a_groups_deny_holds_in_the_console() {
    Box::pin(check_entry(Entry::Console)).await;
}

#[tokio::test]
async fn slow_a_groups_deny_holds_for_share_links() {
    Box::pin(check_entry(Entry::ShareLink)).await;
}
