//! Grants, groups and policies, also across recoveries.

use serde_json::json;

use super::operators::back_up_to_file;
use super::world::World;

struct Key([String; 2]);

impl Key {
    fn of_new_user(world: &mut World, name: &str) -> Self {
        world.admin(&format!("users create {name}"));
        let key = world.admin(&format!("access-keys create {name}"));
        Self(["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned()))
    }

    fn status(&self, world: &World, line: &str, headers: &[(&str, &str)]) -> u16 {
        world
            .node()
            .send((&self.0[0], &self.0[1]), line, headers, b"")
            .status
    }

    #[track_caller]
    fn expect(&self, world: &World, line: &str, status: u16) {
        assert_eq!(self.status(world, line, &[]), status, "{line}");
    }
}

fn put_policy(world: &mut World, name: &str, effect: &str, path: &str) {
    let resource = format!("arn:aws:s3:::{path}");
    let statement = json!({"Effect": effect, "Action": "s3:*", "Resource": resource});
    put_statement(world, name, &statement);
}

fn put_statement(world: &mut World, name: &str, statement: &serde_json::Value) {
    let policy = json!({"Statement": statement});
    let file = world.path("policy.json");
    std::fs::write(&file, policy.to_string()).unwrap();
    world.admin(&format!("access policies put {name} {}", file.display()));
}

/// A new user has a group's grant while it is a member. The group stays, for later recoveries to compare.
pub(super) fn grant_and_revoke(world: &mut World) -> Option<()> {
    let bucket = world.any_bucket()?;
    let name = world.new_name("team");
    let key = Key::of_new_user(world, &name);
    let request = format!("GET /{bucket}?versioning");
    world.admin(&format!("access groups create {name} --read {bucket}*"));
    world.admin(&format!("access groups add {name} {name}"));
    key.expect(world, &request, 200);
    world.admin(&format!("access groups remove {name} {name}"));
    key.expect(world, &request, 403);
    world.admin(&format!("users delete {name} --yes"));
    Some(())
}

#[test]
fn a_grant_covers_only_the_objects_of_its_place() {
    let mut world = World::new(0);
    let ann = Key::of_new_user(&mut world, "ann");
    world.admin("access grant --user ann --write shared/ann/");
    world.admin("access grant --user ann --read team-*");
    for target in ["shared", "team-a", "team-a/k"] {
        world.send(&format!("PUT /{target}"), &[], b"").ok();
    }
    for (line, status) in [
        ("PUT /shared/ann/k", 200),
        ("GET /shared/ann/missing", 404),
        ("GET /shared?prefix=ann%2F", 200),
        ("GET /shared?location", 200),
        ("GET /shared", 403),
        ("PUT /shared/bob/k", 403),
        ("DELETE /shared?cors", 403),
        ("GET /team-a/k", 200),
        ("DELETE /team-a/k", 403),
        ("GET /team-b", 404),
        ("PUT /team-b", 403),
    ] {
        ann.expect(&world, line, status);
    }
    assert_eq!(
        ann.status(&world, "PUT /shared/ann/k", &[("x-amz-acl", "public-read")]),
        403
    );
}

#[test]
fn a_restore_keeps_common_allows_and_every_deny() {
    let mut world = World::new(0);
    for target in ["", "/kept", "/secret", "/old", "/new"] {
        world.send(&format!("PUT /team{target}"), &[], b"").ok();
    }
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(|name| Key::of_new_user(&mut world, name));
    world.admin("access groups create staff --write team");
    world.admin("access groups add staff ann bob");
    put_policy(&mut world, "moved", "Allow", "team/old");
    world.admin("access policies attach moved --user eve");
    eve.expect(&world, "GET /team/old", 200);
    back_up_to_file(&mut world);

    world.admin("access grant --group staff --read team");
    world.admin("access groups remove staff bob");
    put_policy(&mut world, "moved", "Allow", "team/new");
    put_policy(&mut world, "hide", "Deny", "team/secret");
    world.admin("access groups create interns");
    world.admin("access policies attach hide --group interns");
    world.admin("access groups add interns ann");
    world.lose_metadata();
    let report = world
        .offline(&format!("restore {}", world.path("backup").display()))
        .unwrap();
    world.start();

    assert!(report.contains("the permissions of user ann"), "{report}");
    assert!(
        report.contains("for group staff, all or part of the write grant on team"),
        "{report}"
    );
    ann.expect(&world, "GET /team/kept", 200);
    ann.expect(&world, "PUT /team/kept", 403);
    ann.expect(&world, "GET /team/secret", 403);
    bob.expect(&world, "GET /team/kept", 403);
    eve.expect(&world, "GET /team/old", 403);
    eve.expect(&world, "GET /team/new", 403);
    world.admin("access policies detach restored-denies --user ann --inline");
    ann.expect(&world, "GET /team/secret", 200);
}

#[test]
fn a_restore_without_a_later_state_lists_the_groups() {
    let mut world = World::new(0);
    world.admin("access groups create staff --read team");
    world.settle();
    world.node.take().unwrap().crash();
    world.lose_metadata();
    let report = world.offline("restore").unwrap();
    assert!(report.contains("the permissions of group staff"), "{report}");
}

#[test]
fn policies_reserve_the_names_that_they_depend_on() {
    let mut world = World::new(0);
    let ann = Key::of_new_user(&mut world, "ann");
    world.admin("users update ann --create-buckets");
    put_policy(&mut world, "homes", "Allow", "home/${aws:username}/*");
    world.send("PUT /home", &[], b"").ok();
    world.send("DELETE /home", &[], b"").ok();
    ann.expect(&world, "PUT /home", 409);
    world.admin("users delete ann --yes");
    world.admin("users create ann");
    world.admin("users delete ann --yes");
    let assert_reserved = |world: &mut World| {
        let refusal = crate::cli::captured::run(&world.admin_line("users create ann")).unwrap_err();
        assert!(refusal.contains("aws:username in policy homes"), "{refusal}");
    };
    world.admin("access groups create staff");
    world.admin("access policies attach homes --group staff");
    assert_reserved(&mut world);
    world.admin("access policies detach homes --group staff");
    world.send("PUT /home", &[], b"").ok();
    world.send("PUT /home/ann/notes", &[], b"").ok();
    assert_reserved(&mut world);
}

#[test]
fn a_member_cannot_remove_the_default_key() {
    let mut world = World::new(super::named_keys::NAMED);
    let bob = Key::of_new_user(&mut world, "bob");
    world.send("PUT /books", &[], b"").ok();
    world.admin("users update bob --buckets books");
    world.admin("keys named create acme");
    world.admin("keys named grant acme --bucket books");
    let rule = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
                <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>acme</KMSMasterKeyID>\
                </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    world.send("PUT /books?encryption", &[], rule.as_bytes()).ok();
    bob.expect(&world, "DELETE /books?encryption", 403);
    put_policy(&mut world, "manage", "Allow", "books");
    world.admin("access policies attach manage --user bob");
    bob.expect(&world, "DELETE /books?encryption", 204);
}

#[test]
fn removing_a_non_member_names_it_and_changes_nothing() {
    let mut world = World::new(0);
    world.admin("access groups create staff");
    world.admin("users create ann --groups staff");
    world.admin("users create bob");
    let line = world.admin_line("access groups remove staff ann bob");
    let refusal = crate::cli::captured::run(&line).unwrap_err();
    assert!(
        refusal.contains("bob") && refusal.contains("is not in group"),
        "{refusal}"
    );
    world.admin("access groups remove staff ann ann");
}

#[test]
fn a_write_grant_puts_back_an_acl_but_changes_none() {
    let mut world = World::new(0);
    let ann = Key::of_new_user(&mut world, "ann");
    world.send("PUT /books", &[], b"").ok();
    world
        .send("PUT /books/open", &[("x-amz-acl", "public-read")], b"")
        .ok();
    world.admin("access grant --user ann --write books");
    ann.expect(&world, "PUT /books/a", 200);
    ann.expect(&world, "GET /books/a?acl", 200);
    for (key, acl, status) in [
        ("a", "private", 200),
        ("a", "public-read", 403),
        ("open", "private", 403),
    ] {
        let line = format!("PUT /books/{key}?acl");
        assert_eq!(
            ann.status(&world, &line, &[("x-amz-acl", acl)]),
            status,
            "{key} {acl}"
        );
    }
}

#[test]
fn hidden_tags_need_an_allow_once_a_policy_tests_tags() {
    let mut world = World::new(0);
    let ann = Key::of_new_user(&mut world, "ann");
    world.send("PUT /books", &[], b"").ok();
    world
        .send("PUT /books/a", &[("x-amz-tagging", "shared=yes")], b"")
        .ok();
    let mut statement =
        json!({"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "*"});
    put_statement(&mut world, "copy", &statement);
    world.admin("access policies attach copy --user ann");
    let source = [("x-amz-copy-source", "books/a")];
    assert_eq!(ann.status(&world, "PUT /books/b", &source), 200);
    statement["Condition"] = json!({"StringEquals": {"s3:ExistingObjectTag/shared": "yes"}});
    put_statement(&mut world, "by-tag", &statement);
    assert_eq!(ann.status(&world, "PUT /books/c", &source), 403);
}

/// rclone creates its bucket before an upload, and goes on only after `BucketAlreadyOwnedByYou`.
#[test]
fn an_existing_bucket_counts_as_owned_only_for_its_users() {
    let mut world = World::new(0);
    let Key([id, secret]) = Key::of_new_user(&mut world, "ann");
    let create = json!({"Effect": "Allow", "Action": "s3:CreateBucket", "Resource": "*"});
    put_statement(&mut world, "create", &create);
    put_policy(&mut world, "app", "Allow", "app*");
    world.admin("access policies attach create --user ann");
    world.admin("access policies attach app --user ann");
    for (bucket, reader, code) in [
        ("app", None, "BucketAlreadyOwnedByYou"),
        ("shared", Some("ann"), "BucketAlreadyOwnedByYou"),
        ("private", None, "BucketAlreadyExists"),
        ("public", Some("*"), "BucketAlreadyExists"),
    ] {
        let line = format!("PUT /{bucket}");
        world.send(&line, &[], b"").ok();
        if let Some(reader) = reader {
            let list = json!({"Effect": "Allow", "Principal": {"AWS": reader}, "Action": "s3:ListBucket", "Resource": "*"});
            let policy = json!({"Statement": list}).to_string();
            world.send(&format!("{line}?policy"), &[], policy.as_bytes()).ok();
        }
        let response = world.node().send((&id, &secret), &line, &[], b"");
        assert!(response.text().contains(code), "{bucket}: {}", response.text());
    }
}
