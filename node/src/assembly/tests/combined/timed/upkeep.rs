//! The manual's tasks that keep machines and backends in order.

use std::fs;

use raft_machine::invariants::World as Rows;
use raft_types::records::BackendState;

use super::super::cluster::NAMES;
use super::super::sim;
use super::super::world::World;
use super::churn::{during_requests, put_and_read};
use super::excuses;
use super::faults::{Fault, await_service, end_faults, inject, interrupt};
use super::promises::{read_everything, run_remedies, survivable};
use super::requests::{PATIENCE, admin, fail, require, retry, status};

/// A machine loses its metadata, and sometimes its disks. With `cluster.discovery`, it rejoins after its removal.
pub(super) fn replace_node(world: &mut World) -> Option<()> {
    world.is_cluster().then_some(())?;
    end_faults(world);
    await_service(world);
    await_voters(world);
    let node = world.rng.usize(..world.timed.shape.nodes);
    let disks = pick_lost_disks(world, node);
    inject(world, Fault::Down(node));
    world.note(&format!("lose the metadata and the disks {disks:?}"));
    fs::remove_dir_all(world.own_path("data", node)).unwrap();
    for disk in &disks {
        fs::remove_dir_all(world.path(disk)).unwrap();
        world.new_folder(disk);
    }
    await_service(world);
    require(world, &format!("cluster nodes remove {}", NAMES[node]));
    put_and_read(world);
    end_faults(world);
    interrupt(world);
    await_voters(world);
    for disk in &disks {
        require(
            world,
            &format!("backends remove {disk} --accept-loss --yes --detach"),
        );
    }
    for disk in &disks {
        await_removal(world, disk);
        require(world, &format!("backends attach {disk}"));
    }
    read_everything(world, 3);
    Some(())
}

/// All disks of the node, or none.
fn pick_lost_disks(world: &mut World, node: usize) -> Vec<String> {
    let shape = world.timed.shape;
    // The repair needs space and egress.
    if shape.is_tight || shape.has_budget || world.rng.bool() || survivable(world, "node").is_none() {
        return Vec::new();
    }
    let stores = world.timed.stores.iter();
    stores
        .filter(|store| store.owner == Some(node))
        .map(|store| store.name.clone())
        .collect()
}

fn await_voters(world: &mut World) {
    let all_vote = |world: &mut World| {
        let report = status(world)?;
        let voters = report["nodes"]
            .as_array()?
            .iter()
            .filter(|node| matches!(node["role"].as_str(), Some("leader" | "follower")))
            .count();
        (voters == world.timed.shape.nodes).then_some(())
    };
    if retry(world, PATIENCE, all_vote).is_none() {
        let nodes = admin(world, "cluster nodes list").unwrap_or_default();
        fail(world, 3, "a node does not become a voter", &nodes.to_string());
    }
}

fn await_removal(world: &mut World, disk: &str) {
    let is_removed = |world: &mut World| {
        run_remedies(world);
        let rows = Rows::read(&world.node().view()).unwrap();
        let is_listed = rows
            .backends
            .values()
            .any(|row| row.name.as_str() == disk && row.state != BackendState::Removed);
        (!is_listed).then_some(())
    };
    if retry(world, PATIENCE, is_removed).is_none() {
        fail(world, 3, "an abandoned backend is not removed", disk);
    }
}

/// Starts a rebalance or a scrub while clients work. Only a fault excuses a refusal.
pub(super) fn run_maintenance(world: &mut World) -> Option<()> {
    let command = world
        .rng
        .choice(["backends rebalance --detach", "jobs run scrub"])?;
    during_requests(world, |world| {
        if world.timed.faults.is_empty() {
            require(world, command);
        } else if let Err(error) = admin(world, command) {
            excuses::failed_command(world, sim::now(), &error);
        }
    });
    put_and_read(world)
}
