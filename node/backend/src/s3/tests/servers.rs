//! Runs the conformance suite against third-party S3 servers and the provider double, and writes the matrix in
//! `docs/reference/backends.md`.

use std::net::SocketAddr;
use std::time::Instant;

use cluster_tests_provider::{Dialect, Double, RealServer, ServerKind};

use super::dialects::open_double;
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
        "MinIO",
        "each_target_of_a_batch_has_its_own_outcome",
        "It returns NoSuchVersion for a version in an unversioned bucket, which counts as deleted.",
    ),
    (
        "MinIO",
        "a_reader_never_sees_a_part_of_a_put",
        "It locks a key during a conditional PUT, so the read waits for the upload.",
    ),
    (
        "MinIO",
        "incomplete_puts_are_listed_once_by_pages_of_any_size",
        "It locks a key during a conditional PUT, so a second PUT waits for the first.",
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

/// A server under test.
struct Server {
    title: String,
    /// Its bucket and key; `None` for `s3s-fs`, which is started anew for each check.
    remote: Option<(S3Options, AccessKey)>,
    /// The double in front of `s3s-fs`.
    dialect: Dialect,
    /// Whether to run the check with 10,000 keys, which takes longer than all others together.
    many_keys: bool,
}

impl Server {
    fn linked(dialect: Dialect) -> Self {
        Self {
            title: "s3s-fs 0.17".to_owned(),
            remote: None,
            dialect,
            many_keys: dialect == Dialect::Plain,
        }
    }

    /// A real server at `address`, which may be that of a proxy.
    fn real(kind: ServerKind, address: SocketAddr) -> Self {
        let title = match kind {
            ServerKind::Minio => "MinIO",
            ServerKind::MinioVersioned => "MinIO, versioned",
            ServerKind::MinioEncrypted => "MinIO, SSE-S3",
            ServerKind::MinioObjectLock => "MinIO, Object Lock",
            ServerKind::MinioRetention => "MinIO, default retention",
            ServerKind::Garage => "Garage",
        };
        let key = AccessKey::new(RealServer::ACCESS_KEY, RealServer::SECRET_KEY);
        Self {
            title: title.to_owned(),
            remote: Some((options(&format!("http://{address}")), key)),
            dialect: Dialect::Plain,
            many_keys: matches!(kind, ServerKind::Minio | ServerKind::Garage),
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
            dialect: Dialect::Plain,
            many_keys: !title.starts_with("moto"),
        }
    }

    async fn fixture(&self) -> (Findings, Fixture) {
        let Some((options, key)) = &self.remote else {
            // Hosted providers are reached over TLS, where payloads are unsigned by default.
            let payload = if self.dialect == Dialect::Plain {
                Payload::Signed
            } else {
                Payload::Unsigned
            };
            let (backend, provider) = open_double(self.dialect, payload).await;
            let findings = backend.probe().await.unwrap().unwrap();
            return (findings, Fixture::new(backend).keeping(provider));
        };
        let backend = S3Backend::open(backend_name(), options.clone(), key.clone().into(), PATIENCE)
            .await
            .unwrap();
        if self.title.starts_with("moto") {
            remove_earlier_checks(&backend).await;
        }
        (backend.probe().await.unwrap().unwrap(), Fixture::new(backend))
    }

    /// The checks that it is put to. Those with many keys come last: moto goes through all keys of its bucket for each
    /// page, and would take minutes for ten thousand.
    fn checks(&self) -> Vec<Check> {
        let mut checks = CHECKS.to_vec();
        checks.retain(|(name, _)| self.many_keys || !name.starts_with("ten_thousand"));
        checks.sort_by_key(|(name, _)| name.contains("thousand"));
        checks
    }

    /// The names of the `checks` that it fails.
    async fn failures(&self, checks: Vec<Check>) -> Vec<&'static str> {
        let mut failed = Vec::new();
        for (name, check) in checks {
            let begun = Instant::now();
            let run = tokio::time::timeout(CHECK_LIMIT, check(self.fixture().await.1));
            let passed = matches!(tokio::spawn(run).await, Ok(Ok(())));
            println!("{}: {name}: passed {passed}, {:.1?}", self.title, begun.elapsed());
            failed.extend((!passed).then_some(name));
        }
        failed
    }

    /// Runs every check except its known deviations.
    async fn assert_conforms(&self) {
        let mut checks = self.checks();
        checks.retain(|(name, _)| !self.deviates(name));
        let failed = Box::pin(self.failures(checks)).await;
        assert!(failed.is_empty(), "{failed:#?}");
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

async fn check_double(dialect: Dialect) {
    Server::linked(dialect).assert_conforms().await;
}

async fn check_real(kind: ServerKind) {
    if let Some(real) = RealServer::start(kind) {
        Server::real(kind, real.address()).assert_conforms().await;
    }
}

async fn check_proxied(dialect: Dialect, kind: ServerKind) {
    if let Some(real) = RealServer::start(kind) {
        let (anywhere, double) = ("127.0.0.1:0".parse().unwrap(), Arc::new(Double::new(dialect)));
        let proxy = Provider::forward(real.address(), anywhere, double).unwrap();
        Server::real(kind, proxy.address()).assert_conforms().await;
    }
}

macro_rules! suites {
    ($($name:ident: $suite:expr,)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            $suite.await;
        }
    )*};
}

suites! {
    s3s_fs_conforms: check_double(Dialect::Plain),
    aws_double_conforms: check_double(Dialect::Aws),
    r2_double_conforms: check_double(Dialect::R2),
    b2_double_conforms: check_double(Dialect::B2),
    oci_double_conforms: check_double(Dialect::Oci),
    gcs_double_conforms: check_double(Dialect::Gcs),
    hetzner_double_conforms: check_double(Dialect::Hetzner),
    wasabi_double_conforms: check_double(Dialect::Wasabi),
    // B2 buckets are always versioned, and `s3s-fs` has no versions.
    versioned_b2_double_conforms: check_proxied(Dialect::B2, ServerKind::MinioVersioned),
    minio_conforms: check_real(ServerKind::Minio),
    versioned_minio_conforms: check_real(ServerKind::MinioVersioned),
    encrypted_minio_conforms: check_real(ServerKind::MinioEncrypted),
    object_lock_minio_conforms: check_real(ServerKind::MinioObjectLock),
    garage_conforms: check_real(ServerKind::Garage),
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the servers that `make test-backends` starts"]
async fn the_compatibility_matrix_is_written() {
    let others = std::env::var("HOLDFAST_SERVERS").expect("HOLDFAST_SERVERS, one server a line");
    let (mut columns, mut unexplained) = (Vec::new(), Vec::new());
    let kinds = [ServerKind::Minio, ServerKind::MinioVersioned, ServerKind::Garage];
    let running: Vec<_> = kinds
        .into_iter()
        .filter_map(|kind| Some((kind, RealServer::start(kind)?)))
        .collect();
    for server in [Server::linked(Dialect::Plain)]
        .into_iter()
        .chain(
            running
                .iter()
                .map(|(kind, real)| Server::real(*kind, real.address())),
        )
        .chain(others.lines().map(Server::parse))
    {
        let findings = server.fixture().await.0;
        println!("{}: {findings:?}", server.title);
        let failed = server.failures(server.checks()).await;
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
