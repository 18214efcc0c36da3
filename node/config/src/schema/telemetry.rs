//! Schema of `logging`, `metrics` and `telemetry`.

use super::{Form, key};
use crate::schema::field::FieldType;
use crate::{ListenAddr, LogFormat, LogLevel};

section! {
    struct LoggingKeys {
        /// Minimum log level. The per-request log line is at `info`.
        pub level: LogLevel = key(Form::Choice(LogLevel::WORDS)).default("info").local().live();
        /// `json`: one object per line. `text` or `console`: human-readable.
        pub format: LogFormat = key(Form::Choice(LogFormat::WORDS)).default("json").local();
        /// Include object keys in the access log and in traces.
        object_keys: bool = key(Form::Flag).default("true").local();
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
        /// Labels to fill in on the per-client metrics: `bucket`, `user` or both.
        labels: Option<Vec<String>> = key(Form::Texts).local();
        /// How many combinations of bucket and user get their own series. The rest share the value `(other)`.
        max_label_sets: usize = key(Form::Count(1, 10_000)).default("100").local();
    }
}

section! {
    struct TelemetryKeys {
        /// Prometheus metrics. Equivalent to `metrics`; set each key in only one of the two sections.
        metrics: MetricsAliasKeys = key(Form::Section(MetricsAliasKeys::KEYS));
        /// Trace export over OTLP. The standard `OTEL_*` variables apply where a key is unset.
        tracing: TracingKeys = key(Form::Section(TracingKeys::KEYS)).local();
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
        /// Serve Go profiles.
        pprof = key(Form::Any).no_effect("Holdfast has no Go runtime");
        /// Fail to start if `listen` cannot be bound.
        require_listener = key(Form::Any).no_effect("an address that cannot be bound is always an error");
        /// How often s3-orchestrator computes its gauges.
        fleet_interval = key(Form::Any).no_effect("the refresh of gauges is not configurable");
    }
}

section! {
    struct TracingKeys {
        /// Export spans. If unset, spans are exported if an `OTEL_EXPORTER_OTLP_*ENDPOINT` variable is set.
        pub enabled: Option<bool> = key(Form::Flag).local();
        /// Collector address: `host:port` or a URL.
        pub endpoint: Option<String> = key(Form::Url).local();
        /// Use HTTP with protobuf bodies instead of gRPC.
        pub http: Option<bool> = key(Form::Flag).local();
        /// Connect to a `host:port` endpoint without TLS.
        pub insecure: Option<bool> = key(Form::Flag).local();
        /// Fraction of requests and job steps to trace; all by default. A caller's `traceparent` overrides it.
        pub sample_rate: Option<f64> = key(Form::Ratio).local();
    }

    /// Trace export.
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct TracingConfig {}
}

impl LogLevel {
    /// The level with this name, in any letter case.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Trace, Self::Debug, Self::Info, Self::Warn, Self::Error]
            .into_iter()
            .find(|level| level.name().eq_ignore_ascii_case(name))
    }

    /// The name used in configuration files.
    pub fn name(self) -> &'static str {
        <Self as FieldType>::WORDS[self as usize]
    }
}
