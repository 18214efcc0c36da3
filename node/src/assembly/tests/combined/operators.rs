//! Actions of operators, and the passing of time.

use std::time::Duration;

use serde_json::json;

use super::accidents::heal;
use super::classes::COLD_BACKEND;
use super::world::{DAY, World};

/// Lets one job get ahead of the others and of the backup.
pub(super) fn run_one_job(world: &mut World) -> Option<()> {
    let any = world.rng.choice(world.node().jobs())?.name;
    let job = world.rng.choice([any, "collect"])?;
    world.note(job);
    world.node().run_job(job);
    Some(())
}

pub(super) fn wait(world: &mut World) -> Option<()> {
    world.advance(Duration::from_hours(5));
    world.settle();
    Some(())
}

pub(super) fn wait_a_month(world: &mut World) -> Option<()> {
    for days in [0, 15, 16] {
        world.advance(DAY * days);
        world.node().end_epoch();
        world.settle();
    }
    Some(())
}

pub(super) fn add_backend(world: &mut World) -> Option<()> {
    let owner = world
        .is_cluster()
        .then(|| json!(world.rng.choice(&super::cluster::NAMES[..world.addresses.len()])));
    add_disk(world, owner);
    Some(())
}

fn add_disk(world: &mut World, owner: Option<serde_json::Value>) {
    let mut backend = world.new_backend();
    if let Some(owner) = owner {
        backend["type"] = json!("node");
        backend["node"] = owner;
    }
    world.backends().push(backend);
    world.list_warm_backends();
    world.start();
}

/// Chooses a backend, and makes sure that every class has enough healthy backends without it.
pub(super) fn prepare_removal(world: &mut World) -> String {
    let mut name = world.any_backend();
    while name == COLD_BACKEND {
        name = world.any_backend();
    }
    heal(world);
    world.allow_class_moves();
    let needed = if world.has_classes() { 4 } else { 2 };
    // A node is a failure domain, so it gets another disk.
    let owner = world
        .backends()
        .iter()
        .find(|backend| backend["name"] == name)
        .unwrap()
        .get("node")
        .cloned();
    if owner.is_some() || world.backends().len() == needed {
        add_disk(world, owner);
    }
    name
}

pub(super) fn remove_backend(world: &mut World) -> Option<()> {
    let name = prepare_removal(world);
    // A blob that is lost has nothing to move, but a lost original stops a drain.
    world
        .model
        .versions()
        .iter()
        .all(|(_, version)| !version.is_lost())
        .then_some(())?;
    world.end_quarantines();
    world.admin(&format!("backends drain {name} --remove --detach"));
    finish_removal(world, &name);
    Some(())
}

pub(super) fn finish_removal(world: &mut World, name: &str) {
    let is_removed = |world: &mut World| world.admin("backends progress") == json!([]);
    world.settle();
    if !is_removed(world) {
        wait_a_month(world);
    }
    assert!(is_removed(world), "{}", world.admin("backends progress"));
    world.backends().retain(|backend| backend["name"] != name);
    world.list_warm_backends();
    world.reload();
    std::fs::remove_dir_all(world.path(name)).unwrap();
    world.span_cut = world.now();
}

/// Requests a run, which sometimes has to wait for later actions.
fn request_job(world: &mut World, command: &str) {
    world.admin(command);
    if world.rng.u8(..4) > 0 {
        world.settle();
    }
}

pub(super) fn rebalance(world: &mut World) -> Option<()> {
    request_job(world, "jobs run rebalance");
    Some(())
}

pub(super) fn change_factor(world: &mut World) -> Option<()> {
    let factor = &mut world.config["replication"]["factor"];
    *factor = json!(3 - factor.as_u64()?);
    world.reload();
    Some(())
}

pub(super) fn rotate_bucket_keys(world: &mut World) -> Option<()> {
    request_job(world, "keys rotate --all --detach");
    Some(())
}

/// Like a shut-out, which makes the next write to each bucket replace its key.
pub(super) fn expose_keys(world: &mut World) -> Option<()> {
    world.node().expose_keys();
    Some(())
}

pub(super) fn configure_new_master_key(world: &mut World) {
    world
        .old_master_keys
        .push(world.config["encryption"]["master_key"].take());
    world.config["encryption"]["master_key"] = json!(world.new_master_key());
    world.config["encryption"]["previous_keys"] = json!(world.old_master_keys);
    world.reload();
}

