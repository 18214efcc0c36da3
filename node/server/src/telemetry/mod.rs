//! Logging, metrics and panic reporting.
//!
//! This module owns the log format and output, the metrics exporter and the request log. The metric catalogue is
//! `node_common::names`. Other modules emit their own events through `tracing` and `metrics`. Entry points:
//! [`Logs::start`], [`Metrics::install`], [`RequestLog`].
//!
//! Lines logged during a request include its ID. Logs contain no secrets: secret types do not implement
//! `Debug`, libraries are limited to warnings because their verbose output includes the data they handle, and
//! object keys appear only at `debug`.

mod current;
mod lines;
mod logs;
mod metrics;
mod panics;
mod process;
mod requests;

#[cfg(test)]
pub(crate) use current::current_request;

pub(crate) use current::{for_request, step_of_request};
pub use logs::{LogError, Logs};
pub(crate) use metrics::UPKEEP;
pub use metrics::{Metrics, MetricsError};
pub use node_common::names;
pub use panics::report_panics;
pub use requests::RequestLog;
pub(crate) use requests::answered_for_the_surface;
