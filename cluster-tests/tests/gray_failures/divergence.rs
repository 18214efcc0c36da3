//! A rollback that no running peer can notice, so that one node alone has acknowledged writes.

use std::fs;

use cluster_tests::machine::{Machine, grown, refusal};
use cluster_tests::tools;
use http::Method;

use crate::rig::replace_contents;

fn heal(machine: &Machine, flags: &str) -> String {
    let output =
        tools::succeed(&mut machine.command(format!("heal --config etc/config.yaml {flags}").trim()));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_writes_are_kept_listed_and_exported() {
    let ([mut keeper, mut rolled_back, mut absent], key) = grown().await;
    keeper.admin("users create mallory").expect(0);
    keeper
        .client(&key)
        .put("/bucket/early", "shared")
        .await
        .expect(200);
    absent.process = None;
    rolled_back.process = None;
    replace_contents(&rolled_back.path("snapshot"), &rolled_back.path("var"));
    rolled_back.serve();
    keeper.until_admin("users disable mallory").await;
    keeper
        .client(&key)
        .put("/bucket/late", "precious")
        .await
        .expect(200);

    keeper.process = None;
    rolled_back.process = None;
    replace_contents(&rolled_back.path("var"), &rolled_back.path("snapshot"));
    rolled_back.serve();
    absent.serve();
    absent.until_admin("users create other").await;
    keeper.serve();
    absent
        .until_status("node-1: it alone has acknowledged changes")
        .await;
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
    assert_eq!(keeper.client(&key).list("bucket").await, ["early", "new"]);
}
