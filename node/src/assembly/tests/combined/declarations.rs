//! Scoped keys and bucket configuration in the config file.

use serde_json::{Value, json};

use super::recoveries::until;
use super::world::{DAY, World};

const SECRET: &str = "secret-of-a-file-user";
const DOCUMENTS: [&str; 3] = ["policy", "cors", "lifecycle"];

fn readable_by(user: &str) -> Value {
    let statement = json!({
        "Effect": "Allow",
        "Principal": {"AWS": user},
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::site/*",
    });
    json!({"Statement": statement}).to_string().into()
}

/// A public bucket with every declaration, and the key `guest` of another bucket.
fn declared() -> World {
    let mut world = World::new(0);
    world.config["buckets"] = json!([
        {
            "name": "site",
            "versioning": "enabled",
            "policy": readable_by("*"),
            "cors": [{"allowed_origins": ["*"], "allowed_methods": ["GET"]}],
            "lifecycle": [{"prefix": "tmp/", "expiration_days": 1}],
        },
        {"name": "other", "credentials": [{"access_key": "guest", "secret_key": SECRET}]},
    ]);
    world.reload();
    world
}

fn undeclare(world: &mut World) {
    world.config["buckets"].as_array_mut().unwrap().remove(0);
    world.reload();
}

fn status(world: &World, key: &str, line: &str) -> u16 {
    world.node().send((key, SECRET), line, &[], b"").status
}

#[track_caller]
fn expect_documents(world: &World, method: &str, expected: u16) {
    for name in DOCUMENTS {
        let response = world.send(&format!("{method} /site?{name}="), &[], b"");
        assert_eq!(response.status, expected, "{name}: {}", response.text());
    }
}

/// Whether an object survives the lifecycle job.
fn survives(world: &World, target: &str) -> bool {
    world.send(&format!("PUT {target}"), &[], b"x").ok();
    world.advance(3 * DAY);
    // A write advances the cluster time.
    world.send("PUT /other/k", &[], b"x").ok();
    world.node().run_job("lifecycle");
    world.get(target).status == 200
}

#[test]
fn in_force_until_removed() {
    let mut world = declared();
    // Otherwise the job rests after its run without rules.
    world.start();
    assert!(!survives(&world, "/site/tmp/a"));
    assert!(survives(&world, "/site/k"));
    assert_eq!(status(&world, "guest", "GET /site/k"), 200);
    let response = world.send("GET /site/k", &[("origin", "https://a.test")], b"");
    assert_eq!(response.header("access-control-allow-origin"), Some("*"));
    undeclare(&mut world);
    world.admin("buckets set-owner site owner");
    expect_documents(&world, "GET", 404);
    assert_eq!(status(&world, "guest", "GET /site/k"), 403);
    assert!(survives(&world, "/site/tmp/b"));
    assert!(world.get("/site?versioning=").text().contains("Enabled"));
}

#[test]
fn clients_can_only_repeat_it() {
    let world = declared();
    expect_documents(&world, "DELETE", 403);
    for name in DOCUMENTS {
        let stored = world.get(&format!("/site?{name}=")).ok();
        world.send(&format!("PUT /site?{name}="), &[], &stored.body).ok();
    }
    let suspend = b"<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    let response = world.send("PUT /site?versioning=", &[], suspend);
    assert!(response.text().contains("is declared in"), "{response:?}");
}

#[test]
fn policies_are_compared_as_json() {
    let world = declared();
    for (user, expected) in [("*", true), ("guest", false)] {
        let policy: Value = serde_json::from_str(readable_by(user).as_str().unwrap()).unwrap();
        let response = world.send("PUT /site?policy=", &[], format!("{policy:#}").as_bytes());
        assert_eq!(response.status < 300, expected, "{response:?}");
    }
}

#[test]
fn refused_deletion_names_the_declaration() {
    let world = declared();
    let response = world.send("DELETE /other", &[], b"");
    assert_eq!(response.status, 403);
    assert!(response.text().contains("HOLDFAST_BUCKETS"), "{response:?}");
}

#[test]
fn conflicts_refuse_the_reload() {
    let mut world = World::new(0);
    world
        .send("PUT /site", &[("x-amz-bucket-object-lock-enabled", "true")], b"")
        .ok();
    world.admin("buckets block-public-access site");
    for (key, value, expected) in [
        ("versioning", json!("suspended"), "Object Lock"),
        ("policy", readable_by("*"), "public access block"),
        ("policy", readable_by("bob"), "bob, which is not a user"),
    ] {
        world.config["buckets"] = json!([{"name": "site", key: value}]);
        let refusal = world.node().refused_reload(&world.write_config());
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn survives_recovery() {
    for command in ["restore", "rebuild --no-backup --unencrypted adopt"] {
        let mut world = declared();
        world.send("PUT /site/k", &[], b"x").ok();
        world.settle();
        world.lose_metadata();
        world.offline(command).unwrap();
        world.start();
        expect_documents(&world, "GET", 200);
        undeclare(&mut world);
        assert_eq!(status(&world, "guest", "GET /site/k"), 403, "{command}");
    }
}

#[test]
fn undeleted_bucket_stays_undeclared() {
    let mut world = declared();
    world.config["backup"]["restore_window"] = json!("24h");
    world.start();
    let stored = world.send("PUT /site/k", &[], b"x").ok();
    world.settle();
    let before = world.moment();
    world.advance(DAY / 24);
    undeclare(&mut world);
    world.admin("buckets set-owner site owner");
    let version = stored.header("x-amz-version-id").unwrap();
    world
        .send(&format!("DELETE /site/k?versionId={version}"), &[], b"")
        .ok();
    world.send("DELETE /site", &[], b"").ok();
    world.node = None;
    world.run_rebuild(&until(&before));
    world.admin("buckets set-owner site owner");
    world.get("/site/k").ok();
    expect_documents(&world, "GET", 404);
}

#[test]
fn scoped_keys_are_confined() {
    let mut world = declared();
    world.config["buckets"][0]["credentials"] =
        json!([{"access_key": "writer", "secret_key": SECRET, "actions": ["write"], "prefix": "in/"}]);
    world.config["users"].as_array_mut().unwrap().push(json!({
        "access_key": "reader",
        "secret_key": SECRET,
        "allowed_buckets": ["*"],
        "actions": ["read", "list"],
        "scopes": ["site/in/", "fresh"],
    }));
    world.reload();
    world.send("PUT /site/k", &[], b"x").ok();
    for (key, line, expected) in [
        ("writer", "PUT /site/in/a", 200),
        ("writer", "PUT /site/k", 403),
        ("writer", "GET /site/in/a", 403),
        ("writer", "DELETE /site/in/a", 403),
        ("writer", "DELETE /site?tagging=", 403),
        ("reader", "GET /site/in/a", 200),
        ("reader", "GET /site?prefix=in%2F", 200),
        ("reader", "GET /site/k", 403),
        ("reader", "PUT /site/in/a", 403),
        ("reader", "GET /other", 403),
        ("reader", "PUT /fresh", 403),
    ] {
        assert_eq!(status(&world, key, line), expected, "{key}: {line}");
    }
    assert!(world.admin("access-keys list").to_string().contains("site/in/"));
}
