//! Prints lines with their virtual time and host.
//!
//! `tracing_subscriber` creates hash maps, which would change the keys of all later ones, and so the history.

use std::fmt::{Debug, Write};

use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::ACTIVE;

/// The level for each prefix of a target. The last match counts.
struct Printer(Vec<(String, LevelFilter)>);

pub(crate) fn print(line: &str) {
    match ACTIVE.get() {
        Some(scheduler) => {
            let seconds = scheduler.elapsed() as f64 / 1000.0;
            eprintln!("{seconds:12.3} {:8} {line}", scheduler.current().name);
        }
        None => eprintln!("{line}"),
    }
}

/// Prints the logs of this process that match a filter such as `info,openraft=off`.
pub(crate) fn print_logs(filter: &str) {
    let rules = filter.split(',').map(|rule| {
        let (prefix, level) = rule.split_once('=').unwrap_or(("", rule));
        (prefix.to_owned(), level.parse().expect(rule))
    });
    tracing::subscriber::set_global_default(Printer(rules.collect())).unwrap();
}

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let rule = self
            .0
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
        print(&line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
