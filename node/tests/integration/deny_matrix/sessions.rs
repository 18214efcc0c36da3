//! Runs the table with sessions, roles and scoped keys as callers.

use futures_util::{StreamExt, stream};
use serde_json::json;

use super::bucket::Bucket;
use super::caller::Caller;
use super::server::Server;
use super::table::{Case, Entry, Pairs, Table};
use super::{PARALLEL_CASES, assert_denies_hold, cells};

const S3_ENTRIES: [Entry; 5] = [
    Entry::Signed,
    Entry::SignedV2,
    Entry::Presigned,
    Entry::SmallForm,
    Entry::MultipartForm,
];

pub(super) fn assert_all_passed(cases: &[Case], results: Vec<Result<(), String>>) {
    let failures: Vec<_> = cases
        .iter()
        .zip(results)
        .filter_map(|(case, result)| result.err().map(|why| format!("{}: {why}", case.label)))
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn slow_a_deny_holds_for_sessions() {
    let table = Table::load();
    let server = Server::start().await;
    let mut cases = table.cases_through(&S3_ENTRIES);
    for case in &mut cases {
        case.caller = server.assume_role(&case.caller, None).await.unwrap();
    }
    assert_denies_hold(&server, &table, &cases).await;
}

#[tokio::test]
async fn slow_a_deny_holds_for_roles() {
    let table = Table::load();
    let mut server = Server::start().await;
    let person = server.sign_on("creator").await.unwrap();
    let mut cases = table.cases_through(&[Entry::Signed, Entry::SmallForm, Entry::Console, Entry::ShareLink]);
    for case in &mut cases {
        if case.caller.user == case.owner.user {
            case.owner = person.clone();
        }
        case.caller = person.clone();
    }
    assert_denies_hold(&server, &table, &cases).await;
}

/// Moves each matching Deny from the bucket policy to a session policy.
async fn check_session_policy(server: &Server, table: &Table, case: &Case) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    bucket.set_policy(Vec::new()).await?;
    let cells = cells::of(table, case);
    for group in cells.chunk_by(|one, next| one.permission == next.permission) {
        let mut deny = cells::deny_matching(group);
        deny.as_object_mut().unwrap().remove("Principal");
        let allow = json!({"Effect": "Allow", "Action": ["s3:*", "holdfast:ReadHistory"], "Resource": "*"});
        let policy = json!({"Version": "2012-10-17", "Statement": [allow, deny]});
        let policy = bucket.expand(&policy.to_string());
        let session = server
            .assume_role(&Caller::key(&case.caller.user), Some(&policy))
            .await?;
        let result = bucket.check_stopped(&session).await;
        result.map_err(|why| format!("{:?}: {why}", group[0].permission))?;
    }
    bucket.check_allowed(&[]).await
}

#[tokio::test]
async fn slow_a_session_policy_deny_holds() {
    const ALLOW_ALL: &str =
        r#"{"Statement": {"Effect": "Allow", "Action": ["s3:*", "holdfast:ReadHistory"], "Resource": "*"}}"#;
    let table = Table::load();
    let server = Server::start().await;
    let mut cases = table.cases();
    cases.retain(|case| matches!(case.entry, Entry::Signed | Entry::SmallForm));
    for case in &mut cases {
        case.caller = server.assume_role(&case.caller, Some(ALLOW_ALL)).await.unwrap();
    }
    let checks = stream::iter(&cases).map(|case| check_session_policy(&server, &table, case));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}

/// The bucket policy allows everything to `callers`, whose own limits name another bucket.
async fn check_confined(server: &Server, case: &Case, callers: &[(&str, Caller)]) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    let users: Vec<_> = callers.iter().map(|(_, caller)| &caller.user).collect();
    let allow = json!({"Effect": "Allow", "Principal": {"AWS": users}, "Action": ["s3:*", "holdfast:ReadHistory"], "Resource": "*"});
    bucket.set_policy(vec![allow]).await?;
    for (kind, caller) in callers {
        if case.entry != Entry::Console || server.is_logged_in(caller) {
            let result = bucket.check_stopped(caller).await;
            result.map_err(|why| format!("{kind}: {why}"))?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn slow_no_bucket_policy_widens_a_scope() {
    const ELSEWHERE: &str =
        r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::elsewhere/*"}}"#;
    let mut server = Server::start().await;
    let owner = Caller::key("owner");
    let scoped = Caller::key("scoped");
    let callers = [
        ("scoped role", server.sign_on("scoped").await.unwrap()),
        (
            "session policy",
            server.assume_role(&owner, Some(ELSEWHERE)).await.unwrap(),
        ),
        (
            "session of a scoped key",
            server.assume_role(&scoped, None).await.unwrap(),
        ),
        ("scoped key", scoped),
    ];
    let created = server.send(
        Entry::Signed,
        &owner,
        "PUT /elsewhere",
        Pairs::new(),
        String::new(),
    );
    assert_eq!(created.await.unwrap().status(), 200);
    for (kind, caller) in &callers {
        let stored = server.send(
            Entry::Signed,
            caller,
            "PUT /elsewhere/a",
            Pairs::new(),
            String::new(),
        );
        assert_eq!(stored.await.unwrap().status(), 200, "{kind}");
    }

    let cases = Table::load().cases_through(&[Entry::Signed, Entry::SmallForm, Entry::Console]);
    let checks = stream::iter(&cases).map(|case| check_confined(&server, case, &callers));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
