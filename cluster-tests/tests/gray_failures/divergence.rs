//! A rollback that no running peer can notice, so that one node alone has acknowledged writes.

use std::fs;
use std::path::PathBuf;

use cluster_tests::machine::{Machine, PATIENCE, grown, refusal};
use cluster_tests::{tools, wait};
use http::Method;

use crate::rig::replace_contents;

fn heal(machine: &Machine, flags: &str) -> String {
    let output =
        tools::succeed(&mut machine.command(format!("heal --config etc/config.yaml {flags}").trim()));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_writes_are_kept_listed_and_exported() {
    Box::pin(diverge_and_heal("var")).await;
}

/// The object disk of the rolled-back node then shows the later history.
#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_node_ends_the_halt_that_its_backups_cause() {
    Box::pin(diverge_and_heal("var/metadata")).await;
}

async fn diverge_and_heal(volume: &str) {
    let ([mut keeper, mut rolled_back, mut absent], key) = grown().await;
    keeper.admin("users create mallory").expect(0);
    keeper
        .client(&key)
        .put("/bucket/early", "shared")
        .await
        .expect(200);
    absent.process = None;
    rolled_back.process = None;
    replace_contents(&rolled_back.path("snapshot"), &rolled_back.path(volume));
    rolled_back.serve();
    keeper.until_admin("users disable mallory").await;
    keeper
        .client(&key)
        .put("/bucket/late", "precious")
        .await
        .expect(200);
    let earlier = rolled_back.backups();
    keeper.until_admin("jobs run backup").await;
    wait::until("a backup of the later history", PATIENCE, || async {
        let is_new =
            |file: &PathBuf| file.extension().is_some_and(|kind| kind == "last") && !earlier.contains(file);
        rolled_back
            .backups()
            .iter()
            .any(is_new)
            .then_some(())
            .ok_or(String::new())
    })
    .await;

    keeper.process = None;
    rolled_back.process = None;
    replace_contents(&rolled_back.path(volume), &rolled_back.path("snapshot"));
    rolled_back.serve();
    absent.serve();
    if volume == "var" {
        // The majority's backups overtake those on the keeper's disk.
        for number in 0..30 {
            absent.until_admin(&format!("users create other-{number}")).await;
        }
    } else {
        absent
            .until_status("the metadata is older than the backends")
            .await;
        absent.client(&key).get("/bucket/early").await.expect(503);
    }
    keeper.serve();
    absent
        .until_status("node-1: it alone has acknowledged changes")
        .await;
    for machine in [&absent, &rolled_back] {
        machine.until_admin("users list").await;
    }
    keeper.process = None;
    let rejoin = absent.invite("--replace node-1").await;
    assert!(refusal(keeper.setup(&rejoin).output()).contains("holdfast heal"));
    keeper.serve();
    absent
        .client(&key)
        .put("/bucket/new", "of the majority")
        .await
        .expect(200);
    let response = keeper
        .client(&key)
        .try_send(Method::GET, "/bucket/new", &[], &[], "")
        .await;
    assert!(response.ok().is_none_or(|response| response.status == 503));

    assert!(
        refusal(absent.command("heal --config etc/config.yaml --discard").output())
            .contains("is not known to have")
    );
    let listed = heal(&keeper, "");
    assert!(
        listed.contains("user mallory: disabled") && listed.contains("bucket \"late\""),
        "{listed}"
    );
    assert!(!listed.contains("early"), "{listed}");
    heal(&keeper, "--export saved --discard");
    assert_eq!(
        fs::read_to_string(keeper.path("saved/bucket/late")).unwrap(),
        "precious"
    );
    keeper.until_healthy().await;
    keeper
        .client(&key)
        .put("/bucket/newest", "after healing")
        .await
        .expect(200);
    assert_eq!(
        keeper.client(&key).list("bucket").await,
        ["early", "new", "newest"]
    );

    // The backups hold only the surviving history, which has no `late`.
    wait::until("a restore drill", PATIENCE, || async {
        let drill = absent
            .command("restore --config etc/config.yaml --dry-run")
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&drill.stdout) + String::from_utf8_lossy(&drill.stderr);
        let is_sound = drill.status.success() && report.contains("3 restorable, 0 lost");
        is_sound.then_some(()).ok_or(report.into_owned())
    })
    .await;
}
