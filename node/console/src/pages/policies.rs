//! Named policies.

use api_admin::proto::{Entity, EntityName};
use maud::{Html, html};
use node_common::human::moment;

use super::groups::{delete_control, entities, link, target};
use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{
    Page, card, code_block, dialog, empty, form, heading, input, name, next_page, table, textarea, url,
};
use crate::problem::Problem;

const EXAMPLE: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [{
    "Effect": "Allow",
    "Action": ["s3:ListBucket", "s3:GetObject"],
    "Resource": ["arn:aws:s3:::my-bucket", "arn:aws:s3:::my-bucket/*"]
  }]
}"#;
const SYNTAX: &str = "JSON in the syntax of AWS IAM, without Principal.";

pub(super) async fn list(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let page = entities(context, "policy").await?;
    let fields = html! {
        (input("Name", "name", "", "Letters, digits and +=,.@_-"))
        (textarea("Document", "policy", EXAMPLE, SYNTAX))
    };
    let controls = html! {
        a.button href="groups" { "Groups" }
        @if context.may::<calls::ChangeEntity>() { (dialog("Create policy", "create-named-policy", fields)) }
    };
    let rows = html! {
        @for policy in &page.entities {
            tr {
                th.wrap scope="row" { (link("policy", &policy.name)) }
                td { (policy.default_version) }
                td.wrap { (holders(policy)) }
            }
        }
    };
    let content = html! {
        (heading("Policies", "A policy allows or denies actions to the users and groups that it is attached to.", controls))
        section.card {
            @if page.entities.is_empty() { (empty("No policies yet", "A policy can set what a grant cannot, such as single actions, conditions or a Deny.")) }
            @else { (table("Policies", &["Policy", "Version", "Attached to"], rows)) }
            (next_page(page.next.map(|next| url("policies", &[("after", &next)]))))
        }
    };
    Ok(Page::new("Policies", content))
}

pub(super) async fn one(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let request = EntityName::new("policy", context.params.get("name"));
    let policy = context.call::<calls::GetEntity>(request).await?;
    let delete = delete_control(
        context,
        &policy,
        "delete-named-policy",
        "To delete this policy, first remove it from its users and groups.",
    );
    let controls = html! { a.button href="policies" { "All policies" } (delete) };
    let content = html! {
        (heading(name(&policy.name), "Policy", controls))
        (card("Current version", current_version(context, &policy)))
        (card("Attached to", html! {
            p { (holders(&policy)) }
            p.hint {
                "Attach or remove it on the page of a " a href="users" { "user" } " or " a href="groups" { "group" }
                ". A sign-on role has the policies of its groups."
            }
        }))
        (other_versions(&policy))
    };
    Ok(Page::new(&policy.name, content))
}

fn holders(policy: &Entity) -> Html {
    html! {
        @if policy.used_by.is_empty() { "No user or group" }
        @for (index, holder) in policy.used_by.iter().enumerate() {
            @if index > 0 { ", " }
            (holder.kind) " " (link(&holder.kind, &holder.name))
        }
    }
}

fn current_version(context: &ConsoleContext<'_>, policy: &Entity) -> Html {
    let mut versions = policy.documents.iter();
    let current = versions.find(|version| version.name == policy.default_version);
    let text = current.map_or("", |version| version.text.as_str());
    let label = format!("Document {}", policy.default_version);
    if !context.may::<calls::ChangeEntity>() {
        return code_block(&label, text);
    }
    let hint = format!("{SYNTAX} A change applies at once to all who have this policy.");
    let editor = textarea(&label, "policy", text, &hint);
    form("Save policy", &target("save-named-policy", policy), editor)
}

fn other_versions(policy: &Entity) -> Html {
    if policy.documents.len() < 2 {
        return html! {};
    }
    let content = html! {
        @for version in policy.documents.iter().rev().filter(|version| version.name != policy.default_version) {
            details {
                summary { (version.name) ", written " (moment(version.created_ms)) }
                (code_block(&format!("Document {}", version.name), &version.text))
            }
        }
        p.hint { "Saving the text of one of these makes it current again. A policy keeps five versions." }
    };
    card("Other versions", content)
}
