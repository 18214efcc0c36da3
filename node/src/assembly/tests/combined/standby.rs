//! Replication to a second site, and the delivery of notifications.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use api_s3::documents::replication::ReplicationRules;
use raft_machine::{queries, replication};
use raft_types::Command;
use raft_types::replication::{ReplicationChange, SiteRecord};
use serde_json::{Value, json};

use super::accidents::heal;
use super::audit::check_invariants;
use super::classes::CLASS_HEADER;
use super::clients::{CUSTOMER_KEY, delete, destroy, set_versioning, version_id};
use super::cluster::THREE_NODES;
use super::coverage::Event;
use super::history::History;
use super::link::{Link, WEBHOOK};
use super::model::{Name, Object, Version, digest};
use super::named_keys::NAMED;
use super::node::{Node, is_timed};
use super::operators::toggle_encryption;
use super::past::PAST;
use super::recoveries::{restore, until};
use super::world::World;

/// The bit of a seed that adds the second site.
pub(super) const STANDBY: u64 = 1 << 40;
/// At each site, the name of the target and of the user that stand for the other.
const PEER: &str = "peer";
const SECRET: &str = "secret-of-the-other-site";
pub(super) const NOTIFICATION: &str = "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::hook</Queue>\
    <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>";
/// A step of the sender can end at one unreadable version.
const SEND_STEPS: usize = 8;

pub(super) struct Standby {
    node: Node,
    link: Arc<Link>,
    /// It outlives the restarts of the first site.
    home: TcpListener,
    /// The S3 addresses of the first and the second site.
    pub(super) endpoints: [SocketAddr; 2],
    /// When each bucket last got its rules.
    paired: BTreeMap<String, u64>,
}

impl Standby {
    /// Why the node of the second site has exited, if it has.
    pub(super) fn poll_exit(&mut self) -> Option<String> {
        self.node.poll_members().pop().map(|(_, cause)| cause)
    }

    /// Starts the second site, and names it in the settings of the first.
    pub(super) fn start(world: &mut World) -> Self {
        let home = TcpListener::bind("127.0.0.1:0").unwrap();
        let away = TcpListener::bind("127.0.0.1:0").unwrap();
        let user =
            json!({"name": PEER, "access_key_id": PEER, "secret_access_key": SECRET, "create_buckets": true});
        world.config["users"].as_array_mut().unwrap().push(user);
        world.config["targets"] = targets_at(&away);
        // A site without encryption refuses encrypted versions.
        let encrypts = !is_timed() || world.config["encryption"]["enabled"] == true;
        let config = json!({
            "node_name": "standby",
            "data_dir": world.path("standby-data"),
            "backends": [world.new_backend()],
            "users": world.config["users"],
            "encryption": {"enabled": encrypts, "master_key": world.new_master_key()},
            "garbage": {"min_age": "0s"},
            "background": {"share": 1},
            "disk_reserve": "1MiB",
            "backup": {"enabled": false},
            "history": {"window": "off"},
            "integrity": {"enabled": false},
            "targets": targets_at(&home),
        });
        let file = world.path("standby-config");
        std::fs::write(&file, config.to_string()).unwrap();
        let node = Node::start(&[file], &world.clock);
        let link = Arc::new(Link::default());
        let endpoints = [&home, &away].map(|listener| listener.local_addr().unwrap());
        node.listen(&link, away);
        Self {
            node,
            link,
            home,
            endpoints,
            paired: BTreeMap::new(),
        }
    }

    pub(super) fn connect(&self, home: &Node) {
        home.listen(&self.link, self.home.try_clone().unwrap());
    }
}

fn targets_at(listener: &TcpListener) -> Value {
    let url = format!("http://{}", listener.local_addr().unwrap());
    let grants = json!([{"bucket": "*"}]);
    json!([
        {"name": PEER, "type": "s3", "endpoint": url, "access_key_id": PEER, "secret_access_key": SECRET, "grants": grants},
        {"name": "hook", "type": "webhook", "endpoint": format!("{url}{WEBHOOK}"), "grants": grants},
    ])
}

impl World {
    fn standby(&mut self) -> &mut Standby {
        self.standby.as_mut().unwrap()
    }

    /// Directs the requests of `call` to the second site.
    pub(super) fn at_standby<T>(&mut self, call: impl FnOnce(&Self) -> T) -> T {
        self.swap_sites();
        let result = call(self);
        self.swap_sites();
        result
    }

    fn swap_sites(&mut self) {
        std::mem::swap(
            self.node.as_mut().unwrap(),
            &mut self.standby.as_mut().unwrap().node,
        );
    }

    pub(super) fn is_replicated(&self, bucket: &str) -> bool {
        self.standby.is_some() && site(self, bucket).has_rule
    }

