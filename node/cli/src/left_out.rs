//! Reports what a command that covers many buckets or users has left out.

use tonic::{Code, Status};

use crate::AdminError;

/// The state of a bucket or user that was left out entirely.
pub(crate) const REFUSED: &str = "refused";

/// Why the node refused one item. Any other failure ends the command.
pub(crate) fn reason(status: Status) -> Result<String, AdminError> {
    match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::Aborted | Code::OutOfRange => {
            Ok(status.message().to_owned())
        }
        _ => Err(status.into()),
    }
}

pub(crate) fn lines(name: &str, reasons: &[String]) -> Vec<String> {
    reasons
        .iter()
        .map(|why| format!("{}: {why}", name.escape_debug()))
        .collect()
}

/// The text that follows a table.
pub(crate) fn show(lines: &[String]) -> String {
    if lines.is_empty() {
        return String::new();
    }
    format!("\n\nLeft out:\n  {}", lines.join("\n  "))
}

/// Fails if anything was left out.
pub(crate) fn check(lines: &[String], dry_run: bool) -> Result<(), AdminError> {
    if dry_run {
        eprintln!("holdfast: this was a dry run; nothing was changed");
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(AdminError::other(
        "not everything can be copied; the output lists what is left out and why",
    ))
}
