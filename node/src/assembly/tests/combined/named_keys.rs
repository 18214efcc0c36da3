//! Actions and rules of named keys.

use node_storage::jobs::KEY_DESTRUCTION;
use node_storage::keys::named::{NamedKeyError, usage};
use node_storage::metadata::ExpiryTime;
use raft_machine::{named_keys, queries};
use raft_types::named_key::NamedKeyState::{Destroyed, Disabled, Scheduled};
use raft_types::named_key::{DEFAULT_KEY, Grantee, KeyName, NamedKeyRecord};

use super::accidents::heal;
use super::audit::check_invariants;
use super::classes::CLASSES;
use super::history::History;
use super::model::NULL;
use super::operators::{back_up_to_file, finish_removal, prepare_removal, toggle_encryption};
use super::past::PAST;
use super::world::{DAY, OWNER, World};

pub(super) const NAMED: u64 = 1 << 36;
pub(super) const KMS: (&str, &str) = ("x-amz-server-side-encryption", "aws:kms");
pub(super) const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// A new key with one object, which the model does not know.
struct Tenant {
    key: KeyName,
    target: String,
}

impl Tenant {
    fn new(world: &mut World, bucket: &str) -> Self {
        let key = KeyName::new(world.new_name("tenant")).unwrap();
        world.node().with_keys(async |keys| {
            keys.create_named(&key, None).await.unwrap();
            keys.grant_named(&key, Grantee::User(OWNER.parse().unwrap()), true)
                .await
                .unwrap();
        });
        let headers = [KMS, (KEY_ID, key.as_str())];
        let response = world
            .send(&format!("PUT /{bucket}/{key}"), &headers, b"secret")
            .ok();
        let version = response.header("x-amz-version-id").unwrap_or(NULL);
        let target = format!("/{bucket}/{key}?versionId={version}");
        Self { key, target }
    }

    fn record(&self, world: &World) -> NamedKeyRecord {
        named_keys::get(&world.node().view(), &self.key).unwrap().unwrap()
    }

    fn schedule(&self, world: &World) -> Result<(), NamedKeyError> {
        world
            .node()
            .with_keys(async |keys| keys.schedule_destruction(&self.key, DAY).await)
    }

    fn destroy(&self, world: &World) {
        self.schedule(world).unwrap();
        world.node().run_job(KEY_DESTRUCTION);
        assert_eq!(self.record(world).state, Scheduled);
        run_destruction(world);
        assert_eq!(self.record(world).state, Destroyed);
        assert_eq!(world.get(&self.target).status / 100, 4);
    }

    fn hold(&self, world: &World, status: &str) {
        let body = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        world
            .send(&format!("PUT {}&legal-hold", self.target), &[], body.as_bytes())
            .ok();
    }
}

fn run_destruction(world: &World) {
    world.advance(2 * DAY);
    world.node().run_job(KEY_DESTRUCTION);
}

fn rotate(world: &mut World, key: &KeyName) {
    world
        .node()
        .with_keys(async |keys| keys.rotate_named(key).await)
        .unwrap();
    world.admin("jobs run rewrap");
}

pub(super) fn rotate_default_key(world: &mut World) -> Option<()> {
    let key = KeyName::new(DEFAULT_KEY).unwrap();
    named_keys::get(&world.node().view(), &key).unwrap()?;
    rotate(world, &key);
    Some(())
}

/// Destroys a key in a bucket whose other objects must not notice.
pub(super) fn shred(world: &mut World) -> Option<()> {
    if world.config["encryption"]["enabled"] == false {
        return None;
    }
    let bucket = world.any_bucket()?;
    heal(world);
    let tenant = Tenant::new(world, &bucket);
    tenant.destroy(world);
    world.send(&format!("DELETE {}", tenant.target), &[], b"").ok();
    world.settle();
    Some(())
}

fn with_tenant() -> (World, Tenant) {
    let mut world = World::new(1);
    world
        .send("PUT /data", &[("x-amz-bucket-object-lock-enabled", "true")], b"")
        .ok();
    let tenant = Tenant::new(&mut world, "data");
    (world, tenant)
}

#[test]
fn keys_survive_rotation_and_recovery() {
    let steps = "back_up_to_file put_with_kms rotate_default_key wait put_with_kms rebuild_from_file \
                 rotate_master_key restore shred rebuild_without_backup";
    History::parse(NAMED, steps).check();
}

#[test]
fn with_history_undelete_skips_destroyed_keys() {
    History::parse(88_037_579_347_586, "shred:15304 undelete:54093 drill:46439").check();
}

#[test]
fn with_history_named_seeds() {
    for seed in [1, CLASSES + 2] {
        History::generate(NAMED + PAST + seed).check();
    }
}

