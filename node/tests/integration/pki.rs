//! End-to-end tests of `holdfast pki`, with OpenSSL verifying the certificates.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{mode, output};
use tempfile::TempDir;

/// Runs `holdfast pki`; standard output stays empty, whatever comes of it.
fn pki(arguments: &[&str]) -> (Option<i32>, String) {
    let all: Vec<_> = ["pki"].iter().chain(arguments).copied().collect();
    let (code, printed, words) = output(&all);
    assert_eq!(printed, "", "{arguments:?}");
    (code, words)
}

fn made(arguments: &[&str]) {
    let (code, words) = pki(arguments);
    assert_eq!(code, Some(0), "{arguments:?}: {words}");
}

/// What `openssl` says of files in a folder, and whether it was content.
fn openssl(folder: &Path, arguments: &[&str]) -> (bool, String) {
    let ran = Command::new("openssl")
        .args(arguments)
        .current_dir(folder)
        .output()
        .unwrap();
    let said = [ran.stdout, ran.stderr].concat();
    (ran.status.success(), String::from_utf8(said).unwrap())
}

fn text(folder: &TempDir) -> String {
    folder.path().join("pki").display().to_string()
}

#[test]
fn certificates_are_what_openssl_calls_valid_for_what_they_are_for() {
    let folder = TempDir::new().unwrap();
    let dir = text(&folder);
    made(&["init", "--dir", &dir, "--cluster", "blue"]);
    made(&[
        "issue",
        "node-1",
        "--dir",
        &dir,
        "--dns",
        "one.example.com",
        "--ip",
        "10.0.0.1",
        "--days",
        "30",
    ]);
    made(&["issue", "--admin", "--dir", &dir]);
    let pki = Path::new(&dir);
    let verify = |purpose: &str, host: &str, file: &str| {
        let arguments = [
            "verify",
            "-x509_strict",
            "-CAfile",
            "ca.crt",
            "-purpose",
            purpose,
            "-verify_hostname",
            host,
            file,
        ];
        openssl(pki, &arguments)
    };
    for host in ["peer.holdfast.internal", "one.example.com"] {
        for purpose in ["sslserver", "sslclient"] {
            let (valid, said) = verify(purpose, host, "node-1.crt");
            assert!(valid, "{said}");
        }
    }
    let (valid, said) = verify("sslserver", "elsewhere.example.com", "node-1.crt");
    assert!(!valid && said.contains("hostname mismatch"), "{said}");
    let admin = |purpose: &str| {
        openssl(
            pki,
            &[
                "verify",
                "-x509_strict",
                "-CAfile",
                "ca.crt",
                "-purpose",
                purpose,
                "admin.crt",
            ],
        )
    };
    let (valid, said) = admin("sslclient");
    assert!(valid, "{said}");
    let (valid, said) = admin("sslserver");
    assert!(
        !valid && said.contains("unsuitable certificate purpose"),
        "{said}"
    );
    for (file, uri) in [("node-1.crt", "peer/node-1"), ("admin.crt", "admin/admin")] {
        let (_, said) = openssl(pki, &["x509", "-in", file, "-noout", "-ext", "subjectAltName"]);
        assert!(said.contains(&format!("URI:holdfast://{uri}")), "{said}");
    }
    let (valid, said) = openssl(pki, &["pkey", "-in", "node-1.key", "-noout", "-text"]);
    assert!(valid && said.contains("P-256"), "{said}");
    // For 30 days and not for 31.
    for (days, expected) in [(29, true), (31, false)] {
        let seconds = (days * 86_400).to_string();
        let (valid, said) = openssl(
            pki,
            &["x509", "-in", "node-1.crt", "-noout", "-checkend", &seconds],
        );
        assert_eq!(valid, expected, "{said}");
    }
}

#[test]
fn what_was_made_and_where_goes_to_standard_error() {
    let folder = TempDir::new().unwrap();
    let dir = text(&folder);
    let (code, words) = pki(&["init", "--dir", &dir]);
    assert_eq!(code, Some(0));
    assert_eq!(
        words,
        format!(
            "holdfast: created {dir}/ca.crt, {dir}/ca.key and {dir}/cluster.secret\n\
             holdfast: keep the CA key off the nodes; copy the other two files to every node\n"
        )
    );
    let out = folder.path().join("out").display().to_string();
    let (code, words) = pki(&["issue", "node-1", "--dir", &dir, "--out", &out]);
    assert_eq!(code, Some(0));
    assert!(
        words.starts_with(&format!(
            "holdfast: created {out}/node-1.crt and {out}/node-1.key, valid until 2"
        )),
        "{words}"
    );
    for (file, expected) in [
        ("pki/ca.key", 0o600),
        ("pki/cluster.secret", 0o600),
        ("out/node-1.key", 0o600),
        ("out/node-1.crt", 0o644),
        ("pki", 0o700),
    ] {
        assert_eq!(mode(&folder.path().join(file)), expected, "{file}");
    }
    assert_eq!(
        fs::read_dir(&out).unwrap().count(),
        2,
        "something was left behind"
    );
}

#[test]
fn what_is_there_is_kept_and_the_refusal_says_so() {
    let folder = TempDir::new().unwrap();
    let dir = text(&folder);
    made(&["init", "--dir", &dir]);
    made(&["issue", "node-1", "--dir", &dir]);
    let before = fs::read(folder.path().join("pki/node-1.key")).unwrap();
    for (arguments, told) in [
        (
            &["init", "--dir", &dir][..],
            format!("holdfast: {dir}/ca.crt already exists; nothing was changed\n"),
        ),
        (
            &["issue", "node-1", "--dir", &dir],
            format!(
                "holdfast: {dir}/node-1.crt already exists; nothing was changed (use --force to replace it)\n"
            ),
        ),
    ] {
        assert_eq!(pki(arguments), (Some(1), told));
    }
    assert_eq!(fs::read(folder.path().join("pki/node-1.key")).unwrap(), before);
    made(&["issue", "node-1", "--dir", &dir, "--force"]);
    assert_ne!(fs::read(folder.path().join("pki/node-1.key")).unwrap(), before);
}

#[test]
fn a_wrong_command_line_ends_with_2_and_makes_nothing() {
    let folder = TempDir::new().unwrap();
    let dir = text(&folder);
    for arguments in [
        &[][..],
        &["issue"],
        &["issue", "a/b"],
        &["issue", "../ca"],
        &["issue", "-x"],
        &["issue", "node-1", "--days", "0"],
        &["issue", "node-1", "--days", "4000"],
        &["issue", "node-1", "--dns", "http://x"],
        &["issue", "node-1", "--ip", "300.1.1.1"],
        &["issue", "--admin", "--dns", "x"],
        &["init", "--cluster", "a b"],
    ] {
        let arguments: Vec<_> = arguments
            .iter()
            .copied()
            .chain(if arguments.is_empty() {
                vec![]
            } else {
                vec!["--dir", &*dir]
            })
            .collect();
        assert_eq!(pki(&arguments).0, Some(2), "{arguments:?}");
    }
    assert_eq!(
        fs::read_dir(folder.path()).unwrap().count(),
        0,
        "something was made"
    );
}
