//! The event commands of MinIO's client.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::{Client, tools, wait};
use cluster_tests_kit::process::Process;

use super::webhook::{Webhook, add_webhook};
use super::{Change, Histories, assert_delivered, file_contains, until_file_contains};

/// One node, which mc knows as `hf`.
struct Mc {
    program: PathBuf,
    machine: Machine,
    s3: Client,
}

impl Mc {
    async fn start(test: &str) -> Option<Self> {
        let program = tools::find_or_skip(test, "mc")?;
        let ([machine], key) = grown::<1>().await;
        let address = machine.ports[0].address();
        let s3 = machine.client(&key);
        let mc = Self { program, machine, s3 };
        let [id, secret] = key;
        mc.run(&format!(
            "alias set --api S3v4 -- hf http://{address} {id} {secret}"
        ));
        Some(mc)
    }

    fn command(&self, line: &str) -> Command {
        let home = self.machine.path("");
        let mut command = tools::command(&self.program, &home);
        command.current_dir(home).args(line.split(' '));
        command
    }

    fn run(&self, line: &str) -> String {
        tools::succeed_within(&mut self.command(line), PATIENCE)
    }

    fn spawn(&self, line: &str) -> Process {
        Process(tools::start(
            &mut self.command(line),
            &self.machine.path("mc.log"),
        ))
    }

    /// Writes `ready.txt` until it shows in `file`, because mc does not report when it has subscribed.
    async fn until_watching(&self, file: &Path) {
        wait::until_every("a subscription", PATIENCE, Duration::from_millis(200), || async {
            self.s3.put("/bucket/ready.txt", "ready.txt").await.expect(200);
            file_contains(file, "ready.txt")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mc_adds_lists_and_removes_a_rule() {
    let Some(mc) = Mc::start("mc_adds_lists_and_removes_a_rule").await else {
        return;
    };
    let webhook = Webhook::serve(add_webhook(&mc.machine, "hook").await);
    mc.s3.put("/bucket/in-earlier.jpg", "1").await.expect(200);
    let arn = "arn:minio:sqs::hook:webhook";
    mc.run(&format!("event add hf/bucket {arn} --prefix in- --suffix .jpg"));
    let listed = mc.run("event ls hf/bucket");
    assert!(listed.contains(arn) && listed.contains(".jpg"), "{listed}");
    for key in ["out-a.jpg", "in-a.png", "in-a b.jpg"] {
        mc.s3.put(&format!("/bucket/{key}"), "1").await.expect(200);
    }
    mc.s3.delete("/bucket/in-a b.jpg").await.expect(204);
    let expected = Histories::from([("in-a+b.jpg".to_owned(), vec![Change::Put(1), Change::Delete])]);
    assert_delivered(&expected, || webhook.events()).await;
    mc.run(&format!("event rm hf/bucket {arn} --prefix in- --suffix .jpg"));
    assert!(!mc.run("event ls hf/bucket").contains(arn));
}

#[tokio::test(flavor = "multi_thread")]
async fn mc_watch_prints_matching_changes() {
    let Some(mc) = Mc::start("mc_watch_prints_matching_changes").await else {
        return;
    };
    let _watch = mc.spawn("watch --json --suffix .txt hf/bucket");
    let log = mc.machine.path("mc.log");
    mc.until_watching(&log).await;
    mc.s3.put("/bucket/other.png", "1").await.expect(200);
    mc.s3.put("/bucket/a b+c.txt", "1").await.expect(200);
    mc.s3.delete("/bucket/a b+c.txt").await.expect(204);
    for event in ["s3:ObjectCreated:Put", "s3:ObjectRemoved:Delete"] {
        until_file_contains(&log, &format!(r#"/bucket/a b+c.txt","type":"{event}""#)).await;
    }
    assert!(file_contains(&log, "other.png").is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn mc_mirror_follows_writes_and_deletes() {
    let Some(mc) = Mc::start("mc_mirror_follows_writes_and_deletes").await else {
        return;
    };
    let copy = mc.machine.path("copy");
    std::fs::create_dir(&copy).unwrap();
    mc.s3.put("/bucket/old", "listed").await.expect(200);
    let _mirror = mc.spawn("mirror --watch --overwrite --remove hf/bucket copy");
    until_file_contains(&copy.join("old"), "listed").await;
    mc.until_watching(&copy.join("ready.txt")).await;
    for key in ["old", "folder/a b+ü", "a%2Fb"] {
        mc.s3.put(&format!("/bucket/{key}"), "watched").await.expect(200);
        until_file_contains(&copy.join(key), "watched").await;
    }
    mc.s3.delete("/bucket/old").await.expect(204);
    wait::until_true("the removal", PATIENCE, || !copy.join("old").exists()).await;
}
