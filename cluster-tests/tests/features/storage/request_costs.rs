//! Providers charge per request, so they must receive exactly the requests listed in
//! `docs/reference/request-costs.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cluster_tests::{Client, Cluster, Store, wait};
use http::Method;

const PAGE: &str = include_str!("../../../../docs/reference/request-costs.md");
const PATIENCE: Duration = Duration::from_secs(60);
/// That nothing is sent can only be watched for a time: 150 turns of every job, and 6 reports of every node.
const SILENCE: Duration = Duration::from_secs(3);

/// Holds the requests to two providers against the page. One that comes late is on the bill of the next row.
struct Bill<'a> {
    stores: [&'a Store; 2],
    /// How many requests to each are accounted for.
    paid: [usize; 2],
    checked: BTreeSet<&'static str>,
}

/// What is done, and its requests with two copies.
fn table() -> BTreeMap<&'static str, &'static str> {
    let rows = PAGE.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
    rows.take_while(|line| line.starts_with('|'))
        .map(|line| line.split('|').map(str::trim).collect::<Vec<_>>())
        .map(|cells| (cells[1], cells[3]))
        .collect()
}

impl Bill<'_> {
    /// The requests that are not accounted for, in the words of the page, and how many there were in all.
    fn unpaid(&self) -> (String, [usize; 2]) {
        let journals = self.stores.map(Store::requests);
        let mut counts = BTreeMap::<&str, usize>::new();
        for request in journals
            .iter()
            .zip(self.paid)
            .flat_map(|(journal, paid)| &journal[paid..])
        {
            let kind = match request.split_once(' ').unwrap() {
                ("GetObject", path) if path.ends_with("/.holdfast/identity") => "identity reads",
                ("GetObject", path) if path.ends_with("/.holdfast/marker/current") => "marker reads",
                ("ListObjectsV2" | "ListObjectVersions", _) => "listings",
                (operation, _) => operation,
            };
            *counts.entry(kind).or_default() += 1;
        }
        let items: Vec<_> = counts
            .iter()
            .map(|(kind, count)| format!("{count} {kind}"))
            .collect();
        let text = if items.is_empty() {
            "none".to_owned()
        } else {
            items.join(", ")
        };
        (text, journals.each_ref().map(Vec::len))
    }

    async fn check(&mut self, row: &'static str) {
        let stated = table()[row];
        self.paid = wait::until(row, PATIENCE, || async {
            let (sent, paid) = self.unpaid();
            (sent == stated)
                .then_some(paid)
                .ok_or(format!("{sent} instead of {stated}"))
        })
        .await;
        self.checked.insert(row);
    }

    /// Waits until no request has come for a time; how many came before.
    async fn silence(&self) -> [usize; 2] {
        let (mut seen, mut since) = (self.unpaid().1, Instant::now());
        wait::until("silence", PATIENCE, || {
            let (sent, now) = self.unpaid();
            if now != seen {
                (seen, since) = (now, Instant::now());
            }
            std::future::ready((since.elapsed() >= SILENCE).then_some(seen).ok_or(sent))
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_costs_what_the_reference_says() {
    let (one, two) = (
        Store::s3("one").with("quota_bytes", "1GiB"),
        Store::s3("two").with("quota_bytes", "1GiB"),
    );
    let stores = [&one, &two];
    let mut cluster = Cluster::prepare_over(
        3,
        &stores,
        "replication: {factor: 2, write_copies_strict: true}\n",
    )
    .await;
    // A node that stops has limited time to end its epoch. If that is too short, the leader ends it at the same cost.
    for node in 0..3 {
        cluster
            .node(node)
            .configure("sessions:\n", "sessions:\n  silent_after: 20s\n");
    }
    cluster.run_all().await;
    // What is paid once: identities, the probes of each node, the keyring.
    cluster.client(0).put("/costs", "").await.expect(200);
    for node in 0..3 {
        wait::until("a first write", PATIENCE, || async {
            let answer = cluster
                .client(node)
                .put(&format!("/costs/first-{node}"), "first")
                .await;
            answer.status.is_success().then_some(()).ok_or(answer.text())
        })
        .await;
    }
    let mut bill = Bill {
        stores,
        paid: [0; 2],
        checked: BTreeSet::new(),
    };
    bill.paid = bill.silence().await;

    let follower = (cluster.leader().await + 1) % 3;
    let s3 = cluster.client(follower);
    // Stored in one call, and streamed.
    for length in [4_096, 2 << 20] {
        object(&s3, length, &mut bill).await;
    }
    // On another node, so that none sends the 20 GETs after which it may hedge one.
    successive_ranges(&s3, &cluster.client((follower + 1) % 3), &mut bill).await;
    parallel_put(&s3, &mut bill).await;
    upload(&s3, [5 << 20, 100], "GET of an object of two parts", &mut bill).await;
    // After the first 8 MiB, each part has one range left, so the count does not depend on the client's speed.
    upload(
        &s3,
        [12 << 20, 4 << 20],
        "GET of two parts of 12 and 4 MiB",
        &mut bill,
    )
    .await;
    s3.send(Method::PUT, "/costs/first-0", &[], &[("if-none-match", "*")], "")
        .await
        .expect(412);
    bill.check("PUT that is refused before its body is read").await;
    for node in 0..3 {
        for path in ["/health", "/health/ready", "/metrics"] {
            assert_eq!(cluster.node(node).status_of(path).await, Some(200));
        }
        cluster.node(node).admin(&["backends", "list"]).await.unwrap();
    }
    bill.check("health, metrics, `admin backends list`").await;
    assert!(cluster.node_mut(follower).stop().await.success());
    bill.check("the end of an epoch").await;
    bill.silence().await;
    bill.check("a cluster without traffic, once its ended epochs are swept")
        .await;
    assert_eq!(bill.checked, table().into_keys().collect());

    cluster.node_mut(follower).run();
    cluster.node_mut(follower).ready().await;
    cluster.assert_no_orphans().await;
}

async fn object(s3: &Client, length: usize, bill: &mut Bill<'_>) {
    let path = "/costs/object";
    s3.put(path, vec![1; length]).await.expect(200);
    bill.check("PUT").await;
    assert_eq!(s3.get(path).await.expect(200).body.len(), length);
    bill.check("GET, whole or a range").await;
    s3.send(Method::GET, path, &[], &[("range", "bytes=-100")], "")
        .await
        .expect(206);
    bill.check("GET, whole or a range").await;
    s3.head(path).await.expect(200);
    assert!(s3.list("costs").await.contains(&"object".to_owned()));
    bill.check("HEAD, LIST").await;
    s3.send(Method::GET, path, &[], &[("if-none-match", "*")], "")
        .await
        .expect(304);
    s3.get("/costs/missing").await.expect(404);
    bill.check("GET that is answered with 304 or 404").await;
    s3.delete(path).await.expect(204);
    bill.check("DELETE").await;
}

async fn successive_ranges(s3: &Client, reader: &Client, bill: &mut Bill<'_>) {
    const RANGE: usize = 128 << 10;
    let path = "/costs/scanned";
    let body = cluster_tests_kit::data::random_bytes(1, 8 << 20);
    s3.put(path, body.clone()).await.expect(200);
    bill.check("PUT").await;
    for (index, expected) in body.chunks(RANGE).enumerate() {
        let range = format!("bytes={}-{}", index * RANGE, (index + 1) * RANGE - 1);
        let response = reader
            .send(Method::GET, path, &[], &[("range", &*range)], "")
            .await;
        assert!(response.expect(206).body == expected, "{range}");
    }
    bill.check("GETs of an object of 8 MiB in 64 successive ranges")
        .await;
    s3.delete(path).await.expect(204);
    bill.check("DELETE").await;
}

async fn parallel_put(s3: &Client, bill: &mut Bill<'_>) {
    const HALF: usize = 12 << 20;
    let path = "/costs/cut";
    let body = cluster_tests_kit::data::random_bytes(2, 2 * HALF);
    s3.put(path, body.clone()).await.expect(200);
    bill.check("PUT of 24 MiB").await;
    for (index, half) in body.chunks(HALF).enumerate() {
        let range = format!("bytes={}-{}", index * HALF, (index + 1) * HALF - 1);
        let response = s3.send(Method::GET, path, &[], &[("range", &*range)], "").await;
        assert!(response.expect(206).body == half, "{range}");
        bill.check("GET of one half of a PUT of 24 MiB").await;
    }
    s3.delete(path).await.expect(204);
    bill.check("DELETE of a PUT of 24 MiB").await;
}

async fn upload(s3: &Client, parts: [usize; 2], get_row: &'static str, bill: &mut Bill<'_>) {
    let path = "/costs/parts";
    let begun = s3.send(Method::POST, path, &[("uploads", "")], &[], "").await;
    let id = begun.expect(200).element("UploadId").unwrap();
    bill.check("CreateMultipartUpload").await;
    let mut listed = String::new();
    for (number, length) in ["1", "2"].into_iter().zip(parts) {
        let query = [("partNumber", number), ("uploadId", &*id)];
        let part = s3
            .send(Method::PUT, path, &query, &[], vec![2; length])
            .await
            .expect(200);
        listed += &format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>",
            part.header("etag").unwrap()
        );
        bill.check("UploadPart").await;
    }
    let list = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
    s3.send(Method::POST, path, &[("uploadId", &*id)], &[], list)
        .await
        .expect(200);
    bill.check("CompleteMultipartUpload").await;
    s3.get(path).await.expect(200);
    bill.check(get_row).await;
    s3.delete(path).await.expect(204);
    bill.check("DELETE of an object of two parts").await;
}
