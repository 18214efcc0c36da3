//! Groups, and the rights of a user or group.

use api_admin::proto::{Entity, EntityList, EntityName, ListEntitiesRequest};
use maud::{Html, html};
use node_admin::handlers::teams::editable_rights;

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{
    Page, card_with, checkbox, code_block, destructive, dialog, empty, heading, input, name, next_page,
    select, table, url,
};
use crate::params::digest;
use crate::problem::Problem;

/// A picker reads at most this many pages of 100 names.
const PICKER_PAGES: usize = 10;
const ENDS: &str = "What it allows or denies ends at once.";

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
    let create = html! { a.button href="policies" { "Policies" } @if context.may::<calls::ChangeEntity>() { (dialog("Create group", "create-group", field)) } };
    let rows = html! {
        @for group in &page.entities {
            tr {
                th scope="row" { (link("group", &group.name)) }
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
    let delete = delete_control(
        context,
        &group,
        "delete-group",
        "To delete this group, first remove its members.",
    );
    let rights = Box::pin(rights(context, &group, html! {})).await?;
    let members = Box::pin(members(context, &group)).await?;
    let content = html! {
        (heading(name(&group.name), "Group", html! { a.button href="groups" { "All groups" } (delete) }))
        (rights)
        (members)
    };
    Ok(Page::new(&group.name, content))
}

/// A link to the page of a user, group, policy or role.
pub(super) fn link(kind: &str, item: &str) -> Html {
    let page = if kind == "role" { "roles" } else { kind };
    html! { a href=(url(page, &[("name", item)])) { (name(item)) } }
}

/// The address of an action, with the revision of the entity.
pub(super) fn target(action: &str, entity: &Entity) -> String {
    let seen = digest(editable_rights(entity));
    url(
        action,
        &[("kind", &entity.kind), ("name", &entity.name), ("seen", &seen)],
    )
}

/// The service refuses to delete what is in use, so then `remedy` replaces the button.
pub(super) fn delete_control(
    context: &ConsoleContext<'_>,
    entity: &Entity,
    action: &str,
    remedy: &str,
) -> Html {
    let label = format!("Delete {}", entity.kind);
    let consequence = format!("The {} {} is deleted permanently.", entity.kind, entity.name);
    html! {
        @if context.may::<calls::DeleteEntity>() {
            @if entity.used_by.is_empty() { (destructive(&label, &target(action, entity), &consequence)) }
            @else { small { (remedy) } }
        }
    }
}

/// A dialog in which one entity is chosen.
struct Picker<'a> {
    title: &'a str,
    kind: &'a str,
    label: &'a str,
    field: &'a str,
    /// The page on which such entities are created.
    list: &'a str,
}

const GROUP_PICKER: Picker<'static> = Picker {
    title: "Join group",
    kind: "group",
    label: "Group",
    field: "join",
    list: "groups",
};
const POLICY_PICKER: Picker<'static> = Picker {
    title: "Attach policy",
    kind: "policy",
    label: "Policy",
    field: "attach",
    list: "policies",
};
const USER_PICKER: Picker<'static> = Picker {
    title: "Add member",
    kind: "user",
    label: "User",
    field: "user",
    list: "users",
};

impl Picker<'_> {
    /// Offers all but `taken`. If that leaves none, it is a link to where they are created.
    async fn render(
        &self,
        context: &ConsoleContext<'_>,
        target: &str,
        taken: &[String],
    ) -> Result<Html, Problem> {
        let Some(mut names) = self.names(context).await? else {
            let field = input(
                self.label,
                self.field,
                "",
                "There are too many to list. Enter the name.",
            );
            return Ok(dialog(self.title, target, field));
        };
        names.retain(|item| !taken.contains(item));
        if names.is_empty() {
            return Ok(html! { a.button href=(self.list) { "New " (self.kind) } });
        }
        let mut options = vec![("", "Choose…")];
        options.extend(names.iter().map(|item| (item.as_str(), item.as_str())));
        let fields = html! {
            (select(self.label, self.field, "", &options))
            p.hint { "See or create them under " a href=(self.list) { (self.list) } "." }
        };
        Ok(dialog(self.title, target, fields))
    }

    /// `None` if there are too many.
    async fn names(&self, context: &ConsoleContext<'_>) -> Result<Option<Vec<String>>, Problem> {
        let mut names = Vec::new();
        let mut after = None;
        for _ in 0..PICKER_PAGES {
            let request = ListEntitiesRequest {
                kind: self.kind.to_owned(),
                after,
            };
            let page = context.call::<calls::ListEntities>(request).await?;
            names.extend(page.entities.into_iter().map(|entity| entity.name));
            after = page.next;
            if after.is_none() {
                return Ok(Some(names));
            }
        }
        Ok(None)
    }
}

