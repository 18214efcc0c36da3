//! Copies that start beside their idle original, the wait of deletions after a cold start, and an off-site provider that
//! cannot take new versions.

use std::collections::BTreeSet;
use std::fs;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

use super::super::audit::files_under;
use super::super::cluster::new_address;
use super::super::node::Node;
use super::super::rollbacks::{await_problem, copy_folder};
use super::super::sim;
use super::super::world::{DAY, OWNER, SECRET, World};
use super::provider::{BUCKET, Provider};
use super::{SECOND, TIMED};

const MINUTE: Duration = Duration::from_mins(1);
/// Long enough for a backup and a collection.
const SETTLING_TIME: Duration = Duration::from_secs(75);
const WAITING: &str = "deletions-waiting";
const IN_CONFLICT: &str = "the backends have changes that this metadata lacks";
/// Larger than any file but a replica.
const SIZE: usize = 300_000;

/// A world whose last backend is the provider `cloud`, and which deletes garbage as soon as it may.
fn configure(nodes: usize, has_disks: bool) -> (World, Provider) {
    let mut world = World::unstarted(TIMED);
    let provider = Provider::start("cloud", Duration::from_millis(2));
    world.config["encryption"]["enabled"] = json!(true);
    world.config["history"] = json!({"window": "0s"});
    world.config["backup"]["restore_window"] = json!("0s");
    if nodes > 1 {
        world.addresses.extend((0..nodes).map(|_| new_address()));
        world.configure_cluster();
    } else {
        world.backends().truncate(usize::from(has_disks));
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

fn set_at_provider(world: &mut World, key: &str, value: u64) {
    world.backends().last_mut().unwrap()[key] = json!(value);
}

/// Starts the world with the object `/data/old`.
fn start(world: &mut World) {
    world.start();
    world.send("PUT /data", &[], b"").ok();
    put(world, "old", 1);
    world.advance(SETTLING_TIME);
}

fn body(seed: u64) -> bytes::Bytes {
    node_storage::testing::bytes(seed, SIZE)
}

fn put(world: &World, key: &str, seed: u64) {
    world.send(&format!("PUT /data/{key}"), &[], &body(seed)).ok();
}

/// Lets time pass in jumps of `step`, after each of which all timers fire. One long jump would be a pause of all hosts.
fn pass(step: Duration, steps: u32) {
    let running = SECOND * 4;
    for _ in 0..steps {
        sim::jump(step - running);
        sim::sleep(running);
    }
}

fn keys_where(provider: &Provider, is_wanted: impl Fn(&str, usize) -> bool) -> BTreeSet<String> {
    let account = provider.account.lock();
    let objects = account.objects.iter();
    let wanted = objects.filter(|(key, body)| is_wanted(key, body.len()));
    wanted.map(|(key, _)| key.clone()).collect()
}

fn replicas(provider: &Provider) -> BTreeSet<String> {
    keys_where(provider, |_, size| size >= SIZE)
}

fn assert_no_problems(world: &World) {
    let (code, output) = crate::cli::captured::run_with_code(&format!(
        "holdfast admin --data-dir {} status",
        world.path("data").display()
    ))
    .unwrap();
    assert!(code == ExitCode::SUCCESS, "{output}");
}

/// The copy deletes every object, replaces the keyring and runs its jobs for well over the wait.
fn check_copy(request_limit: Option<u64>, step: Duration) {
    let (mut world, provider) = configure(1, false);
    if let Some(limit) = request_limit {
        set_at_provider(&mut world, "api_request_limit", limit);
    }
    start(&mut world);
    pass(step, 12);

    let data = world.path("copy");
    copy_folder(&world.path("data"), &data);
    let mut config = world.config.clone();
    config["data_dir"] = json!(data);
    let file = data.with_extension("yaml");
    fs::write(&file, config.to_string()).unwrap();
    let before = keys_where(&provider, |_, _| true);
    let copy = Node::start(&[file], &world.clock);
    for line in ["DELETE /data/old", "DELETE /data", "PUT /other", "PUT /other/key"] {
        copy.send((OWNER, SECRET), line, &[], b"").ok();
    }
    pass(step, 30);

    let after = keys_where(&provider, |_, _| true);
    assert_eq!(before.difference(&after).next(), None);
    assert_eq!(world.get("/data/old").ok().body, body(1));
    for data in [world.path("data"), data] {
        await_problem(&data, IN_CONFLICT);
    }
}

#[test]
fn a_copy_deletes_nothing_of_an_idle_original() {
    sim::run(1, || check_copy(None, MINUTE));
}

#[test]
fn a_copy_deletes_nothing_under_a_request_budget() {
    sim::run(2, || check_copy(Some(100_000), MINUTE * 6));
}

#[test]
fn an_idle_leader_reads_a_marker_six_times_an_hour_or_once() {
    sim::run(3, || {
        let (mut world, provider) = configure(1, false);
        start(&mut world);
        let reads_in_two_hours = || {
            // A little more than an interval, so that every read falls into the next step.
            let step = MINUTE * 10 + SECOND * 5;
            pass(step, 7);
            let before = provider.account.lock().marker_reads;
            pass(step, 12);
            provider.account.lock().marker_reads - before
        };
        assert_eq!(reads_in_two_hours(), 12);
        set_at_provider(&mut world, "api_request_limit", 1_000_000);
        world.reload();
        assert_eq!(reads_in_two_hours(), 2);
    });
}

#[test]
fn only_a_provider_waits_and_only_after_a_restart() {
    sim::run(4, || {
        let (mut world, provider) = configure(1, true);
        world.config["replication"]["factor"] = json!(2);
        start(&mut world);
        assert!(!world.reports(WAITING));
        put(&world, "old", 2);
        world.advance(SETTLING_TIME);
        assert_eq!(replicas(&provider).len(), 1);

        world.start();
        // The deletion of a bucket replaces the keyring.
        for line in ["PUT /gone", "PUT /gone/key", "DELETE /gone/key", "DELETE /gone"] {
            world.send(line, &[], b"").ok();
        }
        world.send("DELETE /data/old", &[], b"").ok();
        let keyrings = || keys_where(&provider, |key, _| key.contains("/keyring/")).len();
        pass(MINUTE, 19);
        let on_disk = files_under(&world.path("disk1"));
        assert!(
            on_disk
                .iter()
                .all(|file| file.metadata().unwrap().len() < SIZE as u64)
        );
        assert_eq!(replicas(&provider).len(), 1);
        assert!(keyrings() > 1);
        assert!(world.reports(WAITING));
        assert_no_problems(&world);
        let jobs = world.admin("jobs").to_string();
        assert!(
            jobs.contains("wait after a cold start") && !jobs.contains("failed"),
            "{jobs}"
        );

        pass(MINUTE, 4);
        assert_eq!(replicas(&provider).len(), 0);
        assert_eq!(keyrings(), 1);
        assert!(!world.reports(WAITING));
    });
}

fn check_held_space(live_objects: u64) {
    let (mut world, _provider) = configure(1, false);
    world.config["backup"]["enabled"] = json!(false);
    set_at_provider(
        &mut world,
        "quota_bytes",
        SIZE as u64 * (3 + 2 * live_objects) / 2,
    );
    start(&mut world);
    for number in 0..live_objects {
        put(&world, &format!("live-{number}"), 3);
    }
    world.start();
    world.send("DELETE /data/old", &[], b"").ok();
    world.advance(SETTLING_TIME);
    let refusal = world.send("PUT /data/new", &[], &body(2));
    assert_eq!(refusal.status, 503);
    let message = String::from_utf8_lossy(&refusal.body);
    assert!(message.contains("deletions wait after a cold start"), "{message}");
    assert!(world.reports("writes-refused"));

    let held = world.admin("jobs held");
    assert_eq!(held["jobs"][0]["name"], "deletions", "{held}");
    assert_eq!(held["jobs"][0]["work"][0]["items"], 1, "{held}");
    world.admin("jobs held --resume deletions --yes");
    assert!(!world.reports(WAITING));
    put(&world, "new", 2);
}

#[test]
fn a_write_that_needs_held_space_succeeds_once_an_operator_resumes() {
    sim::run(5, || check_held_space(1));
}

#[test]
fn status_reports_held_space_at_a_provider_with_only_garbage() {
    sim::run(13, || check_held_space(0));
}

#[test]
fn a_write_costs_no_history_while_that_would_free_nothing() {
    sim::run(12, || {
        let (mut world, provider) = configure(1, false);
        world.config["backup"]["enabled"] = json!(false);
        world.config["history"]["window"] = json!("24h");
        set_at_provider(&mut world, "quota_bytes", SIZE as u64 * 3 / 2);
        start(&mut world);
        world.start();
        world.send("DELETE /data/old", &[], b"").ok();
        assert_eq!(world.send("PUT /data/new", &[], &body(2)).status, 503);
        world.admin("jobs held --resume --yes");
        world.advance(SETTLING_TIME);
        assert_eq!(replicas(&provider).len(), 1);
        put(&world, "new", 2);
    });
}

/// It refuses the marker too, which must not keep it full for ever.
#[test]
fn the_wait_ends_at_a_full_provider() {
    sim::run(6, || {
        let (mut world, provider) = configure(1, true);
        world.config["replication"]["factor"] = json!(2);
        start(&mut world);
        provider.account.lock().cap = Some(0);
        world.start();
        world.send("DELETE /data/old", &[], b"").ok();
        pass(MINUTE, 15);
        assert_eq!(replicas(&provider).len(), 1);
        pass(MINUTE, 10);
        assert_eq!(replicas(&provider).len(), 0);
    });
}

#[test]
fn a_drain_outlasts_the_wait_and_leaves_nothing() {
    sim::run(7, || {
        let (mut world, provider) = configure(1, true);
        world.backends().reverse();
        start(&mut world);
        world.start();
        let before = keys_where(&provider, |_, _| true);
        assert_eq!(replicas(&provider).len(), 1);
        world.admin("backends drain cloud --remove --detach");
        pass(MINUTE, 15);
        assert!(keys_where(&provider, |_, _| true).is_superset(&before));
        pass(MINUTE, 15);
        assert_eq!(keys_where(&provider, |_, _| true), BTreeSet::new());
        assert_eq!(world.get("/data/old").ok().body, body(1));
    });
}

#[test]
fn three_nodes_wait_only_after_all_have_stopped() {
    sim::run(8, || {
        let (mut world, provider) = configure(3, true);
        world.config["replication"]["offsite"] = json!("cloud");
        world.config["garbage"]["cold_start_wait"] = json!("3m");
        start(&mut world);
        let restart_leader = |world: &mut World| {
            let files = world.write_configs();
            let node = world.node.as_mut().unwrap();
            let leader = node.leader().unwrap();
            node.stop(leader);
            node.boot(leader, &files[leader]);
            sim::sleep(SECOND * 15);
            assert_eq!(node.poll_members(), []);
            assert!(node.is_up(leader));
        };
        restart_leader(&mut world);
        assert!(!world.reports(WAITING));

        world.start();
        world.send("DELETE /data/old", &[], b"").ok();
        restart_leader(&mut world);
        world.advance(SETTLING_TIME);
        assert!(world.reports(WAITING));
        assert_eq!(replicas(&provider).len(), 1);
        world.advance(SETTLING_TIME);
        world.advance(SETTLING_TIME);
        assert!(!world.reports(WAITING));
        assert_eq!(replicas(&provider).len(), 0);
    });
}

/// Also returns the key of the off-site copy of `/data/old`.
fn start_with_offsite(limit: Option<(&str, u64)>) -> (World, Provider, BTreeSet<String>) {
    let (mut world, provider) = configure(1, true);
    world.config["replication"]["offsite"] = json!("cloud");
    if let Some((key, value)) = limit {
        set_at_provider(&mut world, key, value);
    }
    start(&mut world);
    let old = replicas(&provider);
    assert_eq!(old.len(), 1);
    (world, provider, old)
}

fn assert_replaced(provider: &Provider, old: &BTreeSet<String>) {
    let now = replicas(provider);
    assert!(now.len() == 1 && now != *old, "{old:?} became {now:?}");
}

#[test]
fn an_offsite_provider_keeps_the_old_version_while_its_budget_is_spent() {
    sim::run(9, || {
        let budget = ("ingress_byte_limit", SIZE as u64 * 7 / 4);
        let (mut world, provider, old) = start_with_offsite(Some(budget));
        put(&world, "old", 2);
        pass(MINUTE, 10);
        assert_eq!(replicas(&provider), old);

        // Without a budget for backups either, its last one must not expire.
        set_at_provider(&mut world, "ingress_byte_limit", SIZE as u64);
        world.reload();
        for day in 0..5 {
            world.send(&format!("PUT /bucket-{day}"), &[], b"").ok();
            world.advance(DAY);
            pass(MINUTE, 2);
        }
        assert_eq!(replicas(&provider), old);
        assert!(!keys_where(&provider, |key, _| key.ends_with(".last")).is_empty());

        set_at_provider(&mut world, "ingress_byte_limit", SIZE as u64 * 10);
        world.reload();
        pass(MINUTE, 20);
        assert_replaced(&provider, &old);
    });
}

#[test]
fn a_cordoned_offsite_provider_keeps_the_old_version() {
    sim::run(10, || {
        let (mut world, provider, old) = start_with_offsite(None);
        world.admin("backends cordon cloud");
        put(&world, "old", 2);
        pass(MINUTE, 10);
        assert_eq!(replicas(&provider), old);
        world.admin("backends uncordon cloud");
        pass(MINUTE, 20);
        assert_replaced(&provider, &old);
    });
}

#[test]
fn a_full_offsite_provider_makes_room_for_the_new_version() {
    sim::run(11, || {
        let (world, provider, old) = start_with_offsite(Some(("ingress_byte_limit", 100 * SIZE as u64)));
        provider.account.lock().cap = Some(SIZE as u64);
        put(&world, "old", 2);
        pass(MINUTE, 30);
        assert_replaced(&provider, &old);
    });
}
