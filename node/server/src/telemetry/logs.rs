//! Logging setup.

use std::fmt::Result as FmtResult;
use std::io;
use std::sync::OnceLock;

use node_config::{LogFormat, LogLevel, LoggingConfig, NodeConfig};
use opentelemetry_sdk::trace::SdkTracer;
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt};

use super::current::current_request;
use super::json;
use super::lines::{LineWriter, Lines};
use super::requests::ACCESS;
use super::trace_export::TraceExport;
use super::trace_settings::TraceSettings;

/// Prefixes of our own log targets. Libraries are limited to warnings, because at finer levels they log secrets.
const OURS: [&str; 4] = ["api", "holdfast", "node", "raft"];

/// It warns of every single try to reach a peer that is away, many in a second. `raft` says once that a peer
/// cannot be reached.
const CONSENSUS: &str = "openraft";

/// The filter of the process's log, and its level.
static FILTER: OnceLock<(reload::Handle<Targets, Registry>, Mutex<LogLevel>)> = OnceLock::new();

/// The log of a process. What waits is written when this is dropped, so it is dropped last.
pub struct Logs {
    _traces: Option<TraceExport>,
    _writer: LineWriter,
}

/// Why there can be no log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Its thread could not be started.
    #[error("cannot start the logging thread: {0}")]
    Thread(io::Error),
    /// The process has one already.
    #[error("logging is already initialized")]
    Twice,
}

impl Logs {
    /// Starts the log of this process, on standard error.
    ///
    /// # Errors
    /// The process has one already, or no thread for it.
    pub fn start(config: LoggingConfig) -> Result<Self, LogError> {
        Self::install(config, None)
    }

    /// Like [`start`](Self::start), and exports traces if they are configured. Unusable trace settings are logged and
    /// leave tracing off.
    ///
    /// # Errors
    /// As for `start`.
    pub fn with_traces(config: &NodeConfig) -> Result<Self, LogError> {
        let started = TraceSettings::resolve(&config.tracing, |name| std::env::var(name).ok())
            .map_err(Into::into)
            .and_then(|settings| {
                settings
                    .map(|settings| Ok((TraceExport::start(&settings, config.name.as_str())?, settings)))
                    .transpose()
            });
        match started {
            Ok(Some((traces, settings))) => {
                let logs = Self::install(config.logging, Some(traces))?;
                let TraceSettings {
                    url,
                    is_http,
                    sampler,
                    ..
                } = settings;
                sampler.install();
                let endpoint = node_common::url_origin(&url.to_string());
                tracing::info!(%endpoint, http = is_http, sample_rate = sampler.ratio, "exporting traces");
                Ok(logs)
            }
            Ok(None) => Self::start(config.logging),
            Err::<_, Box<dyn std::error::Error>>(error) => {
                Self::start(config.logging).inspect(|_| tracing::error!(%error, "tracing is off"))
            }
        }
    }

    fn install(config: LoggingConfig, traces: Option<(TraceExport, SdkTracer)>) -> Result<Self, LogError> {
        let (traces, tracer) = traces.unzip();
        let spans = tracer.map(|tracer| {
            let layer = tracing_opentelemetry::layer().with_tracer(tracer);
            let layer = layer
                .with_location(false)
                .with_threads(false)
                .with_target(false)
                .with_tracked_inactivity(false);
            // Warnings become events of their span.
            let targets = Targets::new().with_targets(OURS.map(|target| (target, Level::WARN)));
            layer.with_filter(targets.with_target(raft_trace::TARGET, Level::INFO))
        });
        let format = config.format;
        let (lines, writer) =
            Lines::start(io::stderr(), move |dropped| lost(format, dropped)).map_err(LogError::Thread)?;
        let (filter, handle) = reload::Layer::new(filter(config.level));
        tracing_subscriber::registry()
            .with(layer(format, lines).with_filter(filter))
            .with(spans)
            .try_init()
            .map_err(|_| LogError::Twice)?;
        FILTER
            .set((handle, Mutex::new(config.level)))
            .map_err(|_| LogError::Twice)?;
        Ok(Self {
            _traces: traces,
            _writer: writer,
        })
    }

    /// Changes the level.
    pub(crate) fn set_level(&self, level: LogLevel) {
        set_log_level(level);
    }
}

/// The level of this process's log, once it is started.
pub fn log_level() -> Option<LogLevel> {
    FILTER.get().map(|(_, level)| *level.lock())
}

/// Changes the level of this process's log.
pub fn set_log_level(level: LogLevel) {
    if let Some((handle, current)) = FILTER.get() {
        let mut current = current.lock();
        *current = level;
        // Fails only once the subscriber is gone, and then there is nothing to change.
        let _ = handle.reload(filter(level));
    }
}

