//! The most recent log lines, kept in memory for the admin API.

use std::collections::VecDeque;

use api_admin::proto::{ListLogLinesRequest, LogLine};
use parking_lot::Mutex;
use raft_time::{Clock, SystemClock};
use tracing::Level;

const KEPT: usize = 2_000;
const LISTED: usize = 200;
const MAX_BYTES: usize = 2_048;

type Ring = Mutex<VecDeque<(u64, Level, Box<[u8]>)>>;

/// Each kind has its own ring, so that requests do not push out the rest.
static EVENTS: Ring = Mutex::new(VecDeque::new());
static REQUESTS: Ring = Mutex::new(VecDeque::new());
static AUDIT: Ring = Mutex::new(VecDeque::new());

pub(super) fn keep(target: &str, level: Level, line: &[u8]) {
    let ring = match target {
        super::requests::ACCESS => &REQUESTS,
        node_common::audit::TARGET => &AUDIT,
        _ => &EVENTS,
    };
    let entry = (
        SystemClock.now().0,
        level,
        line.get(..MAX_BYTES).unwrap_or(line).into(),
    );
    let mut ring = ring.lock();
    ring.truncate(KEPT - 1);
    ring.push_front(entry);
}

/// The newest lines that match.
///
/// # Errors
/// The kind or the level is unknown.
pub fn recent_lines(filter: &ListLogLinesRequest) -> Result<Vec<LogLine>, &'static str> {
    let ring = match filter.kind.as_str() {
        "events" => &EVENTS,
        "requests" => &REQUESTS,
        "audit" => &AUDIT,
        _ => return Err("the kind must be events, requests or audit"),
    };
    let least = filter.level.as_deref().map_or(Ok(Level::TRACE), str::parse);
    let least = least.map_err(|_| "the level must be trace, debug, info, warn or error")?;
    // Searching a copy keeps the lock short.
    let (lines, text) = (ring.lock().clone(), filter.contains.to_lowercase());
    let lines = lines
        .into_iter()
        .filter(|(_, level, _)| *level <= least)
        .map(|(at_ms, level, line)| LogLine {
            at_ms,
            level: level.as_str().to_lowercase(),
            line: String::from_utf8_lossy(&line).trim_end().to_owned(),
        });
    Ok(lines
        .filter(|entry| entry.line.to_lowercase().contains(&text))
        .take(LISTED)
        .collect())
}
