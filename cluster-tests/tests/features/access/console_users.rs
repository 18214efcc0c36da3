//! The console's login, and its pages and forms for users and access keys, over plain HTTP.

use cluster_tests::admin::admin_at;
use cluster_tests::{Client, Node};
use http::Method;
use serde_json::Value;

use super::console_access::{Session, assert_shows, start, token_after};

struct Key {
    id: String,
    secret: String,
}

impl Key {
    /// Runs a command that prints a new key.
    fn from_command(node: &Node, line: &str) -> Self {
        let printed = run(node, line);
        let text = |field: &str| printed[field].as_str().unwrap().to_owned();
        Self {
            id: text("access_key_id"),
            secret: text("secret_access_key"),
        }
    }

    async fn log_in(&self, node: &Node) -> Session {
        Session::open(node, &self.id, &self.secret).await
    }
}

fn run(node: &Node, line: &str) -> Value {
    let words = Vec::from_iter(["--json"].into_iter().chain(line.split(' ')));
    admin_at(node.data_dir(), &words).expect(0).json()
}

/// A node with the bucket `files`, and the key and a session of the admin `boss`.
async fn start_as_admin() -> (Node, Key, Session) {
    let (node, _) = start().await;
    let key = Key::from_command(&node, "users create boss --role admin --with-key");
    let session = key.log_in(&node).await;
    (node, key, session)
}

async fn user_page(ui: &Session, name: &str) -> String {
    ui.get("user", &[("name", name)]).await.expect(200).text()
}

