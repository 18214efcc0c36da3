//! Invites a machine into the cluster, and revokes invitations.

use api_admin::proto::{InviteMachineRequest, NodeStatus, RevokeTokenRequest};
use maud::{Html, html};
use node_common::human::{moment, span};
use node_config::parse_duration;
use raft_time::{Clock, SystemClock};

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card, copyable, destructive, dialog, prose, select, table, url};
use crate::problem::Problem;

const LIFETIMES: [(&str, &str); 3] = [("1h", "1 hour"), ("24h", "1 day"), ("168h", "7 days")];

/// The button and its form, or what this node lacks to invite.
pub(crate) fn form(context: &ConsoleContext<'_>, nodes: &[NodeStatus]) -> Html {
    if let Some(note) = context.unavailable::<calls::InviteMachine>("Invite a node") {
        return note;
    }
    if !context
        .console
        .services
        .config()
        .is_ok_and(|config| can_invite(&config.lock()))
    {
        return html! { small { (prose("To invite nodes here, set the cluster up with `holdfast init`.")) } };
    }
    let mut places = vec![("", "No node: add a machine")];
    for node in nodes.iter().filter(|node| !node.reachable) {
        places.push((node.name.as_str(), node.name.as_str()));
    }
    let fields = html! {
        p { "You get a command that joins one machine to this cluster." }
        @if places.len() > 1 { (select("It replaces", "replace", "", &places)) }
        (select("Valid for", "lifetime", "1h", &LIFETIMES))
    };
    dialog("Invite a node", "invite-node", fields)
}

fn can_invite(config: &node_config::Config) -> bool {
    let has_ca_key = config
        .node
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.ca_key_file.is_some());
    has_ca_key && config.cluster.file.is_managed()
}

/// The open invitations in this node's state, which needs no leader.
pub(crate) async fn list(context: &ConsoleContext<'_>) -> Result<Html, Problem> {
    if !context.may::<calls::ListTokens>() {
        return Ok(html! {});
    }
    let mut tokens = context.call::<calls::ListTokens>(()).await?;
    tokens.retain(|(_, token)| token.uses > 0 && token.expires > SystemClock.now());
    if tokens.is_empty() {
        return Ok(html! {});
    }
    let rows = html! {
        @for (id, token) in &tokens {
            @let id = id.to_string();
            tr {
                th scope="row" { code { (id) } }
                td { (token.name.as_ref().map_or("Any", |node| node.as_str())) }
                td { (moment(token.expires.0)) }
                td { @if context.may::<calls::RevokeToken>() { div.controls {
                    (destructive("Revoke", &url("revoke-invitation", &[("id", &id)]), "No machine can join with it any more."))
                } } }
            }
        }
    };
    let title = "Invitations and join tokens";
    Ok(card(title, table(title, &["Id", "Node", "Expires", ""], rows)))
}

pub(crate) async fn invite(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let lifetime = context
        .params
        .parsed("lifetime", parse_duration)?
        .unwrap_or_default();
    let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
    let request = InviteMachineRequest {
        replace: context.params.optional("replace"),
        lifetime_ms,
    };
    let invitation = context.call::<calls::InviteMachine>(request).await?;
    Ok(Done::details(html! {
        h2 { "Join the new machine" }
        p { "Install Holdfast there, and run both commands as root within " (span(lifetime_ms)) "." }
        (copyable("Join", &invitation.command))
        (copyable("Start", "systemctl start holdfast"))
        p.hint { "Keep the first one secret: it fetches the cluster's keys. It works once and is not shown again." }
    }))
}

pub(crate) async fn revoke(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let id = context.params.text("id");
    context
        .call::<calls::RevokeToken>(RevokeTokenRequest { id })
        .await?;
    Ok(Done::message("Invitation revoked."))
}
