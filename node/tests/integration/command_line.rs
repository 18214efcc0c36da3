//! End-to-end tests of the command line: messages and exit codes.

use std::fs;

use crate::support::{Manager, Running, file, holdfast, output, served};
use tempfile::TempDir;

/// A whole configuration, on a folder that everybody has and nobody may write to.
const WHOLE: &str = "\
backends: [{name: disk, type: fs, path: /usr}]
users: [{access_key: someone, secret_key: canary-of-the-tests, allowed_buckets: ['*']}]
";
/// What `config check` says about a minimal file.
const NOTE: &str =
    "holdfast: note: protection that is off: encryption (set encryption.enabled and a master key)\n";

#[test]
fn version_and_a_good_configuration_go_to_standard_output() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, WHOLE);
    for version in ["version", "--version", "-V"] {
        assert_eq!(
            output(&[version]),
            (
                Some(0),
                format!("holdfast {}\n", env!("CARGO_PKG_VERSION")),
                String::new()
            )
        );
    }
    for named in [&[&*path][..], &["--config", &path], &["-config", &path]] {
        let arguments: Vec<_> = ["config", "check"].iter().chain(named).copied().collect();
        assert_eq!(output(&arguments), (Some(0), "ok\n".to_owned(), NOTE.to_owned()));
    }
    let (code, printed, words) = output(&["config", "print", &path]);
    assert_eq!((code, words.as_str()), (Some(0), ""));
    assert!(
        printed.starts_with("server:\n  listen_addr: \"0.0.0.0:9000\"\n"),
        "{printed}"
    );
    assert!(
        printed.contains("secret_access_key: \"<secret>\"") && !printed.contains("canary"),
        "{printed}"
    );
}

#[test]
fn every_problem_of_a_configuration_is_named_and_nothing_starts() {
    let folder = TempDir::new().unwrap();
    let path = file(
        &folder,
        "server: {listen_adr: x, listen_addr: '127.0.0.1:0'}\ndata_dir: here\nredis: {address: y}\n",
    );
    let expected = "\
holdfast: server.listen_adr: is not a known key; did you mean listen_addr?
holdfast: data_dir: \"here\" is invalid: expected an absolute path
holdfast: backends: is required
holdfast: warning: redis: has no effect: Holdfast uses no Redis; nodes share usage counters through the Raft log
";
    for arguments in [
        &["config", "check", &path][..],
        &["config", "print", &path],
        &["serve", "--config", &path],
        &["serve", "-config", &path],
        &["-config", &path],
        &["--config", &path],
    ] {
        let expected = if arguments[0] == "config" {
            expected.to_owned()
        } else {
            expected.replace("\"here\"", "<omitted>")
                + "holdfast: warning: the omitted text may be secret; `holdfast config check FILE` shows it\n"
        };
        assert_eq!(
            output(arguments),
            (Some(1), String::new(), expected),
            "{arguments:?}"
        );
    }
    assert_eq!(
        fs::read_dir(folder.path()).unwrap().count(),
        1,
        "something was made"
    );
}

#[test]
fn warnings_go_to_standard_error_and_a_missing_file_is_refused() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, &format!("{WHOLE}cache: {{ttl: 5m}}\n"));
    let (code, printed, words) = output(&["config", "check", &path]);
    assert_eq!((code, printed.as_str()), (Some(0), "ok\n"));
    assert_eq!(
        words.strip_suffix(NOTE).unwrap(),
        "holdfast: warning: cache.ttl: has no effect: cached data is never stale, so it stays until it is evicted\n"
    );
    let (code, _, words) = output(&["serve", "--config", "/nowhere/holdfast.yaml"]);
    assert_eq!(code, Some(1));
    assert!(
        words.contains("/nowhere/holdfast.yaml") && words.contains("No such file"),
        "{words}"
    );
}

#[test]
fn a_wrong_command_line_ends_with_2() {
    for arguments in [
        &["serve"][..],
        &[],
        &["frobnicate"],
        &["-config"],
        &["config", "check"],
        &["demo", "--access-key", "only-half"],
        &["demo", "--nodes", "0"],
        &["demo", "--backends", "0"],
        &["demo", "--port", "65536"],
    ] {
        assert_eq!(output(arguments).0, Some(2), "{arguments:?}");
    }
}

