//! Transfers whose source changes or vanishes.

use std::fs;
use std::time::Duration;

use serde_json::Value;

use super::accidents::heal;
use super::model::{Name, Object, digest};
use super::node::elements;
use super::transfers::check_export;
use super::world::World;

pub(super) const INTERVAL: Duration = Duration::from_secs(60);

/// The migration of a new folder of the remote.
struct Migration {
    bucket: String,
    folder: String,
}

impl Migration {
    fn new(world: &mut World) -> Option<Self> {
        heal(world);
        let bucket = world.any_bucket()?;
        let folder = world.new_name("files");
        world.new_folder(&format!("remote/{folder}"));
        Some(Self { bucket, folder })
    }

    fn key(&self, file: &str) -> String {
        format!("{}/{file}", self.folder)
    }

    /// Writes a file at the source, and returns its digest.
    fn write(&self, world: &mut World, file: &str) -> String {
        let key = self.key(file);
        let body = world.new_body();
        fs::write(world.path("remote").join(&key), &body).unwrap();
        world.bodies.entry(key).or_default().insert(digest(&body));
        digest(&body)
    }

    fn run(&self, world: &mut World, flags: &str) -> Value {
        let Self { bucket, folder } = self;
        world.admin(&format!(
            "migrate remote --bucket {bucket} --prefix {folder}/ --detach {flags}"
        ));
        finished(world, folder)
    }

    /// Models a new version with this digest, or a deletion.
    fn expect(&self, world: &mut World, file: &str, body: Option<String>) {
        let bucket = self.bucket.clone();
        let key = self.key(file);
        if body.is_none() && world.model.bucket(&bucket).versioning.is_empty() {
            world.model.bucket(&bucket).keys.remove(&key);
            return;
        }
        let listing = world
            .get(&format!("/{bucket}?versions&prefix={}%2F{file}", self.folder))
            .ok();
        let id = elements(listing.text(), "VersionId")
            .into_iter()
            .next()
            .expect(&key);
        let object = body.is_some().then(|| Object {
            body,
            ..Object::default()
        });
        world.model.add(&Name { bucket, key, id }, object);
    }
}

/// Runs the jobs, and returns the status of the folder's transfer.
pub(super) fn finished(world: &mut World, folder: &str) -> Value {
    world.settle();
    let prefix = format!("{folder}/");
    let all = world.admin("transfers");
    let transfer = all
        .as_array()
        .unwrap()
        .iter()
        .find(|transfer| transfer["prefix"] == prefix.as_str())
        .unwrap();
    assert_eq!(transfer["state"], "done", "{transfer}");
    transfer.clone()
}

/// The bucket takes over changes and deletions, except for a key that a client has deleted.
pub(super) fn follow_source(world: &mut World) -> Option<()> {
    let migration = Migration::new(world)?;
    let bucket = &migration.bucket;
    let written = ["changed", "vanished", "contested"].map(|file| (file, migration.write(world, file)));
    let transfer = migration.run(world, "--follow --deletes");
    for (file, body) in written {
        migration.expect(world, file, Some(body));
    }
    world.check();

    world.change(
        &format!("DELETE /{bucket}/{}", migration.key("contested")),
        &[],
        b"",
    )?;
    migration.expect(world, "contested", None);
    migration.write(world, "contested");
    let changed = migration.write(world, "changed");
    fs::remove_file(world.path("remote").join(migration.key("vanished"))).unwrap();
    if world.rng.bool() {
        world.start();
    }
    world.advance(INTERVAL);
    assert_eq!(finished(world, &migration.folder)["superseded"], 1);
    migration.expect(world, "changed", Some(changed));
    migration.expect(world, "vanished", None);
    world.check();

    let last = migration.write(world, "last");
    world.admin(&format!("transfers cutover {bucket} {} --detach", transfer["id"]));
    assert_eq!(finished(world, &migration.folder)["skipped"], 0);
    migration.expect(world, "last", Some(last));
    world.admin(&format!("transfers verify {bucket} {} --bytes", transfer["id"]));
    // No later action may see this.
    fs::write(
        world.path("remote").join(migration.key("last")),
        "after the cutover",
    )
    .unwrap();
    Some(())
}

/// An empty mount point deletes nothing, even with `--deletes`.
pub(super) fn unmount_source(world: &mut World) -> Option<()> {
    let migration = Migration::new(world)?;
    let body = migration.write(world, "file");
    migration.run(world, "");
    migration.expect(world, "file", Some(body));

    fs::rename(world.path("remote"), world.path("unmounted")).unwrap();
    world.new_folder("remote");
    assert_eq!(migration.run(world, "--deletes")["skipped"], 1);
    world.check();

    fs::rename(world.path("unmounted"), world.path("remote")).unwrap();
    assert_eq!(migration.run(world, "--deletes")["skipped"], 0);
    Some(())
}

/// The export catches up with clients, and then writes nothing again.
pub(super) fn follow_bucket(world: &mut World) -> Option<()> {
    heal(world);
    let bucket = world.any_bucket()?;
    let folder = world.new_name("export");
    world.admin(&format!(
        "export {bucket} --to remote --prefix {folder}/ --follow --detach"
    ));
    let transfer = finished(world, &folder);
    world.write_key(&bucket, &format!("{folder}-late"))?;

    world.advance(INTERVAL);
    assert_eq!(finished(world, &folder)["copied_objects"], 1);
    check_export(world, &bucket, &folder);
    world.admin(&format!("transfers cutover {bucket} {} --detach", transfer["id"]));
    assert_eq!(finished(world, &folder)["copied_objects"], 0);
    Some(())
}
