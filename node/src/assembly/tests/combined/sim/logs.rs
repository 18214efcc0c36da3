//! Prints lines with their virtual time and host, and keeps the last log lines of each host.
//!
//! `tracing_subscriber` creates hash maps, which would change the keys of all later ones, and so the history.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{Debug, Write};

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::{ACTIVE, current_host, is_active};

const DEFAULT_FILTER: &str = "info,openraft=off";
const KEPT_LINES: usize = 25;

/// By host. A process that captures logs runs one history.
static LAST_LINES: Mutex<BTreeMap<String, VecDeque<String>>> = Mutex::new(BTreeMap::new());

struct Logger {
    /// The level for each prefix of a target. The last match counts.
    rules: Vec<(String, LevelFilter)>,
    prints: bool,
}

fn stamped(line: &str) -> String {
    let Some(scheduler) = ACTIVE.get() else {
        return line.to_owned();
    };
    let seconds = scheduler.elapsed() as f64 / 1000.0;
    format!("{seconds:12.3} {:8} {line}", scheduler.current().name)
}

pub(crate) fn print(line: &str) {
    eprintln!("{}", stamped(line));
}

/// Captures the logs of this process. With a filter such as `info,openraft=off`, it also prints them.
pub(crate) fn capture_logs(filter: Option<&str>) {
    let rules = filter.unwrap_or(DEFAULT_FILTER).split(',').map(|rule| {
        let (prefix, level) = rule.split_once('=').unwrap_or(("", rule));
        (prefix.to_owned(), level.parse().expect(rule))
    });
    let logger = Logger {
        rules: rules.collect(),
        prints: filter.is_some(),
    };
    tracing::subscriber::set_global_default(logger).unwrap();
}

fn keep(line: &str) {
    let mut hosts = LAST_LINES.lock();
    let lines = hosts.entry(current_host()).or_default();
    lines.push_back(stamped(line));
    if lines.len() > KEPT_LINES {
        lines.pop_front();
    }
}

/// For the end of a failure's message.
pub(crate) fn last_log_lines() -> String {
    let mut text = String::new();
    for (host, lines) in LAST_LINES.lock().iter() {
        write!(text, "\nlast log lines of {host}:").unwrap();
        for line in lines {
            write!(text, "\n{line}").unwrap();
        }
    }
    text
}

impl Subscriber for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let rule = self
            .rules
            .iter()
            .rfind(|(prefix, _)| metadata.target().starts_with(prefix));
        metadata.is_event() && rule.is_some_and(|(_, level)| metadata.level() <= level)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = format!("{} {}:", event.metadata().level(), event.metadata().target());
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => write!(line, " {value:?}").unwrap(),
            name => write!(line, " {name}={value:?}").unwrap(),
        });
        if self.prints {
            print(&line);
        }
        if is_active() {
            keep(&line);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
