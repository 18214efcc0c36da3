//! The cluster settings, and how the nodes' files differ from them.

use api_admin::proto::{GetSettingsRequest, GetStatusRequest};
use maud::html;
use node_common::human::{moment, printable};

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, card, empty, heading, name, prose, table};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let settings = context.call::<calls::GetSettings>(GetSettingsRequest {}).await?;
    let status = Box::pin(context.call::<calls::GetStatus>(GetStatusRequest {})).await?;
    let value = |value: &Option<String>| name(value.as_deref().unwrap_or("not set"));
    let rows = html! {
        @for node in &status.nodes { @if let Some(report) = &node.report {
            @for drift in &report.drift {
                tr { th scope="row" { (node.name) } td { code { (drift.key) } } td.wrap { (value(&drift.before)) } td.wrap { (value(&drift.after)) } }
            }
            @for key in &report.awaiting_restart {
                tr { th scope="row" { (node.name) } td { code { (key) } } td colspan="2" { "Takes effect when this node restarts" } }
            }
        } }
    };
    let content = html! {
        (heading("Settings", format!("Revision {}, applied on {} through {}", settings.revision, moment(settings.taken_ms), settings.taken_by), html! {}))
        (card("Drift", html! {
            @if crate::html::is_blank(&rows) { (empty("No drift", "Every node's configuration file matches the cluster settings.")) } @else {
                (table("Drift", &["Node", "Key", "In the cluster", "In its file"], rows))
                footer { small { (prose("The cluster's value is in effect. Correct the file and reload, or use `holdfast admin cluster settings apply`.")) } }
            }
        }))
        (card("Cluster settings", html! { p { "Values that differ from the defaults. Secrets are left out." } pre tabindex="0" { (printable(&settings.yaml)) } }))
    };
    Ok(Page::new("Settings", content))
}
