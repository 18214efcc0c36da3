//! Compares the listing of a bucket's access with the response to each row's request.

use api_admin::AdminConnection;
use api_admin::proto::explain_client::ExplainClient;
use api_admin::proto::{AccessEntry, ListAccessRequest};
use api_s3::documents::Permission;
use futures_util::{StreamExt, stream};
use serde_json::json;

use super::bucket::Bucket;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Table};
use super::{PARALLEL_CASES, cells};

/// The entries that give the caller a permission.
async fn listed(
    admin: &AdminConnection,
    bucket: &Bucket<'_>,
    case: &Case,
    permission: Permission,
) -> Vec<AccessEntry> {
    let request = ListAccessRequest {
        bucket: Some(bucket.expand("$BUCKET")),
        ..ListAccessRequest::default()
    };
    let response = ExplainClient::new(admin.channel()).list_access(request).await;
    let mut entries = response.unwrap().into_inner().entries;
    entries.retain(|entry| {
        entry.holder.split(' ').nth(1) == Some(case.caller.user.as_str())
            && entry.actions.iter().any(|action| action == permission.name())
    });
    entries
}

async fn compare(server: &Server, admin: &AdminConnection, case: &Case) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    for permission in case.row.permissions() {
        bucket.set_policy(vec![cells::deny(&[permission.name()])]).await?;
        bucket.check_stopped(&case.caller).await?;
        let entries = listed(admin, &bucket, case, permission).await;
        if entries.is_empty() || entries.iter().any(|entry| entry.limits.is_empty()) {
            return Err(format!(
                "a conditional Deny of {permission:?} is not marked: {entries:?}"
            ));
        }
        let deny = json!({"Effect": "Deny", "Principal": "*", "Action": permission.name(), "Resource": "*"});
        bucket.set_policy(vec![deny]).await?;
        let entries = listed(admin, &bucket, case, permission).await;
        if !entries.is_empty() {
            return Err(format!("{permission:?} is denied, but listed: {entries:?}"));
        }
    }
    bucket.set_policy(Vec::new()).await?;
    for permission in case.row.permissions() {
        if listed(admin, &bucket, case, permission).await.is_empty() {
            return Err(format!("{permission:?} is allowed, but not listed"));
        }
    }
    bucket.check_passed().await
}

#[tokio::test]
async fn slow_listed_access_agrees_with_every_row() {
    let table = Table::load();
    let server = Server::start().await;
    let admin = server.admin().await;
    let cases = table.cases_through(&[Entry::Signed, Entry::SmallForm]);
    let checks = stream::iter(&cases).map(|case| compare(&server, &admin, case));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
