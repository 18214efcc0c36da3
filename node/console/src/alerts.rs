//! The card and the forms that set up alerts. A stored URL is never sent to the browser.

use api_admin::proto::{
    AlertSetup, GetAlertsRequest, RemoveAlertsRequest, SetAlertsRequest, TestAlertsRequest,
};
use maud::{Html, html};
use node_common::alerts::AlertFormat;

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{action, card_with, checkbox, destructive, dialog, empty, facts, input, name, select, url};
use crate::params::digest;
use crate::problem::Problem;

/// `revision` is that of the cluster settings, because the page cannot name the URLs that a form replaces.
pub(crate) async fn card(context: &ConsoleContext<'_>, revision: u64) -> Result<Html, Problem> {
    let setup = context.call::<calls::GetAlerts>(GetAlertsRequest {}).await?;
    let is_on = setup.address.is_some();
    let label = if is_on { "Change alerts" } else { "Set up alerts" };
    let controls = html! {
        @if is_on && context.may::<calls::TestAlerts>() { (action("Send a test", "test-alerts")) }
        @if let Some(note) = context.unavailable::<calls::SetAlerts>(label) { (note) } @else if context.may::<calls::SetAlerts>() {
            (dialog(label, &url("set-alerts", &[("seen", &digest(revision.to_string()))]), fields(&setup)))
            @if is_on { (destructive("Turn off", "remove-alerts", "Problems are no longer announced, and the heartbeat stops.")) }
        }
    };
    let content = if is_on {
        summary(&setup)
    } else {
        empty(
            "No alerts",
            "Get a message in Slack, Mattermost, Discord or ntfy when a problem has lasted a minute.",
        )
    };
    Ok(card_with("Alerts", controls, content))
}

fn fields(setup: &AlertSetup) -> Html {
    let hint = |address: Option<&str>, purpose: &str| match address {
        Some(address) => format!("Leave it empty to keep the URL at {address}."),
        None => purpose.to_owned(),
    };
    let url_hint = hint(
        setup.address.as_deref(),
        "It gets a test message, and is saved if that is delivered.",
    );
    let heartbeat_hint = hint(
        setup.heartbeat_address.as_deref(),
        "Optional. It is called every minute, so that healthchecks.io or Uptime Kuma notices a dead cluster.",
    );
    let mut formats = vec![("", "Keep, or guess from a new URL")];
    formats.extend(AlertFormat::NAMES.map(|format| (format, format)));
    html! {
        (input("Webhook URL", "url", "", &url_hint))
        (select("Format", "format", "", &formats))
        (input("Heartbeat URL", "heartbeat", "", &heartbeat_hint))
        @if setup.heartbeat_address.is_some() { (checkbox("Stop the heartbeat", "no-heartbeat", false)) }
    }
}

fn summary(setup: &AlertSetup) -> Html {
    let heartbeat = setup
        .heartbeat_address
        .as_deref()
        .unwrap_or("Not set, so a dead cluster goes unnoticed");
    facts(&[
        ("Webhook", &name(setup.address())),
        ("Format", &name(setup.format())),
        ("Heartbeat", &name(heartbeat)),
    ])
}

pub(crate) async fn set(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let request = SetAlertsRequest {
        url: form.optional("url"),
        format: form.optional("format"),
        heartbeat_url: form
            .optional("heartbeat")
            .or_else(|| form.has("no-heartbeat").then(String::new)),
    };
    Ok(tested(
        "Alerts saved",
        &context.call::<calls::SetAlerts>(request).await?,
    ))
}

pub(crate) async fn test(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let setup = context.call::<calls::TestAlerts>(TestAlertsRequest {}).await?;
    Ok(tested("Test sent", &setup))
}

pub(crate) async fn remove(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context
        .call::<calls::RemoveAlerts>(RemoveAlertsRequest {})
        .await?;
    Ok(Done::message("Alerts are off."))
}

fn tested(title: &str, setup: &AlertSetup) -> Done {
    Done::details(html! {
        h2 { (title) }
        p { "A test message was sent to " (name(setup.address())) ". Check that it has arrived." }
        @if let Some(response) = &setup.heartbeat_response {
            p { "The heartbeat's service responded with “" (name(response)) "”." }
        }
    })
}
