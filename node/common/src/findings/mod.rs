//! The problems and notes of `holdfast admin status`.

pub mod groups;
mod protection;
pub mod sentences;

pub use protection::Protection;
pub use raft_types::status_code::{Code, Severity};

/// One occurrence of a problem or note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of problem or note.
    pub code: Code,
    /// `None` if it concerns the whole cluster.
    pub node: Option<String>,
    /// The name of the backend, job, bucket or key. Empty if the code and the node identify the finding.
    pub subject: String,
    /// The backends that it covers, if it can cover several and therefore has no subject.
    pub backends: Vec<String>,
    /// The observed facts, and what to do about them. Names that a program needs belong in the other fields.
    pub what: String,
}

impl Finding {
    /// A finding about the whole cluster.
    pub fn new(code: Code, what: impl Into<String>) -> Self {
        Self {
            code,
            node: None,
            subject: String::new(),
            backends: Vec::new(),
            what: what.into(),
        }
    }

    /// Attributes the finding to a node.
    #[must_use]
    pub fn on_node(mut self, node: &str) -> Self {
        self.node = Some(node.to_owned());
        self
    }

    /// Names the backend, job, bucket or key that it concerns.
    #[must_use]
    pub fn about(mut self, subject: &str) -> Self {
        self.subject = subject.to_owned();
        self
    }

    /// Sets the backends that it covers.
    #[must_use]
    pub fn about_backends(mut self, names: Vec<String>) -> Self {
        self.backends = names;
        self
    }

    /// Whether `name` is its subject or one of its backends.
    pub fn concerns(&self, name: &str) -> bool {
        concerns(&self.subject, &self.backends, name)
    }
}

fn concerns(subject: &str, backends: &[String], name: &str) -> bool {
    !name.is_empty() && (subject == name || backends.iter().any(|backend| backend == name))
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} [{}]", self.what, self.code.name())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn names_are_unique_and_lower_case() {
        for &code in Code::ALL {
            assert_eq!(Code::named(code.name()), Some(code));
            assert!(
                code.name()
                    .chars()
                    .all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-')),
                "{code:?}"
            );
        }
    }

    #[test]
    fn a_reported_problem_stays_a_problem() {
        assert_eq!(Code::of_problem("disk-full"), Code::DiskFull);
        for name in ["", "of-a-later-release", "kit-missing"] {
            assert_eq!(Code::of_problem(name), Code::Other);
        }
    }

    #[test]
    fn problems_and_marked_notes_alert() {
        assert!(Code::ALL.iter().all(|code| code.alerts() || !code.is_problem()));
        for warning in [
            Code::BudgetForecast,
            Code::CostForecast,
            Code::QuotaNearlyFull,
            Code::KitMissing,
        ] {
            assert!(warning.alerts() && !warning.is_problem(), "{warning:?}");
        }
        assert!(!Code::SingleReplica.alerts());
    }

    #[test]
    fn reference_page_lists_every_code() {
        // Each code is a heading, so that links can point to it. They follow this sentence, and end the page.
        const MARKER: &str = "from `raft/types/src/status_code.rs`.\n";
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/status.md");
        let page = fs::read_to_string(path).unwrap();
        let (introduction, _) = page.split_once(MARKER).unwrap();
        let mut expected = format!("{introduction}{MARKER}");
        for code in Code::ALL {
            let delay = match code.delay().as_secs() {
                0 => String::new(),
                seconds => format!(", after {seconds} s"),
            };
            let mark = if code.alerts() && !code.is_problem() {
                " with alert"
            } else {
                ""
            };
            expected += &format!(
                "\n### `{}`\n\n{} (*{}{mark}{delay}*)\n\nRemedy: {}\n",
                code.name(),
                code.meaning(),
                code.severity().name(),
                code.remedy()
            );
        }
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            fs::write(path, expected).unwrap();
            return;
        }
        assert!(
            page == expected,
            "docs/reference/status.md is out of date; regenerate it with UPDATE_REFERENCE=1"
        );
    }
}
