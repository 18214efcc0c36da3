//! Single rules of undelete, purge, conversion and time aliases.

use raft_machine::queries;
use serde_json::json;

use super::past::PAST;
use super::past_actions::{purge, snapshot};
use super::world::{DAY, World};
use super::{clients, operators};

#[test]
fn undelete_obeys_the_quota() {
    let mut world = World::new(PAST);
    world.config["buckets"] = json!([{"name": "small", "quota_bytes": "10KiB"}]);
    world.reload();
    let body = vec![7; 6_000];
    let undelete = world.put_and_delete("small", &[], &body);
    world.send("PUT /small/other", &[], &body).ok();
    let refusal = world.restore_objects(undelete.clone()).unwrap_err();
    assert!(refusal.contains("quota_bytes"), "{refusal}");
    assert_eq!(world.get("/small/key").status, 404);

    world.send("DELETE /small/other", &[], b"").ok();
    world.restore_objects(undelete).unwrap();
    assert_eq!(world.get("/small/key").ok().body, body);
}

#[test]
fn undelete_drops_a_public_acl_only_under_a_block() {
    let mut world = World::new(PAST);
    let bucket = world.any_bucket().unwrap();
    for is_blocked in [false, true] {
        let undelete = world.put_and_delete(&bucket, &[("x-amz-acl", "public-read")], b"body");
        if is_blocked {
            world.admin(&format!("buckets block-public-access {bucket}"));
        }
        let done = world.restore_objects(undelete).unwrap();
        assert_eq!(done.made_private, u64::from(is_blocked));
        if is_blocked {
            world.admin(&format!("buckets block-public-access {bucket} --lift"));
        }
        let acl = world.get(&format!("/{bucket}/key?acl")).ok();
        assert_eq!(acl.text().contains("AllUsers"), !is_blocked);
    }
}

#[test]
fn purge_erases_nothing_of_a_key_with_a_locked_version() {
    let mut world = World::new(PAST);
    let bucket = world.any_bucket().unwrap();
    world.put_and_delete(&bucket, &[], b"removed");
    clients::enable_lock(&mut world).unwrap();
    world.write_key(&bucket, "key").unwrap();
    clients::lock_version(&mut world).unwrap();
    assert_eq!(purge(&mut world), None);
    assert_eq!(world.history_of(&bucket).versions, 1);
    world.check();
}

#[test]
fn conversion_covers_removed_versions() {
    let mut world = World::new(PAST);
    let bucket = world.any_bucket().unwrap();
    world.write_key(&bucket, "key").unwrap();
    snapshot(&mut world).unwrap();
    clients::delete(&mut world).unwrap();
    for is_encrypted in [true, false] {
        operators::toggle_encryption(&mut world).unwrap();
        operators::wait(&mut world).unwrap();
        let blobs = queries::blobs_after(&world.node().view(), None, 10).unwrap();
        let live = blobs
            .iter()
            .filter_map(|(_, row)| row.content.as_ref().filter(|_| row.is_live()));
        let forms: Vec<_> = live.map(|content| content.frame.sealing.is_some()).collect();
        assert_eq!(forms, [is_encrypted]);
        world.check();
    }
}

#[test]
fn time_alias_shows_each_second_of_the_window() {
    let mut world = World::new(PAST);
    let bucket = world.any_bucket().unwrap();
    let start = world.now();
    world.put_and_delete(&bucket, &[], b"first");
    world.put_and_delete(&bucket, &[], b"second");
    world.advance(DAY / 2);
    let read = |second: u64| {
        world.get(&format!(
            "/{}/key",
            world.alias_at(&bucket, start + second * 1000)
        ))
    };
    for (second, text) in [(0, "NoSuchKey"), (1, "first"), (2, "second"), (3, "NoSuchKey")] {
        let response = read(second);
        assert!(response.text().contains(text), "{second}: {response:?}");
    }
    world.advance(DAY);
    assert!(read(1).text().contains("history window"));
}

#[test]
fn conversion_fails_while_a_deleted_bucket_has_plaintext() {
    let mut world = World::new(PAST);
    world.send("PUT /gone", &[], b"").ok();
    world.put_and_delete("gone", &[], b"plain");
    world.send("DELETE /gone", &[], b"").ok();
    operators::toggle_encryption(&mut world).unwrap();
    let refusal = world
        .admin_beside("encrypt-existing", "keys encrypt-existing")
        .unwrap_err();
    assert!(refusal.contains("deleted buckets"), "{refusal}");
}

#[test]
fn full_backends_evict_only_what_was_removed_before_a_write() {
    let mut world = World::new(PAST);
    world.config["buckets"] = json!([{"name": "small"}]);
    for backend in world.backends() {
        backend["quota_bytes"] = json!(200_000);
    }
    world.reload();
    let second = std::time::Duration::from_secs(1);
    let body = node_storage::testing::bytes(1, 8_000);
    let early = world.put_and_delete("small", &[], &body);
    world.advance(second);
    world.send("PUT /small/late", &[], &body).ok();
    let is_full = (0..200).any(|_| {
        world.advance(second / 100);
        world.send("PUT /small/cache", &[], &body).status == 507
    });
    assert!(is_full);
    world.advance(second);
    world.send("DELETE /small/late", &[], b"").ok();
    let late = json!({"bucket": "small", "at_ms": world.now()});
    world.advance(second);
    world.node().run_job("history");

    world.restore_objects(early).unwrap_err();
    world.restore_objects(late).unwrap();
    assert_eq!(world.get("/small/late").ok().body, body.to_vec());
}
