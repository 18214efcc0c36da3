//! "Why is this denied?": the decision on a request that the operator describes.

use api_admin::proto::{AccessDecision, AccessExplanation, ExplainAccessRequest, ListUsersRequest, User};
use api_s3::documents::Permission;
use maud::{Html, html};
use node_admin::handlers::explain::CREATE_BUCKET;
use node_common::human::printable;
use node_config::parse_size;

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, card, checkbox, code_block, heading, input, name, notice, prose, select, when};
use crate::params::Params;
use crate::problem::Problem;

const CALLERS: [(&str, &str); 4] = [
    ("user", "A user"),
    ("access_key", "An access key"),
    ("role", "A single sign-on role"),
    ("anonymous", "An anonymous client"),
];
const COMMON_ACTIONS: [&str; 5] = [
    "s3:GetObject",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:ListBucket",
    CREATE_BUCKET,
];
const CONNECTIONS: [(&str, &str); 2] = [("https", "HTTPS"), ("http", "Plain HTTP")];
const DETAILS: [&str; 4] = ["version", "size", "source_ip", "bypass_governance"];

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.require::<calls::ExplainAccess>()?;
    let listed = context
        .call::<calls::ListUsers>(ListUsersRequest::default())
        .await?;
    let mut refusal = String::new();
    let result = if context.params.has("permission") {
        match explain(context).await {
            Ok(explanation) => card(
                "Decision",
                html! { @for decision in &explanation.decisions { (verdict(context, decision)) } },
            ),
            Err(problem) if problem.names_field() => {
                refusal = problem.message;
                html! {}
            }
            Err(problem) => notice("warn", "This request cannot be checked", prose(&problem.message)),
        }
    } else {
        html! {}
    };
    let content = html! {
        (heading("Why is this denied?", "Describe a request to see how it would be decided now. Nothing is changed.", html! {}))
        (result)
        (card("Request", form(&context.params, connection(context), &listed.users, &refusal)))
    };
    Ok(Page::new("Access check", content))
}

/// Unless the form says otherwise, clients are taken to connect as this browser has.
fn connection(context: &ConsoleContext<'_>) -> &'static str {
    match context.params.get("connection") {
        "https" => "https",
        "http" => "http",
        _ if context.client.is_https && !context.params.has("plain_http") => "https",
        _ => "http",
    }
}

async fn explain(context: &ConsoleContext<'_>) -> Result<AccessExplanation, Problem> {
    let params = &context.params;
    let required = |field: &str| params.required(field).map(str::to_owned);
    let mut request = ExplainAccessRequest::default();
    match params.get("caller") {
        "anonymous" => {}
        "access_key" => request.access_key = Some(required("access_key")?),
        "role" => request.role = Some(required("role")?),
        _ => request.user = Some(required("user")?),
    }
    request.action = params.text("permission");
    request.bucket = required("bucket")?;
    request.key = params.text("key");
    request.version = params.optional("version");
    request.size = params.parsed("size", parse_size)?;
    request.source_ip = params.optional("source_ip");
    request.plain_http = connection(context) == "http";
    request.bypass_governance = params.has("bypass_governance");
    context.call::<calls::ExplainAccess>(request).await
}

fn verdict(context: &ConsoleContext<'_>, decision: &AccessDecision) -> Html {
    let tone = if decision.allowed { "good" } else { "bad" };
    let title = html! { @if decision.allowed { "Allowed" } @else { "Denied" } " for " (name(&context.with_emails(&decision.caller))) };
    html! {
        (notice(tone, title, prose(&decision.reason)))
        @if let Some(statement) = &decision.statement { (code_block("Policy statement", &printable(statement))) }
    }
}

/// The common actions, then the others in alphabetical order.
fn actions() -> Vec<(&'static str, &'static str)> {
    let mut others: Vec<_> = Permission::with_extensions().map(Permission::name).collect();
    others.retain(|action| !COMMON_ACTIONS.contains(action));
    others.sort_unstable();
    COMMON_ACTIONS
        .into_iter()
        .chain(others)
        .map(|action| (action, action))
        .collect()
}

fn form(params: &Params, connection: &str, users: &[User], refusal: &str) -> Html {
    let field = |label: &str, key: &str, hint: &str| input(label, key, params.get(key), hint);
    let has_details = DETAILS.iter().any(|key| !params.get(key).is_empty());
    let user_field = html! {
        label { "User" input name="user" value=(params.get("user")) list="users" autocomplete="off" autocapitalize="none"; }
        datalist #users { @for user in users { option value=(user.name) {} } }
    };
    html! {
        form.fields action="explain" {
            div.row {
                (select("Caller", "caller", params.get("caller"), &CALLERS))
                (when("caller", &["user"], user_field))
                (when("caller", &["access_key"], field("Access key", "access_key", "")))
                (when("caller", &["role"], field("Role", "role", "")))
            }
            div.row {
                (select("Action", "permission", params.get("permission"), &actions()))
                (field("Bucket", "bucket", ""))
                (select("Connection", "connection", connection, &CONNECTIONS))
            }
            (field("Key", "key", "For a listing, its prefix. Leave it empty for an action on the bucket."))
            details open[has_details] {
                summary { "Version, size and address" }
                div.row {
                    (field("Version id", "version", "Defaults to the current version."))
                    (field("Size", "size", "Of a write, such as 5GiB."))
                    (field("Client address", "source_ip", "For conditions on aws:SourceIp."))
                }
                (checkbox("The request asks to bypass governance retention", "bypass_governance", params.has("bypass_governance")))
            }
            p.error role="alert" { (printable(refusal)) }
            footer { button.primary { "Check access" } }
        }
    }
}
