//! Logs, traces, metrics and panic reporting.
//!
//! This module owns the log format and output, the exporters and the access log. The metric catalogue is
//! `node_common::names`. Other modules emit their own events through `tracing`, `raft_trace` and `metrics`. Entry
//! points: [`Logs::with_traces`], [`Metrics::install`], [`RequestLog`].
//!
//! Lines logged during a request include its ID, and its trace ID if it is sampled. Logs contain no secrets: secret
//! types do not implement `Debug`, and libraries are limited to warnings because their verbose output includes the
//! data they handle.

mod clients;
mod current;
mod json;
mod lines;
mod logs;
mod metrics;
mod panics;
mod process;
mod recent;
mod requests;
mod trace_export;
mod trace_settings;

#[cfg(test)]
pub(crate) use current::current_request;

pub(crate) use current::{for_request, step_of_request};
pub use logs::{LogError, Logs, log_level, set_log_level};
pub(crate) use metrics::UPKEEP;
pub use metrics::{Metrics, MetricsError, rendered_metrics};
pub use panics::{has_panicked, report_panics};
pub use recent::recent_lines;
pub use requests::RequestLog;
pub(crate) use requests::{answered_for_the_surface, request_span};
