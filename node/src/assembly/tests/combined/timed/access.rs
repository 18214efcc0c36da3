//! Access is granted and revoked. It must stay revoked through later rollbacks and restores.

use super::super::sim;
use super::super::world::World;
use super::faults::can_write;
use super::requests::{attempt, fail, status_for};
use super::worlds::PLAIN;

#[derive(Clone)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) key: String,
    pub(super) secret: String,
}

impl User {
    fn create(world: &mut World, options: &str) -> Option<Self> {
        can_write(world).then_some(())?;
        let name = world.new_name("user");
        attempt(world, &format!("users create {name} {options}"))?;
        let created = attempt(world, &format!("access-keys create {name}"))?;
        Some(Self::with_key(name, &created))
    }

    /// `created` is the output of `access-keys create`.
    pub(super) fn with_key(name: String, created: &serde_json::Value) -> Self {
        Self {
            name,
            key: created["access_key_id"].as_str().unwrap().to_owned(),
            secret: created["secret_access_key"].as_str().unwrap().to_owned(),
        }
    }

    fn list(&self, world: &mut World) -> Option<u16> {
        status_for(
            world,
            (self.key.as_str(), self.secret.as_str()),
            &format!("GET /{PLAIN}"),
        )
    }

    /// The user must have access before the command, and none after it.
    fn revoke(&self, world: &mut World, command: &str) -> Option<()> {
        if self.list(world) == Some(403) {
            fail(world, 3, "granted access is refused", &self.name);
        }
        attempt(world, command)?;
        if self.list(world) == Some(200) {
            fail(world, 3, "a revocation has no effect", command);
        }
        world.timed.revoked.push(self.clone());
        Some(())
    }
}

pub(super) fn disable_user(world: &mut World) -> Option<()> {
    let user = User::create(world, &format!("--buckets {PLAIN}"))?;
    user.revoke(world, &format!("users disable {}", user.name))
}

pub(super) fn grant_and_revoke(world: &mut World) -> Option<()> {
    let user = User::create(world, "")?;
    let group = world.new_name("team");
    attempt(world, &format!("access groups create {group} --read {PLAIN}"))?;
    attempt(world, &format!("access groups add {group} {}", user.name))?;
    user.revoke(world, &format!("access groups remove {group} {}", user.name))
}

/// Promise 1, for one of the users.
pub(super) fn check_revoked(world: &mut World) {
    let Some(user) = world.rng.choice(&world.timed.revoked).cloned() else {
        return;
    };
    match user.list(world) {
        Some(200) => fail(world, 1, "revoked access has returned", &user.name),
        Some(403) => sim::reach("revocation checked"),
        _ => {}
    }
}