    /// Whether lifecycle has left a due version to the sender. One that it has expired must be at the standby.
    pub(super) fn is_kept_for_standby(&mut self, name: &Name, version: &Version) -> bool {
        if !self.is_replicated(&name.bucket) {
            return false;
        }
        if self.observe().get(name).is_some() {
            assert!(has_backlog(self, &name.bucket), "{name:?} has not expired");
            self.coverage.events.insert(Event::KeptForStandby);
            return true;
        }
        let there = self.at_standby(Self::observe);
        let has_arrived = there
            .siblings(name)
            .iter()
            .any(|replica| replica.body() == version.body());
        assert!(
            has_arrived || !is_sendable(version),
            "{name:?} has expired unsent"
        );
        false
    }
}

fn site(world: &World, bucket: &str) -> SiteRecord {
    replication::site(&world.node().view(), world.bucket_id(bucket))
        .unwrap()
        .unwrap_or_default()
}

fn has_backlog(world: &World, bucket: &str) -> bool {
    let site = site(world, bucket);
    site.pending > 0 || replication::is_comparing(&world.node().view(), &site).unwrap()
}

fn promote(world: &World, bucket: &str) {
    world.node().commit(Command::replication(
        world.bucket_id(bucket),
        ReplicationChange::Promote,
    ));
}

fn demote(world: &World, bucket: &str) {
    let change = ReplicationChange::Demote(PEER.parse().unwrap());
    world
        .node()
        .commit(Command::replication(world.bucket_id(bucket), change));
    let refused = world.send(&format!("PUT /{bucket}/refused"), &[], b"");
    assert_eq!(refused.status / 100, 4, "{refused:?}");
}

/// Names the other site's user at the primary, as `replication setup` does. The `demote` command needs it.
pub(super) fn set_peer_user(world: &World, bucket: &str) {
    let change = ReplicationChange::SetUser(PEER.parse().unwrap());
    world
        .node()
        .commit(Command::replication(world.bucket_id(bucket), change));
}

fn put_rule(world: &World, bucket: &str) {
    let rules = ReplicationRules::whole_bucket(PEER, bucket).to_xml();
    world
        .send(&format!("PUT /{bucket}?replication"), &[], rules.as_bytes())
        .ok();
}

fn send_backlog(world: &World, bucket: &str) {
    for _ in 0..SEND_STEPS {
        world.node().run_job("replicate-buckets");
        if !has_backlog(world, bucket) {
            break;
        }
    }
}

/// Gives a bucket its role and rules, unless it has them. A recovery can take them away.
fn pair(world: &mut World, bucket: &str) {
    if world.is_replicated(bucket) {
        return;
    }
    heal(world);
    let now = world.now();
    if world.standby().paired.insert(bucket.to_owned(), now).is_none() {
        world.at_standby(|world| {
            let lock = ("x-amz-bucket-object-lock-enabled", "true");
            world.send(&format!("PUT /{bucket}"), &[lock], b"").ok();
            demote(world, bucket);
            put_rule(world, bucket);
        });
    }
    set_versioning(world, bucket, "Enabled").unwrap();
    promote(world, bucket);
    put_rule(world, bucket);
    world
        .send(
            &format!("PUT /{bucket}?notification"),
            &[],
            NOTIFICATION.as_bytes(),
        )
        .ok();
}

pub(super) fn replicate(world: &mut World) -> Option<()> {
    let bucket = world
        .any_bucket()
        .filter(|name| world.bucket_names.contains(name))?;
    pair(world, &bucket);
    Some(())
}

/// Cuts the link while the jobs use it.
pub(super) fn cut_link(world: &mut World) -> Option<()> {
    let requests = world.rng.u8(..8);
    cut_link_after(world, requests);
    world.node().run_job("replicate-buckets");
    world.node().run_job("deliver-events");
    cut_link_after(world, 0);
    Some(())
}

pub(super) fn cut_link_after(world: &mut World, requests: u8) {
    *world.standby().link.remaining.lock() = Some(requests);
}

pub(super) fn mend_link(world: &mut World) -> Option<()> {
    *world.standby().link.remaining.lock() = None;
    Some(())
}

