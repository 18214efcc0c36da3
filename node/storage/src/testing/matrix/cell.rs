//! One run of a matrix cell: a world with an object, the row's fault, and the checks after the fault ends.

use bytes::Bytes;
use node_backend::Operation;
use node_backend::fault::{KeyFilter, Rule, RuleId};
use node_crypto::Crc64Nvme;
use raft_machine::invariants::violations;
use raft_types::records::{Replica, ReplicaState};
use raft_types::{BackendId, BlobId};

use super::faults::{EARLIER, OTHER, Row};
use crate::testing::{CHUNK, Options, World, bytes};

/// The object of every cell.
pub(super) const KEY: &str = "object";
/// Its length, unless a scenario writes another.
pub(super) const LENGTH: usize = 5 * CHUNK as usize + 17;
/// Turns in which a job gets as far as it can: one to find a source wanting, one to go around it, two to clean up.
pub(super) const TURNS: usize = 4;

/// Which backends misbehave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// The first that is asked: the work must get done without it.
    One,
    /// All, and they keep versions: the work may fail, and nothing may be lost or left behind.
    All,
}

impl Reach {
    pub(super) async fn world(self, backends: u32) -> World {
        let options = Options {
            backends,
            copies: 2,
            versioned: self == Self::All,
            ..Options::default()
        };
        Box::pin(World::with(options)).await
    }
}

pub(super) struct Cell {
    pub(super) world: World,
    pub(super) row: Row,
    pub(super) reach: Reach,
    /// What [`KEY`] must hold in the end.
    pub(super) content: Bytes,
    rules: Vec<(usize, RuleId)>,
}

impl Cell {
    /// The object lies on the first two backends.
    pub(super) async fn new(world: World, row: Row, reach: Reach) -> Self {
        for (seed, key, decoy) in [(1, "decoys", OTHER), (2, KEY, EARLIER)] {
            world.put(key, &bytes(seed, LENGTH)).await.unwrap();
            let blob = world.blobs_of(key)[0];
            let stored = stored_bytes(&world, blob, &world.blob(blob).replicas[0]).unwrap();
            for backend in &world.backends {
                backend.memory.plant(decoy, stored.clone());
            }
        }
        let content = bytes(3, LENGTH);
        world.delete("decoys").await.unwrap();
        world.put(KEY, &content).await.unwrap();
        world.jobs.release().await;
        world.jobs.collect().await;
        Self {
            world,
            row,
            reach,
            content,
            rules: Vec::new(),
        }
    }

    /// Lets the fault begin. `first` names the backend that is asked first for an operation.
    pub(super) fn strike(&mut self, first: impl Fn(Operation) -> usize) {
        for &operation in self.row.operations {
            // A listing names a prefix, which need not reach as far as the cluster's id.
            let key = if self.row.hits_identity || operation == Operation::List {
                KeyFilter::Any
            } else {
                KeyFilter::Contains(format!("/{}-", self.world.identity.cluster))
            };
            let rule = Rule {
                operation: Some(operation),
                key,
                when: self.row.when,
                fault: self.row.fault.clone(),
            };
            for (index, backend) in self.world.backends.iter().enumerate() {
                if self.reach == Reach::All || index == first(operation) {
                    self.rules.push((index, backend.script.add(rule.clone())));
                }
            }
        }
    }

    /// Ends the fault. It must have fired exactly if it is one of the operations that the work has `sent`.
    #[track_caller]
    pub(super) fn end_fault(&mut self, sent: &[Operation]) {
        let mut fired = 0;
        for (index, rule) in self.rules.drain(..) {
            let script = &self.world.backends[index].script;
            fired += script.fired(rule);
            script.end(rule);
        }
        let is_met = sent.iter().any(|operation| self.row.hits(*operation));
        assert_eq!(fired > 0, is_met, "the fault has fired {fired} times");
    }

    /// Whether there is no backend that does this operation as it should.
    pub(super) fn blocks(&self, operation: Operation) -> bool {
        self.reach == Reach::All && self.row.hits(operation)
    }

    pub(super) fn set_factor(&self, factor: u32) {
        self.world.change_policy(|policy| {
            policy.replication.factor = factor;
            policy.replication.write_copies = factor;
        });
    }

    /// The replicas that count as present or suspect, of all live blobs.
    pub(super) fn replicas(&self) -> Vec<(BlobId, Replica)> {
        let live = self
            .world
            .rows()
            .blobs
            .into_iter()
            .filter(|(_, record)| record.is_live());
        let all = live.flat_map(|(key, record)| {
            record
                .replicas
                .into_iter()
                .map(move |replica| (key.blob, replica))
        });
        all.filter(|(_, replica)| replica.state != ReplicaState::Removing)
            .collect()
    }

    /// How many of these do not lie on their backend as they were written.
    pub(super) fn unsound(&self) -> usize {
        let is_sound = |(blob, replica): &(BlobId, Replica)| {
            let crc = self.world.blob(*blob).content.unwrap().crc.0;
            stored_bytes(&self.world, *blob, replica).is_some_and(|stored| Crc64Nvme::of(&stored) == crc)
        };
        self.replicas()
            .iter()
            .filter(|replica| !is_sound(replica))
            .count()
    }

    /// The backend from which the object would be read now.
    pub(super) fn first_source(&self) -> usize {
        let mut replicas: Vec<_> = self.replicas().into_iter().map(|(_, replica)| replica).collect();
        self.world.attached.read_order(&mut replicas, 0);
        self.index_of(replicas[0].backend)
    }

    pub(super) fn index_of(&self, id: BackendId) -> usize {
        self.world
            .backends
            .iter()
            .position(|backend| backend.id == id)
            .unwrap()
    }

    /// One turn of the jobs that make and remove copies.
    pub(super) async fn mend(&mut self) {
        self.world.jobs.report().await;
        self.world.jobs.repair().await;
        self.world.jobs.replicate().await;
        self.world.quiet().await;
    }

    pub(super) async fn seal_epoch(&mut self) {
        self.world.quiet().await;
        self.world.epochs.rotate();
        self.world.jobs.advance().await.unwrap();
    }

    /// Without the fault the jobs alone make everything whole. Returns the world, unless it has lost a backend.
    pub(super) async fn finish(mut self) -> Option<World> {
        assert!(
            self.rules.is_empty(),
            "the scenario has not said whether its fault must fire"
        );
        self.mend().await;
        self.world.jobs.collect().await;
        self.seal_epoch().await;
        self.world.jobs.sweep_pass().await;
        // What is late lands here: after its delete and the first sweep.
        self.world.settle().await;
        assert!(
            self.world.get(KEY).await.unwrap() == self.content,
            "the object has other bytes"
        );
        let factor = self.world.attached.policy().replication.factor;
        let states: Vec<_> = self.replicas().iter().map(|(_, replica)| replica.state).collect();
        assert_eq!(states, vec![ReplicaState::Present; factor as usize]);
        assert!(self.world.rows().work.is_empty());
        if self.world.attached.get(self.world.backends[0].id).is_none() {
            Box::pin(self.world.finish()).await;
            return None;
        }
        self.world.assert_exact().await;
        assert_eq!(violations(&self.world.metadata.local()).unwrap(), []);
        self.set_factor(2);
        Some(self.world)
    }
}

fn stored_bytes(world: &World, blob: BlobId, replica: &Replica) -> Option<Bytes> {
    world
        .backend(replica.backend)
        .memory
        .bytes(&world.key_of_replica(blob, replica))
}
