//! The loss of a backend with all its data.

use std::fs;

use api_admin::proto::RedundancyChange;
use api_admin::proto::safety_client::SafetyClient;
use raft_machine::queries::{self, Lookup};
use raft_types::records::{Content, Replica, ReplicaState};
use serde_json::Value;

use super::coverage::Event;
use super::model::Name;
use super::operators::{finish_removal, prepare_removal};
use super::world::World;

/// The removal must list exactly what is lost, or else announce a salvage. `backends lost` must be exact after it.
pub(super) fn empty_backend(world: &mut World) -> Option<()> {
    let name = prepare_removal(world);
    world.settle();
    world.node = None;
    fs::remove_dir_all(world.path(&name)).unwrap();
    world.new_folder(&name);
    world.start();
    let announces_salvage = announces_salvage(world, &name);
    let report = world.admin(&format!("backends remove {name} --accept-loss --yes --detach"));
    let listed = versions_in(&report);
    for name in &listed {
        let version = world.model.get(name).unwrap();
        assert!(
            world.may_lose(version) || version.is_lost(),
            "{name:?} had one replica"
        );
    }
    let mut salvageable = listed.clone();
    salvageable.retain(|version| announces_salvage && has_removed_replica(world, version, &name));

    world.settle();
    let lost = versions_in(&world.admin("backends lost"));
    assert!(lost.iter().all(|name| listed.contains(name)), "{lost:?}");
    for name in &listed {
        if lost.contains(name) {
            world.model.lose(name);
        } else {
            assert!(salvageable.contains(name), "{name:?} was reported as lost");
            world.coverage.events.insert(Event::Salvaged);
        }
    }
    finish_removal(world, &name);
    world.model = world.with_snapshot_losses(world.model.clone(), |lost, body| {
        let had_one_replica = world.config["replication"]["factor"] == 1 || world.cold_bodies.contains(body);
        let mut losses = report.as_array().unwrap().iter();
        had_one_replica && losses.any(|loss| loss["bucket"] == lost.bucket && loss["key"] == lost.key)
    });
    world.past_cut = world.now();
    world.backup_file = None;
    Some(())
}

/// The versions in a list of losses, without uploads and history.
fn versions_in(losses: &Value) -> Vec<Name> {
    let name = |loss: &Value| {
        let text = |field: &str| loss[field].as_str().map(str::to_owned);
        Some(Name {
            bucket: text("bucket").unwrap(),
            key: text("key").unwrap(),
            // The id of a removed version is followed by a note.
            id: text("version").filter(|id| !id.ends_with(')'))?,
        })
    };
    losses.as_array().unwrap().iter().filter_map(name).collect()
}

/// Reads the warnings that the removal prints to standard error.
fn announces_salvage(world: &World, backend: &str) -> bool {
    let change = RedundancyChange {
        without: Some(backend.to_owned()),
        ..RedundancyChange::default()
    };
    let effect =
        world.call_admin(async |node| SafetyClient::new(node.channel()).preview_redundancy(change).await);
    let warnings = effect.unwrap().into_inner().moves.unwrap().warnings;
    warnings.iter().any(|line| line.contains("will try to salvage"))
}

/// Whether a version has a removed but undeleted replica or shard outside `backend`.
fn has_removed_replica(world: &World, name: &Name, backend: &str) -> bool {
    let view = world.node().view();
    let bucket = world.bucket_id(&name.bucket);
    let id = name.id.parse().unwrap();
    let key: raft_types::ObjectKey = name.key.parse().unwrap();
    let id = raft_machine::public_ids::resolve(&view, bucket, &key, id).unwrap();
    let lookup = queries::lookup(&view, bucket, &key, Some(&id));
    let Lookup::Object(object) = lookup.unwrap() else {
        return false;
    };
    if matches!(object.content, Content::External(_)) {
        return false;
    }
    let is_spare = |replica: &Replica| {
        let holder = queries::backend(&view, replica.backend).unwrap().unwrap();
        replica.state == ReplicaState::Removing && holder.name.as_str() != backend
    };
    let spans = queries::resolve(&view, &object.content, object.size, 0..object.size, usize::MAX);
    spans.unwrap().iter().any(|span| {
        let row = queries::blob(&view, span.blob).unwrap().unwrap();
        row.replicas.iter().any(is_spare)
    })
}
