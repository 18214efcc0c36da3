//! The bucket policy: public read access, sharing, and the editor.

use api_s3::documents::{MAX_POLICY_BYTES, Permission, Policy};
use api_s3::port::{BucketName, BucketSettings};
use maud::{Html, html};
use node_cluster::warnings;
use node_common::human::printable;
use node_identity::grants::people;
use serde_json::Value;

use super::document::{BLOCK, POLICY};
use super::fields::{path_input, position, prefix};
use super::statements::{Grant, READ, READ_WRITE, Statements, is_public};
use super::{BucketView, Editor, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{
    badge, card_with, checkbox, destructive, dialog, form, input, name, radios, table, textarea,
};
use crate::problem::Problem;

const PREFIX_HINT: &str = "End a folder with a slash, as in photos/. Empty means the whole bucket.";
const OTHER_SOURCES: &str = "access through other statements, ownership, membership, grants, attached policies or ACLs \
    is unchanged; an operator can list it with `holdfast admin buckets show BUCKET`";
const PRIVATE: &str = "Public statements are removed, and public ACLs of the bucket and its objects are ignored. Other statements stay.";

pub(crate) fn card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let editor = view.editor(&POLICY, settings);
    let stored = POLICY.text(settings);
    let statements = Statements::parse(stored)
        .map(|parsed| parsed.list)
        .unwrap_or_default();
    let block = settings.documents.block;
    let is_restricted = restricts_public_policy(view.context, settings);
    let grants_public = settings.documents.policy.as_ref().is_some_and(Policy::is_public);
    let has_public_acl = settings.documents.is_public() && !block.ignore_public_acls;
    let controls = html! {
        (dialog("Share with a user", &editor.target("bucket-share"), share_fields()))
        @if !is_restricted && !block.block_public_policy {
            (dialog("Allow public read", &editor.target("bucket-public"), public_fields()))
        }
        @if (grants_public || has_public_acl) && view.can(BLOCK.put.permission) {
            (destructive("Make private", &editor.target("bucket-private"), PRIVATE))
        }
    };
    let rows = html! {
        @for (index, statement) in statements.iter().enumerate() { (row(view.context, &editor, index, statement)) }
    };
    let content = html! {
        @if stored.is_empty() { (not_set("Only the bucket's users have access, unless an ACL grants more.")) }
        @if grants_public && is_restricted {
            p.hint { "Public access is blocked, so this policy allows nothing while it has a public statement." }
        }
        @if !statements.is_empty() { (table("Statements", &["Who", "What", "Where", ""], rows)) }
        @if editor.is_allowed {
            details {
                summary { "Edit as JSON" }
                (form("Save policy", &editor.target("bucket-policy"), textarea("Policy document", "policy", &readable(stored), "At most 20 KiB. Leave it empty to delete the policy.")))
            }
        } @else if !stored.is_empty() {
            details { summary { "Show as JSON" } pre tabindex="0" { (printable(&readable(stored))) } }
        }
    };
    card_with("Policy", editor.offer(controls), content)
}

fn restricts_public_policy(context: &ConsoleContext<'_>, settings: &BucketSettings) -> bool {
    settings.documents.block.restrict_public_buckets || context.policy.blocks_public_access()
}

fn share_fields() -> Html {
    let levels = [
        ("read", "Read only", "List and download."),
        ("write", "Read and write", "Also upload, overwrite and delete."),
    ];
    html! {
        (input("User name", "user", "", "For a person who signs on, the verified email or the user name on their Account page."))
        (path_input("Prefix", "prefix", "", PREFIX_HINT))
        (radios("Access", "level", "read", &levels))
    }
}

fn public_fields() -> Html {
    html! {
        p { "Anyone who can reach the S3 endpoint can download these objects without a key." }
        (path_input("Prefix", "prefix", "", PREFIX_HINT))
        (checkbox("Also let anyone list their names", "list", false))
    }
}

