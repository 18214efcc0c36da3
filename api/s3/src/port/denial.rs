//! Tells apart the refusals that share the S3 code `AccessDenied`.

use super::error::Error;
use crate::code::ErrorCode;

/// A cause that a front end treats specially. [`Error`] is released and has no field for it, so it travels as the
/// opening of the message, which only this type writes and reads.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// A retention or a legal hold protects the version.
    ObjectLock,
    /// A bucket rule would reach keys that its author may not access.
    RuleExceedsRights,
}

impl Denial {
    fn opening(self) -> &'static str {
        match self {
            Self::ObjectLock => "Object Lock protects",
            Self::RuleExceedsRights => "This rule needs",
        }
    }

    /// The error with this cause. `rest` continues the opening of its message.
    #[must_use]
    pub fn error(self, rest: &str) -> Error {
        Error::refused(ErrorCode::AccessDenied, format!("{} {rest}", self.opening()))
    }

    /// The cause of an error, if it is one of these.
    #[must_use]
    pub fn of(error: &Error) -> Option<Self> {
        match error {
            Error::Refused(refusal) if refusal.code == ErrorCode::AccessDenied => {
                [Self::ObjectLock, Self::RuleExceedsRights]
                    .into_iter()
                    .find(|denial| refusal.message.starts_with(denial.opening()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_cause() {
        for denial in [Denial::ObjectLock, Denial::RuleExceedsRights] {
            assert_eq!(Denial::of(&denial.error("this.")), Some(denial));
            let lookalike = Error::refused(ErrorCode::InvalidArgument, denial.opening());
            assert_eq!(Denial::of(&lookalike), None);
        }
    }
}
