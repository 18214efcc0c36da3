//! Going back in time gives no access back.

use serde_json::json;

use super::audit::files_under;
use super::node::Node;
use super::operators::back_up_to_file;
use super::recoveries::until;
use super::rollbacks::{copy_folder, put_back, take_snapshot};
use super::world::World;

type Key = (String, String);

pub(super) fn new_key(world: &mut World, user: &str) -> Key {
    let key = world.admin(&format!("access-keys create {user}"));
    ["access_key_id", "secret_access_key"]
        .map(|field| key[field].as_str().unwrap().to_owned())
        .into()
}

fn new_user(world: &mut World, name: &str) -> Key {
    world.admin(&format!("users create {name} --buckets *"));
    new_key(world, name)
}

fn works(world: &World, (id, secret): &Key) -> bool {
    world
        .node()
        .send((id, secret), &format!("GET /{}", world.bucket_names[0]), &[], b"")
        .status
        == 200
}

#[test]
fn revoked_access_stays_revoked() {
    for command in ["restore", "rebuild --unencrypted adopt --backup"] {
        let mut world = World::new(0);
        let [kept, disabled, deleted, narrowed] =
            ["kept", "disabled", "deleted", "narrowed"].map(|name| new_user(&mut world, name));
        let leaked = new_key(&mut world, "kept");
        let in_file = ("in-the-file".to_owned(), "secret-in-the-file".to_owned());
        let user =
            json!({"access_key_id": in_file.0, "secret_access_key": in_file.1, "allowed_buckets": ["*"]});
        world.config["users"].as_array_mut().unwrap().push(user);
        world.reload();
        back_up_to_file(&mut world);
        let revoked = [&disabled, &deleted, &narrowed, &leaked, &in_file];
        assert!(revoked.iter().all(|key| works(&world, key)));

        world.admin("users disable disabled");
        world.admin("users delete deleted --yes");
        world.admin("users update narrowed --buckets other");
        world.admin(&format!("access-keys delete {} --yes", leaked.0));
        world.config["users"].as_array_mut().unwrap().pop();
        world.reload();
        world.lose_metadata();
        let report = world
            .offline(&format!("{command} {}", world.path("backup").display()))
            .unwrap();
        world.start();

        assert_eq!(revoked.map(|key| works(&world, key)), [false; 5], "{report}");
        assert!(works(&world, &kept) && !world.node().has_other_settings());
        assert!(
            report.contains(&format!("stays revoked access key {}", leaked.0)),
            "{report}"
        );
    }
}

#[test]
fn a_former_owner_stays_out() {
    let mut world = World::new(0);
    world.send("PUT /team", &[], b"").ok();
    let keys = ["ann", "bob"].map(|name| {
        world.admin(&format!("users create {name}"));
        new_key(&mut world, name)
    });
    world.admin("buckets set-owner team ann");
    back_up_to_file(&mut world);
    world.admin("buckets set-owner team bob");
    world.lose_metadata();
    let report = world
        .offline(&format!("restore {}", world.path("backup").display()))
        .unwrap();
    world.start();
    let statuses = keys.map(|(id, secret)| world.node().send((&id, &secret), "GET /team", &[], b"").status);
    assert_eq!(statuses, [403, 200], "{report}");
}

#[test]
fn an_unknown_revocation_lists_the_key() {
    let mut world = World::new(0);
    let key = new_user(&mut world, "app");
    world.settle();
    world.admin("users disable app");
    world.node.take().unwrap().crash();
    world.lose_metadata();
    let report = world.offline("restore").unwrap();
    assert!(
        report.contains(&format!("valid         access key {} of user app", key.0)),
        "{report}"
    );
}

#[test]
fn undoing_a_restore_keeps_the_revocations_of_both_histories() {
    let mut world = World::new(2);
    let [first, second] = ["first", "second"].map(|name| new_user(&mut world, name));
    let before = world.moment();
    world.end_action();
    world.admin("users disable first");
    let later = new_user(&mut world, "later");
    world.node = None;
    world.offline(&format!("restore {}", until(&before))).unwrap();
    world.start();
    world.admin("users disable second");
    world.node = None;

    world
        .offline(&format!("restore {}", world.path("data/replaced-1").display()))
        .unwrap();
    world.start();
    assert_eq!(
        [first, second, later].map(|key| works(&world, &key)),
        [false, false, true]
    );
}

