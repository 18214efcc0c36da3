//! The login's own account: usage, credentials and client configurations.

use api_s3::port::{Session, SessionParent};
use maud::{Html, html};
use node_admin::handlers::users::Account;
use node_common::human::{bytes, moment};
use node_identity::grants::{CONSOLE_ADMIN, oidc_settings};

use super::users::{KEY_COLUMNS, key_cells, key_form};
use crate::client_configs::{ClientKey, Endpoint};
use crate::context::ConsoleContext;
use crate::html::{
    Page, action, bar, card, card_with, copyable, destructive, dialog, facts, heading, name, table, tile, url,
};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.store.admit()?;
    let endpoint = Endpoint::of(context)?;
    let service = &context.console.services;
    let account = service.account(&context.caller).await?;
    let login = &**context.caller.access_key();
    let session = context.caller.session();
    let is_key = session.is_none() && login != CONSOLE_ADMIN;
    let key = ClientKey {
        id: if is_key { login } else { "YOUR_ACCESS_KEY" },
        secret: "YOUR_SECRET_KEY",
        token: session.map(|_| "YOUR_SESSION_TOKEN"),
    };
    let content = html! {
        (heading("Account", html! { "Logged in as " (name(context.display_name())) " until " (moment(context.session_end_ms())) }, html! {}))
        @if login == CONSOLE_ADMIN {
            (card("Access keys", html! { p { "This login works only in the console. For an S3 client, " a href="users" { "create a user" } " and give it a key." } }))
        } @else {
            (usage(context, &account))
            @if let Some(session) = session { (sign_on(context, session)) } @else { (keys(context, &account)) }
        }
        (card("Connect a client", html! {
            div.stack {
                div.row { (copyable("Endpoint", &endpoint.url)) (copyable("Region", &endpoint.region)) }
                (endpoint.configs(&key))
            }
        }))
    };
    Ok(Page::new("Account", content))
}

/// The lowest request rate of the login's roles.
fn role_rate(context: &ConsoleContext<'_>) -> Option<u32> {
    let oidc = oidc_settings(&*context.policy)?;
    let roles = context.caller.roles().iter();
    roles.filter_map(|role| oidc.role(role)?.request_rate).min()
}

fn usage(context: &ConsoleContext<'_>, account: &Account) -> Html {
    let caller = &context.caller;
    let quota = context.policy.owner_quota(caller, caller.user()).unwrap_or(0);
    let (rate, rate_hint) = match role_rate(context) {
        Some(rate) => (rate, "On each node, shared by your role"),
        None => (account.user.request_rate, "On each node"),
    };
    let remaining = match account.used_bytes {
        Some(used) if quota > 0 => {
            html! { (bar("Quota used", used, quota)) " " (bytes(quota.saturating_sub(used))) " left" }
        }
        _ => html! { "A bucket can have its own quota" },
    };
    html! {
        div.tiles {
            @if let Some(used) = account.used_bytes { (tile("Stored", bytes(used), "In the buckets that you own, with old versions")) }
            (tile("Quota", if quota > 0 { bytes(quota) } else { "No limit".to_owned() }, remaining))
            (tile("Request rate", if rate > 0 { format!("{rate}/s") } else { "No limit".to_owned() }, rate_hint))
        }
    }
}

fn sign_on(context: &ConsoleContext<'_>, session: &Session) -> Html {
    let content = html! {
        @if let SessionParent::Roles { issuer, roles, .. } = &session.parent {
            (facts(&[
                ("Shown to others as", &name(&context.label_of(&session.credential.user))),
                ("Identity provider", &name(issuer)),
                ("Roles", &name(&roles.join(", "))),
            ]))
            (copyable("User name, for sharing", &session.credential.user))
        }
    };
    let controls = action("Get temporary credentials", "temporary-credentials");
    card_with("Single sign-on", controls, content)
}

fn keys(context: &ConsoleContext<'_>, account: &Account) -> Html {
    let rows = html! {
        @for key in &account.user.keys {
            tr {
                (key_cells(context, key))
                td { div.controls {
                    @if !context.is_logged_in_with(&key.id) {
                        (destructive("Delete", &url("delete-own-key", &[("name", &key.id)]), &format!("The key {} is deleted permanently, and its clients lose access.", key.id)))
                    }
                } }
            }
        }
    };
    let controls =
        html! { @if account.manages_keys { (dialog("Create access key", "create-own-key", key_form())) } };
    let content = html! {
        (table("Access keys", &KEY_COLUMNS, rows))
        @if account.user.file_managed { p.hint { "This key is defined in the configuration file. Ask an administrator to change it." } }
        @else if !account.manages_keys { p.hint { "To manage your keys, log in with one that has no limits and no expiry." } }
    };
    card_with("Access keys", controls, content)
}
