//! A site that is not the primary leaves the primary alone.

use super::*;
use crate::sites::{demotion, status};

const ADMIN: Admin = Admin::Local { user: None };

async fn enter(node: &Node, state: PairState, period: u64) {
    let mut pair = PairRecord {
        state,
        period,
        ..node.pair()
    };
    Box::pin(control::store(&node.service, &mut pair)).await.unwrap();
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
    let round = || {
        replication::site(&a.world.metadata.local(), a.photos())
            .unwrap()
            .unwrap()
            .round
    };
    let before = round();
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
    assert_eq!(round(), before + 1, "only the break outdates the comparisons");
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_refused_promotion_changes_nothing() {
    let (a, b) = Box::pin(sites("", "")).await;
    enter(&a, PairState::Fenced, 1).await;
    let before = a.pair();
    let refusal = Box::pin(switching::promote(&a.service, &ADMIN, false)).await;
    assert!(refusal.unwrap_err().to_string().contains("not handed over"));
    assert_eq!(a.pair(), before);
    shut_down([a, b]).await;
}
