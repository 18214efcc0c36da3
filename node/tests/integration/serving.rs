//! End-to-end tests of `holdfast serve`: service manager notifications, signals and reloads.

use std::fs;
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::{Manager, Running, file, free_address, get, output, served};
use tempfile::TempDir;

#[test]
fn the_service_manager_is_told_of_every_step() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, &served(&folder));
    let manager = Manager::in_folder(&folder);
    let mut running = manager.serve(&folder, &path, &[]);
    let (_, before) = manager.until("READY=1");
    assert!(
        before.iter().all(|line| line == "EXTEND_TIMEOUT_USEC=60000000") && !before.is_empty(),
        "{before:?}"
    );
    running.signal("HUP");
    let (reloading, _) = manager.until("RELOADING=1");
    assert!(
        reloading.starts_with("RELOADING=1\nMONOTONIC_USEC="),
        "{reloading}"
    );
    manager.until("READY=1");
    running.signal("TERM");
    // 20 seconds for requests, 30 for the node.
    let (stopping, before) = manager.until("STOPPING=1");
    assert_eq!(stopping.trim(), "STOPPING=1\nEXTEND_TIMEOUT_USEC=50000000");
    assert!(before.is_empty(), "nobody asked for a sign of life: {before:?}");
    let (code, said, log) = running.end();
    assert_eq!((code, said.as_str()), (Some(0), ""), "{log}");
    assert!(log.lines().all(|line| line.starts_with('{')), "{log}");
}

#[test]
fn watchdog_is_notified_at_the_requested_interval() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, &served(&folder));
    let manager = Manager::in_folder(&folder);
    let mut running = manager.serve(&folder, &path, &[("WATCHDOG_USEC", "300000")]);
    manager.until("READY=1");
    let begun = Instant::now();
    manager.catch_up();
    for _ in 0..4 {
        manager.until("WATCHDOG=1");
    }
    // The first may come at once, and late; the others come every 150 ms.
    assert!(begun.elapsed() >= Duration::from_millis(300));
    running.signal("TERM");
    manager.until("STOPPING=1");
    assert_eq!(running.end().0, Some(0));
}

#[test]
fn a_node_told_to_stop_is_unready_at_once_serves_on_and_ends_with_0() {
    let folder = TempDir::new().unwrap();
    let port = free_address();
    let yaml = served(&folder).replace(
        "server: {listen_addr: '127.0.0.1:0'}",
        &format!("server: {{listen_addr: '{port}', shutdown_delay: 1h}}"),
    );
    let path = file(&folder, &yaml);
    let manager = Manager::in_folder(&folder);
    let mut running = manager.serve(&folder, &path, &[]);
    manager.until("READY=1");
    assert!(get(port, "/health/ready").starts_with("HTTP/1.1 200"));
    running.signal("TERM");
    manager.until("STOPPING=1");
    assert!(get(port, "/health/ready").starts_with("HTTP/1.1 503"));
    assert!(get(port, "/health").starts_with("HTTP/1.1 200"));
    assert!(
        get(port, "/bucket/key").contains("<Code>AccessDenied</Code>"),
        "S3 is served on"
    );
    running.signal("TERM");
    let (code, _, log) = running.end();
    assert_eq!(code, Some(0), "{log}");
    assert!(log.contains("\"stopped\""), "{log}");
    assert!(TcpStream::connect(port).is_err());
}

#[test]
fn reload_changes_log_level_and_rejects_invalid_config() {
    let folder = TempDir::new().unwrap();
    let port = free_address();
    let base = served(&folder).replace("127.0.0.1:0", &port.to_string());
    let path = file(&folder, &format!("{base}logging: {{level: error}}\n"));
    let manager = Manager::in_folder(&folder);
    let mut running = manager.serve(&folder, &path, &[]);
    manager.until("READY=1");
    get(port, "/bucket/unlogged");
    fs::write(&path, format!("{base}logging: {{level: debug}}\n")).unwrap();
    running.signal("HUP");
    manager.until("READY=1");
    get(port, "/bucket/logged");
    fs::write(&path, "server: nonsense\n").unwrap();
    running.signal("HUP");
    manager.until("READY=1");
    assert!(get(port, "/health/ready").starts_with("HTTP/1.1 200"));
    assert!(get(port, "/metrics").contains("s3o_config_reloads_total{status=\"refused\"} 1"));
    running.signal("TERM");
    let (code, _, log) = running.end();
    assert_eq!(code, Some(0), "{log}");
    assert!(
        !log.contains("\"unlogged\"") && log.contains("\"logged\""),
        "{log}"
    );
    assert!(log.contains("expected a section (a mapping of keys)"), "{log}");
}

