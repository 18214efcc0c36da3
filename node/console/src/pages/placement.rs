//! Chooses the backends for all objects, through the call of `holdfast admin backends use`.
//!
//! Only the preview has the button that applies a choice, so data never moves before its cost was shown.

use api_admin::proto::{Backend, BackendSelection, BackendState, MovePreview, SelectedBackends};
use http::StatusCode;
use maud::{Html, html};
use node_cluster::warnings;
use node_common::human::{bytes, money};
use node_config::ClusterSettings;
use raft_types::records::StorageClass;

use crate::backend_forms::NEW_KIT;
use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{checkbox, count, hidden, input, notice, prose, radios, table, when};
use crate::params::{Params, digest};
use crate::problem::Problem;
use crate::problem::terms::translate;

const LABEL: &str = "Choose backends";
/// Precedes a backend's name in the name of its checkbox.
const TICKED: &str = "use-";
const SCOPES: [(&str, &str, &str); 2] = [
    (
        "all",
        "All backends",
        "Also the disks of machines that join later.",
    ),
    (
        "some",
        "Only some",
        "The others keep only keyrings and metadata backups.",
    ),
];

/// A part of the service's remedy, and the remedy in the console.
const REMEDIES: [(&str, &str); 3] = [
    (
        "--replication-factor",
        "tick more backends, or enter fewer replicas",
    ),
    (
        "--quota",
        "raise a quota with the backend's Edit button, or tick another backend",
    ),
    (
        "--price",
        "enter its prices per GiB stored and read with each backend's Edit button",
    ),
];

/// The backends that the class `STANDARD` is limited to, if any, and its replication factor.
fn standard(settings: &ClusterSettings) -> (Option<Vec<&str>>, u32) {
    let class = settings.classes.defined.get(&StorageClass::Standard);
    let names = class.and_then(|class| class.backends.as_ref());
    let factor = class.and_then(|class| class.factor);
    (
        names.map(|names| names.iter().map(|name| name.as_str()).collect()),
        factor.unwrap_or(settings.replication.factor),
    )
}

pub(super) fn card(context: &ConsoleContext<'_>, backends: &[Backend], settings: &ClusterSettings) -> Html {
    let (limit, factor) = standard(settings);
    let offsite = settings.offsite.as_ref().map(|name| name.as_str());
    let active = backends
        .iter()
        .filter(|backend| backend.state() == BackendState::Active);
    let choices: Vec<&str> = active
        .map(|backend| backend.name.as_str())
        .filter(|name| offsite != Some(*name))
        .collect();
    let is_used = |name: &str| limit.as_ref().is_none_or(|names| names.contains(&name));
    let used: Vec<&str> = choices.iter().copied().filter(|name| is_used(name)).collect();
    let is_cheapest = settings.routing.name() == "cheapest";
    let fields = html! {
        (radios("Store objects on", "scope", if limit.is_some() { "some" } else { "all" }, &SCOPES))
        (when("scope", &["some"], html! {
            fieldset name="backends" { legend { "Backends" } @for name in &choices { (checkbox(name, &format!("{TICKED}{name}"), is_used(name))) } }
        }))
        (input("Replicas of each object", "factor", "", &format!("Optional. It is now {factor}.")))
        @if !is_cheapest && !settings.unit_priced.is_empty() {
            (checkbox("Keep one replica where downloads cost least, and the others where storage does", "cheapest", false))
        }
    };
    let control = context
        .unavailable::<calls::UseBackends>(LABEL)
        .unwrap_or_else(|| dialog(fields));
    let is_demo = context
        .console
        .services
        .config()
        .is_ok_and(|config| config.lock().cluster.file.is_demo);
    html! {
        section.card id="placement" {
            header.heading { h2 { "Where objects are stored" } div.controls { (control) } }
            dl {
                dt { "Backends" } dd { @if limit.is_none() { "All: " } (used.join(", ")) }
                dt { "Replication factor" } dd { (factor) }
                @if let Some(name) = offsite { dt { "Off-site copy" } dd { (name) } }
            }
            @if limit.is_none() {
                p.hint {
                    @if is_demo { "The demo's own backends are folders on this machine. " }
                    "To store objects only at providers, add them as backends, and then choose them here."
                }
            }
        }
    }
}

/// Preview is a submit button, so that Enter shows the preview first.
fn dialog(fields: Html) -> Html {
    html! {
        button type="button" data-opens { (LABEL) }
        dialog aria-label=(LABEL) {
            form method="post" action="use-backends" {
                h2 { (LABEL) }
                (fields)
                div.result role="status" {}
                p.error role="alert" {}
                footer { button type="button" data-closes { "Cancel" } button data-previews="preview-backends" { "Preview" } }
            }
        }
    }
}

