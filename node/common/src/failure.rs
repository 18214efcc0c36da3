//! Fatal process errors, and error formatting for logs.

use std::error::Error;

/// Why the process cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The next start may heal it.
    #[error("{0}")]
    Passing(String),
    /// Every start will end like this one until an operator has done something.
    #[error("{0}")]
    ForOperator(String),
    /// The next start heals it, so the process restarts itself.
    #[error("{0}")]
    Restart(String),
}

/// An error with its causes in one line.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        // Many errors repeat the words of their cause.
        let words = error.to_string();
        if !text.contains(&words) {
            text.push_str(": ");
            text.push_str(&words);
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn causes_are_told_once() {
        #[derive(Debug, thiserror::Error)]
        #[error("outer: {0}")]
        struct Outer(#[source] io::Error);
        #[derive(Debug, thiserror::Error)]
        #[error("outermost")]
        struct Outermost(#[source] Outer);
        let error = Outermost(Outer(io::Error::other("inner")));
        assert_eq!(chain(&error), "outermost: outer: inner");
    }
}
