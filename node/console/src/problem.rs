//! The console's error type.

pub(crate) mod terms;
pub(crate) mod wording;

use api_s3::documents::Denial;
use api_s3::port::Error;
use http::StatusCode;
use node_admin::base::error as admin;
use node_admin::base::service::Seen;
use node_admin::dispatch::http_api::http_status;
use raft::ExecuteError;
use raft_machine::Fault;
use tonic::Status;

/// A failure, worded for the user.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// Whether access was denied without a stated cause.
    is_plain_denial: bool,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl ToString) -> Self {
        let message = message.to_string();
        let mut message = match terms::refused_field(&message) {
            Some((name, reason)) => naming_field(name, &reason),
            None => terms::translate(&message),
        };
        // The name of an action keeps its spelling.
        if !message.starts_with("s3:")
            && let Some(first) = message.get_mut(..1)
        {
            first.make_ascii_uppercase();
        }
        Self {
            status,
            message,
            is_plain_denial: false,
        }
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// A refusal of the form field `name`. `forms.js` marks that field, and shows its label instead of its name.
    pub(crate) fn field(name: &str, message: impl ToString) -> Self {
        Self::invalid(naming_field(name, &message.to_string()))
    }

    /// Blames the form field `name`, unless a field is named already or no other value could help.
    pub(crate) fn at(self, name: &str) -> Self {
        let is_about_input = matches!(
            self.status,
            StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND | StatusCode::CONFLICT
        );
        let is_stale = self.message.eq_ignore_ascii_case(Seen::STALE);
        if !is_about_input || is_stale || self.names_field() {
            return self;
        }
        Self {
            status: self.status,
            ..Self::field(name, self.message)
        }
    }

    /// Like [`Self::at`], for a call that checks several fields. `fields` are words of its refusals, and their fields.
    pub(crate) fn at_mentioned(self, fields: &[(&str, &str)]) -> Self {
        let message = self.message.to_lowercase();
        match fields.iter().find(|(words, _)| message.contains(words)) {
            Some((_, name)) => self.at(name),
            None => self,
        }
    }

    pub(crate) fn names_field(&self) -> bool {
        let named = self
            .message
            .strip_prefix("Invalid ")
            .and_then(|rest| rest.split_once(':'));
        named.is_some_and(|(name, _)| !name.contains(' '))
    }

    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }
}

fn naming_field(name: &str, reason: &str) -> String {
    format!("Invalid {name}: {reason}")
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        Self::new(http_status(&status), status.message())
    }
}

impl From<admin::Error> for Problem {
    fn from(error: admin::Error) -> Self {
        Status::from(error).into()
    }
}

impl From<Fault> for Problem {
    fn from(fault: Fault) -> Self {
        admin::Error::from(fault).into()
    }
}

impl From<ExecuteError> for Problem {
    fn from(error: ExecuteError) -> Self {
        admin::Error::from(error).into()
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::AccessDenied => Self {
                is_plain_denial: true,
                ..Self::new(StatusCode::FORBIDDEN, wording::DENIED)
            },
            // S3 also reports conflicts, such as with Object Lock, as AccessDenied.
            _ if Denial::of(&error) == Some(Denial::RuleExceedsRights) => {
                Self::new(StatusCode::FORBIDDEN, error)
            }
            Error::OperationAborted => Self::new(StatusCode::CONFLICT, Seen::STALE),
            Error::NoSuchBucket => Self::new(StatusCode::NOT_FOUND, "This bucket does not exist."),
            Error::NoSuchKey { .. } | Error::NoSuchVersion => {
                Self::new(StatusCode::NOT_FOUND, "This object does not exist.")
            }
            Error::SlowDown { .. } => Self::new(
                StatusCode::TOO_MANY_REQUESTS,
                "Your request rate or your share of this node is used up. Try again in a moment.",
            ),
            Error::BudgetSpent => Self::new(StatusCode::TOO_MANY_REQUESTS, wording::conflict(&error)),
            Error::Unavailable { .. } => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "The cluster has no leader or no usable backend right now. Try again in a moment.",
            ),
            Error::Internal => Self::internal("Something went wrong. This node's log has the cause."),
            other => Self::new(StatusCode::CONFLICT, wording::conflict(&other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Error, Problem, StatusCode};

    #[test]
    fn action_name_is_not_capitalized() {
        assert_eq!(
            Problem::invalid("s3:GetObject fails").message,
            "s3:GetObject fails"
        );
        assert_eq!(Problem::invalid("it fails").message, "It fails");
    }

    #[test]
    fn field_is_blamed_only_for_its_value() {
        let missing = Problem::from(Error::NoSuchBucket).at("to_bucket").at("to");
        assert_eq!(missing.message, "Invalid to_bucket: This bucket does not exist.");
        assert_eq!(missing.status, StatusCode::NOT_FOUND);
        for error in [Error::AccessDenied, Error::OperationAborted, Error::Internal] {
            assert!(!Problem::from(error).at("name").names_field());
        }
    }
}
