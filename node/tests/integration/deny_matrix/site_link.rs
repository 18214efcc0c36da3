//! Repeats the rows with a key of a site pair, which works only for replication.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use futures_util::{StreamExt, stream};
use raft_types::Record;
use raft_types::pair::SITE_USER;
use raft_types::pair::control::SiteToken;
use serde_json::json;

use super::PARALLEL_CASES;
use super::bucket::Bucket;
use super::caller::Caller;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Pairs, Table};

async fn check(server: &Server, case: &Case, link: &Caller) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    let everyone = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "*"});
    bucket.set_policy(vec![everyone]).await?;
    bucket.check_stopped(link).await
}

#[tokio::test]
async fn slow_a_site_key_gets_nothing_from_s3_sts_or_the_console() {
    let server = Server::start().await;
    // An invitation's key has the link's user. Nothing connects to the endpoint.
    let invited = server.run_admin("site invite --endpoint https://site.test").await;
    let token = BASE64_URL_SAFE_NO_PAD.decode(invited.unwrap().trim()).unwrap();
    let token = SiteToken::decode(token.into()).unwrap();
    let link = Caller {
        user: SITE_USER.to_owned(),
        access_key: token.key_id,
        token: None,
        secret: token.secret,
    };
    let created = server
        .send(Entry::Signed, &link, "PUT /own", Pairs::new(), "")
        .await;
    let refusal = created.unwrap().into_body();
    assert!(refusal.contains("<Code>AccessDenied</Code>"), "{refusal}");
    assert!(server.assume_role(&link, None).await.is_err());
    server.log_in(&link.access_key, &link.secret).await.unwrap_err();

    let mut cases = Table::load().cases();
    cases.retain(|case| matches!(case.entry, Entry::Signed | Entry::SmallForm));
    let checks = stream::iter(&cases).map(|case| check(&server, case, &link));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