fn filter(level: LogLevel) -> Targets {
    let level = match level {
        LogLevel::Trace => Level::TRACE,
        LogLevel::Debug => Level::DEBUG,
        LogLevel::Info => Level::INFO,
        LogLevel::Warn => Level::WARN,
        LogLevel::Error => Level::ERROR,
    };
    let ours = LevelFilter::from_level(level);
    Targets::new()
        .with_default(ours.min(LevelFilter::WARN))
        .with_target(CONSENSUS, ours.min(LevelFilter::ERROR))
        // These log an error for each message that races with a clean stop. The core logs its own failures.
        .with_target("openraft::raft::raft_inner", LevelFilter::OFF)
        .with_target("openraft::raft::stream_append", LevelFilter::OFF)
        .with_target("openraft::core::heartbeat::worker", LevelFilter::OFF)
        // It warns of each handshake whose server name is an IP address, which some clients always send.
        .with_target("rustls::msgs::handshake", ours.min(LevelFilter::ERROR))
        .with_targets(OURS.map(|target| (target, ours)))
        .with_target(node_common::audit::TARGET, Level::INFO)
        .with_target(raft_trace::TARGET, LevelFilter::OFF)
}

fn layer(format: LogFormat, lines: Lines) -> Box<dyn Layer<Registry> + Send + Sync> {
    match format {
        LogFormat::Json => fmt::layer()
            .json()
            .flatten_event(true)
            .map_event_format(|inner| WithRequest { inner, format })
            .with_writer(lines)
            .boxed(),
        LogFormat::Text => fmt::layer()
            .with_ansi(false)
            .with_target(false)
            .map_event_format(|inner| WithRequest { inner, format })
            .with_writer(lines)
            .boxed(),
    }
}

/// Adds the ids of the current request and span.
struct WithRequest<F> {
    inner: F,
    format: LogFormat,
}

impl<S, N, F> FormatEvent<S, N> for WithRequest<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> FmtResult {
        // The line of the request itself names it, whoever writes it.
        let names_it = event.metadata().target() == ACCESS;
        let request = current_request().filter(|_| !names_it);
        let span = raft_trace::ids();
        let format_line = |writer: Writer<'_>| match self.format {
            LogFormat::Json if names_it || json::has_error(event) => json::format(writer, event),
            LogFormat::Json | LogFormat::Text => self.inner.format_event(context, writer, event),
        };
        if request.is_none() && span.is_none() {
            return format_line(writer);
        }
        let ids = request
            .map(|id| ("request_id", id.to_string()))
            .into_iter()
            .chain(span.iter().flat_map(|ids| {
                [
                    ("trace_id", ids.trace_id().to_string()),
                    ("span_id", ids.span_id().to_string()),
                ]
            }));
        let mut line = String::new();
        format_line(Writer::new(&mut line))?;
        if let (LogFormat::Json, Some(rest)) = (self.format, line.strip_prefix('{')) {
            let ids: String = ids.map(|(name, id)| format!("\"{name}\":\"{id}\",")).collect();
            return write!(writer, "{{{ids}{rest}");
        }
        let ids: String = ids.map(|(name, id)| format!(" {name}={id}")).collect();
        writeln!(writer, "{}{ids}", line.trim_end())
    }
}

