//! Monthly budgets hold across a cluster. The counts are those of a meter in front of the provider.

use std::time::Duration;

use cluster_tests::{Client, Cluster, Store, wait};
use futures_util::future::join_all;
use http::Method;
use jiff::{SignedDuration, Timestamp, tz};

use crate::operations::job_board::admin;
use crate::storage::provider_faults::until_problem;

const CLIENTS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(300);

fn requests(store: &Store) -> usize {
    store.double().usage().requests.values().sum()
}

async fn cluster_with_one_object(store: &Store, length: usize) -> Cluster {
    let cluster = Cluster::start_over(3, &[store], "").await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster
        .client(0)
        .put("/bucket/key", vec![7; length])
        .await
        .expect(200);
    cluster
}

fn clients(cluster: &Cluster) -> Vec<Client> {
    (0..CLIENTS)
        .map(|number| cluster.client(number % 3).without_retries())
        .collect()
}

/// Reads with every client until it gets 429, or its node is gone.
async fn read_until_refused(clients: &[Client]) {
    let read = async |client: &Client| {
        while let Ok(response) = client.try_send(Method::GET, "/bucket/key", &[], &[], "").await {
            match response.status.as_u16() {
                200 | 503 => {}
                _ => return assert_eq!(response.expect(429).element("Code").unwrap(), "SlowDown"),
            }
        }
    };
    wait::within(
        "the end of the budget",
        TIMEOUT,
        join_all(clients.iter().map(read)),
    )
    .await;
}