/// Both sites write one key while both are primaries. After the fail-back both have both, with the later one current.
pub(super) fn fail_over_and_back(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket().filter(|name| world.is_replicated(name))?;
    let key = format!("key{}", world.rng.u8(..3));
    let path = format!("/{bucket}/{key}");
    let body = world.new_body();
    heal(world);
    world.write_key(&bucket, &key)?;
    world.end_action();
    world.at_standby(|world| {
        promote(world, &bucket);
        world.send(&format!("PUT {path}"), &[], &body).ok();
    });
    world.bodies.entry(key).or_default().insert(digest(&body));
    mend_link(world);
    world.node().run_job("replicate-buckets");

    demote(world, &bucket);
    let was_unencrypted = world.config["encryption"]["enabled"] == false;
    if was_unencrypted {
        expect_refused_fail_back(world, &bucket);
        world.config["encryption"]["enabled"] = json!(true);
        world.start();
    }
    world.at_standby(|world| {
        send_backlog(world, &bucket);
        demote(world, &bucket);
    });
    send_backlog(world, &bucket);
    promote(world, &bucket);

    let current = |world: &World| digest(&world.get(&path).ok().body);
    assert_eq!(current(world), digest(&body), "{path}");
    assert_eq!(world.at_standby(current), digest(&body), "{path} at the standby");
    accept_returned(world, &bucket);
    if was_recovered(world) {
        // Only a primary resends restored markers, and this may be its first comparison.
        send_backlog(world, &bucket);
    }
    check_replicas(world, &bucket);
    world.coverage.events.insert(Event::FailedBack);
    if was_unencrypted {
        toggle_encryption(world);
    }
    Some(())
}

/// A site without encryption refuses the other's encrypted versions. No command may report success then.
fn expect_refused_fail_back(world: &mut World, bucket: &str) {
    world.at_standby(|world| send_backlog(world, bucket));
    for (folder, command, expected) in [
        ("standby-data", "status", "set encryption.enabled"),
        ("standby-data", "demote", "set encryption.enabled"),
        ("data", "promote", "has not sent everything"),
    ] {
        let line = format!(
            "holdfast admin --data-dir {} --timeout 0 buckets replication {command} {bucket}",
            world.path(folder).display()
        );
        let refusal = crate::cli::captured::run(&line).unwrap_err();
        assert!(refusal.contains(expected), "{command}: {refusal}");
    }
}

/// Deletes a new object and removes the marker again. The standby follows each step.
pub(super) fn undo_delete(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket().filter(|name| world.is_replicated(name))?;
    let key = world.new_name("undone");
    let path = format!("/{bucket}/{key}");
    heal(world);
    mend_link(world);
    world.write_key(&bucket, &key)?;
    let status_there = |world: &mut World| {
        send_backlog(world, &bucket);
        world.at_standby(|world| world.get(&path).status)
    };
    if status_there(world) != 200 {
        return Some(());
    }
    let deleted = world.change(&format!("DELETE {path}"), &[], b"")?;
    assert_eq!(status_there(world), 404, "{path}");
    let line = format!("DELETE {path}?versionId={}", version_id(&deleted));
    world.send(&line, &[], b"").ok();
    assert_eq!(status_there(world), 200, "{path}");
    Some(())
}

/// The standby returns its own write, and after a recovery whatever is missing here.
fn accept_returned(world: &mut World, bucket: &str) {
    let mut seen = world.observe();
    for (name, version) in world.model.versions() {
        assert_eq!(
            seen.get(&name).map(Version::body),
            Some(version.body()),
            "{name:?}"
        );
    }
    for (name, version) in seen.versions() {
        let is_known = version
            .body()
            .is_none_or(|body| world.bodies[&name.key].contains(body));
        assert!(is_known, "{name:?} has wrong bytes");
    }
    world.model.bucket(bucket).keys = std::mem::take(&mut seen.bucket(bucket).keys);
}

fn is_sendable(version: &Version) -> bool {
    let is_readable =
        |object: &Object| object.body.is_some() && !object.headers.contains_key(CUSTOMER_KEY[0].0);
    version.object.as_ref().is_none_or(is_readable)
}

fn was_recovered(world: &World) -> bool {
    let identity = queries::identity(&world.node().view()).unwrap().unwrap();
    identity.incarnation.counter.0 > 1
}

/// Each version of the model needs a replica of its own.
fn check_replicas(world: &mut World, bucket: &str) {
    let view = world.node().view();
    let was_recovered = was_recovered(world);
    let compared = |version: &Version| {
        let mut object = version.object.clone()?;
        object.headers.remove(CLASS_HEADER);
        // The standby may have later attributes than a recovered state.
        if was_recovered {
            object.headers.clear();
            object.tag = None;
        }
        Some(object)
    };
    let mut there = world.at_standby(World::observe);
    for (mut name, version) in world.model.versions() {
        if name.bucket != bucket || !is_sendable(&version) {
            continue;
        }
        let replicas = there.siblings(&name);
        let Some(replica) = replicas
            .iter()
            .find(|replica| compared(replica) == compared(&version))
        else {
            let pending = replication::pending(&view, world.bucket_id(bucket), None, 100).unwrap();
            panic!("{name:?} {version:?} is not among {replicas:?}; pending: {pending:?}");
        };
        name.id.clone_from(&replica.id);
        there.remove(&name);
        world.coverage.events.insert(Event::Replicated);
    }
}

