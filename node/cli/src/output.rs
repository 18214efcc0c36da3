//! Standard output, which tests can capture.

use std::io::{self, IsTerminal, Write};

use node_common::human::printable_json;
use serde::Serialize;

pub(crate) fn json_line<T: Serialize>(value: &T) -> serde_json::Result<String> {
    Ok(printable_json(&serde_json::to_string(value)?))
}

/// Whether the lines go to a terminal. The terminal that runs the unit tests does not count.
pub(crate) fn is_terminal() -> bool {
    #[cfg(feature = "testing")]
    if let Some(output) = CAPTURED.take() {
        CAPTURED.set(Some(output));
        return false;
    }
    !cfg!(test) && io::stdout().is_terminal()
}

/// Writes a line to standard output.
pub fn write_line(text: &str) -> io::Result<()> {
    match try_write_line(text) {
        // A broken pipe only means that the reader has stopped reading.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Also fails on a broken pipe, so that endless output can stop.
pub(crate) fn try_write_line(text: &str) -> io::Result<()> {
    #[cfg(feature = "testing")]
    if let Some(output) = CAPTURED.take() {
        CAPTURED.set(Some(output + text + "\n"));
        return Ok(());
    }
    let mut out = io::stdout().lock();
    writeln!(out, "{text}").and_then(|()| out.flush())
}

#[cfg(feature = "testing")]
thread_local! {
    static CAPTURED: std::cell::Cell<Option<String>> = const { std::cell::Cell::new(None) };
}

/// Returns the result of `run`, and the lines that it wrote on this thread.
#[cfg(feature = "testing")]
pub fn capture<T>(run: impl FnOnce() -> T) -> (T, String) {
    CAPTURED.set(Some(String::new()));
    let result = run();
    (result, CAPTURED.take().unwrap_or_default())
}
