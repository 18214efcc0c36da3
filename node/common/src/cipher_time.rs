//! The duration metrics of encryption and decryption.

use std::time::Duration;

use raft_time::Age as _;

use crate::names;

/// Adds up the time that one body spends in the cipher, and records it when dropped.
#[derive(Debug)]
pub struct CipherTime {
    /// `None` for an unencrypted body.
    metric: Option<&'static str>,
    spent: Duration,
}

impl CipherTime {
    /// For a body that is written.
    pub fn encrypting(is_encrypted: bool) -> Self {
        Self {
            metric: is_encrypted.then_some(names::ENCRYPT_DURATION),
            spent: Duration::ZERO,
        }
    }

    /// For a body that is read.
    pub fn decrypting(is_encrypted: bool) -> Self {
        Self {
            metric: is_encrypted.then_some(names::DECRYPT_DURATION),
            spent: Duration::ZERO,
        }
    }

    /// Runs `work` and adds its duration.
    pub fn measure<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let began = raft_time::monotonic();
        let result = work();
        self.spent += began.age();
        result
    }
}

impl Drop for CipherTime {
    fn drop(&mut self) {
        if let Some(metric) = self.metric {
            metrics::histogram!(metric).record(self.spent);
        }
    }
}
