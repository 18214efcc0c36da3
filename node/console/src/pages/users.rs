//! Users and their access keys.

use api_admin::proto::{
    Entity, EntityName, ListBucketsRequest, ListEntitiesRequest, ListUsersRequest, User, UserAccessKey,
};
use http::StatusCode;
use maud::{Html, html};
use node_admin::handlers::users::editable_state;
use node_common::human::{bytes, list_or, moment};
use node_config::format_size;
use raft_types::records::Action;

use super::{groups, reach};
use crate::bucket_settings::PublicBuckets;
use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{
    Page, action, badge, bar, card, checkbox, destructive, dialog, empty, heading, input, name, next_page,
    notice, select, table, tile, url, when,
};
use crate::params::digest;
use crate::problem::Problem;

pub(super) const KEY_COLUMNS: [&str; 6] = ["Access key", "Status", "Allows", "Scope", "Expires", ""];

/// A search reads further pages of users until it has this many.
const ENOUGH_MATCHES: usize = 100;
const ENDS_SESSION: &str = " You are logged in with it, so your session ends.";
/// From the lowest to the highest.
const ROLES: [(&str, &str); 4] = [
    ("none", "None"),
    ("viewer", "Viewer"),
    ("operator", "Operator"),
    ("admin", "Admin"),
];

struct ListedUser {
    user: User,
    entity: Option<Entity>,
    /// The start of the service's page that has the user.
    after: String,
}

fn contains(text: &str, search: &str) -> bool {
    text.to_lowercase().contains(&search.to_lowercase())
}

/// The users whose name or access key has the text `search`, and where the list continues.
async fn matching(
    context: &ConsoleContext<'_>,
    search: &str,
) -> Result<(Vec<ListedUser>, Option<String>), Problem> {
    let mut found = Vec::new();
    let mut after = context.params.optional("after");
    loop {
        let request = ListUsersRequest { after: after.clone() };
        let mut page = context.call::<calls::ListUsers>(request).await?;
        page.users
            .retain(|user| contains(&user.name, search) || user.keys.iter().any(|key| key.id == search));
        if !page.users.is_empty() {
            let request = ListEntitiesRequest {
                kind: "user".to_owned(),
                after: after.clone(),
            };
            let entities = context.call::<calls::ListEntities>(request).await?.entities;
            found.extend(page.users.into_iter().map(|user| ListedUser {
                entity: entities.iter().find(|entity| entity.name == user.name).cloned(),
                after: after.clone().unwrap_or_default(),
                user,
            }));
        }
        after = page.next;
        if after.is_none() || found.len() >= ENOUGH_MATCHES {
            return Ok((found, after));
        }
    }
}

pub(super) async fn list(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let search = context.params.get("search");
    let (users, next) = Box::pin(matching(context, search)).await?;
    let names = users
        .iter()
        .flat_map(|listed| listed.user.buckets.clone())
        .collect();
    let public = PublicBuckets::named(context, names).await;
    let fields = html! { (input("Name", "name", "", "Letters, digits and +.@_-")) (settings(context, &User::default())) };
    let create = html! { a.button href="groups" { "Groups" } a.button href="policies" { "Policies" } @if context.may::<calls::CreateUser>() { (dialog("Create user", "create-user", fields)) } };
    let rows = html! {
        @for listed in &users {
            @let user = &listed.user;
            tr {
                th scope="row" { a href=(url("user", &[("name", &user.name), ("after", &listed.after)])) { (name(&user.name)) } }
                td { (status(context, user)) }
                td { (user.role) }
                td.wrap {
                    @let rights = listed.entity.as_ref().map(groups::summary).unwrap_or_default();
                    (public.list_or(&user.buckets, if crate::html::is_blank(&rights) { "own only" } else { "" }))
                    (rights)
                }
                td.number { (user.keys.len()) }
                td.meter { (quota(user)) }
            }
        }
    };
    let people = people(context, search).await?;
    let content = html! {
        (heading("Users", "Changes hold on every node at once.", create))
        section.card {
            form.filters action="users" role="search" {
                label.wide { "Search users" input name="search" type="search" value=(search) placeholder="Name, email or access key" autocomplete="off" autocapitalize="none"; }
                button { "Search" }
            }
            @if users.is_empty() && !search.is_empty() { (empty("No matching users", "Enter a part of a name, or a whole access key.")) }
            @else if users.is_empty() { (empty("No users yet", "Create one, then give it an access key.")) } @else {
                (table("Users", &["User", "Status", "Role", "Buckets", ">Keys", "Owns"], rows))
            }
            (next_page(next.map(|next| url("users", &[("after", &next), ("search", search)]))))
        }
        (people)
    };
    Ok(Page::new("Users", content))
}