#[test]
fn rewrap_and_decryption_stay_within_the_key() {
    let (mut world, tenant) = with_tenant();
    world.send("PUT /data/other", &[], b"other").ok();
    rotate(&mut world, &tenant.key);
    toggle_encryption(&mut world);
    world.settle();
    let view = world.node().view();
    let (bucket, _) = queries::bucket_by_name(&view, &"data".parse().unwrap())
        .unwrap()
        .unwrap();
    assert_eq!(
        queries::wrapped_blobs(&view, bucket, tenant.record(&world).newest()).unwrap(),
        1
    );
    let now = ExpiryTime::assumed(world.now());
    assert_eq!(usage(&view, &tenant.key, now.into()).unwrap()[0].versions, 1);
    assert_eq!(world.get(&tenant.target).ok().text(), "secret");
}

#[test]
fn a_lock_stops_a_destruction_at_any_time() {
    let (world, tenant) = with_tenant();
    tenant.hold(&world, "ON");
    assert!(matches!(
        tenant.schedule(&world),
        Err(NamedKeyError::Locked(_, 1))
    ));
    tenant.hold(&world, "OFF");
    tenant.schedule(&world).unwrap();
    let scanned = tenant.record(&world).index;
    tenant.hold(&world, "ON");
    assert!(tenant.record(&world).index > scanned);
    run_destruction(&world);
    assert_eq!(tenant.record(&world).state, Scheduled);
    tenant.hold(&world, "OFF");
    run_destruction(&world);
    assert_eq!(tenant.record(&world).state, Destroyed);
}

#[test]
fn a_destroyed_key_is_no_damage() {
    let (mut world, tenant) = with_tenant();
    tenant.destroy(&world);
    world.admin("jobs run scrub");
    let backend = prepare_removal(&mut world);
    world.admin(&format!("backends drain {backend} --remove --detach"));
    finish_removal(&mut world, &backend);
    world.offline("restore --dry-run").unwrap();
    check_invariants(&world);
}

#[test]
fn a_restore_learns_from_the_keyring_and_holds_the_destruction() {
    let (mut world, destroyed) = with_tenant();
    let cancelled = Tenant::new(&mut world, "data");
    cancelled.schedule(&world).unwrap();
    back_up_to_file(&mut world);
    world
        .node()
        .with_keys(async |keys| keys.cancel_destruction(&cancelled.key).await)
        .unwrap();
    destroyed.destroy(&world);
    world.node().run_job("keyring");
    world.node.take().unwrap().crash();
    world.lose_metadata();
    let restore = format!("restore {}", world.path("backup").display());
    world.offline(&restore).unwrap();
    world.start();
    run_destruction(&world);
    assert_eq!(destroyed.record(&world).state, Scheduled);
    world.resume_jobs();
    run_destruction(&world);
    assert_eq!(destroyed.record(&world).state, Destroyed);
    assert_eq!(cancelled.record(&world).state, Disabled);
}

#[test]
fn a_restore_keeps_later_default_keys() {
    let (mut world, known) = with_tenant();
    world.send("PUT /other", &[], b"").ok();
    back_up_to_file(&mut world);
    let lost = Tenant::new(&mut world, "other");
    for (bucket, key) in [("data", &known.key), ("other", &lost.key)] {
        let rule = format!(
            "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
             <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{key}</KMSMasterKeyID>\
             </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
        );
        world
            .send(&format!("PUT /{bucket}?encryption="), &[], rule.as_bytes())
            .ok();
    }
    world.settle();
    world.lose_metadata();
    let restore = format!("restore --accept-loss {}", world.path("backup").display());
    world.offline(&restore).unwrap();
    world.start();

    let written = world.send("PUT /data/new", &[], b"secret").ok();
    assert_eq!(written.header(KEY_ID), Some(known.key.as_str()));
    assert_eq!(world.send("PUT /other/new", &[], b"secret").status, 403);
    world.admin(&format!("keys named create {}", lost.key));
    world.admin(&format!("keys named grant {} --bucket other", lost.key));
    let written = world.send("PUT /other/new", &[], b"secret").ok();
    assert_eq!(written.header(KEY_ID), Some(lost.key.as_str()));
    check_invariants(&world);
}

#[test]
fn a_scheduled_key_points_to_cancel() {
    let (mut world, tenant) = with_tenant();
    tenant.schedule(&world).unwrap();
    let enable = world.admin_line(&format!("keys named enable {}", tenant.key));
    let refusal = crate::cli::captured::run(&enable).unwrap_err();
    assert!(refusal.contains("keys named cancel"), "{refusal}");
}

#[test]
fn the_report_names_backups_from_before_the_destruction() {
    let (mut world, tenant) = with_tenant();
    world.settle();
    back_up_to_file(&mut world);
    tenant.destroy(&world);
    let show = format!("keys named show {}", tenant.key);
    let report = world.admin(&show).to_string();
    for known in ["automatic backup", "The backup file of"] {
        assert!(report.contains(known), "{report}");
    }
    for _ in 0..2 {
        world.advance(5 * DAY);
        world.admin("jobs run backup");
        world.settle();
    }
    back_up_to_file(&mut world);
    let report = world.admin(&show).to_string();
    for gone in ["automatic backup", "The backup file of"] {
        assert!(!report.contains(gone), "{report}");
    }
}
