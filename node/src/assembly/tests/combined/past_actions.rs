//! Actions that change or use history.

use std::collections::BTreeSet;

use raft_machine::queries;
use serde_json::{Value, json};

use super::accidents::heal;
use super::coverage::Event;
use super::model::{Contents, NULL, Name, Version};
use super::world::World;

/// The prefix of the keys that clients write. History does not keep the bytes of imported ones.
const CLIENT_KEYS: &str = "key";

/// Only an owner reads the past, and a rebuild can add buckets of the operator.
fn own_bucket(world: &mut World) -> Option<String> {
    world
        .any_bucket()
        .filter(|name| world.bucket_names.contains(name))
}

fn any_snapshot(world: &mut World) -> Option<(String, String)> {
    let mut all = Vec::new();
    for (bucket, contents) in &world.model.buckets {
        all.extend(
            contents
                .snapshots
                .keys()
                .map(|name| (bucket.clone(), name.clone())),
        );
    }
    world.rng.choice(all)
}

pub(super) fn change_window(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket()?;
    let window = world
        .rng
        .choice(["off", "default", "1h", "7d", "7d --protected"])?;
    world.admin(&format!("buckets history set {bucket} --window {window} --yes"));
    world.past_cut = world.now();
    Some(())
}

pub(super) fn change_default_window(world: &mut World) -> Option<()> {
    world.config["history"]["window"] = json!(world.rng.choice(["0s", "1h", "72h"])?);
    world.reload();
    world.settle();
    world.past_cut = world.now();
    Some(())
}

pub(super) fn snapshot(world: &mut World) -> Option<()> {
    let bucket = own_bucket(world)?;
    let name = world.new_name("snapshot");
    if let Err(error) = world.admin_beside("report", &format!("snapshots create {bucket} {name}")) {
        assert!(error.contains("still at the source"), "{error}");
        return None;
    }
    let bucket = world.model.bucket(&bucket);
    let contents = bucket.contents("");
    bucket.snapshots.insert(name, contents);
    Some(())
}

pub(super) fn delete_snapshot(world: &mut World) -> Option<()> {
    let (bucket, name) = any_snapshot(world)?;
    world.admin(&format!("snapshots delete {bucket} {name} --yes"));
    world.model.bucket(&bucket).snapshots.remove(&name);
    Some(())
}

pub(super) fn restore_snapshot(world: &mut World) -> Option<()> {
    let (bucket, name) = any_snapshot(world)?;
    heal(world);
    let mut contents = world.model.buckets[&bucket].snapshots[&name].clone();
    contents.retain(|key, _| key.starts_with(CLIENT_KEYS));
    return_to(world, &bucket, json!({"snapshot": name}), &contents)
}

pub(super) fn read_earlier(world: &mut World) -> Option<()> {
    let bucket = own_bucket(world)?;
    check_any_time(world, &bucket).map(drop)
}

/// Undeletes with `--overwrites` and `--remove-new`.
pub(super) fn roll_back(world: &mut World) -> Option<()> {
    let bucket = own_bucket(world)?;
    let (time, contents) = check_any_time(world, &bucket)?;
    return_to(world, &bucket, json!({"at_ms": time}), &contents)
}

/// Cuts the history, and undeletes to a time before the cut. That must restore the state at the cut, and keep newer keys.
pub(super) fn undelete_partially(world: &mut World) -> Option<()> {
    let bucket = own_bucket(world)?;
    let (time, at_cut) = check_any_time(world, &bucket)?;
    let cut = time / 1000 * 1000;
    let earlier = cut - 1000;
    let record = queries::bucket(&world.node().view(), world.bucket_id(&bucket)).unwrap()?;
    (record.created.0 < earlier && !world.history_of(&bucket).is_protected).then_some(())?;
    world.cut_history(&bucket, cut);
    let mut contents = world.model.buckets[&bucket].contents(CLIENT_KEYS);
    contents.extend(at_cut);
    return_to(
        world,
        &bucket,
        json!({"at_ms": earlier, "partial": true}),
        &contents,
    )
}