async fn people(context: &ConsoleContext<'_>, search: &str) -> Result<Html, Problem> {
    let mut people = context
        .call::<calls::ListPeople>(Default::default())
        .await?
        .people;
    people.retain(|person| {
        let texts = [&person.display_name, &person.email, &person.user];
        texts.iter().any(|text| contains(text, search))
    });
    let rows = html! {
        @for person in &people {
            tr {
                th scope="row" { (name(&person.display_name)) }
                td { (name(&person.email)) }
                td.wrap { (person.roles.join(", ")) }
                td.wrap { code { (person.user) } }
            }
        }
    };
    let title = "People who sign on";
    let columns = ["Name", "Verified email", "Last roles", "User name"];
    Ok(html! { @if !people.is_empty() { (card(title, table(title, &columns, rows))) } })
}

pub(super) async fn one(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let user = find(context).await?;
    let names = user.buckets.iter().cloned().collect();
    let public = PublicBuckets::named(context, names).await;
    let owned = Box::pin(owned_buckets(context, &user.name)).await?;
    let mut no_buckets = "Own only";
    let rights = if user.file_managed {
        html! {}
    } else {
        let request = EntityName::new("user", &user.name);
        let entity = context.call::<calls::GetEntity>(request).await?;
        if !entity.summary().is_empty() {
            no_buckets = "See Rights";
        }
        Box::pin(groups::rights(context, &entity, full_access_rows(&user, &owned))).await?
    };
    let reachable = reach::of_user(context, &user.name).await;
    let seen = digest(editable_state(&user));
    let link = |action, on| url(action, &[("name", &user.name), ("on", on), ("seen", &seen)]);
    let may_edit = context.may::<calls::UpdateUser>() && !user.file_managed;
    let own_session = if context.is_logged_in_as(&user) {
        " You are this user, so your session ends."
    } else {
        ""
    };
    let controls = html! {
        @if may_edit {
            (dialog("Create access key", &link("create-key", ""), key_form()))
            (dialog("Edit user", &link("edit-user", ""), settings(context, &user)))
            @if user.disabled { (action("Enable user", &link("enable-user", "1"))) }
            @else { (destructive("Disable user", &link("enable-user", ""), &format!("All access keys, sessions and share links of {} stop working until an admin enables it again.{own_session}", user.name))) }
            @if owned.is_empty() {
                (destructive("Delete user", &link("delete-user", ""), &format!("The user {} and all its access keys are deleted permanently.{own_session}", user.name)))
            } @else { small { "To delete this user, first give away or delete its buckets." } }
        }
    };
    let content = html! {
        (heading(name(&user.name), html! { (status(context, &user)) @if user.file_managed { " Change it in the cluster settings, or in the configuration file if that has it." } }, controls))
        div.tiles {
            (tile("Admin role", &user.role, "For the console and the HTTP API"))
            (tile("Buckets", public.list_or(&user.buckets, no_buckets), if user.create_buckets { "May create buckets" } else { "May not create buckets" }))
            (tile("Owns", bytes(user.used_bytes), if user.quota_bytes > 0 { format!("Quota {}", bytes(user.quota_bytes)) } else { "No quota".to_owned() }))
            (tile("Request rate", if user.request_rate > 0 { format!("{}/s", user.request_rate) } else { "No limit".to_owned() }, "On each node"))
        }
        (rights)
        (card("Access keys", if user.keys.is_empty() { empty("No access keys", "This user cannot connect until it has one.") } else {
            table("Access keys", &KEY_COLUMNS, html! { @for key in &user.keys { (key_row(context, key, &seen, may_edit)) } })
        }))
        (reachable)
    };
    Ok(Page::new(&user.name, content))
}

async fn find(context: &ConsoleContext<'_>) -> Result<User, Problem> {
    let mut after = context.params.optional("after");
    loop {
        let page = context
            .call::<calls::ListUsers>(ListUsersRequest { after })
            .await?;
        if let Some(user) = page
            .users
            .into_iter()
            .find(|user| user.name == context.params.get("name"))
        {
            return Ok(user);
        }
        after = Some(
            page.next
                .ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "There is no such user."))?,
        );
    }
}

/// The rows of the Rights card for whole buckets. Without them, a grant on a folder would look like a limit.
fn full_access_rows(user: &User, owned: &[String]) -> Html {
    let row = |buckets: &str, right: &str, hint: &str| {
        html! { tr {
            th.wrap scope="row" { (name(buckets)) }
            td.wrap { div { (badge("warn", right)) br; small { "Read, write, delete and share everything; no grant narrows this. " (hint) } } }
            td {}
        } }
    };
    let has_all = user.buckets.iter().any(|bucket| bucket == "*");
    let granted = if has_all {
        "All buckets".to_owned()
    } else {
        user.buckets.join(", ")
    };
    html! {
        @if !granted.is_empty() { (row(&granted, "Full access", "An admin changes it with “Edit user”.")) }
        @if !owned.is_empty() { (row(&owned.join(", "), "Full access as the owner", "An admin changes the owner in the bucket's settings.")) }
    }
}