fn selection(form: &Params) -> Result<BackendSelection, Problem> {
    let all = form.get("scope") == "all";
    let ticked = form.names().filter_map(|name| name.strip_prefix(TICKED));
    let mut backends: Vec<String> = ticked.filter(|_| !all).map(str::to_owned).collect();
    backends.sort();
    if !all && backends.is_empty() {
        return Err(Problem::field("backends", "tick at least one backend."));
    }
    let parse = |text: &str| {
        text.parse::<u32>()
            .ok()
            .filter(|factor| *factor > 0)
            .ok_or("enter a whole number, at least 1.")
    };
    Ok(BackendSelection {
        backends,
        all,
        replication_factor: form.parsed("factor", parse)?,
        cheapest: form.has("cheapest"),
        dry_run: false,
    })
}

/// What a preview depends on: the choice, and the placement that it replaces.
fn previewed(context: &ConsoleContext<'_>, selection: &BackendSelection) -> Result<String, Problem> {
    let (_, settings) = context.console.services.settings()?;
    Ok(format!("{selection:?} {:?}", standard(&settings)))
}

async fn select(
    context: &ConsoleContext<'_>,
    selection: BackendSelection,
) -> Result<SelectedBackends, Problem> {
    context
        .call::<calls::UseBackends>(selection)
        .await
        .map_err(reword)
}

fn reword(problem: Problem) -> Problem {
    let Some((cause, remedy)) = problem.message.split_once("; ") else {
        return problem;
    };
    match REMEDIES.into_iter().find(|(flag, _)| remedy.contains(flag)) {
        Some((_, remedy)) => Problem::new(problem.status, format!("{cause}; {remedy}.")),
        None => problem,
    }
}

pub(crate) async fn preview(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::UseBackends>()?;
    let mut selection = selection(&context.params)?;
    let seen = digest(previewed(context, &selection)?);
    selection.dry_run = true;
    // Collected here, so that they appear above the button.
    let (selected, mut notes) = warnings::collect(Box::pin(select(context, selection))).await;
    let selected = selected?;
    notes.extend(
        selected
            .preview
            .iter()
            .flat_map(|preview| preview.warnings.clone()),
    );
    if !selected.still_on_disks.is_empty() {
        notes.push(format!(
            "These still use the nodes' disks: {}.",
            selected.still_on_disks.join(", ")
        ));
    }
    Ok(Done::details(html! {
        (outcome(&selected))
        @if selected.raises_factor {
            p { "The factor rises from 1 to 2, so that objects survive the loss of a backend. To keep it, enter 1 above." }
        }
        @if let Some(preview) = &selected.preview { (moves(preview)) }
        @for note in &notes { (notice("warn", "Warning", prose(&translate(note)))) }
        (hidden("seen", &seen))
        div { button.primary { "Use these backends" } }
    }))
}

pub(crate) async fn apply(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::UseBackends>()?;
    let selection = selection(&context.params)?;
    if context
        .params
        .seen()
        .check(previewed(context, &selection)?)
        .is_err()
    {
        let why = "Your choice or the cluster's placement has changed since the preview, so nothing was saved. Preview it again.";
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let selected = select(context, selection).await?;
    Ok(Done::details(html! {
        h2 { "Backends chosen" }
        (outcome(&selected))
        p { "Stored objects move in the background. The card of each backend shows what it holds." }
        p { (prose(NEW_KIT)) }
    }))
}

fn outcome(selected: &SelectedBackends) -> Html {
    html! { p { "Objects go to " (selected.backends.join(", ")) ", with replication factor " (selected.replication_factor) "." } }
}

fn moves(preview: &MovePreview) -> Html {
    let Some((before, after)) = preview.survivable_before.zip(preview.survivable_after) else {
        return html! { p { "No stored data moves." } };
    };
    let cost = |cost: Option<f64>| cost.map_or_else(|| "–".to_owned(), |cost| money(cost, &preview.currency));
    let titles = [
        "Backend",
        ">Now",
        ">After",
        ">Requests",
        ">Egress",
        ">One-off cost",
        ">Monthly now",
        ">Monthly after",
    ];
    let rows = html! {
        @for backend in &preview.backends {
            tr {
                th scope="row" { (backend.name) }
                td.number { (bytes(backend.bytes_before)) }
                td.number { (bytes(backend.bytes_after)) }
                td.number { (count(backend.requests)) }
                td.number { (bytes(backend.egress_bytes)) }
                @for amount in [backend.one_off_cost, backend.monthly_cost_before, backend.monthly_cost_after] {
                    td.number { (cost(amount)) }
                }
            }
        }
    };
    html! {
        (table("What moves", &titles, rows))
        p {
            "Objects and parts to move: " (count(preview.moved_blobs)) ". "
            "Failure domains that they can lose: " (before) " now, " (after) " afterwards."
            @if preview.estimated { " Estimated from a sample of " (count(preview.examined_blobs)) "." }
        }
    }
}
