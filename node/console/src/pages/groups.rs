//! Groups, and the rights of a user or group.

use api_admin::proto::{Entity, EntityList, EntityName, ListEntitiesRequest};
use maud::{Html, html};
use node_admin::handlers::teams::editable_rights;

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{
    Page, card, card_with, checkbox, code_block, destructive, dialog, empty, heading, input, name, next_page,
    table, url,
};
use crate::params::digest;
use crate::problem::Problem;

pub(super) async fn entities(context: &ConsoleContext<'_>, kind: &str) -> Result<EntityList, Problem> {
    let request = ListEntitiesRequest {
        kind: kind.to_owned(),
        after: context.params.optional("after"),
    };
    context.call::<calls::ListEntities>(request).await
}

pub(super) fn summary(entity: &Entity) -> Html {
    html! { @for (title, items) in entity.summary() { p { small { (title) ": " } (name(&items)) } } }
}

pub(super) async fn list(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let page = entities(context, "group").await?;
    let field = input("Name", "name", "", "Letters, digits and +=,.@_-");
    let create = html! { @if context.may::<calls::ChangeEntity>() { (dialog("Create group", "create-group", field)) } };
    let rows = html! {
        @for group in &page.entities {
            tr {
                th scope="row" { a href=(url("group", &[("name", &group.name)])) { (name(&group.name)) } }
                td.wrap { (summary(group)) }
            }
        }
    };
    let content = html! {
        (heading("Groups", "The members of a group share its grants and policies.", create))
        section.card {
            @if page.entities.is_empty() { (empty("No groups yet", "Create one, then grant it buckets.")) }
            @else { (table("Groups", &["Group", "Rights and members"], rows)) }
            (next_page(page.next.map(|next| url("groups", &[("after", &next)]))))
        }
    };
    Ok(Page::new("Groups", content))
}

pub(super) async fn one(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let request = EntityName::new("group", context.params.get("name"));
    let group = context.call::<calls::GetEntity>(request).await?;
    let content = html! {
        (heading(name(&group.name), "Group", html! { @if context.may::<calls::DeleteEntity>() {
            (destructive("Delete group", &target("delete-group", &group), "The group and its grants are deleted permanently."))
        } }))
        (rights(context, &group))
        (card("Members", html! {
            @for member in &group.used_by {
                @let page = if member.kind == "user" { "user" } else { "roles" };
                p { (member.kind) " " a href=(url(page, &[("name", &member.name)])) { (name(&member.name)) } }
            }
            p.hint { "A user joins and leaves groups on its own page." }
        }))
    };
    Ok(Page::new(&group.name, content))
}

fn target(action: &str, entity: &Entity) -> String {
    let seen = digest(editable_rights(entity));
    url(
        action,
        &[("kind", &entity.kind), ("name", &entity.name), ("seen", &seen)],
    )
}

pub(super) fn rights(context: &ConsoleContext<'_>, entity: &Entity) -> Html {
    let may_edit = context.may::<calls::ChangeEntity>();
    let target = target("edit-rights", entity);
    let row = |right: &str, field: &str, item: &str| {
        let removal = serde_urlencoded::to_string([(field, item)]).unwrap_or_default();
        html! { tr {
            th.wrap scope="row" { @if field == "leave" { a href=(url("group", &[("name", item)])) { (name(item)) } } @else { (name(item)) } }
            td { (right) }
            td { @if may_edit { div.controls { (destructive("Remove", &format!("{target}&{removal}"), "What it allows or denies ends at once.")) } } }
        } }
    };
    let rows = html! {
        @for group in &entity.groups { (row("Group", "leave", group)) }
        @for grant in &entity.grants { (row(if grant.write { "Read and write" } else { "Read" }, "revoke", &grant.place)) }
        @for policy in &entity.attached { (row("Policy", "detach", policy)) }
    };
    let controls = html! { @if may_edit {
        (dialog("Grant access", &target, html! {
            (input("Place", "grant", "", "BUCKET, BUCKET/PREFIX, or a pattern such as team-*"))
            (checkbox("May also change objects", "write", false))
        }))
        @if entity.kind == "user" { (dialog("Join group", &target, input("Group", "join", "", ""))) }
        (dialog("Attach policy", &target, input("Policy", "attach", "", "")))
    } };
    let content = html! {
        @if crate::html::is_blank(&rows) { (empty("No grants", "A grant opens a bucket or a folder.")) }
        @else { (table("Rights", &["Name", "Right", ""], rows)) }
        @for document in &entity.documents { (code_block(&format!("Inline policy {}", document.name), &document.text)) }
    };
    card_with("Rights", controls, content)
}
