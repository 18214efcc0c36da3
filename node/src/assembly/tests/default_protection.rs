//! The settings before, at and after the step to the level from which unset keys mean on.

use std::sync::Arc;
use std::time::Duration;

use node_cluster::settings::adopted::Adopted;
use node_cluster::settings::agreement::{Agreed, Agreement, SettingsError};
use node_cluster::settings::validator::InvalidSettings;
use node_common::Shortage;
use node_config::{ClusterSettings, FileSource, Loader, SavedCluster};
use node_identity::grants::Grants;
use node_storage::jobs::SharedSettingsStatus;
use node_storage::objects::{Access, Granted};
use node_storage::replicas::Backends;
use node_storage::testing::World;
use raft::Admission;
use raft_machine::queries;
use raft_types::commands::RaiseFeatureLevel;
use raft_types::{Command, FeatureLevel, Outcome};
use tokio::sync::watch;

use super::settings::{agreement, first};

const GIVEN_FALSE: &str = "integrity: {enabled: false}\nreplication: {write_copies_strict: false}\n";

fn file(keys: &str) -> ClusterSettings {
    let yaml = format!("backends: [{{name: disk, path: /srv/holdfast}}]\n{keys}");
    Loader::new().text("test", &yaml).load().unwrap().config.cluster
}

/// The same keys in an unedited file with `cluster.settings_file`.
fn managed(keys: &str) -> ClusterSettings {
    let mut own = file(keys);
    let keys = own.file.cluster_keys.clone();
    own.file = Arc::new(FileSource {
        cluster_keys: keys.clone(),
        settings_file: Some("/srv/cluster.settings".into()),
        saved: SavedCluster {
            file_keys: Some(keys),
            ..SavedCluster::default()
        },
        ..FileSource::default()
    });
    own
}

/// A node that has started at level 10.
struct Node {
    world: World,
    agreement: Arc<Agreement>,
    adopted: Adopted,
    backends: Arc<Backends>,
    status: SharedSettingsStatus,
}

impl Node {
    async fn start(own: &ClusterSettings) -> Box<Self> {
        let world = Box::pin(World::at_level(10)).await;
        let agreement = Arc::new(agreement(&world, first(&world)));
        agreement.reach(own).await.unwrap();
        let (_, present) = agreement.present().unwrap();
        let granted = Granted {
            revision: 0,
            policy: Arc::new(Grants::of(&present)),
        };
        let backends = Arc::<Backends>::default();
        let status = SharedSettingsStatus::default();
        let adopted = Adopted::new(
            Arc::clone(&agreement),
            Arc::new(Access::new(Arc::<Agreement>::clone(&agreement), granted)),
            Arc::clone(&backends),
            Arc::clone(&status),
            watch::Sender::new(Admission::Undecided),
            own,
            &present,
        );
        Box::pin(adopted.follow()).await.unwrap();
        Box::new(Self {
            world,
            agreement,
            adopted,
            backends,
            status,
        })
    }

    async fn finalize(&self) {
        let nodes = queries::nodes(&self.world.metadata.local()).unwrap();
        let raise = Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FeatureLevel::NEWEST,
            known_to: nodes.iter().filter_map(|(_, node)| node.session).collect(),
        });
        assert_eq!(self.world.metadata.execute(raise).await, Ok(Outcome::Done));
        Box::pin(self.adopted.follow()).await.unwrap();
    }

    fn scrubs(&self) -> bool {
        self.backends.policy().maintenance.scrub.interval.is_some()
    }

    fn has_drift(&self) -> bool {
        !self.status.load().drift.is_empty()
    }

    async fn finish(self: Box<Self>) {
        drop(self.adopted);
        drop(self.agreement);
        Box::pin(self.world.finish()).await;
    }
}

#[tokio::test]
async fn finalizing_turns_unset_keys_on_and_changes_no_settings() {
    let node = Box::pin(Node::start(&file(""))).await;
    let revision = node.agreement.revision().unwrap();
    assert!(!node.scrubs() && node.backends.policy().history_window.is_zero());
    node.finalize().await;
    assert!(node.scrubs());
    assert_eq!(node.backends.policy().history_window, Duration::from_hours(24));
    assert_eq!(node.agreement.revision().unwrap(), revision);
    node.finish().await;
}

#[tokio::test]
async fn a_given_false_outlasts_finalizing() {
    for own in [file(GIVEN_FALSE), managed(GIVEN_FALSE)] {
        let node = Box::pin(Node::start(&own)).await;
        // As release 0.7.0 stores this file.
        let row = queries::settings(&node.world.metadata.local()).unwrap().unwrap();
        assert_eq!(row.fingerprint, node.agreement.fingerprint(&file("")));
        assert!(!node.has_drift());

        node.finalize().await;
        assert!(!node.scrubs() && !node.has_drift());
        assert_eq!(node.backends.policy().replication.shortage, Shortage::Recorded);
        let revision = node.agreement.revision().unwrap();
        assert!(matches!(
            Box::pin(node.adopted.offer(&own)).await,
            Ok(Agreed::Own)
        ));
        assert_eq!(node.agreement.revision().unwrap(), revision);
        node.finish().await;
    }
}

#[tokio::test]
async fn the_first_edit_after_finalizing_can_remove_a_false() {
    let node = Box::pin(Node::start(&file(GIVEN_FALSE))).await;
    node.finalize().await;
    assert!(matches!(
        Box::pin(node.adopted.offer(&file(""))).await,
        Ok(Agreed::Own)
    ));
    assert!(node.scrubs() && !node.has_drift());
    node.finish().await;
}

#[tokio::test]
async fn an_unchanged_file_does_not_undo_an_admins_true() {
    let own = file(GIVEN_FALSE);
    let node = Box::pin(Node::start(&own)).await;
    let turn_on = node
        .agreement
        .edit(|json| json["integrity"]["enabled"] = true.into());
    Box::pin(turn_on).await.unwrap();
    node.finalize().await;
    Box::pin(node.adopted.offer(&own)).await.unwrap();
    assert!(node.scrubs());
    assert_eq!(node.backends.policy().replication.shortage, Shortage::Recorded);
    node.finish().await;
}

#[tokio::test]
async fn only_a_new_lifecycle_prefix_needs_a_slash() {
    let rules = |more: &str| {
        file(&format!(
            "lifecycle: {{rules: [{{prefix: logs, expiration_days: 1}}{more}]}}"
        ))
    };
    let node = Box::pin(Node::start(&rules(""))).await;
    let with_slash = rules(", {prefix: tmp/, expiration_days: 1}");
    assert!(matches!(node.agreement.reach(&with_slash).await, Ok(Agreed::Own)));
    let without = rules(", {prefix: tmp, expiration_days: 1}");
    let refused = node.agreement.reach(&without).await.unwrap_err();
    assert!(
        matches!(refused, SettingsError::Unfit(InvalidSettings::OpenPrefix(1))),
        "{refused}"
    );
    node.finish().await;
}
