//! Runs the pytest files of `tests/clients/e2e`.

use std::time::Duration;

use cluster_tests::node::binary;
use cluster_tests::tools::{command, find_or_skip, succeed_within};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/e2e");
const STS_FILES: &str = "test_sts.py or test_web_identity.py";

fn pytest(test: &str, selection: &str) {
    let Some(pytest) = find_or_skip(test, "playwright").and(find_or_skip(test, "pytest")) else {
        return;
    };
    let home = tempfile::tempdir().unwrap();
    let mut run = command(&pytest, home.path());
    run.env("PYTHONDONTWRITEBYTECODE", "1");
    run.args([DIRECTORY, "--patience=60", "-k", selection]);
    run.arg(format!("--holdfast={}", binary().display()));
    succeed_within(&mut run, Duration::from_secs(1500));
}

#[test]
fn temporary_credentials() {
    pytest("temporary_credentials", STS_FILES);
}

#[test]
fn access_as_code() {
    pytest("access_as_code", "test_iam.py");
}

#[test]
fn ways_to_install() {
    pytest("ways_to_install", "test_installs.py");
}

#[test]
fn procedures_of_the_manual() {
    pytest("procedures_of_the_manual", "test_procedures.py");
}

#[test]
fn console_forms_and_sign_on() {
    pytest(
        "console_forms_and_sign_on",
        &format!("not ({STS_FILES} or test_iam.py or test_installs.py or test_procedures.py)"),
    );
}
