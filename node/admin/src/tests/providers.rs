//! Probes, and what budgets mean for the failures that the cluster can survive.

use api_admin::AdminCaller;
use node_storage::testing::{Options, World, bytes};

use super::admin_service;
use crate::base::error::Error;

#[tokio::test]
async fn a_probe_reports_an_unknown_backend_as_missing() {
    let world = World::with(Options::two_copies()).await;
    let admin = AdminCaller::local(None);
    let result = admin_service(&world).probe_backend(&admin, "typo").await;
    assert!(
        matches!(&result, Err(Error::NotFound(why)) if why.starts_with("there is no backend typo;")),
        "{result:?}"
    );
    world.shutdown().await;
}

#[tokio::test]
async fn spent_read_budget_lowers_survival_but_is_no_loss() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    for (egress, survivable) in [(1_000_000, 1), (50_000, 0)] {
        world.limit_egress(0, egress);
        let (_, health) = admin_service(&world).assess().await;
        assert_eq!(health.survivable_backend_failures, Some(survivable));
        assert_eq!(health.under_replicated_blobs, 0);
    }
    world.shutdown().await;
}
