//! Schema of `logging`, `metrics` and `telemetry`.

use super::{Form, Key};

pub(super) const LOGGING: &[Key] = &[
    Key::new(
        "level",
        Form::Choice(&["trace", "debug", "info", "warn", "error"]),
        "Minimum log level. The per-request log line is at `info`.",
    )
    .default("info")
    .local()
    .live(),
    Key::new(
        "format",
        Form::Choice(&["json", "text"]),
        "`json`: one object per line. `text`: human-readable.",
    )
    .default("json")
    .local(),
];

pub(super) const METRICS: &[Key] = &[
    Key::new("enabled", Form::Flag, "Serve metrics.")
        .default("true")
        .local(),
    Key::new(
        "address",
        Form::Address,
        "Separate listen address for metrics and health checks, without TLS. If unset, they are served on the S3 listener.",
    )
    .aliases(&["listen"])
    .local(),
    Key::new("path", Form::Text, "URL path of the metrics endpoint.")
        .default("/metrics")
        .local(),
];

pub(super) const TELEMETRY: &[Key] = &[
    Key::new(
        "metrics",
        Form::Section(METRICS_AGAIN),
        "Prometheus metrics. Equivalent to `metrics`; set each key in only one of the two sections.",
    ),
    Key::new("tracing", Form::Section(TRACING), "Trace export over OTLP.")
        .local()
        .no_effect("spans are not exported yet"),
];

const METRICS_AGAIN: &[Key] = &[
    Key::new("enabled", Form::Flag, "Same as `metrics.enabled`.").local(),
    Key::new("listen", Form::Address, "Same as `metrics.address`.")
        .aliases(&["address"])
        .local(),
    Key::new("path", Form::Text, "Same as `metrics.path`.").local(),
];

const TRACING: &[Key] = &[
    Key::new("enabled", Form::Flag, "Export spans.").local(),
    Key::new("endpoint", Form::Text, "Collector address (`host:port`).").local(),
    Key::new("insecure", Form::Flag, "Connect without TLS.").local(),
    Key::new("sample_rate", Form::Ratio, "Fraction of requests to trace.").local(),
];
