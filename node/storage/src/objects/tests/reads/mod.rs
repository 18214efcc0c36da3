//! Reads: failover between replicas at any offset, slow reads, and concurrent deletion.

mod acceleration;
mod budgets;
mod chunks;
mod failover;
mod late;
mod paced;
mod parallel;
mod read_ahead;
mod slow_start;

use std::time::Duration;

use api_s3::port::{Error, ObjectGateway};
use bytes::Bytes;
use node_backend::fault::{Fault, KeyFilter, Rule, RuleId, When};
use node_backend::identity::Identity;
use node_backend::meter::cost;
use node_backend::{BackendKey, ErrorKind, KeyPrefix, Operation};
use node_common::ClassDefinition;
use raft_types::commands::RemoveReplica;
use raft_types::records::{Coding, ReplicaState, StorageClass, WorkKind};
use raft_types::{BackendId, BlobId, Command, Outcome};

use crate::jobs::JobTimes;
use crate::objects::ObjectBody;
use crate::testing::{CHUNK, Options, World, bytes, collect};

/// The next reads of replicas on a backend meet this fault; what else lies there is spared.
fn on_reads(world: &World, backend: usize, when: When, fault: Fault) -> RuleId {
    let rule = Rule {
        operation: Some(Operation::Get),
        // In the key of every attempt, and in no other.
        key: KeyFilter::Contains(world.identity.cluster.to_string()),
        when,
        fault,
    };
    world.backends[backend].script.add(rule)
}

fn states(world: &World, blob: BlobId) -> Vec<(BackendId, ReplicaState)> {
    let replicas = world.blob(blob).replicas.into_iter();
    replicas.map(|replica| (replica.backend, replica.state)).collect()
}

async fn two_copies(body: &Bytes) -> World {
    let world = World::with(Options::two_copies()).await;
    world.put("k", body).await.unwrap();
    world
}

/// Stores `body` as the only object, in 3+2 shards.
async fn coded(body: &Bytes) -> World {
    let world = World::with(Options {
        backends: 5,
        copies: 3,
        ..Options::default()
    })
    .await;
    world.change_policy(|policy| {
        let definition = ClassDefinition {
            backends: None,
            factor: Some(3),
            coding: Some(Coding { data: 3, parity: 2 }),
            min_size: 4096,
        };
        policy.classes.defined.insert(StorageClass::Standard, definition);
    });
    world.put("k", body).await.unwrap();
    world.jobs.replicate().await;
    world.jobs.collect().await;
    let files = world.blob(world.blobs_of("k")[0]).replicas;
    assert!(files.iter().all(|file| file.shard.is_some()), "{files:?}");
    world
}

/// Opens the range `bytes=OFFSET-`.
async fn seek(world: &World, offset: u64) -> Result<ObjectBody, Error> {
    let (handle, range) = world.find_open_ended("k", offset).await;
    world.gateway.read_object(handle, range).await
}

/// Gives the first backend an egress budget whose share for extra requests has `bytes` left, on any day of the month.
fn leave_extra_share(world: &World, bytes: u64) {
    world.limit_egress(0, 1 << 30);
    let left = cost(Operation::Get, bytes);
    let debit = world.attached.debit_extra(world.backends[0].id, left).unwrap();
    drain_extra_share(world);
    debit.refund(left);
}

/// Spends the first backend's share for extra requests, and returns its bytes in whole chunks.
fn drain_extra_share(world: &World) -> u64 {
    let id = world.backends[0].id;
    let steps = (0..30).rev().map(|power| 1_u64 << power);
    let spent = steps.filter(|bytes| world.attached.admit_extra(id, cost(Operation::Get, *bytes)));
    spent.sum::<u64>() / CHUNK * CHUNK
}