fn lost(format: LogFormat, dropped: u64) -> String {
    const MESSAGE: &str = "log lines were dropped because they could not be written fast enough";
    match format {
        LogFormat::Json => format!(
            "{}\n",
            serde_json::json!({ "level": "WARN", "message": MESSAGE, "dropped": dropped })
        ),
        LogFormat::Text => format!("WARN {MESSAGE} dropped={dropped}\n"),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use api_s3::port::RequestId;

    use super::*;
    use crate::telemetry::current::step_of_request;

    #[derive(Clone, Default)]
    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn written(format: LogFormat, level: LogLevel, say: impl FnOnce()) -> String {
        let sink = Sink::default();
        let (lines, writer) = Lines::start(sink.clone(), move |dropped| lost(format, dropped)).unwrap();
        let subscriber = tracing_subscriber::registry().with(layer(format, lines).with_filter(filter(level)));
        tracing::subscriber::with_default(subscriber, say);
        drop(writer);
        let bytes = sink.0.lock().clone();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn a_json_line_is_one_object_with_its_fields_beside_the_message() {
        let text = written(LogFormat::Json, LogLevel::Info, || {
            tracing::info!(
                request_id = "00FF",
                status = 200,
                note = "a \"quoted\"\nline",
                "request"
            );
        });
        assert_eq!(text.lines().count(), 1);
        let line: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(line["message"], "request");
        assert_eq!(line["level"], "INFO");
        assert_eq!(line["status"], 200);
        assert_eq!(line["request_id"], "00FF");
        assert_eq!(line["note"], "a \"quoted\"\nline");
        assert!(line["timestamp"].as_str().unwrap().ends_with('Z'));
    }

    #[test]
    fn a_line_that_is_written_for_a_request_bears_its_id_once() {
        let say = || {
            tracing::warn!(replica = 7, "a replica could not be read");
            tracing::info!(target: ACCESS, request_id = "00FF", "request");
        };
        let id = RequestId::new(0xA11CE);
        let text = written(LogFormat::Json, LogLevel::Info, || step_of_request(id, say));
        let lines: Vec<serde_json::Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(lines[0]["request_id"], "00000000000A11CE");
        assert_eq!(
            (&lines[0]["replica"], &lines[0]["level"]),
            (&7.into(), &"WARN".into())
        );
        assert_eq!(lines[1]["request_id"], "00FF");
        assert_eq!(text.matches("request_id").count(), 2, "{text}");

        let text = written(LogFormat::Text, LogLevel::Info, || step_of_request(id, say));
        let ends: Vec<_> = text.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(
            ends,
            ["request_id=00000000000A11CE", "request_id=\"00FF\""],
            "{text}"
        );

        let text = written(LogFormat::Json, LogLevel::Info, || tracing::info!("nobody asked"));
        assert!(!text.contains("request_id"), "{text}");
    }

    #[test]
    fn an_error_shows_its_sources_but_not_their_fields() {
        #[derive(Debug, thiserror::Error)]
        #[error("the provider returned \"{code}\"")]
        struct Response {
            code: &'static str,
            token: &'static str,
        }
        #[derive(Debug, thiserror::Error)]
        #[error("refused")]
        struct Refused(#[source] Response);

        let error = Refused(Response {
            code: "SlowDown",
            token: "hunter2",
        });
        let say = || tracing::warn!(error = &error as &dyn std::error::Error, tries = 2, "failed");
        let both = || {
            say();
            step_of_request(RequestId::new(1), say);
        };
        let json = written(LogFormat::Json, LogLevel::Info, both);
        assert_eq!(json.lines().count(), 2);
        for line in json.lines() {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            assert_eq!(line["error"], "refused: the provider returned \"SlowDown\"");
            assert_eq!(line["message"], "failed");
            assert_eq!(line["tries"], 2);
        }
        let text = written(LogFormat::Text, LogLevel::Info, both);
        assert_eq!(text.matches("SlowDown").count(), 2, "{text}");
        assert!(!(json + &text).contains(error.0.token));
    }

    #[test]
    fn access_lines_have_the_format_of_other_lines() {
        macro_rules! emit {
            ($target:expr) => {
                tracing::warn!(
                    target: $target,
                    key = "\"é\"\n\\",
                    shown = %"a\"\u{1}",
                    absent = None::<u64>,
                    status = 200_u16,
                    offset = -1_i64,
                    duration_ms = 2.0_f64,
                    aborted = false,
                    "request"
                )
            };
        }
        let text = written(LogFormat::Json, LogLevel::Info, || {
            emit!(ACCESS);
            emit!("node");
        });
        let text = text.replace(ACCESS, "node");
        let lines: Vec<_> = text.lines().map(|line| line.split_once('Z').unwrap()).collect();
        let without_digits = |timestamp: &str| timestamp.replace(char::is_numeric, "0");
        assert_eq!(without_digits(lines[0].0), without_digits(lines[1].0));
        assert_eq!(lines[0].1, lines[1].1);
    }

    #[test]
    fn a_text_line_cannot_be_broken_by_what_it_repeats() {
        let text = written(LogFormat::Text, LogLevel::Info, || {
            tracing::info!(note = "a\nb\x1b[31m", "hello");
        });
        assert_eq!(text.lines().count(), 1);
        assert!(text.contains("hello") && !text.contains('\x1b'), "{text:?}");
    }

    #[test]
    fn libraries_are_kept_to_warnings_at_every_level() {
        for (level, ours, theirs) in [
            (LogLevel::Trace, 5, 2),
            (LogLevel::Debug, 4, 2),
            (LogLevel::Info, 3, 2),
            (LogLevel::Warn, 2, 2),
            (LogLevel::Error, 1, 1),
        ] {
            let text = written(LogFormat::Json, level, || {
                tracing::trace!(target: "node::http", "ours");
                tracing::debug!(target: "api_s3::s3", "ours");
                tracing::info!(target: "raft", "ours");
                tracing::warn!(target: "holdfast", "ours");
                tracing::error!(target: "node_backend", "ours");
                tracing::trace!(target: "hyper", "theirs");
                tracing::debug!(target: "h2", "theirs");
                tracing::info!(target: "openraft", "theirs");
                tracing::error!(target: "openraft::raft::stream_append", "theirs");
                tracing::error!(target: "openraft::core::heartbeat::worker", "theirs");
                tracing::warn!(target: "rustls", "theirs");
                tracing::warn!(target: "rustls::msgs::handshake", "theirs");
                tracing::error!(target: "nodemon", "theirs");
            });
            assert_eq!(text.matches("\"ours\"").count(), ours, "{level:?}");
            assert_eq!(text.matches("\"theirs\"").count(), theirs, "{level:?}: {text}");
        }
    }

    #[test]
    fn lost_lines_are_told_in_the_form_of_the_log() {
        let line: serde_json::Value = serde_json::from_str(&lost(LogFormat::Json, 7)).unwrap();
        assert_eq!(line["dropped"], 7);
        assert!(lost(LogFormat::Text, 7).ends_with("dropped=7\n"));
    }
}
