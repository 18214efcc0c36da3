//! Set-up and checks that NATS and Kafka share. Brokers keep their files on the node's machine.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use cluster_tests::machine::Machine;
use cluster_tests::{Client, tools};
use cluster_tests_kit::process::Process;

use super::{Change, Histories};

/// The password of the user `holdfast`.
pub(super) const PASSWORD: &str = "broker-password";

/// A file that `make test-all` installs in or beside the Python environment.
pub(super) fn installed_or_skip(test: &str, suffix: &str) -> Option<PathBuf> {
    let venv = std::env::var("HOLDFAST_VENV").unwrap_or_else(|_| "$HOLDFAST_VENV".to_owned());
    tools::find_or_skip(test, &format!("{venv}{suffix}"))
}

/// Writes `ca.crt`, `server.crt` and `server.key`.
pub(super) fn issue_certificate(machine: &Machine) {
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2";
    let ca = "-subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign";
    let server = "-subj /CN=server -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
                  -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
    for subject in [ca, server] {
        let words = request.split(' ').chain(subject.split(' '));
        tools::succeed(Command::new("openssl").current_dir(machine.path("")).args(words));
    }
}

/// Restarts the node with `ca.crt` as its trusted CA.
pub(super) async fn trust_certificate(machine: &mut Machine) {
    machine.process = None;
    let mut serve = machine.command("serve --config etc/config.yaml");
    serve.env("SSL_CERT_FILE", machine.path("ca.crt"));
    machine.process = Some(Process::spawn(&mut serve, &machine.path("log")).unwrap());
    machine.until_healthy().await;
}

/// The flags of `targets add` for a login over TLS.
pub(super) fn login(machine: &Machine, password: &str) -> String {
    let file = machine.path("secret");
    fs::write(&file, password).unwrap();
    format!("--tls --username holdfast --secret-file {}", file.display())
}

/// Asserts that `targets test` fails and names the cause.
#[track_caller]
pub(super) fn assert_refused(machine: &Machine, target: &str, cause: &str) {
    let said = machine.admin(&format!("settings targets test {target}"));
    assert!(
        said.code != 0 && said.words.to_lowercase().contains(cause),
        "{said:?}"
    );
    assert!(!said.words.contains(PASSWORD) && !machine.log().contains(PASSWORD));
}

/// Creates, overwrites and deletes ten keys.
pub(super) async fn change_objects(s3: &Client, prefix: &str) -> Histories {
    let mut histories = Histories::new();
    for number in 0..10 {
        let key = format!("{prefix}-{number}");
        let path = format!("/bucket/{key}");
        s3.put(&path, "1").await.expect(200);
        s3.put(&path, "22").await.expect(200);
        s3.delete(&path).await.expect(204);
        histories.insert(key, vec![Change::Put(1), Change::Put(2), Change::Delete]);
    }
    histories
}
