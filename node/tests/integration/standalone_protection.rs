//! What protects a `serve DIR` folder: its settings, its master key and its recovery kit.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use node_config::protection::Protection;
use node_crypto::keys::create_key_file;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Manager, Running, free_address, get, holdfast};

const SERVE: &str = "serve data --address 127.0.0.1:0";
const MASTER_KEY: &str = "HOLDFAST_MASTER_KEY_FILE";

/// A working directory with the folder `data`.
struct Machine {
    home: TempDir,
    manager: Manager,
}

impl Machine {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        let manager = Manager::in_folder(&home);
        Self { home, manager }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().canonicalize().unwrap().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = holdfast(&Vec::from_iter(line.split(' ')));
        command.current_dir(&self.home).envs([
            ("MINIO_ROOT_USER", "someone"),
            ("MINIO_ROOT_PASSWORD", "canary-of-the-tests"),
            ("MINIO_DEFAULT_BUCKETS", "photos"),
        ]);
        command
    }

    fn run(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn admin(&self, line: &str) -> String {
        self.run(&format!("admin --data-dir data/metadata {line}"))
    }

    fn start(&self, line: &str, environment: &[(&str, &str)]) -> Running {
        self.manager.catch_up();
        let mut command = self.command(line);
        command.env("NOTIFY_SOCKET", self.path("notify"));
        let running = Running::spawn(command.envs(environment.iter().copied()));
        self.manager.until("READY=1");
        running
    }

    fn settings(&self) -> Value {
        yaml_serde::from_str(&self.admin("settings show")).unwrap()
    }

    fn lengthen_history(&self) {
        let edited = self.admin("settings show").replace("window: 24h", "window: 48h");
        fs::write(self.path("settings.yaml"), edited).unwrap();
        self.admin("settings apply settings.yaml");
    }

    /// The node's own `backup` section, which only the kit shows.
    fn backup_keys(&self) -> Value {
        self.admin("backups recovery-kit kit");
        let kit = fs::read_to_string(self.path("kit")).unwrap();
        let bundle: Value = serde_json::from_str(kit.lines().nth(1).unwrap()).unwrap();
        bundle["node_keys"]["backup"].clone()
    }
}

/// Returns the log.
fn stop(mut running: Running) -> String {
    running.signal("TERM");
    let (code, _, log) = running.end();
    assert_eq!(code, Some(0), "{log}");
    log
}

#[test]
fn a_new_folder_is_protected_also_after_an_interrupted_start() {
    let machine = Machine::new();
    fs::create_dir(machine.path("data")).unwrap();
    fs::write(machine.path("data/STANDALONE.new"), "").unwrap();
    let _running = machine.start(SERVE, &[]);
    let expected = Protection::recommended().into_file();
    let settings = machine.settings();
    for section in ["history", "integrity", "garbage"] {
        assert_eq!(settings[section], expected[section]);
    }
    assert_eq!(settings["encryption"], Value::Null);
    assert_eq!(machine.backup_keys(), expected["backup"]);
}

#[test]
fn a_folder_of_release_0_5_keeps_its_settings() {
    let machine = Machine::new();
    fs::create_dir(machine.path("data")).unwrap();
    fs::write(machine.path("data/STANDALONE"), "").unwrap();
    let _running = machine.start(SERVE, &[]);
    let expected = json!({
        "backends": [{"name": "disk", "path": machine.path("data/objects")}],
        "buckets": [{"name": "photos"}],
        "users": [{"name": "root", "access_key_id": "someone", "secret_access_key": "<secret>", "allowed_buckets": ["*"]}],
    });
    assert_eq!(machine.settings(), expected);
    assert_eq!(machine.backup_keys(), json!({"enabled": true}));
    assert!(fs::read(machine.path("data/STANDALONE")).unwrap().is_empty());
}

#[test]
fn a_folder_of_release_0_5_can_turn_protection_on() {
    let machine = Machine::new();
    fs::create_dir(machine.path("data")).unwrap();
    fs::write(machine.path("data/STANDALONE"), "").unwrap();
    let running = machine.start(SERVE, &[]);
    let mut status = machine.command("admin --data-dir data/metadata status");
    let text = String::from_utf8(status.output().unwrap().stdout).unwrap();
    assert!(text.contains("#protect-a-serve-dir-folder"), "{text}");
    stop(running);

    fs::write(machine.path("data/STANDALONE"), "2\n").unwrap();
    let _running = machine.start(SERVE, &[]);
    assert_eq!(machine.backup_keys()["restore_window"], "24h");
}

