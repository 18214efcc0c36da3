//! Invariant violations are reported until they are dismissed.

use api_admin::AdminCaller;
use node_storage::testing::{Fate, World, bytes};

use super::admin_service;
use crate::base::error::Error;

#[tokio::test]
async fn an_incident_is_told_until_it_is_dismissed() {
    let mut world = World::new().await;
    let admin_service = admin_service(&world);
    assert_eq!(admin_service.incidents().await.unwrap(), []);
    // Violate an invariant: the log commits a command but reports it as denied, so a live object's attempt is aborted.
    world.wire.next("CommitObject", Fate::Denied);
    world.put("live", &bytes(1, 500)).await.unwrap_err();
    world.quiet().await;

    let known = admin_service.incidents().await.unwrap();
    assert!(!known.is_empty());
    assert!(
        known.iter().all(|incident| incident.kind == "LiveAttemptGivenUp"),
        "{known:?}"
    );
    let told = |status: api_admin::proto::ClusterStatus| {
        let mut problems = status.problems.into_iter();
        problems.any(|problem| problem.what.contains("invariant violations"))
    };
    assert!(told(admin_service.status().await));

    let ann = AdminCaller::without_role("ann".to_owned());
    let unknown = admin_service.dismiss_incident(&ann, "1.2.3".to_owned()).await;
    assert!(matches!(unknown, Err(Error::NotFound(_))), "{unknown:?}");
    for incident in known {
        let dismissed = admin_service.dismiss_incident(&ann, incident.id.clone()).await;
        assert_eq!(dismissed.unwrap(), incident);
    }
    assert_eq!(admin_service.incidents().await.unwrap(), []);
    assert!(!told(admin_service.status().await));
    drop(admin_service);
    world.finish().await;
}