async fn owned_buckets(context: &ConsoleContext<'_>, user: &str) -> Result<Vec<String>, Problem> {
    let mut names = Vec::new();
    let mut after = None;
    loop {
        let page = context
            .call::<calls::ListBuckets>(ListBucketsRequest { after, limit: 0 })
            .await?;
        let owned = page.buckets.into_iter().filter(|bucket| bucket.owner == user);
        names.extend(owned.map(|bucket| bucket.name));
        after = page.next;
        if after.is_none() {
            return Ok(names);
        }
    }
}

fn status(context: &ConsoleContext<'_>, user: &User) -> Html {
    let state = match (user.file_managed, user.disabled) {
        (true, _) => badge("", "In the settings"),
        (_, true) => badge("warn", "Disabled"),
        _ => badge("good", "Active"),
    };
    html! { (state) @if context.is_logged_in_as(user) { " " (badge("info", "You")) } }
}

fn quota(user: &User) -> Html {
    html! {
        @if user.quota_bytes > 0 { (bar("Quota used", user.used_bytes, user.quota_bytes)) }
        span { (bytes(user.used_bytes)) @if user.quota_bytes > 0 { " of " (bytes(user.quota_bytes)) } }
    }
}

fn settings(context: &ConsoleContext<'_>, user: &User) -> Html {
    let roles = ROLES.iter().map(|(role, _)| *role);
    let lower_roles = Vec::from_iter(roles.take_while(|role| *role != user.role));
    let buckets_hint = "The user can read, write, delete and share everything in them. Separate names with commas; * means all. \
        For one folder or only for reading, leave the bucket out, and use “Grant access” on the user's page.";
    html! {
        (input("Buckets with full access", "buckets", &user.buckets.join(", "), buckets_hint))
        (checkbox("May create buckets", "create_buckets", user.create_buckets))
        (select("Admin role", "role", &user.role, &ROLES))
        (when("role", &["admin"], html! { p.hint { "An admin controls the cluster, and can give itself full access to every bucket." } }))
        @if context.is_logged_in_as(user) {
            (when("role", &lower_roles, notice("warn", "This is your own role", "You lose it at once, and only another admin can give it back.")))
        }
        (input("Quota", "quota", &format_size(user.quota_bytes), "For the buckets that it owns, such as 100GiB. 0 means none."))
        (input("Request rate", "rate", &user.request_rate.to_string(), "Per second on each node. 0 means no limit."))
    }
}

pub(super) fn key_form() -> Html {
    html! {
        (input("Description", "description", "", ""))
        fieldset name="actions" { legend { "Allows" } @for action in Action::ALL { (checkbox(action.name(), action.name(), true)) } }
        label {
            "Scope"
            textarea name="scopes" rows="2" spellcheck="false" {}
            small { "One BUCKET or BUCKET/PREFIX per line. With no scope and every action, the key has all the user's rights, and only then its admin role." }
        }
        (input("Expires", "expiry", "", "Such as 90d or 2030-01-31. Empty means never."))
    }
}

/// All of [`KEY_COLUMNS`] but the controls.
pub(super) fn key_cells(context: &ConsoleContext<'_>, key: &UserAccessKey) -> Html {
    html! {
        th scope="row" { code { (key.id) } br; small { (name(&key.description)) } }
        td { (badge(if key.status == "active" { "good" } else { "warn" }, &key.status)) @if context.is_logged_in_with(&key.id) { " " (badge("info", "This login")) } }
        td { (list_or(&key.actions, "all")) }
        td.wrap { (name(&list_or(&key.scopes, "all"))) }
        td { (key.expires_ms.map_or_else(|| "never".to_owned(), moment)) }
    }
}

fn key_row(context: &ConsoleContext<'_>, key: &UserAccessKey, seen: &str, may_edit: bool) -> Html {
    let link = |action, on| url(action, &[("name", &key.id), ("on", on), ("seen", seen)]);
    let graces = [
        ("0", "Delete it now"),
        ("1h", "Keep it for 1 hour"),
        ("1d", "Keep it for 1 day"),
        ("7d", "Keep it for 7 days"),
    ];
    let is_login = context.is_logged_in_with(&key.id);
    let own_session = if is_login { ENDS_SESSION } else { "" };
    let rotation = html! {
        p { "A new key gets the same limits and expiry." }
        @if is_login { (notice("warn", "You are logged in with this key", "Your session ends with it. Save the new key, and log in with that.")) }
        (select("The old key", "grace", "1d", &graces))
    };
    html! {
        tr {
            (key_cells(context, key))
            td { @if may_edit { div.controls {
                @if key.status == "disabled" { (action("Enable", &link("enable-key", "1"))) }
                @else if key.status != "expired" {
                    (dialog("Rotate", &link("rotate-key", ""), rotation))
                    (destructive("Disable", &link("enable-key", ""), &format!("The key {} is rejected until an admin enables it again.{own_session}", key.id)))
                }
                (destructive("Delete", &link("delete-key", ""), &format!("The key {} is deleted permanently, and its clients lose access.{own_session}", key.id)))
            } } }
        }
    }
}
