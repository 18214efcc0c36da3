//! Users and their access keys.

use api_admin::proto::{EntityName, ListUsersRequest, User, UserAccessKey};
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
    select, table, tile, url,
};
use crate::params::digest;
use crate::problem::Problem;

pub(super) const KEY_COLUMNS: [&str; 6] = ["Access key", "Status", "Allows", "Scope", "Expires", ""];

pub(super) async fn list(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let page = context
        .call::<calls::ListUsers>(ListUsersRequest {
            after: context.params.optional("after"),
        })
        .await?;
    let names = page.users.iter().flat_map(|user| user.buckets.clone()).collect();
    let public = PublicBuckets::named(context, names).await;
    let entities = groups::entities(context, "user").await?.entities;
    let fields =
        html! { (input("Name", "name", "", "Letters, digits and +.@_-")) (settings(&User::default())) };
    let create = html! { a.button href="groups" { "Groups" } @if context.may::<calls::CreateUser>() { (dialog("Create user", "create-user", fields)) } };
    let rows = html! {
        @for user in &page.users {
            tr {
                th scope="row" { a href=(url("user", &[("name", &user.name), ("after", context.params.get("after"))])) { (name(&user.name)) } }
                td { (status(user)) }
                td { (user.role) }
                td.wrap {
                    @let rights = entities.iter().find(|entity| entity.name == user.name).map(groups::summary).unwrap_or_default();
                    (public.list_or(&user.buckets, if crate::html::is_blank(&rights) { "own only" } else { "" }))
                    (rights)
                }
                td.number { (user.keys.len()) }
                td.meter { (quota(user)) }
            }
        }
    };
    let people = people(context).await?;
    let content = html! {
        (heading("Users", "Changes hold on every node at once.", create))
        section.card {
            @if page.users.is_empty() { (empty("No users yet", "Create one, then give it an access key.")) } @else {
                (table("Users", &["User", "Status", "Role", "Buckets", ">Keys", "Owns"], rows))
            }
            (next_page(page.next.map(|next| url("users", &[("after", &next)]))))
        }
        (people)
    };
    Ok(Page::new("Users", content))
}