#[test]
fn a_deletion_wins_over_a_change_in_the_other_history() {
    let mut world = World::new(2);
    let [deleted, kept] = ["deleted", "changed"].map(|name| new_user(&mut world, name));
    let leaked = new_key(&mut world, "changed");
    let before = world.moment();
    world.end_action();
    new_key(&mut world, "deleted");
    let added = new_key(&mut world, "changed");
    world.node = None;
    world.offline(&format!("restore {}", until(&before))).unwrap();
    world.start();
    world.admin("users delete deleted --yes");
    world.admin(&format!("access-keys delete {} --yes", leaked.0));
    world.node = None;

    let report = world
        .offline(&format!("restore {}", world.path("data/replaced-1").display()))
        .unwrap();
    world.start();
    assert!(
        report.contains(&format!("stays revoked access key {}", added.0)),
        "{report}"
    );
    assert_eq!(
        [deleted, leaked, added, kept].map(|key| works(&world, &key)),
        [false, false, false, true]
    );
}

#[test]
fn a_deleted_bucket_policy_stays_deleted() {
    let mut world = World::new(2);
    let bucket = world.any_bucket().unwrap();
    world.admin("users create guest");
    let guest = new_key(&mut world, "guest");
    let statement = json!({"Effect": "Allow", "Principal": {"AWS": "guest"}, "Action": "s3:ListBucket", "Resource": format!("arn:aws:s3:::{bucket}")});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    world
        .send(&format!("PUT /{bucket}?policy"), &[], policy.as_bytes())
        .ok();
    assert!(works(&world, &guest));
    let before = world.moment();
    world.advance(super::world::DAY / 24);
    world.send(&format!("DELETE /{bucket}?policy"), &[], b"").ok();
    world.node = None;
    world.offline(&format!("restore {}", until(&before))).unwrap();
    world.start();
    assert!(!works(&world, &guest));
}

#[test]
fn object_acls_stay_private_and_deleted_buckets_are_listed() {
    let mut world = World::new(2);
    let bucket = world.any_bucket().unwrap();
    let public = [("x-amz-acl", "public-read")];
    for key in ["closed", "open"] {
        world.send(&format!("PUT /{bucket}/{key}"), &public, b"text").ok();
    }
    world.send("PUT /gone", &public, b"").ok();
    let before = world.moment();
    world.advance(super::world::DAY / 24);
    world
        .send(
            &format!("PUT /{bucket}/closed?acl"),
            &[("x-amz-acl", "private")],
            b"",
        )
        .ok();
    world.send("DELETE /gone", &[], b"").ok();
    world.node = None;
    let report = world.offline(&format!("restore {}", until(&before))).unwrap();
    assert!(
        report.contains("of bucket gone, which was deleted since"),
        "{report}"
    );
    world.start();
    let is_public = |key| {
        String::from_utf8_lossy(&world.get(&format!("/{bucket}/{key}?acl")).ok().body).contains("AllUsers")
    };
    assert_eq!(["closed", "open"].map(is_public), [false, true]);
}

fn put_policy(world: &World, effect: &str, user: &str) {
    let bucket = world.bucket_names[0].clone();
    let statement = json!({"Effect": effect, "Principal": {"AWS": user}, "Action": "s3:ListBucket", "Resource": format!("arn:aws:s3:::{bucket}")});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    world
        .send(&format!("PUT /{bucket}?policy"), &[], policy.as_bytes())
        .ok();
}

pub(super) fn restore_from(world: &mut World, source: &str) -> String {
    world.node = None;
    let report = world
        .offline(&format!("restore {}", world.path(source).display()))
        .unwrap();
    world.start();
    report
}

