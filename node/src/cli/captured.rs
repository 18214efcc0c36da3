//! Runs a command line in the calling thread, for tests.

use clap::Parser;

use super::{Arguments, execute};

/// Returns the standard output or, if the command fails, that output followed by the error.
pub(crate) fn run(line: &str) -> Result<String, String> {
    let arguments =
        Arguments::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{error}"));
    let (result, output) = node_cli::output::capture(|| execute(arguments.command));
    match result {
        Ok(_) => Ok(output),
        Err(error) => Err(format!("{output}{error}")),
    }
}
