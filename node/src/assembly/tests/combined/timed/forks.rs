//! Rolls a cluster back while its provider is down or slow, lets the old metadata serve, and checks each remedy against
//! the acknowledged writes of both histories.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::super::audit::check_invariants;
use super::super::cluster::new_address;
use super::super::rollbacks::{await_problem, put_back, take_snapshot};
use super::super::sim;
use super::super::world::{DAY, World};
use super::TIMED;
use super::provider::{BUCKET, Provider};

/// Long enough for a backup, the off-site copy and the first pass of a sweep.
const SETTLING_TIME: Duration = Duration::from_secs(100);

/// How the provider behaves while the old metadata starts.
#[derive(Clone, Copy, PartialEq)]
enum Outage {
    Down,
    /// Too slow for the check at the start.
    Slow,
}

/// How the cluster learns of the other history.
#[derive(Clone, Copy)]
enum Discovery {
    WhileServing,
    /// It then halts, as if it had never served.
    AtNextStart,
    Never,
}

/// What clients have been told of one history.
#[derive(Clone, Default)]
struct Acknowledged {
    /// The body of each path.
    objects: BTreeMap<String, String>,
    /// The paths that were written after the snapshot.
    written: Vec<String>,
}

struct Fork {
    world: World,
    provider: Provider,
    /// The history that the rollback has ended.
    first: Acknowledged,
    /// The history of the old metadata.
    second: Acknowledged,
}

impl Acknowledged {
    fn put(&mut self, world: &mut World, path: &str) {
        let body = world.new_name("body");
        world.send(&format!("PUT {path}"), &[], body.as_bytes()).ok();
        self.objects.insert(path.to_owned(), body);
        self.written.push(path.to_owned());
    }
}

impl Fork {
    /// One node has a replica on its disk and one at the provider. Three nodes keep their off-site copy there.
    fn configure(seed: u64, nodes: usize) -> (World, Provider) {
        let mut world = World::unstarted(TIMED + seed);
        let provider = Provider::start("cloud", Duration::from_millis(2));
        world.config["encryption"]["enabled"] = json!(true);
        world.config["garbage"] = json!({"min_age": "1h"});
        if nodes == 1 {
            world.backends().pop();
            world.config["replication"]["factor"] = json!(2);
        } else {
            world.addresses.extend((0..nodes).map(|_| new_address()));
            world.configure_cluster();
            world.config["replication"]["offsite"] = json!("cloud");
        }
        world.backends().push(json!({
            "name": "cloud",
            "endpoint": format!("http://{}", provider.address),
            "bucket": BUCKET,
            "access_key_id": "cloud",
            "secret_access_key": "secret-of-the-provider",
            "force_path_style": true,
        }));
        (world, provider)
    }

    /// Everything that the machines' snapshots contain.
    fn volumes(world: &World) -> Vec<PathBuf> {
        let backends = world.config["backends"].as_array().unwrap().iter();
        let disks = backends.filter_map(|backend| Some(PathBuf::from(backend["path"].as_str()?)));
        disks.chain(world.data_folders()).collect()
    }

    /// Ends with the old metadata serving, and the provider still in its outage.
    fn new(seed: u64, nodes: usize, outage: Outage) -> Self {
        let mut fork = Self::with_first_history(seed, nodes);
        fork.roll_back(outage);
        fork
    }

    fn with_first_history(seed: u64, nodes: usize) -> Self {
        let (mut world, provider) = Self::configure(seed, nodes);
        world.start();
        world.send("PUT /data", &[], b"").ok();
        let mut shared = Acknowledged::default();
        for key in ["kept", "replaced-first", "replaced-second", "deleted-first"] {
            shared.put(&mut world, &format!("/data/{key}"));
        }
        shared.written.clear();
        for user in ["kept", "revoked-first", "revoked-second"] {
            world.add_user(user, "data");
        }
        world.advance(SETTLING_TIME);
        Self::volumes(&world)
            .iter()
            .for_each(|volume| take_snapshot(volume));

        // The first history is the longer one, so its log indexes are higher although its writes are older.
        let mut first = shared.clone();
        for number in 0..world.rng.u8(40..50) {
            first.put(&mut world, &format!("/data/first-{number}"));
            world.advance(Duration::from_secs(1));
        }
        first.put(&mut world, "/data/replaced-first");
        first.put(&mut world, "/data/both");
        world.send("DELETE /data/deleted-first", &[], b"").ok();
        first.objects.remove("/data/deleted-first");
        world.admin("users disable revoked-first");
        world.advance(SETTLING_TIME);
        Self {
            world,
            provider,
            first,
            second: shared,
        }
    }