/// Deletes the automatic backups of an incarnation.
pub(super) fn lose_backups(world: &World, incarnation: u32) {
    for file in ["disk1", "disk2"]
        .iter()
        .flat_map(|disk| files_under(&world.path(disk)))
    {
        if file
            .file_name()
            .unwrap()
            .to_string_lossy()
            .starts_with(&format!("{incarnation:010}-"))
        {
            std::fs::remove_file(file).unwrap();
        }
    }
}

#[test]
fn carried_revocations_outlast_their_source() {
    let mut world = World::new(2);
    let [disabled, kept] = ["disabled", "kept"].map(|name| new_user(&mut world, name));
    back_up_to_file(&mut world);
    std::fs::rename(world.path("backup"), world.path("first")).unwrap();
    new_key(&mut world, "disabled");
    back_up_to_file(&mut world);
    world.admin("users disable disabled");
    restore_from(&mut world, "first");
    std::fs::remove_dir_all(world.path("data/replaced-1")).unwrap();
    lose_backups(&world, 1);

    let report = restore_from(&mut world, "backup");
    assert_eq!(
        [disabled, kept].map(|key| works(&world, &key)),
        [false, true],
        "{report}"
    );
}

#[test]
fn a_lagging_replaced_folder_does_not_stand_for_lost_backups() {
    let mut world = World::new(2);
    let [disabled, kept] = ["disabled", "kept"].map(|name| new_user(&mut world, name));
    back_up_to_file(&mut world);
    std::fs::rename(world.path("backup"), world.path("first")).unwrap();
    new_key(&mut world, "disabled");
    back_up_to_file(&mut world);
    take_snapshot(&world.path("data"));
    world.admin("users disable disabled");
    world.node = None;
    put_back(&world.path("data"));
    restore_from(&mut world, "first");
    assert!(!works(&world, &disabled));
    world.node = None;
    lose_backups(&world, 1);
    lose_backups(&world, 2);

    let report = restore_from(&mut world, "backup");
    assert_eq!(
        [disabled, kept].map(|key| works(&world, &key)),
        [false, true],
        "{report}"
    );
}

#[test]
fn carried_settings_count_as_a_change() {
    let mut world = World::new(2);
    let key = ("leaked".to_owned(), "secret-of-leaked".to_owned());
    let user = json!({"access_key_id": key.0, "secret_access_key": key.1, "allowed_buckets": ["*"]});
    world.config["users"].as_array_mut().unwrap().push(user.clone());
    world.reload();
    back_up_to_file(&mut world);
    std::fs::rename(world.path("backup"), world.path("first")).unwrap();
    world.config["users"].as_array_mut().unwrap().pop();
    world.reload();
    restore_from(&mut world, "first");
    back_up_to_file(&mut world);

    // The third incarnation reads no state that knows of the revocation.
    world.lose_metadata();
    lose_backups(&world, 1);
    lose_backups(&world, 2);
    world.config["users"].as_array_mut().unwrap().push(user);
    restore_from(&mut world, "first");
    assert!(works(&world, &key));

    world.node = None;
    let report = world
        .offline(&format!("restore {}", world.path("backup").display()))
        .unwrap();
    assert!(report.contains("access key owner in the settings"), "{report}");
    assert!(!report.contains("valid         access key leaked"), "{report}");
}

#[test]
fn deleted_documents_win_over_changes_in_the_other_history() {
    let mut world = World::new(2);
    let bucket = world.bucket_names[0].clone();
    let put_website = |world: &World, index: &str| {
        let text = format!(
            "<WebsiteConfiguration><IndexDocument><Suffix>{index}</Suffix></IndexDocument></WebsiteConfiguration>"
        );
        world
            .send(&format!("PUT /{bucket}?website="), &[], text.as_bytes())
            .ok();
    };
    world.admin("users create guest");
    let guest = new_key(&mut world, "guest");
    back_up_to_file(&mut world);
    put_policy(&world, "Allow", "guest");
    put_website(&world, "first.html");
    restore_from(&mut world, "backup");
    assert!(works(&world, &guest));
    put_website(&world, "second.html");
    for document in ["policy", "website="] {
        world.send(&format!("DELETE /{bucket}?{document}"), &[], b"").ok();
    }

    let report = restore_from(&mut world, "data/replaced-1");
    assert!(!works(&world, &guest), "{report}");
    assert_eq!(world.get(&format!("/{bucket}?website=")).status, 404);
}

