//! The position of an action on many objects.
//!
//! One request does a short step, in key order, and returns its position. `folders.js` sends that with the next step. So
//! the node keeps nothing, and the action stops when the browser does. Each step is authorized like the first, so a
//! forged position gains nothing.

use http::StatusCode;

use crate::done::Done;
use crate::html::count;
use crate::params::Params;
use crate::problem::Problem;

/// Failures that a message names. The access log has all.
const NAMED_FAILURES: u64 = 5;

pub(crate) struct Progress {
    /// The last key that is finished; `None` before the first step.
    pub(crate) after: Option<String>,
    pub(crate) done: u64,
    pub(crate) failed: u64,
    /// The objects that the first step found; 0 if the action does not count them.
    pub(crate) total: u64,
    /// The objects in the latest batch; 0 before the first, and if the action has no batches.
    pub(crate) last_batch: usize,
    /// The first failures, with their keys.
    pub(crate) reasons: String,
    /// Whether it was continued after a stop or an interruption.
    was_continued: bool,
    /// The status of this step's first failure.
    status: Option<StatusCode>,
}

impl Progress {
    pub(crate) fn of(form: &Params) -> Result<Self, Problem> {
        let number = |name| {
            let parsed = form.parsed(name, str::parse::<u32>)?;
            Ok::<_, Problem>(parsed.map_or(0, u64::from))
        };
        Ok(Self {
            after: form.optional("after"),
            done: number("done")?,
            failed: number("failed")?,
            total: number("total")?,
            last_batch: number("last_batch")? as usize,
            reasons: form.text("reasons"),
            was_continued: form.has("continued") || form.has("was_continued"),
            status: None,
        })
    }

    /// The total, also if objects were added since the first step.
    pub(crate) fn total(&self) -> u64 {
        self.total.max(self.done + self.failed)
    }

    /// The number of finished objects, for a message. A step whose response was lost has removed objects that no later
    /// step can count.
    pub(crate) fn done_text(&self) -> String {
        let is_complete = self.total > 0 && self.done >= self.total;
        let may_be_more = self.was_continued && !is_complete;
        let bound = if may_be_more { "at least " } else { "" };
        format!("{bound}{}", count(self.done))
    }

    pub(crate) fn note_failure(&mut self, key: &str, problem: &Problem) {
        self.failed += 1;
        self.status.get_or_insert(problem.status);
        if self.failed <= NAMED_FAILURES {
            let reason = format!(" {key:?}: {}.", problem.message.trim_end_matches('.'));
            self.reasons.push_str(&reason);
        }
    }

    /// The end of an action in which some objects have failed.
    pub(crate) fn failure(&self, counts: &str) -> Problem {
        let status = self.status.unwrap_or(StatusCode::CONFLICT);
        Problem::new(status, format!("{counts}{}", self.reasons))
    }

    pub(crate) fn unfinished(self, message: String) -> Done {
        let mut next = vec![
            ("after", self.after.unwrap_or_default()),
            ("done", self.done.to_string()),
            ("failed", self.failed.to_string()),
            ("total", self.total.to_string()),
            ("last_batch", self.last_batch.to_string()),
            ("reasons", self.reasons),
        ];
        next.extend(self.was_continued.then(|| ("was_continued", String::new())));
        Done::unfinished(message, next)
    }
}
