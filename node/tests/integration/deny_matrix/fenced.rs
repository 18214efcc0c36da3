//! Repeats the rows at a fenced site, which serves no client.

use std::time::Duration;

use cluster_tests_kit::wait;
use futures_util::{StreamExt, stream};

use super::PARALLEL_CASES;
use super::bucket::Bucket;
use super::caller::Caller;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Fixture, Pairs, Table};

const PATIENCE: Duration = Duration::from_secs(120);
const REDIRECT: &str = "<WebsiteConfiguration><RedirectAllRequestsTo><HostName>other.test</HostName>\
    </RedirectAllRequestsTo></WebsiteConfiguration>";

/// A bucket whose policy allows its case, and its state before the fence.
struct Prepared<'a> {
    bucket: Bucket<'a>,
    before: Vec<Option<String>>,
}

impl<'a> Prepared<'a> {
    async fn new(server: &'a Server, case: &'a Case) -> Self {
        let bucket = Bucket::create(server, case).await.expect(&case.label);
        bucket.set_policy(Vec::new()).await.expect(&case.label);
        let before = bucket.state().await.expect(&case.label);
        Self { bucket, before }
    }

    /// The refused request has changed nothing, and succeeds without the fence.
    async fn check_unfenced(&self) -> Result<(), String> {
        if self.bucket.state().await? != self.before {
            return Err("the refused request had an effect".to_owned());
        }
        self.bucket.check_passed().await
    }
}

/// The table's cases, with unsigned reads, and with redirects, which read no object.
fn all_cases(table: &Table) -> Vec<Case> {
    let mut cases = table.cases();
    for mut case in table.cases_through(&[Entry::Signed]) {
        let is_read = matches!(case.row.name.as_str(), "GetObject" | "HeadObject");
        if is_read && case.row.fixture == Fixture::Object {
            case.label = case.label.replace("Signed", "Anonymous");
            case.entry = Entry::Anonymous;
            cases.push(case);
        }
    }
    for mut case in table.cases_through(&[Entry::Website]) {
        case.label.push_str("redirect");
        case.row.stored = Some(REDIRECT.to_owned());
        case.row.status = Some(301);
        case.row.shows = None;
        cases.push(case);
    }
    cases
}

async fn refuses_bucket_list(server: &Server) -> Result<(), String> {
    let owner = Caller::key("owner");
    let response = server
        .send(Entry::Signed, &owner, "GET /", Pairs::new(), "")
        .await?;
    let status = response.status();
    (status == 409).then_some(()).ok_or_else(|| status.to_string())
}

#[tokio::test]
async fn slow_a_fenced_site_refuses_every_entry_point() {
    let cases = all_cases(&Table::load());
    let server = Server::start().await;
    // The state machine refuses writes to covered buckets, which would hide an open entry point.
    let standby = server.start_standby("bucket-*").await;
    let setups = stream::iter(&cases).map(|case| Prepared::new(&server, case));
    let prepared: Vec<_> = setups.buffered(PARALLEL_CASES).collect().await;

    standby.run_admin("site promote --force --yes").await.unwrap();
    wait::until("the fence", PATIENCE, || refuses_bucket_list(&server)).await;
    let checks = stream::iter(&prepared).map(|one| one.bucket.check_fenced());
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);

    // The other site's requests would fail to authenticate after `unpair`.
    drop(standby);
    server.run_admin("site unpair --yes").await.unwrap();
    let checks = stream::iter(&prepared).map(Prepared::check_unfenced);
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
