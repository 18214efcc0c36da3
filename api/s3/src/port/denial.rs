//! Tells apart the refusals that share the S3 code `AccessDenied`.

use super::error::Error;
use crate::code::ErrorCode;
use crate::documents::{Denial, Invalid};

impl Denial {
    /// An `AccessDenied` error with this cause.
    #[must_use]
    pub fn error(self, message: impl Into<String>) -> Error {
        Error::Refused(Invalid {
            code: ErrorCode::AccessDenied,
            message: message.into(),
            denial: Some(self),
        })
    }

    /// The cause of an error, if it is one of these.
    #[must_use]
    pub fn of(error: &Error) -> Option<Self> {
        match error {
            Error::Refused(refusal) => refusal.denial,
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_does_not_depend_on_the_message() {
        for denial in [Denial::ObjectLock, Denial::RuleExceedsRights] {
            assert_eq!(Denial::of(&denial.error("No.")), Some(denial));
        }
        let lookalike = Error::refused(ErrorCode::AccessDenied, "Object Lock protects this version.");
        assert_eq!(Denial::of(&lookalike), None);
    }
}