async fn people(context: &ConsoleContext<'_>) -> Result<Html, Problem> {
    let people = context
        .call::<calls::ListPeople>(Default::default())
        .await?
        .people;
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
    let mut no_buckets = "Own only";
    let rights = if user.file_managed {
        html! {}
    } else {
        let request = EntityName::new("user", &user.name);
        let entity = context.call::<calls::GetEntity>(request).await?;
        if !entity.summary().is_empty() {
            no_buckets = "See Rights";
        }
        groups::rights(context, &entity)
    };
    let reachable = reach::of_user(context, &user.name).await;
    let seen = digest(editable_state(&user));
    let link = |action, on| url(action, &[("name", &user.name), ("on", on), ("seen", &seen)]);
    let may_edit = context.may::<calls::UpdateUser>() && !user.file_managed;
    let controls = html! {
        @if may_edit {
            (dialog("Create access key", &link("create-key", ""), key_form()))
            (dialog("Edit user", &link("edit-user", ""), settings(&user)))
            @if user.disabled { (action("Enable user", &link("enable-user", "1"))) }
            @else { (destructive("Disable user", &link("enable-user", ""), "All its access keys, sessions and share links stop working until you enable it again.")) }
            (destructive("Delete user", &link("delete-user", ""), &format!("The user {} and all its access keys are deleted permanently.", user.name)))
        }
    };
    let content = html! {
        (heading(name(&user.name), html! { (status(&user)) @if user.file_managed { " Change it in the cluster settings, or in the configuration file if that has it." } }, controls))
        div.tiles {
            (tile("Admin role", &user.role, "For the console and the HTTP API"))
            (tile("Buckets", public.list_or(&user.buckets, no_buckets), if user.create_buckets { "May create buckets" } else { "May not create buckets" }))
            (tile("Owns", bytes(user.used_bytes), if user.quota_bytes > 0 { format!("Quota {}", bytes(user.quota_bytes)) } else { "No quota".to_owned() }))
            (tile("Request rate", if user.request_rate > 0 { format!("{}/s", user.request_rate) } else { "No limit".to_owned() }, "On each node"))
        }
        (rights)
        (card("Access keys", if user.keys.is_empty() { empty("No access keys", "This user cannot connect until it has one.") } else {
            table("Access keys", &KEY_COLUMNS, html! { @for key in &user.keys { (key_row(key, &seen, may_edit)) } })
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

fn status(user: &User) -> Html {
    match (user.file_managed, user.disabled) {
        (true, _) => badge("", "In the settings"),
        (_, true) => badge("warn", "Disabled"),
        _ => badge("good", "Active"),
    }
}

fn quota(user: &User) -> Html {
    html! {
        @if user.quota_bytes > 0 { (bar("Quota used", user.used_bytes, user.quota_bytes)) }
        span { (bytes(user.used_bytes)) @if user.quota_bytes > 0 { " of " (bytes(user.quota_bytes)) } }
    }
}

fn settings(user: &User) -> Html {
    let roles = [
        ("none", "None"),
        ("viewer", "Viewer"),
        ("operator", "Operator"),
        ("admin", "Admin"),
    ];
    html! {
        (input("Buckets", "buckets", &user.buckets.join(", "), "Besides its own. Separate names with commas; * means all."))
        (checkbox("May create buckets", "create_buckets", user.create_buckets))
        (select("Admin role", "role", &user.role, &roles))
        (input("Quota", "quota", &format_size(user.quota_bytes), "For the buckets that it owns, such as 100GiB. 0 means none."))
        (input("Request rate", "rate", &user.request_rate.to_string(), "Per second on each node. 0 means no limit."))
    }
}

pub(super) fn key_form() -> Html {
    html! {
        (input("Description", "description", "", ""))
        fieldset { legend { "Allows" } @for action in Action::ALL { (checkbox(action.name(), action.name(), true)) } }
        label {
            "Scope"
            textarea name="scopes" rows="2" spellcheck="false" {}
            small { "One BUCKET or BUCKET/PREFIX per line; empty for all of the user's. A limited key has no admin role." }
        }
        (input("Expires", "expiry", "", "Such as 90d or 2030-01-31. Empty means never."))
    }
}

/// All of [`KEY_COLUMNS`] but the controls.
pub(super) fn key_cells(key: &UserAccessKey) -> Html {
    html! {
        th scope="row" { code { (key.id) } br; small { (name(&key.description)) } }
        td { (badge(if key.status == "active" { "good" } else { "warn" }, &key.status)) }
        td { (list_or(&key.actions, "all")) }
        td.wrap { (name(&list_or(&key.scopes, "all"))) }
        td { (key.expires_ms.map_or_else(|| "never".to_owned(), moment)) }
    }
}

fn key_row(key: &UserAccessKey, seen: &str, may_edit: bool) -> Html {
    let link = |action, on| url(action, &[("name", &key.id), ("on", on), ("seen", seen)]);
    let graces = [
        ("0", "Delete it now"),
        ("1h", "Keep it for 1 hour"),
        ("1d", "Keep it for 1 day"),
        ("7d", "Keep it for 7 days"),
    ];
    html! {
        tr {
            (key_cells(key))
            td { @if may_edit { div.controls {
                (dialog("Rotate", &link("rotate-key", ""), html! { p { "A new key gets the same limits and expiry." } (select("The old key", "grace", "1d", &graces)) }))
                @if key.status == "disabled" { (action("Enable", &link("enable-key", "1"))) }
                @else { (destructive("Disable", &link("enable-key", ""), "Clients that use this key are rejected until you enable it again.")) }
                (destructive("Delete", &link("delete-key", ""), &format!("The key {} is deleted permanently, and its clients lose access.", key.id)))
            } } }
        }
    }
}
