//! Rolls a cluster back to a moment after its last marker and backup, lets the old metadata run for days, and then recovers
//! every acknowledged PUT from the providers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use node_storage::jobs::JobId;
use serde_json::json;

use super::super::audit::check_invariants;
use super::super::cluster::new_address;
use super::super::rollbacks::{await_problem, put_back, take_snapshot};
use super::super::sim;
use super::super::world::{DAY, World};
use super::TIMED;
use super::provider::{BUCKET, Provider};
use super::providers_only::SETTLING_TIME;
use super::worlds::blob_of;

const PROVIDERS: [&str; 2] = ["east", "west"];
const LATE_PUTS: usize = 20;

/// What the lost writes leave besides their replicas.
#[derive(Clone, Copy, PartialEq)]
enum Trace {
    /// They use an epoch that is open in the snapshot, so their footers prove the rollback.
    Footers,
    /// They open an epoch, whose number the old metadata issues again.
    Nothing,
    /// They are the first writes to a bucket, and create its key.
    Keyring,
}

struct Rollback {
    world: World,
    providers: [Provider; 2],
    /// The body of each acknowledged PUT, by path.
    acknowledged: BTreeMap<String, String>,
}

impl Rollback {
    /// Objects are stored only at the providers. The bucket `data` has one, and `empty` has none.
    fn start(seed: u64, nodes: usize) -> Self {
        let mut world = World::unstarted(TIMED + seed);
        if nodes > 1 {
            world.addresses.extend((0..nodes).map(|_| new_address()));
            world.configure_cluster();
        }
        let providers = PROVIDERS.map(|name| Provider::start(name, Duration::from_millis(2)));
        for (name, provider) in PROVIDERS.into_iter().zip(&providers) {
            world.backends().push(json!({
                "name": name,
                "endpoint": format!("http://{}", provider.address),
                "bucket": BUCKET,
                "access_key_id": name,
                "secret_access_key": "secret-of-the-provider",
                "force_path_style": true,
            }));
        }
        world.config["encryption"]["enabled"] = json!(true);
        world.config["replication"]["factor"] = json!(2);
        world.config["storage_classes"] = json!([{"name": "STANDARD", "backends": PROVIDERS}]);
        world.start();
        for bucket in ["data", "empty"] {
            world.send(&format!("PUT /{bucket}"), &[], b"").ok();
        }
        let mut rollback = Self {
            world,
            providers,
            acknowledged: BTreeMap::new(),
        };
        rollback.put("/data/early");
        rollback
    }

    fn put(&mut self, path: &str) {
        let body = self.world.new_name("body");
        self.world.send(&format!("PUT {path}"), &[], body.as_bytes()).ok();
        self.acknowledged.insert(path.to_owned(), body);
    }

    fn volumes(&self) -> Vec<PathBuf> {
        let backends = self.world.config["backends"].as_array().unwrap().iter();
        let disks = backends.filter_map(|backend| Some(PathBuf::from(backend["path"].as_str()?)));
        disks.chain(self.world.data_folders()).collect()
    }

    fn replicas(&self) -> [usize; 2] {
        self.providers.each_ref().map(|provider| {
            let account = provider.account.lock();
            account
                .objects
                .keys()
                .filter(|key| blob_of(key).is_some())
                .count()
        })
    }

    /// Takes snapshots, writes, kills every node and returns to the snapshots.
    fn lose_late_puts(&mut self, trace: Trace) {
        if trace == Trace::Nothing {
            self.world.node().end_epoch();
        }
        self.world.advance(SETTLING_TIME);
        self.volumes().iter().for_each(|volume| take_snapshot(volume));
        let before = self
            .providers
            .each_ref()
            .map(|provider| provider.account.lock().objects.clone());

        let bucket = if trace == Trace::Keyring { "empty" } else { "data" };
        for number in 0..LATE_PUTS {
            self.put(&format!("/{bucket}/late-{number}"));
        }
        let mut node = self.world.node.take().unwrap();
        (0..self.world.data_folders().len()).for_each(|index| node.kill(index));
        drop(node);

        // A marker or a backup may have been due meanwhile. The kill came before it.
        let is_evidence = |key: &str| key.contains("backups/") || key.contains("marker");
        for (provider, before) in self.providers.iter().zip(before) {
            let mut account = provider.account.lock();
            account.objects.retain(|key, _| !is_evidence(key));
            account
                .objects
                .extend(before.into_iter().filter(|(key, _)| is_evidence(key)));
        }
        self.volumes().iter().for_each(|volume| put_back(volume));
        // No machine boots in the millisecond of its last write.
        sim::sleep(Duration::from_secs(1));
    }

