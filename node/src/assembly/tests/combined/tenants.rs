//! Names that are used again, and admins who manage the buckets of tenants.

use serde_json::json;

use super::past::PAST;
use super::world::World;

const SECRET: &str = "secret-of-a-file-user";

struct Login(String, String);

impl World {
    fn tenant(&mut self, name: &str, options: &str) -> Login {
        self.admin(format!("users create {name} {options}").trim());
        let key = self.admin(&format!("access-keys create {name}"));
        let [id, secret] =
            ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned());
        Login(id, secret)
    }

    fn status_for(&self, login: &Login, line: &str, headers: &[(&str, &str)], body: &str) -> u16 {
        self.node()
            .send((&login.0, &login.1), line, headers, body.as_bytes())
            .status
    }

    #[track_caller]
    fn expect(&self, login: &Login, line: &str, status: u16) {
        assert_eq!(self.status_for(login, line, &[], ""), status, "{line}");
    }

    fn admin_refusal(&mut self, words: &str) -> String {
        crate::cli::captured::run(&self.admin_line(words)).unwrap_err()
    }

    fn reload_refusal(&self) -> String {
        self.node().refused_reload(&self.write_config())
    }

    /// Adds, replaces or removes the file user `ann`.
    fn set_file_user(&mut self, access_key: Option<&str>) {
        let users = self.config["users"].as_array_mut().unwrap();
        users.truncate(1);
        users.extend(access_key.map(|key| json!({"name": "ann", "access_key_id": key, "secret_access_key": SECRET, "create_buckets": true})));
    }
}

fn policy(effect: &str, user: &str, path: &str) -> String {
    let resource = format!("arn:aws:s3:::team{path}");
    json!({"Statement": {"Effect": effect, "Principal": {"AWS": user}, "Action": "s3:*", "Resource": resource}}).to_string()
}

