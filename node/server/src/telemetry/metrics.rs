//! Prometheus metrics recorder.

use std::sync::OnceLock;
use std::time::Duration;

use metrics::Unit;
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use node_common::names::{CATALOGUE, Kind};

use super::process;

/// How often recorded values are folded into their histograms. Between two of these every value
/// takes eight bytes, so this bounds memory when nobody asks for metrics.
pub(crate) const UPKEEP: Duration = Duration::from_secs(5);

/// Process-wide, like the recorder itself.
static INSTALLED: OnceLock<Metrics> = OnceLock::new();

/// The metrics of the process as text; empty if it records none.
pub fn rendered_metrics() -> String {
    INSTALLED.get().map(Metrics::render).unwrap_or_default()
}

/// The metrics of the process. Cheap to clone.
#[derive(Clone)]
pub struct Metrics(PrometheusHandle);

/// Why there can be no metrics.
#[derive(Debug, thiserror::Error)]
#[error("cannot record metrics: {0}")]
pub struct MetricsError(#[from] BuildError);

impl Metrics {
    /// Makes this the recorder of the process.
    ///
    /// # Errors
    /// The process has one already.
    pub fn install() -> Result<Self, MetricsError> {
        let handle = builder()?.install_recorder()?;
        for metric in CATALOGUE {
            match metric.kind {
                Kind::Counter => metrics::describe_counter!(metric.name, metric.help),
                Kind::Gauge => metrics::describe_gauge!(metric.name, metric.help),
                Kind::Histogram(_) => metrics::describe_histogram!(metric.name, Unit::Count, metric.help),
            }
        }
        process::introduce();
        start_at_zero();
        Ok(INSTALLED.get_or_init(|| Self(handle)).clone())
    }

    /// Metrics that nothing is recorded in.
    #[cfg(test)]
    pub(crate) fn detached() -> Self {
        Self(PrometheusBuilder::new().build_recorder().handle())
    }

    /// Everything that was recorded, as Prometheus reads it.
    #[must_use]
    pub fn render(&self) -> String {
        process::observe();
        let ended = format!(" {}\n", node_common::ENDED_GAUGE);
        process::with_cpu_time(&self.0.render())
            .split_inclusive('\n')
            .filter(|line| !line.ends_with(&ended))
            .collect()
    }

    /// Folds recorded values into their histograms; due every [`UPKEEP`].
    pub(crate) fn upkeep(&self) {
        self.0.run_upkeep();
    }
}

/// Registers the counters and histograms without labels, so that `increase()` sees their first event.
fn start_at_zero() {
    for metric in CATALOGUE.iter().filter(|metric| metric.labels.is_empty()) {
        match metric.kind {
            Kind::Counter => metrics::counter!(metric.name).increment(0),
            Kind::Histogram(_) => drop(metrics::histogram!(metric.name)),
            // Zero would be a false reading.
            Kind::Gauge => {}
        }
    }
}

fn builder() -> Result<PrometheusBuilder, BuildError> {
    CATALOGUE
        .iter()
        .try_fold(PrometheusBuilder::new(), |builder, metric| match metric.kind {
            Kind::Histogram(buckets) => {
                builder.set_buckets_for_metric(Matcher::Full(metric.name.to_owned()), buckets)
            }
            Kind::Counter | Kind::Gauge => Ok(builder),
        })
}

#[cfg(test)]
mod tests {
    use node_common::names;

    use super::*;

    #[test]
    fn series_without_labels_start_at_zero() {
        let recorder = builder().unwrap().build_recorder();
        metrics::with_local_recorder(&recorder, start_at_zero);
        let text = recorder.handle().render();
        for name in [
            names::ENCRYPTION_UNKNOWN_KEYS,
            names::SERVICE_CRASHES,
            "s3o_encrypt_duration_seconds_count",
        ] {
            assert!(text.contains(&format!("\n{name} 0\n")), "{name}: {text}");
        }
    }

    #[test]
    fn cpu_time_is_a_counter_with_fractions() {
        let recorder = builder().unwrap().build_recorder();
        let exported = Metrics(recorder.handle());
        let text = metrics::with_local_recorder(&recorder, || {
            start_at_zero();
            exported.render()
        });
        let name = names::PROCESS_CPU_SECONDS;
        let lines: Vec<_> = text.lines().filter(|line| line.contains(name)).collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert_eq!(lines[0], format!("# TYPE {name} counter"));
        let (_, value) = lines[1].split_once(' ').unwrap();
        assert!(
            value.contains('.') && value.parse::<f64>().unwrap() > 0.0,
            "{value}"
        );
    }

    #[test]
    fn ended_gauge_is_hidden_until_set_again() {
        let recorder = builder().unwrap().build_recorder();
        let exported = Metrics(recorder.handle());
        for (value, is_shown) in [(1.0, true), (node_common::ENDED_GAUGE, false), (0.0, true)] {
            metrics::with_local_recorder(&recorder, || {
                metrics::gauge!(names::BACKEND_USABLE, "backend" => "kept").set(1.0);
                metrics::gauge!(names::BACKEND_USABLE, "backend" => "removed").set(value);
            });
            let text = exported.render();
            assert!(text.contains("backend=\"kept\""), "{text}");
            assert_eq!(text.contains("backend=\"removed\""), is_shown, "{text}");
        }
    }

    #[test]
    fn histograms_have_the_buckets_of_the_catalogue() {
        let recorder = builder().unwrap().build_recorder();
        let handle = recorder.handle();
        metrics::with_local_recorder(&recorder, || {
            metrics::histogram!(names::REQUEST_DURATION, "method" => "GET").record(0.003);
            process::introduce();
            process::observe();
        });
        let text = handle.render();
        assert!(
            text.contains("s3o_request_duration_seconds_bucket{method=\"GET\",le=\"0.005\"} 1"),
            "{text}"
        );
        assert!(
            text.contains("s3o_request_duration_seconds_bucket{method=\"GET\",le=\"0.001\"} 0"),
            "{text}"
        );
        for name in [names::PROCESS_RESIDENT_MEMORY, names::PROCESS_OPEN_FDS] {
            assert!(text.contains(&format!("\n{name} ")), "{name}: {text}");
        }
    }
}