#[tokio::test(flavor = "multi_thread")]
async fn login_takes_a_pasted_key_and_ends_with_it() {
    let (node, _) = start().await;
    run(&node, "users create ann");
    let key = Key::from_command(&node, "access-keys create ann --expires 2h");

    let guest = Client::new(node.address(), "unused-key", "unused-secret");
    let form = format!("access_key=ann&secret_key={}", key.secret);
    let refused = guest.send(Method::POST, "/ui/login", &[], &[], form).await;
    assert_shows(refused, 403, &["<label>Access key<", "not with the user name"]);

    let ui = Session::open(&node, &format!("+{}+", key.id), &format!(" {} ", key.secret)).await;
    let page = ui.get("account", &[]).await.expect(200).text();
    let expiry_cell = format!("<td>{}</td>", token_after(&page, " until "));
    assert!(page.contains(&expiry_cell), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_mark_your_own_key_and_offer_only_what_works() {
    let (node, own, ui) = start_as_admin().await;
    let viewer = Key::from_command(&node, "users create ann --role viewer --with-key");
    let boss = user_page(&ui, "boss").await;
    let ann = user_page(&ui, "ann").await;
    for mark in [
        ">You<",
        ">This login<",
        "This is your own role",
        "You are logged in with this key",
        "enables it again. You are logged in with it",
        "lose access. You are logged in with it",
        "enables it again. You are this user",
        "permanently. You are this user",
    ] {
        assert!(boss.contains(mark) && !ann.contains(mark), "{mark}");
    }

    let read_only = user_page(&viewer.log_in(&node).await, "boss").await;
    assert!(read_only.contains(&own.id));
    assert_eq!(read_only.matches("method=\"post\"").count(), 1, "only Log out");

    assert!(ann.contains("delete-user") && ann.contains("rotate-key"));
    run(&node, "buckets set-owner files ann");
    run(&node, &format!("access-keys disable {}", viewer.id));
    let ann = user_page(&ui, "ann").await;
    assert!(!ann.contains("delete-user") && !ann.contains("rotate-key"));

    let demoted = ui.post("edit-user", "name=boss&role=none").await;
    assert_shows(demoted, 200, &["no admin role now", r#""location":"account""#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn access_forms_accept_urls_and_mark_an_unknown_user() {
    let (node, owner) = start().await;
    let key = Key::from_command(&node, "users create boss --role admin --with-key");
    let ui = key.log_in(&node).await;
    let folder = ui.post("create-user", "name=ann&buckets=s3://files/f/").await;
    assert_shows(folder, 400, &["files/f is a folder"]);
    let created = ui.post("create-user", "name=ann&buckets=s3://files/").await;
    assert_shows(created, 200, &["User created"]);
    let granted = ui
        .post("edit-rights", "kind=user&name=ann&grant=s3://files/f/")
        .await;
    assert_shows(granted, 200, &["Rights saved"]);
    let page = user_page(&ui, "ann").await;
    assert!(page.contains(">files<") && page.contains(">files/f/<"), "{page}");

    let mistyped = owner.post("bucket-share", "user=anne").await;
    assert_shows(mistyped, 400, &["Invalid user:", "there is no user"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_access_is_named_beside_folder_grants() {
    let (node, _, ui) = start_as_admin().await;
    assert_shows(ui.get("users", &[]).await, 200, &["Buckets with full access"]);
    let folder = ui.post("create-user", "name=ann&buckets=files/f/").await;
    assert_shows(folder, 400, &["Invalid buckets:", "is a folder"]);
    let created = ui
        .post("create-user", "name=+ann+&buckets=+files/,+&rate=1,000")
        .await;
    assert_shows(created, 200, &["user?name=ann\""]);
    assert_shows(ui.post("create-user", "name=ann").await, 409, &["Invalid name:"]);
    let too_fast = ui.post("create-user", "name=eve&rate=2,000,000").await;
    assert_shows(too_fast, 400, &["Invalid rate:"]);

    run(&node, "access groups create editors");
    for pasted in ["grant=files/f/+", "join=editors+"] {
        ui.post("edit-rights", &format!("kind=user&name=ann&{pasted}"))
            .await
            .expect(200);
    }
    node.client().put("/owned", "").await.expect(200);
    run(&node, "buckets set-owner owned ann");
    let page = user_page(&ui, "ann").await;
    let (_, rest) = page.split_once("aria-label=\"Rights\"").unwrap();
    let (rights, _) = rest.split_once("</table>").unwrap();
    for text in [
        ">files<",
        "Full access",
        ">owned<",
        "as the owner",
        ">files/f/<",
        ">editors<",
    ] {
        assert!(rights.contains(text), "{text}: {rights}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_comes_with_configurations_and_warnings() {
    let (node, _, ui) = start_as_admin().await;
    let own = Key::from_command(&node, "users create ann --buckets files --with-key");
    let ann = own.log_in(&node).await;
    let endpoint = format!("<code>http://{}</code>", node.address());
    let configs = [endpoint.as_str(), "AWS_SECRET_ACCESS_KEY=", "rclone"];
    for (session, action) in [(&ui, "create-key"), (&ann, "create-own-key")] {
        let create = async |fields: &str| session.post(action, &format!("name=ann&read=on&{fields}")).await;
        let usable = create("scopes=+/files/f/+").await;
        assert!(!usable.text().contains("Warning"), "{}", usable.text());
        assert_shows(usable, 200, &configs);
        assert_shows(
            create("scopes=fiels/f/").await,
            200,
            &["reaches nothing in", "fiels/f/"],
        );
        // A scope that is empty once it is cleaned must not give an unlimited key.
        assert_shows(create("scopes=/").await, 400, &["Invalid scopes:"]);
        assert_shows(create("expiry=2020-01-01").await, 400, &["Invalid expiry:"]);
    }
    let rotated = ui.post("rotate-key", &format!("name={}&grace=0", own.id)).await;
    assert_shows(rotated, 200, &configs);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_search_finds_users_beyond_the_first_page() {
    let (node, own, ui) = start_as_admin().await;
    for number in 0..100 {
        ui.post("create-user", &format!("name=app-{number}"))
            .await
            .expect(200);
    }
    run(&node, "access grant --user=boss --read files/f/");
    let first = ui.get("users", &[]).await.expect(200).text();
    assert!(first.contains("rel=\"next\"") && !first.contains("user?name=boss"));
    for search in [" OSS ", own.id.as_str()] {
        let found = ui.get("users", &[("search", search)]).await;
        assert!(!found.text().contains("user?name=app"));
        assert_shows(found, 200, &["user?name=boss", "files/f/"]);
    }
    assert_shows(
        ui.get("users", &[("search", "zed")]).await,
        200,
        &["No matching users"],
    );
}
