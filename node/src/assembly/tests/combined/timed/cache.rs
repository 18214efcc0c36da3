//! The shared read cache, with damaged entries and homes that fail in mid-chunk. No read may return a wrong byte.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_storage::replicas::{ChunkStore, MemoryChunks};
use node_storage::testing::bytes;
use raft_types::BlobId;
use serde_json::json;

use super::super::cluster::NAMES;
use super::super::sim::{self, Wire};
use super::super::world::World;
use super::SECOND;
use super::faults::{Cut, Fault, await_calm, can_write, end_faults, inject, serving_nodes};
use super::requests::{Pending, compare, read, write};
use super::worlds::SCRATCH;
use crate::assembly::tests::chunk_stores;

/// One home holds all of it. It is too long for the memory tier, and for the sockets between two nodes.
const LENGTH: usize = 900_000;
/// The pause after each piece of a response, in which its home can fail.
const PIECE_DELAY: Duration = Duration::from_millis(10);
/// More than a miss takes, and less than a silent connection needs to break.
const MISS_LIMIT_MILLIS: u64 = 2000;

type Entry = (BlobId, u64, Bytes);

pub(super) fn enable(world: &mut World) {
    world.config["cache"] = json!({"size": "auto"});
    for name in NAMES {
        chunk_stores::install(name);
    }
}

fn store_of(node: usize) -> Arc<MemoryChunks> {
    chunk_stores::of_node(NAMES[node]).unwrap()
}

fn target() -> String {
    format!("/{SCRATCH}/cached")
}

fn egress(world: &World) -> u64 {
    let stores = world.timed.stores.iter();
    let providers = stores.filter_map(|store| store.provider.as_ref());
    providers.map(|provider| provider.account.lock().egress()).sum()
}

/// Writes a new object and reads it once, without faults. Returns the node that now has most of its chunks.
fn warm_object(world: &mut World) -> Option<usize> {
    world.timed.shape.is_roomy().then_some(())?;
    await_calm(world);
    can_write(world).then_some(())?;
    let body = bytes(world.rng.u64(..), LENGTH);
    write(world, &target(), &[], Some(&body));
    let nodes = 0..world.timed.shape.nodes;
    let before: Vec<Entry> = nodes.clone().flat_map(|node| store_of(node).entries()).collect();
    read(world, 1, &target());
    sim::sleep(SECOND);
    let is_new = |entry: &&Entry| before.iter().all(|old| old.0 != entry.0);
    nodes.max_by_key(|node| store_of(*node).entries().iter().filter(is_new).count())
}

/// Returns whether each node has sent the object.
fn read_through_every_node(world: &mut World) -> bool {
    let target = target();
    let mut is_served = true;
    for node in serving_nodes(world) {
        let pending = Pending::begin(world, node, &format!("GET {target}"), &[], b"");
        match pending.finish_with(world, &[200]) {
            Some(response) => compare(world, 1, &target, &response),
            None => is_served = false,
        }
    }
    is_served
}

pub(super) fn read_cached_object(world: &mut World) -> Option<()> {
    warm_object(world)?;
    let before = egress(world);
    // Jobs may download a little meanwhile.
    if read_through_every_node(world) && egress(world).saturating_sub(before) < LENGTH as u64 / 10 {
        sim::reach("cache hit through every node");
    }
    write(world, &target(), &[], None);
    Some(())
}

/// Flips, truncates, extends and swaps half of all entries. Later actions meet the damage of other objects.
pub(super) fn damage_cache(world: &mut World) -> Option<()> {
    warm_object(world)?;
    let mut damaged = Vec::new();
    for node in 0..world.timed.shape.nodes {
        let store = store_of(node);
        let entries = store.entries();
        for (blob, number, chunk) in &entries {
            let mut wrong = chunk.to_vec();
            let position = world.rng.usize(..wrong.len());
            match world.rng.u8(..8) {
                0 => wrong[position] ^= 1,
                1 => wrong.truncate(position.max(1)),
                2 => wrong.push(0),
                3 => wrong = world.rng.choice(&entries)?.2.to_vec(),
                _ => {}
            }
            if wrong[..] != chunk[..] {
                let wrong = Bytes::from(wrong);
                store.put(*blob, *number, wrong.clone());
                damaged.push((node, (*blob, *number, wrong)));
            }
        }
    }
    world.note(&format!("damage {} cache entries", damaged.len()));
    let is_served = read_through_every_node(world);
    sim::sleep(SECOND);
    let is_gone = |(node, entry): &(usize, Entry)| !store_of(*node).entries().contains(entry);
    if is_served && damaged.iter().any(is_gone) {
        sim::reach("damaged cache entry removed");
    }
    write(world, &target(), &[], None);
    Some(())
}

pub(super) fn kill_cache_home(world: &mut World) -> Option<()> {
    fail_in_mid_chunk(world, Fault::Down, "read outlived a killed home")
}

pub(super) fn silence_cache_home(world: &mut World) -> Option<()> {
    let silence = |home| Fault::CutOff(home, Cut::Silent);
    fail_in_mid_chunk(world, silence, "read outlived a silent home")
}

/// Injects the fault once the home has begun to respond. Reaches `outcome` if the read takes about as long as a miss.
fn fail_in_mid_chunk(world: &mut World, fault: fn(usize) -> Fault, outcome: &str) -> Option<()> {
    world.is_cluster().then_some(())?;
    let home = warm_object(world)?;
    let reader = (home + 1) % world.timed.shape.nodes;
    let target = target();
    let store = store_of(home);
    let lookups = store.lookups();
    let set_wire = |wire| sim::set_wire(NAMES[home], NAMES[reader], wire);
    set_wire(Wire::Slow(PIECE_DELAY));
    let pending = Pending::begin(world, reader, &format!("GET {target}"), &[], b"");
    let is_asked = || (store.lookups() > lookups).then_some(());
    let is_responding = sim::wait(SECOND, SECOND / 1000, is_asked).is_some();
    // Only the first piece of the response arrives.
    sim::sleep(PIECE_DELAY / 2);
    set_wire(Wire::Silent);
    sim::sleep(PIECE_DELAY);
    let is_interrupted = is_responding && !pending.is_finished();
    let before = egress(world);
    let failed_at = sim::now();
    inject(world, fault(home));
    if fault(home) == Fault::Down(home) {
        // Resets the connection, which loses the rest.
        set_wire(Wire::Refused);
    }
    if let Some(response) = pending.finish_with(world, &[200]) {
        compare(world, 1, &target, &response);
        let has_missed = egress(world) > before;
        if is_interrupted && has_missed && sim::now() - failed_at < MISS_LIMIT_MILLIS {
            sim::reach(outcome);
        }
    }
    set_wire(Wire::Open);
    end_faults(world);
    read(world, 1, &target);
    write(world, &target, &[], None);
    Some(())
}
