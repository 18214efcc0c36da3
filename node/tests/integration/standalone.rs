//! Starting without a configuration file: `holdfast serve DIR`.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::chown;
use std::process::Command;

use crate::support::{Manager, Running, free_address, holdfast, output};
use tempfile::TempDir;

const KEY: (&str, &str) = ("HOLDFAST_ACCESS_KEY", "someone");
const SECRET: (&str, &str) = ("HOLDFAST_SECRET_KEY", "canary-${of}-the-tests");

/// Returns the console's first page, followed by that of the bucket `photos`.
fn log_in(address: SocketAddr, key: &str) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--noproxy", "*", "--location", "--cookie", ""]);
    curl.args(["--data", &format!("access_key={key}&secret_key={}", SECRET.1)]);
    curl.arg(format!("http://{address}/ui/login"));
    curl.args(["--next", "--noproxy", "*", "--cookie", ""]);
    curl.arg(format!("http://{address}/ui/browse?bucket=photos"));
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

#[test]
fn key_files_rotate_after_an_apply() {
    let folder = TempDir::new().unwrap();
    let manager = Manager::in_folder(&folder);
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let start = |key: &str| {
        fs::write(path("user"), key).unwrap();
        fs::write(path("password"), format!("{}\n", SECRET.1)).unwrap();
        let address = free_address();
        let mut command = holdfast(&["serve", &path("data"), "--address", &address.to_string()]);
        command.env("NOTIFY_SOCKET", path("notify"));
        command.env("MINIO_ROOT_USER_FILE", path("user"));
        command.env("MINIO_ROOT_PASSWORD_FILE", path("password"));
        let running = Running::spawn(command.env("HOLDFAST_BUCKETS", "photos"));
        manager.until("READY=1");
        (running, log_in(address, key))
    };
    let settings = |arguments: &[&str]| {
        let metadata = path("data/metadata");
        let mut line = vec!["admin", "--data-dir", metadata.as_str(), "settings"];
        line.extend_from_slice(arguments);
        let (code, printed, errors) = output(&line);
        assert_eq!(code, Some(0), "{errors}");
        printed
    };

    let (mut running, page) = start("first-key");
    assert!(page.contains("Enable versioning"), "{page}");
    assert!(!page.contains("Delete bucket"), "{page}");
    let shown = settings(&["show"]);
    let entry = shown.lines().find(|line| line.contains("photos")).unwrap();
    let edited = shown.replace(entry, "  - {name: photos, versioning: enabled}");
    fs::write(path("settings.yaml"), edited).unwrap();
    settings(&["apply", &path("settings.yaml")]);
    running.signal("TERM");
    running.end();

    let (_running, page) = start("second-key");
    assert!(page.contains("Versions and deleted"), "{page}");
    assert!(!page.contains("Suspend versioning"), "{page}");
    let shown = settings(&["show"]);
    assert!(
        shown.contains("second-key") && !shown.contains("first-key"),
        "{shown}"
    );
}

#[test]
fn a_copied_or_moved_folder_uses_its_own_objects() {
    let folder = TempDir::new().unwrap();
    let manager = Manager::in_folder(&folder);
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let start = |name: &str| {
        let mut command = holdfast(&["serve", &path(name), "--address", &free_address().to_string()]);
        command.env("NOTIFY_SOCKET", path("notify"));
        let running = Running::spawn(command.envs([KEY, SECRET, ("HOLDFAST_BUCKETS", "photos")]));
        manager.until("READY=1");
        running
    };
    let settings = |name: &str, arguments: &[&str]| {
        let metadata = path(&format!("{name}/metadata"));
        let mut line = vec!["admin", "--data-dir", metadata.as_str(), "settings"];
        line.extend_from_slice(arguments);
        output(&line)
    };
    let apply = |name: &str, text: String| {
        fs::write(path("settings.yaml"), text).unwrap();
        settings(name, &["apply", &path("settings.yaml")])
    };

    let mut running = start("original");
    let (_, shown, _) = settings("original", &["show"]);
    let entry = shown.lines().find(|line| line.contains("photos")).unwrap();
    let (code, _, errors) = apply(
        "original",
        shown.replace(entry, "  - {name: photos, versioning: enabled}"),
    );
    assert_eq!(code, Some(0), "{errors}");
    running.signal("TERM");
    running.end();

    for (program, flag, from, to) in [("cp", "-a", "original", "copy"), ("mv", "-f", "copy", "moved")] {
        let status = Command::new(program)
            .arg(flag)
            .args([path(from), path(to)])
            .status();
        assert!(status.unwrap().success());
        let mut running = start(to);
        let own = format!("{to}/objects");
        let (_, shown, _) = settings(to, &["show"]);
        assert!(shown.contains(&own) && shown.contains("versioning"), "{shown}");
        let (_, _, errors) = apply(to, shown.replace(&own, "original/objects"));
        assert!(errors.contains("belongs to another"), "{errors}");
        running.signal("TERM");
        let (_, printed, errors) = running.end();
        let log = format!("{printed}{errors}");
        let stored = format!("{from}/objects");
        let warning = log.lines().find(|line| line.contains("copied or moved"));
        assert!(
            warning.is_some_and(|line| line.contains(&stored) && line.contains(&own)),
            "{log}"
        );
    }
}