#[test]
fn a_master_key_applies_after_an_apply_and_is_then_required() {
    let machine = Machine::new();
    let running = machine.start(SERVE, &[]);
    machine.lengthen_history();
    stop(running);

    create_key_file(&machine.path("master.key")).unwrap();
    let running = machine.start(SERVE, &[(MASTER_KEY, "master.key")]);
    assert_eq!(machine.settings()["encryption"], json!({"enabled": true}));
    assert_eq!(machine.settings()["history"]["window"], "48h");
    stop(running);

    let (code, _, log) = Running::spawn(&mut machine.command(SERVE)).end();
    assert_eq!(code, Some(1), "{log}");
    assert!(log.contains("this folder is encrypted"), "{log}");
}

#[test]
fn slow_a_folder_starts_after_a_restore_from_its_kit() {
    for starts_with_the_kits_file in [false, true] {
        let machine = Machine::new();
        create_key_file(&machine.path("master.key")).unwrap();
        let running = machine.start(SERVE, &[(MASTER_KEY, "master.key")]);
        machine.lengthen_history();
        let before = machine.settings();
        machine.admin("backups recovery-kit kit");
        machine.admin("backups create backup");
        stop(running);
        fs::remove_dir_all(machine.path("data/metadata")).unwrap();
        if !starts_with_the_kits_file {
            fs::remove_file(machine.path("data/cluster-secret/cluster.secret")).unwrap();
        }

        let ports = ["s3", "peer", "admin"].map(|name| format!("--{name}-port {}", free_address().port()));
        machine.run(&format!(
            "init --kit kit --name node-1 --address 127.0.0.1 --listen 127.0.0.1 --config-dir etc --state-dir data {}",
            ports.join(" ")
        ));
        machine.run("restore --config etc/config.yaml backup");
        if starts_with_the_kits_file {
            stop(machine.start("serve --config etc/config.yaml", &[]));
        }
        let _running = machine.start(SERVE, &[(MASTER_KEY, "etc/keys/master.key")]);
        assert_eq!(machine.settings(), before);
    }
}

#[test]
fn a_new_folder_is_restored_without_a_kit() {
    let machine = Machine::new();
    let running = machine.start(SERVE, &[]);
    machine.lengthen_history();
    let before = machine.settings();
    machine.admin("backups create backup");
    stop(running);
    fs::remove_dir_all(machine.path("data/metadata")).unwrap();

    let (code, _, log) = Running::spawn(&mut machine.command(SERVE)).end();
    assert_ne!(code, Some(0), "{log}");
    assert!(log.contains("Restore the directory"), "{log}");
    fs::remove_dir_all(machine.path("data/metadata")).unwrap();

    let disk = json!({"name": "disk", "path": machine.path("data/objects")});
    let config = json!({"data_dir": machine.path("data/metadata"), "backends": [disk]});
    fs::write(machine.path("restore.yaml"), config.to_string()).unwrap();
    machine.run("restore --config restore.yaml backup");
    let _running = machine.start(SERVE, &[]);
    assert_eq!(machine.settings(), before);
}

#[test]
fn a_folder_of_release_0_7_keeps_its_metrics_and_the_place_of_its_secret() {
    let machine = Machine::new();
    fs::create_dir(machine.path("data")).unwrap();
    fs::write(machine.path("data/STANDALONE"), "2").unwrap();
    let s3 = free_address();
    let _running = machine.start(&format!("serve data --address {s3}"), &[]);
    assert!(get(s3, "/metrics").contains("s3o_build_info"));
    assert!(machine.path("data/metadata/cluster.secret").exists());
    assert!(!machine.path("data/cluster-secret").exists());
}

#[test]
fn a_new_folder_serves_metrics_only_on_their_own_address() {
    let machine = Machine::new();
    let s3 = free_address();
    let running = machine.start(&format!("serve data --address {s3}"), &[]);
    assert!(!get(s3, "/metrics").contains("s3o_build_info"));
    stop(running);

    let metrics = free_address();
    let _running = machine.start(
        &format!("serve data --address {s3} --metrics-address {metrics}"),
        &[],
    );
    assert!(!get(s3, "/metrics").contains("s3o_build_info"));
    assert!(get(metrics, "/metrics").contains("s3o_build_info"));
}

#[test]
fn unused_variables_are_named_without_their_values() {
    let machine = Machine::new();
    let unused = [
        ("MINIO_KMS_SECRET_KEY", "canary"),
        ("HOLDFAST_MASTER_KEY", "canary"),
    ];
    let log = stop(machine.start(SERVE, &unused));
    assert!(
        log.contains("no effect: HOLDFAST_MASTER_KEY, MINIO_KMS_SECRET_KEY;"),
        "{log}"
    );
    assert!(!log.contains("canary"), "{log}");
}