    fn roll_back(&mut self, outage: Outage) {
        let world = &mut self.world;
        world.node = None;
        Self::volumes(world).iter().for_each(|volume| put_back(volume));
        match outage {
            Outage::Down => self.provider.account.lock().refusal = Some((503, "ServiceUnavailable")),
            Outage::Slow => self.provider.account.lock().delay = Duration::from_secs(6),
        }
        world.start();
        for key in ["both", "replaced-second", "second"] {
            self.second.put(world, &format!("/data/{key}"));
        }
        world.admin("users disable revoked-second");
        world.advance(SETTLING_TIME);
    }

    /// Ends the outage, and stops the cluster.
    fn discover(&mut self, discovery: Discovery) {
        if !matches!(discovery, Discovery::WhileServing) {
            self.world.node = None;
        }
        let mut account = self.provider.account.lock();
        account.refusal = None;
        account.delay = Duration::ZERO;
        drop(account);
        let world = &mut self.world;
        match discovery {
            Discovery::WhileServing => {
                world.advance(SETTLING_TIME);
                await_problem(
                    &world.path("data"),
                    "the backends have changes that this metadata lacks",
                );
                world.node = None;
            }
            Discovery::AtNextStart => world.expect_halt(&world.write_configs(), &world.data_folders()),
            Discovery::Never => {}
        }
    }

    fn start_recovered(&mut self) {
        self.world.start();
        check_invariants(&self.world);
    }

    /// The readable objects, by path.
    fn objects(&self) -> BTreeMap<String, String> {
        let state = self.world.observe();
        let paths = state
            .versions()
            .into_iter()
            .map(|(name, _)| format!("/{}/{}", name.bucket, name.key));
        let read = |path: String| {
            let response = self.world.get(&path);
            (response.status == 200).then(|| (path, response.text().to_owned()))
        };
        paths.filter_map(read).collect()
    }

    fn users(&self) -> Vec<String> {
        self.world.observe().users.into_keys().collect()
    }

    /// The later PUT of each key must win, and the earlier one must be listed.
    fn check_rebuild(&mut self, arguments: &str) {
        self.world.offline(&format!("rebuild {arguments}")).unwrap();
        self.start_recovered();
        let mut expected = self.first.objects.clone();
        for path in &self.second.written {
            expected.insert(path.clone(), self.second.objects[path].clone());
        }
        let mut objects = self.objects();
        // No footer records a delete.
        objects.remove("/data/deleted-first");
        assert_eq!(objects, expected);
        let superseded = self.world.try_admin_at(0, "rebuild list superseded").unwrap();
        assert!(superseded.contains("\"both\""), "{superseded}");
    }

    /// Restores, which must first refuse and name every write of the history that it leaves out.
    fn check_restore(&mut self, arguments: &str, kept: &Acknowledged, left_out: &Acknowledged) -> String {
        let refusal = self.world.offline(&format!("restore {arguments}")).unwrap_err();
        assert!(refusal.contains("holdfast rebuild"), "{refusal}");
        for path in &left_out.written {
            let (bucket, key) = path[1..].split_once('/').unwrap();
            assert!(
                refusal.contains(&format!("left out      {bucket} {key:?} PUT")),
                "{path}: {refusal}"
            );
        }
        self.world
            .offline(&format!("restore {arguments} --accept-loss"))
            .unwrap();
        self.start_recovered();
        assert_eq!(self.objects(), kept.objects);
        assert_eq!(self.users(), ["kept"]);
        refusal
    }

