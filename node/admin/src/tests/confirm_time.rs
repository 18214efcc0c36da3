//! `ConfirmTime`.

use std::time::Duration;

use api_admin::proto::safety_server::Safety;
use api_admin::proto::{ConfirmTimeRequest, TimeConfirmation};
use node_storage::testing::{Options, World};
use raft_machine::queries;
use raft_types::MillisUtc;
use tonic::Response;

use super::cluster_of;
use super::users::request;
use crate::Administrator;

async fn confirm(admin: &Administrator, confirmed_ms: Option<u64>) -> Result<TimeConfirmation, String> {
    let message = ConfirmTimeRequest { confirmed_ms };
    let response = admin.confirm_time(request(message)).await;
    response
        .map(Response::into_inner)
        .map_err(|status| status.message().to_owned())
}

#[tokio::test]
async fn only_a_plausible_confirmed_time_is_set() {
    let options = Options {
        bounded_expiry: true,
        ..Options::default()
    };
    let (world, admin) = Box::pin(cluster_of(World::with(options).await)).await;
    let stored = || queries::expiry_clock(&world.metadata.local()).unwrap();
    let before_jump = confirm(&admin, None).await.unwrap().agreed_ms;
    world.clock.set_ahead(Duration::from_hours(1000));
    let refusal = confirm(&admin, Some(before_jump)).await.unwrap_err();
    assert!(refusal.contains("ten minutes"), "{refusal}");
    assert_eq!(stored(), None);

    for hours in [1000, 0] {
        world.clock.set_ahead(Duration::from_hours(hours));
        let preview = confirm(&admin, None).await.unwrap();
        assert!(preview.agreed_ms.abs_diff(preview.expiry_ms) > 999 * 3_600_000);
        let done = confirm(&admin, Some(preview.agreed_ms)).await.unwrap();
        assert_eq!(stored(), Some(MillisUtc(done.agreed_ms)));
    }

    world.clock.set(MillisUtc(1000));
    let refusal = confirm(&admin, Some(1000)).await.unwrap_err();
    assert!(refusal.contains("cannot be right"), "{refusal}");
    world.shutdown().await;
}
