//! Imports, migrations and exports.

use std::path::PathBuf;

use super::accidents::heal;
use super::clients::CUSTOMER_KEY;
use super::model::{NULL, Name, Object, digest};
use super::world::World;

/// Transfers one new file of a store into a bucket, and returns its path.
fn take_file(world: &mut World, command: &str, store: &str) -> Option<PathBuf> {
    heal(world);
    let bucket = world.any_bucket()?;
    let folder = world.new_name("files");
    let path = world.new_folder(&format!("{store}/{folder}")).join("file");
    let body = world.new_body();
    std::fs::write(&path, &body).unwrap();
    world.admin(&format!(
        "{command} {store} --bucket {bucket} --prefix {folder}/ --detach"
    ));
    world.settle();
    let key = format!("{folder}/file");
    let id = world
        .get(&format!("/{bucket}/{key}"))
        .ok()
        .header("x-amz-version-id")
        .unwrap_or(NULL)
        .to_owned();
    let object = Object {
        body: Some(digest(&body)),
        ..Object::default()
    };
    world.model.add(&Name { bucket, key, id }, Some(object));
    Some(path)
}

pub(super) fn import(world: &mut World) -> Option<()> {
    // Node disks cannot be imported.
    (!world.is_cluster()).then_some(())?;
    let backend = world.any_backend();
    take_file(world, "import", &backend).map(drop)
}

pub(super) fn commit_imports(world: &mut World) -> Option<()> {
    heal(world);
    let bucket = world.any_bucket()?;
    if let Err(error) = world.admin_beside("transfer", &format!("import commit --bucket {bucket} --yes")) {
        world.note(error.lines().last()?);
    }
    // From now on originals are deleted as soon as the newest backup can do without them.
    world.span_cut = u64::MAX;
    Some(())
}

/// The source changes afterwards.
pub(super) fn migrate(world: &mut World) -> Option<()> {
    std::fs::write(take_file(world, "migrate", "remote")?, "changed").unwrap();
    Some(())
}

pub(super) fn export(world: &mut World) -> Option<()> {
    heal(world);
    let bucket = world.any_bucket()?;
    let folder = world.new_name("export");
    world.admin(&format!(
        "export {bucket} --to remote --prefix {folder}/ --detach"
    ));
    world.settle();
    check_export(world, &bucket, &folder);
    Some(())
}

/// Compares a folder of the remote with the current versions of a bucket.
pub(super) fn check_export(world: &World, bucket: &str, folder: &str) {
    for (key, versions) in &world.model.buckets[bucket].keys {
        let current = versions[0]
            .object
            .as_ref()
            .filter(|object| !object.headers.contains_key(CUSTOMER_KEY[0].0));
        let file = std::fs::read(world.path(&format!("remote/{folder}/{key}"))).ok();
        assert_eq!(
            file.as_deref().map(digest),
            current.and_then(|object| object.body.clone()),
            "{key}"
        );
    }
}