    /// The node's own metadata is the second history, so the restore must return the first.
    fn check_restore_of_first(&mut self) {
        let refusal = self.check_restore("", &self.first.clone(), &self.second.clone());
        let lost = refusal
            .lines()
            .filter_map(|line| line.strip_prefix("lost          data "));
        let keys = Vec::from_iter(lost.filter_map(|line| line.split('"').nth(1)));
        assert_eq!(keys, ["both", "replaced-second", "second"], "{refusal}");
    }
}

fn simulate(seed: u64, nodes: usize, outage: Outage, discovery: Discovery, remedy: fn(&mut Fork)) {
    sim::run(seed, || {
        let mut fork = Fork::new(seed, nodes, outage);
        fork.discover(discovery);
        remedy(&mut fork);
    });
}

fn rebuild(fork: &mut Fork) {
    fork.check_rebuild("");
    assert_eq!(fork.users(), ["kept"]);
}

fn recover(fork: &mut Fork) {
    let refusal = fork.world.offline("recover --yes").unwrap_err();
    assert!(
        refusal.contains("holdfast rebuild") && !refusal.contains("holdfast restore"),
        "{refusal}"
    );
    fork.world.offline("recover --yes --accept-loss").unwrap();
    fork.start_recovered();
    assert_eq!(fork.objects(), fork.second.objects);
    assert!(!fork.users().contains(&"revoked-second".to_owned()));
}

#[test]
fn rebuild_after_a_provider_was_down() {
    simulate(1, 1, Outage::Down, Discovery::WhileServing, rebuild);
}

#[test]
fn rebuild_after_a_provider_was_slow() {
    simulate(2, 1, Outage::Slow, Discovery::WhileServing, rebuild);
}

#[test]
fn rebuild_after_a_late_halt() {
    simulate(3, 1, Outage::Down, Discovery::AtNextStart, rebuild);
}

/// The only backups are then those of the halted node itself, and end after its last change.
#[test]
fn rebuild_after_a_late_halt_without_the_first_backups() {
    simulate(16, 1, Outage::Down, Discovery::AtNextStart, |fork| {
        let mut account = fork.provider.account.lock();
        account.objects.retain(|key, _| !key.contains("/backups/"));
        drop(account);
        fork.check_rebuild("");
    });
}

#[test]
fn rebuild_before_the_fork_is_noticed() {
    sim::run(17, || {
        let mut fork = Fork::with_first_history(17, 1);
        // The second history then has no backups, so only the node's metadata shows it.
        fork.world.config["backup"]["enabled"] = json!(false);
        fork.roll_back(Outage::Down);
        fork.world.config["backup"]["enabled"] = json!(true);
        fork.discover(Discovery::Never);
        let report = fork.world.offline("rebuild").unwrap();
        assert!(
            report.contains("differs") && !report.contains("taken back"),
            "{report}"
        );

        // A repeated rebuild must start from the same metadata.
        fork.start_recovered();
        fork.world.node = None;
        rebuild(&mut fork);
    });
}

/// The first history has pruned its backups of the time before the fork, so the two have no log entry in common.
#[test]
fn restore_after_a_rollback_by_a_week() {
    sim::run(18, || {
        let mut fork = Fork::with_first_history(18, 1);
        for _ in 0..7 {
            fork.world.advance(DAY);
            fork.first.put(&mut fork.world, "/data/daily");
            fork.world.advance(SETTLING_TIME);
        }
        fork.roll_back(Outage::Down);
        fork.discover(Discovery::Never);
        fork.world.lose_metadata();
        fork.check_restore("", &fork.second.clone(), &fork.first.clone());
    });
}

#[test]
fn rebuild_from_forked_backups() {
    simulate(4, 1, Outage::Down, Discovery::Never, |fork| {
        fork.world.lose_metadata();
        rebuild(fork);
    });
}

#[test]
fn rebuild_from_footers_and_a_blocked_marker() {
    simulate(5, 1, Outage::Down, Discovery::WhileServing, |fork| {
        fork.world.lose_metadata();
        fork.check_rebuild("--no-backup");
    });
}

#[test]
fn rebuild_on_three_nodes() {
    simulate(6, 3, Outage::Down, Discovery::WhileServing, rebuild);
}

