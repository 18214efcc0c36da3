//! Schema of `logging`, `metrics` and `telemetry`.

use super::{Form, Key, key};
use crate::field::FieldType;
use crate::{ListenAddr, LogFormat, LogLevel};

section! {
    struct LoggingKeys {
        /// Minimum log level. The per-request log line is at `info`.
        pub level: LogLevel = key(Form::Choice(LogLevel::WORDS)).default("info").local().live();
        /// `json`: one object per line. `text`: human-readable.
        pub format: LogFormat = key(Form::Choice(LogFormat::WORDS)).default("json").local();
    }

    /// Logging to standard error.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LoggingConfig {}
}

section! {
    struct MetricsKeys {
        /// Serve metrics.
        enabled: Option<bool> = key(Form::Flag).default("true").local();
        /// Separate listen address for metrics and health checks, without TLS. If unset, they are served on the S3
        /// listener.
        address: Option<ListenAddr> = key(Form::Address).aliases(&["listen"]).local();
        /// URL path of the metrics endpoint.
        path: Option<String> = key(Form::Text).default("/metrics").local();
    }
}

section! {
    struct TelemetryKeys {
        /// Prometheus metrics. Equivalent to `metrics`; set each key in only one of the two sections.
        metrics: MetricsAliasKeys = key(Form::Section(MetricsAliasKeys::KEYS));
        /// Trace export over OTLP.
        tracing = key(Form::Section(TRACING)).local().no_effect("spans are not exported yet");
    }
}

section! {
    struct MetricsAliasKeys {
        /// Same as `metrics.enabled`.
        enabled: Option<bool> = key(Form::Flag).local();
        /// Same as `metrics.address`.
        listen: Option<ListenAddr> = key(Form::Address).aliases(&["address"]).local();
        /// Same as `metrics.path`.
        path: Option<String> = key(Form::Text).local();
    }
}

const TRACING: &[Key] = keys! {
    /// Export spans.
    enabled = key(Form::Flag).local();
    /// Collector address (`host:port`).
    endpoint = key(Form::Text).local();
    /// Connect without TLS.
    insecure = key(Form::Flag).local();
    /// Fraction of requests to trace.
    sample_rate = key(Form::Ratio).local();
};
