//! The recent log lines and audit events of the node that serves the page.

use api_admin::proto::{GetLogLevelRequest, ListLogLinesRequest, LogLine};
use maud::{Html, html};
use node_common::human::moment;
use serde_json::{Map, Value};

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, badge, dialog, empty, heading, name, select, table, url};
use crate::params::digest;
use crate::problem::Problem;

const KINDS: [(&str, &str); 3] = [
    ("events", "Events"),
    ("audit", "Audit"),
    ("requests", "S3 requests"),
];
const LEVELS: [(&str, &str); 5] = [
    ("trace", "Trace"),
    ("debug", "Debug"),
    ("info", "Info"),
    ("warn", "Warning"),
    ("error", "Error"),
];

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let params = &context.params;
    let kind = params.optional("kind").unwrap_or_else(|| "events".to_owned());
    let filter = ListLogLinesRequest {
        kind: kind.clone(),
        level: params.optional("level"),
        contains: params.text("text"),
    };
    let lines = context.call::<calls::ListLogLines>(filter).await?.lines;
    let level = context
        .call::<calls::GetLogLevel>(GetLogLevelRequest {})
        .await?
        .level;
    let node = &context.console.stores.parts().metadata.handle().identity().name;
    let change = dialog(
        "Change log level",
        &url("log-level", &[("seen", &digest(&level))]),
        select(
            "Until this node's next reload or restart",
            "level",
            &level,
            &LEVELS,
        ),
    );
    let content = html! {
        (heading("Logs", format!("The newest lines of {node}, which logs at level {level}. Each node keeps its own."), change))
        section.card {
            form.filters action="logs" role="search" {
                (select("Log", "kind", &kind, &KINDS))
                (select("Least level", "level", params.get("level"), &LEVELS))
                label.wide { "Containing" input name="text" type="search" value=(params.get("text")); }
                button { "Filter" }
            }
            @if lines.is_empty() { (empty("No matching lines", "Widen the filter, or lower the log level.")) } @else {
                (table("Log lines", &["Time", "Level", "Line"], html! { @for line in &lines { (row(line)) } }))
            }
        }
    };
    Ok(Page::new("Logs", content).live())
}

fn row(LogLine { at_ms, level, line }: &LogLine) -> Html {
    let tone = match level.as_str() {
        "error" => "bad",
        "warn" => "warn",
        _ => "",
    };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    html! {
        tr {
            td { (moment(*at_ms)) }
            td { (badge(tone, level)) }
            td.wrap.log {
                @if let Ok(fields) = serde_json::from_str::<Map<String, Value>>(line) {
                    (name(&fields.get("message").map(text).unwrap_or_default()))
                    @for (field, value) in fields.iter().filter(|(field, _)| !["message", "level", "timestamp", "target"].contains(&field.as_str())) {
                        " " small { (field) "=" (name(&text(value))) }
                    }
                } @else {
                    (name(line.split_once(&level.to_uppercase()).map_or(line.as_str(), |(_, rest)| rest.trim_start())))
                }
            }
        }
    }
}
