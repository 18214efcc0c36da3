//! The rows of `holdfast admin`, and the S3 requests that need a command first.

use std::time::Duration;

use super::Content;
use super::console::DELETED_FOLDER;
use super::s3::{self, KMS_KEY, OBJECTS, Tree};
use super::site::{COMPRESSED, Site, WEBSITE_DOMAIN, wait_until};
use super::timings::{Timed, Timings, stopwatch};
use crate::cluster::http::HttpClient;
use crate::servers::output;
use crate::suite::SuiteError;

/// Each [`Tree`] gets a snapshot of this name.
pub(super) const SNAPSHOT: &str = "filled";
pub(super) const USER: &str = "user-0";
const WEBSITE: &str = "website";
const ERASURE_CLASS: &str = "GLACIER_IR";
/// Smaller objects stay replicated.
const ERASURE_MIN_BYTES: usize = 4 << 20;
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::objects/*"}]}"#;

/// Commands that only read, and need no argument.
const REPORTS: [&str; 12] = [
    "buckets list",
    "buckets history show",
    "backends list",
    "backends usage",
    "backends cache",
    "backends garbage",
    "classes list",
    "jobs",
    "keys list",
    "keys inventory",
    "access users list",
    "cluster settings show",
];

/// Runs `command arguments` once.
pub(super) fn once(site: &Site, command: &str, arguments: &str, size: &str, timings: &mut Timings) {
    timings.once(&format!("CLI: {command}"), size, || {
        site.time(&format!("{command} {arguments}"))
    });
}

/// Repeats `command arguments`, with the number of the run in place of each `#`.
fn repeat(site: &Site, command: &str, arguments: &str, size: &str, timings: &mut Timings) {
    timings.repeat(&format!("CLI: {command}"), size, |run| {
        site.time(&format!("{command} {}", arguments.replace('#', &run.to_string())))
    });
}

/// The commands that have no size. They also prepare later rows.
pub(super) fn time_settings(site: &Site, timings: &mut Timings) -> Result<(), SuiteError> {
    site.write_file("policy.json", POLICY)?;
    site.s3().create(WEBSITE)?;
    site.s3().create(COMPRESSED)?;
    repeat(site, "access users create", "user-# --with-key", "", timings);
    repeat(site, "access groups create", "group-#", "", timings);
    repeat(site, "access policies put", "policy-# policy.json", "", timings);
    once(
        site,
        "access policies attach",
        &format!("policy-0 --user {USER}"),
        "",
        timings,
    );
    repeat(
        site,
        "access explain",
        &format!("GetObject {OBJECTS}/first --user {USER}"),
        "",
        timings,
    );
    once(site, "keys named create", KMS_KEY, "", timings);
    once(
        site,
        "keys named grant",
        &format!("{KMS_KEY} --bucket {OBJECTS}"),
        "",
        timings,
    );
    repeat(site, "keys named rotate", KMS_KEY, "", timings);
    once(site, "buckets website publish", WEBSITE, "", timings);
    let class = format!(
        "{ERASURE_CLASS} --erasure 2+1 --backends {} --yes",
        site.backends.join(",")
    );
    once(site, "classes set", &class, "", timings);
    repeat(site, "backups recovery-kit", "kit-#", "", timings);
    Ok(())
}

pub(super) fn time_objects(site: &Site, content: &Content, timings: &mut Timings) {
    let object = format!("{OBJECTS} {}", s3::original(content));
    repeat(site, "buckets object stat", &object, content.size, timings);
    repeat(site, "buckets object verify", &object, content.size, timings);
    let text = Content {
        size: content.size,
        bytes: log_lines(content.bytes.len()),
    };
    s3::time_round_trip(&site.s3().bucket(COMPRESSED), "compressed", &[], &text, timings);
    time_website(site, content, timings);
    if content.bytes.len() >= ERASURE_MIN_BYTES {
        time_erasure_coding(site, content, timings);
    }
}

fn log_lines(length: usize) -> Vec<u8> {
    let lines =
        (0_u64..).map(|number| format!("request={number} status=200 bytes={}\n", number * number % 9_973));
    lines.flat_map(String::into_bytes).take(length).collect()
}

fn time_website(site: &Site, content: &Content, timings: &mut Timings) {
    let bucket = site.s3().bucket(WEBSITE);
    let browser = HttpClient::new(site.website);
    timings.repeat("Website: GET", content.size, |run| {
        let key = s3::key(content, "page", run);
        bucket.put(&key, &content.bytes)?;
        let head = format!("GET /{key} HTTP/1.1\r\nHost: {WEBSITE}.{WEBSITE_DOMAIN}\r\n\r\n");
        let response = browser.exchange(&head, b"")?;
        if response.body != content.bytes {
            let failure = response.failure().unwrap_or_else(|| "the wrong bytes".to_owned());
            return Err(SuiteError::Invalid(format!("the website returned {failure}")));
        }
        Ok(response.took)
    });
}

fn time_erasure_coding(site: &Site, content: &Content, timings: &mut Timings) {
    let bucket = site.s3().bucket(OBJECTS);
    let key = s3::key(content, "coded", 0);
    let is_encoded = || -> Result<bool, SuiteError> {
        let listed = site.admin("classes list")?;
        let mut classes = listed["classes"].as_array().into_iter().flatten();
        Ok(classes.any(|class| class["usage"]["coded_blobs"] == 1))
    };
    let encoded = timings.repeat_at_most(1, "Job: PUT until erasure-coded", content.size, |_| {
        stopwatch(|| {
            s3::put_with(
                &bucket,
                &key,
                &[("x-amz-storage-class", ERASURE_CLASS)],
                &content.bytes,
            )?;
            site.admin("jobs run replicate")?;
            wait_until("the object is encoded", Duration::from_millis(200), is_encoded)
        })
    });
    timings.repeat_at_most(encoded, "S3: GET, erasure-coded", content.size, |_| {
        bucket.get(&key, &content.bytes)
    });
}

pub(super) fn time_bucket(site: &Site, tree: &Tree, timings: &mut Timings) {
    let Tree { size, count, .. } = tree;
    let bucket = tree.bucket.bucket.as_str();
    timings.repeat("CLI: status", size, |_| time_status(site));
    for command in REPORTS {
        repeat(site, command, "", size, timings);
    }
    repeat(site, "buckets show", bucket, size, timings);
    repeat(
        site,
        "buckets expiring",
        &format!("{bucket} --in-days 40"),
        size,
        timings,
    );
    repeat(
        site,
        "classes preview",
        &format!("{bucket} --to {ERASURE_CLASS}"),
        size,
        timings,
    );
    repeat(
        site,
        "backends use --dry-run",
        &site.backends[1..].join(" "),
        size,
        timings,
    );
    repeat(site, "backends rebalance --dry-run", "", size, timings);
    once(
        site,
        "cluster support-bundle",
        &format!("bundle-{count}"),
        size,
        timings,
    );

    timings.once("CLI: keys rotate", size, || {
        let (rotated, took) = site.run(&format!("keys rotate {bucket}"))?;
        let mut keys = rotated.as_array().into_iter().flatten();
        if !keys
            .any(|key| key["bucket"] == bucket && key["data_keys"] == *count && key["stale_data_keys"] == 0)
        {
            return Err(SuiteError::Invalid(format!(
                "not all data keys are rewrapped: {rotated}"
            )));
        }
        Ok(took)
    });
    once(site, "backups create", &format!("backup-{count}"), size, timings);
    timings.once("CLI: restore --dry-run", size, || {
        stopwatch(|| {
            Ok(output(
                &mut site.command(&format!("restore --dry-run backup-{count}")),
            )?)
        })
    });
    once(
        site,
        "snapshots create",
        &format!("{bucket} {SNAPSHOT}"),
        size,
        timings,
    );
    let alias = site.s3().bucket(&format!("{bucket}--{SNAPSHOT}-s3alias"));
    timings.repeat("S3: list a page of a snapshot", size, |_| tree.list_page(&alias));
}

/// Exit code 1 only means that the report lists a problem.
fn time_status(site: &Site) -> Timed {
    stopwatch(|| {
        let done = site.command("admin --json status").output()?;
        if !matches!(done.status.code(), Some(0 | 1)) || done.stdout.is_empty() {
            return Err(SuiteError::Invalid(
                String::from_utf8_lossy(&done.stderr).into_owned(),
            ));
        }
        Ok(())
    })
}

/// Deletes a quarter of the keys through S3, and brings them back.
pub(super) fn time_undelete(site: &Site, tree: &Tree, timings: &mut Timings) {
    let bucket = tree.bucket.bucket.as_str();
    // `--at` means the start of its second, which must be after the last PUT.
    std::thread::sleep(Duration::from_secs(1));
    let at = jiff::Timestamp::now();
    tree.time_deletes(timings);
    let size = tree.deleted_size();
    repeat(site, "buckets history changes", bucket, &size, timings);
    repeat(
        site,
        "undelete --dry-run",
        &format!("{bucket} --at {at}"),
        &size,
        timings,
    );
    timings.once("CLI: undelete", &size, || {
        let took = site.time(&format!("undelete {bucket} --at {at} --yes"))?;
        tree.check_folder(0)?;
        Ok(took)
    });
}

/// Brings back the folder that the console has deleted.
pub(super) fn time_snapshot_restore(site: &Site, tree: &Tree, timings: &mut Timings) {
    timings.once("CLI: snapshots restore, one folder missing", &tree.size, || {
        let took = site.time(&format!(
            "snapshots restore {} {SNAPSHOT} --yes",
            tree.bucket.bucket
        ))?;
        tree.check_folder(DELETED_FOLDER)?;
        Ok(took)
    });
}

pub(super) fn time_master_key(site: &Site, timings: &mut Timings) {
    once(site, "keys rotate-master", "--kit rotated-kit --yes", "", timings);
}
