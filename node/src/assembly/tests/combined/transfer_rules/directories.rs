//! Migrations from a directory.

use std::time::Duration;

use super::{set_modified, with_bucket};

#[test]
fn every_run_reports_stale_bytes() {
    let mut world = with_bucket();
    world.write_file("remote/k", "old");
    world.transfer("migrate remote").unwrap();
    world.write_file("remote/k", "newer");
    for _ in 0..2 {
        world.transfer("migrate remote").unwrap_err();
        world.assert_skipped(1, "k", "--update");
    }
    world.transfer("migrate remote --update").unwrap();
    assert_eq!(world.text_of("k"), "newer");
}

#[test]
fn a_client_write_outlasts_updates_and_deletes() {
    let mut world = with_bucket();
    world.write_file("remote/changed", "old");
    let deleted = world.write_file("remote/deleted", "old");
    world.transfer("migrate remote").unwrap();
    world.send("PUT /data/changed", &[], b"client").ok();
    world.send("PUT /data/deleted", &[], b"client").ok();
    world.write_file("remote/changed", "newer");
    std::fs::remove_file(deleted).unwrap();
    world.transfer("migrate remote --deletes").unwrap();
    assert_eq!(world.text_of("changed"), "client");
    assert_eq!(world.text_of("deleted"), "client");
}

#[test]
fn deletes_spare_an_empty_mount_point() {
    let mut world = with_bucket();
    world.write_file("remote/kept", "x");
    world.write_file("remote/mount/deep/k", "x");
    world.transfer("migrate remote").unwrap();
    std::fs::remove_dir_all(world.path("remote/mount/deep")).unwrap();
    world.transfer("migrate remote --deletes").unwrap_err();
    world.assert_skipped(1, "mount/deep/k", "empty folder");
    assert_eq!(world.text_of("mount/deep/k"), "x");

    std::fs::remove_dir(world.path("remote/mount")).unwrap();
    world.transfer("migrate remote --deletes").unwrap();
    assert_eq!(world.get("/data/mount/deep/k").status, 404);
}

#[test]
fn a_symlink_is_reported() {
    let mut world = with_bucket();
    let file = world.write_file("remote/k", "x");
    std::os::unix::fs::symlink(file, world.path("remote/l")).unwrap();
    world.transfer("migrate remote").unwrap_err();
    world.assert_skipped(1, "l", "link");
    assert_eq!(world.text_of("k"), "x");
}

#[test]
fn default_retention_applies() {
    let mut world = with_bucket();
    world.enable_versions();
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
        <Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    world.send("PUT /data?object-lock", &[], lock.as_bytes()).ok();
    world.write_file("remote/listed", "x");
    world.write_file("remote/read-through", "x");
    world.admin("migrate remote --bucket data --detach");
    assert_eq!(world.text_of("read-through"), "x");
    world.settle();
    for key in ["listed", "read-through"] {
        let delete = format!("DELETE /data/{}", world.current_version(key));
        assert_eq!(world.send(&delete, &[], b"").status, 403, "{key}");
    }
}

#[test]
fn verify_does_not_trust_size_and_time() {
    let mut world = with_bucket();
    world.write_file("remote/k", "AAAA");
    world.transfer("migrate remote").unwrap();
    assert_eq!(
        world.admin("transfers verify data 1 --bytes")[0]["can_drop_source"],
        true
    );
    world.write_file("remote/k", "BBBB");
    for verify in ["transfers verify data 1", "transfers verify data 1 --bytes"] {
        world.admin_beside("transfer", verify).unwrap_err();
    }
}

#[test]
fn an_expired_key_is_not_superseded() {
    let mut world = with_bucket();
    world.write_file("remote/k", "old");
    world.transfer("migrate remote").unwrap();
    world.expire_old_objects();
    assert!(!world.verifies("--bytes"));
    for text in ["old", "rewritten"] {
        world.write_file("remote/k", text);
        world.transfer("migrate remote --update").unwrap_err();
        world.assert_skipped(1, "k", "lifecycle");
    }
    world.send("PUT /data/k", &[], b"client").ok();
    assert_eq!(world.transfer("migrate remote").unwrap()["superseded"], 1);
}

#[test]
fn a_later_write_at_the_source_conflicts() {
    for (request, body) in [("PUT /data/k", "client"), ("DELETE /data/k", "")] {
        let mut world = with_bucket();
        world.enable_versions();
        world.write_file("remote/k", "old");
        world.transfer("migrate remote").unwrap();
        world.send(request, &[], body.as_bytes()).ok();
        world.advance(Duration::from_secs(2));
        set_modified(&world.write_file("remote/k", "newer"), world.now());
        assert!(!world.verifies("--bytes"));
        world.transfer("migrate remote --update").unwrap_err();
        world.assert_skipped(1, "k", "a client or a rebuild");

        world.advance(Duration::from_secs(2));
        world.send(request, &[], body.as_bytes()).ok();
        assert_eq!(world.transfer("migrate remote").unwrap()["superseded"], 1);
        assert!(world.verifies("--bytes"));
    }
}

#[test]
fn equal_bytes_are_no_conflict() {
    let mut world = with_bucket();
    world.send("PUT /data/k", &[], b"same").ok();
    set_modified(&world.write_file("remote/k", "same"), world.now());
    assert_eq!(world.transfer("migrate remote").unwrap()["superseded"], 0);
}
