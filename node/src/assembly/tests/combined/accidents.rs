//! Restarts, and faults of one backend at a time.

use std::fs;

use serde_json::json;

use super::audit::stored_attempts;
use super::model::Name;
use super::operators::{finish_removal, prepare_removal};
use super::world::{Fault, World};

pub(super) fn restart(world: &mut World) -> Option<()> {
    world.start();
    Some(())
}

pub(super) fn heal(world: &mut World) {
    match world.fault.take() {
        Some(Fault::Away(name)) => {
            world.node = None;
            fs::rename(world.path("away"), world.path(&name)).unwrap();
            world.start();
        }
        Some(Fault::Limit(index, key)) => {
            world.backends()[index].as_object_mut().unwrap().remove(key);
            world.reload();
        }
        None => {}
    }
}

/// Leaves an empty mount point.
pub(super) fn take_backend_away(world: &mut World) -> Option<()> {
    heal(world);
    let name = world.any_backend();
    world.note(&name);
    world.node = None;
    fs::rename(world.path(&name), world.path("away")).unwrap();
    world.new_folder(&name);
    world.fault = Some(Fault::Away(name));
    world.start();
    Some(())
}

pub(super) fn fill_backend(world: &mut World) -> Option<()> {
    world.span_cut = u64::MAX;
    limit(world, "quota_bytes")
}

pub(super) fn spend_budget(world: &mut World) -> Option<()> {
    limit(world, "ingress_byte_limit")
}

fn limit(world: &mut World, key: &'static str) -> Option<()> {
    heal(world);
    let index = world.rng.usize(..2);
    world.backends()[index][key] = json!("80KiB");
    world.fault = Some(Fault::Limit(index, key));
    world.reload();
    Some(())
}

/// Loses a backend's data. The removal must list exactly what is lost.
pub(super) fn empty_backend(world: &mut World) -> Option<()> {
    let name = world.any_backend();
    prepare_removal(world);
    world.settle();
    world.node = None;
    fs::remove_dir_all(world.path(&name)).unwrap();
    world.new_folder(&name);
    world.start();
    for loss in world
        .admin(&format!("backends remove {name} --accept-loss --yes --detach"))
        .as_array()
        .unwrap()
    {
        let text = |field: &str| loss[field].as_str().map(str::to_owned);
        let Some(id) = text("version") else { continue };
        let name = Name {
            bucket: text("bucket")?,
            key: text("key")?,
            id,
        };
        assert!(
            world.config["replication"]["factor"] == 1 || world.model.get(&name).unwrap().is_lost(),
            "{name:?} had one replica"
        );
        world.model.lose(&name);
    }
    finish_removal(world, &name);
    world.backup_file = None;
    Some(())
}

/// Damages a replica that has a sound twin. Reads must fail over, and the scrub must lead to a repair.
pub(super) fn corrupt_replica(world: &mut World) -> Option<()> {
    heal(world);
    (world.config["replication"]["factor"] == 2).then_some(())?;
    world.settle();
    let backend = world.any_backend();
    let view = world.node().view();
    let mut files = stored_attempts(&world.path(&backend));
    files.retain(|(blob, _)| {
        raft_machine::queries::blob(&view, *blob)
            .unwrap()
            .is_some_and(|row| row.present() == 2)
    });
    let (_, path) = world.rng.choice(files)?;
    let mut bytes = fs::read(&path).unwrap();
    let position = world.rng.usize(..bytes.len());
    bytes[position] ^= 1;
    fs::write(path, bytes).unwrap();
    world.check();
    world.admin("jobs run scrub");
    world.settle();
    Some(())
}