#[test]
fn secrets_in_the_environment_do_not_show_in_the_help() {
    let help = holdfast(&["demo", "--help"])
        .env("HOLDFAST_DEMO_ACCESS_KEY", "canary-access")
        .env("HOLDFAST_DEMO_SECRET_KEY", "canary-secret")
        .output()
        .unwrap();
    let text = String::from_utf8(help.stdout).unwrap();
    assert!(
        text.contains("HOLDFAST_DEMO_SECRET_KEY") && !text.contains("canary-secret"),
        "{text}"
    );
}

#[test]
fn a_node_whose_backend_is_missing_does_not_start_and_names_the_key() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, &served(&folder));
    let objects = folder.path().join("objects");
    fs::remove_dir(&objects).unwrap();
    let told = format!(
        "backends[0].path: {}: No such file or directory (os error 2). The directory is not created automatically \
         because it may be an unmounted disk\n",
        objects.display()
    );
    assert_eq!(
        output(&["serve", "--config", &path]),
        (Some(1), String::new(), format!("holdfast: {told}"))
    );
    assert!(!folder.path().join("metadata").exists(), "something was made");
    // It may be there on the machine that the configuration is for.
    assert_eq!(
        output(&["config", "check", &path]),
        (
            Some(0),
            "ok\n".to_owned(),
            format!("holdfast: warning: {told}{NOTE}")
        )
    );
}

#[test]
fn the_check_names_a_default_data_dir_beside_the_database() {
    let folder = TempDir::new().unwrap();
    let database = format!("database: {{path: {}/data.db}}\n", folder.path().display());
    let note = format!("data_dir defaults to {}/holdfast,", folder.path().display());
    for (more, is_noted) in [("", true), ("data_dir: /srv/metadata\n", false)] {
        let path = file(&folder, &format!("{WHOLE}{database}{more}"));
        let (code, _, words) = output(&["config", "check", &path]);
        assert_eq!((code, words.contains(&note)), (Some(0), is_noted), "{words}");
    }
}

#[test]
fn undecided_encryption_refuses_only_a_new_cluster() {
    let folder = TempDir::new().unwrap();
    let manager = Manager::in_folder(&folder);
    let plain = served(&folder);
    let undecided = format!("{plain}encryption: {{rotate_every: 2160h}}\n");
    let path = file(&folder, &undecided);
    let (code, _, log) = Running::spawn(&mut holdfast(&["serve", "--config", &path])).end();
    assert_eq!(code, Some(5), "{log}");
    assert!(
        log.contains("no cluster was created: encryption.enabled"),
        "{log}"
    );
    for (config, warns) in [(plain, false), (undecided, true)] {
        let mut running = manager.serve(&folder, &file(&folder, &config), &[]);
        manager.until("READY=1");
        running.signal("TERM");
        let (_, _, log) = running.end();
        assert_eq!(log.contains("encryption.enabled: is not set"), warns, "{log}");
    }
}

#[test]
fn hazards_fail_the_check_and_the_first_start() {
    let rule = "lifecycle: {rules: [{prefix: logs, expiration_days: 1}]}\ndata_dir:";
    // The leftover SQLite path keeps the default data directory inside the test's folder.
    let database = "database:\n  driver: postgres\n  host: 127.0.0.1\n  path:";
    for (keys, key) in [(rule, "lifecycle.rules[0].prefix"), (database, "data_dir")] {
        let folder = TempDir::new().unwrap();
        let path = file(&folder, &served(&folder).replace("data_dir:", keys));
        let (code, out, words) = output(&["config", "check", &path]);
        assert!(code != Some(0) && out.is_empty(), "{words}");
        assert!(words.contains(&format!("holdfast: {key}: ")), "{words}");
        let (code, _, log) = Running::spawn(&mut holdfast(&["serve", "--config", &path])).end();
        assert_eq!(code, Some(5), "{log}");
        assert!(log.contains(&format!("no cluster was created: {key}")), "{log}");
    }
}
