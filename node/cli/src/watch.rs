//! `holdfast admin cluster trace` and `top`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::diagnosis_client::DiagnosisClient;
use api_admin::proto::{NodeRequests, RequestTotal, RequestWatch, TracedRequest};
use api_s3::port::Operation;
use clap::Args;
use node_common::human::printable;
use node_config::parse_duration;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::output::{json_line, try_write_line};
use crate::table::{bytes, moment, span, table, text};
use crate::{AdminError, OutputFormat};

const TRACE_INTERVAL: Duration = Duration::from_millis(250);
const TOP_INTERVAL: Duration = Duration::from_secs(2);
/// Per section of `top`.
const ROWS: usize = 10;
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
/// Traced requests that are not S3 operations.
const OTHER_OPERATIONS: &str = "AssumeRole, AssumeRoleWithWebIdentity, GetCallerIdentity, IAM, unknown";

#[derive(Args)]
pub(crate) struct WatchArgs {
    /// Only requests to this node.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only requests of this user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only requests for this bucket.
    #[arg(long, value_name = "NAME")]
    bucket: Option<String>,
    /// Only object keys with this prefix. Needs `logging.object_keys`.
    #[arg(long)]
    prefix: Option<String>,
    /// Only this S3 operation, such as `PutObject`.
    #[arg(long, value_name = "NAME", value_parser = parse_operation)]
    operation: Option<String>,
    /// Only failed and aborted requests.
    #[arg(long)]
    errors: bool,
    /// Only requests that take at least this long, such as `200ms`.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    slower_than: Option<Duration>,
    /// Stop after this long, instead of at Ctrl-C.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    duration: Option<Duration>,
}

impl WatchArgs {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        is_top: bool,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let mut watch = RequestWatch {
            id: u64::from_le_bytes(node_cluster::enrollment::random().map_err(AdminError::other)?),
            summarize: is_top,
            node: self.node,
            user: self.user,
            bucket: self.bucket,
            prefix: self.prefix,
            operation: self.operation,
            only_errors: self.errors,
            min_duration_us: self.slower_than.unwrap_or_default().as_micros() as u64,
            ..RequestWatch::default()
        };

        let mut client = DiagnosisClient::new(node.channel()).max_decoding_message_size(usize::MAX);
        let mut errors = BTreeMap::new();
        let first = client.watch_requests(watch.clone()).await?.into_inner();
        report_gaps(&first.nodes, &mut errors);
        if first.nodes.iter().all(|node| node.error.is_some()) {
            return Err(AdminError::other("no node can be watched"));
        }
        let interval = if is_top { TOP_INTERVAL } else { TRACE_INTERVAL };
        let began = Instant::now();
        while !watch.is_last {
            let polled = Instant::now();
            sleep(interval).await;
            watch.is_last = self.duration.is_some_and(|limit| began.elapsed() >= limit);
            let nodes = client.watch_requests(watch.clone()).await?.into_inner().nodes;
            report_gaps(&nodes, &mut errors);
            let lines = match form {
                OutputFormat::Json if is_top => vec![json_line(&Top::of(nodes, polled))?],
                OutputFormat::Tables if is_top => vec![Top::of(nodes, polled).show()],
                _ => trace(nodes, form)?,
            };
            match lines.iter().try_for_each(|line| try_write_line(line)) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                written => written.map_err(AdminError::Output)?,
            }
        }
        Ok(())
    }
}

fn parse_operation(input: &str) -> Result<String, String> {
    let s3 = Operation::ALL.iter().map(|operation| operation.name());
    let mut names = s3.chain(OTHER_OPERATIONS.split(", "));
    let found = names.find(|name| name.eq_ignore_ascii_case(input));
    found.map(str::to_owned).ok_or_else(|| {
        format!("expected a supported S3 operation, such as PutObject, or one of {OTHER_OPERATIONS}")
    })
}

/// `errors` holds each node's previous error, which is not repeated.
fn report_gaps(nodes: &[NodeRequests], errors: &mut BTreeMap<String, Option<String>>) {
    for node in nodes {
        let name = node.node.escape_debug();
        let has_changed = errors.insert(node.node.clone(), node.error.clone()).flatten() != node.error;
        match &node.error {
            Some(error) if has_changed => eprintln!("holdfast: {name} is missing: {}", printable(error)),
            None if has_changed || node.is_new => eprintln!("holdfast: watching {name} from now on"),
            _ => {}
        }
        if node.dropped > 0 {
            eprintln!(
                "holdfast: {name} left out {} requests; add a filter",
                node.dropped
            );
        }
    }
}

fn trace(nodes: Vec<NodeRequests>, form: OutputFormat) -> serde_json::Result<Vec<String>> {
    let mut requests: Vec<_> = nodes.into_iter().flat_map(|node| node.requests).collect();
    requests.sort_by_key(|request| request.at_ms);
    let lines = requests.iter().map(|request| match form {
        OutputFormat::Json => json_line(request),
        OutputFormat::Tables => Ok(format!("{} {}", moment(request.at_ms), describe(request))),
    });
    lines.collect()
}

fn milliseconds(micros: u64) -> String {
    format!("{:.1}ms", micros as f64 / 1e3)
}

