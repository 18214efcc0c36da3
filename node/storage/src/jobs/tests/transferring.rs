//! Tests of the `transfer` job, with a directory as its source.

use std::sync::Arc;

use node_backend::Reply;
use node_backend::plain::{Directory, PlainStore};
use raft_machine::queries;
use raft_types::commands::TransferChange;
use raft_types::records::{TransferPhase, TransferSpec};
use raft_types::{BackendName, TransferId};

use crate::jobs::Jobs;
use crate::objects::{Source, Stores};
use crate::testing::{World, until};

#[derive(Debug)]
struct OneStore(Arc<dyn PlainStore>);

impl Stores for OneStore {
    fn open<'a>(&'a self, _name: &'a BackendName, _is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        Box::pin(async move { Ok(Arc::clone(&self.0)) })
    }
}

/// Changes the transfer and waits for the run that this starts.
async fn run(world: &World, source: &Source, change: TransferChange) {
    assert!(source.change(None, change).await.unwrap());
    until("the end of the run", || async {
        let view = world.view().await;
        let row = queries::transfer(view.tables(), source.bucket, source.transfer);
        let progress = row.unwrap().unwrap().progress;
        let is_done = progress.phase == TransferPhase::Done;
        is_done.then_some(()).ok_or(progress.waits_for)
    })
    .await;
}

#[tokio::test]
async fn originals_stay_until_the_commit() {
    let folder = tempfile::tempdir().unwrap();
    let original = folder.path().join("k");
    std::fs::write(&original, "text").unwrap();
    let store = BackendName::new("memory-1").unwrap();
    let directory = Directory::new(store.clone(), folder.path().to_owned());
    let mut world = World::new().await;
    let parts = Arc::get_mut(&mut world.jobs.shared.gateway.parts).unwrap();
    parts.stores = Arc::new(OneStore(Arc::new(directory)));
    let jobs = Jobs::start(world.take_jobs());
    let found = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
    let (bucket, _) = found.unwrap().unwrap();
    let source = Source {
        gateway: world.gateway.clone(),
        bucket,
        transfer: TransferId(1),
        spec: TransferSpec {
            is_export: false,
            store,
            backend: Some(world.backends[0].id),
            prefix: String::new(),
            strips_prefix: false,
            has_opaque_etags: false,
            copies_all: true,
        },
    };

    run(&world, &source, TransferChange::Start(source.spec.clone())).await;
    assert_eq!(world.rows().blobs.len(), 1);
    assert!(original.exists());

    run(&world, &source, TransferChange::Commit).await;
    assert!(!original.exists());
    assert_eq!(world.get("k").await.unwrap(), "text");
    jobs.stop().await;
    world.finish().await;
}
