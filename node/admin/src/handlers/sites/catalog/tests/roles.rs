//! A site that is not the primary leaves the primary alone, and status tells what it lacks to become one.

use node_storage::jobs::BackgroundTask;
use raft_types::document::PutDocument;
use raft_types::replication::{Compared, ReplicationChange};

use super::*;
use crate::base::administrator::Administrator;
use crate::handlers::sites::{demotion, frontier, status};

async fn enter(node: &Node, state: PairState, period: u64) {
    let mut pair = PairRecord {
        state,
        period,
        ..node.pair()
    };
    Box::pin(control::store(&node.service, &mut pair)).await.unwrap();
}

fn round(node: &Node) -> u64 {
    let site = replication::site(&node.world.metadata.local(), node.photos());
    site.unwrap().unwrap().round
}

async fn greet(node: &Node) -> Greeting {
    let channel = node.channel().await;
    Box::pin(control::greet(&node.service, &mut node.pair(), &channel))
        .await
        .unwrap()
}

#[tokio::test]
async fn only_a_sender_fences() {
    let (a, b) = Box::pin(sites("", "")).await;
    let before = a.pair();
    for state in [PairState::Standby, PairState::HandedOver, PairState::Fenced] {
        enter(&b, state, 3).await;
        let other = greet(&a).await;
        assert_eq!(a.pair(), before);
        assert!(status::role_problem(&before, &other).is_some());
    }
    enter(&b, PairState::Draining, 3).await;
    greet(&a).await;
    assert_eq!(a.pair().state, PairState::Fenced);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_standby_takes_its_primarys_period() {
    let (a, b) = Box::pin(sites("", "")).await;
    let before = round(&a);
    enter(&b, PairState::Standby, 3).await;
    Box::pin(demotion::check_standby_followed(&a.service))
        .await
        .unwrap();

    let other = greet(&b).await;
    let channel = b.channel().await;
    let mut own = b.pair();
    Box::pin(demotion::follow_earlier_period(
        &b.service, &mut own, &channel, &other,
    ))
    .await
    .unwrap();
    assert_eq!(b.pair().period, 1);
    Box::pin(demotion::check_standby_followed(&a.service))
        .await
        .unwrap();
    assert_eq!(round(&a), before + 1, "only the break outdates the comparisons");
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_refused_promotion_changes_nothing() {
    let (a, b) = Box::pin(sites("", "")).await;
    enter(&a, PairState::Fenced, 1).await;
    let before = a.pair();
    let refusal = Box::pin(switching::promote(&a.service, &AdminCaller::local(None), false)).await;
    assert!(refusal.unwrap_err().to_string().contains("not handed over"));
    assert_eq!(a.pair(), before);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn settings_that_only_the_primary_has_are_warnings() {
    const LOCAL: &str = "buckets: [{name: photos, quota_bytes: 4096}]\n\
        targets: [{name: hook, type: webhook, endpoint: 'https://hook.test', grants: [{bucket: photos}]}]";
    let (a, b) = Box::pin(sites("", "")).await;
    a.load(LOCAL).await;
    let rule = PutDocument {
        bucket: a.photos(),
        kind: DocumentKind::Notification,
        text: "<NotificationConfiguration><QueueConfiguration><Id>rule</Id><Queue>arn:aws:sqs:::hook</Queue>\
               <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
            .to_owned(),
        seen: None,
    };
    a.done(Command::PutDocument(Box::new(rule))).await;
    assert!(a.sync().await.is_empty());
    for node in [&a, &b] {
        let status = Box::pin(status::checked(&node.service)).await.unwrap();
        for setting in ["quota_bytes 4096", "target hook"] {
            assert!(status.warnings.concat().contains(setting), "{status:?}");
            assert!(!status.problems.concat().contains(setting), "{status:?}");
        }
    }
    assert_eq!(local_settings::missing_targets(&b.service).unwrap().len(), 1);
    b.load(LOCAL).await;
    assert!(local_settings::warnings(&a.service).await.is_empty());
    assert!(local_settings::missing_targets(&b.service).unwrap().is_empty());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn restrictions_that_only_the_standby_has_are_warnings() {
    let (a, b) = Box::pin(sites("", "")).await;
    b.load("block_public_access: true\nhistory: {window: 1h}\nbuckets: [{name: photos, quota_bytes: 4096}]")
        .await;
    for (node, standby) in [(&a, "the other site"), (&b, "this site")] {
        let expected = ["block_public_access", "bucket photos: quota_bytes 4096"]
            .map(|what| format!("{what} is set only at {standby}, and applies after a switch"));
        assert_eq!(local_settings::warnings(&node.service).await, expected);
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn the_common_report_finds_a_restored_standby() {
    let (a, b) = Box::pin(sites("", "")).await;
    let before = round(&a);
    let present = replication::instance(&b.world.metadata.local(), b.photos()).unwrap();
    for (instance, expected) in [(present, before), ("earlier".to_owned(), before + 1)] {
        let compared = ReplicationChange::Compared(Compared {
            round: before,
            incarnation: queries::identity(&a.world.metadata.local())
                .unwrap()
                .unwrap()
                .incarnation,
            destination: String::new(),
            instance: Some(instance),
        });
        a.done(Command::replication(a.photos(), compared)).await;
        for _ in 0..2 {
            Box::pin(frontier::send_changed(&a.service, Default::default()))
                .await
                .unwrap();
        }
        assert_eq!(round(&a), expected);
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn refused_frontiers_back_off_until_one_is_accepted() {
    let (a, b) = Box::pin(sites("", "")).await;
    let administrator = Administrator::default();
    administrator.open(AdminService {
        identity: a.service.identity.clone(),
        agreement: Arc::clone(&a.service.agreement),
        ..admin_service(&a.world)
    });
    let mut task = frontier::SendFrontiers::new(Arc::new(administrator));
    // A standby refuses frontiers while its period differs from the primary's, which is 1.
    for (period, seconds) in [(3, 1), (3, 2), (3, 4), (3, 8), (3, 10), (3, 10), (1, 0)] {
        enter(&b, PairState::Standby, period).await;
        Box::pin(task.step()).await.unwrap();
        assert_eq!(task.backoff.as_secs(), seconds);
    }
    drop(task);
    shut_down([a, b]).await;
}