fn describe(request: &TracedRequest) -> String {
    let mut words = vec![format!("{} {}", request.node, request.operation)];
    words.extend(request.status.map(|status| status.to_string()));
    words.extend(request.error.clone());
    words.push(milliseconds(request.duration_us));
    for wait in &request.waits {
        let cause = format!("{}:{}", wait.kind, wait.name);
        words.push(format!(
            "{}={}",
            cause.trim_end_matches(':'),
            milliseconds(wait.time_us)
        ));
    }
    for (field, name) in [
        ("bucket", &request.bucket),
        ("key", &request.key),
        ("user", &request.user),
        ("from", &request.client),
    ] {
        words.extend(name.as_ref().map(|name| format!("{field}={name:?}")));
    }
    if request.status.is_some() {
        words.push(format!("in={} out={}", request.bytes_in, request.bytes_out));
    }
    printable(&format!("{} id={}", words.join(" "), request.request_id))
}

#[derive(Default, Serialize)]
struct Top {
    interval_ms: u64,
    totals: Vec<RequestTotal>,
    unfinished: Vec<TracedRequest>,
    missing_nodes: Vec<String>,
}

impl Top {
    fn of(nodes: Vec<NodeRequests>, since: Instant) -> Self {
        let mut top = Self::default();
        let mut totals = BTreeMap::<_, RequestTotal>::new();
        for node in nodes {
            top.missing_nodes
                .extend(node.error.is_some().then_some(node.node));
            top.unfinished.extend(node.requests);
            for total in node.totals {
                let entry = totals.entry((total.kind.clone(), total.name.clone()));
                entry.and_modify(|sum| sum.include(&total)).or_insert(total);
            }
        }
        top.interval_ms = since.elapsed().as_millis() as u64;
        top.totals = totals.into_values().collect();
        top.totals.sort_by_key(|total| Reverse(total.time_us));
        top.unfinished.sort_by_key(|request| Reverse(request.duration_us));
        top
    }

    fn show(&self) -> String {
        let start = if io::stdout().is_terminal() {
            CLEAR_SCREEN
        } else {
            ""
        };
        let mut lines = vec![format!(
            "requests that ended in the last {}",
            span(self.interval_ms)
        )];
        lines.extend(self.missing_nodes.iter().map(|node| format!("{node} is missing")));
        for kind in ["user", "bucket", "backend"] {
            let title = kind.to_uppercase();
            let mut rows = table(&[title.as_str(), ">REQUESTS", ">ERRORS", ">BYTES", ">MEAN TIME"]);
            for total in self.totals.iter().filter(|total| total.kind == kind).take(ROWS) {
                rows.add_row([
                    total.name.escape_debug().to_string(),
                    total.requests.to_string(),
                    total.errors.to_string(),
                    bytes(total.bytes),
                    milliseconds(total.time_us / total.requests.max(1)),
                ]);
            }
            lines.push(format!("\n{}", text(&rows)));
        }
        let mut rows = table(&["USER", ">UNFINISHED", ">MEAN AGE"]);
        for total in self
            .totals
            .iter()
            .filter(|total| total.kind == "running")
            .take(ROWS)
        {
            rows.add_row([
                total.name.escape_debug().to_string(),
                total.requests.to_string(),
                milliseconds(total.time_us / total.requests.max(1)),
            ]);
        }
        lines.push(format!("\n{}", text(&rows)));
        lines.push("\nOLDEST UNFINISHED REQUESTS".to_owned());
        lines.extend(self.unfinished.iter().take(ROWS).map(describe));
        format!("{start}{}\n", printable(&lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_operation_is_refused() {
        let parse = |name: &str| {
            let command = WatchArgs::augment_args(clap::Command::new("trace"));
            command.try_get_matches_from(["trace", "--operation", name])
        };
        for name in ["PutObject", "putobject", "AssumeRole", "IAM", "unknown"] {
            assert!(parse(name).is_ok(), "{name}");
        }
        for name in ["PutObjekt", "PUT", ""] {
            let error = parse(name).unwrap_err().to_string();
            assert!(error.contains("expected a supported S3 operation"), "{error}");
        }
    }

    #[test]
    fn json_escapes_terminal_controls_and_keeps_the_key() {
        let hostile = "\\\u{9b}31m\x7f\u{202e}\n";
        let mut node = NodeRequests::default();
        node.requests.push(TracedRequest::default());
        node.requests[0].key = Some(hostile.to_owned());
        let lines = trace(vec![node], OutputFormat::Json).unwrap();
        assert!(lines[0].contains(r"\\\u009b31m\u007f\u202e\n"), "{lines:?}");
        let parsed: serde_json::Value = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(parsed["key"], hostile);
    }

    #[test]
    fn top_sums_the_nodes_and_escapes_names() {
        let hostile = "a\n\x1b[31m";
        let mut node = NodeRequests::default();
        node.totals.push(RequestTotal::named("user", hostile));
        node.totals[0].requests = 2;
        node.requests.push(TracedRequest::default());
        node.requests[0].key = Some(hostile.to_owned());
        let top = Top::of(vec![node.clone(), node], Instant::now());
        assert_eq!((top.totals.len(), top.totals[0].requests), (1, 4));
        assert_eq!(top.show().matches(r"a\n\u{1b}[31m").count(), 3);
    }
}
