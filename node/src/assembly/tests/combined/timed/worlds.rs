//! Picks the machines, backends and features of a seed. All other settings are those of `holdfast init`.

use std::time::Duration;

use cluster_tests_kit::replica;
use fastrand::Rng;
use node_crypto::Crc64Nvme;
use raft_types::BlobId;
use serde_json::{Value, json};

use super::super::audit::stored_attempts;
use super::super::classes::{CODED, STANDARD};
use super::super::cluster::{NAMES, new_address};
use super::super::sim;
use super::super::standby::Standby;
use super::super::world::World;
use super::provider::{self, Provider};
use super::races::Races;
use super::requests::{insist, require};
use super::{MIB, disks, failpoints, sites, tasks};

/// Unversioned, with the default history window.
pub(super) const PLAIN: &str = "plain";
/// Likewise, for large objects.
pub(super) const BULK: &str = "bulk";
/// Unversioned, without history.
pub(super) const SCRATCH: &str = "scratch";
/// With Object Lock.
pub(super) const LOCKED: &str = "locked";
/// With snapshots, and a protected window of [`KEPT_DAYS`].
pub(super) const GUARDED: &str = "guarded";
pub(super) const KEPT_DAYS: u32 = 10;
/// A user who may read none of the buckets.
pub(super) const STRANGER: (&str, &str) = ("stranger", "secret-of-the-stranger");
pub(super) const EGRESS_BUDGET: u64 = 16 * MIB;
pub(super) const REQUEST_BUDGET: u64 = 1_000_000;
pub(super) const SHORTEST_LOG: u64 = 10;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shape {
    pub(super) nodes: usize,
    pub(super) disks: usize,
    pub(super) providers: usize,
    /// Whether a few large objects fill the backends.
    pub(super) is_tight: bool,
    /// Whether the first provider has monthly budgets.
    pub(super) has_budget: bool,
    pub(super) has_coding: bool,
    pub(super) has_second_site: bool,
    /// Whether that site is paired with the whole cluster, instead of one bucket.
    pub(super) has_site_pair: bool,
    pub(super) encrypts: bool,
    pub(super) compresses: bool,
    pub(super) packs: bool,
    pub(super) noise: Option<Noise>,
}

/// The further choices of a noisy world.
#[derive(Clone, Copy, Debug)]
pub(super) struct Noise {
    pub(super) latency: sim::Latency,
    /// The log entries that are kept behind a snapshot. Three times as many trigger the next one.
    pub(super) log_entries: u64,
    /// Of repair and rebalance.
    batch_size: u64,
    /// Whether racing clients write bodies of over 1 MiB.
    pub(super) has_large_bodies: bool,
}

/// The truth about a backend.
pub(super) struct Store {
    pub(super) name: String,
    /// The bytes that objects may take.
    pub(super) capacity: u64,
    /// The node of a disk.
    pub(super) owner: Option<usize>,
    pub(super) provider: Option<Provider>,
}

impl Shape {
    /// The numbers of nodes, disks and providers.
    fn pick_layout(rng: &mut Rng) -> (usize, usize, usize) {
        let nodes: usize = rng.choice([1, 1, 1, 3, 3, 3, 3, 5]).unwrap();
        let layouts = [
            (nodes, 0),
            (nodes + 1, 0),
            (nodes, 1),
            (0, 1),
            (0, 2),
            (0, 2),
            (nodes, 0),
        ];
        let (disks, providers): (usize, usize) = rng.choice(layouts).unwrap();
        (nodes, disks, providers)
    }

    /// Recorded seeds depend on the order of the draws.
    pub(super) fn pick(rng: &mut Rng, is_noisy: bool) -> Self {
        let has_init_layout = is_noisy && rng.bool();
        let (nodes, disks, providers) = if has_init_layout {
            (3, 3, 0)
        } else {
            Self::pick_layout(rng)
        };
        let is_tight = rng.u8(..5) < 2;
        let mut shape = Self {
            nodes,
            disks,
            providers,
            is_tight,
            has_budget: !is_tight && providers > 0 && disks + providers > 1,
            has_coding: !is_tight && disks >= 3 && rng.bool(),
            has_second_site: rng.u8(..4) == 0,
            has_site_pair: false,
            encrypts: rng.u8(..4) > 0,
            compresses: rng.bool(),
            packs: !has_init_layout && rng.u8(..4) == 0,
            noise: None,
        };
        // A demotion protects the history of every bucket, which would fill tight backends.
        shape.has_site_pair = shape.has_second_site && !is_tight && rng.u8(..4) < 3;
        if is_noisy {
            shape.noise = Some(Noise {
                latency: sim::Latency {
                    link: rng.choice([0, 2, 8]).unwrap(),
                    disk: rng.choice([0, 1, 4]).unwrap(),
                },
                log_entries: rng.choice([SHORTEST_LOG, 50, 300]).unwrap(),
                batch_size: rng.choice([2, 10, 50]).unwrap(),
                has_large_bodies: shape.is_roomy() && rng.bool(),
            });
        }
        shape
    }