/// A node can be refused while another still holds a grant, so this reads again until `is_used_up`.
async fn use_up(clients: &[Client], is_used_up: impl Fn() -> bool) {
    wait::until_often("99% of the budget", TIMEOUT, || async {
        read_until_refused(clients).await;
        is_used_up().then_some(()).ok_or("some is left".to_owned())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_budget_is_used_up_and_not_exceeded() {
    let store = Store::s3("only").with("api_request_limit", 3_000);
    let cluster = cluster_with_one_object(&store, 100).await;
    use_up(&clients(&cluster), || requests(&store) >= 2_985).await;
    let code = until_problem(cluster.node(1), "has spent its monthly requests budget").await;
    assert_eq!(code, "budget-spent");
    cluster.client(1).put("/bucket/other", "body").await.expect(507);
    cluster.client(2).delete("/bucket/key").await.expect(204);
    cluster.assert_no_orphans().await;
    assert!(requests(&store) <= 3_000, "{}", requests(&store));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_budget_is_not_exceeded_when_the_leader_is_killed() {
    let store = Store::s3("only").with("api_request_limit", 3_000);
    let mut cluster = cluster_with_one_object(&store, 100).await;
    let (clients, leader) = (clients(&cluster), cluster.leader().await);
    let kill = async {
        wait::until_true("half of the budget", TIMEOUT, || requests(&store) >= 1_500).await;
        cluster.node_mut(leader).kill();
        cluster.run_all().await;
    };
    tokio::join!(read_until_refused(&clients), kill);
    // The killed node forfeits its grant, which is at most a twelfth of the budget.
    use_up(&clients, || requests(&store) >= 2_700).await;
    cluster.assert_no_orphans().await;
    assert!(requests(&store) <= 3_000, "{}", requests(&store));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lowered_egress_budget_is_used_up_and_not_exceeded() {
    const LIMIT: usize = 40 << 20;
    let store = Store::s3("only").with("egress_byte_limit", "1TiB");
    let mut cluster = cluster_with_one_object(&store, 32 << 10).await;
    let (clients, egress) = (clients(&cluster), |store: &Store| {
        store.double().usage().bytes_out
    });
    // Every node now holds a grant under the old limit.
    join_all(
        clients
            .iter()
            .map(async |client| client.get("/bucket/key").await.expect(200)),
    )
    .await;
    let store = store.with("egress_byte_limit", LIMIT);
    cluster.set_stores(&[&store]);
    cluster.reload().await;
    use_up(&clients, || egress(&store) >= LIMIT / 100 * 99).await;
    assert!(egress(&store) <= LIMIT, "{}", egress(&store));
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_month_gets_its_own_budget() {
    // Requests this close to the end of a month count in the next month too.
    const OVERLAP: SignedDuration = SignedDuration::from_secs(30);
    // A time zone in which the billing day starts in two to three minutes.
    let end = Timestamp::from_second((Timestamp::now().as_second() / 60 + 3) * 60).unwrap();
    let since_midnight = SignedDuration::from_secs(end.as_second() % 86_400);
    let offset = tz::Offset::try_from(-since_midnight).unwrap();
    let zone = format!(
        "\"-{:02}:{:02}\"",
        since_midnight.as_hours(),
        since_midnight.as_mins() % 60
    );
    let store = Store::s3("only")
        .with("api_request_limit", 1_000)
        .with("billing_timezone", zone);
    let store = store.with("billing_day", offset.to_datetime(end).day());
    let cluster = cluster_with_one_object(&store, 100).await;
    let clients = clients(&cluster);
    use_up(&clients, || requests(&store) >= 990).await;
    assert!(
        Timestamp::now() < end - OVERLAP,
        "the first budget was spent too late"
    );

    let mut in_first_month = 0;
    wait::until_every("the next month", TIMEOUT, Duration::from_secs(1), || {
        let seen = requests(&store);
        in_first_month = if Timestamp::now() < end {
            seen
        } else {
            in_first_month
        };
        async {
            (clients[0].get("/bucket/key").await.status == 200 && Timestamp::now() > end)
                .then_some(())
                .ok_or(String::new())
        }
    })
    .await;
    assert!(in_first_month <= 1_000, "{in_first_month}");
    use_up(&clients, || requests(&store) >= in_first_month + 990).await;
    assert!(requests(&store) <= in_first_month + 1_000, "{}", requests(&store));
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_usage_equals_what_the_provider_saw() {
    let store = Store::s3("only").with("price", "{egress_gb: 1000000}");
    let mut cluster = cluster_with_one_object(&store, 1 << 20).await;
    cluster.client(1).get("/bucket/key").await.expect(200);
    // A clean stop reports what is left.
    cluster.node_mut(1).stop().await;
    let usage = |node, words: &str| admin(&cluster, node, words).expect(0);
    wait::until("equal counts", TIMEOUT, || async {
        // Each node reports before it answers.
        usage(2, "usage");
        let (counted, seen) = (
            usage(0, "usage --json").json()[0]["budgets"][0]["used"].clone(),
            requests(&store),
        );
        (counted == seen)
            .then_some(())
            .ok_or(format!("{counted} of {seen}"))
    })
    .await;
    let backend = usage(0, "usage --json").json()[0].clone();
    assert_eq!(
        (&backend["client"]["put"], &backend["client"]["get"]),
        (&1.into(), &1.into())
    );
    assert!(backend["cost"].as_f64().unwrap() > 976.0, "{backend}");
    let csv = usage(0, "usage --by bucket --csv").out;
    let row = Vec::from_iter(csv.lines().nth(1).unwrap().split(','));
    let ["bucket", _month, traffic @ .., stored_bytes, cost] = row.as_slice() else {
        panic!("{csv}");
    };
    assert_eq!(traffic, ["2", "1", "0", "0", "0", "1048576", "1048576"], "{csv}");
    assert!(stored_bytes.parse::<u64>().unwrap() > 1 << 20, "{csv}");
    assert!(cost.parse::<f64>().unwrap() > 976.0, "{csv}");
    assert!(usage(0, "usage --month 2001-01").out.contains("2001-02-01"));
    admin(&cluster, 0, "usage --month 13").expect(1);
    cluster.run_all().await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_with_a_spent_budget_keeps_its_backend() {
    let store = Store::s3("only");
    let mut cluster = Cluster::start_over(1, &[&store], "").await;
    let client = cluster.client(0).without_retries();
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/key", vec![7; 100_000]).await.expect(200);
    let restart = async |cluster: &mut Cluster, store: &Store| {
        cluster.node_mut(0).stop().await;
        cluster.set_stores(&[store]);
        cluster.run_all().await;
    };

    let store = store.with("egress_byte_limit", 50_000);
    restart(&mut cluster, &store).await;
    client.get("/bucket/key").await.expect(429);
    let code = until_problem(cluster.node(0), "what is left of the monthly egress budget").await;
    assert_eq!(code, "budget-too-low");
    let store = store.with("egress_byte_limit", 1);
    restart(&mut cluster, &store).await;
    client.put("/bucket/other", "body").await.expect(200);

    let store = store.with("egress_byte_limit", 0).with("api_request_limit", 1);
    restart(&mut cluster, &store).await;
    let before = requests(&store);
    client.get("/bucket/key").await.expect(429);
    client.put("/bucket/other", "body").await.expect(507);
    let refusal = admin(&cluster, 0, "backends remove only --accept-loss --yes");
    assert!(
        format!("{refusal:?}").contains("may still be responding"),
        "{refusal:?}"
    );
    assert_eq!(requests(&store), before);

    let store = store.with("api_request_limit", 0);
    cluster.set_stores(&[&store]);
    cluster.reload().await;
    client.get("/bucket/key").await.expect(200);
    cluster.assert_no_orphans().await;
}