#[test]
fn the_unit_reloads_with_only_a_shell() {
    let unit = include_str!("../../../deploy/package/holdfast.service");
    let script = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecReload=/bin/sh -c '")?.strip_suffix('\''))
        .unwrap();
    let folder = TempDir::new().unwrap();
    let manager = Manager::in_folder(&folder);
    let mut running = manager.serve(&folder, &file(&folder, &served(&folder)), &[]);
    manager.until("READY=1");
    let script = script.replace("${MAINPID}", &running.child().id().to_string());
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &script]).env("PATH", folder.path());
    assert!(shell.status().unwrap().success());
    manager.until("RELOADING=1");
}

#[test]
fn postgres_without_data_dir_is_refused_at_a_reload_and_reported_after_a_start() {
    let folder = TempDir::new().unwrap();
    // The leftover SQLite path keeps the default data directory inside the test's folder.
    let sqlite = served(&folder).replace("data_dir:", "database:\n  path:");
    let postgres = sqlite.replace("database:", "database:\n  driver: postgres\n  host: 127.0.0.1");
    let manager = Manager::in_folder(&folder);
    let mut founder = manager.serve(&folder, &file(&folder, &sqlite), &[]);
    manager.until("READY=1");
    let path = file(&folder, &postgres);
    founder.signal("HUP");
    manager.until("READY=1");
    let (_, status, errors) = output(&["admin", "--config", &path, "status"]);
    assert!(status.contains("its last reload was refused"), "{status}{errors}");
    founder.signal("TERM");
    founder.end();

    manager.catch_up();
    let _running = manager.serve(&folder, &path, &[]);
    manager.until("READY=1");
    let (_, status, errors) = output(&["admin", "--config", &path, "status"]);
    assert!(status.contains("persistent volume"), "{status}{errors}");
    assert!(status.contains("[data-dir-default]"), "{status}");
}

#[test]
fn the_log_has_no_secret_from_a_url_or_a_rejected_file() {
    let folder = TempDir::new().unwrap();
    let endpoint = format!("http://{}/canary/v1/traces", free_address());
    let tracing = format!("telemetry: {{tracing: {{enabled: true, http: true, endpoint: '{endpoint}'}}}}\n");
    let path = file(&folder, &format!("{}{tracing}", served(&folder)));
    let manager = Manager::in_folder(&folder);
    let mut running = manager.serve(&folder, &path, &[]);
    manager.until("READY=1");
    fs::write(&path, "logging: {level: canary}\n").unwrap();
    running.signal("HUP");
    manager.until("READY=1");
    running.signal("TERM");
    let (_, _, log) = running.end();
    assert!(
        log.contains("exporting traces") && log.contains("logging.level"),
        "{log}"
    );
    assert!(!log.contains("canary"), "{log}");
}

#[test]
fn a_node_allows_no_core_dump() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, &served(&folder));
    let manager = Manager::in_folder(&folder);
    let mut shell = Command::new("sh");
    shell.args([
        "-c",
        "ulimit -Sc $(ulimit -Hc); exec \"$0\" serve --config \"$1\"",
    ]);
    shell.args([env!("CARGO_BIN_EXE_holdfast"), &path]);
    let mut running = Running::spawn(shell.env("NOTIFY_SOCKET", folder.path().join("notify")));
    manager.until("READY=1");
    let pid = running.child().id();
    let read = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap();
    let limits = read("limits");
    let core = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max core file size"));
    assert_eq!(core.unwrap().split_whitespace().next(), Some("0"));
    assert_eq!(read("coredump_filter").trim(), "00000000");
}
