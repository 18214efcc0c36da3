//! Operators manage bucket keys, named keys and the master key.

use super::super::named_keys::{KEY_ID, KMS};
use super::super::operators::{configure_new_master_key, drop_master_keys_if_safe};
use super::super::world::{DAY, World};
use super::churn::put_and_read;
use super::faults::{await_service, can_write, end_faults, interrupt};
use super::promises::read_everything;
use super::requests::{PATIENCE, admin, attempt, fail, read, require, retry, send, write};
use super::tasks::new_bucket;
use super::time::pass;

/// The rewrapping goes on during later actions, whose reads check it.
pub(super) fn rotate_keys(world: &mut World) -> Option<()> {
    (world.timed.shape.encrypts && can_write(world)).then_some(())?;
    let before = attempt(world, "keys list")?;
    let after = attempt(world, "keys rotate --all --detach")?;
    for old in before["buckets"].as_array().unwrap() {
        let mut keys = after.as_array().unwrap().iter();
        if !keys.any(|new| new["bucket"] == old["bucket"] && new["version"] != old["version"]) {
            fail(world, 3, "a rotation keeps the old key", &old.to_string());
        }
    }
    put_and_read(world)
}

/// The object is unreadable only while its key is disabled.
pub(super) fn use_named_key(world: &mut World) -> Option<()> {
    world.timed.shape.encrypts.then_some(())?;
    let bucket = new_bucket(world)?;
    let key = world.new_name("tenant");
    attempt(world, &format!("keys named create {key}"))?;
    attempt(world, &format!("keys named grant {key} --bucket {bucket}"))?;
    let target = format!("/{bucket}/secret");
    let body = world.new_text(500);
    write(world, &target, &[KMS, (KEY_ID, key.as_str())], Some(&body[..]));
    // During a fault, a `disable` that has timed out could take effect after the `enable`.
    if world.timed.faults.is_empty() {
        require(world, &format!("keys named disable {key}"));
        let response = send(world, &format!("GET {target}"), &[], b"");
        if response.is_some_and(|response| response.status == 200) {
            fail(world, 3, "a disabled key still decrypts", &target);
        }
        require(world, &format!("keys named enable {key}"));
        read(world, 3, &target);
    }
    Some(())
}

/// Rotates through the config files while clients write. Later restarts and restores may lack the old keys.
pub(super) fn rotate_master_key(world: &mut World) -> Option<()> {
    let shape = world.timed.shape;
    // Full backends may refuse the new keyring.
    (shape.encrypts && !shape.is_tight).then_some(())?;
    end_faults(world);
    await_service(world);
    let before = require(world, "keys list");
    let replaced = before["master_keys"].as_array()?.len().checked_sub(1)?;
    configure_new_master_key(world);
    interrupt(world);
    put_and_read(world);
    let is_retired = |world: &mut World| {
        let keys = admin(world, "keys list").ok()?;
        (keys["master_keys"][replaced]["state"] == "retired").then_some(())
    };
    if retry(world, PATIENCE, is_retired).is_none() {
        let keys = require(world, "keys list").to_string();
        fail(world, 5, "a master key rotation does not finish", &keys);
    }
    // The restore window needs the old key for a day.
    pass(world, DAY * 2);
    drop_master_keys_if_safe(world);
    read_everything(world, 1);
    Some(())
}
