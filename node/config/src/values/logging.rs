//! Log levels and formats.

/// Severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// The most verbose level.
    Trace,
    /// Details for debugging.
    Debug,
    /// Requests and state changes.
    Info,
    /// Conditions that need an operator's attention.
    Warn,
    /// Failures.
    Error,
}

/// Format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}