/// The webhook must know each PUT since the rule was set and since the last recovery.
fn check_events(world: &mut World, bucket: &str) {
    let paired = world.standby().paired[bucket];
    let since = paired.max(world.moments[0].time);
    let events = world.standby().link.events.lock().clone();
    for (time, name, _) in &world.puts {
        if *time > since && name.bucket == bucket {
            assert!(events.contains(name), "no event for {name:?} in {events:?}");
            world.coverage.events.insert(Event::Notified);
        }
    }
}

pub(super) fn check_standby(world: &mut World) -> Option<()> {
    let mut buckets = Vec::from_iter(world.standby.as_ref()?.paired.keys().cloned());
    buckets.retain(|bucket| world.model.buckets.contains_key(bucket));
    heal(world);
    mend_link(world);
    world.node().run_job("deliver-events");
    world.at_standby(|world| {
        for job in world.node().jobs() {
            world.node().run_job(job.name);
        }
        check_invariants(world);
    });
    for bucket in buckets {
        pair(world, &bucket);
        send_backlog(world, &bucket);
        check_replicas(world, &bucket);
        check_events(world, &bucket);
    }
    Some(())
}

#[test]
fn with_standby_lifecycle_waits_for_a_cut_link() {
    // Equal seeds choose the same key.
    let steps =
        "cut_link put_with_kms:1 put_with_kms:1 expire restart check_standby expire tag delete undo_delete";
    History::parse(STANDBY + NAMED, steps).check_reaching(&[
        Event::KeptForStandby,
        Event::Replicated,
        Event::Notified,
    ]);
}

#[test]
fn with_standby_a_lost_version_holds_up_no_later_one() {
    let steps = "cut_link:42327 put:18517 empty_backend:14990 put_with_kms:34657 check_standby";
    History::parse(89_137_076_539_207, steps).check_reaching(&[Event::Replicated]);
}

#[test]
fn with_standby_a_rebuild_keeps_a_returned_version_in_place() {
    let steps = "roll_back_and_restore:24389 delete_version:60058 fail_over_and_back:9519 \
        rebuild_without_backup:23057";
    History::parse(89_137_090_975_363, steps).check_reaching(&[Event::FailedBack]);
}

#[test]
fn with_standby_recoveries_leave_nothing_unsent() {
    for recovery in [
        "restore_earlier",
        "restore_after_crash",
        "undelete",
        "rebuild_without_backup",
    ] {
        let steps = format!(
            "put upload_in_parts wait put cut_link delete {recovery} check_standby put fail_over_and_back"
        );
        History::parse(STANDBY + 3, &steps).check_reaching(&[Event::FailedBack]);
    }
}

#[test]
fn with_standby_beside_packs_snapshots_and_named_keys() {
    let steps = "put_with_kms put upload_with_kms snapshot cut_link delete_version fail_over_and_back \
        rotate_default_key restore restore_snapshot shred put";
    History::parse(STANDBY + NAMED + PAST + THREE_NODES + 3, steps).check_reaching(&[
        Event::Packed,
        Event::FailedBack,
        Event::Notified,
    ]);
}

#[test]
fn slow_a_fail_back_needs_encryption() {
    let steps = "put toggle_encryption fail_over_and_back restore_after_crash fail_over_and_back";
    History::parse(STANDBY + 3, steps).check_reaching(&[Event::FailedBack]);
}

#[test]
fn slow_a_restored_marker_reaches_the_standby() {
    let mut world = World::new(STANDBY + 3);
    let bucket = world.any_bucket().unwrap();
    world.write_key(&bucket, "key").unwrap();
    delete(&mut world).unwrap();
    check_standby(&mut world).unwrap();
    let before = world.moment();
    world.end_action();
    let (marker, _) = world.model.versions().remove(0);
    destroy(&mut world, &marker).unwrap();
    check_standby(&mut world).unwrap();
    world.go_back_to(before).unwrap();
    world.end_action();
    check_standby(&mut world).unwrap();
}

#[test]
fn slow_an_undelete_skips_a_returned_version() {
    let mut world = World::new(STANDBY + 3);
    let bucket = world.any_bucket().unwrap();
    world.write_key(&bucket, "key").unwrap();
    world.end_action();
    check_standby(&mut world).unwrap();
    restore(&mut world).unwrap();
    let before = world.moment();
    world.end_action();
    let (name, _) = world.any_version().unwrap();
    destroy(&mut world, &name).unwrap();
    fail_over_and_back(&mut world).unwrap();
    assert!(world.model.get(&name).is_some(), "{name:?} has not returned");
    world.node = None;
    world.run_rebuild(&until(&before));
    assert_eq!(world.observe().siblings(&name), world.model.siblings(&name));
}

#[test]
fn with_standby_fixed_seeds() {
    for seed in [1, NAMED + PAST + 2] {
        History::generate(STANDBY + seed).check();
    }
}