#[test]
fn a_rebuild_keeps_a_policy_stored_right_after_the_backup() {
    let mut world = World::new(0);
    let key = new_user(&mut world, "app");
    back_up_to_file(&mut world);
    put_policy(&world, "Deny", "app");
    world.lose_metadata();
    let command = format!(
        "rebuild --unencrypted adopt --backup {}",
        world.path("backup").display()
    );
    let report = world.offline(&command).unwrap();
    world.start();
    assert!(!works(&world, &key), "{report}");
}

#[test]
fn settings_changed_in_both_histories_keep_only_common_keys() {
    let mut world = World::new(2);
    let keys = ["first", "second"].map(|id| (id.to_owned(), format!("secret-of-{id}")));
    let [first, second] = keys.each_ref().map(
        |(id, secret)| json!({"access_key_id": id, "secret_access_key": secret, "allowed_buckets": ["*"]}),
    );
    let owner = world.config["users"][0].clone();
    let set_users = |world: &mut World, users| {
        world.config["users"] = users;
        world.reload();
    };
    back_up_to_file(&mut world);
    set_users(&mut world, json!([owner, first]));
    restore_from(&mut world, "backup");
    set_users(&mut world, json!([second]));

    let report = restore_from(&mut world, "data/replaced-1");
    for key in &keys {
        assert!(!works(&world, key), "{report}");
        assert!(
            report.contains(&format!("stays revoked access key {}", key.0)),
            "{report}"
        );
    }
    // A reload would apply only the file's own changes.
    world.config["users"] = json!([owner, first, second]);
    let remedy = format!("settings apply {}", world.write_config().display());
    world.admin_beside("report", &remedy).unwrap();
    assert!(keys.iter().all(|key| works(&world, key)));
}

#[test]
fn starts_of_rolled_back_metadata_do_not_outrank_a_later_revocation() {
    for command in ["recover --yes --accept-loss", "rebuild", "restore"] {
        let mut world = World::new(0);
        let [kept, disabled] = ["kept", "disabled"].map(|name| new_user(&mut world, name));
        take_snapshot(&world.path("data"));
        world.admin("users disable disabled");
        world.node = None;
        put_back(&world.path("data"));
        for _ in 0..3 {
            world.expect_halt(&world.write_configs(), &[world.path("data")]);
        }
        let report = world.offline(command).unwrap();
        world.start();
        assert!(works(&world, &kept) && !works(&world, &disabled), "{report}");
    }
}

#[test]
fn indexes_do_not_order_an_original_and_its_copy() {
    for (command, expected) in [
        ("restore", [false, false, true]),
        ("recover --yes", [false, true, true]),
    ] {
        let mut world = World::new(2);
        let keys = ["ours", "theirs", "kept"].map(|name| new_user(&mut world, name));
        world.settle();
        let data = world.path("copy");
        copy_folder(&world.path("data"), &data);
        let mut config = world.config.clone();
        config["data_dir"] = json!(data);
        let file = world.path("copy.yaml");
        std::fs::write(&file, config.to_string()).unwrap();
        let copy = Node::start(&[file], &world.clock);
        let on_copy = |words: &str| {
            crate::cli::captured::run(&format!("holdfast admin --data-dir {} {words}", data.display()))
                .unwrap();
        };
        on_copy("users disable theirs");
        // Takes the copy's log beyond the original's.
        for number in 0..30 {
            on_copy(&format!("users create filler{number}"));
        }
        copy.back_up();
        drop(copy);
        world.admin("users disable ours");
        // The original notices the copy as it stops.
        world.node = None;

        let report = world.offline(&format!("{command} --accept-loss")).unwrap();
        world.start();
        assert!(
            report.contains(&format!("valid         access key {}", keys[2].0)),
            "{report}"
        );
        assert_eq!(keys.map(|key| works(&world, &key)), expected, "{report}");
    }
}