#[test]
fn new_user_inherits_nothing_until_the_name_is_released() {
    let mut world = World::new(0);
    world.send("PUT /team", &[], b"").ok();
    for (name, line, grant, body, reason) in [
        ("a", "PUT /team/k", "id=a", String::new(), r#"the ACL of "k""#),
        (
            "b",
            "PUT /team?acl=",
            "id=b",
            String::new(),
            "the ACL of bucket team",
        ),
        (
            "c",
            "PUT /team?policy=",
            "",
            policy("Allow", "c", "/*"),
            "the policy of bucket team",
        ),
        (
            "d",
            "PUT /team?policy=",
            "",
            policy("Allow", "*", "/${aws:username}/*"),
            "aws:username",
        ),
    ] {
        // A name that nothing refers to is free again.
        world.tenant(name, "");
        world.admin(&format!("users delete {name} --yes"));
        world.tenant(name, "");
        world
            .send(line, &[("x-amz-grant-read", grant)], body.as_bytes())
            .ok();
        world.admin(&format!("users delete {name} --yes"));
        let refusal = world.admin_refusal(&format!("users create {name}"));
        assert!(refusal.contains(reason), "{refusal}");
    }
    world.admin("users release a");
    let heir = world.tenant("a", "");
    world.expect(&heir, "GET /team/k", 200);
    world.admin("users delete a --yes");
    assert!(world.admin_refusal("users create a").contains("users release a"));
}

#[test]
fn new_user_inherits_no_named_key() {
    let mut world = World::new(super::named_keys::NAMED);
    world.tenant("a", "");
    world.admin("keys named create k");
    world.admin("keys named grant k --user a");
    world.admin("users delete a --yes");
    world.admin("users release a");
    assert!(world.admin_refusal("users create a").contains("named key k"));
    world.admin("keys named revoke k --user a");
    world.tenant("a", "");
}

#[test]
fn new_user_inherits_no_acl_from_history() {
    let mut world = World::new(PAST);
    world.send("PUT /team", &[], b"").ok();
    world.tenant("ann", "");
    world.put_and_delete("team", &[("x-amz-grant-read", "id=ann")], b"secret");
    world.admin("users delete ann --yes");
    let refusal = world.admin_refusal("users create ann");
    assert!(refusal.contains("bucket team or its history"), "{refusal}");
    world.admin("buckets history purge team key --yes");
    world.tenant("ann", "");
}

#[test]
fn deleted_bucket_cannot_return_under_a_granted_name() {
    let mut world = World::new(PAST);
    world.send("PUT /team", &[], b"").ok();
    world.put_and_delete("team", &[], b"secret");
    let at = jiff::Timestamp::from_millisecond(world.now().cast_signed()).unwrap();
    world.send("DELETE /team", &[], b"").ok();
    world.tenant("bob", "--buckets granted");
    let refusal = world.admin_refusal(&format!("undelete team --at {at} --as granted --yes"));
    assert!(refusal.contains("granted to bob"), "{refusal}");
    assert_eq!(world.get("/granted/key").status, 404);
}

#[test]
fn file_user_returns_only_with_its_key() {
    let mut world = World::new(0);
    let ann = Login("first-key".to_owned(), SECRET.to_owned());
    world.set_file_user(Some(&ann.0));
    world.reload();
    world.expect(&ann, "PUT /team", 200);
    world.set_file_user(None);
    world.reload();
    assert!(
        world
            .admin_refusal("users create ann")
            .contains("owns bucket team")
    );
    world.set_file_user(Some("other-key"));
    assert!(world.reload_refusal().contains("owns bucket team"));
    world.set_file_user(Some(&ann.0));
    world.reload();
    world.expect(&ann, "GET /team", 200);
}

#[test]
fn file_user_cannot_take_a_managed_name() {
    let mut world = World::new(0);
    let ann = world.tenant("ann", "");
    world.set_file_user(Some("file-key"));
    world.reload();
    for _ in 0..2 {
        world.expect(&Login("file-key".to_owned(), SECRET.to_owned()), "GET /", 403);
        world.expect(&ann, "GET /", 200);
        assert!(world.reports("config-drift"));
        world.start();
    }
}

#[test]
fn granted_bucket_name_stays_with_its_owner() {
    let mut world = World::new(0);
    let ann = world.tenant("ann", "--create-buckets");
    let carol = world.tenant("carol", "--create-buckets");
    world.expect(&ann, "PUT /team", 200);
    world.tenant("bob", "--buckets team");
    world.admin("users disable bob");
    world.expect(&ann, "DELETE /team", 204);
    world.expect(&carol, "PUT /team", 409);
    world.admin("users update carol --buckets team");
    world.expect(&carol, "PUT /team", 409);
    assert_eq!(world.send("PUT /team", &[], b"").status, 409);
    world.config["buckets"] = json!([{"name": "team"}]);
    assert!(world.reload_refusal().contains("user bob still has a grant"));
    world.expect(&ann, "PUT /team", 200);
    world.expect(&ann, "DELETE /team", 204);
    world.admin("users delete bob --yes");
    world.expect(&carol, "PUT /team", 200);
}

#[test]
fn declaring_a_tenants_bucket_needs_a_takeover() {
    let mut world = World::new(0);
    let ann = world.tenant("ann", "--create-buckets");
    assert_eq!(
        world.status_for(&ann, "PUT /team", &[("x-amz-acl", "public-read")], ""),
        200
    );
    assert_eq!(
        world.status_for(&ann, "PUT /team/k", &[("x-amz-grant-read", "id=ann")], ""),
        200
    );
    world.config["buckets"] = json!([{"name": "team"}]);
    world.admin("access grant --user ann --read team/docs/");
    assert!(world.reload_refusal().contains("belongs to user ann"));
    world.admin("access revoke --user ann team/docs/");
    assert!(
        world
            .admin_refusal("buckets set-owner team missing")
            .contains("no user missing")
    );
    world.admin("buckets set-owner team operator");
    world.reload();
    world.expect(&ann, "GET /team/k", 403);
    world.expect(&ann, "PUT /team/k", 403);
    world.expect(&ann, "GET /team", 200);
    world.admin("buckets block-public-access team");
    world.expect(&ann, "GET /team", 403);
}

#[test]
fn admin_configures_any_bucket_within_compliance_retention() {
    let mut world = World::new(0);
    let ann = world.tenant("ann", "--create-buckets");
    let admin = world.tenant("root", "--role admin");
    let operator = world.tenant("oscar", "--role operator");
    world.status_for(
        &ann,
        "PUT /team",
        &[("x-amz-bucket-object-lock-enabled", "true")],
        "",
    );
    let lock = [
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00Z"),
    ];
    let stored = world.send("PUT /team/k", &lock, b"kept").ok();
    assert_eq!(
        world.status_for(&ann, "PUT /team?policy=", &[], &policy("Deny", "*", "*")),
        204
    );
    world.expect(&operator, "DELETE /team?policy=", 403);
    world.expect(&admin, "DELETE /team?cors=", 204);
    world.expect(&admin, "DELETE /team?policy=", 204);
    world.expect(&admin, "GET /team/k", 403);
    world.expect(&admin, "GET /team", 403);
    world.admin("buckets set-owner team root");
    world.expect(&admin, "GET /team/k", 200);
    let deletion = format!(
        "DELETE /team/k?versionId={}",
        stored.header("x-amz-version-id").unwrap()
    );
    assert_eq!(
        world.status_for(
            &admin,
            &deletion,
            &[("x-amz-bypass-governance-retention", "true")],
            ""
        ),
        403
    );
}

#[test]
fn status_names_a_dead_deny() {
    let mut world = World::new(0);
    world.send("PUT /team", &[], b"").ok();
    let denial = policy("Deny", "bob", "/*");
    assert!(
        world
            .send("PUT /team?policy=", &[], denial.as_bytes())
            .text()
            .contains("bob, which is not a user")
    );
    world.tenant("bob", "");
    world.send("PUT /team?policy=", &[], denial.as_bytes()).ok();
    world.admin("users delete bob --yes");
    world.get("/team").ok();
    let status = crate::cli::captured::run(&world.admin_line("status")).unwrap_or_else(|output| output);
    assert!(status.contains("policy of bucket team: statement 1"), "{status}");
    assert!(world.reports("policy-defective"));
}