    /// Whether neither space nor egress is scarce.
    pub(super) fn is_roomy(&self) -> bool {
        !self.is_tight && !self.has_budget
    }

    pub(super) fn factor(&self) -> usize {
        (self.disks + self.providers).min(2)
    }
}

impl Store {
    /// The blob and size of each replica or shard that is really there.
    pub(super) fn contents(&self, world: &World) -> Vec<(BlobId, u64)> {
        let mut found = Vec::new();
        if let Some(provider) = &self.provider {
            let account = provider.account.lock();
            for (key, body) in &account.objects {
                found.extend(blob_of(key).map(|blob| (blob, body.len() as u64)));
            }
        } else {
            for (blob, path) in stored_attempts(&world.path(&self.name)) {
                found.push((blob, replica::read(&path).unwrap().len() as u64));
            }
        }
        found
    }

    /// The bytes of replicas, backups and all else.
    pub(super) fn used(&self, world: &World) -> u64 {
        match &self.provider {
            Some(provider) => provider.account.lock().used(),
            None => disks::allocated(&world.path(&self.name)),
        }
    }

    /// The checksum of each attempt to store a blob here.
    pub(super) fn checksums(&self, world: &World, blob: BlobId) -> Vec<u64> {
        if let Some(provider) = &self.provider {
            let account = provider.account.lock();
            let attempts = account
                .objects
                .iter()
                .filter(|(key, _)| blob_of(key) == Some(blob));
            return attempts.map(|(_, body)| Crc64Nvme::of(body)).collect();
        }
        stored_attempts(&world.path(&self.name))
            .into_iter()
            .filter(|(found, _)| *found == blob)
            .map(|(_, path)| Crc64Nvme::of(&replica::read(&path).unwrap()))
            .collect()
    }

    /// Flips a bit of a blob's replica.
    pub(super) fn damage(&self, world: &World, blob: BlobId, position: usize) {
        if let Some(provider) = &self.provider {
            for (key, body) in &mut provider.account.lock().objects {
                if blob_of(key) == Some(blob) {
                    let mut bytes = body.to_vec();
                    bytes[position] ^= 1;
                    *body = bytes.into();
                }
            }
            return;
        }
        for (found, path) in stored_attempts(&world.path(&self.name)) {
            if found == blob {
                replica::damage(&path, position);
            }
        }
    }
}

pub(super) fn blob_of(key: &str) -> Option<BlobId> {
    key.rsplit('/').next()?.split_once('-')?.0.parse().ok()
}

pub(super) fn configure(world: &mut World, is_noisy: bool) {
    let shape = Shape::pick(&mut world.rng, is_noisy);
    world.timed.shape = shape;
    world.note(&format!("{shape:?}"));
    let mut backends: Vec<_> = (0..shape.disks).map(|index| new_disk(world, index)).collect();
    backends.extend((0..shape.providers).map(|index| new_provider(world, index)));

    let config = &mut world.config;
    for key in ["background", "disk_reserve", "rebalance"] {
        config.as_object_mut().unwrap().remove(key);
    }
    config["backends"] = json!(backends);
    config["routing_strategy"] = json!(if shape.packs { "pack" } else { "spread" });
    config["replication"] = json!({"factor": shape.factor()});
    config["encryption"]["enabled"] = json!(shape.encrypts);
    config["compression"] = json!({"enabled": shape.compresses});
    config["integrity"] = json!({"enabled": true, "scrubber_period": "720h"});
    config["history"] = json!({"window": "24h"});
    config["garbage"] = json!({"min_age": "1h"});
    config["backup"] = json!({"enabled": true, "copies": 3, "restore_window": "24h"});
    let stranger =
        json!({"access_key_id": STRANGER.0, "secret_access_key": STRANGER.1, "create_buckets": true});
    config["users"].as_array_mut().unwrap().push(stranger);
    if shape.has_coding {
        config["storage_classes"] = json!([
            {"name": STANDARD},
            {"name": CODED, "erasure": "2+1", "erasure_min_size": 4096},
        ]);
    }
    if let Some(noise) = shape.noise {
        add_noise(world, noise);
    }
    if shape.nodes > 1 {
        connect_nodes(world);
    }
    if shape.has_second_site {
        world.standby = Some(Standby::start(world));
    }
}

