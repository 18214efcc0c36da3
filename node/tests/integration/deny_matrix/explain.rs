//! Compares `explain` with the response to each row's request, under a matching Deny and under others.

use api_admin::AdminConnection;
use api_admin::proto::explain_client::ExplainClient;
use api_admin::proto::{AccessDecision, ExplainAccessRequest};
use api_s3::documents::{ConditionKey as Key, Permission};
use futures_util::{StreamExt, stream};

use super::bucket::Bucket;
use super::server::Server;
use super::sessions::assert_all_passed;
use super::table::{Case, Entry, Table};
use super::{PARALLEL_CASES, cells};

/// One entry point for each row.
const ENTRIES: [Entry; 4] = [Entry::Signed, Entry::SmallForm, Entry::Console, Entry::ShareLink];

/// The condition keys whose values `explain` is given or looks up.
const KNOWN_KEYS: [Key; 9] = [
    Key::CurrentTime,
    Key::EpochTime,
    Key::SecureTransport,
    Key::SourceIp,
    Key::UserId,
    Key::UserName,
    Key::Prefix,
    Key::VersionId,
    Key::ExistingTag,
];

/// The first variant of each row, and those that name a version. `explain` cannot tell the others apart.
fn distinct_cases(table: &Table) -> Vec<Case> {
    let names_version = |case: &Case| case.row.facts.contains_key("VersionId");
    let mut cases = table.cases();
    cases.retain(|case| ENTRIES.contains(&case.entry) && names_version(case));
    let first_variants = table.cases_through(&ENTRIES);
    cases.extend(first_variants.into_iter().filter(|case| !names_version(case)));
    cases
}

fn describe(bucket: &Bucket<'_>, case: &Case, permission: Permission) -> ExplainAccessRequest {
    let fact = |name: &str| case.row.facts.get(name).map(|value| bucket.expand(value));
    let needed = case.row.permissions();
    let mut request = ExplainAccessRequest {
        user: Some(case.caller.user.clone()),
        action: permission.name().to_owned(),
        bucket: bucket.expand("$BUCKET"),
        ..ExplainAccessRequest::default()
    };
    if needed.contains(&Permission::ReadHistory) {
        request.bucket.push_str("--one-s3alias");
    }
    request.source_ip = Some("127.0.0.1".to_owned());
    request.bypass_governance = needed.contains(&Permission::BypassGovernanceRetention);
    if permission.is_on_object() {
        // The policies cover every key, so it only matters whether the request works on the existing object.
        let key = if needed.contains(&Permission::PutObject) {
            "new"
        } else {
            "f/a"
        };
        request.key = key.to_owned();
        request.version = fact("VersionId");
    } else if permission.is_listing() {
        request.key = fact("Prefix").unwrap_or_default();
    }
    request
}

async fn explain(admin: &AdminConnection, request: ExplainAccessRequest) -> Result<AccessDecision, String> {
    let mut client = ExplainClient::new(admin.channel());
    let response = client.explain_access(request).await;
    let explanation = response.map_err(|status| status.to_string())?.into_inner();
    match explanation.decisions.as_slice() {
        [decision] if decision.allowed == explanation.allowed => Ok(decision.clone()),
        _ => Err(format!(
            "expected one decision with the overall verdict: {explanation:?}"
        )),
    }
}

/// Every Deny of the matrix also tests the user agent, which `explain` must report as not given.
fn names_the_deny(decision: &AccessDecision) -> bool {
    !decision.allowed
        && decision.cause == "policy_deny"
        && decision.reason.starts_with("Statement 1 ")
        && decision.reason.contains("aws:UserAgent")
}

async fn compare(server: &Server, admin: &AdminConnection, table: &Table, case: &Case) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    let mut known = cells::of(table, case);
    known.retain(|cell| KNOWN_KEYS.contains(&cell.key));
    let mut failures: Vec<String> = Vec::new();
    for group in known.chunk_by(|one, next| one.permission == next.permission) {
        let permission = group[0].permission;
        if let Err(why) = bucket.check_denied(group).await {
            failures.push(format!("{permission:?}: {why}"));
        }
        let explained = explain(admin, describe(&bucket, case, permission)).await;
        if !explained.as_ref().is_ok_and(names_the_deny) {
            failures.push(format!(
                "{permission:?} is denied, but explain returns {explained:?}"
            ));
        }
    }

    // Explain first, because the allowed request may delete the object, the policy or the bucket.
    failures.extend(bucket.set_policy(cells::deny_others(&known)).await.err());
    for permission in case.row.permissions() {
        let explained = explain(admin, describe(&bucket, case, permission)).await;
        if !explained.as_ref().is_ok_and(|decision| decision.allowed) {
            failures.push(format!(
                "{permission:?} is allowed, but explain returns {explained:?}"
            ));
        }
    }
    failures.extend(bucket.check_passed().await.err());
    if failures.is_empty() {
        Ok(())
    } else {
        Err(failures.join("\n    "))
    }
}

#[tokio::test]
async fn slow_explain_agrees_with_every_row() {
    let table = Table::load();
    let mut server = Server::start().await;
    let admin = server.admin().await;
    let mut cases = distinct_cases(&table);
    // The console's rows cover a person who signs on, and the others cover access keys.
    let person = server.sign_on("creator").await.unwrap();
    for case in cases.iter_mut().filter(|case| case.entry == Entry::Console) {
        if case.caller.user == case.owner.user {
            case.owner = person.clone();
        }
        case.caller = person.clone();
    }
    let checks = stream::iter(&cases).map(|case| compare(&server, &admin, &table, case));
    assert_all_passed(&cases, checks.buffered(PARALLEL_CASES).collect().await);
}
