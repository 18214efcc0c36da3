//! `keys rotate-master` and `keys shut-out` on clusters from `init`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use cluster_tests::admin::admin_at;
use cluster_tests::hooks::{Failpoint, Hooks, VARIABLE};
use cluster_tests::machine::{Machine, PATIENCE, grown, grown_with};
use cluster_tests::{Client, tools, wait};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::operations::machines::{fill, read_all};

const TOKEN: &str = "the-first-token-of-the-test";
const KEY_FILES: [&str; 3] = ["master.key", "cluster.secret", "ca.key"];

/// Writes and reads, none of which may fail.
struct Load(oneshot::Sender<()>, JoinHandle<()>);

impl Load {
    fn start(s3: Client) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                s3.put("/bucket/load", "load").await.expect(200);
                read_all(&s3).await;
            }
        });
        Self(stop, task)
    }

    async fn stop(self) {
        drop(self.0);
        self.1.await.unwrap();
    }
}

fn key_files(machine: &Machine) -> [Vec<u8>; 3] {
    KEY_FILES.map(|name| fs::read(machine.path("etc/keys").join(name)).unwrap())
}

fn with_kit(command: &str, kit: &Path) -> String {
    format!("keys {command} --kit {} --yes", kit.display())
}

fn bucket_key_version(machine: &Machine) -> u64 {
    let keys = machine.admin("keys list --json").expect(0).json();
    keys["buckets"][0]["version"].as_u64().unwrap()
}

/// Whether `node` accepts a new admin certificate from the CA on `holder`.
fn admits(node: &Machine, holder: &Machine) -> bool {
    tools::succeed(&mut holder.command("pki issue --dir etc/keys --admin ann --out . --force"));
    let words = format!(
        "admin --addr {} --ca {} --cert ann.crt --key ann.key cluster nodes list",
        node.ports[2].address(),
        node.path("etc/keys/ca.crt").display()
    );
    holder.command(&words).output().unwrap().status.success()
}

fn accepts_token(node: &Machine, token: &str) -> bool {
    let url = format!("http://{}/admin/api/openapi.json", node.ports[0].address());
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--noproxy", "*", "--oauth2-bearer", token, &url]);
    curl.output().unwrap().status.success()
}