#[test]
fn minio_domain_names_buckets_by_host() {
    let folder = TempDir::new().unwrap();
    let manager = Manager::in_folder(&folder);
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let address = free_address();
    let start = |domain: &str| {
        let mut command = holdfast(&["serve", &path("data"), "--address", &address.to_string()]);
        command.env("NOTIFY_SOCKET", path("notify"));
        command.envs([
            KEY,
            SECRET,
            ("HOLDFAST_BUCKETS", "photos"),
            ("MINIO_DOMAIN", domain),
        ]);
        let running = Running::spawn(&mut command);
        manager.until("READY=1");
        running
    };
    let stop = |mut running: Running| {
        running.signal("TERM");
        running.end().2
    };
    let lists_photos = |host: &str| {
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["--user", &format!("{}:{}", KEY.1, SECRET.1)]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.args([
            "--connect-to",
            &format!("::{address}"),
            &format!("http://{host}/"),
        ]);
        let response = String::from_utf8(curl.output().unwrap().stdout).unwrap();
        response.contains("<ListBucketResult")
    };
    let settings = |arguments: &[&str]| {
        let metadata = path("data/metadata");
        output(&[&["admin", "--data-dir", metadata.as_str(), "settings"], arguments].concat())
    };
    let apply = |text: String| {
        fs::write(path("settings.yaml"), text).unwrap();
        settings(&["apply", &path("settings.yaml")])
    };

    let running = start("First.test");
    assert!(lists_photos("photos.first.test"));
    let (_, shown, _) = settings(&["show"]);
    let (_, _, errors) = apply(shown.replace("first.test", "other.test"));
    assert!(errors.contains("MINIO_DOMAIN"), "{errors}");
    let entry = shown.lines().find(|line| line.contains("photos")).unwrap();
    let (code, _, errors) = apply(shown.replace(entry, "  - {name: photos, versioning: enabled}"));
    assert_eq!(code, Some(0), "{errors}");
    let log = stop(running);
    assert!(!log.contains("no effect"), "{log}");

    // The variable also applies to settings that an admin has changed.
    let running = start("second.test");
    assert!(lists_photos("photos.second.test"));
    stop(running);

    let log = stop(start("one.test,two.test"));
    assert!(
        log.contains("no effect: MINIO_DOMAIN") && log.contains("server.domain"),
        "{log}"
    );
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
        (
            vec![KEY, SECRET, ("HOLDFAST_BUCKETS", "good:public")],
            "HOLDFAST_BUCKETS: a suffix",
        ),
        (
            vec![KEY, ("HOLDFAST_SECRET_KEY_FILE", "/dev/zero")],
            "more than 4096 bytes",
        ),
        (
            vec![KEY, SECRET, ("HOLDFAST_SECRET_KEY_FILE", "/dev/null")],
            "unset one",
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
    assert!(refusal(&folder, &[KEY, SECRET]).contains("docs/guides/switching.md"));
    fs::rename(folder.path().join(".minio.sys"), folder.path().join("other")).unwrap();
    let message = refusal(&folder, &[KEY, SECRET]);
    assert!(
        message.contains("empty directory") && message.contains("HOLDFAST_BUCKETS"),
        "{message}"
    );
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
}

#[test]
fn root_does_not_start_the_node_of_another_user() {
    // Only root is refused, and only root can give a file away.
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let folder = TempDir::new().unwrap();
    let sockets = TempDir::new().unwrap();
    let manager = Manager::in_folder(&sockets);
    chown(&folder, Some(1), None).unwrap();
    let mut command = holdfast(&[
        "serve",
        folder.path().to_str().unwrap(),
        "--address",
        "127.0.0.1:0",
    ]);
    command.env("NOTIFY_SOCKET", sockets.path().join("notify"));
    let mut running = Running::spawn(command.envs([KEY, SECRET]));
    manager.until("READY=1");
    running.signal("TERM");
    running.end();

    chown(folder.path().join("metadata/LOCK"), Some(1), None).unwrap();
    let mut running = Running::spawn(&mut command);
    running.until_logged("data_dir: uid 1 runs the node");
    assert_eq!(running.end().0, Some(1));
}

#[test]
fn a_lost_marker_is_named_and_not_recreated() {
    let folder = TempDir::new().unwrap();
    fs::create_dir_all(folder.path().join("objects/.holdfast")).unwrap();
    assert!(refusal(&folder, &[KEY, SECRET]).contains("no file STANDALONE"));
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
}
