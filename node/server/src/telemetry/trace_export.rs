//! Exports spans over OTLP from a thread of its own. Requests only put spans into a bounded queue.
//!
//! The SDK's batch processor is not used because it does not report the spans that it drops.

use std::collections::HashSet;
use std::error::Error;
use std::sync::mpsc as std_mpsc;
use std::time::Duration;

use node_common::https::{self, Trust};
use node_common::{chain, names};
use opentelemetry::trace::{Span as _, SpanId, SpanKind, TraceContextExt, TracerProvider};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::hyper::HyperClient;
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{
    self, SdkTracer, SdkTracerProvider, SpanData, SpanExporter as _, SpanProcessor,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tonic::transport::{ClientTlsConfig, Endpoint};

use super::trace_settings::TraceSettings;

/// A span takes about 1 KiB.
const QUEUE: usize = 8192;
const BATCH: usize = 512;
/// How long spans gather before a batch that is not full is sent.
const LINGER: Duration = Duration::from_millis(250);
/// The limit for one batch, with the exporter's retries.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long process exit waits for the last spans.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The export thread. Dropping this sends the queued spans and stops it.
pub(super) struct TraceExport {
    stop: Option<oneshot::Sender<()>>,
    stopped: Mutex<std_mpsc::Receiver<()>>,
}

impl TraceExport {
    pub(super) fn start(settings: &TraceSettings, node: &str) -> Result<(Self, SdkTracer), Box<dyn Error>> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let mut exporter = runtime.block_on(async { exporter(settings) })?;
        exporter.set_resource(&resource(node));
        let (queue, spans) = mpsc::channel(QUEUE);
        let (stop, stopping) = oneshot::channel();
        let (running, stopped) = std_mpsc::channel();
        std::thread::Builder::new()
            .name("trace-export".to_owned())
            .spawn(move || {
                runtime.block_on(export(exporter, spans, stopping));
                drop(running);
            })?;
        let provider = SdkTracerProvider::builder()
            // `raft_trace` has sampled already.
            .with_sampler(trace::Sampler::AlwaysOn)
            .with_span_processor(Queue {
                queue,
                childless: Mutex::default(),
            })
            .build();
        Ok((
            Self {
                stop: Some(stop),
                stopped: Mutex::new(stopped),
            },
            provider.tracer("holdfast"),
        ))
    }
}

impl Drop for TraceExport {
    fn drop(&mut self) {
        self.stop = None;
        let _ = self.stopped.get_mut().recv_timeout(FLUSH_TIMEOUT);
    }
}

fn exporter(settings: &TraceSettings) -> Result<SpanExporter, Box<dyn Error>> {
    let builder = SpanExporter::builder();
    let url = settings.url.to_string();
    let trust = Trust::for_url(&url, settings.ca_file.as_deref())?;
    if !settings.is_http {
        let mut endpoint = Endpoint::from_shared(url)?.timeout(EXPORT_TIMEOUT);
        if settings.url.scheme_str() == Some("https") {
            endpoint = endpoint.tls_config_with_verifier(ClientTlsConfig::new(), trust)?;
        }
        return Ok(builder
            .with_tonic()
            .with_channel(endpoint.connect_lazy())
            .build()?);
    }
    let connector = https::connector(trust)?;
    let builder = builder
        .with_http()
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(url);
    Ok(builder
        .with_http_client(HyperClient::new(connector, EXPORT_TIMEOUT, None))
        .build()?)
}

/// Later attributes replace earlier ones.
fn resource(node: &str) -> Resource {
    let service = std::env::var("OTEL_SERVICE_NAME")
        .ok()
        .filter(|name| !name.is_empty());
    Resource::builder_empty()
        .with_service_name("holdfast")
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attribute(KeyValue::new("service.instance.id", node.to_owned()))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(service.map(|name| KeyValue::new("service.name", name)))
        .build()
}

async fn export(
    exporter: SpanExporter,
    mut spans: mpsc::Receiver<SpanData>,
    mut stopping: oneshot::Receiver<()>,
) {
    let mut is_failing = false;
    loop {
        if spans.len() < BATCH && !spans.is_closed() {
            tokio::select! {
                _ = &mut stopping => spans.close(),
                () = sleep(LINGER) => {}
            }
        }
        let batch: Vec<_> = std::iter::from_fn(|| spans.try_recv().ok()).take(BATCH).collect();
        let count = batch.len() as u64;
        match (count, spans.is_closed()) {
            (0, true) => return,
            (0, false) => continue,
            _ => {}
        }
        let failure = match timeout(EXPORT_TIMEOUT, exporter.export(batch)).await {
            Ok(exported) => exported.err().map(|error| chain(&error)),
            Err(elapsed) => Some(elapsed.to_string()),
        };
        match (&failure, is_failing) {
            (Some(error), false) => tracing::warn!(
                error,
                "cannot export spans; dropping them until the collector responds"
            ),
            (None, true) => tracing::info!("spans are exported again"),
            _ => {}
        }
        is_failing = failure.is_some();
        if is_failing {
            metrics::counter!(names::SPANS_DROPPED, "reason" => "export_failed").increment(count);
        } else {
            metrics::counter!(names::SPANS_EXPORTED).increment(count);
        }
    }
}

#[derive(Debug)]
struct Queue {
    queue: mpsc::Sender<SpanData>,
    /// The open root spans that have no child yet.
    childless: Mutex<HashSet<SpanId>>,
}

impl SpanProcessor for Queue {
    fn on_start(&self, span: &mut trace::Span, parent: &Context) {
        let mut childless = self.childless.lock();
        if parent.has_active_span() {
            childless.remove(&parent.span().span_context().span_id());
        } else {
            childless.insert(span.span_context().span_id());
        }
    }

    fn on_end(&self, span: SpanData) {
        // Jobs poll several times a second, and mostly find nothing to do.
        let is_idle_job = span.parent_span_id == SpanId::INVALID
            && self.childless.lock().remove(&span.span_context.span_id())
            && span.span_kind == SpanKind::Internal;
        if !is_idle_job && self.queue.try_send(span).is_err() {
            metrics::counter!(names::SPANS_DROPPED, "reason" => "queue_full").increment(1);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_protocols_read_the_ca_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let made = rcgen::generate_simple_self_signed(["collector.test".to_owned()]).unwrap();
        for protocol in ["grpc", "http/protobuf"] {
            let variable = |name: &str| match name.strip_prefix("OTEL_EXPORTER_OTLP_")? {
                "ENDPOINT" => Some("https://collector.test".to_owned()),
                "PROTOCOL" => Some(protocol.to_owned()),
                "CERTIFICATE" => Some(file.path().display().to_string()),
                _ => None,
            };
            let config = node_config::TracingConfig::default();
            let settings = TraceSettings::resolve(&config, variable).unwrap().unwrap();
            std::fs::write(file.path(), "text").unwrap();
            assert!(exporter(&settings).is_err(), "{protocol}");
            std::fs::write(file.path(), made.cert.pem()).unwrap();
            assert!(exporter(&settings).is_ok(), "{protocol}");
        }
    }
}