async fn members(context: &ConsoleContext<'_>, group: &Entity) -> Result<Html, Problem> {
    let may_edit = context.may::<calls::ChangeEntity>();
    let users = group.used_by.iter().filter(|member| member.kind == "user");
    let users = Vec::from_iter(users.map(|member| member.name.clone()));
    let controls = if may_edit {
        let target = url("add-member", &[("group", &group.name)]);
        USER_PICKER.render(context, &target, &users).await?
    } else {
        html! {}
    };
    let remove = |user: &str| {
        let target = url("remove-member", &[("group", &group.name), ("user", user)]);
        let consequence = format!("The user {user} leaves the group {}. {ENDS}", group.name);
        destructive("Remove", &target, &consequence)
    };
    let rows = html! {
        @for member in &group.used_by {
            @let is_user = member.kind == "user";
            tr {
                th.wrap scope="row" { (link(&member.kind, &member.name)) }
                td { @if is_user { "User" } @else { "Sign-on role" } }
                td { @if may_edit && is_user { div.controls { (remove(&member.name)) } } }
            }
        }
    };
    let content = html! {
        @if group.used_by.is_empty() { (empty("No members", "A member has all the rights of the group.")) }
        @else { (table("Members", &["Member", "Kind", ""], rows)) }
        @if users.len() < group.used_by.len() {
            p.hint { "Change the groups of a sign-on role with " code { "holdfast admin access roles set NAME --groups=GROUPS" } "." }
        }
    };
    Ok(card_with("Members", controls, content))
}

/// `first_rows` are the rights that the entity does not hold, such as a user's whole buckets.
pub(super) async fn rights(
    context: &ConsoleContext<'_>,
    entity: &Entity,
    first_rows: Html,
) -> Result<Html, Problem> {
    if !context.may::<calls::ChangeEntity>() {
        return Ok(rights_card(context, entity, first_rows, html! {}));
    }
    let target = target("edit-rights", entity);
    let join = if entity.kind == "user" {
        GROUP_PICKER.render(context, &target, &entity.groups).await?
    } else {
        html! {}
    };
    let attach = POLICY_PICKER.render(context, &target, &entity.attached).await?;
    let controls = html! {
        (dialog("Grant access", &target, html! {
            (input("Place", "grant", "", "BUCKET/PREFIX for a folder. BUCKET covers every object in it, a pattern such as team-* every object of those buckets, and * every object of all buckets."))
            (checkbox("May also change objects", "write", false))
        }))
        (join)
        (attach)
    };
    Ok(rights_card(context, entity, first_rows, controls))
}

fn rights_card(context: &ConsoleContext<'_>, entity: &Entity, first_rows: Html, controls: Html) -> Html {
    let may_edit = context.may::<calls::ChangeEntity>();
    let target = target("edit-rights", entity);
    let row = |right: &str, field: &str, item: &str| {
        let (title, removal) = match field {
            "leave" => (link("group", item), "leaves the group"),
            "detach" => (link("policy", item), "loses the policy"),
            "revoke" => (name(item), "loses the grant of"),
            _ => (name(item), "permanently loses the inline policy"),
        };
        let consequence = format!("The {} {} {removal} “{item}”. {ENDS}", entity.kind, entity.name);
        let query = serde_urlencoded::to_string([(field, item)]).unwrap_or_default();
        html! { tr {
            th.wrap scope="row" { (title) }
            td { (right) }
            td { @if may_edit { div.controls { (destructive("Remove", &format!("{target}&{query}"), &consequence)) } } }
        } }
    };
    let rows = html! {
        (first_rows)
        @for group in &entity.groups { (row("Group", "leave", group)) }
        @for grant in &entity.grants { (row(if grant.write { "Read and write" } else { "Read" }, "revoke", &grant.place)) }
        @for policy in &entity.attached { (row("Policy", "detach", policy)) }
        @for document in &entity.documents { (row("Inline policy", "remove_document", &document.name)) }
    };
    let content = html! {
        @if crate::html::is_blank(&rows) { (empty("No grants", "A grant opens a bucket or a folder.")) }
        @else { (table("Rights", &["Name", "Right", ""], rows)) }
        @for document in &entity.documents { (code_block(&format!("Inline policy {}", document.name), &document.text)) }
    };
    card_with("Rights", controls, content)
}