fn row(context: &ConsoleContext<'_>, editor: &Editor, index: usize, statement: &Value) -> Html {
    let is_deny = statement["Effect"] == "Deny";
    let sid = statement["Sid"].as_str().map(|sid| format!(" (“{sid}”)"));
    let title = format!("statement {}{}", index + 1, sid.unwrap_or_default());
    let consequence = if is_deny {
        format!("Requests that {title} denies may then be allowed.")
    } else {
        format!("Clients that rely on {title} lose their access.")
    };
    html! {
        tr {
            th scope="row" {
                (element(context, statement, "Principal", "arn:aws:iam:::user/", "Everyone"))
                @if is_public(statement, &editor.bucket) { " " (badge("warn", "Grants public access")) }
            }
            td.wrap { div {
                @if is_deny { (badge("bad", "Deny")) } @else { (badge("good", "Allow")) }
                " " (element(context, statement, "Action", "s3:", "Every action"))
            } }
            td.wrap { div {
                (element(context, statement, "Resource", "arn:aws:s3:::", "Everything"))
                @for condition in conditions(statement) { div { small { (name(&condition)) } } }
            } }
            td { div.controls { @if editor.is_allowed {
                (destructive("Remove", &editor.rule_target("remove-statement", index), &consequence))
            } } }
        }
    }
}

/// The values of an element or its negation, without their usual `prefix` and with `all` in place of `*`.
fn element(context: &ConsoleContext<'_>, statement: &Value, key: &str, prefix: &str, all: &str) -> Html {
    let negated = statement
        .get(format!("Not{key}"))
        .filter(|value| !value.is_null());
    let values = scalars(negated.unwrap_or(&statement[key]));
    let short: Vec<_> = values
        .iter()
        .map(|value| value.strip_prefix(prefix).unwrap_or(value))
        .map(|value| if value == "*" { all } else { value })
        .collect();
    let mut text = short.join(", ");
    if key == "Principal" {
        text = context.with_emails(&text);
    }
    html! { @if negated.is_some() { (all) " except " } (name(&text)) }
}

fn conditions(statement: &Value) -> Vec<String> {
    let mut texts = Vec::new();
    for (operator, keys) in statement["Condition"].as_object().into_iter().flatten() {
        for (key, values) in keys.as_object().into_iter().flatten() {
            texts.push(format!("if {key} {operator} {}", scalars(values).join(", ")));
        }
    }
    texts
}

fn scalars(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.iter().flat_map(scalars).collect(),
        Value::Object(items) => items.values().flat_map(scalars).collect(),
        Value::String(text) => vec![text.clone()],
        other => vec![other.to_string()],
    }
}

/// Indents a policy of one line, unless it would then be too long to save.
fn readable(stored: &str) -> String {
    let indented = serde_json::from_str::<Value>(stored).map(|json| format!("{json:#}"));
    match indented {
        Ok(text) if !stored.contains('\n') && text.len() as u64 <= MAX_POLICY_BYTES => text,
        _ => stored.to_owned(),
    }
}

pub(super) async fn save(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let stored = POLICY.load(context, bucket).await?;
    let text = context.params.get("policy").trim_end();
    POLICY
        .save(context, bucket, &stored, text.to_owned())
        .await
        .map_err(without_relative_position)?;
    warnings::add(remaining_access(&stored, text));
    Ok(Done::message(if text.is_empty() {
        "Policy deleted."
    } else {
        "Policy saved."
    }))
}

/// The warning for an edit that removes or changes an Allow. It names no holder, because a tenant may not list access.
fn remaining_access(old: &str, new: &str) -> Option<String> {
    let old = Statements::parse(old).ok()?.list;
    let new = Statements::parse(new).ok()?.list;
    let drops_allow = old
        .iter()
        .any(|statement| statement["Effect"] == "Allow" && !new.contains(statement));
    drops_allow.then(|| OTHER_SOURCES.to_owned())
}

/// Within `Statement` the parser counts lines from that element, which would point at the wrong line of the editor.
fn without_relative_position(problem: Problem) -> Problem {
    match problem.message.rsplit_once(" at line ") {
        Some((cause, _)) if cause.contains(Policy::IN_STATEMENT) => {
            Problem::new(problem.status, format!("{cause}."))
        }
        _ => problem,
    }
}

