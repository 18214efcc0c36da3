//! Starting without a configuration file: `holdfast serve DIR` and the image's entry point.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use crate::support::{Manager, Running, free_address, holdfast, output};
use tempfile::TempDir;

const KEY: (&str, &str) = ("HOLDFAST_ACCESS_KEY", "someone");
const SECRET: (&str, &str) = ("HOLDFAST_SECRET_KEY", "canary-${of}-the-tests");

/// Returns the console's first page.
fn log_in(address: SocketAddr, key: &str) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--noproxy", "*", "--location", "--cookie", ""]);
    curl.args(["--data", &format!("access_key={key}&secret_key={}", SECRET.1)]);
    curl.arg(format!("http://{address}/ui/login"));
    String::from_utf8(curl.output().unwrap().stdout).unwrap()
}

#[test]
fn buckets_survive_a_restart() {
    let folder = TempDir::new().unwrap();
    let manager = Manager::in_folder(&folder);
    let metadata = folder.path().join("a$$b/metadata");
    let own = [KEY, SECRET, ("HOLDFAST_BUCKETS", "photos, minio")];
    let minio = [("MINIO_ROOT_USER", "other"), ("MINIO_ROOT_PASSWORD", SECRET.1)];
    for environment in [&own[..], &minio[..]] {
        let address = free_address();
        let mut command = holdfast(&["serve", "a$$b", "--address", &address.to_string()]);
        command
            .current_dir(&folder)
            .env("NOTIFY_SOCKET", folder.path().join("notify"));
        let mut running = Running::spawn(command.envs(environment.iter().copied()));
        manager.until("READY=1");
        let page = log_in(address, environment[0].1);
        assert!(page.contains(">admin role<"), "{page}");
        let (_, listed, errors) = output(&[
            "admin",
            "--data-dir",
            metadata.to_str().unwrap(),
            "buckets",
            "list",
        ]);
        assert!(
            listed.contains("photos") && listed.contains("minio"),
            "{listed}{errors}"
        );
        running.signal("TERM");
        let (code, _, log) = running.end();
        assert_eq!(code, Some(0), "{log}");
        assert!(!log.contains("canary"), "{log}");
    }
}

fn refusal(folder: &TempDir, environment: &[(&str, &str)]) -> String {
    let mut command = holdfast(&[
        "serve",
        folder.path().to_str().unwrap(),
        "--address",
        "127.0.0.1:0",
    ]);
    let (code, _, message) = Running::spawn(command.envs(environment.iter().copied())).end();
    assert_eq!(code, Some(1), "{message}");
    message
}

#[test]
fn errors_name_the_variable() {
    let folder = TempDir::new().unwrap();
    for (environment, expected) in [
        (vec![], "needs both HOLDFAST_ACCESS_KEY"),
        (vec![("MINIO_ROOT_USER", "someone")], "and MINIO_ROOT_PASSWORD"),
        (
            vec![KEY, (SECRET.0, "short")],
            "HOLDFAST_SECRET_KEY: must be at least",
        ),
        (
            vec![KEY, SECRET, ("HOLDFAST_BUCKETS", "good,x")],
            "HOLDFAST_BUCKETS[1]: is not a valid",
        ),
    ] {
        let message = refusal(&folder, &environment);
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_foreign_directory_is_untouched() {
    let folder = TempDir::new().unwrap();
    fs::create_dir(folder.path().join(".minio.sys")).unwrap();
    assert!(refusal(&folder, &[KEY, SECRET]).contains("empty directory"));
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
}

#[test]
fn the_image_chooses_its_mode() {
    let folder = TempDir::new().unwrap();
    let script = include_str!("../../../deploy/container/entrypoint")
        .replace("exec holdfast", "exec echo")
        .replace("/etc/", "");
    let chosen = |host: &str, arguments: &[&str]| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, "entrypoint"]).args(arguments);
        shell.current_dir(&folder).env("S3PROXY_HOST", host);
        String::from_utf8(shell.output().unwrap().stdout).unwrap()
    };
    assert_eq!(chosen("", &[]), "serve /var/lib/holdfast\n");
    assert_eq!(chosen("provider", &["version"]), "version\n");
    assert_eq!(chosen("provider", &[]), "serve --no-tls\n");
    fs::create_dir_all(folder.path().join("s3proxy/certs")).unwrap();
    assert_eq!(chosen("provider", &[]), "serve\n");
    fs::create_dir(folder.path().join("holdfast")).unwrap();
    fs::write(folder.path().join("holdfast/holdfast.yaml"), "").unwrap();
    assert_eq!(chosen("provider", &[]), "serve --config holdfast/holdfast.yaml\n");
}
