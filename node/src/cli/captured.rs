//! Runs a command line in the calling thread, for tests.

use std::cell::RefCell;

use clap::Parser;

use super::{Arguments, execute};

thread_local! {
    static OUTPUT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Returns the standard output or, if the command fails, that output followed by the error.
pub(crate) fn run(line: &str) -> Result<String, String> {
    let arguments =
        Arguments::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{error}"));
    OUTPUT.set(Some(String::new()));
    let result = execute(arguments.command);
    let output = OUTPUT.take().unwrap();
    match result {
        Ok(_) => Ok(output),
        Err(error) => Err(format!("{output}{error}")),
    }
}

/// Returns whether the line was captured.
pub(super) fn push(line: &str) -> bool {
    OUTPUT.with_borrow_mut(|output| {
        output
            .as_mut()
            .map(|output| output.extend([line, "\n"]))
            .is_some()
    })
}