pub(super) async fn publish(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let prefix = prefix(&context.params)?;
    let grant = Grant {
        user: None,
        prefix: &prefix,
        actions: READ,
        allows_listing: context.params.has("list"),
    };
    add(context, bucket, &grant).await?;
    Ok(Done::message("Public read access added."))
}

pub(super) async fn share(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let params = &context.params;
    let user = params.get("user");
    if user.is_empty() {
        return Err(Problem::field("user", "enter the name of a user."));
    }
    let user = people::resolve(&context.tables(), &*context.policy, user)?;
    let prefix = prefix(params)?;
    let grant = Grant {
        user: Some(&user),
        prefix: &prefix,
        actions: if params.get("level") == "write" {
            READ_WRITE
        } else {
            READ
        },
        allows_listing: true,
    };
    let added = add(context, bucket, &grant).await;
    added.map_err(|problem| blame_unknown_user(problem, &user))?;
    Ok(Done::message("Bucket shared."))
}

/// The gateway's refusal names a statement of the policy, which the form does not show.
fn blame_unknown_user(problem: Problem, user: &str) -> Problem {
    let refusal = format!("names the principal {user}, which is not a user");
    if problem.message.contains(&refusal) {
        let advice =
            format!("there is no user “{user}”. Enter a user's exact name, not a group or an access key.");
        Problem::field("user", advice)
    } else {
        problem
    }
}

async fn add(context: &ConsoleContext<'_>, bucket: &BucketName, grant: &Grant<'_>) -> Result<(), Problem> {
    let stored = POLICY.load(context, bucket).await?;
    let mut statements = Statements::parse(&stored)?;
    statements.grant(bucket.as_str(), grant)?;
    let settings = Box::pin(context.store.settings(bucket, POLICY.put.permission)).await?;
    if restricts_public_policy(context, &settings) {
        statements.require_private(bucket.as_str())?;
    }
    POLICY
        .save(context, bucket, &stored, statements.into_text())
        .await
}

pub(super) async fn remove(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let stored = POLICY.load(context, bucket).await?;
    let mut statements = Statements::parse(&stored)?;
    let index = position(&context.params)?;
    if index >= statements.list.len() {
        return Err(Problem::invalid(
            "This statement no longer exists. Reload the page.",
        ));
    }
    statements.list.remove(index);
    let text = statements.into_text();
    let warning = remaining_access(&stored, &text);
    POLICY.save(context, bucket, &stored, text).await?;
    warnings::add(warning);
    Ok(Done::message("Statement removed."))
}

pub(super) async fn make_private(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    // Authorize both changes before making the first.
    let store = &context.store;
    store.settings(bucket, POLICY.put.permission).await?;

    store.settings(bucket, BLOCK.put.permission).await?;
    let settings = store
        .settings(bucket, Permission::GetBucketPublicAccessBlock)
        .await?;

    // It removes whatever is public now, so a stale page is no reason to refuse.
    let current = store.settings(bucket, Permission::GetBucketPolicy).await?;
    let stored = POLICY.text(&current).to_owned();
    let statements = Statements::parse(&stored)?;
    if let Some(text) = statements.without_public(bucket.as_str()) {
        POLICY.save(context, bucket, &stored, text).await?;
    }

    let mut block = settings.documents.block;
    block.ignore_public_acls = true;
    BLOCK
        .save(context, bucket, BLOCK.text(&settings), block.document())
        .await?;
    Ok(Done::message("The bucket is private."))
}

#[cfg(test)]
mod tests {
    use super::remaining_access;

    #[test]
    fn only_a_dropped_allow_warns() {
        let allow = r#"{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*"}]}"#;
        assert!(remaining_access(allow, "").is_some());
        assert!(remaining_access(allow, &allow.replace("b/*", "b/docs/*")).is_some());
        assert_eq!(remaining_access(allow, allow), None);
        assert_eq!(remaining_access("", allow), None);
        assert_eq!(remaining_access(&allow.replace("Allow", "Deny"), ""), None);
    }
}
