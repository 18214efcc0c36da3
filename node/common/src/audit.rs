//! The audit log: log lines with the field `audit`, which names the event.

/// The target of audit lines. They are written at every log level.
pub const TARGET: &str = "holdfast::audit";

/// Logs and counts an audit event: `audit!(INFO, "admin.job", %admin, "message")`.
#[macro_export]
macro_rules! audit {
    ($level:ident, $event:literal, $($line:tt)+) => {{
        $crate::audit::count($event);
        tracing::event!(target: $crate::audit::TARGET, tracing::Level::$level, audit = $event, $($line)+);
    }};
}

/// Counts an audit event.
pub fn count(event: &'static str) {
    metrics::counter!(crate::names::AUDIT_EVENTS, "event" => event).increment(1);
}
