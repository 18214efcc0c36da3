//! Decodes storage errors that exist only as text.
//!
//! RocksDB's C API returns messages instead of codes, and openraft passes the log store's errors on as messages.

/// Begins RocksDB's message for `Status::Corruption`.
const CORRUPTION: &str = "Corruption";
/// Begins the message of `Damage::Record`.
const LOG_RECORD: &str = "the log record";
/// The operating system's messages, which RocksDB quotes.
const ENVIRONMENT_ERRORS: [&str; 7] = [
    "No space left",
    "quota exceeded",
    "Permission denied",
    "Operation not permitted",
    "Read-only file system",
    "Too many open files",
    "Input/output error",
];

/// What an error and its causes report. Both can hold: RocksDB may report a file that it cannot open as corruption.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Symptoms {
    /// Stored bytes are wrong or missing.
    pub(crate) has_damage: bool,
    /// The machine has failed in a way that new files would not fix.
    pub(crate) has_environment_error: bool,
}

impl Symptoms {
    pub(crate) fn decode(text: &str) -> Self {
        Self {
            has_damage: text.contains(CORRUPTION) || text.contains(LOG_RECORD),
            has_environment_error: ENVIRONMENT_ERRORS.iter().any(|error| text.contains(error)),
        }
    }
}

/// Whether a message that comes directly from RocksDB reports corruption.
pub(crate) fn is_corruption(message: &str) -> bool {
    message.starts_with(CORRUPTION)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FatalCause;
    use crate::error::Damage;

    fn after_openraft(error: impl ToString) -> Symptoms {
        Symptoms::decode(&FatalCause::CoreStopped(error.to_string()).to_string())
    }

    #[test]
    fn an_unreadable_log_record_is_damage() {
        let symptoms = after_openraft(Damage::Record {
            index: 7,
            problem: "truncated".to_owned(),
        });
        assert!(symptoms.has_damage && !symptoms.has_environment_error);
    }

    #[test]
    fn rocksdb_corruption_is_damage() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("CURRENT"), "no newline").unwrap();
        let error = rocksdb::DB::open_default(folder.path()).unwrap_err();
        assert!(is_corruption(error.as_ref()), "{error}");
        assert!(after_openraft(error).has_damage);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn system_errors_are_not_damage() {
        // EPERM, EIO, EACCES, EMFILE, ENOSPC, EROFS and EDQUOT.
        for code in [1, 5, 13, 24, 28, 30, 122] {
            let symptoms = after_openraft(std::io::Error::from_raw_os_error(code));
            assert!(symptoms.has_environment_error && !symptoms.has_damage, "{code}");
        }
    }
}
