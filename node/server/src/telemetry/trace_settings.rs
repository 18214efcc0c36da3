//! Combines `telemetry.tracing` with the standard `OTEL_*` variables. The file wins.

use std::path::PathBuf;

use http::Uri;
use node_config::TracingConfig;
use raft_trace::Sampler;

/// Where spans go, and which. The exporter reads headers and compression from the environment itself.
#[derive(Debug, PartialEq)]
pub(super) struct TraceSettings {
    pub(super) url: Uri,
    pub(super) is_http: bool,
    pub(super) sampler: Sampler,
    /// The CA certificates, if not the system's.
    pub(super) ca_file: Option<PathBuf>,
}

impl TraceSettings {
    /// Returns `None` if tracing is off. Errors do not repeat an endpoint, which may hold a password.
    pub(super) fn resolve(
        config: &TracingConfig,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, &'static str> {
        let otel = |name: &str| variable(&format!("OTEL_{name}")).filter(|value| !value.is_empty());
        let otlp = |name: &str| {
            otel(&format!("EXPORTER_OTLP_TRACES_{name}")).or_else(|| otel(&format!("EXPORTER_OTLP_{name}")))
        };
        let is = |value: Option<String>, word| value.is_some_and(|value| value.eq_ignore_ascii_case(word));
        let is_disabled = is(otel("SDK_DISABLED"), "true") || is(otel("TRACES_EXPORTER"), "none");
        if !config
            .enabled
            .unwrap_or(otlp("ENDPOINT").is_some() && !is_disabled)
        {
            return Ok(None);
        }
        let from_file = config.endpoint.clone().filter(|endpoint| !endpoint.is_empty());
        let protocol = otlp("PROTOCOL").map(|protocol| protocol.to_ascii_lowercase());
        let is_http = match (config.http, protocol.as_deref()) {
            (Some(is_http), _) => is_http,
            (None, None) => from_file.is_none(),
            (None, Some("grpc")) => false,
            (None, Some("http/protobuf")) => true,
            (None, Some(_)) => return Err("OTEL_EXPORTER_OTLP_PROTOCOL must be grpc or http/protobuf"),
        };
        let is_complete = from_file.is_none() && otel("EXPORTER_OTLP_TRACES_ENDPOINT").is_some();
        let mut url = from_file
            .or_else(|| otlp("ENDPOINT"))
            .ok_or("set telemetry.tracing.endpoint")?;
        if !url.contains("://") {
            let is_insecure = config.insecure.unwrap_or(is(otlp("INSECURE"), "true"));
            url.insert_str(0, if is_insecure { "http://" } else { "https://" });
        }
        if is_http && !is_complete && !url.ends_with("/v1/traces") {
            url = format!("{}/v1/traces", url.trim_end_matches('/'));
        }
        let is_usable = |url: &Uri| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url
                    .authority()
                    .is_some_and(|authority| !authority.as_str().contains('@'))
        };
        let url = url.parse().ok().filter(is_usable);
        let mut sampler = sampler(otel("TRACES_SAMPLER"), otel("TRACES_SAMPLER_ARG"))?;
        sampler.ratio = config.sample_rate.unwrap_or(sampler.ratio);
        Ok(Some(Self {
            url: url.ok_or("the endpoint must be host:port or an http or https URL without credentials")?,
            is_http,
            sampler,
            ca_file: otlp("CERTIFICATE").map(PathBuf::from),
        }))
    }
}

fn sampler(name: Option<String>, argument: Option<String>) -> Result<Sampler, &'static str> {
    let name = name.map(|name| name.to_ascii_lowercase());
    let name = name.as_deref().unwrap_or("parentbased_always_on");
    let root = name.strip_prefix("parentbased_");
    let ratio = match root.unwrap_or(name) {
        "always_on" => 1.0,
        "always_off" => 0.0,
        "traceidratio" => {
            let ratio = argument.map_or(Some(1.0), |ratio| ratio.parse().ok());
            let ratio = ratio.filter(|ratio| (0.0..=1.0).contains(ratio));
            ratio.ok_or("OTEL_TRACES_SAMPLER_ARG must be a number from 0 to 1")?
        }
        _ => {
            return Err(
                "OTEL_TRACES_SAMPLER must be always_on, always_off or traceidratio, optionally after parentbased_",
            );
        }
    };
    Ok(Sampler {
        ratio,
        follows_parent: root.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(endpoint: Option<&str>, variables: &str) -> String {
        let mut config = TracingConfig::default();
        (config.enabled, config.endpoint) = (endpoint.map(|_| true), endpoint.map(str::to_owned));
        let variable = |name: &str| {
            let name = format!("{}=", name.replace("OTEL_", "").replace("EXPORTER_OTLP_", ""));
            variables
                .split(' ')
                .find_map(|pair| pair.strip_prefix(&name).map(str::to_owned))
        };
        match TraceSettings::resolve(&config, variable) {
            Ok(Some(found)) => format!("{} http={} {}", found.url, found.is_http, found.sampler.ratio),
            Ok(None) => "off".to_owned(),
            Err(why) => why.to_owned(),
        }
    }

    #[test]
    fn file_and_variables_combine() {
        for (endpoint, variables, expected) in [
            (None, "", "off"),
            (None, "ENDPOINT=http://c SDK_DISABLED=TRUE", "off"),
            (
                None,
                "ENDPOINT=http://c:4318/otlp/",
                "http://c:4318/otlp/v1/traces http=true 1",
            ),
            (
                None,
                "ENDPOINT=http://c TRACES_ENDPOINT=http://d/x",
                "http://d/x http=true 1",
            ),
            (
                None,
                "ENDPOINT=c:4317 PROTOCOL=grpc INSECURE=true",
                "http://c:4317/ http=false 1",
            ),
            (
                Some("t:4317"),
                "ENDPOINT=http://c",
                "https://t:4317/ http=false 1",
            ),
            (
                Some("t:1"),
                "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=0.25",
                "https://t:1/ http=false 0.25",
            ),
            (
                Some("t:1"),
                "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=NaN",
                "OTEL_TRACES_SAMPLER_ARG must",
            ),
            (
                Some("t:1"),
                "PROTOCOL=http/json",
                "OTEL_EXPORTER_OTLP_PROTOCOL must",
            ),
            (
                None,
                "ENDPOINT=http://c PROTOCOL=GRPC TRACES_SAMPLER=ALWAYS_ON",
                "http://c/ http=false 1",
            ),
            (Some("https://user:secret@t"), "", "the endpoint must"),
            (Some(""), "", "set telemetry.tracing.endpoint"),
        ] {
            let resolved = resolve(endpoint, variables);
            assert!(resolved.starts_with(expected), "{variables}: {resolved}");
        }
    }
}
