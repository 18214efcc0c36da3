//! A standby that lags or is full, and the check of its "complete until".
//!
//! The client prunes like a backup tool: it writes a new pack, and then destroys the previous one. So a removal that
//! overtakes an upload leaves the standby with no pack at all.

use std::path::PathBuf;

use raft_machine::queries;
use serde_json::Value;

use super::super::model::digest;
use super::super::world::World;
use super::super::{sim, standby};
use super::SECOND;
use super::disks::{self, Mode};
use super::requests::{PATIENCE, fail, retry};
use super::site_clients::{any_bucket, destroy_key, expect_in_history, put, reconnect};
use super::site_oracle::{await_object, check_history};
use super::site_requests::Site::{First, Second};

/// How far the cluster's time may be from the true one. The client's steps are a second apart.
const TOLERANCE_MILLIS: u64 = 250;

#[derive(Debug)]
struct Pack {
    key: String,
    digest: String,
    acknowledged: u64,
    /// When its removal began; `u64::MAX` before that.
    removed: u64,
}

#[derive(Debug)]
struct Repository {
    bucket: String,
    packs: Vec<Pack>,
}

impl Repository {
    /// Starts with one pack that the standby claims. `None` while a wrong clock has left the cluster's time ahead.
    fn create(world: &mut World) -> Option<Self> {
        world.timed.shape.has_site_pair.then_some(())?;
        reconnect(world);
        // Peers read each other's clocks every five seconds.
        sim::sleep(SECOND * 6);
        let clock = queries::clock(&world.node().view()).unwrap();
        (clock.0 <= sim::now() + TOLERANCE_MILLIS).then_some(())?;
        let mut repository = Self {
            bucket: any_bucket(world),
            packs: Vec::new(),
        };
        let body = repository.add_pack(world);
        repository.await_claim(world);
        expect_in_history(world, Second, &repository.bucket, &repository.packs[0].key, &body);
        Some(repository)
    }

    fn target(&self, pack: &Pack) -> String {
        format!("/{}/{}", self.bucket, pack.key)
    }

    fn add_pack(&mut self, world: &mut World) -> Vec<u8> {
        // No key is a prefix of another.
        let key = world.new_name("pack") + ".data";
        let body = put(world, First, &format!("/{}/{key}", self.bucket));
        self.packs.push(Pack {
            key,
            digest: digest(&body),
            acknowledged: sim::now(),
            removed: u64::MAX,
        });
        sim::sleep(SECOND);
        body
    }

    fn prune(&mut self, world: &mut World) {
        let previous = self.packs.len() - 1;
        self.add_pack(world);
        self.packs[previous].removed = sim::now();
        destroy_key(world, First, &self.bucket, &self.packs[previous].key);
        sim::sleep(SECOND);
        self.check_claim(world);
    }

    fn claim(&self, world: &mut World) -> Option<u64> {
        let status = Second.status(world);
        let buckets = status["buckets"].as_array()?;
        let bucket = buckets.iter().find(|bucket| bucket["bucket"] == self.bucket)?;
        bucket["complete_until_ms"].as_u64()
    }

    /// The standby must serve each pack that the primary had at the claimed time, which this returns.
    fn check_claim(&self, world: &mut World) -> Option<u64> {
        // A claim about the future is left over from a wrong clock.
        let until = self
            .claim(world)
            .filter(|until| *until <= sim::now() + TOLERANCE_MILLIS)?;
        for pack in &self.packs {
            if pack.acknowledged + TOLERANCE_MILLIS < until && until + TOLERANCE_MILLIS < pack.removed {
                let response = Second.get(world, &self.target(pack));
                // The claim changes before a removal applies, so it binds only if it has outlasted the read.
                if digest(&response.body) != pack.digest && self.claim(world) == Some(until) {
                    let detail = format!(
                        "until {until}, but {} returns {}: {self:?}",
                        pack.key, response.status
                    );
                    fail(world, 3, "the standby is not as complete as it claims", &detail);
                }
                sim::reach("completeness checked");
            }
        }
        Some(until)
    }

    /// Waits for a claim that includes the last pack, and checks each claim until then.
    #[track_caller]
    fn await_claim(&self, world: &mut World) {
        let last = self.packs.last().unwrap();
        let is_claimed =
            |world: &mut World| self.check_claim(world).filter(|until| *until > last.acknowledged);
        if retry(world, PATIENCE, is_claimed).is_none() {
            fail(
                world,
                5,
                "\"complete until\" does not advance",
                &format!("{self:?}"),
            );
        }
        for pack in &self.packs {
            await_object(world, Second, &self.target(pack));
        }
    }
}

/// Packs come and go unsent. The link then returns for a few requests at a time.
pub(super) fn prune_while_lagging(world: &mut World) -> Option<()> {
    let mut repository = Repository::create(world)?;
    standby::cut_link_after(world, 0);
    for _ in 0..world.rng.u8(2..5) {
        repository.prune(world);
    }
    for _ in 0..world.rng.u8(..5) {
        let requests = world.rng.u8(1..30);
        standby::cut_link_after(world, requests);
        sim::sleep(SECOND * 2);
        standby::cut_link_after(world, 0);
        repository.check_claim(world);
    }
    standby::mend_link(world);
    repository.await_claim(world);
    check_history(world);
    Some(())
}

/// A full standby must take the removal, withdraw its claim, and keep its protected history.
pub(super) fn prune_while_full(world: &mut World) -> Option<()> {
    let mut repository = Repository::create(world)?;
    let disk = standby_disk(world);
    world.note("the standby's disk is full");
    disks::set_mode(&disk, Mode::Full);
    repository.prune(world);
    let first = repository.target(&repository.packs[0]);
    let is_removed = |world: &mut World| (Second.get(world, &first).status == 404).then_some(());
    if retry(world, PATIENCE, is_removed).is_none() {
        fail(world, 5, "a full standby takes no delete", &first);
    }
    repository.check_claim(world);
    check_history(world);
    world.note("the standby's disk has space again");
    disks::set_mode(&disk, Mode::Working);
    repository.await_claim(world);
    Some(())
}

/// Registers the disk at its first use, because each write to a registered disk costs a walk.
fn standby_disk(world: &mut World) -> PathBuf {
    let file = world.path("standby-config");
    let folder = world.timed.sites.standby_disk.get_or_insert_with(|| {
        let config: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        let folder = PathBuf::from(config["backends"][0]["path"].as_str().unwrap());
        disks::register(&folder, 1 << 40);
        folder
    });
    folder.clone()
}