fn replace_secret_keys(settings: &mut Value, new: &str) {
    match settings {
        Value::Array(items) => items.iter_mut().for_each(|item| replace_secret_keys(item, new)),
        Value::Object(keys) if keys.contains_key("secret_access_key") => {
            keys["secret_access_key"] = json!(new);
        }
        Value::Object(keys) => keys.values_mut().for_each(|item| replace_secret_keys(item, new)),
        _ => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_the_master_key_rotates_under_load() {
    let ([first, second, _third], key) = grown().await;
    fill(&first.client(&key)).await;
    let old = key_files(&first);
    let load = Load::start(second.client(&key));

    // Without a kit, the new key is not used.
    first
        .admin(&with_kit("rotate-master", &first.path("etc/config.yaml")))
        .expect(1);
    first
        .admin(&with_kit("rotate-master", &first.path("missing/kit")))
        .expect(1);
    first.admin("keys rotate-master --cancel").expect(1);
    // A directory in place of the temporary file makes only the kit's own write fail.
    fs::create_dir(first.path("blocked.tmp")).unwrap();
    first
        .admin(&with_kit("rotate-master", &first.path("blocked")))
        .expect(1);
    first.admin("keys rotate-master --cancel").expect(0);
    assert!(key_files(&first) == old);

    let rotate = with_kit("rotate-master", &first.path("kit"));
    first.admin(&rotate).expect(0);
    let new = key_files(&first);
    assert!(new[0] != old[0] && new[1..] == old[1..]);
    first.admin(&rotate).expect(0);
    assert!(key_files(&second) == new);
    load.stop().await;
    first.client(&key).put("/bucket/load", "load").await.expect(200);
    assert!(bucket_key_version(&first) > 1);

    assert_eq!(
        first.admin("keys list --json").json()["master_keys"][0]["state"],
        "retired"
    );
    assert!(
        first
            .admin("keys drop 2 --yes")
            .expect(1)
            .words
            .contains("still needed")
    );
    let refusal = first.admin("keys drop 1 --yes").expect(1).words;
    assert!(refusal.contains("backup.retention"), "{refusal}");
    first.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_node_that_missed_a_rotation_starts_together_with_its_peer() {
    let ([mut first, mut second, mut third], key) = grown().await;
    fill(&first.client(&key)).await;
    third.process = None;
    first.until_status("can survive 0 node failures").await;
    let rotate = with_kit("rotate-master --without node-3", &first.path("kit"));
    first.admin(&rotate).expect(0);
    let again = with_kit("rotate-master --without node-3 --dry-run", &first.path("next"));
    let refusal = first.admin(&again).expect(1).words;
    assert!(refusal.contains("missed the last rotation"), "{refusal}");
    let misspelled = with_kit("rotate-master --without node-9", &first.path("next"));
    let refusal = first.admin(&misspelled).expect(1).words;
    assert!(refusal.contains("there is no node node-9"), "{refusal}");

    first.process = None;
    second.process = None;
    third.serve();
    first.serve();
    third.until_admin("keys list").await;
    assert!(key_files(&third) == key_files(&first));

    let marks = first.path("etc/keys/held/revoked");
    wait::until_true("the mark of node-3", PATIENCE, || marks.exists()).await;
    third.process = None;
    second.serve();
    first.until_admin(&again).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_master_key_stays_while_a_backup_needs_it() {
    let no_window = "restore_window: 0s\n  retention: 0s";
    let ([mut machine], key) = grown_with(|first| first.configure("restore_window: 24h", no_window)).await;
    fill(&machine.client(&key)).await;
    let [old, ..] = key_files(&machine);
    let kit = machine.path("kit");
    let back_up = |name| format!("backups create {}", machine.path(name).display());
    machine.admin(&back_up("before")).expect(0);
    machine.admin(&with_kit("rotate-master", &kit)).expect(0);
    let held = fs::read_dir(machine.path("etc/keys/held")).unwrap();
    let file = held
        .map(|entry| entry.unwrap().path())
        .find(|path| fs::read(path).unwrap() == old)
        .unwrap();
    wait::until_true("the automatic backup", PATIENCE, || {
        let refusal = machine.admin("keys drop 1 --yes").expect(1).words;
        refusal.contains("last backup file")
    })
    .await;
    machine.admin(&back_up("after")).expect(0);
    machine.until_admin("keys drop 1 --yes").await;
    assert_eq!(
        machine.admin("keys list --json").json()["master_keys"][0]["state"],
        "dropped"
    );
    wait::until_true("the deletion", PATIENCE, || !file.exists()).await;
    let mut drill = machine.command("restore --config etc/config.yaml --dry-run before");
    let refusal = cluster_tests::machine::refusal(drill.output());
    assert!(refusal.contains("use a kit with it"), "{refusal}");

    // The mark of the drop survives in the key files.
    let marks = fs::read(machine.path("etc/keys/held/revoked")).unwrap();
    machine.wipe(&["etc", "var/metadata"]);
    tools::succeed(&mut machine.setup(&format!("init --address 127.0.0.1 --kit {}", kit.display())));
    fs::write(machine.path("etc/keys/held/revoked"), marks).unwrap();
    tools::succeed(&mut machine.command("restore --config etc/config.yaml before"));
    machine.serve();
    for name in ["second", "third"] {
        machine
            .until_admin(&with_kit("rotate-master", &machine.path(name)))
            .await;
    }
    assert!(file.exists());
    read_all(&machine.client(&key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_lost_machine_is_shut_out_under_load() {
    let api = format!("admin_api: {{token: {TOKEN}}}\nencryption:\n");
    let ([first, second, mut lost], key) = grown_with(|first| first.configure("encryption:\n", &api)).await;
    fill(&first.client(&key)).await;
    assert!(admits(&first, &lost) && accepts_token(&first, TOKEN));
    let earlier = first.path("earlier");
    first
        .admin(&format!("backups create {}", earlier.display()))
        .expect(0);
    let invitation = first.invite("").await;
    lost.process = None;
    first.until_status("can survive 0 node failures").await;

    let kit = first.path("kit");
    first.admin(&with_kit("shut-out node-33", &kit)).expect(1);
    first
        .admin(&with_kit("shut-out node-3 --without node-2", &kit))
        .expect(1);
    let load = Load::start(second.client(&key));
    let steps = first.admin(&with_kit("shut-out node-3", &kit)).expect(0).out;
    assert!(
        steps.contains("admin_api.token") && steps.contains("secret_access_key"),
        "{steps}"
    );
    // A write between the master key's rotation and the marks adds a version of its own.
    assert!(matches!(bucket_key_version(&first), 2 | 3));

    lost.serve();
    for node in [&first, &second] {
        assert!(
            key_files(node)
                .iter()
                .all(|file| !key_files(&lost).contains(file))
        );
        assert!(!admits(node, &lost) && !accepts_token(node, TOKEN));
        assert!(admits(node, &first));
    }
    assert!(
        !Machine::new("node-5")
            .setup(&invitation)
            .output()
            .unwrap()
            .status
            .success()
    );
    assert!(!first.admin("nodes list").expect(0).out.contains("node-3"));
    lost.process = None;
    load.stop().await;

    let backup = first.path("backup");
    first
        .admin(&format!("backups create {}", backup.display()))
        .expect(0);
    let drill = lost
        .command("restore --dry-run --config etc/config.yaml")
        .arg(&backup)
        .output()
        .unwrap();
    assert!(!drill.status.success() && !String::from_utf8_lossy(&drill.stdout).contains("last entry"));
    for (file, is_suspect) in [(&earlier, true), (&backup, false)] {
        let mut drill = first.command("restore --dry-run --config etc/config.yaml");
        let warnings = String::from_utf8(drill.arg(file).output().unwrap().stderr).unwrap();
        let warning = format!("{} is sealed with a replaced", file.display());
        assert_eq!(warnings.contains(&warning), is_suspect, "{warnings}");
    }

    // The steps that the command has listed.
    let new_token = "the-second-token-of-the-test";
    for node in [&first, &second] {
        node.configure(TOKEN, new_token);
        cluster_tests_kit::process::signal(node.process.as_ref().unwrap().0.id(), "HUP").unwrap();
        wait::until_true("the reload", PATIENCE, || {
            !node
                .admin("status")
                .out
                .contains(&format!("admin_api.token on {}", node.name))
        })
        .await;
        assert!(accepts_token(node, new_token));
    }
    let new_key = [key[0].clone(), "the-second-secret-key-of-the-test".to_owned()];
    first
        .change_settings(|settings| replace_secret_keys(settings, &new_key[1]))
        .expect(0);
    first.admin("keys shut-out --finish").expect(0);
    first.client(&key).get("/bucket/0").await.expect(403);
    assert!(!first.admin("status").out.contains("lost machine"));

    let mut successor = Machine::new("node-4");
    successor.join(&first.invite("--replace node-3").await);
    successor.until_status("can survive 1 node failure").await;
    read_all(&first.client(&new_key)).await;
    // The admin's change has touched no key of the nodes' files.
    assert_eq!(first.metric("s3o_config_drift").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_node_that_was_down_rejoins_with_its_disk() {
    let ([first, _second, mut third], key) = grown().await;
    fill(&first.client(&key)).await;
    third.process = None;
    first.until_status("can survive 0 node failures").await;
    let kit = first.path("kit");
    assert!(
        first
            .admin(&with_kit("shut-out", &kit))
            .expect(1)
            .words
            .contains("--without node-3")
    );
    first
        .admin(&with_kit("shut-out --without node-3", &kit))
        .expect(0);

    assert!(
        third
            .join(&first.invite("--replace node-3").await)
            .contains("keeps its objects")
    );
    third.until_status("can survive 1 node failure").await;
    assert!(key_files(&third) == key_files(&first));
    read_all(&first.client(&key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_node_is_killed_in_every_phase() {
    let (mut machines, key) = grown::<3>().await;
    fill(&machines[0].client(&key)).await;
    let old = key_files(&machines[0]);
    let hooks = [(); 3].map(|()| Hooks::make());
    let restart = |machine: &mut Machine, hooks: &Hooks| {
        machine.process = None;
        machine.serve_with(&[(VARIABLE, hooks.path().display().to_string())]);
    };
    for (machine, hooks) in machines.iter_mut().zip(&hooks) {
        restart(machine, hooks);
        machine.until_healthy().await;
    }

    let point = Failpoint::arm("key_phase", &hooks);
    let command = with_kit("shut-out", &machines[0].path("kit"));
    let folder = machines[0].path("var/metadata");
    let operator = tokio::task::spawn_blocking(move || {
        let words: Vec<_> = command.split(' ').collect();
        let began = Instant::now();
        loop {
            let said = admin_at(&folder, &words);
            if said.code == 0 || began.elapsed() > 2 * PATIENCE {
                return said;
            }
            std::thread::sleep(PATIENCE / 100);
        }
    });
    let preview = with_kit("shut-out --dry-run --json", &machines[0].path("unused"));
    for phase in [
        "fence",
        "distribute",
        "kit",
        "certify",
        "switch",
        "rewrap",
        "rotate-keys",
        "backup",
    ] {
        loop {
            // The node has done its part, and has not recorded that yet.
            let held = wait::within(phase, PATIENCE, point.reached()).await;
            let job: Value = serde_json::from_str(&machines[0].until_admin(&preview).await).unwrap();
            if job["phase"] == phase {
                restart(&mut machines[held.node], &hooks[held.node]);
                break;
            }
        }
    }
    drop(point);
    operator.await.unwrap().expect(0);

    let new = key_files(&machines[0]);
    assert!(new.iter().all(|file| !old.contains(file)));
    for machine in &machines {
        machine.until_status("can survive 1 node failure").await;
        assert!(key_files(machine) == new);
    }
    read_all(&machines[0].client(&key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_the_new_kit_restores_backups_from_before_and_after() {
    for restored in ["before", "after"] {
        let ([mut machine], key) = grown().await;
        let s3 = machine.client(&key);
        fill(&s3).await;
        let kit = machine.path("kit");
        let back_up = |name| format!("backups create {}", machine.path(name).display());
        let oldest_snapshot = || {
            let files = machine.backups().into_iter();
            files
                .filter(|file| file.extension().is_some_and(|kind| kind == "last"))
                .min()
        };
        wait::until_true("a snapshot", PATIENCE, || oldest_snapshot().is_some()).await;
        let old_snapshot = oldest_snapshot().unwrap();
        machine.admin("users create revived --with-key").expect(0);
        machine.admin(&back_up("before")).expect(0);
        machine.admin("users delete revived --yes").expect(0);
        let old_kit = machine.path("old-kit");
        machine
            .admin(&format!("backups recovery-kit {}", old_kit.display()))
            .expect(0);
        machine.admin(&with_kit("shut-out", &kit)).expect(0);
        machine.admin("users create newcomer --with-key").expect(0);
        machine.admin(&back_up("after")).expect(0);
        let new = key_files(&machine);

        machine.wipe(&["etc", "var/metadata"]);
        tools::succeed(&mut machine.setup(&format!("init --address 127.0.0.1 --kit {}", old_kit.display())));
        let output = machine
            .command("restore --dry-run --config etc/config.yaml")
            .output();
        let warnings = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(warnings.contains("use the newest recovery kit"), "{warnings}");

        machine.wipe(&["etc", "var/metadata"]);
        tools::succeed(&mut machine.setup(&format!("init --address 127.0.0.1 --kit {}", kit.display())));
        let drill = "restore --dry-run --config etc/config.yaml";
        if restored == "before" {
            tools::succeed(machine.command(drill).arg(restored));
            // They would repeat the deletion of the user.
            for file in machine.backups() {
                fs::remove_file(file).unwrap();
            }
        } else {
            // A snapshot under the old secret that claims to be the newest.
            let name = old_snapshot.file_name().unwrap().to_str().unwrap();
            let forged = old_snapshot.with_file_name(name.replacen("-00", "-01", 1));
            fs::rename(&old_snapshot, &forged).unwrap();
            let output = machine.command(drill).output().unwrap();
            let warnings = String::from_utf8_lossy(&output.stderr);
            assert!(warnings.contains("may be forged"), "{warnings}");
            fs::rename(forged, old_snapshot).unwrap();
        }
        tools::succeed(&mut machine.command(&format!("restore --config etc/config.yaml {restored}")));
        machine.serve();
        wait::until("the replacement of the restored keys", PATIENCE, || async {
            let status = machine.admin("status").out;
            let is_done = status.contains("[secret-exposed]")
                && status.contains("lost machine")
                && !status.contains("a key replacement");
            is_done.then_some(()).ok_or(status)
        })
        .await;

        let s3 = machine.client(&key);
        read_all(&s3).await;
        s3.put("/bucket/later", "later").await.expect(200);
        assert!(bucket_key_version(&machine) > 1);
        let status = machine.admin("status").out;
        assert_eq!(status.contains("of revived"), restored == "before", "{status}");
        assert!(!status.contains("of newcomer"), "{status}");
        assert!(key_files(&machine) == new);
    }
}
