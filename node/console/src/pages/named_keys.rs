//! The named keys of SSE-KMS: their list, and the page of one key.

use api_admin::proto::{ListNamedKeysRequest, NamedKey, NamedKeyRequest, NamedKeyUsage};
use maud::{Html, html};
use node_common::human::{bytes, list_or, moment};

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{
    Page, action, badge, card, card_with, count, destructive, dialog, empty, facts, heading, input, name,
    prose, table, url,
};
use crate::problem::Problem;

pub(super) async fn list(context: &ConsoleContext<'_>) -> Result<Html, Problem> {
    let list = context
        .call::<calls::ListNamedKeys>(ListNamedKeysRequest::default())
        .await?;
    let rows = html! {
        @for key in &list.keys {
            tr {
                th scope="row" {
                    @if context.may::<calls::DescribeNamedKey>() { a href=(url("named-key", &[("name", &key.name)])) { (key.name) } } @else { (key.name) }
                }
                td { (state(key)) }
                td { (protection(key)) }
            }
        }
    };
    let fields = html! {
        (input("Name", "name", "", "Up to 64 letters, digits, dots, hyphens and underscores. A name is never reused."))
        (input("Transit key", "transit_key", "", "An existing key in Vault. Leave it empty to use only the master key."))
    };
    let controls = html! { @if context.may::<calls::CreateNamedKey>() { (dialog("Create key", "create-named-key", fields)) } };
    let content = if list.keys.is_empty() {
        empty("No named keys yet", "Clients choose a named key with SSE-KMS.")
    } else {
        table("Named keys", &["Key", "State", "Protected by"], rows)
    };
    Ok(card_with("Named keys", controls, content))
}

/// Not live, because each load scans the metadata.
pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let request = NamedKeyRequest {
        name: context.params.text("name"),
    };
    let report = context.call::<calls::DescribeNamedKey>(request).await?;
    let key = report.key.unwrap_or_default();
    let content = html! {
        (heading(&key.name, "A named key for SSE-KMS.", controls(context, &key)))
        (card("Details", facts(&[
            ("State", &state(&key)),
            ("Protected by", &protection(&key)),
            ("Created", &moment(key.created_ms)),
            ("Versions", &key.versions),
        ])))
        (card("Encrypted data", usage(&report.usage)))
        @if !key.is_default {
            (grants(context, &key))
            (card("Destruction", html! { @for sentence in &report.recovery { p { (prose(sentence)) } } }))
        }
    };
    Ok(Page::new(key.name, content))
}

fn state(key: &NamedKey) -> Html {
    match (key.state.as_str(), key.destruction_ms) {
        ("scheduled", Some(due)) => html! { (badge("bad", "to be destroyed")) " " (moment(due)) },
        ("destroyed", Some(done)) => html! { (badge("", "destroyed")) " " (moment(done)) },
        ("enabled", _) => badge("good", "enabled"),
        (other, _) => badge("warn", other),
    }
}

fn protection(key: &NamedKey) -> Html {
    html! { @if let Some(transit) = &key.transit_key { "Transit key " (name(transit)) } @else { "Master key" } }
}

fn controls(context: &ConsoleContext<'_>, key: &NamedKey) -> Html {
    let target = |action: &str| url(action, &[("name", &key.name)]);
    let is_enabled = key.state == "enabled";
    let is_disabled = key.state == "disabled";
    html! {
        @if is_enabled && context.may::<calls::RotateNamedKey>() { (action("Rotate", &target("rotate-named-key"))) }
        @if is_enabled && context.may::<calls::DisableNamedKey>() {
            (destructive("Disable", &target("disable-named-key"), "Its objects cannot be read until you enable it again."))
        }
        @if is_disabled && context.may::<calls::EnableNamedKey>() { (action("Enable", &target("enable-named-key"))) }
        @if key.state == "scheduled" && context.may::<calls::CancelKeyDestruction>() {
            (action("Cancel destruction", &target("cancel-key-destruction")))
        }
        @if (is_enabled || is_disabled) && !key.is_default {
            @if let Some(note) = context.unavailable::<calls::DestroyNamedKey>("Destroy") { (note) } @else {
                (dialog("Destroy", &target("destroy-named-key"), html! {
                    p { "All encrypted data that this page lists becomes unreadable at once, in history and snapshots too." }
                    (input("Waiting period", "wait", "30d", "From 1d to 365d. You can cancel until it ends."))
                    (input("Confirmation", "confirm", "", "Type the name of the key."))
                }))
            }
        }
    }
}

fn grants(context: &ConsoleContext<'_>, key: &NamedKey) -> Html {
    let may_grant = key.state != "destroyed" && context.may::<calls::GrantNamedKey>();
    let users = key.users.iter().map(|user| ("user", user));
    let buckets = key.buckets.iter().map(|bucket| ("bucket", bucket));
    let rows = html! {
        @for (kind, grantee) in users.chain(buckets) {
            @let target = url("grant-named-key", &[("name", &key.name), (kind, grantee), ("revoke", "on")]);
            tr {
                th scope="row" { (name(&context.with_emails(grantee))) }
                td { (kind) }
                td { @if may_grant { div.controls { (destructive("Revoke", &target, &format!("Reads and writes that rely on the grant to the {kind} {} will fail.", context.with_emails(grantee)))) } } }
            }
        }
    };
    let fields = html! {
        (input("User", "user", "", "Can use the key wherever it has access."))
        (input("Or a bucket", "bucket", "", "Every client with access to it can use the key there."))
    };
    let controls = html! { @if may_grant { (dialog("Grant", &url("grant-named-key", &[("name", &key.name)]), fields)) } };
    let content = if key.users.is_empty() && key.buckets.is_empty() {
        empty("No grants", "No S3 client can use this key.")
    } else {
        table("Grants", &["Name", "Kind", ""], rows)
    };
    card_with("Grants", controls, content)
}

fn usage(buckets: &[NamedKeyUsage]) -> Html {
    if buckets.is_empty() {
        return empty("No data", "Nothing is encrypted under this key.");
    }
    let rows = html! {
        @for usage in buckets {
            tr {
                th scope="row" { (usage.bucket) @if usage.is_deleted { " (deleted)" } }
                td.number { (bytes(usage.bytes)) }
                @for number in [usage.versions, usage.locked, usage.removed_versions, usage.uploads] { td.number { (count(number)) } }
                td.wrap { (list_or(&usage.snapshots, "none")) }
            }
        }
    };
    let titles = [
        "Bucket",
        ">Size",
        ">Versions",
        ">Locked",
        ">In history",
        ">Uploads",
        "Snapshots",
    ];
    table("Encrypted data", &titles, rows)
}
