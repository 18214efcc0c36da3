//! Follows the remedies that a restore prints when it cannot order the changes of two histories.

use raft_machine::replication;
use raft_types::pair::PairChange;
use serde_json::Value;

use super::operators::back_up_to_file;
use super::revocations::{lose_backups, new_key, restore_from};
use super::standby::Standby;
use super::world::World;

/// Restores a history with the admin command `ours` over one that has never read it.
fn restore_over_branch(world: &mut World, ours: &str, theirs: impl FnOnce(&mut World)) {
    back_up_to_file(world);
    std::fs::rename(world.path("backup"), world.path("first")).unwrap();
    world.admin(ours);
    back_up_to_file(world);
    world.lose_metadata();
    lose_backups(world, 1);
    restore_from(world, "first");
    theirs(world);
    restore_from(world, "backup");
}

fn accepts_writes(world: &World) -> bool {
    world.send("PUT /team/key", &[], b"text").status == 200
}

#[test]
fn set_owner_ends_a_conflict_of_owners() {
    let mut world = World::new(2);
    world.send("PUT /team", &[], b"").ok();
    let keys = ["ann", "bob"].map(|name| {
        world.admin(&format!("users create {name}"));
        new_key(&mut world, name)
    });
    let statuses = |world: &World| {
        keys.each_ref()
            .map(|(id, secret)| world.node().send((id, secret), "GET /team", &[], b"").status)
    };
    restore_over_branch(&mut world, "buckets set-owner team ann", |world| {
        world.admin("buckets set-owner team bob");
    });
    assert_eq!(statuses(&world), [403, 403]);

    world.admin("buckets set-owner team ann");
    assert_eq!(statuses(&world), [200, 403]);
}

#[test]
fn setup_and_promote_end_a_conflict_of_roles() {
    let promote = "buckets replication promote team --force";
    let mut world = World::new(2);
    world.send("PUT /team", &[], b"").ok();
    world.admin("buckets replication setup team --standby --force");
    let has_user = |world: &World| {
        let site = replication::site(&world.node().view(), world.bucket_id("team")).unwrap();
        site.is_some_and(|site| site.user.is_some())
    };
    restore_over_branch(&mut world, promote, |_| {});
    assert!(!has_user(&world) && !accepts_writes(&world));

    world.admin("buckets replication setup team --standby");
    assert!(has_user(&world) && !accepts_writes(&world));
    world.admin(promote);
    assert!(accepts_writes(&world));
}

fn pair_sites(world: &mut World) {
    let [home, away] = world.standby.as_ref().unwrap().endpoints;
    let invite = format!(
        "holdfast admin --json --data-dir {} site invite --endpoint http://{away}",
        world.path("standby-data").display()
    );
    let invitation: Value = serde_json::from_str(&crate::cli::captured::run(&invite).unwrap()).unwrap();
    let file = world.path("site-token");
    std::fs::write(&file, invitation["token"].as_str().unwrap()).unwrap();
    world.admin(&format!(
        "site pair --token-file {} --endpoint http://{home} --yes",
        file.display()
    ));
}

#[test]
fn promote_or_unpair_ends_a_conflict_of_pairs() {
    for (needs_link, remedy) in [(true, "site promote --force"), (false, "site unpair")] {
        // With encryption, like the second site.
        let mut world = World::new(3);
        let standby = Standby::start(&mut world);
        world.reload();
        standby.connect(world.node());
        world.standby = Some(standby);
        world.send("PUT /team", &[], b"").ok();
        pair_sites(&mut world);
        world
            .node()
            .commit(PairChange::Cover(world.bucket_id("team")).command());
        restore_over_branch(&mut world, "site demote --force", pair_sites);

        if needs_link {
            pair_sites(&mut world);
        }
        assert!(!accepts_writes(&world));
        world.admin(&format!("{remedy} --yes"));
        assert!(accepts_writes(&world));
    }
}