    /// Every job runs on its timer, and each but the sweep also on request.
    fn run_for_days(&mut self) {
        for day in 0..5 {
            self.put(&format!("/data/day-{day}"));
            for job in JobId::ALL.into_iter().filter(|job| *job != JobId::Sweep) {
                // Some have nothing to do with these settings, and refuse.
                let _ = self.world.try_admin_at(0, &format!("jobs run {}", job.name()));
            }
            self.world.advance(DAY);
            self.world.advance(SETTLING_TIME);
        }
    }

    fn check_rebuild(&mut self, arguments: &str) {
        self.world.node = None;
        self.world.offline(&format!("rebuild {arguments}")).unwrap();
        self.world.start();
        check_invariants(&self.world);
        for (path, body) in &self.acknowledged {
            assert_eq!(self.world.get(path).text(), body.as_str(), "{path}");
        }
    }
}

fn after_days(seed: u64, nodes: usize, trace: Trace, check: fn(&mut Rollback)) {
    sim::run(seed, || {
        let mut rollback = Rollback::start(seed, nodes);
        rollback.lose_late_puts(trace);
        rollback.world.start();
        if trace == Trace::Footers {
            await_problem(
                &rollback.world.path("data"),
                "has a write that began after log entry",
            );
        }
        rollback.run_for_days();
        assert_eq!(
            rollback.world.reports("metadata-conflict"),
            trace == Trace::Footers
        );
        assert!(rollback.world.reports("replicas-kept"));
        check(&mut rollback);
    });
}

fn rebuild_in_place(rollback: &mut Rollback) {
    rollback.check_rebuild("--no-backup");
}

fn rebuild_without_metadata(rollback: &mut Rollback) {
    rollback.world.lose_metadata();
    rollback.check_rebuild("--no-backup");
}

#[test]
fn slow_a_proven_rollback_is_recovered_by_the_command_in_status() {
    after_days(1, 1, Trace::Footers, |rollback| {
        await_problem(&rollback.world.path("data"), "`holdfast rebuild`");
        rollback.check_rebuild("");
    });
}

#[test]
fn slow_a_proven_rollback_of_three_nodes_is_recovered() {
    after_days(2, 3, Trace::Footers, rebuild_in_place);
}

#[test]
fn slow_a_proven_rollback_is_recovered_without_metadata() {
    after_days(3, 1, Trace::Footers, rebuild_without_metadata);
}

#[test]
fn slow_writes_under_a_reused_epoch_number_are_recovered() {
    after_days(4, 1, Trace::Nothing, rebuild_in_place);
}

#[test]
fn slow_an_unproven_rollback_of_three_nodes_is_recovered_without_metadata() {
    after_days(5, 3, Trace::Nothing, rebuild_without_metadata);
}

#[test]
fn slow_a_requested_sweep_deletes_the_kept_replicas() {
    after_days(6, 1, Trace::Nothing, |rollback| {
        let before = rollback.replicas();
        rollback.world.admin("jobs run sweep");
        rollback.world.advance(SETTLING_TIME);
        assert_eq!(rollback.replicas(), before.map(|count| count - LATE_PUTS));
        assert!(!rollback.world.reports("replicas-kept"));
    });
}

/// If it served, its next keyring would replace the only one that has the key of the lost writes.
#[test]
fn slow_a_rollback_past_a_bucket_key_halts() {
    sim::run(7, || {
        let mut rollback = Rollback::start(7, 1);
        rollback.lose_late_puts(Trace::Keyring);
        let world = &rollback.world;
        world.expect_halt(&world.write_configs(), &world.data_folders());
        rebuild_in_place(&mut rollback);
    });
}