/// Snapshots, later times and recoveries must not be affected.
pub(super) fn evict_versions(world: &mut World) -> Option<()> {
    let bucket = own_bucket(world)?;
    heal(world);
    let count = world.rng.usize(1..4);
    world.evict_oldest(&bucket, count)
}

/// Reads an earlier time through its alias. Returns it with its contents, if it is within the window.
fn check_any_time(world: &mut World, bucket: &str) -> Option<(u64, Contents)> {
    heal(world);
    let moment = world
        .recent_moment()
        .filter(|moment| moment.time >= world.past_cut)?;
    let contents = moment.state.buckets.get(bucket)?.contents(CLIENT_KEYS);
    // An alias shows the start of its second.
    let time = moment.time + 1000;
    let alias = world.alias_at(bucket, time);
    let record = world.history_of(bucket);
    if record.window_millis == 0 || world.now() - time > record.window_millis {
        assert_eq!(world.get(&format!("/{alias}")).status, 404, "{alias}");
        return None;
    }
    record
        .shortened
        .is_none_or(|shortened| shortened.0 < time)
        .then_some(())?;
    assert_eq!(world.observe_alias(&alias, CLIENT_KEYS), contents, "{alias}");
    Some((time, contents))
}

/// The restore must make `contents` current, with at most one write or delete for each key.
fn return_to(world: &mut World, bucket: &str, mut request: Value, contents: &Contents) -> Option<()> {
    let is_readable = contents.values().all(|object| object.body.is_some());
    (is_readable && world.history_of(bucket).window_millis > 0).then_some(())?;
    request["bucket"] = json!(bucket);
    request["prefix"] = json!(CLIENT_KEYS);
    request["overwrites"] = json!(true);
    request["remove_new"] = json!(request["partial"].is_null());
    let done = world.restore_objects(request).unwrap();
    let seen = world.observe();
    assert_eq!(seen.buckets[bucket].contents(CLIENT_KEYS), *contents, "{done:?}");
    // A restore treats suspended versioning as enabled.
    let versioning = world.model.buckets[bucket].versioning.clone();
    world.model.bucket(bucket).versioning = versioning.replace("Suspended", "Enabled");
    for changed in done.first_keys {
        let mut name = Name {
            bucket: bucket.to_owned(),
            key: changed.key,
            id: NULL.to_owned(),
        };
        let Some(newest) = seen.siblings(&name).first() else {
            world.model.remove(&name);
            continue;
        };
        name.id.clone_from(&newest.id);
        world.model.add(&name, newest.object.clone());
        if name.id == NULL {
            // The copy looks like its source but has no footer, so a rebuild finds the write that it replaced.
            world.puts.retain(|(_, put, _)| *put != name);
            world.backup_file = None;
        }
    }
    world.model.bucket(bucket).versioning = versioning;
    if done.restored + done.replaced > 0 {
        world.coverage.events.insert(Event::Undeleted);
    }
    Some(())
}

pub(super) fn purge(world: &mut World) -> Option<()> {
    let name = world.any_bucket()?;
    let bucket = &world.model.buckets[&name];
    let in_snapshots = bucket.snapshots.values().flat_map(Contents::keys);
    let keys: BTreeSet<_> = bucket.keys.keys().chain(in_snapshots).cloned().collect();
    let key = world.rng.choice(keys)?;
    let is_locked = bucket
        .keys
        .get(&key)
        .into_iter()
        .flatten()
        .any(Version::is_locked);
    let command = format!("buckets history purge {name} {key} --from-snapshots --yes");
    if is_locked {
        let refusal = world.admin_beside("report", &command).unwrap_err();
        assert!(refusal.contains("Object Lock"), "{refusal}");
        return None;
    }
    let preview = format!("{command} --dry-run");
    if world.admin(&preview)["versions"] != 0 {
        world.admin(&command);
    }
    assert_eq!(world.admin(&preview)["versions"], 0);
    let refusal = world.admin_beside("report", &command).unwrap_err();
    assert!(refusal.contains("nothing was erased"), "{refusal}");
    let bucket = world.model.bucket(&name);
    bucket.keys.remove(&key);
    for contents in bucket.snapshots.values_mut() {
        contents.remove(&key);
    }
    world.past_cut = world.now();
    world.coverage.events.insert(Event::Purged);
    Some(())
}
