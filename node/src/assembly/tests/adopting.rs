//! Applying cluster settings on a running node.

use std::sync::Arc;

use futures_util::FutureExt;
use node_cluster::settings::adopted::{Adopted, KeepAdopted};
use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::validator::SettingsValidator;
use node_common::findings::Code;
use node_config::{ClusterSettings, Loader};
use node_crypto::ClusterSecret;
use node_identity::grants::Grants;
use node_storage::jobs::{BackgroundTask, BackgroundTasks, SharedSettingsStatus};
use node_storage::objects::{Access, Granted};
use node_storage::testing::{Fate, World, bytes};
use raft::Admission;
use raft_machine::queries;
use raft_types::commands::{ProposeSettings, SettingsProposal};
use raft_types::{BucketName, Command, Outcome, SettingsVerdict};
use tokio::sync::watch;

/// Settings with a bucket and its key.
fn with_bucket(name: &str) -> ClusterSettings {
    let yaml = format!(
        "backends: [{{name: disk, path: /srv/holdfast}}]\n\
         buckets: [{{name: {name}, credentials: [{{access_key_id: of-{name}, secret_access_key: secret-of-it}}]}}]\n"
    );
    Loader::new().text("test", &yaml).load().unwrap().config.cluster
}

fn agreement(world: &World) -> Arc<Agreement> {
    Arc::new(Agreement {
        metadata: world.metadata.clone(),
        node: world.handle().identity().node,
        secret: Arc::new(ClusterSecret::new(bytes(1, 32).as_ref().try_into().unwrap()).unwrap()),
        cache: Default::default(),
        rules: SettingsValidator::default(),
    })
}

fn started_with(agreement: &Arc<Agreement>, settings: &ClusterSettings) -> (Adopted, Arc<Access>) {
    let granted = Granted {
        revision: 0,
        policy: Arc::new(Grants::of(settings)),
    };
    let access = Arc::new(Access::new(Arc::<Agreement>::clone(agreement), granted));
    let adopted = Adopted::new(
        Arc::clone(agreement),
        Arc::clone(&access),
        Arc::default(),
        SharedSettingsStatus::default(),
        watch::Sender::new(Admission::Undecided),
        settings,
        settings,
    );
    (adopted, access)
}

fn exists(world: &World, bucket: &str) -> bool {
    let name = BucketName::new(bucket).unwrap();
    let found = queries::bucket_by_name(&world.metadata.local(), &name).unwrap();
    found.is_some()
}

#[tokio::test]
async fn whoever_sees_settings_sees_the_buckets_that_they_name() {
    let world = World::new().await;
    let agreement = agreement(&world);
    world.wire.next("ProposeSettings", Fate::NotTaken);
    agreement.reach(&with_bucket("photos")).await.unwrap_err();
    assert!(exists(&world, "photos"), "it is made first");
    agreement.reach(&with_bucket("photos")).await.unwrap();

    // Settings whose buckets cannot be made do not come to hold.
    world.wire.next("CreateBucket", Fate::NotTaken);
    agreement.reach(&with_bucket("music")).await.unwrap_err();
    let (_, present) = agreement.present().unwrap();
    assert_eq!(present.buckets[0].name.as_str(), "photos");
    world.finish().await;
}

#[tokio::test]
async fn new_settings_are_applied_and_reported_without_a_tick() {
    let world = World::new().await;
    let agreement = agreement(&world);
    let settings = with_bucket("photos");
    let (adopted, _) = started_with(&agreement, &settings);
    let status = Arc::clone(&world.local_status);
    let mut task = KeepAdopted::new(Arc::new(adopted), Arc::clone(&status));
    agreement.reach(&settings).await.unwrap();
    assert_eq!(task.wait().now_or_never(), Some(()));
    // Only the first step finds a new revision.
    for expected in [Some(()), None] {
        Box::pin(task.step()).await.unwrap();
        assert_eq!(status.report_due.notified().now_or_never(), expected);
        assert_eq!(status.settings_applied.notified().now_or_never(), expected);
    }
    world.finish().await;
}

#[tokio::test]
async fn what_was_revoked_is_revoked_although_a_bucket_cannot_be_made() {
    let world = World::new().await;
    let agreement = agreement(&world);
    let (old, new) = (with_bucket("photos"), with_bucket("music"));
    agreement.reach(&old).await.unwrap();
    let (adopted, access) = started_with(&agreement, &old);
    adopted.follow().await.unwrap();
    let is_granted = |key: &str| access.policy().credential(key).is_some();
    assert!(is_granted("of-photos"));

    // Somebody offers settings and makes no bucket, as earlier releases did.
    let fingerprint = agreement.fingerprint(&new);
    let offer = ProposeSettings {
        node: agreement.node,
        content: agreement.seal(&new, fingerprint).unwrap(),
        fingerprint,
        proposal: SettingsProposal::Offer,
    };
    let taken = world.metadata.execute(Command::ProposeSettings(offer)).await;
    assert_eq!(taken, Ok(Outcome::SettingsTaken(SettingsVerdict::Taken)));
    world.wire.next("CreateBucket", Fate::NotTaken);
    adopted.follow().await.unwrap_err();
    assert!(!is_granted("of-photos") && is_granted("of-music"));
    assert!(!exists(&world, "music"));

    // Status reports the failure until a retry succeeds.
    let mut tasks = BackgroundTasks::new(Arc::clone(&world.local_status));
    tasks.spawn(KeepAdopted::new(
        Arc::new(adopted),
        Arc::clone(&world.local_status),
    ));
    world
        .assert_failure_sets("CreateBucket", Code::SettingsNotApplied)
        .await;
    tasks.shutdown().await;
    assert!(exists(&world, "music"));
    world.finish().await;
}
