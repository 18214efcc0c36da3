//! Configuration errors and warnings.

use std::fmt::{self, Write};

/// One thing that is wrong, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Dotted path of the key, such as `backends[0].path`; empty for the file as a whole.
    pub path: String,
    /// What is wrong and what was expected. Never holds the value of a secret.
    pub message: String,
    /// The layer that the key came from, where there is more than one.
    pub layer: Option<String>,
}

impl Problem {
    /// A problem of the key at `path`.
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            message: message.into(),
            layer: None,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_diagnostic(f, &self.path, &self.message)?;
        match &self.layer {
            Some(layer) => write!(f, " (in {})", Escaped(layer)),
            None => Ok(()),
        }
    }
}

/// Every problem of an invalid configuration (at least one), and its warnings. Displays one per line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problems {
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
}

impl Problems {
    /// `None` when there are no problems.
    pub fn of(problems: Vec<Problem>) -> Option<Self> {
        if problems.is_empty() {
            None
        } else {
            Some(Self {
                problems,
                warnings: Vec::new(),
            })
        }
    }

    /// For a configuration that could not be built although nothing was found wrong with it.
    pub(crate) fn unexplained() -> Self {
        Self {
            problems: vec![Problem::new("", "the configuration could not be built")],
            warnings: Vec::new(),
        }
    }

    /// Attaches the warnings that do not repeat a problem.
    pub(crate) fn with_warnings(mut self, mut warnings: Vec<Warning>) -> Self {
        warnings.retain(|warning| {
            self.iter()
                .all(|problem| problem.path != warning.path || problem.message != warning.message)
        });
        self.warnings = warnings;
        self
    }

    /// With each problem as [`Problem::redacted`] returns it.
    #[must_use]
    pub fn redacted(mut self) -> Self {
        let redacted = Vec::from_iter(self.iter().map(Problem::redacted));
        if redacted != self.problems {
            self.problems = redacted;
            self.warnings.push(Warning {
                path: String::new(),
                message: "the omitted text may be secret; `holdfast config check FILE` shows it".to_owned(),
            });
        }
        self
    }

    /// Every problem, in the order of the reference page.
    pub fn iter(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter()
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.problems.iter();
        if let Some(first) = lines.next() {
            first.fmt(f)?;
        }
        lines.try_for_each(|problem| write!(f, "\n{problem}"))?;
        self.warnings
            .iter()
            .try_for_each(|warning| write!(f, "\nwarning: {warning}"))
    }
}

impl std::error::Error for Problems {}

/// A key that is accepted and does less than one might think, so that nobody relies on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Dotted path of the key; empty for the file as a whole.
    pub path: String,
    /// What does not happen, and why.
    pub message: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_diagnostic(f, &self.path, &self.message)
    }
}

fn write_diagnostic(f: &mut fmt::Formatter<'_>, path: &str, message: &str) -> fmt::Result {
    if !path.is_empty() {
        write!(f, "{}: ", Escaped(path))?;
    }
    write!(f, "{}", Escaped(message))
}

/// Escapes control and invisible characters, so that text from a file cannot control a terminal or forge a line.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| match c {
            '"' | '\'' | '\\' => f.write_char(c),
            _ => write!(f, "{}", c.escape_debug()),
        })
    }
}