#[test]
fn restore_after_a_provider_was_down() {
    simulate(7, 1, Outage::Down, Discovery::WhileServing, |fork| {
        fork.check_restore_of_first();

        // A later rebuild leaves the second history in quarantine, and must name its writes.
        fork.world.advance(SETTLING_TIME);
        fork.world.lose_metadata();
        fork.world.offline("rebuild").unwrap();
        fork.start_recovered();
        let skipped = fork.world.try_admin_at(0, "rebuild list skipped").unwrap();
        assert!(skipped.contains("\"second\""), "{skipped}");
    });
}

#[test]
fn restore_after_a_provider_was_slow() {
    simulate(
        8,
        1,
        Outage::Slow,
        Discovery::WhileServing,
        Fork::check_restore_of_first,
    );
}

#[test]
fn restore_after_a_late_halt() {
    simulate(
        9,
        1,
        Outage::Down,
        Discovery::AtNextStart,
        Fork::check_restore_of_first,
    );
}

#[test]
fn restore_on_three_nodes() {
    simulate(
        10,
        3,
        Outage::Down,
        Discovery::WhileServing,
        Fork::check_restore_of_first,
    );
}

#[test]
fn restore_without_metadata_takes_the_newer_history() {
    simulate(11, 1, Outage::Down, Discovery::Never, |fork| {
        fork.world.lose_metadata();
        fork.check_restore("", &fork.second.clone(), &fork.first.clone());
    });
}

#[test]
fn recover_after_a_provider_was_down() {
    simulate(12, 1, Outage::Down, Discovery::WhileServing, recover);
}

#[test]
fn recover_before_the_fork_is_noticed() {
    simulate(13, 1, Outage::Down, Discovery::Never, recover);
}

#[test]
fn undelete_refuses_a_time_in_the_other_history() {
    simulate(14, 1, Outage::Down, Discovery::WhileServing, |fork| {
        let before_rollback = super::time::timestamp(sim::now() - 5 * SETTLING_TIME.as_millis() as u64 / 2);
        let refusal = fork
            .world
            .offline(&format!("rebuild --until {before_rollback}"))
            .unwrap_err();
        assert!(refusal.contains("another history"), "{refusal}");
    });
}

/// Both histories create buckets, and so assign the same ids.
#[test]
fn rebuild_lists_the_writes_of_a_clashing_bucket() {
    sim::run(15, || {
        let (mut world, provider) = Fork::configure(15, 1);
        let create = |world: &mut World, history: &mut Acknowledged, bucket: &str| {
            world.send(&format!("PUT /{bucket}"), &[], b"").ok();
            history.put(world, &format!("/{bucket}/in-{bucket}"));
        };
        world.start();
        let mut shared = Acknowledged::default();
        create(&mut world, &mut shared, "data");
        world.add_user("revoked-second", "data");
        world.advance(SETTLING_TIME);
        Fork::volumes(&world)
            .iter()
            .for_each(|volume| take_snapshot(volume));
        let mut first = shared.clone();
        for bucket in ["clashing", "twin", "shifted", "further", "moved"] {
            create(&mut world, &mut first, bucket);
        }
        world.advance(SETTLING_TIME);
        let mut fork = Fork {
            world,
            provider,
            first,
            second: shared,
        };
        fork.roll_back(Outage::Down);
        create(&mut fork.world, &mut fork.second, "rival");
        // This one has no key of its own, so only its creation time tells it from the first history's.
        fork.world.send("PUT /twin", &[], b"").ok();
        create(&mut fork.world, &mut fork.second, "moved");
        fork.discover(Discovery::WhileServing);

        fork.world.offline("rebuild").unwrap();
        fork.start_recovered();
        let mut expected = fork.first.objects.clone();
        let left_out = ["clashing", "twin", "shifted"];
        for bucket in left_out {
            expected.remove(&format!("/{bucket}/in-{bucket}"));
        }
        let moved = expected.remove("/moved/in-moved").unwrap();
        expected.insert("/holdfast-replaced-6/in-moved".to_owned(), moved);
        expected.extend(fork.second.objects.clone());
        assert_eq!(fork.objects(), expected);
        let skipped = fork.world.try_admin_at(0, "rebuild list skipped").unwrap();
        for bucket in left_out {
            assert!(skipped.contains(&format!("\"in-{bucket}\"")), "{skipped}");
        }
    });
}
