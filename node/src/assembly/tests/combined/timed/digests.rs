//! Nodes that have applied the same log entries must have the same state.

use std::collections::BTreeSet;

use raft::View;
use raft_machine::{Cursor, ReadTables};
use raft_types::keys::{KeyRange, Table};

use super::super::cluster::NAMES;
use super::super::sim;
use super::super::world::World;
use super::SECOND;
use super::requests::fail;

const REPORTED_ROWS: usize = 10;

/// Compares the nodes that are at the same index.
pub(super) fn compare(world: &mut World) {
    if !world.is_cluster() {
        return;
    }
    if world.timed.shape.noise.is_some() && world.timed.faults.is_empty() {
        // With latency, followers are behind just after a write.
        sim::wait(SECOND, SECOND / 100, || {
            let views = world.node().local_views();
            let indexes: BTreeSet<_> = views.iter().map(|(_, view)| view.applied_index()).collect();
            (indexes.len() == 1).then_some(())
        });
    }
    if let Some(detail) = divergence(&world.node().local_views()) {
        fail(world, 1, "nodes differ at one log index", &detail);
    }
}

fn divergence(views: &[(usize, View)]) -> Option<String> {
    let digests: Vec<_> = views.iter().map(|(_, view)| view.digest().unwrap()).collect();
    for (second, (index, digest)) in digests.iter().enumerate() {
        let Some(first) = digests[..second].iter().position(|(other, _)| other == index) else {
            continue;
        };
        sim::reach("digests compared");
        if digests[first].1 != *digest {
            let lines = [(first, second), (second, first)].map(|(own, other)| {
                let extra = &rows(&views[own].1) - &rows(&views[other].1);
                let shown: Vec<_> = extra.iter().take(REPORTED_ROWS).collect();
                format!("at index {index}, only {} has {shown:#?}", NAMES[views[own].0])
            });
            return Some(lines.join("\n"));
        }
    }
    None
}

fn rows(view: &View) -> BTreeSet<String> {
    let mut rows = BTreeSet::new();
    for &table in Table::ALL {
        let range = KeyRange::of_table(table);
        let mut cursor = view.cursor(&range.lower, &range.upper).unwrap();
        while let Some((key, value)) = cursor.entry() {
            rows.insert(format!("{table:?} {}: {}", hex::encode(key), hex::encode(value)));
            cursor.next().unwrap();
        }
    }
    rows
}