/// Drops the old keys as soon as the node calls that safe.
pub(super) fn rotate_master_key(world: &mut World) -> Option<()> {
    configure_new_master_key(world);
    for job in ["master-keys", "report", "master-rotation", "keyring"].repeat(3) {
        world.node().run_job(job);
    }
    if world.rng.bool() {
        world.settle();
    }
    drop_master_keys_if_safe(world)
}

pub(super) fn drop_master_keys_if_safe(world: &mut World) -> Option<()> {
    let keys = world.admin("keys list");
    let (_, old) = keys["master_keys"].as_array()?.split_last()?;
    if keys["rotation"].is_null() && old.iter().all(|key| key["safe_to_drop"] == true) {
        world.note("drop the old keys");
        world.config["encryption"]["previous_keys"] = json!([]);
        world.reload();
    }
    Some(())
}

pub(super) fn toggle_encryption(world: &mut World) -> Option<()> {
    let encrypts = world.config["encryption"]["enabled"] == false;
    world.config["encryption"]["enabled"] = json!(encrypts);
    world.start();
    request_job(
        world,
        if encrypts {
            "jobs run encrypt-existing"
        } else {
            "keys decrypt-existing --yes --detach"
        },
    );
    Some(())
}

/// Lets two days pass, and runs the lifecycle job once under a rule.
pub(super) fn apply_rule(world: &mut World, bucket: &str, rule: &str) -> Option<()> {
    let rules = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>"
    );
    world.advance(2 * DAY);
    world.change(&format!("PUT /{bucket}?lifecycle"), &[], rules.as_bytes())?;
    // A restore can go back to the time when the rule was about to act.
    world.end_action();
    world.node().run_job("lifecycle");
    world
        .change(&format!("DELETE /{bucket}?lifecycle"), &[], b"")
        .map(drop)
}

/// Expires the noncurrent versions of a key or, without versioning, the key itself.
pub(super) fn expire(world: &mut World) -> Option<()> {
    let (mut name, _) = world.any_version()?;
    let is_versioned = !world.model.bucket(&name.bucket).versioning.is_empty();
    let action = if is_versioned {
        "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
    } else {
        "<Expiration><Days>1</Days></Expiration>"
    };
    let rule = format!("<Filter><Prefix>{}</Prefix></Filter>{action}", name.key);
    apply_rule(world, &name.bucket, &rule)?;
    let expired = world.model.siblings(&name)[usize::from(is_versioned)..].to_vec();
    for version in expired.into_iter().filter(|version| !version.is_locked()) {
        name.id.clone_from(&version.id);
        if !world.is_kept_for_standby(&name, &version) {
            world.model.remove(&name);
        }
    }
    Some(())
}

pub(super) fn change_user(world: &mut World) -> Option<()> {
    if world.rng.bool()
        && let Some((user, _)) = world.model.users.pop_first()
    {
        world.admin(&format!("users disable {user}"));
        return Some(());
    }
    let user = world.new_name("user");
    let bucket = world.any_bucket()?;
    world.add_user(&user, &bucket);
    Some(())
}

impl World {
    /// Creates a managed user with an access key.
    pub(super) fn add_user(&mut self, user: &str, bucket: &str) {
        self.admin(&format!("users create {user} --buckets {bucket}"));
        let key = self.admin(&format!("access-keys create {user}"));
        let text = |field: &str| key[field].as_str().unwrap().to_owned();
        self.access_keys.insert(
            user.to_owned(),
            (text("access_key_id"), text("secret_access_key")),
        );
        self.model
            .users
            .insert(user.to_owned(), [bucket.to_owned()].into());
    }
}

/// Budgets that suffice, but whose share for housekeeping is soon spent.
pub(super) fn set_budgets(world: &mut World) -> Option<()> {
    heal(world);
    for backend in world.backends() {
        backend["ingress_byte_limit"] = json!("100MiB");
    }
    world.config["housekeeping"] = json!({"share": 0.0001});
    world.reload();
    Some(())
}

pub(super) fn back_up_to_file(world: &mut World) -> Option<()> {
    world.admin(&format!("backups create {}", world.path("new-backup").display()));
    std::fs::rename(world.path("new-backup"), world.path("backup")).unwrap();
    world.backup_file = Some(world.moment());
    Some(())
}
