//! Prints messages that bypass output capture, so they are visible for passing tests too.

use std::io::Write;

/// Writes a line to standard error, past the harness, which keeps what a passing test prints to
/// itself: how many faults have fired is part of the result.
pub fn say(line: &str) {
    // Nobody reads it: no reason to fail.
    let _ = writeln!(std::io::stderr(), "{line}");
}
