//! The console's pages on policies, groups and who has access.

use cluster_tests::Node;
use cluster_tests::admin::admin_at;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{Session, assert_shows, set_policy, start, token_after};

fn run(node: &Node, line: &str) -> Value {
    let arguments = Vec::from_iter(["--json"].into_iter().chain(line.split(' ')));
    admin_at(node.data_dir(), &arguments).expect(0).json()
}

/// Creates a user with an admin role and no buckets, and logs in.
async fn log_in_as(node: &Node, role: &str) -> Session {
    run(node, &format!("access users create the-{role} --role {role}"));
    let key = run(node, &format!("access-keys create the-{role}"));
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap());
    Session::open(node, id, secret).await
}

/// The form field with a policy that allows reading one folder.
fn policy_field(folder: &str) -> String {
    let resource = format!("arn:aws:s3:::files/{folder}/*");
    let policy = json!({"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": resource}]});
    format!(
        "policy={}",
        utf8_percent_encode(&policy.to_string(), NON_ALPHANUMERIC)
    )
}

async fn page(ui: &Session, page: &str, name: &str) -> String {
    ui.get(page, &[("name", name)]).await.expect(200).text()
}

/// The rows of a bucket's access list that have this text in their holder.
fn rows_of(node: &Node, holder: &str) -> Vec<String> {
    let list = run(node, "buckets show files");
    let text = |entry: &Value, field: &str| entry[field].as_str().unwrap().to_owned();
    let entries = list["access"]["entries"].as_array().unwrap().iter();
    let own = entries.filter(|entry| text(entry, "holder").contains(holder));
    own.map(|entry| format!("{}: {}", text(entry, "place"), text(entry, "summary")))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_is_written_attached_and_deleted() {
    let (node, _) = start().await;
    let ui = log_in_as(&node, "admin").await;
    let viewer = log_in_as(&node, "viewer").await;
    let create = format!("name=readers+&{}", policy_field("v1"));
    ui.post("create-named-policy", &create).await.expect(200);
    assert_shows(
        ui.post("create-named-policy", &create).await,
        409,
        &["Invalid name:"],
    );
    let malformed = ui.post("create-named-policy", "name=other&policy=%7B").await;
    assert_shows(malformed, 400, &["Invalid policy:"]);
    assert_shows(viewer.get("policies", &[]).await, 200, &["policy?name=readers"]);

    // More saves than a policy has versions.
    let first_page = page(&ui, "policy", "readers").await;
    for version in 2..=7 {
        let save = format!("name=readers&{}", policy_field(&format!("v{version}")));
        ui.post("save-named-policy", &save).await.expect(200);
    }
    let seen = token_after(&first_page, "seen=");
    let stale = format!("name=readers&seen={seen}&{}", policy_field("stale"));
    ui.post("save-named-policy", &stale).await.expect(409);
    let shown = page(&viewer, "policy", "readers").await;
    assert!(
        shown.contains("files/v7/*") && shown.contains("files/v3/*"),
        "{shown}"
    );
    assert!(
        !shown.contains("files/v2/*") && !shown.contains("Save policy"),
        "{shown}"
    );
    for action in ["create-named-policy", "save-named-policy", "delete-named-policy"] {
        viewer.post(action, &create).await.expect(403);
    }

    let option = "<option value=\"readers\"";
    assert!(page(&ui, "user", "the-viewer").await.contains(option));
    ui.post("edit-rights", "kind=user&name=the-viewer&attach=readers")
        .await
        .expect(200);
    assert_eq!(rows_of(&node, "the-viewer"), ["files/v7/*: read"]);
    let user = page(&ui, "user", "the-viewer").await;
    assert!(
        user.contains("The user the-viewer loses the policy “readers”") && !user.contains(option),
        "{user}"
    );
    assert!(
        !page(&ui, "policy", "readers")
            .await
            .contains("delete-named-policy")
    );

    ui.post("edit-rights", "kind=user&name=the-viewer&detach=readers")
        .await
        .expect(200);
    assert!(
        page(&ui, "policy", "readers")
            .await
            .contains("delete-named-policy")
    );
    ui.post("delete-named-policy", "name=readers").await.expect(200);
    ui.get("policy", &[("name", "readers")]).await.expect(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_groups_page_changes_its_members() {
    let (node, _) = start().await;
    let ui = log_in_as(&node, "admin").await;
    let operator = log_in_as(&node, "operator").await;
    ui.post("create-group", "name=editors").await.expect(200);
    ui.post("edit-rights", "kind=group&name=editors&grant=%2Ffiles/f/+")
        .await
        .expect(200);
    assert!(
        page(&ui, "user", "the-operator")
            .await
            .contains("<option value=\"editors\"")
    );
    assert!(
        page(&ui, "group", "editors")
            .await
            .contains("<option value=\"the-operator\"")
    );

    let member = "group=editors&user=the-operator";
    operator.post("add-member", member).await.expect(403);
    assert_shows(
        ui.post("add-member", "group=editors&user=nobody").await,
        404,
        &["Invalid user:"],
    );
    ui.post("add-member", member).await.expect(200);
    assert_shows(operator.get("data", &[("key", "f/a")]).await, 200, &["content a"]);
    let group = page(&ui, "group", "editors").await;
    assert!(
        group.contains("The user the-operator leaves the group editors"),
        "{group}"
    );
    assert!(
        group.contains("first remove its members") && !group.contains("delete-group"),
        "{group}"
    );

    operator.post("remove-member", member).await.expect(403);
    ui.post("remove-member", member).await.expect(200);
    operator.get("data", &[("key", "f/a")]).await.expect(403);
    assert!(page(&ui, "group", "editors").await.contains("delete-group"));
    ui.post("edit-rights", "kind=user&name=the-operator&join=editors+")
        .await
        .expect(200);
    operator.get("data", &[("key", "f/a")]).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn links_lead_to_what_a_role_allows_in_a_foreign_bucket() {
    let (node, _) = start().await;
    let operator = log_in_as(&node, "operator").await;
    assert_shows(
        operator.get("buckets", &[]).await,
        200,
        &["properties?bucket=files"],
    );
    let properties = operator.get("properties", &[]).await.expect(200).text();
    assert!(properties.contains("Who can reach this bucket") && properties.contains("history?bucket=files"));
    operator.post("create-snapshot", "name=kept").await.expect(200);
    let history = operator.get("history", &[]).await.expect(200).text();
    assert!(
        history.contains("Create snapshot") && history.contains("kept"),
        "{history}"
    );
    for refused in ["\"browse?", "\"past"] {
        assert!(
            !properties.contains(refused) && !history.contains(refused),
            "{refused}"
        );
    }

    let viewer = log_in_as(&node, "viewer").await;
    assert_shows(viewer.get("buckets", &[]).await, 200, &["history?bucket=files"]);
    assert_shows(viewer.get("history", &[]).await, 200, &["kept"]);
    viewer.get("properties", &[]).await.expect(403);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_access_check_starts_with_the_browsers_connection() {
    let (node, owner) = start().await;
    let operator = log_in_as(&node, "operator").await;
    let deny = json!({
        "Sid": "OnlyTls",
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::files/*",
        "Condition": {"Bool": {"aws:SecureTransport": "false"}},
    });
    set_policy(&node, deny).await;
    node.client().get("/files/f/a").await.expect(403);
    let mut query = vec![
        ("caller", "access_key"),
        ("access_key", super::ACCESS_KEY),
        ("permission", "s3:GetObject"),
        ("key", "f/a"),
    ];
    assert_shows(
        operator.get("explain", &query).await,
        200,
        &["Denied for", "OnlyTls"],
    );
    query.push(("connection", "https"));
    assert_shows(
        operator.get("explain", &query).await,
        200,
        &["Allowed for", "assumed TLS"],
    );
    assert_shows(
        owner.get("properties", &[]).await,
        200,
        &["statement 1 (“OnlyTls”) denies"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_access_list_shows_limited_keys() {
    let (node, _) = start().await;
    run(&node, "access users create ann --buckets files");
    run(&node, "access-keys create ann --allow read --scope files/f/");
    assert_eq!(
        rows_of(&node, "user ann (key "),
        ["files: view settings", "files/f/*: read"]
    );
    assert_eq!(rows_of(&node, "user ann").len(), 2);
    let own = run(&node, "access users show ann");
    assert_eq!(own["access"]["entries"][1]["summary"], "read", "{own}");

    let full = run(&node, "access-keys create ann");
    assert_eq!(
        rows_of(&node, "user ann"),
        ["files: list, read, write, delete, share, configure"]
    );
    run(
        &node,
        &format!("access-keys disable {}", full["access_key_id"].as_str().unwrap()),
    );
    assert_eq!(rows_of(&node, "user ann (key ").len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_access_list_shows_the_acls_of_objects() {
    let (node, _) = start().await;
    let s3 = node.client();
    let put = async |key: &str, header: (&str, &str)| {
        s3.send(Method::PUT, &format!("/files/{key}"), &[], &[header], "")
            .await
            .expect(200);
    };
    let public = ("x-amz-acl", "public-read");
    put("open", public).await;
    put("for-bob", ("x-amz-grant-read", "id=bob")).await;
    assert_eq!(rows_of(&node, "everyone"), ["files/open: read"]);
    assert_eq!(rows_of(&node, "bob"), ["files/for-bob: read"]);

    for number in 0..11 {
        put(&format!("site/{number}"), public).await;
    }
    assert_eq!(rows_of(&node, "everyone").len(), 10);
    let notes = run(&node, "buckets show files")["access"]["notes"].to_string();
    assert!(notes.contains("The ACLs of 12 objects name everyone"), "{notes}");

    let resource = "arn:aws:s3:::files/site/*";
    set_policy(
        &node,
        json!({"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": resource}),
    )
    .await;
    assert_eq!(rows_of(&node, "everyone"), ["files/open: read"]);
    admin_at(node.data_dir(), &["buckets", "block-public-access", "files"]).expect(0);
    assert!(rows_of(&node, "everyone").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_of_bucket_creation_names_what_it_was_not_given() {
    let (node, _) = start().await;
    let ui = log_in_as(&node, "admin").await;
    let condition = json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}});
    let deny =
        json!({"Effect": "Deny", "Action": "s3:CreateBucket", "Resource": "*", "Condition": condition});
    let text = json!({"Statement": [deny]}).to_string();
    let form = format!(
        "name=office&policy={}",
        utf8_percent_encode(&text, NON_ALPHANUMERIC)
    );
    ui.post("create-named-policy", &form).await.expect(200);
    run(&node, "access policies attach office --user the-admin");
    let query = [("user", "the-admin"), ("permission", "s3:CreateBucket")];
    assert_shows(
        ui.get("explain", &query).await,
        200,
        &["aws:SourceIp, which this check was not given"],
    );
}
