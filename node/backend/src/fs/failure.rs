//! Maps operating system errors to backend error kinds.

use std::fmt;
use std::sync::Arc;

use raft_types::BackendName;
use rustix::io::Errno;

use super::place::NoPlace;
use crate::error::{Error, ErrorKind, Operation};
use crate::key::BackendKey;

/// A failed I/O step, without the context of the backend call yet.
#[derive(Debug)]
pub(super) struct Failure {
    kind: ErrorKind,
    cause: Option<Cause>,
}

/// The step that failed and its errno.
#[derive(Debug)]
struct Cause {
    step: &'static str,
    errno: Errno,
}

impl Failure {
    /// A failure without an operating system error.
    pub(super) fn of(kind: ErrorKind) -> Self {
        Self { kind, cause: None }
    }

    /// All threads of the backend are blocked on disk I/O.
    pub(super) fn busy() -> Self {
        Self {
            kind: ErrorKind::Throttled { retry_after: None },
            cause: Some(Cause {
                step: "get an I/O thread (all threads of this backend are blocked on disk I/O)",
                errno: Errno::BUSY,
            }),
        }
    }

    /// A failure to look up a path or open a file for reading. Anything but a file counts as not found. Symbolic links
    /// are never followed.
    pub(super) fn looking(step: &'static str) -> impl Fn(Errno) -> Self {
        move |errno| {
            let kind = match errno {
                Errno::NOENT | Errno::NOTDIR | Errno::ISDIR => ErrorKind::NotFound,
                Errno::LOOP | Errno::XDEV => ErrorKind::corrupt("the path is a symbolic link"),
                other => common(other),
            };
            Self {
                kind,
                cause: Some(Cause { step, errno }),
            }
        }
    }

    /// A failure to read a file's data, which makes that file suspect.
    pub(super) fn reading(step: &'static str) -> impl Fn(Errno) -> Self {
        move |errno| {
            let kind = match errno {
                Errno::IO | Errno::UCLEAN | Errno::BADMSG => {
                    ErrorKind::corrupt("the file's data cannot be read")
                }
                other => common(other),
            };
            Self {
                kind,
                cause: Some(Cause { step, errno }),
            }
        }
    }

    /// A failure to create, write, rename, sync or remove something.
    pub(super) fn changing(step: &'static str) -> impl Fn(Errno) -> Self {
        move |errno| {
            let kind = match errno {
                Errno::EXIST => ErrorKind::AlreadyExists,
                Errno::NOTDIR | Errno::ISDIR => {
                    ErrorKind::invalid("a file and a directory cannot have the same path")
                }
                // Links and mounts that an operator put where our folders belong.
                Errno::LOOP | Errno::XDEV => ErrorKind::Denied,
                other => common(other),
            };
            Self {
                kind,
                cause: Some(Cause { step, errno }),
            }
        }
    }

    pub(super) fn kind(&self) -> &ErrorKind {
        &self.kind
    }

    /// The same failure for another member of a batch of changes.
    pub(super) fn duplicate(&self) -> Self {
        match &self.cause {
            Some(cause) => Self::changing(cause.step)(cause.errno),
            None => Self::of(ErrorKind::Unavailable),
        }
    }

    /// The errno, if the failure came from the operating system.
    pub(super) fn errno(&self) -> Option<Errno> {
        self.cause.as_ref().map(|cause| cause.errno)
    }

    /// Converts the failure into the error of a backend call.
    pub(super) fn into_error(
        self,
        operation: Operation,
        backend: &Arc<BackendName>,
        key: Option<&BackendKey>,
    ) -> Error {
        let mut error = Error::new(self.kind, operation, backend);
        if let Some(key) = key {
            error = error.with_key(key);
        }
        match self.cause {
            Some(cause) => error.with_source(cause),
            None => error,
        }
    }
}

fn common(errno: Errno) -> ErrorKind {
    match errno {
        Errno::NOSPC | Errno::DQUOT => ErrorKind::Full,
        Errno::ACCESS | Errno::PERM | Errno::ROFS => ErrorKind::Denied,
        Errno::NAMETOOLONG | Errno::INVAL | Errno::FBIG | Errno::ILSEQ => {
            ErrorKind::invalid("the file system rejected the name or size")
        }
        // EIO, ESTALE, ENODEV, ETIMEDOUT, EMFILE, ENOMEM, and a temporary file or folder that a
        // sweep took away: another try finds the place in another state.
        _ => ErrorKind::Unavailable,
    }
}

impl From<NoPlace> for Failure {
    fn from(reason: NoPlace) -> Self {
        Self::of(ErrorKind::invalid(match reason {
            NoPlace::TooLong => "a key segment exceeds the maximum file name length",
            NoPlace::Temporary => "the key matches the temporary file name pattern",
        }))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {}: {}", self.step, self.errno)
    }
}

impl std::error::Error for Cause {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.errno)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Class;

    #[test]
    fn every_errno_says_what_a_caller_can_do() {
        let class = |failure: Failure| failure.kind.class();
        for full in [Errno::NOSPC, Errno::DQUOT] {
            assert!(matches!(Failure::changing("write")(full).kind, ErrorKind::Full));
        }
        assert_eq!(class(Failure::changing("write")(Errno::IO)), Class::Retry);
        assert_eq!(class(Failure::changing("rename")(Errno::NOENT)), Class::Retry);
        assert_eq!(class(Failure::changing("write")(Errno::ROFS)), Class::Elsewhere);
        assert_eq!(class(Failure::reading("read")(Errno::IO)), Class::Suspect);
        assert_eq!(class(Failure::looking("open")(Errno::IO)), Class::Retry);
        assert_eq!(class(Failure::looking("open")(Errno::MFILE)), Class::Retry);
        assert!(matches!(
            Failure::looking("open")(Errno::NOTDIR).kind,
            ErrorKind::NotFound
        ));
        assert_eq!(class(Failure::looking("open")(Errno::LOOP)), Class::Suspect);
        assert_eq!(class(Failure::changing("open")(Errno::LOOP)), Class::Elsewhere);
    }

    #[test]
    fn the_error_names_the_step_and_the_errno() {
        let error = Failure::changing("sync the directory")(Errno::NOSPC).into_error(
            Operation::Put,
            &Arc::new(BackendName::new("b").unwrap()),
            None,
        );
        let source = std::error::Error::source(&error).unwrap();
        assert!(source.to_string().starts_with("cannot sync the directory: "));
        assert!(source.source().is_some());
    }
}
