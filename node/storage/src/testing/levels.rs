//! A cluster at an earlier feature level.

use raft_types::commands::{AcceptRebuild, BeginRebuild};
use raft_types::{Command, FeatureLevel, Outcome};

use super::world::{Options, World, open};

impl World {
    /// A world without buckets or backends. A new cluster has the newest level, so this rebuilds an empty one.
    pub async fn at_level(level: u32) -> Self {
        let first = Self::new().await;
        let begin = BeginRebuild {
            cluster: first.identity.cluster,
            incarnation: first.identity.incarnation,
            domain: first.identity.domain,
            feature_level: FeatureLevel(level),
            backup_index: None,
        };
        let beginning = raft::Beginning {
            address: String::new(),
            above: begin.incarnation.counter,
        };
        let master = first.master;
        first.shutdown().await;
        let folder = cluster_tests_kit::data::scratch_folder();
        let (rebuilding, before) = open(&folder).rebuild(None, begin, &beginning).unwrap();
        drop(before);
        rebuilding.commit().unwrap();
        let world = Box::pin(Self::on(Options::default(), folder, Vec::new(), master)).await;
        let accepted = world
            .metadata
            .execute(Command::AcceptRebuild(AcceptRebuild {}))
            .await;
        assert_eq!(accepted, Ok(Outcome::Done));
        world
    }
}
