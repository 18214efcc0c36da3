//! Runs the conformance suite against third-party S3 servers and checks the matrix in `docs/reference/backends.md`.

use std::time::Instant;

use super::*;
use crate::conformance::{CHECKS, Check, Fixture};

/// Longer than the slowest server takes for ten thousand keys on a busy machine.
const CHECK_LIMIT: Duration = Duration::from_secs(1_800);
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/backends.md");
const MARK: &str = "<!-- Written by `make test-backends` from here on. -->\n";

/// Server, check, and the trait of the server for which it fails that check, always or when it loses a race.
const DEVIATIONS: &[(&str, &str, &str)] = &[
    (
        "s3s-fs",
        "of_racing_creates_exactly_one_wins",
        "It decides the condition before it reads the body.",
    ),
    (
        "s3s-fs",
        "what_others_lie_under_is_not_found",
        "It answers 500 for a key that is a folder on its disk.",
    ),
    (
        "s3s-fs",
        "what_stays_is_listed_once_while_other_keys_come_and_go",
        "It answers 500 when a file goes while it lists.",
    ),
    (
        "moto",
        "each_target_of_a_batch_has_its_own_outcome",
        "It answers success for a version in a bucket that keeps none.",
    ),
    (
        "moto",
        "a_replacement_is_seen_old_or_new_and_never_mixed",
        "It answers 500 when a key is replaced while it is read.",
    ),
    (
        "moto",
        "what_stays_is_listed_once_while_other_keys_come_and_go",
        "It answers 500 when a key goes while it lists.",
    ),
];

/// A server, by name and version.
struct Server {
    title: String,
    /// Its bucket and key; `None` for `s3s-fs`, which is started anew for each check.
    remote: Option<(S3Options, AccessKey)>,
}

impl Server {
    fn linked() -> Self {
        Self {
            title: "s3s-fs 0.14".to_owned(),
            remote: None,
        }
    }

    /// From `ENDPOINT BUCKET ACCESS_KEY SECRET TITLE`.
    fn parse(line: &str) -> Self {
        let [endpoint, bucket, access_key, secret, title] = line.splitn(5, ' ').collect::<Vec<_>>()[..]
        else {
            panic!("{line:?} names no server");
        };
        let options = S3Options {
            bucket: bucket.to_owned(),
            ..options(endpoint)
        };
        Self {
            title: title.to_owned(),
            remote: Some((options, AccessKey::new(access_key, secret))),
        }
    }

    async fn fixture(&self) -> (Findings, Fixture) {
        let Some((options, key)) = &self.remote else {
            let rig = Rig::new().await;
            return (
                rig.probe().await,
                Fixture::new(rig.backend).keeping((rig.provider, rig._root)),
            );
        };
        let backend = S3Backend::open(backend_name(), options.clone(), key.clone().into(), PATIENCE)
            .await
            .unwrap();
        remove_earlier_checks(&backend).await;
        (backend.probe().await.unwrap().unwrap(), Fixture::new(backend))
    }

    /// The checks that it is put to. Those with many keys come last: moto goes through all keys of its bucket for each
    /// page, and would take minutes for ten thousand.
    fn checks(&self) -> Vec<Check> {
        let mut checks = CHECKS.to_vec();
        checks.retain(|(name, _)| !(self.title.starts_with("moto") && name.starts_with("ten_thousand")));
        checks.sort_by_key(|(name, _)| name.contains("thousand"));
        checks
    }

    /// The checks that it fails.
    async fn failures(&self) -> Vec<&'static str> {
        let mut failed = Vec::new();
        for (name, check) in self.checks() {
            let begun = Instant::now();
            let run = tokio::time::timeout(CHECK_LIMIT, check(self.fixture().await.1));
            let passed = matches!(tokio::spawn(run).await, Ok(Ok(())));
            println!("{}: {name}: passed {passed}, {:.1?}", self.title, begun.elapsed());
            failed.extend((!passed).then_some(name));
        }
        failed
    }

    fn deviates(&self, check: &str) -> bool {
        DEVIATIONS
            .iter()
            .any(|(server, known, _)| self.title.starts_with(server) && *known == check)
    }
}

/// moto's memory grows with what lies in a bucket that is listed, by gigabytes over a run.
async fn remove_earlier_checks(backend: &S3Backend) {
    let request = ListRequest::first(Listing::Versions, KeyPrefix::root());
    loop {
        let page = backend.list(&request).await.unwrap();
        let ours = page
            .entries
            .iter()
            .filter(|entry| entry.key.starts_with("check-"));
        let targets: Vec<_> = ours.map(|entry| entry.target().unwrap()).collect();
        for outcome in backend.delete(&targets).await.unwrap() {
            outcome.unwrap();
        }
        if page.next.is_none() || targets.is_empty() {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s3s_fs_passes_the_conformance_suite_but_for_its_known_deviations() {
    let server = Server::linked();
    let mut failed = server.failures().await;
    failed.retain(|check| !server.deviates(check));
    assert!(failed.is_empty(), "{failed:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the servers that `make test-backends` starts"]
async fn the_compatibility_matrix_is_written() {
    let others = std::env::var("HOLDFAST_SERVERS").expect("HOLDFAST_SERVERS, one server a line");
    let (mut columns, mut unexplained) = (Vec::new(), Vec::new());
    for server in [Server::linked()]
        .into_iter()
        .chain(others.lines().map(Server::parse))
    {
        let findings = server.fixture().await.0;
        println!("{}: {findings:?}", server.title);
        let failed = server.failures().await;
        columns.push(column(&server, &findings, &failed));
        let failed = failed.iter().filter(|check| !server.deviates(check));
        unexplained.extend(failed.map(|check| format!("{}: {check}", server.title)));
    }
    let page = std::fs::read_to_string(PAGE).unwrap();
    let mut page = format!("{}{MARK}\n", page.split_once(MARK).unwrap().0);
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|column| column[row].1.as_str()).collect();
        page += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    page += "\n| Server | Check that it may fail | Why |\n| --- | --- | --- |\n";
    for (server, check, why) in DEVIATIONS {
        page += &format!("| {server} | {} | {why} |\n", check.replace('_', " "));
    }
    std::fs::write(PAGE, page).unwrap();
    assert!(unexplained.is_empty(), "{unexplained:#?}");
}

fn column(server: &Server, found: &Findings, failed: &[&str]) -> Vec<(&'static str, String)> {
    let yes = |holds: bool| if holds { "yes" } else { "no" }.to_owned();
    let checks = server.checks().len();
    let failures: Vec<_> = failed.iter().map(|check| check.replace('_', " ")).collect();
    vec![
        ("", server.title.clone()),
        ("---", "---".to_owned()),
        ("Conditional PUT", yes(found.create == CreateSupport::Refused)),
        ("CRC64-NVME", found.checksums.to_string()),
        ("ETag is the MD5", yes(found.etag_is_md5)),
        ("Server-side copy", yes(found.copies)),
        ("Lists by key", yes(found.order == ListOrder::ByKey)),
        (
            "Largest PUT",
            found
                .largest_put
                .map_or("not told".to_owned(), |bytes| format!("{} MiB", bytes >> 20)),
        ),
        ("Versioning", found.versioning.to_string()),
        ("Tells its time", yes(found.clock_offset.is_some())),
        (
            "Checks passed",
            format!("{} of {}", checks - failed.len(), checks),
        ),
        ("Checks failed", failures.join("; ")),
    ]
}
