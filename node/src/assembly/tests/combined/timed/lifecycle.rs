//! Lifecycle rules that stay in force through later faults and wrong clocks.

use super::super::sim;
use super::super::world::{DAY, World};
use super::requests::{PATIENCE, fail, insist, retry, send, write_small};
use super::tasks::new_bucket;
use super::time::after;

const DAYS: u32 = 2;

/// One object must stay until it is due, and one outside the rule's prefix for good.
pub(super) fn set_expiry_rule(world: &mut World) -> Option<()> {
    let bucket = new_bucket(world)?;
    let rules = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>log</Prefix></Filter>\
         <Expiration><Days>{DAYS}</Days></Expiration></Rule></LifecycleConfiguration>"
    );
    insist(world, &format!("PUT /{bucket}?lifecycle"), &[], rules.as_bytes());
    write_small(world, &format!("/{bucket}/other"));
    let target = format!("/{bucket}/log");
    let until = after(DAY * DAYS);
    let body = write_small(world, &target);
    world.timed.oracle.keep(&target, &body, until);
    world.timed.expiring.push(target);
    Some(())
}

pub(super) fn has_expired_all(world: &mut World) -> bool {
    for target in world.timed.expiring.clone() {
        let response = send(world, &format!("GET {target}"), &[], b"");
        if response.is_none_or(|response| response.status != 404) {
            return false;
        }
        sim::reach("object expired");
    }
    true
}

/// Promise 5, once every object is due.
pub(super) fn check_expiry(world: &mut World) {
    if retry(world, PATIENCE, |world| has_expired_all(world).then_some(())).is_none() {
        let targets = world.timed.expiring.join(" ");
        fail(world, 5, "a lifecycle rule is not applied", &targets);
    }
}
