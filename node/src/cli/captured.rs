//! Runs a command line in the calling thread, for tests.

use std::process::ExitCode;

use clap::Parser;

use super::{Arguments, execute};

/// Returns the standard output or, unless the command exits with 0, that output followed by any error.
pub(crate) fn run(line: &str) -> Result<String, String> {
    let (code, output) = run_with_code(line)?;
    if code == ExitCode::SUCCESS {
        Ok(output)
    } else {
        Err(output)
    }
}

/// For commands such as `status`, whose exit code is part of a complete report.
pub(crate) fn run_with_code(line: &str) -> Result<(ExitCode, String), String> {
    let arguments =
        Arguments::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{error}"));
    let (result, output) = node_cli::output::capture(|| execute(arguments.command));
    match result {
        Ok(code) => Ok((code, output)),
        Err(error) => Err(format!("{output}{error}")),
    }
}
