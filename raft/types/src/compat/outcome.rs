//! The outcomes of release 0.3.0.

use super::{Outcome, Rejection};
use crate::codec::{choice, record};
use crate::{Gone, current};

record! {
    /// What became of the targets of a DeleteObjects, in their order.
    pub struct Deletions {
        /// One per target.
        1 => results: Vec<DeleteResult>,
    }
}

choice! {
    /// What became of one target.
    pub enum DeleteResult {
        /// What was to be deleted is gone, or was not there.
        1 => Gone(Gone),
        /// Nothing was done, for this reason.
        2 => Rejected(Rejection),
    }
}

impl Rejection {
    /// A command that contradicts itself.
    pub fn malformed(reason: impl Into<String>) -> Self {
        Rejection::Malformed(reason.into())
    }
}

/// A later rejection becomes [`Rejection::Malformed`], with its name.
impl From<current::Rejection> for Rejection {
    fn from(rejection: current::Rejection) -> Self {
        let name = rejection.variant_name();
        rejection.released().unwrap_or_else(|| Self::malformed(name))
    }
}

/// A later outcome reports the success of a later command, and becomes [`Outcome::Done`].
impl From<current::Outcome> for Outcome {
    fn from(outcome: current::Outcome) -> Self {
        outcome.released().unwrap_or(Self::Done)
    }
}

impl From<Deletions> for current::Deletions {
    fn from(deletions: Deletions) -> Self {
        let results = deletions.results.into_iter().map(|result| match result {
            DeleteResult::Gone(gone) => current::DeleteResult::Gone(gone),
            DeleteResult::Rejected(rejection) => current::DeleteResult::Rejected(rejection.into()),
        });
        Self {
            results: results.collect(),
        }
    }
}

impl From<current::Deletions> for Deletions {
    fn from(deletions: current::Deletions) -> Self {
        let results = deletions.results.into_iter().map(|result| match result {
            current::DeleteResult::Gone(gone) => DeleteResult::Gone(gone),
            current::DeleteResult::Rejected(rejection) => DeleteResult::Rejected(rejection.into()),
        });
        Self {
            results: results.collect(),
        }
    }
}