fn add_noise(world: &mut World, noise: Noise) {
    sim::set_latency(noise.latency);
    raft::failpoint::install(failpoints::hook);
    world.timed.races = Some(Races::default());
    world.config["metadata"] = json!({
        "snapshot_entries": 3 * noise.log_entries,
        "snapshot_interval": "1s",
        "log_entries": noise.log_entries,
    });
    world.config["replication"]["batch_size"] = json!(noise.batch_size);
    world.config["rebalance"] = json!({"batch_size": noise.batch_size});
}

fn pick_size(world: &mut World) -> u64 {
    let scale = if world.timed.shape.is_tight {
        MIB
    } else {
        1024 * MIB
    };
    world.rng.u64(10..=16) * scale
}

fn new_disk(world: &mut World, index: usize) -> Value {
    let nodes = world.timed.shape.nodes;
    let mut backend = world.new_backend();
    if nodes > 1 {
        backend["type"] = json!("node");
        backend["node"] = json!(NAMES[index % nodes]);
    }
    let name = backend["name"].as_str().unwrap().to_owned();
    let total = pick_size(world);
    disks::register(&world.path(&name), total);
    world.timed.stores.push(Store {
        name,
        // The default reserve is at most a quarter.
        capacity: total / 4 * 3,
        owner: Some(index % nodes),
        provider: None,
    });
    backend
}

/// The first provider is the fastest, so that reads are drawn to its budget.
fn new_provider(world: &mut World, index: usize) -> Value {
    let name = world.new_name("cloud");
    let provider = Provider::start(&name, Duration::from_millis(2 + 30 * index as u64));
    let capacity = pick_size(world);
    let mut backend = json!({
        "name": name,
        "endpoint": format!("http://{}", provider.address),
        "bucket": provider::BUCKET,
        "access_key_id": name,
        "secret_access_key": "secret-of-the-provider",
        // Scrubbing reads whole replicas there, and so finds every damage.
        "provider": "minio",
        "quota_bytes": capacity,
    });
    if index == 0 && world.timed.shape.has_budget {
        backend["egress_byte_limit"] = json!(EGRESS_BUDGET);
        backend["api_request_limit"] = json!(REQUEST_BUDGET);
    }
    world.timed.stores.push(Store {
        name,
        capacity,
        owner: None,
        provider: Some(provider),
    });
    backend
}

fn connect_nodes(world: &mut World) {
    let folder = world.path("pki");
    let pki = |words: &str| {
        crate::cli::captured::run(&format!("holdfast pki {words} --dir {}", folder.display())).unwrap()
    };
    pki("init");
    for name in &NAMES[..world.timed.shape.nodes] {
        pki(&format!("issue {name} --days 2000"));
        let address = new_address();
        sim::own_address(name, address);
        world.addresses.push(address);
    }
    let lines: Vec<_> = world.addresses.iter().map(ToString::to_string).collect();
    std::fs::write(world.path("peers"), lines.join("\n")).unwrap();
}

pub(super) fn create_buckets(world: &mut World) {
    for bucket in [PLAIN, BULK, SCRATCH, GUARDED] {
        insist(world, &format!("PUT /{bucket}"), &[], b"");
    }
    insist(
        world,
        &format!("PUT /{LOCKED}"),
        &[("x-amz-bucket-object-lock-enabled", "true")],
        b"",
    );
    require(
        world,
        &format!("buckets history set {SCRATCH} --window off --yes"),
    );
    require(
        world,
        &format!("buckets history set {GUARDED} --window {KEPT_DAYS}d --protected --yes"),
    );
    world.timed.guarded = Some(world.bucket_id(GUARDED));
    if world.timed.shape.has_second_site {
        sites::pair(world);
    }
    tasks::keep_snapshot(world);
}
