//! The issuers and roles of single sign-on.

use maud::{Html, html};
use node_common::human::span;
use node_config::{AllowedBuckets, BucketCreation, IssuerSettings, RoleSettings};
use node_identity::grants::oidc_settings;
use raft_types::records::AdminRole;

use super::groups;
use crate::bucket_settings::PublicBuckets;
use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, badge, card, empty, heading, name, prose, table};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.require::<calls::GetSignOn>()?;
    let policy = context.console.state(false).await?.1;
    let settings = oidc_settings(&*policy).cloned().unwrap_or_default();
    let names = settings.roles.iter().flat_map(buckets).collect();
    let public = PublicBuckets::named(context, names).await;
    let issuers = if settings.issuers.is_empty() {
        empty(
            "No issuers yet",
            prose("Trust an identity provider with `holdfast admin access issuers add`."),
        )
    } else {
        let rows = html! { @for issuer in &settings.issuers { (issuer_row(issuer)) } };
        table(
            "Issuers",
            &["Issuer", "Status", "URL", "Audiences", "Console client"],
            rows,
        )
    };
    let roles = if settings.roles.is_empty() {
        empty(
            "No roles yet",
            prose("Map claims to rights with `holdfast admin access roles add`."),
        )
    } else {
        let rows = html! { @for role in &settings.roles { (role_row(role, &public)) } };
        html! {
            (table("Roles", &["Role", "Status", "Issuer", "Claims", "Buckets", "Admin role", "Longest session"], rows))
            footer { small { (prose("End a role's sessions with `holdfast admin access roles revoke NAME`.")) } }
        }
    };
    let content = html! {
        (heading("Sign-on", "People and workloads get the roles that their claims match. No match means no access.", html! {}))
        (card("Issuers", issuers))
        (card("Roles", roles))
    };
    Ok(Page::new("Sign-on", content))
}

fn issuer_row(issuer: &IssuerSettings) -> Html {
    html! {
        tr {
            th scope="row" { (name(&issuer.name)) }
            td { @if issuer.disabled { (badge("warn", "Disabled")) } @else { (badge("good", "Enabled")) } }
            td.wrap { (name(&issuer.url)) }
            td.wrap { (name(&issuer.audiences.join(", "))) }
            td.wrap { (name(issuer.client_id.as_deref().unwrap_or("none"))) }
        }
    }
}

fn role_row(role: &RoleSettings, public: &PublicBuckets) -> Html {
    let status = match (role.disabled, role.stamp) {
        (true, _) => badge("warn", "Disabled"),
        (false, None) => badge("warn", "Issuer disabled"),
        (false, Some(_)) => badge("good", "Enabled"),
    };
    html! {
        tr {
            th scope="row" { (name(&role.name)) }
            td { (status) }
            td { (name(&role.issuer)) }
            td.wrap { div { @for condition in &role.conditions {
                div { code { (name(&condition.claim)) } " is " (name(&condition.values.join(" or "))) }
            } } }
            td.wrap { (rights(role, public)) }
            td { (role.admin_role.map_or("none", AdminRole::name)) }
            td { (span(role.max_session.as_millis() as u64)) }
        }
    }
}

/// Empty if the role is granted all buckets, or none.
fn buckets(role: &RoleSettings) -> Vec<String> {
    match &role.allowed {
        AllowedBuckets::All => Vec::new(),
        AllowedBuckets::Named(names) => names.iter().map(ToString::to_string).collect(),
    }
}

fn rights(role: &RoleSettings, public: &PublicBuckets) -> Html {
    let has_all = matches!(role.allowed, AllowedBuckets::All);
    let actions: Vec<_> = role.scope.actions.iter().map(|action| action.name()).collect();
    html! {
        div {
            @if has_all { "all" } @else { (public.list_or(&buckets(role), "own only")) }
            @if !role.groups.is_empty() { br; small { "And those of the groups " @for (index, group) in role.groups.iter().enumerate() { @if index > 0 { ", " } (groups::link("group", group)) } } }
            @if !actions.is_empty() { br; small { "Only " (actions.join(", ")) } }
            @if !role.scope.scopes.is_empty() { br; small { "Only in " (name(&role.scope.scopes.join(", "))) } }
            @if role.creation == BucketCreation::Allowed { br; small { "May create buckets" } }
        }
    }
}
